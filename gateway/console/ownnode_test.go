package console_test

import (
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/gateway/console"
)

var otherConsole = regexp.MustCompile(`<a href="([^"]*)" target="_blank">`)

func TestEveryPageKnowsWhatToDoWithoutItsNode(t *testing.T) {
	cfg := newConfig(t, false, console.Cluster{Nodes: []console.Node{
		{Name: "n1", URL: "http://a:1"}, {Name: "n2", URL: "http://b:2", Bad: true}, {Name: "n3", URL: "https://c:3"}, {Name: "old"},
	}})
	cfg.Node, cfg.HowToStart = "n1", "Start <it> with 'manykv server --config <n1>.toml'."
	h := console.New(cfg)

	for _, path := range []string{"/", "/top", "/activity", "/keys?bucket=b", "/value?bucket=b", "/batch?bucket=b"} {
		_, page := answer(h, local("GET", path))
		if want := "Start &lt;it&gt; with <code>manykv server --config &lt;n1&gt;.toml</code>."; !strings.Contains(page, want) {
			t.Errorf("%s lacks %s", path, want)
		}
		var got []string
		for _, link := range otherConsole.FindAllStringSubmatch(page, -1) {
			got = append(got, link[1])
		}
		if want := []string{"https://c:3" + path, "http://b:2" + path}; !slices.Equal(got, want) {
			t.Errorf("%s: got the links %q, want %q", path, got, want)
		}
	}
}

func TestOnlyPassingRefusalsAreRetried(t *testing.T) {
	starting := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		console.Unavailable(w, r, errors.New("the node is starting"))
	})
	for _, c := range []struct {
		h       http.Handler
		path    string
		status  int
		retries bool
	}{
		{starting, "/", 503, true},
		{starting, "/value?bucket=b", 503, true},
		{starting, "/v1/buckets", 503, false}, // JSON
		{newConsole(t, true, oneNode()), "/", 401, false},
		{newConsole(t, false, oneNode()), "/?sort=none", 400, false},
	} {
		got, page := answer(c.h, local("GET", c.path))
		script, refresh := strings.Contains(page, "<script>"), strings.Contains(page, `http-equiv="refresh"`)
		if got.StatusCode != c.status || script != c.retries || refresh != c.retries {
			t.Errorf("%s: got status %d, a script: %v, a refresh: %v; want %d, %v", c.path, got.StatusCode, script, refresh, c.status, c.retries)
		}
	}
}

func TestNamesThatLookAlikeAreShownApart(t *testing.T) {
	for name, want := range map[string]string{
		"bin\ue0ff": `bin<span class="mark">\ue0ff</span>`,
		"a\u00a0b":  `a<span class="mark">\u00a0</span>b`,
		"a\u3164":   `a<span class="mark">\u3164</span>`,
		"a b ":      `a b<span class="mark">\u0020</span>`,
	} {
		if _, page := answer(newConsole(t, false, oneNode(), name), local("GET", "/")); !strings.Contains(page, "<bdi>"+want+"</bdi>") {
			t.Errorf("%q is not shown as %s", name, want)
		}
	}
}
