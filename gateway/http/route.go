package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/manykv/manykv/kv"
)

// target is what a URL refers to.
type target struct {
	path   string // as in the table: "/v1/buckets/{bucket}/keys/{key}"
	bucket string
	key    string
}

const (
	root       = "/v1/"
	bucketsDir = root + "buckets"
	bucketPath = bucketsDir + "/{bucket}"
	keysPath   = bucketPath + "/keys"
	keyPath    = keysPath + "/{key}"
	eventsPath = bucketPath + "/events"
)

// locate parses an escaped path. The key is everything after "keys/", including slashes, escaped or not.
func locate(escaped string) (t target, err error) {
	rest, ok := strings.CutPrefix(escaped, bucketsDir+"/")
	if !ok {
		return target{path: escaped}, nil
	}
	name, rest, deeper := strings.Cut(rest, "/")
	name, verb, acts := strings.Cut(name, ":")
	if t.bucket, err = url.PathUnescape(name); err != nil {
		return t, fmt.Errorf("%w: the bucket name: %w", kv.ErrInvalid, err)
	}
	t.path = bucketPath
	if acts {
		t.path += ":" + verb
	}
	if !deeper {
		return t, nil
	}
	key, ok := strings.CutPrefix(rest, "keys/")
	if !ok || acts {
		t.path += "/" + rest
		return t, nil
	}
	t.path = keyPath
	if t.key, err = url.PathUnescape(key); err != nil {
		return t, fmt.Errorf("%w: the key: %w", kv.ErrInvalid, err)
	}
	return t, nil
}

// find returns the operation that a request asks for.
func (c *request) find() (*operation, error) {
	var err error
	if c.target, err = locate(c.r.URL.EscapedPath()); err != nil {
		return nil, err
	}
	byMethod := table[c.path]
	if byMethod == nil {
		return nil, newProblem(http.StatusNotFound, "no-such-path", "no such path; %sopenapi.json lists all paths%s", root, c.shortened())
	}
	method := c.r.Method
	if method == http.MethodHead && byMethod[method] == nil {
		method = http.MethodGet // net/http omits the body
	}
	o := byMethod[method]
	if o == nil {
		allowed := strings.Join(slices.Sorted(maps.Keys(byMethod)), ", ")
		c.w.Header().Set("Allow", strings.Replace(allowed, http.MethodGet, http.MethodGet+", "+http.MethodHead, 1))
		return nil, newProblem(http.StatusMethodNotAllowed, "invalid", "method %.20q, want %s", method, allowed)
	}
	if strings.Contains(c.path, "{bucket}") {
		if err := kv.CheckBucketName(c.bucket); err != nil {
			return nil, err
		}
	}
	if err := c.readQuery(o); err != nil {
		return nil, err
	}
	return o, c.nameKey()
}

// nameKey takes the key from the query if it is there. Writes to the empty key must name it there: the client may have
// meant ".", which curl, browsers and most libraries remove from a URL.
func (c *request) nameKey() error {
	switch {
	case c.path != keyPath || c.key != "":
	case c.query.Has(keyParameter):
		c.key = c.query.Get(keyParameter)
	case c.r.Method != http.MethodGet && c.r.Method != http.MethodHead:
		return fmt.Errorf("%w: the path has no key; for the empty key use keys/?%s=%s", kv.ErrInvalid, keyParameter, c.shortened())
	}
	return nil
}

// keyParameter is the query parameter for a key that is not in the path.
const keyParameter = "key"

// shortened returns a hint if the client may have removed the key "." or ".." from the path.
func (c *request) shortened() string {
	key := ""
	switch {
	case c.path == keyPath && c.key == "" && !c.query.Has(keyParameter):
		key = "."
	case c.path == bucketPath+"/":
		key = ".."
	default:
		return ""
	}
	return fmt.Sprintf("; for the key %q, which many clients remove from paths, use keys/?%s=%s", key, keyParameter, key)
}

// readQuery refuses parameters that the operation does not have: they are probably typos.
func (c *request) readQuery(o *operation) (err error) {
	if c.r.URL.RawQuery == "" {
		return nil
	}
	if c.query, err = url.ParseQuery(c.r.URL.RawQuery); err != nil {
		return fmt.Errorf("%w query: %w", kv.ErrInvalid, err)
	}
	for name, values := range c.query {
		if names := c.parameters(o); !slices.Contains(names, name) {
			return fmt.Errorf("%w parameter %.40q, want %s", kv.ErrInvalid, name, cmp.Or(strings.Join(names, ", "), "none"))
		}
		if len(values) > 1 {
			return fmt.Errorf("%w: parameter %q appears %d times, want once", kv.ErrInvalid, name, len(values))
		}
	}
	return nil
}

// flag returns the value of a boolean query parameter.
func (c *request) flag(name string) bool { return c.query.Get(name) == "true" }

// parameters returns the names that the query may contain.
func (c *request) parameters(o *operation) (names []string) {
	for _, p := range o.params {
		if !p.header && (p.name != keyParameter || c.key == "") {
			names = append(names, p.name)
		}
	}
	return names
}
