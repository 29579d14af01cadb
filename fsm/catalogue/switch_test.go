package catalogue_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// switcher is a catalogue with the buckets a, b and c, whose IDs are 1, 2 and 3.
type switcher struct {
	*fsm.Catalogue
	t *testing.T
}

func newSwitcher(t *testing.T) switcher {
	c := switcher{catalogueOf(t, openMem(t)), t}
	c.want(nil, catalogue.AppendInit(nil, testMap(t)))
	c.want(nil, catalogue.AppendRise(nil, codec.SwitchVersion, 1))
	for _, name := range []string{"a", "b", "c"} {
		c.want(nil, catalogue.AppendCreateBucket(nil, name))
	}
	return c
}

func (c switcher) want(class error, command []byte) {
	c.t.Helper()
	if err := run(c.Catalogue, c.Position().Index+1, command)[0].Err; !errors.Is(err, class) {
		c.t.Fatalf("%s: got %v, want %v", codec.KindOf(command), err, class)
	}
}

func (c switcher) binding(name string) catalogue.Binding {
	b, _, err := c.LookUp(name)
	testkit.Must(c.t, err)
	return b
}

func (c switcher) begin(from, to, keepAs string) []byte {
	q := catalogue.SwitchRequest{From: from, To: to, KeepAs: keepAs, Source: c.binding(from).Handle, Target: c.binding(to).Handle}
	return catalogue.AppendBeginSwitch(nil, q)
}

func (c switcher) end() []byte {
	pending, err := c.PendingSwitch()
	testkit.Must(c.t, err)
	return catalogue.AppendEndSwitch(nil, pending)
}

func (c switcher) rename(from, to, keepAs string) {
	c.t.Helper()
	c.want(nil, c.begin(from, to, keepAs))
	c.want(nil, c.end())
}

// describe lists buckets as name=ID.generation, with "!" if plain handles are refused and "q" for a quota, and deleted ones as -ID.
func (c switcher) describe() string {
	names, namesErr := c.Buckets()
	dropping, droppingErr := c.Dropping()
	quotas, quotasErr := c.Quotas()
	testkit.Must(c.t, errors.Join(namesErr, droppingErr, quotasErr))
	var all []string
	for _, name := range names {
		b := c.binding(name)
		text := fmt.Sprintf("%s=%d.%d", name, b.ID(), bucketid.Generation(b.Handle))
		if !b.Fence().AllowPlain {
			text += "!"
		}
		if quotas[b.ID()] > 0 {
			text += "q"
		}
		if got, _ := c.BucketName(b.Handle); got != name || c.BucketCount() != len(names) {
			c.t.Errorf("%s has the name %q, among %d buckets", text, got, c.BucketCount())
		}
		all = append(all, text)
	}
	for _, d := range dropping {
		all = append(all, fmt.Sprint("-", d.Bucket))
	}
	return strings.Join(all, " ")
}

func TestSwitches(t *testing.T) {
	for name, test := range map[string]struct {
		steps [][3]string // from, to, keep as
		want  string
	}{
		"rename":             {[][3]string{{"a", "d"}}, "b=2.1 c=3.1 d=1.2q"},
		"replace":            {[][3]string{{"b", "a"}}, "a=2.2q c=3.1 -1"},
		"a name of no quota": {[][3]string{{"a", "b"}}, "b=1.2 c=3.1 -2"},
		"keep":               {[][3]string{{"b", "a", "old"}}, "a=2.2q c=3.1 old=1.2!q"},
		"keep again":         {[][3]string{{"b", "a", "old"}, {"c", "a", "old"}}, "a=3.2q old=2.3!q -1"},
		"undo":               {[][3]string{{"b", "a", "old"}, {"old", "a"}}, "a=1.3q c=3.1 -2"},
		"undo and keep":      {[][3]string{{"b", "a", "old"}, {"old", "a", "old"}}, "a=1.3q c=3.1 old=2.3!q"},
		"reuse what's kept":  {[][3]string{{"b", "a", "old"}, {"old", "d"}, {"c", "d", "e"}, {"a", "d", "e"}}, "d=2.3q e=3.3!q -1"},
		"rename what's kept": {[][3]string{{"b", "a", "old"}, {"old", "d"}}, "a=2.2q c=3.1 d=1.3!q"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSwitcher(t)
			c.want(nil, catalogue.AppendSetQuota(nil, "a", 100))
			before := c.binding("a")
			for _, step := range test.steps {
				c.rename(step[0], step[1], step[2])
			}
			if got := c.describe(); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
			if after := c.binding("a"); after.Handle != 0 && after.Origin != before.Origin {
				t.Errorf("the origin of the name has changed from %#x to %#x", before.Origin, after.Origin)
			}
			if got, _ := c.BucketName(before.Handle); got != "" {
				t.Errorf("an old handle has the name %q", got)
			}
		})
	}
}

