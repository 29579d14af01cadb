package s3

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/manykv/manykv/internal/testkit"
)

// put writes an object with a chunk for each word.
func put(t *testing.T, b *Bucket, name, text string) error {
	var chunks [][]byte
	for word := range strings.SplitAfterSeq(text, " ") {
		chunks = append(chunks, []byte(word))
	}
	return b.Put(t.Context(), name, chunks)
}

func TestPutTakesTwoRequests(t *testing.T) {
	for _, d := range []dialect{amazon, google, ignoresConditions, refusesConditions} {
		s, b := start(t)
		s.speak(d, b)
		testkit.Must(t, put(t, b, "first", ""))
		s.seen = nil
		const text = "more than fits into one part"
		testkit.Must(t, put(t, b, "a", text))
		if want := []string{"HEAD", "PUT"}; !slices.Equal(s.seen, want) {
			t.Errorf("%s: got the requests %q, want %q", d, s.seen, want)
		}
		if err := put(t, b, "a", "other"); !errors.Is(err, fs.ErrExist) || string(s.objects["a"].data) != text {
			t.Errorf("%s: got %v and %q, want the first object", d, err, s.objects["a"].data)
		}
	}
}

func (s *server) speak(d dialect, b *Bucket) {
	s.dialect = d
	if d == google {
		b.cfg.Credentials = credentials.NewStaticCredentialsProvider("GOOGid", "secret", "")
	}
}

func TestOneOfTwoWritersWins(t *testing.T) {
	for _, c := range []struct {
		dialect dialect
		status  int // the response to the slower writer's first attempt; 0: it is only delayed
	}{{amazon, 0}, {google, 0}, {amazon, 409}, {ignoresConditions, 503}} {
		synctest.Test(t, func(t *testing.T) {
			s, b := start(t)
			s.speak(c.dialect, b)
			s.fault = func(n int, kind string, w http.ResponseWriter) bool {
				if kind != "PUT" || n > 1 {
					return false
				}
				if err := put(t, b, "a", "faster"); err != nil {
					t.Error(err)
				}
				if c.status != 0 {
					refuse(w, c.status, "ConditionalRequestConflict")
				}
				return c.status != 0
			}
			err := put(t, b, "a", "slower, and larger than a part")
			if got := string(s.objects["a"].data); !errors.Is(err, fs.ErrExist) || got != "faster" {
				t.Errorf("%+v: got %v and %q, want the faster writer's object", c, err, got)
			}
		})
	}
}

func TestAPutIsRepeatedAfterAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, b := start(t)
		s.fault = func(n int, kind string, w http.ResponseWriter) bool {
			if kind == "PUT" && n == 1 {
				refuse(w, 409, "ConditionalRequestConflict")
				return true
			}
			return false
		}
		testkit.Must(t, put(t, b, "a", "text"))
		if got := string(s.objects["a"].data); got != "text" {
			t.Errorf("got %q, want the text", got)
		}
	})
}

// TestACompletionIsNotRepeatedAfterAConflict: Amazon requires a new upload, and may report the conflict after status 200.
func TestACompletionIsNotRepeatedAfterAConflict(t *testing.T) {
	const complete = "POST uploadId"
	for _, status := range []int{409, 200} {
		for rival, want := range map[string]string{
			"a deletion":         "it must start again",
			"another writer":     "it is not overwritten",
			"an earlier attempt": "<nil>",
		} {
			synctest.Test(t, func(t *testing.T) {
				s, b := start(t)
				s.fault = func(_ int, kind string, w http.ResponseWriter) bool {
					if kind != complete {
						return false
					}
					switch rival {
					case "another writer":
						s.objects["a"] = &object{[]byte("other"), "other token"}
					case "an earlier attempt":
						s.objects["a"] = &object{[]byte("text"), s.uploads["u/1"].token}
					}
					refuse(w, status, "ConditionalRequestConflict")
					return true
				}
				err := upload(t.Context(), b, "a", "text")
				if !strings.Contains(fmt.Sprint(err), want) || s.counts[complete] != 1 {
					t.Errorf("%s, status %d: got %v after %d completions, want %q after one", rival, status, err, s.counts[complete], want)
				}
				if err != nil && len(s.uploads) != 0 {
					t.Errorf("%s, status %d: the failed upload's parts are left", rival, status)
				}
				if rival == "a deletion" {
					s.fault = nil
					testkit.Must(t, upload(t.Context(), b, "a", "text"))
				}
			})
		}
	}
}

func TestPutAfterARefusal(t *testing.T) {
	for status, succeeds := range map[int]bool{408: true, 413: true, 500: true, 403: false, 507: false} {
		synctest.Test(t, func(t *testing.T) {
			s, b := start(t)
			s.fault = func(n int, kind string, w http.ResponseWriter) bool {
				fails := kind == "PUT" && (n == 1 || status == 413)
				if fails {
					w.WriteHeader(status)
				}
				return fails
			}
			const text = "more than fits into one part"
			err := put(t, b, "a", text)
			if (err == nil) != succeeds || succeeds && string(s.objects["a"].data) != text {
				t.Errorf("status %d: got %v after %q", status, err, s.seen)
			}
		})
	}
}

func TestALongOutageIsReportedAndEndsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b, failFor := outage{status: 503}.start(t)
		var notes []string
		b.ReportOutages(func(text string) { notes = append(notes, text) })
		testkit.Must(t, put(t, b, "a", "text"))
		failFor(time.Minute)
		testkit.Must(t, put(t, b, "b", "text"))
		if len(notes) != 2 || !strings.Contains(notes[0], "503") || !strings.Contains(notes[1], "succeed again") {
			t.Errorf("got the notes %q, want the outage's start and end", notes)
		}
		failFor(outageTimeout + time.Minute)
		for i := range 3 {
			if err := put(t, b, "c", "text"); err == nil {
				t.Fatalf("call %d has waited beyond the limit", i+1)
			}
		}
	})
}

// The expected signature is that of curl 7.88 with --aws-sigv4 goog:goog:auto:storage.
func TestGoogleSignature(t *testing.T) {
	req, err := http.NewRequest(http.MethodPut, "http://s3.test/b/a%20b", nil)
	testkit.Must(t, err)
	req.Header.Set("Content-Type", "text/plain")
	req.Header.Set("Content-MD5", "jXd/OF09/siBXSD3SWAm3A==")
	req.Header.Set("X-Amz-Content-Sha256", fmt.Sprintf("%x", sha256.Sum256([]byte("data"))))
	req.Header.Set("If-None-Match", "*")
	req.Header.Set(uploadHeader, "token")
	key := aws.Credentials{AccessKeyID: "GOOGid", SecretAccessKey: "secret"}
	signForGoogle(req, key, time.Date(2026, 12, 30, 11, 13, 15, 0, time.UTC))
	const want = "GOOG4-HMAC-SHA256 Credential=GOOGid/20261230/auto/storage/goog4_request, SignedHeaders=" +
		"content-md5;content-type;host;x-goog-content-sha256;x-goog-date;x-goog-if-generation-match;x-goog-meta-upload, " +
		"Signature=3e03a9f9d76b5834092124c4ae930edb1c6bc3346230a99539066fdaa42c0864"
	if got := req.Header.Get("Authorization"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
