package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certs"
)

// logged returns the lines of all nodes that contain a text.
func (c *testCluster) logged(text string) (lines []string) {
	for _, log := range c.Logs {
		lines = append(lines, log.Lines(text)...)
	}
	return lines
}

// awaitRecent waits until a node gathers an action or event.
func (c *testCluster) awaitRecent(node int, name, object string) {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		all := c.Nodes[node].RecentActions(c.t.Context())
		if slices.ContainsFunc(all, func(a kv.Action) bool { return a.Name == name && a.Object == object }) {
			return ""
		}
		return fmt.Sprintf("got %v, want %s of %q", all, name, object)
	})
}

// expectedTrail makes calls, and checks the lines that they leave in the audit trail.
type expectedTrail struct {
	c       *testCluster
	allowed []string // a part of each line that may appear
}

// expect repeats a call until it has the wanted result and the trail has its outcomes. A repeated
// creation may instead find that an earlier attempt was applied. It returns the number of calls.
func (e *expectedTrail) expect(user, action string, want error, call func() error, outcomes ...string) (calls int) {
	e.c.t.Helper()
	line := func(outcome string) string {
		return fmt.Sprintf("action=%s outcome=%s user=%s address=127.0.0.1:", action, outcome, user)
	}
	for _, outcome := range append(outcomes, kv.ActionUnknown, failedWith(kv.ErrUnavailable), failedWith(kv.ErrBusy)) {
		e.allowed = append(e.allowed, line(outcome))
	}
	missing := func(outcome string) bool { return len(e.c.logged(line(outcome))) == 0 }
	inDoubt := false
	testkit.Eventually(e.c.t, func() string {
		calls++
		err := call()
		inDoubt = inDoubt || errors.Is(err, kv.ErrUnknown)
		if want == nil && inDoubt && (errors.Is(err, kv.ErrExists) || errors.Is(err, kv.ErrNoSuchStore)) {
			e.allowed = append(e.allowed, line(failedWith(kv.ErrExists)))
			if !missing(kv.ActionOK) || !missing(kv.ActionUnknown) {
				return ""
			}
		}
		if !errors.Is(err, want) || slices.ContainsFunc(outcomes, missing) {
			return fmt.Sprintf("%s: got %v and %q, want %v and %q", action, err, e.c.logged(action), want, outcomes)
		}
		return ""
	})
	return calls
}

// expectOnce is expect for a successful call that the client never resends after a lost answer.
func (e *expectedTrail) expectOnce(user, action string, call func() error) {
	e.c.t.Helper()
	calls := e.expect(user, action, nil, call, kv.ActionOK)
	if lines := e.c.logged(action + " outcome=ok"); len(lines) > calls {
		e.c.t.Errorf("got %q for %d calls", lines, calls)
	}
}

// failedWith returns the outcome of a failed action as the log shows it.
func failedWith(class error) string { return fmt.Sprintf("%q", "failed: "+class.Error()) }

