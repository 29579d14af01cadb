package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/manykv/manykv/internal/testkit"
)

func upload(ctx context.Context, b *Bucket, name, text string) error {
	u, err := b.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err = io.WriteString(u, text); err == nil {
		err = u.Commit(ctx)
	}
	if err != nil {
		u.Abort()
	}
	return err
}

func TestObjects(t *testing.T) {
	s, b := start(t)
	text := strings.Repeat("0123456789", 5) + "rest"
	for _, name := range []string{"dir/a b+c", "dir/ü", "dir/z", "dir/\x01 100%", "dir/", "dir/folder/a", "dir/folder/b", "other"} {
		if err := upload(t.Context(), b, name, text); err != nil {
			t.Fatal(err)
		}
		if got := string(s.objects[name].data); got != text {
			t.Errorf("%s: got %q", name, got)
		}
	}
	if err := upload(t.Context(), b, "empty", ""); err != nil || len(s.objects["empty"].data) != 0 {
		t.Errorf("an empty object: got %v", err)
	}
	if got, err := b.List(t.Context(), "dir/"); err != nil || !slices.Equal(got, []string{"dir/", "dir/\x01 100%", "dir/a b+c", "dir/z", "dir/ü"}) {
		t.Errorf("got %q, %v", got, err)
	}
	o, err := b.Stat(t.Context(), "dir/z")
	if err != nil || o.Size != int64(len(text)) {
		t.Fatalf("got %+v, %v", o, err)
	}
	in, err := o.From(t.Context(), 50)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(in); string(got) != "rest" || err != nil {
		t.Errorf("got %q, %v, want the rest", got, err)
	}
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	if err := b.Remove(t.Context(), "dir/z"); err != nil {
		t.Error(err)
	}
	if _, err := b.Stat(t.Context(), "dir/z"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want that it is not found", err)
	}
}

// TestFaults: requests that may succeed later are retried, and others fail immediately with the
// server's code. Either the complete object exists or none.
func TestFaults(t *testing.T) {
	const complete = "POST uploadId"
	for name, c := range map[string]struct {
		fault func(s *server, n int, kind string, w http.ResponseWriter) bool
		code  string // error code; "": no error
	}{
		"each connection is cut once": {func(_ *server, n int, _ string, w http.ResponseWriter) bool {
			if n == 1 {
				cut(w)
			}
			return n == 1
		}, ""},
		"slow down": {func(_ *server, n int, _ string, w http.ResponseWriter) bool {
			if n == 2 {
				refuse(w, 503, "SlowDown")
			}
			return n == 2
		}, ""},
		"a part is damaged on its way": {func(_ *server, n int, kind string, w http.ResponseWriter) bool {
			if n == 3 && kind == "PUT partNumber" {
				refuse(w, 400, "BadDigest")
				return true
			}
			return false
		}, ""},
		"KMS throttles a part": {func(_ *server, n int, kind string, w http.ResponseWriter) bool {
			if n == 3 && kind == "PUT partNumber" {
				refuse(w, 400, "ThrottlingException")
				return true
			}
			return false
		}, ""},
		"credentials expire": {func(_ *server, n int, kind string, w http.ResponseWriter) bool {
			if n == 3 && kind == "PUT partNumber" {
				refuse(w, 400, "ExpiredToken")
				return true
			}
			if n > 3 && kind == "PUT partNumber" {
				time.Sleep(time.Second) // the refusal is noticed first
			}
			return false
		}, "ExpiredToken"},
		"no bucket": {func(_ *server, _ int, _ string, w http.ResponseWriter) bool {
			refuse(w, 404, "NoSuchBucket")
			return true
		}, "NoSuchBucket"},
		"completion fails after its status": {func(_ *server, n int, kind string, w http.ResponseWriter) bool {
			if kind == complete && n < 3 {
				refuse(w, 200, "InternalError")
				return true
			}
			return false
		}, ""},
		"completion always fails after its status": {func(_ *server, _ int, kind string, w http.ResponseWriter) bool {
			if kind == complete {
				refuse(w, 200, "InternalError")
			}
			return kind == complete
		}, "InternalError"},
		"completion takes minutes": {func(_ *server, _ int, kind string, w http.ResponseWriter) bool {
			for range 60 {
				if kind == complete {
					io.WriteString(w, " ")
					w.(http.Flusher).Flush()
					time.Sleep(idleTimeout / 4)
				}
			}
			return false
		}, ""},
		"completion hangs once": {func(_ *server, n int, kind string, _ http.ResponseWriter) bool {
			if kind == complete && n == 1 {
				time.Sleep(2 * idleTimeout)
				return true
			}
			return false
		}, ""},
		"the answer to the completion is lost": {func(s *server, n int, kind string, w http.ResponseWriter) bool {
			if kind == complete && n == 1 {
				s.objects["a"], s.uploads = &object{make([]byte, 54), s.uploads["u/1"].token}, nil
				cut(w)
				return true
			}
			return false
		}, ""},
		"the upload was aborted": {func(s *server, _ int, kind string, _ http.ResponseWriter) bool {
			if kind == complete {
				s.uploads = nil
			}
			return false
		}, "NoSuchUpload"},
		"conditions are not implemented": {func(_ *server, n int, kind string, w http.ResponseWriter) bool {
			if kind == complete && n == 1 {
				refuse(w, 501, "NotImplemented")
				return true
			}
			return false
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s, b := start(t)
				s.fault = func(n int, kind string, w http.ResponseWriter) bool { return c.fault(s, n, kind, w) }
				err := upload(t.Context(), b, "a", strings.Repeat("0123456789", 5)+"rest")
				time.Sleep(2 * idleTimeout) // for requests that nobody waits for any more
				refused, _ := errors.AsType[*Error](err)
				switch {
				case c.code == "" && (err != nil || s.objects["a"] == nil || len(s.objects["a"].data) != 54):
					t.Errorf("got %v, %v", err, s.seen)
				case c.code != "" && (refused == nil || refused.Code != c.code || s.objects["a"] != nil || len(s.uploads) != 0):
					t.Errorf("got %v, object %v, want error %s and no object", err, s.objects["a"], c.code)
				case c.code == "ExpiredToken" && s.counts["PUT partNumber"] > 4:
					t.Errorf("%v: the other parts were still sent", s.seen)
				}
			})
		})
	}
}

