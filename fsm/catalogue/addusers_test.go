package catalogue_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func addUsersCommands(t testing.TB, accounts map[string]*catalogue.Account) [][]byte {
	t.Helper()
	commands, err := catalogue.AddUsersCommands(accounts)
	if err != nil {
		t.Fatal(err)
	}
	return commands
}

// manyAdmins returns n users of 16 KiB each.
func manyAdmins(prefix string, n int) map[string]*catalogue.Account {
	a := &catalogue.Account{Grants: append(slices.Repeat(grants("read "+strings.Repeat("b", 255)), kv.MaxGrants-1), grants("admin *")...)}
	accounts := make(map[string]*catalogue.Account)
	for i := range n {
		accounts[fmt.Sprint(prefix, i)] = a
	}
	return accounts
}

func TestAllUsersAreAddedOrNone(t *testing.T) {
	c := catalogueOf(t, openMem(t))
	admin, reader := &catalogue.Account{Grants: grants("admin *")}, &catalogue.Account{Grants: grants("read a")}
	tooMany := make(map[string]*catalogue.Account)
	for i := range catalogue.MaxUsers {
		tooMany[fmt.Sprint(i)] = &catalogue.Account{}
	}
	const both = "ann=read a; bob=admin *"
	for i, step := range []struct {
		name     string
		accounts map[string]*catalogue.Account
		err      error
		want     string
	}{
		{"no admin", map[string]*catalogue.Account{"ann": reader}, kv.ErrInvalid, ""},
		{"a bad name", map[string]*catalogue.Account{"ann": admin, "b:b": reader}, kv.ErrInvalid, ""},
		{"a bad role", map[string]*catalogue.Account{"ann": admin, "bob": {Grants: grants("read a*b")}}, kv.ErrInvalid, ""},
		{"a short digest", map[string]*catalogue.Account{"ann": admin, "bob": {Digest: []byte{1}}}, kv.ErrInvalid, ""},
		{"two", map[string]*catalogue.Account{"ann": reader, "bob": admin}, nil, both},
		{"again", map[string]*catalogue.Account{"ann": reader, "bob": admin}, nil, both},
		{"too many", tooMany, kv.ErrTooLarge, both},
		{"one exists", map[string]*catalogue.Account{"ann": admin, "cy": reader}, nil, both + "; cy=read a"},
	} {
		r := run(c, uint64(1+i), addUsersCommands(t, step.accounts)...)[0]
		stored := catalogueOf(t, copyOf(t, c)).Users()
		if got := describeUsers(c.Users()); !errors.Is(r.Err, step.err) || got != step.want {
			t.Errorf("%s: got %q, %v, want %q, %v", step.name, got, r.Err, step.want, step.err)
		}
		if u := c.Users(); describeUsers(stored) != step.want || stored.RowBytes() != u.RowBytes() || stored.Version != u.Version {
			t.Errorf("%s: the stored table differs from the one in memory", step.name)
		}
	}
}

// TestUsersInPieces interleaves two restores, and installs a snapshot between the pieces and the last entry.
func TestUsersInPieces(t *testing.T) {
	s := openMem(t)
	c := catalogueOf(t, s)
	long, short := addUsersCommands(t, manyAdmins("a", 60)), addUsersCommands(t, manyAdmins("b", 40))
	if len(long) != 4 || len(short) != 3 {
		t.Fatalf("got %d and %d commands, want 4 and 3", len(long), len(short))
	}
	if r := run(c, 1, long[0], long[1], long[2], short[0], short[1], long[3])[5]; !errors.Is(r.Err, kv.ErrBusy) || c.Users().Len() != 0 {
		t.Errorf("with replaced pieces: got %d users, %v, want none and %v", c.Users().Len(), r.Err, kv.ErrBusy)
	}
	isPiece := func(row string) bool { return strings.HasPrefix(row, hex.EncodeToString(catalogue.UsersPiecePrefix)) }
	for _, store := range []*fsm.Store{s, copyOf(t, c)} {
		if !slices.ContainsFunc(dump(t, store), isPiece) {
			t.Error("no piece is stored")
		}
		replica := catalogueOf(t, store)
		if r := run(replica, 7, short[2])[0]; r.Err != nil || replica.Users().Len() != 40 {
			t.Errorf("got %d users, %v, want 40", replica.Users().Len(), r.Err)
		}
		if slices.ContainsFunc(dump(t, store), isPiece) {
			t.Error("a piece is left")
		}
	}
}

func TestTheLargestTableOfUsersCanBeAdded(t *testing.T) {
	testkit.SkipIfShort(t)
	c := catalogueOf(t, openMem(t))
	count := catalogue.MaxUserBytes / (len("1000") + len(manyAdmins("", 1)["0"].Row()))
	for i, r := range run(c, 1, addUsersCommands(t, manyAdmins("", count))...) {
		if r.Err != nil {
			t.Errorf("command %d: %v", i, r.Err)
		}
	}
	if got := c.Users().Len(); got != count {
		t.Errorf("got %d users, want %d", got, count)
	}
	if _, err := catalogue.AddUsersCommands(manyAdmins("", count+100)); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("got %v, want %v", err, kv.ErrTooLarge)
	}
}

func TestAddUsersHasGoldenBytes(t *testing.T) {
	one := addUsersCommands(t, map[string]*catalogue.Account{"ann": {Grants: grants("admin *")}})[0]
	if got, want := hex.EncodeToString(one), "0228"+"00"+"9770d1bd2163e04d"+"12"+"0000000000000000"+"01"+"03616e6e"+"00"+"01"+"03012a"; got != want {
		t.Errorf("add-users:\n got %s\nwant %s", got, want)
	}
	piece := addUsersCommands(t, manyAdmins("a", 40))[1]
	if got, want := hex.EncodeToString(piece[:6]), "0227"+"01"+"e0ff0f"; got != want {
		t.Errorf("users-piece begins with %s, want %s", got, want)
	}
}
