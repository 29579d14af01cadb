package cluster

import (
	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/scrub"
	"github.com/manykv/manykv/coordinator/wire"
)

// Checks of the node's files. Package scrub runs them.

func (n *Node) newChecker() *scrub.Checker {
	return scrub.New(scrub.Config{
		Path: n.dir.Path(datadir.CheckFile), Store: n.store, Journal: n.logs, Budget: &n.budget, Logger: n.cfg.Logger,
	})
}

// serveCheck serves wire.MethodCheck.
func (n *Node) serveCheck(request []byte) ([]byte, error) {
	if err := wire.NewDecoder(request).Finish(); err != nil {
		return nil, err
	}
	return wire.AppendCheckAnswer(nil, n.checker.Request()), nil
}
