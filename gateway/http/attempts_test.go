package httpapi_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// The offsets in a receipt; see coordinator/receipts.go.
const (
	receiptCall     = 40
	receiptBegan    = 68
	receiptResponse = 76
)

// receiptsOf has the *coordinator.Receipts of all open servers, each with its test.
var receiptsOf sync.Map

// flush makes a test's servers store their pending receipts.
func flush(t *testing.T) {
	for receipts, test := range receiptsOf.Range {
		if test == t {
			receipts.(*coordinator.Receipts).Flush()
		}
	}
}

// loseResponse makes a request look as if its node had died before it stored the response, and as if
// that node's clock were ahead. name is as for keyed.
func loseResponse(t *testing.T, name string, ahead time.Duration) {
	t.Helper()
	flush(t)
	hash := sha256.Sum256(codec.AppendString(codec.AppendString(nil, ""), t.Name()+name))
	key := base64.RawStdEncoding.EncodeToString(hash[:18])
	items, err := node.Coordinator().Items(t.Context(), kv.ReceiptsBucket, []string{key})
	testkit.Must(t, err)
	receipt := append([]byte(nil), items[0].Value[:receiptResponse]...)
	binary.BigEndian.PutUint64(receipt[receiptBegan:], uint64(time.Now().Add(ahead).UnixMilli()))
	change := kv.Change{Key: key, Do: kv.ChangeSet, Value: receipt, TTL: kv.KeepTTL}
	if binary.BigEndian.Uint64(receipt[receiptCall:]) == 0 { // there was no intent
		change = kv.Change{Key: key, Do: kv.ChangeDelete}
	}
	_, err = store(t).Change.Change(t.Context(), kv.ReceiptsBucket, []kv.Change{change})
	testkit.Must(t, err)
}

func TestTTLsDoNotDependOnTheFirstNodesClock(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/filler", "value", 204, "")
		s.expect("PATCH", b+"?quota=1", "", 204, "")
		awaitStatus := func(status int) {
			testkit.Await(t, "the quota applies", func() bool { return s.ask("PUT", b+"/keys/filler", "value").StatusCode == status })
		}
		awaitStatus(507)
		const pairs = `[{"key":"a","value":"1","ttl":3600},{"key":"b","value":"2","expires":"2001-01-01T00:00:00Z"}]`
		if a := s.ask("POST", b+":set-many", pairs, keyed(t, "")); a.StatusCode < 500 {
			t.Fatalf("at the quota: got %d %s, want a failure", a.StatusCode, a.body)
		}
		loseResponse(t, "", 2*time.Hour)
		s.expect("PATCH", b+"?quota=0", "", 204, "")
		awaitStatus(204)
		s.expect("POST", b+":set-many", pairs, 200, "{\"applied\":1,\"expired\":1}\n", keyed(t, ""))
		ttl, err := time.ParseDuration(s.expect("GET", b+"/keys/a", "", 200, "1").Header.Get("Manykv-Ttl") + "s")
		if err != nil || ttl.Round(time.Hour) != time.Hour {
			t.Errorf("the TTL is %v, %v, want an hour", ttl, err)
		}
	})
}

func TestUnfinishedChangesOfBucketsAreAppliedOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		// repeat sends a request twice, around one that undoes it.
		repeat := func(method, query string, status int, undo func()) {
			t.Helper()
			s.expect(method, b+query, "", status, "", keyed(t, method))
			loseResponse(t, method, 0)
			undo()
			s.expect(method, b+query, "", status, "", keyed(t, method))
		}
		repeat("PATCH", "?quota=1GiB&ordered=true", 204, func() { s.expect("PATCH", b+"?quota=0&ordered=false", "", 204, "") })
		s.expect("GET", b, "", 200, fmt.Sprintf("{\"name\":%q,\"hash_tags\":false}\n", t.Name()))
		if size, err := node.Coordinator().BucketSize(t.Context(), t.Name()); err != nil || size.Quota != 0 {
			t.Errorf("got %+v, %v, want no quota", size, err)
		}
		repeat("DELETE", "", 204, func() { s.expect("PUT", b, "", 201, "") })
		s.expect("DELETE", b, "", 204, "")
		repeat("PUT", "", 201, func() { s.expect("DELETE", b, "", 204, "") })
		s.expect("GET", b, "", 404, "no-such-bucket")
	})
}

