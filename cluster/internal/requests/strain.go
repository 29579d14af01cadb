package requests

import (
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/bucketid"
)

// reportLatency tells the budget of background work about a request that had so many bytes, including its answer.
// It leaves out listings, which are mostly bulk work, and requests that went to the wrong node.
func (s *Server) reportLatency(q *wire.Request, t *timing, bytes int) {
	if s.cfg.Budget == nil || t.outcome == OutcomeRedirected {
		return
	}
	pieces := 0
	for i := range q.Parts {
		pieces += len(q.Parts[i].Commands) + min(len(q.Parts[i].Keys), 1)
	}
	switch {
	case pieces == 0:
	case s.cfg.Writes.IsBulk(bucketid.Of(q.Bucket), t.asked/pieces):
		s.cfg.Budget.NoteBulkCall()
	default:
		s.cfg.Budget.NoteCall(!q.Op.Reads(), time.Since(t.began), background.Work(t.asked, int64(bytes)))
	}
}