// TestAnObjectThatAppears: an object that is created during an upload stays, even if it has the
// same name and size.
func TestAnObjectThatAppears(t *testing.T) {
	s, b := start(t)
	u, err := b.Create(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer u.Abort()
	if err := upload(t.Context(), b, "a", "other"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(u, "mine!"); err != nil {
		t.Fatal(err)
	}
	if err := u.Commit(t.Context()); err == nil || !strings.Contains(err.Error(), "is not overwritten") || string(s.objects["a"].data) != "other" {
		t.Errorf("got %v and object %s", err, s.objects["a"].data)
	}
}

// TestPartSizes: all parts have one size, which is sufficient for the expected object and not much
// larger.
func TestPartSizes(t *testing.T) {
	b, err := Open(Config{Bucket: "b", Endpoint: "http://127.0.0.1:1"})
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int64{0, 1 << 30, 160 << 30, 1 << 40, 5 << 40} {
		u := &Upload{b: b}
		u.Expect(size)
		if all := int64(u.partSize) * maxParts; all < size || all > size+size/10+minPart*maxParts {
			t.Errorf("%d bytes: got parts of %d", size, u.partSize)
		}
	}
}

func TestTooManyParts(t *testing.T) {
	_, b := start(t)
	u, err := b.Create(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	defer u.Abort()
	u.parts = make([]*part, maxParts)
	if _, err := u.Write(make([]byte, u.partSize)); err == nil || !strings.Contains(err.Error(), "more than 10000 parts") {
		t.Errorf("got %v", err)
	}
}

// TestListsEnd: a server that repeats a page does not keep the client in an endless loop.
func TestListsEnd(t *testing.T) {
	s, b := start(t)
	s.fault = func(_ int, _ string, w http.ResponseWriter) bool {
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken></ListBucketResult>")
		return true
	}
	if _, err := b.List(t.Context(), ""); err == nil || len(s.seen) != 2 {
		t.Errorf("got %v after %v", err, s.seen)
	}
}

// TestForbiddenOrMissing: under a prefix policy, only a listing tells the two apart.
func TestForbiddenOrMissing(t *testing.T) {
	s, b := start(t)
	testkit.Must(t, upload(t.Context(), b, "a", "text"))
	deleted, err := b.Stat(t.Context(), "a")
	testkit.Must(t, err)
	testkit.Must(t, b.Remove(t.Context(), "a"))
	forbidden := []string{"HEAD", "GET"}
	s.fault = func(_ int, kind string, w http.ResponseWriter) bool {
		if !slices.Contains(forbidden, kind) {
			return false
		}
		refuse(w, 403, "AccessDenied")
		return true
	}
	testkit.Must(t, upload(t.Context(), b, "ab", "text"))
	if _, err := b.Stat(t.Context(), "a"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing object: got %v", err)
	}
	if _, err := deleted.From(t.Context(), 0); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an object that was deleted while open: got %v", err)
	}
	wantDenied := func(name string) {
		_, err := b.Stat(t.Context(), name)
		if e, ok := errors.AsType[*Error](err); !ok || e.Code != "AccessDenied" || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s without %q: got %v, want AccessDenied", name, forbidden, err)
		}
	}
	wantDenied("ab")
	forbidden = append(forbidden, "GET list-type")
	wantDenied("a")
}

// TestAccessDeniedNamesThePermissions: without kms:Decrypt, Amazon starts an upload but refuses its parts.
func TestAccessDeniedNamesThePermissions(t *testing.T) {
	s, b := start(t)
	s.fault = func(_ int, kind string, w http.ResponseWriter) bool {
		if kind == "PUT partNumber" {
			refuse(w, 403, "AccessDenied")
		}
		return kind == "PUT partNumber"
	}
	manual, err := os.ReadFile("../../../../docs/backup-storage.md")
	testkit.Must(t, err)
	permission := regexp.MustCompile(`\b(s3|kms):[A-Z]\w+`)
	want := permission.FindAllString(string(manual), -1)
	got := permission.FindAllString(fmt.Sprint(upload(t.Context(), b, "a", "text")), -1)
	if !slices.Equal(got, want) || !slices.Contains(got, "kms:GenerateDataKey") || !slices.Contains(got, "kms:Decrypt") {
		t.Errorf("the error names %q and the manual %q, want the same, with those for KMS", got, want)
	}
}

func TestAMissingTokenFileIsNoMissingObject(t *testing.T) {
	_, b := start(t)
	b.cfg.Credentials = aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{}, fs.ErrNotExist
	})
	if _, err := b.Stat(t.Context(), "a"); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want an error that does not match fs.ErrNotExist", err)
	}
}