func TestAMissingBucketIsAFinalResponse(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		send := func() {
			s.expect("PUT", b+"/keys/k", "v", 404, "no-such-bucket", keyed(t, "set"))
			s.expect("DELETE", b, "", 404, "no-such-bucket", keyed(t, "delete"))
		}
		s.expect("DELETE", b, "", 204, "")
		send()
		s.expect("PUT", b, "", 201, "")
		send()
		s.expect("GET", b+":count", "", 200, "{\"count\":0}\n")
	})
}

func TestAnAppliedWriteIsNotRefusedAfterItsBucketsDeletion(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		conditions := []string{"", "If-Match: *"}
		for _, condition := range conditions {
			serve(t, apiOf(t)).expect("PUT", b+"/keys/k", "v", 204, "", keyed(t, condition), condition)
			loseResponse(t, condition, 0)
		}
		s.expect("DELETE", b, "", 204, "")
		for _, condition := range conditions {
			if a := s.ask("PUT", b+"/keys/k", "v", keyed(t, condition), condition); a.StatusCode != 204 && a.StatusCode != 504 {
				t.Errorf("%q: got %d %s, want 204 or 504", condition, a.StatusCode, a.body)
			}
		}
	})
}

// The first node has died before it stored the response, and the name has other contents or none.
func TestARepetitionFindsTheEarlierContents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := serve(t, apiOf(t)), "/v1/buckets/"+t.Name()
		s.expect("PUT", b+"?hash_tags=true", "", 201, "")
		requests := map[string]string{":increment": `{"key":"n"}`, ":change": `[{"key":"{t}a","value":"1"},{"key":"{t}b","value":"2"}]`}
		first := make(map[string]string)
		for path, body := range requests {
			first[path] = s.expect("POST", b+path, body, 200, "…", keyed(t, path)).body
		}
		for _, step := range [][2]string{
			{"POST", b + ":rename?to=" + t.Name() + "-old"}, {"PUT", b}, {"DELETE", b + "-old"}, {"DELETE", b}, {"PUT", b},
		} {
			if a := s.ask(step[0], step[1], ""); a.StatusCode >= 300 {
				t.Fatalf("%v: %s", step, a.body)
			}
			for path, body := range requests {
				for _, via := range []*site{s, serve(t, apiOf(t))} {
					loseResponse(t, path, 0)
					via.expect("POST", b+path, body, 200, first[path], keyed(t, path))
				}
			}
		}
		s.expect("GET", b+":count", "", 200, "{\"count\":0}\n")
		s.expect("DELETE", b, "", 204, "")
		s.expect("POST", b+":increment", `{"key":"n"}`, 404, "no-such-bucket", keyed(t, "new"))
	})
}

// A name's list has room for 16 contents.
func TestABucketThatIsRecreatedOften(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for i := range 20 {
			for _, n := range []int{i, i / 2, i} {
				s.expect("POST", b+":increment", fmt.Sprintf(`{"key":"n","delta":%d}`, n), 200, fmt.Sprintf(`{"value":%d,"value_text":"%[1]d"}`+"\n", n), keyed(t, fmt.Sprint(n)))
				if i < 16 { // later attempts declare intents
					loseResponse(t, fmt.Sprint(n), 0)
				}
			}
			s.expect("GET", b+"/keys/n", "", 200, fmt.Sprint(i))
			s.expect("DELETE", b, "", 204, "")
			s.expect("PUT", b, "", 201, "")
		}
	})
}

func TestAnotherNodeRefusesAReusedKey(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := testcluster.New(t, cluster.Open, 2, nil)
		c.StartAll()
		var sites []*site
		for i, n := range c.Nodes {
			testcluster.AwaitReady(t, n)
			testkit.Await(t, "the cluster has the newest format", func() bool {
				return n.Coordinator().CreateBucketWith(t.Context(), fmt.Sprint("b", i), kv.BucketOptions{OneSlot: true}) == nil
			})
			sites = append(sites, serve(t, httpapi.Config{Store: httpapi.Over(n.Coordinator()), Timeout: startTime}))
		}
		const pair = "/v1/buckets/b0/keys/k"
		s, other, key := sites[0], sites[1], keyed(t, "")
		s.expect("PUT", pair, "1", 204, "", key)
		other.expect("PUT", pair, "2", 422, "key-reused", key)
		other.expect("DELETE", pair, "", 422, "key-reused", key)
		flush(t)
		other.expect("PUT", "/v1/buckets/b1/keys/k", "1", 422, "key-reused", key)
		other.expect("PUT", pair, "1", 204, "", key)
		s.expect("GET", pair, "", 200, "1")
	})
}