func TestAuditTrail(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startUsers(t, "root", "ann"), t.Context()
		root, ann, inPod := c.as("root", false), c.as("ann", true, 3), c.as("n1", true, 3)
		trail := expectedTrail{c: c}
		trail.expectOnce("node/n1", `"user add" object=root`, func() error {
			return second(inPod.AddUser(ctx, client.NewUser{Name: "root", Grants: may(kv.RoleAdmin, "*")}))
		})
		trail.expectOnce("root", `"user add" object=ann`, func() error {
			grants := append(may(kv.RoleRead, "*"), may(kv.RoleWrite, "a")...)
			return second(root.AddUser(ctx, client.NewUser{Name: "ann", Secret: true, Grants: grants}))
		})
		var secret string // the first one may have been lost with its answer
		trail.expectOnce("root", `"user set" object=ann`, func() (err error) {
			secret, err = root.SetUser(ctx, "ann", client.UserChange{NewSecret: true})
			return err
		})
		for _, n := range c.Nodes {
			testkit.Await(t, "all nodes know ann", func() bool { return second(n.Authenticate(ctx, "ann", secret)) == nil })
		}
		createB := func() error { return root.CreateBucket(ctx, "b") }
		trail.expectOnce("node/n1", `"bucket create" object=a`, func() error { return inPod.CreateBucket(ctx, "a") })
		trail.expectOnce("root", `"bucket create" object=b`, createB)
		trail.expectOnce("root", `"bucket set" object=a`, func() error { return root.SetQuota(ctx, "a", 1<<30) })
		a, err := ann.Bucket(ctx, "a")
		testkit.Must(t, err)
		b, err := ann.Bucket(ctx, "b")
		testkit.Must(t, err)
		trail.expect("ann", `"delete prefix" object=a`, nil, func() error {
			return errors.Join(a.Set(ctx, "k1", []byte("a value")), second(a.DeletePrefix(ctx, "k")))
		}, "started", "ok")
		trail.expect("root", "backup object=*", nil, func() error {
			scan, err := c.as("root", true, 3).ScanShard(ctx, 1)
			if err != nil {
				return err
			}
			defer scan.Close()
			return second(scan.Next(ctx, 1))
		}, "started")
		denied := kv.ErrAccessDenied
		trail.expect("ann", `"delete prefix" object=b`, denied, func() error { return second(b.DeletePrefix(ctx, "k")) }, "denied")
		trail.expect("ann", `"bucket delete" object=a`, denied, func() error { return ann.DeleteBucket(ctx, "a") }, "denied")
		trail.expect("ann", `"shard replicas" object=""`, denied, func() error { return c.as("ann", false).SetReplicas(ctx, 1) }, "denied")
		trail.expectOnce("root", `"shard replicas" object=""`, func() error { return root.SetReplicas(ctx, 3) })
		trail.expect("root", `"bucket create" object=b`, kv.ErrExists, createB, failedWith(kv.ErrExists))
		trail.expect("root", `"bucket delete" object=b`, nil, func() error { return root.DeleteBucket(ctx, "b") }, "ok")

		// Only a refusal without a line in the trail is logged as "access denied".
		trail.expectOnce("root", `"bucket create" object=other`, func() error { return root.CreateBucket(ctx, "other") })
		other, err := ann.Bucket(ctx, "other")
		testkit.Must(t, err)
		if err := other.Set(ctx, "k", nil); !errors.Is(err, denied) {
			t.Errorf("set: got %v, want a refusal", err)
		}
		_, _ = c.Nodes[3].Authenticate(ctx, secret, "ann")
		c.awaitLogged(3, `msg="access denied"`, "authentication failed", `action="bucket create" object=a`, "action=backup", "keys=1 prefix=")
		for text, allowed := range map[string][]string{
			"msg=audit": trail.allowed, `msg="access denied"`: {`\"other\"`}, "mkv_": nil, secret: nil, "a value": nil,
		} {
			for _, line := range c.logged(text) {
				if !slices.ContainsFunc(allowed, func(part string) bool { return strings.Contains(line, part) }) {
					t.Errorf("unexpected line: %s", line)
				}
			}
		}
		recent := wire.AuditRequest{Op: wire.AuditRecent}.Append(nil)
		for name, allowed := range map[string]bool{"root": true, "ann": false} {
			answer, err := c.Nodes[3].handle(ctx, certs.Identity{Role: certs.RoleClient, Name: name}, wire.MethodAudit, recent)
			if strings.Contains(string(answer), "bucket create") != allowed {
				t.Errorf("%s reads the trail: %.100q, %v", name, answer, err)
			}
		}

		c.awaitRecent(0, "bucket create", "a")
		c.awaitRecent(0, "node start", "n4")
		c.Stop(3)
		c.awaitRecent(0, "node lost", "n4")
		c.Start(3)
		c.awaitRecent(0, "node restart", "n4")
		c.awaitRecent(0, "node back", "n4")
	})
}
