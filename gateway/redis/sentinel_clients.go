package redis

import (
	"math/rand/v2"
	"net"
	"strings"

	"github.com/manykv/manykv/internal/resp"
)

// Libraries that don't simply ask the next Sentinel
//
// Lettuce asks only the first Sentinel that completes its handshake. So a node that is not ready
// refuses HELLO. It does that only after Lettuce has used it as a Sentinel, because other clients
// may still get answers from some shards.
//
// A node that is ready, but names no master, must keep serving its other clients. It can reach the
// other nodes, so it sends Lettuce to one of them. That is safe because Lettuce asks only for a
// connection that it is about to open.
//
// StackExchange.Redis accepts a Sentinel only if INFO says redis_mode:sentinel, and we never say
// so on purpose. The library would spread its commands over all masters that were ever named,
// which reorders pipelines. Given a plain list of nodes, it chooses one that completes its
// handshake. That includes SENTINEL MASTERS and ends with ECHO, which an unready node refuses.

const errUnready = resp.Error("TRYAGAIN this node is not ready; connect to another one")

// isLettuce reports whether a SENTINEL command comes from Lettuce. Older versions don't give their
// name. They speak RESP3 and use capitals, unlike go-redis, which must not be sent to another node.
func (c *conn) isLettuce(args [][]byte) bool {
	if c.client.library != "" {
		return strings.HasPrefix(c.client.library, "Lettuce")
	}
	return c.out.V3 && string(args[0]) == "SENTINEL"
}

// nameOther replies with the address of another healthy node.
func (c *conn) nameOther() error {
	others := c.s.findOthers(c.ctx)
	if len(others) == 0 {
		return errAskAnother
	}
	host, port, err := net.SplitHostPort(others[rand.IntN(len(others))])
	if err != nil {
		return errAskAnother
	}
	c.out.Value([]string{host, port})
	return nil
}

// checkReady returns errUnready if the node is not ready, once the client may leave.
func (c *conn) checkReady() error {
	if x := &c.s.sentinel; x.started.Load() && !x.unready.Load() {
		return nil
	}
	c.holdBack()
	return errUnready
}
