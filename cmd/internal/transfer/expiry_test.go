package transfer

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// expiringLine is a pair that expires some time from now on, or has expired.
func expiringLine(key string, in time.Duration) string {
	return fmt.Sprintf("{\"key\":%q,\"value\":\"of %s\",\"expires\":%q}\n", key, key, time.Now().Add(in).UTC().Format(time.RFC3339Nano))
}

// about reports whether a TTL is the wanted one, rounded up to milliseconds, less what tests take.
func about(got, want time.Duration) bool {
	return got < want+time.Millisecond && got > want-time.Minute
}

func TestExpirySurvivesAnExport(t *testing.T) {
	m, to := transfertest.New("a", "b", "c"), transfertest.New()
	m.TTL["a"], m.TTL["b"] = time.Hour, 90*time.Minute
	text := exported(t, m)
	if n := strings.Count(text, `"expires":"`); n != 2 || !strings.Contains(text, `{"key":"c","value":"value of c"}`+"\n") {
		t.Fatalf("got\n%s\nwant the ends of a and b, and the line of c as it was", text)
	}
	sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", to, StateFile{})
	if err != nil || sum.Keys != 3 || !about(to.TTL["a"], time.Hour) || !about(to.TTL["b"], 90*time.Minute) || to.TTL["c"] != 0 {
		t.Errorf("got %+v, %v and the ends %v, want those of %v", sum, err, to.TTL, m.TTL)
	}
	if !maps.Equal(textOf(to), textOf(m)) {
		t.Errorf("got %v, want %v", textOf(to), textOf(m))
	}
}

func TestWhatHasExpiredIsLeftOut(t *testing.T) {
	text := expiringLine("gone", -time.Second) + expiringLine("left", time.Hour) + expiringLine("gone, too", -time.Hour)
	m := transfertest.New()
	sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", m, StateFile{})
	if err != nil || sum.Keys != 1 || sum.Expired != 2 || len(m.Values) != 1 || !strings.HasSuffix(sum.String(), "; 2 others had expired") {
		t.Errorf("import: got %v, %v and the keys %v, want one, and 2 that had expired", sum, err, m.Values)
	}
	m = transfertest.New()
	tally, err := (Config{}).SetAll(t.Context(), m, defaults.ReadPairs(strings.NewReader(text), records.Options{}))
	if err != nil || tally.Applied != 1 || tally.Expired != 2 || !about(m.TTL["left"], time.Hour) {
		t.Errorf("SetAll: got %+v, %v and the ends %v, want one, and 2 that had expired", tally, err, m.TTL)
	}
	m = transfertest.New()
	dir := t.TempDir()
	writeFile(t, dir, "pairs", []byte(text))
	m.Values["left"] = []byte("of left")
	compared, err := Config{}.VerifyFile(t.Context(), filepath.Join(dir, "pairs"), m)
	if err != nil || compared.Differing.Count != 0 || compared.Keys != 1 || compared.Expired != 2 {
		t.Errorf("verify: got %+v, %v, want one equal pair, and 2 that have expired", compared, err)
	}
}

func TestAnExpiredPairDeletesItsKey(t *testing.T) {
	text := expiringLine("old", -time.Second) + expiringLine("twice", time.Hour) + expiringLine("twice", -time.Second) +
		expiringLine("renewed", -time.Second) + expiringLine("renewed", time.Hour)
	want := map[string]string{"renewed": "of renewed", "other": "value of other"}

	m := transfertest.New("old", "renewed", "other")
	sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", m, StateFile{})
	if err != nil || sum.Keys != 2 || sum.Expired != 3 || !maps.Equal(textOf(m), want) {
		t.Errorf("import: got %v, %v and %v, want %v", sum, err, textOf(m), want)
	}

	m = transfertest.New("old", "renewed", "other")
	tally, err := (Config{}).SetAll(t.Context(), m, defaults.ReadPairs(strings.NewReader(text), records.Options{}))
	if err != nil || tally.Applied != 2 || tally.Expired != 3 || !maps.Equal(textOf(m), want) {
		t.Errorf("SetAll: got %+v, %v and %v, want %v", tally, err, textOf(m), want)
	}
}

