package readindex

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/kv"
)

// The map may lack a server that still votes.
func TestForgettingAPeerFailsNoRead(t *testing.T) {
	confirmerTest(t, func(t *testing.T, c *Confirmer, p post) {
		all := func(raft.ServerID) bool { return true }
		for range 10 {
			k := c.Begin(three(4, 17), kv.Linearizable)
			c.Forget(all)
			for _, m := range p.from(t, "b", "c") {
				m.answer <- []TermAnswer{Confirmed}
			}
			if _, err := k.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			c.Forget(all)
			c.all.Wait() // their goroutines end
		}
	})
}
