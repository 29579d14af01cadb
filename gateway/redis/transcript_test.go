package redis_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// The scripts in testdata have the commands of clients and the exact replies:
//
//	> set a 1      a command; consecutive commands without a reply between them are sent together
//	< +OK          a line of the reply; \r\n ends each
//	~ :100         a reply with a TTL, less the seconds since the commands were sent
//	2> get a       a command of the second client
//	# …            a comment
//
// Each runs twice: with inline commands, as people type them, and with arrays, as libraries send them.
func TestScripts(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	files, err := filepath.Glob("testdata/*.txt")
	testkit.Must(t, err)
	if len(files) == 0 {
		t.Fatal("no scripts")
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".txt")
		for form, line := range map[string]func(string) string{
			"lines":  func(text string) string { return text + "\r\n" },
			"arrays": func(text string) string { return encode(words(text)...) },
		} {
			t.Run(name+" as "+form, func(t *testing.T) {
				virtual.Run(t, func(t *testing.T) {
					script, err := os.ReadFile(file)
					testkit.Must(t, err)
					buckets := map[int]string{0: name + "-" + form, 5: "five-" + form}
					addr := serve(t, redis.Config{Store: node(t), Databases: buckets}).Addr().String()
					play(t, addr, string(script), line)
				})
			})
		}
	}
}

// words splits a line into words. Quoted words may contain spaces.
func words(line string) (all []string) {
	for i, part := range strings.Split(line, `"`) {
		if i%2 == 1 {
			all = append(all, part)
		} else {
			all = append(all, strings.Fields(part)...)
		}
	}
	return all
}

// isLeft reports whether a reply is what remains of a TTL after at most some time.
func isLeft(got, of string, passed time.Duration) bool {
	var left, ttl int64
	_, err := fmt.Sscanf(got+of, ":%d\r\n:%d", &left, &ttl)
	return err == nil && left <= ttl && ttl-left <= int64(passed.Round(time.Second).Seconds())
}

// play runs a script against a server.
func play(t *testing.T, addr, script string, command func(line string) string) {
	clients := map[string]*wire{"": dial(t, addr), "2": dial(t, addr)}
	var sent strings.Builder // commands that have no reply yet
	var sentAt time.Time
	now := clients[""]
	flush := func() {
		if sent.Len() > 0 {
			sentAt = time.Now()
			now.send(sent.String())
			sent.Reset()
		}
	}
	for i, line := range strings.Split(script, "\n") {
		kind, text, _ := strings.Cut(line, " ")
		switch who := strings.TrimSuffix(kind, ">"); {
		case line == "", kind == "#":
		case kind == "<", kind == "~":
			flush()
			got, err := now.in.ReadString('\n')
			if want := text + "\r\n"; err != nil || got != want && (kind == "<" || !isLeft(got, want, time.Since(sentAt))) {
				t.Fatalf("line %d: got %q, %v, want %q", i+1, got, err, want)
			}
		case clients[who] != nil:
			if clients[who] != now {
				flush()
				now = clients[who]
			}
			sent.WriteString(command(text))
		default:
			t.Fatalf("line %d: %q begins neither with > nor with <", i+1, line)
		}
	}
	for who, c := range clients { // no unexpected replies remain
		c.send("echo end\r\n")
		if got := c.answer(); got != "$3\r\nend\r\n" {
			t.Errorf("client %q got %q after the end", who, got)
		}
	}
}
