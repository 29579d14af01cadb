package redis_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestTransactionsAcrossSlots: each slot's part is atomic, and the replies are the same as for one transaction.
func TestTransactionsAcrossSlots(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		w := dial(t, serve(t, redis.Config{Store: m.store(), Batches: true}).Addr().String())
		const queued = "+QUEUED"
		// As sent by Django's set_many and Laravel's putMany.
		w.expect("multi\r\nset page:1 a ex 60\r\nsetex page:2 60 b\r\nexec\r\n", "+OK", queued, queued, "*2\r\n+OK\r\n+OK")
		// Commands of one slot run in order, and commands with keys in several slots see the effects of earlier ones.
		w.expect("multi\r\nset {a}1 x\r\nset b 1\r\nappend {a}1 y\r\nincr b\r\nmget b {a}1 none b\r\ndel {a}1 b b none\r\nexists {a}1 b page:1\r\nmset b 3 c 4 b 5\r\nget b\r\nping\r\nexec\r\n",
			"+OK", queued, queued, queued, queued, queued, queued, queued, queued, queued, queued,
			"*10\r\n+OK\r\n+OK\r\n:2\r\n:2\r\n*4\r\n$1\r\n2\r\n$2\r\nxy\r\n$-1\r\n$1\r\n2\r\n:2\r\n:1\r\n+OK\r\n$1\r\n5\r\n+PONG")
		w.expect("multi\r\nincr page:1\r\nmset b\r\nmset b 1 c\r\nset b 6\r\nexec\r\n", "+OK", queued, "-ERR wrong number of arguments for 'mset' command", queued, queued,
			"-EXECABORT Transaction discarded because of previous errors.")
		w.expect("multi\r\nincr page:1\r\nmset b 1 c\r\nset b 6\r\nexec\r\n", "+OK", queued, queued, queued,
			"*3\r\n-ERR value is not an integer or out of range\r\n-ERR wrong number of arguments for 'mset' command\r\n+OK")

		w.expect("multi\r\nset c 1\r\n"+strings.ReplaceAll(countScript, "#", "c")+"\r\nevalsha none 1 c\r\nget b\r\nexec\r\n", "+OK", queued, queued, queued, queued,
			"*4\r\n+OK\r\n:2\r\n-NOSCRIPT No matching script. Please use EVAL.\r\n$1\r\n6")

		// If a transaction cannot be divided, nothing is executed.
		w.expect("multi\r\nset b 7\r\nrename b c\r\nexec\r\n", "+OK", queued, queued,
			"-EXECABORT the transaction"+refusedSlots+orTag)
		w.expect("watch b\r\nmulti\r\nset b 7\r\nset c 7\r\nexec\r\nget b\r\n", "+OK", "+OK", queued, queued,
			"-EXECABORT the transaction"+refusedSlots+orTag,
			"$1\r\n6")
	})
}

// TestTransactionsAcrossSlotsInPart: the replies say which commands were applied.
func TestTransactionsAcrossSlotsInPart(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		var conflicts atomic.Int32
		m.before = func(changes []kv.Change) error {
			for _, c := range changes {
				switch c.Key {
				case "failed", "{failed}2":
					return &kv.BatchError{Op: "change", Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: kv.ErrUnavailable}
				case "busy":
					if conflicts.Add(1) < 3 {
						return kv.ErrConflict
					}
				}
			}
			return nil
		}
		store := m.store()
		store.Write = keyFailures{m}
		w := dial(t, serve(t, redis.Config{Store: store, Batches: true, TagOrder: true}).Addr().String())
		const queued = "+QUEUED"
		w.expect("multi\r\nset a 1\r\nset {failed}2 1\r\nset unknown 1\r\nincr busy\r\nmset a 2 failed 2\r\nget {failed}2\r\nexec\r\nmget a failed {failed}2 busy\r\n",
			"+OK", queued, queued, queued, queued, queued, queued,
			"*6\r\n+OK\r\n"+
				"-TRYAGAIN change of 1 key not applied: unavailable\r\n"+
				"-ERR the write may or may not have been applied: set of 1 key: outcome unknown\r\n"+
				":1\r\n"+
				"-TRYAGAIN mset of 2 keys: 1 applied, 1 not applied, 0 unknown: change of 1 key not applied: unavailable\r\n"+
				"-TRYAGAIN change of 1 key not applied: unavailable",
			"*4\r\n$1\r\n2\r\n$-1\r\n$-1\r\n$1\r\n1")
	})
}

// TestTransactionsAcrossSlotsGiveUp: the error of a partly applied command does not claim that nothing was changed.
func TestTransactionsAcrossSlotsGiveUp(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		m := newSpreadStore()
		m.before = func(changes []kv.Change) error {
			if changes[0].Key == "busy" {
				time.Sleep(time.Millisecond)
				return kv.ErrConflict
			}
			return nil
		}
		w := dial(t, serve(t, redis.Config{Store: m.store(), Batches: true, Timeout: time.Second}).Addr().String())
		w.expect("multi\r\nmset a 1 busy 1\r\nset busy 2\r\nexec\r\nget a\r\n", "+OK", "+QUEUED", "+QUEUED",
			"*2\r\n-ERR try again: mset of 2 keys: 1 applied, 1 not applied, 0 unknown: conflict\r\n"+
				"-TRYAGAIN other clients kept changing the same keys until the timeout; nothing was changed",
			"$1\r\n1")
	})
}