func TestRefusedSwitches(t *testing.T) {
	c := newSwitcher(t)
	c.want(nil, catalogue.AppendMakeBucket(nil, "ordered", kv.BucketOptions{Ordered: true}))
	c.want(nil, catalogue.AppendMakeBucket(nil, "tagged", kv.BucketOptions{HashTags: true}))
	for _, to := range []string{"a", "", "x:y", "ordered", "tagged"} {
		c.want(kv.ErrInvalid, c.begin("a", to, ""))
	}
	c.want(kv.ErrInvalid, c.begin("b", "a", "a"))
	c.want(kv.ErrInvalid, append(c.begin("b", "a", ""), 0))
	c.want(kv.ErrExists, c.begin("b", "a", "c"))
	c.want(kv.ErrExists, c.begin("b", "a", "b"))
	c.want(kv.ErrNoSuchStore, c.begin("missing", "a", ""))

	oldTarget, oldSource := c.begin("b", "a", ""), c.begin("a", "b", "")
	c.rename("ordered", "a", "old")
	c.rename("old", "a", "") // undoing may remove an option
	c.want(kv.ErrBusy, oldTarget)
	c.want(kv.ErrNoSuchStore, oldSource)

	c.rename("b", "c", "kept")
	for range 124 {
		c.rename("kept", "c", "kept")
	}
	c.want(kv.ErrTooLarge, c.begin("c", "d", ""))
	c.want(kv.ErrTooLarge, c.begin("a", "c", "d"))
	c.rename("a", "c", "")
}

func TestAPendingSwitchHoldsItsNames(t *testing.T) {
	c := newSwitcher(t)
	c.rename("c", "d", "")
	c.want(nil, c.begin("d", "c", ""))
	lateEnd := c.end()
	c.want(nil, lateEnd)

	c.want(nil, c.begin("b", "a", "old"))
	c.want(nil, lateEnd)
	create := catalogue.AppendOnce(nil, 9, catalogue.AppendCreateBucket(nil, "b"))
	split := catalogue.AppendReserve(nil, c.Map().Epoch, 1, 100)
	for _, command := range [][]byte{
		create, split, catalogue.AppendCreateBucket(nil, "old"), catalogue.AppendDeleteBucket(nil, "a", 0), c.begin("c", "d", ""),
	} {
		c.want(kv.ErrBusy, command)
	}
	if got, want := c.describe(), "a=1.1 b=2.1 c=3.3"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	c.want(nil, c.end())
	c.want(nil, create)
	c.want(nil, split)
	c.want(kv.ErrBusy, c.begin("c", "d", ""))
}

func TestSwitchCommandsAreGolden(t *testing.T) {
	c := newSwitcher(t)
	c.want(nil, unhex(t, "02 36 0162 0161 016f 0020000000000002 0020000000000001"))
	if got, want := c.end(), unhex(t, "02 38 0040000000000002"); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
	row := unhex(t, "00000002 02 0161 016f 0040000000000001 0040000000000001 0000000000000000 0161 0161"+
		"0162 0161 0040000000000002 0020000000000001 0000000000000001 00 00")
	if got := snapshotOf(t, c.Catalogue); !bytes.Contains(got, row) {
		t.Errorf("the rows %x lack %x", got, row)
	}
}
