package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
)

const (
	// ttlHeader has the seconds until a pair expires, in requests and responses.
	ttlHeader = "Manykv-Ttl"
	// typeHeader has the type of a value, unless it is a string.
	typeHeader = "Manykv-Type"
	// ageHeader has the maximum age, in seconds, of the data in a stale read.
	ageHeader = "Manykv-Age"
)

// get responds with a value, its version as ETag, its type and its remaining TTL.
func get(c *request) error {
	return c.getSome([]string{c.key}, coordinator.WithTTL, nil, func(_ []string, states []coordinator.KeyState, _ *coordinator.UnreadError) error {
		return c.sendItem(&states[0].Item)
	})
}

func (c *request) sendItem(item *kv.Item) error {
	c.tellAge()
	if item.Version == 0 {
		return newProblem(http.StatusNotFound, "no-such-key", "bucket %q has no key %.100q%s", c.bucket, c.key, c.shortened())
	}
	head := c.w.Header()
	head["Etag"] = []string{etag(item.Version)}
	head["Cache-Control"] = noCache
	if item.TTL != 0 {
		head.Set(ttlHeader, seconds(item.TTL))
	}
	if item.Type != kv.TypeString {
		head.Set(typeHeader, item.Type.String())
	}
	if known, err := c.knows(item.Version); err != nil || known {
		return c.empty(http.StatusNotModified, err)
	}
	head["Content-Type"] = rawBytes
	head["Content-Length"] = []string{strconv.Itoa(len(item.Value))}
	if c.r.Method == http.MethodHead {
		return nil
	}
	_ = c.write(item.Value) // fails only if the client is gone
	return nil
}

// Caches must revalidate values.
var (
	noCache  = []string{"private, no-cache"}
	rawBytes = []string{"application/octet-stream"}
)

// put sets a value if the request's conditions hold.
func put(c *request) (err error) {
	change := kv.Change{Key: c.key, Do: kv.ChangeSet, TTL: c.ttl}
	if err := c.h.cfg.Limits.CheckKey(c.key); err != nil { // before receiving the value
		return err
	}
	b := c.body(int64(c.h.cfg.Limits.ValueBytes))
	defer b.done()
	if change.Value, err = b.all(); err != nil {
		return err
	}
	version, err := c.change(change)
	if err != nil {
		return err
	}
	if version != 0 { // unknown for a large value that had to be sent again
		c.w.Header()["Etag"] = []string{etag(version)}
	}
	c.w.WriteHeader(http.StatusNoContent)
	return nil
}

// remove deletes a key. A missing key is no error, because a client that retries cannot know whether its first attempt
// succeeded.
func remove(c *request) error {
	_, err := c.change(kv.Change{Key: c.key, Do: kv.ChangeDelete})
	return c.empty(http.StatusNoContent, err)
}

// seconds formats a duration in seconds, with up to three decimals.
func seconds(d time.Duration) string {
	return strconv.FormatFloat(d.Round(time.Millisecond).Seconds(), 'f', -1, 64)
}

// parseTTL parses the seconds until a pair expires; 0 if text is empty.
func parseTTL(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || !(n > 0 && n <= kv.MaxTTL.Seconds()) {
		return 0, fmt.Errorf("%w: %s is %.40q, want seconds, more than 0 and at most %.0f (100 years)", kv.ErrInvalid, ttlHeader, text, kv.MaxTTL.Seconds())
	}
	return max(time.Duration(n*float64(time.Second)), time.Millisecond), nil
}

// reads returns the reads of the consistency level that the request asks for.
func (c *request) reads() Reads {
	if c.level == kv.Stale {
		return c.h.cfg.Store.Reading(c.level, c.age.add)
	}
	return c.h.cfg.Store.Reading(c.level, nil)
}

// age is the maximum age of the data in a stale read.
type age struct {
	mu sync.Mutex // a range reads shards in parallel
	time.Duration
}

func (a *age) add(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Duration = max(a.Duration, d)
}

// tellAge sets the response header of a stale read.
func (c *request) tellAge() {
	switch {
	case c.level != kv.Stale:
	case c.age.Duration == kv.AgeUnknown:
		c.w.Header().Set(ageHeader, "unknown")
	default:
		c.w.Header().Set(ageHeader, seconds(c.age.Duration))
	}
}
