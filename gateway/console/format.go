package console

import (
	"fmt"
	"html/template"
	"strconv"
	"strings"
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

// shown returns a name or a key as text that cannot affect its neighbours. Like its namesake in api.js, it replaces
// characters that are invisible or change the direction of text with marked escapes.
func shown(text string) template.HTML {
	var out strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if strconv.IsGraphic(r) && (r != utf8.RuneError || size > 1) {
			out.WriteString(template.HTMLEscapeString(text[:size]))
		} else {
			out.WriteString(`<span class="mark">` + strings.Trim(strconv.Quote(text[:size]), `"`) + "</span>")
		}
		text = text[size:]
	}
	return template.HTML("<bdi>" + out.String() + "</bdi>")
}
