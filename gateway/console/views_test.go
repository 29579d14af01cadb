package console_test

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/manykv/manykv/gateway/console"
)

// TestWhoSeesViews: the pages show only what the user may see, and only buttons that the user may use.
func TestWhoSeesViews(t *testing.T) {
	const evil = `<script>"x"</script>`
	for _, c := range []struct {
		path     string
		users    bool // and ann, who has one bucket, asks
		status   int
		has, not string
	}{
		{"/keys?bucket=b", false, 200, "New key", "evil"},
		{"/keys?prefix=" + url.QueryEscape(evil) + "&bucket=" + url.QueryEscape(evil), false, 200, `value="&lt;script&gt;&#34;x&#34;&lt;/script&gt;"`, evil},
		{"/keys", false, 400, "names no bucket", "<form"},
		{"/keys?bucket=a%00", false, 400, "control characters", "<form"},
		{"/keys?bucket=..", false, 404, "a folder", "<form"},
		{"/value?bucket=b&key=k", false, 200, `id="save"`, "readonly"},
		{"/batch?bucket=b", false, 200, `value="delete"`, "readonly"},
		{"/users", false, 200, "There are no users", "<script"},
		{"/keys?bucket=hers", true, 200, `action="/keys"`, "New key"},
		{"/keys?bucket=others", true, 403, "You may not read this bucket", "<form"},
		{"/value?bucket=hers&key=k", true, 200, "readonly", `id="save"`},
		{"/batch?bucket=hers", true, 200, `value="get"`, `value="delete"`},
		{"/users", true, 403, "Only admins", "<h2"},
	} {
		r := local("GET", c.path)
		if c.users {
			r.SetBasicAuth("ann", secret)
		}
		got, page := answer(newConsole(t, c.users, oneNode()), r)
		if got.StatusCode != c.status || !strings.Contains(page, c.has) || strings.Contains(page, c.not) {
			t.Errorf("%s, with users: %v: got status %d, want %d, %q and not %q:\n%s", c.path, c.users, got.StatusCode, c.status, c.has, c.not, page)
		}
	}
	if got, _ := answer(newConsole(t, true, oneNode()), local("GET", "/keys?bucket=hers")); got.StatusCode != 401 {
		t.Errorf("got status %d without a secret, want 401", got.StatusCode)
	}
}

// TestViewsAreSmallAndStrict: browsers run only the page's own script.
func TestViewsAreSmallAndStrict(t *testing.T) {
	const maxBytes = 200_000
	all := 0
	for _, path := range []string{"/", "/keys?bucket=b", "/value?bucket=b", "/batch?bucket=b", "/users", "/plots.js"} {
		got, page := answer(newConsole(t, false, oneNode()), local("GET", path))
		all += len(page)
		policy := got.Header.Get("Content-Security-Policy")
		for _, part := range regexp.MustCompile(`(?s)<(script|style)[^>]*>(.*?)</(?:script|style)>`).FindAllStringSubmatch(page, -1) {
			if !allows(policy, part[1], part[2]) {
				t.Errorf("%s: the policy lacks the %s: %s", path, part[1], policy)
			}
		}
		for _, want := range []string{"default-src 'none'", "frame-ancestors 'none'", "base-uri 'none'"} {
			if !strings.Contains(policy, want) {
				t.Errorf("%s: the policy lacks %s: %s", path, want, policy)
			}
		}
	}
	if all > maxBytes {
		t.Errorf("the console has %d bytes, want %d at most", all, maxBytes)
	}
	if console.Serves("/v1/buckets") || console.Serves("/metrics") || !console.Serves("/") || !console.Serves("/keys") {
		t.Error("the console serves other paths than its own")
	}
}

func TestPagesSayWhoIsSignedIn(t *testing.T) {
	const ann = "Signed in as <b><bdi>ann</bdi></b>"
	for path, want := range map[string]string{
		"/": ann + " (read-only)", "/top": ann + "<", "/activity": ann + "<",
		"/keys?bucket=hers": ann + " (read-only in this bucket)", "/batch?bucket=hers": ann + " (read-only in this bucket)",
	} {
		r := local("GET", path)
		r.SetBasicAuth("anyone", secret)
		if _, page := answer(newConsole(t, true, oneNode(), "hers"), r); !strings.Contains(page, want) {
			t.Errorf("%s lacks %q:\n%s", path, want, page)
		}
		if _, page := answer(newConsole(t, false, oneNode(), "hers"), local("GET", path)); strings.Contains(page, "Signed in") {
			t.Errorf("%s names a user, although there are none:\n%s", path, page)
		}
	}
}
