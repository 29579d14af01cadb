package transfer

import (
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/testkit"
)

func TestASignInATableOfPartsIsAnErrorUnlessItIsAccepted(t *testing.T) {
	type files = map[string]string
	for _, c := range []struct {
		sign            records.Sign
		files           files
		key, says, want string
	}{
		{records.Skipped, files{"p": "a=1", "q": ""}, "", "q is empty", "a=1"},
		{records.Skipped, files{"p": "a=1", "_temporary/0/p": "b=1"}, "", "_temporary shows that a job", "a=1"},
		{records.Lossy, files{"_k%3A=50%/p": "old-lz4.parquet", "_k%3A=NULL/p": "old-lz4.parquet"}, "_k:", `column "_k:": the partition NULL`,
			`50%={"id":"a","n":1} NULL={"id":"a","n":1}`},
		{records.MixedSchemas, files{"a": "old-lz4.parquet", "b": "index-range.parquet", "c": "index-named.parquet"}, "id", `c: the column "id" has another type`,
			`a={"n":1,"v":null} 10={"n":null,"v":"a"} 5={"n":null,"v":"b"} 2026-12={"n":null,"v":"a"} 2027-01={"n":null,"v":"b"}`},
		{records.MixedSchemas, files{"a": "old-lz4.parquet", "b": "index-range.parquet"}, "id", `only 1 of 2 parts have the column "n"`,
			`a={"n":1,"v":null} 10={"n":null,"v":"a"} 5={"n":null,"v":"b"}`},
		{records.RepeatedKeys, files{"p": "a=1", "q": "a=2"}, "", `the key "a" is in an earlier row too`, "a=1 a=2"},
		{records.RepeatedKeys, files{"a": "old-lz4.parquet", "b": "old-lz4.parquet"}, "id", `row 1 of b: the key "a" is in an earlier row too`, `a={"n":1} a={"n":1}`},
	} {
		dir := t.TempDir()
		writeParts(t, dir, c.files)
		if _, says := readTable(dir, c.key); len(says) != 1 || !strings.Contains(says[0], c.says) || !strings.HasSuffix(says[0], "--accept "+string(c.sign)) {
			t.Errorf("%v: got %q, want an error with %q and the flag", c.files, says, c.says)
		}
		if got, says := readTable(dir, c.key, c.sign); strings.Join(got, " ") != c.want || says != nil {
			t.Errorf("%v, accepted: got %q, %q, want %s", c.files, got, says, c.want)
		}
	}
}

func TestALinkThatIsLeftOutFailsTheImport(t *testing.T) {
	for _, link := range []string{"a -> missing", "a -> ..", "a -> sub"} {
		dir, m, state := t.TempDir(), transfertest.New(), loadState(t)
		lay(t, dir, link, "sub/b")
		for _, run := range []string{"the first run", "a run that resumes after the link"} {
			sum, err := Config{}.ImportDir(t.Context(), dir, m, state)
			testkit.Must(t, err)
			if err, ok := errors.AsType[Incomplete](sum.Failure()); !ok || err.Error() != "1 link or device was left out" {
				t.Errorf("%s, %s: got %v, want a failure for the link", link, run, sum.Failure())
			}
		}
	}
}

func TestARepeatedKeyInAChosenColumnIsNotStored(t *testing.T) {
	const says = `standard input: line 4: the key "a" is in line 2 too`
	for _, text := range []string{"key,v\na,first\nb,2\na,last\n", "\n" + `{"key":"a","v":"first"}` + "\n" + `{"key":"b","v":2}` + "\n" + `{"key":"a","v":"last"}`} {
		m, state := transfertest.New(), StateFile{Name: filepath.Join(t.TempDir(), "state")}
		run := func(accept ...records.Sign) error {
			c := Config{Stdin: strings.NewReader(text), Input: records.Options{KeyColumn: "key", ValueColumn: "v", Accept: accept}}
			_, err := importFrom(t.Context(), c, "-", m, state)
			return err
		}
		for _, which := range []string{"the first run", "a resumed run"} {
			if err := run(); !strings.HasPrefix(fmt.Sprint(err), says) || string(m.Values["a"]) != "first" {
				t.Errorf("%q, %s: got %v and %q, want %q and the first value", text, which, err, m.Values["a"], says)
			}
		}
		if err := run(records.RepeatedKeys); err != nil || string(m.Values["a"]) != "last" {
			t.Errorf("%q, accepted: got %v and %q, want the last value", text, err, m.Values["a"])
		}
	}
}

func TestARepeatedKeyInATableOfPairsIsRefused(t *testing.T) {
	const text = "key,value\na,1\nb,2\na,3\n"
	m := transfertest.New()
	_, err := importFrom(t.Context(), Config{Stdin: strings.NewReader(text)}, "-", m, StateFile{})
	if !strings.HasSuffix(fmt.Sprint(err), "--accept repeated-keys") || string(m.Values["a"]) != "1" {
		t.Errorf("got %v and %q, want the flag and the first value", err, m.Values["a"])
	}
}

func TestAResumedLoadStillLacksItsLineBreak(t *testing.T) {
	m, state := transfertest.New(), loadState(t)
	for _, run := range []string{"the first run", "a run that has nothing left to send"} {
		sum, err := importFrom(t.Context(), Config{Stdin: strings.NewReader("key,value\na,1\nb,2")}, "-", m, state)
		if err != nil || sum.Unterminated != "line 3 of standard input" || sum.Failure() != nil {
			t.Errorf("%s: got %+v, %v, want line 3", run, sum, err)
		}
	}
}

func TestAComparisonTakesFurtherPassesForRepeatedKeys(t *testing.T) {
	const keys = 300
	dir, m := t.TempDir(), transfertest.New()
	writeFile(t, dir, "history", []byte(strings.ReplaceAll(pairLines(0, keys), `"value":"`, `"value":"old`)+pairLines(0, keys)))
	_, err := importFrom(t.Context(), Config{}, filepath.Join(dir, "history"), m, StateFile{})
	testkit.Must(t, err)
	stored := maps.Clone(m.Values)
	for _, wrong := range []int{0, 2, keys} {
		m.Values = maps.Clone(stored)
		var want, got []string
		for i := range wrong {
			m.Values[fmt.Sprint("k", i)] = fmt.Append(nil, "old", i)
			want = append(want, fmt.Sprintf("k%d line %d", i, keys+i+1))
		}
		v := fileComparison{cfg: Config{}.WithDefaults(), name: filepath.Join(dir, "history"), from: m, seed: maphash.MakeSeed(), maxDiffering: 20}
		sum, err := v.run(t.Context())
		testkit.Must(t, err)
		for _, r := range sum.Differing.First {
			got = append(got, r.Key+" "+strings.Split(r.Why, ":")[0])
		}
		if sum.Keys != 2*keys || sum.Differing.Count != wrong || !slices.Equal(got, want[:min(wrong, maxNamed)]) {
			t.Errorf("got %d pairs, of which %d differ: %q; want %d and %d", sum.Keys, sum.Differing.Count, got, 2*keys, wrong)
		}
	}
}
