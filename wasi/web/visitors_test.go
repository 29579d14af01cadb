package web

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	visitors "github.com/manykv/manykv/examples/visitors-rust"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

// The example guest reads its configuration, and its messages are logged with their request's path, also by an instance
// that was prepared before the request.
func TestVisitors(t *testing.T) {
	s := openGuest(t, []byte(visitors.Component), func(c *Config) {
		c.Open, c.Config = wasi.NewMemory(kv.Limits{}).Open, map[string]string{"title": "Q&A <b>"}
	})
	for _, c := range []struct{ path, page, log string }{
		{"/", "<title>Q&amp;A &lt;b></title>", `level=INFO msg=guest path=/ context=visitors message="visitor 1 of /"`},
		{"/news", "/</a>: 1\n<li><a href=\"/news\">/news</a>: 1\n", `path=/news context=visitors message="visitor 1 of /news"`},
	} {
		_, page, err := s.ask(http.MethodGet, c.path, "")
		testkit.Must(t, err)
		if !strings.Contains(page, c.page) || !strings.Contains(s.logged(), c.log) {
			t.Errorf("%s: got\n%s\n%s\nwant %q and %q", c.path, page, s.logged(), c.page, c.log)
		}
	}
}

// Messages below the log's level do not count towards the limit.
func TestMessagesAreBounded(t *testing.T) {
	var log strings.Builder
	m := &messages{logger: slog.New(slog.NewTextHandler(&log, nil))}
	for range 3 * maxLines {
		m.add(slog.LevelDebug, "", "hidden")
		m.add(slog.LevelInfo, "", "shown\nlevel=ERROR")
	}
	text := log.String()
	if strings.Count(text, "shown") != maxLines || strings.Count(text, "omitted") != 1 || strings.Count(text, "\n") != maxLines+1 {
		t.Errorf("want %d messages and a note, each on one line:\n%s", maxLines, text)
	}
}
