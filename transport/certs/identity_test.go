package certs

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestIdentityIsAURI(t *testing.T) {
	const uri = "manykv://prod-1/node/n1"
	id, err := ParseIdentity(uri)
	testkit.Must(t, err)
	if want := (Identity{"prod-1", RoleNode, "n1"}); id != want || id.String() != uri {
		t.Fatalf("got %#v and %q, want %#v", id, id.String(), want)
	}
	long := strings.Repeat("x", maxNameBytes+1)
	for _, bad := range []string{
		"", "n1", "manykv://", "manykv://a/node", "manykv://a/node/", "manykv:///node/n1", "manykv://a/admin/n1",
		"manykv://a/node/n1/", "manykv://a/node/n1?x", "manykv://A/node/n1", "manykv://a/node/n_1", "http://a/node/n1",
		"manykv://a/node/" + long, "manykv://" + long + "/node/n1", "manykv://a/node/n\n1",
	} {
		if id, err := ParseIdentity(bad); err == nil {
			t.Errorf("%q: got %#v, want an error", bad, id)
		}
	}
}
