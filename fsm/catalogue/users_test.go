package catalogue_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
)

func grants(pairs ...string) (all kv.Grants) {
	for _, pair := range pairs {
		role, bucket, _ := strings.Cut(pair, " ")
		r, err := kv.ParseRole(role)
		if err != nil {
			panic(err)
		}
		all = append(all, kv.Grant{Role: r, Bucket: bucket})
	}
	return all
}

// describeUsers prints a table: "ann(secret)=admin *,read a".
func describeUsers(u *catalogue.Users) string {
	var texts []string
	for _, user := range u.List() {
		text := user.Name
		if user.Secret {
			text += fmt.Sprintf("(%x)", u.Account(user.Name).Digest[:1])
		}
		for i, g := range user.Grants {
			text += fmt.Sprintf("%c%s %s", "=,"[min(i, 1)], g.Role, g.Bucket)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "; ")
}

// TestUsers changes users step by step, with a restart after each, and looks at the same state in
// another replica that gets it as a snapshot, and in another node that gets the table.
func TestUsers(t *testing.T) {
	fs := vfs.NewMem()
	digest, another := slices.Repeat([]byte{7}, catalogue.DigestBytes), slices.Repeat([]byte{8}, catalogue.DigestBytes)
	many := slices.Repeat(grants("read a"), kv.MaxGrants+1)
	want, version := "", uint64(0)
	for i, step := range []struct {
		name    string
		command []byte
		err     error
		want    string // "" = as before
	}{
		{"the first must be an admin", catalogue.AppendAddUser(nil, "ann", nil, grants("write *")), kv.ErrInvalid, ""},
		{"the first must be an admin of all", catalogue.AppendAddUser(nil, "ann", nil, grants("admin a*", "read *")), kv.ErrInvalid, ""},
		{"nobody to remove", catalogue.AppendRemoveUser(nil, "ann", 0), kv.ErrInvalid, ""},
		{"add", catalogue.AppendAddUser(nil, "ann", nil, grants("admin *")), nil, "ann=admin *"},
		{"add it again", catalogue.AppendAddUser(nil, "ann", digest, grants("admin *")), kv.ErrExists, ""},
		{"add one with a secret", catalogue.AppendAddUser(nil, "bob", digest, grants("read a", "write b*")), nil, "ann=admin *; bob(07)=read a,write b*"},
		{"add one without roles", catalogue.AppendAddUser(nil, "cy", nil, nil), nil, "ann=admin *; bob(07)=read a,write b*; cy"},
		{"another secret", catalogue.AppendSetUser(nil, "bob", catalogue.UserSecret, another, nil), nil, "ann=admin *; bob(08)=read a,write b*; cy"},
		{"other roles", catalogue.AppendSetUser(nil, "bob", catalogue.UserGrants, nil, grants("write a")), nil, "ann=admin *; bob(08)=write a; cy"},
		{"no secret and other roles", catalogue.AppendSetUser(nil, "bob", catalogue.UserSecret|catalogue.UserGrants, nil, grants("read a")), nil, "ann=admin *; bob=read a; cy"},
		{"set nobody", catalogue.AppendSetUser(nil, "dan", catalogue.UserSecret, digest, nil), kv.ErrInvalid, ""},
		{"set nothing", catalogue.AppendSetUser(nil, "bob", 0, nil, nil), kv.ErrInvalid, ""},
		{"a short digest", catalogue.AppendSetUser(nil, "bob", catalogue.UserSecret, digest[1:], nil), kv.ErrInvalid, ""},
		{"too many roles", catalogue.AppendSetUser(nil, "bob", catalogue.UserGrants, nil, many), kv.ErrInvalid, ""},
		{"an unknown role", catalogue.AppendSetUser(nil, "bob", catalogue.UserGrants, nil, kv.Grants{{Role: 4, Bucket: "a"}}), kv.ErrInvalid, ""},
		{"a star in the middle", catalogue.AppendSetUser(nil, "bob", catalogue.UserGrants, nil, grants("read a*b")), kv.ErrInvalid, ""},
		{"a bad name", catalogue.AppendAddUser(nil, "a:b", nil, nil), kv.ErrInvalid, ""},
		{"cut short", catalogue.AppendRemoveUser(nil, "bob", 0)[:4], kv.ErrInvalid, ""},
		{"remove the last admin", catalogue.AppendRemoveUser(nil, "ann", 0), kv.ErrInvalid, ""},
		{"take the last admin's role", catalogue.AppendSetUser(nil, "ann", catalogue.UserGrants, nil, grants("admin a")), kv.ErrInvalid, ""},
		{"another admin", catalogue.AppendSetUser(nil, "cy", catalogue.UserGrants, nil, grants("read x", "admin *")), nil, "ann=admin *; bob=read a; cy=read x,admin *"},
		{"remove the first", catalogue.AppendRemoveUser(nil, "ann", 0), nil, "bob=read a; cy=read x,admin *"},
		{"remove it again", catalogue.AppendRemoveUser(nil, "ann", 0), kv.ErrInvalid, ""},
	} {
		index := uint64(1 + i)
		s := openOn(t, fs)
		c := catalogueOf(t, s)
		before := dump(t, s)
		r := run(c, index, step.command)[0]
		if !errors.Is(r.Err, step.err) || (r.Err == nil) != (step.err == nil) {
			t.Errorf("%s: got %v, want %v", step.name, r.Err, step.err)
		}
		if after := dump(t, s); step.err != nil && len(before) > 0 && !slices.Equal(before[1:], after[1:]) {
			t.Errorf("%s: it was refused, and the rows are\n%q, were\n%q", step.name, after, before)
		}
		if step.err == nil {
			want, version = step.want, index
		}
		other := copyOf(t, c)
		sent, err := catalogue.DecodeUsers(c.Users().Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		bytes := c.Users().RowBytes()
		closeStore(t, s)
		s = openOn(t, fs)
		for how, u := range map[string]*catalogue.Users{"a snapshot": catalogueOf(t, other).Users(), "a message": sent, "a restart": catalogueOf(t, s).Users()} {
			if got := describeUsers(u); got != want || u.Version != version || u.Len() != strings.Count(want, ";")+len(want[:min(1, len(want))]) {
				t.Errorf("%s: after %s the users are %s of version %d, want %s of %d", step.name, how, got, u.Version, want, version)
			}
			if how != "a message" && u.RowBytes() != bytes {
				t.Errorf("%s: after %s they have %d bytes, had %d", step.name, how, u.RowBytes(), bytes)
			}
		}
		closeStore(t, s)
	}
}

// TestUsersAreBounded: a table that is full takes no more users, and still changes.
func TestUsersAreBounded(t *testing.T) {
	c := catalogueOf(t, openMem(t))
	full := make(map[string]*catalogue.Account)
	for i := range catalogue.MaxUsers {
		full[fmt.Sprintf("user%d", i)] = &catalogue.Account{Grants: grants("admin *")}
	}
	c.Users().SetAccounts(full)
	results := run(c, 1, catalogue.AppendAddUser(nil, "ann", nil, nil), catalogue.AppendSetUser(nil, "user7", catalogue.UserGrants, nil, nil), catalogue.AppendRemoveUser(nil, "user7", 0), catalogue.AppendAddUser(nil, "ann", nil, nil))
	for i, want := range []error{kv.ErrTooLarge, nil, nil, nil} {
		if err := results[i].Err; !errors.Is(err, want) {
			t.Errorf("command %d: got %v, want %v", i, err, want)
		}
	}
	c.Users().SetRowBytes(catalogue.MaxUserBytes)
	if r := run(c, 5, catalogue.AppendSetUser(nil, "ann", catalogue.UserGrants, nil, grants("read a")))[0]; !errors.Is(r.Err, kv.ErrTooLarge) {
		t.Errorf("got %v, want %v", r.Err, kv.ErrTooLarge)
	}
}

// What is in logs and on disks must be read by all later versions.
func TestUsersHaveGoldenBytes(t *testing.T) {
	digest := slices.Repeat([]byte{0xd1}, catalogue.DigestBytes)
	const digestHex = "20" + "d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1"
	a := &catalogue.Account{Digest: digest, Grants: grants("read a", "admin *")}
	for _, c := range []struct {
		name, want string
		got        []byte
	}{
		{"add", "0220" + "03616e6e" + digestHex + "02" + "010161" + "03012a", catalogue.AppendAddUser(nil, "ann", digest, a.Grants)},
		{"set", "0221" + "03616e6e" + "02" + "00" + "01" + "020161", catalogue.AppendSetUser(nil, "ann", catalogue.UserGrants, nil, grants("write a"))},
		{"remove", "0222" + "03616e6e", catalogue.AppendRemoveUser(nil, "ann", 0)},
		{"the table", "0000000000000102" + "02" + "03616e6e" + digestHex + "02" + "010161" + "03012a" + "03626f62" + "00" + "00",
			catalogue.NewUsers(0x102, map[string]*catalogue.Account{"bob": {}, "ann": a}).Append(nil)},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// FuzzUsers: a table that is accepted comes out again as it went in, or as its first copy.
func FuzzUsers(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(catalogue.NewUsers(3, map[string]*catalogue.Account{"ann": {Digest: make([]byte, catalogue.DigestBytes), Grants: grants("admin *")}, "bob": {}}).Append(nil))
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		u, err := catalogue.DecodeUsers(b)
		if err != nil {
			return
		}
		again, err := catalogue.DecodeUsers(u.Append(nil))
		if err != nil || describeUsers(again) != describeUsers(u) || again.Version != u.Version {
			t.Errorf("%x became %s, %v, want %s", b, describeUsers(again), err, describeUsers(u))
		}
	})
}

// TestBucketNames follows the names of ids through a cluster's rise and the deletion of a bucket.
func TestBucketNames(t *testing.T) {
	c := catalogueOf(t, openMem(t))
	index := uint64(1)
	for _, step := range []struct {
		name    string
		command []byte
		want    []string // names of the buckets with ids 1 to 4
	}{
		{"found", catalogue.AppendInit(nil, testMap(t)), []string{"", "", "", ""}},
		{"create one", catalogue.AppendCreateBucket(nil, "a"), []string{"", "", "", ""}},
		{"and another", catalogue.AppendCreateBucket(nil, "b"), []string{"", "", "", ""}},
		{"delete it", catalogue.AppendDeleteBucket(nil, "b", 0), []string{"", "", "", ""}},
		{"rise", catalogue.AppendRise(nil, 2, 1), []string{"", "", "", ""}},
		{"rise again", catalogue.AppendRise(nil, 3, 1), []string{"a", "b", "", ""}},
		{"one shard drops it", catalogue.AppendDropped(nil, 2, 1), []string{"a", "b", "", ""}},
		{"use its name again", catalogue.AppendMakeBucket(nil, "b", kv.BucketOptions{}), []string{"a", "b", "b", ""}},
		{"all drop it", catalogue.AppendDropped(nil, 2, 2), []string{"a", "", "b", ""}},
		{"delete the first", catalogue.AppendDeleteBucket(nil, "a", 1), []string{"a", "", "b", ""}},
		{"one more", catalogue.AppendCreateBucket(nil, "c"), []string{"a", "", "b", "c"}},
	} {
		if r := run(c, index, step.command)[0]; r.Err != nil {
			t.Fatalf("%s: %v", step.name, r.Err)
		}
		index++
		for i, want := range step.want {
			if got, err := c.BucketName(uint64(1 + i)); got != want || err != nil {
				t.Errorf("%s: bucket %d is %q, %v, want %q", step.name, 1+i, got, err, want)
			}
		}
	}
}
