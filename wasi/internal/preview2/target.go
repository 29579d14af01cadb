package preview2

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"
)

// net/url keeps the spelling of a path only if it is a valid encoding. Otherwise it encodes the decoded path again,
// which turns %2F into a slash, and it refuses a % that begins no escape. The functions here keep every % as it was written.

// escape percent-encodes the bytes of s for which invalid is true.
func escape(s string, invalid func(c byte) bool) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if invalid(c) {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

func invalidInPath(c byte) bool {
	return c <= ' ' || c >= utf8.RuneSelf || strings.IndexByte("\"#<>?\\^`{|}", c) >= 0
}

// RequestURI returns the path and query of an incoming request, with the escapes that the client sent.
func RequestURI(u *url.URL) string {
	sent := *u
	sent.RawPath = escape(u.RawPath, invalidInPath)
	return sent.RequestURI()
}

// pathURL parses a path with a query. It drops a fragment, which is never sent.
func pathURL(pathWithQuery *string) (*url.URL, error) {
	p, _, _ := strings.Cut(text(pathWithQuery), "#")
	if strings.ContainsFunc(p, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return nil, errInvalid
	}
	if p != "*" && !strings.HasPrefix(p, "/") {
		p = "/" + p
	}
	path, query, hasQuery := strings.Cut(p, "?")
	u := &url.URL{
		RawPath:    escape(path, invalidInPath),
		RawQuery:   strings.ReplaceAll(query, " ", "%20"),
		ForceQuery: hasQuery && query == "",
	}
	var err error
	if u.Path, err = url.PathUnescape(u.RawPath); err != nil {
		u.Path = path
		u.Opaque = u.RawPath // net/http sends it unchanged
	}
	return u, nil
}

// qualifyOpaque adds the host to an opaque path where the request line needs it: for a proxy, and before a path that
// would be mistaken for a host.
func qualifyOpaque(r *http.Request, transport http.RoundTripper) {
	u := r.URL
	if u.Opaque == "" {
		return
	}
	var proxy *url.URL
	if t, ok := transport.(*http.Transport); ok && t.Proxy != nil && u.Scheme == "http" { // HTTPS goes through a tunnel
		proxy, _ = t.Proxy(r) // the transport reports the error
	}
	if proxy != nil || strings.HasPrefix(u.Opaque, "//") {
		u.Opaque = "//" + u.Host + u.Opaque
	}
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

// transport returns the transport for a URL, or nil if the guest may not send requests there.
func (s *System) transport(to *url.URL) http.RoundTripper {
	if s.cfg.HTTP == nil {
		return nil
	}
	if t := s.cfg.HTTP(to.Host); t != nil || to.Port() != "" {
		return t
	}
	return s.cfg.HTTP(net.JoinHostPort(to.Hostname(), defaultPorts[to.Scheme]))
}
