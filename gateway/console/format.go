package console

import (
	"fmt"
	"html/template"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// grouped formats a number with thousands separators.
func grouped[N int | int64](n N) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

// rate formats a number per second.
func rate(n float64) string {
	if n > 0 && n < 0.5 {
		return "<1"
	}
	return grouped(int64(n + 0.5))
}

// HitRate formats the share of a bucket's reads that hit the cache. It rounds down, so that 100% means no misses.
func HitRate(r kv.CacheReads) string {
	if r.Hits+r.Misses == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%%", int(r.Hits/(r.Hits+r.Misses)*100))
}

// shown returns a name or a key as text that cannot affect its neighbours. Like shownKey in api.js, it replaces
// characters that are invisible or change the direction of text with marked escapes, and spaces at either end too.
func shown(text string) template.HTML {
	var out strings.Builder
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRuneInString(text[at:])
		char := text[at : at+size]
		atEnd := at == 0 || at+size == len(text)
		malformed := r == utf8.RuneError && size == 1
		switch {
		case r == ' ' && atEnd:
			out.WriteString(`<span class="mark">\u0020</span>`)
		case malformed || isInvisible(r):
			out.WriteString(`<span class="mark">` + strings.Trim(strconv.QuoteToASCII(char), `"`) + "</span>")
		default:
			out.WriteString(template.HTMLEscapeString(char))
		}
		at += size
	}
	return template.HTML("<bdi>" + out.String() + "</bdi>")
}

func isInvisible(r rune) bool {
	return !strconv.IsPrint(r) || unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

// quotedCommand matches a command in a sentence.
var quotedCommand = regexp.MustCompile(`'((?:manykv|systemctl|kubectl) [^']*)'`)

// advice returns sentences for the terminal as markup: with their line breaks, and with commands that are easy to copy.
func advice(text string) template.HTML {
	var out strings.Builder
	at := 0
	for _, m := range quotedCommand.FindAllStringSubmatchIndex(text, -1) {
		fmt.Fprintf(&out, "%s<code>%s</code>", template.HTMLEscapeString(text[at:m[0]]), template.HTMLEscapeString(text[m[2]:m[3]]))
		at = m[1]
	}
	out.WriteString(template.HTMLEscapeString(text[at:]))
	return template.HTML(strings.ReplaceAll(out.String(), "\n", "<br>"))
}

// Both patterns match padding, and capture what must remain of it. Strings are matched as a whole.
var (
	scriptPadding = regexp.MustCompile("('[^'\n]*'|`[^`]*`)" + `|(?m:^ *(?://.*\n|\n)?)| *//.*| *([=,{}()?:&|>+!]) *`)
	stylePadding  = regexp.MustCompile(`("[^"]*")|\s*([{}>+~])\s*|([:;,]) `)
)

// compact removes the padding from page.js or page.css. It knows only the syntax that they use.
func compact(source string, padding *regexp.Regexp) string {
	return padding.ReplaceAllString(source, "$1$2$3")
}