// The replies are scripted, so that the keys can expire between their values and their TTLs.
func TestARedisKeyThatExpiresWhileItIsReadDeletesItsKey(t *testing.T) {
	replies := "$1\r\nv\r\n:-2\r\n" + "*2\r\n$1\r\n0\r\n*2\r\n$1\r\na\r\n$1\r\n1\r\n:-2\r\n"
	i := scriptedImport(replies)
	pairs, err := i.pairs([]string{"string"})
	testkit.Must(t, err)
	for r, err := range i.hashes([]string{"hash"}) {
		testkit.Must(t, err)
		pairs = append(pairs, r)
	}

	want := []kv.Change{{Key: "stored string", Do: kv.ChangeDelete}, {Key: "stored hash", Do: kv.ChangeDelete}}
	if got := recordChanges(pairs); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestAnImportThatGoesOnCountsWhatHadExpired: the count includes pairs from before the
// interruption.
func TestAnImportThatGoesOnCountsWhatHadExpired(t *testing.T) {
	m, state := transfertest.New(), filepath.Join(t.TempDir(), "state")
	run := func(text string) (*ImportedFile, error) {
		return importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", m, StateFile{Name: state, Bucket: "files", BucketID: "1-1"})
	}
	text := expiringLine("gone", -time.Second) + expiringLine("a", time.Hour)
	if _, err := run(text + "nonsense\n"); err == nil {
		t.Fatal("got no error of the third line")
	}
	sum, err := run(text + expiringLine("gone, too", -time.Second) + expiringLine("b", time.Hour))
	if err != nil || sum.Keys != 1 || sum.Earlier != 1 || sum.Expired != 2 {
		t.Errorf("got %+v, %v, want one pair, one earlier and 2 that had expired", sum, err)
	}
}

func TestACopyHasTheSameExpiry(t *testing.T) {
	m, to := transfertest.New(transfertest.Keys(3*transfertest.PageKeys)...), transfertest.New()
	m.TTL["k7"] = time.Hour
	n, err := Config{Prefix: "k"}.Copy(t.Context(), m, to)
	if err != nil || n != int64(len(m.Values)) || !maps.Equal(textOf(to), textOf(m)) || to.TTL["k7"] != time.Hour || to.TTL["k8"] != 0 {
		t.Errorf("got %d keys, %v and the ends %v, want %d and that of k7", n, err, to.TTL, len(m.Values))
	}
	failure := errors.New("failure")
	to.Before = func(int, int) error { return failure }
	if _, err := (Config{}).Copy(t.Context(), m, to); !errors.Is(err, failure) {
		t.Errorf("got %v, want %v", err, failure)
	}
}

func TestMetadataThatIsLeftOutIsCounted(t *testing.T) {
	text := `[{"key":"page","value":"PHA+","base64":true,"expiration_ttl":3600,"metadata":{"type":"text/html"}}, {"key":"plain","value":"1"}]`
	m, lossy := transfertest.New(), records.Options{Accept: []records.Sign{records.Lossy}}
	sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(text), Input: lossy}, "-", m, StateFile{})
	if err != nil || string(m.Values["page"]) != "<p>" || !about(m.TTL["page"], time.Hour) || !strings.HasSuffix(sum.String(), "; the metadata of 1 pair was left out") {
		t.Errorf("import: got %v, %v, %q until %v", sum, err, m.Values["page"], m.TTL["page"])
	}
	tally, err := (Config{}).SetAll(t.Context(), m, defaults.ReadPairs(strings.NewReader(text), lossy))
	if err != nil || tally.Applied != 2 || tally.Metadata != 1 {
		t.Errorf("SetAll: got %+v, %v, want 2 pairs, one without its metadata", tally, err)
	}
}

func TestExpiredPairsHideNoDifference(t *testing.T) {
	expired := expiringLine("a", -time.Second)
	both := `{"key":"a","value":"earlier"}` + "\n" + expired
	for _, c := range []struct{ name, file, stored, want string }{
		{"the earlier value has remained", both, "earlier", "1 key differs"},
		{"the later pair has expired in the bucket", both, "", "<nil>"},
		{"it expires a little late", both, "of a", "<nil>"},
		{"the file has no such value", both, "wrong", "1 key differs"},
		{"all pairs have expired", expired, "", "nothing to compare"},
	} {
		m, dir := transfertest.New(), t.TempDir()
		if c.stored != "" {
			m.Values["a"] = []byte(c.stored)
		}
		writeFile(t, dir, "pairs", []byte(c.file))
		sum, err := Config{}.VerifyFile(t.Context(), filepath.Join(dir, "pairs"), m)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(sum.Failure()); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