// The bucket gets a new handle for the same contents, or for a copy with other options, and the node has cached the old one.
func TestKeyedWritesFollowABucketsNewHandle(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		c, name, away := node.Coordinator(), t.Name(), t.Name()+"-away"
		increment := func(key string, sum int, replayed string) {
			t.Helper()
			a := s.expect("POST", b+":increment", `{"key":"n"}`, 200, fmt.Sprintf(`{"value":%d,"value_text":"%[1]d"}`+"\n", sum), keyed(t, key))
			if got := a.Header.Get("Idempotent-Replayed"); got != replayed {
				t.Errorf("%s: Idempotent-Replayed is %q, want %q", key, got, replayed)
			}
		}
		increment("first", 1, "")
		testkit.Must(t, c.RenameBucket(t.Context(), name, away))
		testkit.Must(t, c.RenameBucket(t.Context(), away, name))
		increment("second", 2, "")
		testkit.Must(t, c.CreateBucketWith(t.Context(), away, kv.BucketOptions{OneSlot: true}))
		s.expect("PUT", b+"-away/keys/n", "10", 204, "")
		testkit.Must(t, replaceDirectly(t.Context(), c, name, away, kv.ReplaceOptions{}))
		increment("third", 11, "")
		loseResponse(t, "first", 0)
		increment("first", 1, "true")

		testkit.Must(t, c.CreateBucketWith(t.Context(), away, kv.BucketOptions{Spread: true}))
		testkit.Must(t, replaceDirectly(t.Context(), c, name, away, kv.ReplaceOptions{AllowEmpty: true}))
		serve(t, apiOf(t)).expect("POST", b+":increment", `{"key":"n"}`, 200, "{\"value\":1,\"value_text\":\"1\"}\n", keyed(t, "fourth"))
		loseResponse(t, "fourth", 0)
		increment("fourth", 1, "true") // with an intent, because the cached handle is refused
	})
}

func TestOverlappingAttemptsGetOneResponse(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		sites := []*site{s, serve(t, apiOf(t))}
		for n, q := range []struct {
			method, path, body, condition string
			status                        int
		}{
			{"DELETE", "", "", "", 204},
			{"DELETE", "", "", "", 404},
			{"PUT", "", "", "", 201},
			{"PATCH", "?ordered=true", "", "", 204},
			{"PUT", "/keys/k", "1", "If-None-Match: *", 204},
			{"DELETE", "/keys/k", "", "If-Match: *", 204},
			{"POST", ":set-many", `[{"key":"a","value":"1","ttl":3600}]`, "", 200},
			{"POST", ":delete-many", `["a"]`, "", 200},
			{"POST", ":change", `[{"key":"c","if_version":0,"value":"x"}]`, "", 200},
		} {
			var attempts sync.WaitGroup
			answers := make([]answered, 4)
			for i := range answers {
				attempts.Go(func() { answers[i] = sites[i%2].ask(q.method, b+q.path, q.body, keyed(t, fmt.Sprint(n)), q.condition) })
			}
			attempts.Wait()
			last := s.ask(q.method, b+q.path, q.body, keyed(t, fmt.Sprint(n)), q.condition)
			for _, a := range append(answers, last) {
				if a.StatusCode != q.status || a.body != last.body || a.Header.Get("Etag") != last.Header.Get("Etag") {
					t.Errorf("%v: got %d %q, and later %d %q", q, a.StatusCode, a.body, last.StatusCode, last.body)
				}
			}
		}
	})
}

func TestAReusedKeyIsAuditedAsInvalid(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/k", "v", 204, "", keyed(t, ""))
		var trail record
		cfg := apiOf(t)
		cfg.Audit = func(a kv.Action, err error) { trail.add(a.Name, err) }
		serve(t, cfg).expect("DELETE", b, "", 422, "key-reused", keyed(t, ""))
		trail.expect(t, "bucket delete "+kv.ErrInvalid.Error())
	})
}
