package backup

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// self is the ID of the cluster that prunes or is restored into. It is "a" in manifests.
const self = 0xa

// day returns the name of the i-th backup of a directory.
func day(i int) string { return fmt.Sprintf("manykv-202601%02dT030000Z.backup", i+1) }

// writeHistory fills a directory with backups, from old to new. Each is "damaged", or a cluster
// followed by buckets with their numbers of pairs: "b files=3 logs=0".
func writeHistory(t *testing.T, history string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for i, text := range strings.Split(history, ", ") {
		fields := strings.Fields(text)
		m := &Manifest{Cluster: fields[0]}
		for _, bucket := range fields[1:] {
			name, count, _ := strings.Cut(bucket, "=")
			pairs, _ := strconv.ParseInt(count, 10, 64)
			m.Buckets = append(m.Buckets, Bucket{Name: name, Pairs: pairs})
		}
		var b bytes.Buffer
		w, err := newWriter(&b)
		if err != nil {
			t.Fatal(err)
		}
		if text != "damaged" {
			err = w.finish(m)
		}
		w.close()
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, day(i)), b.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// storages open a directory as itself, and through a local server that lists, reads and deletes as
// S3 does.
var storages = map[string]func(t *testing.T, dir string) *Place{
	"files": place,
	"S3": func(t *testing.T, dir string) *Place {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			file := filepath.Join(dir, path.Base(r.URL.Path))
			switch {
			case r.URL.Query().Has("list-type"):
				entries, _ := os.ReadDir(dir)
				fmt.Fprint(w, "<ListBucketResult>")
				for _, e := range entries {
					fmt.Fprintf(w, "<Contents><Key>nightly/%s</Key></Contents>", e.Name())
				}
				fmt.Fprint(w, "</ListBucketResult>")
			case r.Method == http.MethodDelete:
				_ = os.Remove(file)
			default:
				http.ServeFile(w, r, file)
			}
		}))
		t.Cleanup(s.Close)
		awsEnvironment(t, s.URL)
		p := place(t, "s3://b/nightly/")
		t.Cleanup(p.storage.(objects).b.Close)
		return p
	},
}

func TestAClusterPrunesOnlyItsOwnBackups(t *testing.T) {
	for _, c := range []struct {
		name, history string
		made          int
		left          []int
		note          string
	}{
		{"one cluster", "a, a, a, a", 3, []int{2, 3}, ""},
		{"a wrong clock", "a, a, a", 0, []int{0, 1, 2}, "is dated after this backup"},
		{"a clock that was ahead", "a, a, a, a, a", 2, []int{1, 2, 3, 4}, day(4) + " is dated after this backup"},
		{"a new cluster", "b files=9, b files=9, a, a, a", 4, []int{0, 1, 3, 4}, "other clusters (2 in"},
		{"others do not count", "a, b, a, b, b, a", 5, []int{1, 2, 3, 4, 5}, "other clusters (3 in"},
		{"nor do unreadable ones", "damaged, a, a, damaged, a", 4, []int{0, 2, 3, 4}, day(3) + ", because its cluster is unknown"},
	} {
		for kind, open := range storages {
			t.Run(c.name+" in "+kind, func(t *testing.T) {
				dir, notes := writeHistory(t, c.history), ""
				p, before := open(t, dir), names(t, dir)
				removed, err := Config{Note: func(text string) { notes += text }}.Prune(t.Context(), p, formatCluster(self), 2, p.path(day(c.made)))
				var want []string
				for _, i := range c.left {
					want = append(want, day(i))
				}
				if got := names(t, dir); err != nil || !slices.Equal(got, want) || len(removed) != len(before)-len(want) {
					t.Errorf("removed %q and left %q, %v, want %q left", removed, got, err, want)
				}
				if !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
					t.Errorf("got the notes %q, want %q", notes, c.note)
				}
			})
		}
	}
}

func TestPruningWaitsForARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), writeHistory(t, "a, a, a, a")
		p := place(t, dir)
		wantPruned := func(name string) {
			t.Helper()
			removed, err := Config{}.Prune(ctx, p, formatCluster(self), 1, "")
			if err != nil || !slices.Equal(removed, []string{p.path(name)}) {
				t.Errorf("removed %q, %v, want %s", removed, err, name)
			}
		}
		_, err := p.writeHold(ctx, day(1)) // the hold of a killed restore
		testkit.Must(t, err)
		time.Sleep(singleHoldLifetime - holdRenewal)
		release := Config{}.Hold(ctx, place(t, p.path(day(0))))
		wantPruned(day(2))
		time.Sleep(holdRenewal + time.Minute)
		wantPruned(day(1))
		release()
		wantPruned(day(0))
		if left := names(t, dir); len(left) != 1 {
			t.Errorf("got %q, want only the newest backup", left)
		}
	})
}

func TestWhichBackupIsRestored(t *testing.T) {
	whole, files := RestoreOptions{}, RestoreOptions{Bucket: "files"}
	for _, c := range []struct {
		name, history string
		options       RestoreOptions
		want          int // the backup that is selected, unless there is an error
		err           error
		says          string // in the error or a note
	}{
		{"the newest", "b files=9, b files=1", whole, 1, nil, ""},
		{"older damage does not matter", "damaged, b files=1", whole, 1, nil, ""},
		{"nor do older empty backups", "c, a, b files=1", whole, 2, nil, ""},
		{"only buckets", "b files=0", whole, 0, nil, ""},
		{"own empty backups", "b files=9, b files=9, a, a", whole, 1, nil, "skipping this cluster's own empty backups (2, "},
		{"own empty buckets", "b files=9, a files=0", files, 0, nil, "skipping"},
		{"nothing but own empty backups", "a, a", whole, 0, ErrAmbiguous, "own empty backup"},
		{"nothing but own empty buckets", "a files=0", RestoreOptions{Existing: true}, 0, ErrAmbiguous, "name the file"},
		{"own empty buckets that were deleted", "a files=0", whole, 0, nil, ""},
		{"one of them", "a files=0", files, 0, nil, ""},
		{"this cluster was emptied", "a files=9, a", whole, 0, ErrAmbiguous, day(0) + "  this cluster, pairs: 9"},
		{"the bucket was deleted", "a files=8, a files=9 logs=1, a logs=1", files, 0, ErrAmbiguous, day(1) + "  this cluster, pairs: 9"},
		{"a client has written", "b files=9, a files=1", whole, 0, ErrAmbiguous, day(0) + "  cluster b, pairs: 9"},
		{"a half-restored bucket", "b files=9, a files=4", RestoreOptions{Bucket: "files", Existing: true}, 0, ErrAmbiguous, day(0)},
		{"an earlier empty replacement", "b files=9, c, a", whole, 0, ErrAmbiguous, day(0)},
		{"two other clusters", "b files=9, c files=1", whole, 0, ErrAmbiguous, "several clusters"},
		{"one bucket, long after a restore", "b files=9, a files=20", files, 1, nil, day(0) + "  cluster b"},
		{"the newest is damaged", "b files=9, damaged", whole, 0, ErrDamaged, day(1)},
		{"the newest real one is damaged", "b files=9, damaged, a", whole, 0, ErrDamaged, day(1)},
		{"the only real one may be damaged", "damaged, c", whole, 0, ErrAmbiguous, day(0) + "  unreadable"},
	} {
		for kind, open := range storages {
			t.Run(c.name+" in "+kind, func(t *testing.T) {
				p, said := open(t, writeHistory(t, c.history)), ""
				got, err := Config{Note: func(text string) { said += text }}.Select(t.Context(), p, self, c.options)
				if !errors.Is(err, c.err) || err == nil && got.text != p.path(day(c.want)) {
					t.Fatalf("got %+v, %v, want backup %d or %v", got, err, c.want, c.err)
				}
				if err != nil {
					said += err.Error()
				}
				if !strings.Contains(said, c.says) || c.says == "" && said != "" {
					t.Errorf("it says %q, want %q", said, c.says)
				}
			})
		}
	}
}
