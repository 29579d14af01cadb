package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

func TestARevocationNamesTheNodesThatHaveNotObeyed(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startUsers(t, "root"), t.Context()
		root := c.as("root", false, 0, 1, 2)
		for _, name := range []string{"open", "team-a"} {
			testkit.Must(t, root.CreateBucket(ctx, name))
		}
		c.Stop(3) // it could start again while it is cut off

		add := func(name string, grants kv.Grants) error {
			return second(root.AddUser(ctx, client.NewUser{Name: name, Grants: grants}))
		}
		set := func(change client.UserChange) error { return second(root.SetUser(ctx, "ann", change)) }
		expect := func(what string, revokes bool, err error) {
			t.Helper()
			named := errors.Is(err, kv.ErrUnknown) && strings.Contains(err.Error(), "reach the others: n4")
			if revokes && !named || !revokes && err != nil {
				t.Errorf("%s: got %v, want an error that names n4: %v", what, err, revokes)
			}
		}
		expect("the first user", true, add("root", may(kv.RoleAdmin, "*")))
		expect("a second user", false, add("ann", may(kv.RoleRead, "team-a")))
		expect("a wider role", false, set(client.UserChange{Grants: may(kv.RoleWrite, "team-*")}))
		expect("a first secret", false, set(client.UserChange{NewSecret: true}))
		expect("a lower role for more buckets", true, set(client.UserChange{Grants: may(kv.RoleRead, "t*")}))
		expect("the same again", true, set(client.UserChange{Grants: may(kv.RoleRead, "t*")}))
		expect("a rename into a grant", false, root.RenameBucket(ctx, "open", "team-b"))
		expect("a rename out of a grant", true, root.RenameBucket(ctx, "team-a", "private"))

		secret, err := root.SetUser(ctx, "ann", client.UserChange{NewSecret: true})
		expect("another secret", true, err)
		testkit.Must(t, second(c.Nodes[0].Authenticate(ctx, "ann", secret)))
		expect("no secret", true, set(client.UserChange{EraseSecret: true}))
		expect("a removal", true, root.RemoveUser(ctx, "ann"))
		expect("the same removal", true, root.RemoveUser(ctx, "ann"))

		c.Start(3)
		if err := root.RemoveUser(ctx, "ann"); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("once n4 is back: got %v, want no such user", err)
		}
	})
}

func TestARemovedUsersCertificateStaysInvalid(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startUsers(t, "root", "eve"), t.Context()
		root := c.as("root", false)
		add := func(name string) {
			testkit.Must(t, second(root.AddUser(ctx, client.NewUser{Name: name, Grants: may(kv.RoleAdmin, "*")})))
		}
		add("root")
		add("eve")

		// calls returns a call with eve's present certificate for each way into the cluster.
		calls := func() map[string]func() error {
			certFile, keyFile := c.certificateOf("eve")
			pair, err := tls.LoadX509KeyPair(certFile, keyFile)
			testkit.Must(t, err)
			direct, through := c.as("eve", false), c.as("eve", true, 3)
			relayed, _ := c.tunnelled("eve", true, 3)
			return map[string]func() error{
				"direct":  func() error { return second(direct.ListBuckets(ctx)) },
				"through": func() error { return second(through.ListBuckets(ctx)) },
				"relayed": func() error { return second(relayed.Users(ctx)) },
				"gateway": func() error {
					access, err := c.Nodes[3].Certified(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Leaf}})
					testkit.Must(t, err)
					if err := access.Needs(kv.RoleRead, "b"); (err == nil) == access.May(kv.RoleRead, "b") {
						return err
					}
					return errors.New("Needs and May disagree")
				},
			}
		}
		old := calls()
		for way, call := range old {
			if err := call(); err != nil {
				t.Fatalf("%s: %v", way, err)
			}
		}

		testkit.Must(t, root.RemoveUser(ctx, "eve"))
		add("eve")
		testkit.Must(t, second(root.SetUser(ctx, "eve", client.UserChange{NewSecret: true})))
		c.StopAll()
		c.StartAll()
		testkit.Await(t, "the cluster to serve", func() bool { return second(root.Users(ctx)) == nil && !c.Nodes[3].Starting() })
		for way, call := range old {
			if err := call(); !errors.Is(err, kv.ErrAccessDenied) || !strings.Contains(err.Error(), "predates the removal") {
				t.Errorf("the old certificate, %s: got %v, want it to be denied", way, err)
			}
		}

		certFile, keyFile := c.certificateOf("eve")
		testkit.Must(t, errors.Join(os.Remove(certFile), os.Remove(keyFile)))
		time.Sleep(time.Millisecond)
		testkit.Must(t, pki.IssueClient(testcluster.Certs(c.Dir), "eve"))
		for way, call := range calls() {
			if err := call(); err != nil {
				t.Errorf("the new certificate, %s: %v", way, err)
			}
		}
	})
}
