package backup

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// keepAliveInterval lets one read fail within the two minutes for which nodes keep an idle scan.
	keepAliveInterval = 45 * time.Second
	// maxAheadBytes is the size at which reading ahead stops. The node may then end the scan, so
	// that its shard is read again.
	maxAheadBytes = 16 << 20
)

// keptScan is a scan that stays open while the backup waits for its target, as in an outage of S3.
// Nodes extend a scan only when it is read, so it reads one pair ahead from time to time.
type keptScan struct {
	scan
	stop    context.CancelFunc
	running sync.WaitGroup

	mu         wait.Mutex             // guards the fields below, and the scan's position
	ahead      [][]client.ScannedPair // the pages that Next has yet to return
	aheadBytes int                    // the size of the keys and values that were read ahead
}

func keepAlive(ctx context.Context, from scan) *keptScan {
	ctx, stop := context.WithCancel(ctx)
	s := &keptScan{scan: from, stop: stop}
	s.running.Go(func() {
		for range wait.Every(ctx, keepAliveInterval) {
			s.readAhead(ctx)
		}
	})
	return s
}

func (s *keptScan) readAhead(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.aheadBytes >= maxAheadBytes {
		return
	}
	page, err := s.scan.Next(ctx, 1)
	if err == nil && len(page) > 0 { // Next will run into a lasting error, or the end, by itself
		s.ahead = append(s.ahead, page)
		s.aheadBytes += pageSize(page)
	}
}

func (s *keptScan) Next(ctx context.Context, bytes int) ([]client.ScannedPair, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ahead) == 0 {
		return s.scan.Next(ctx, bytes)
	}
	page := s.ahead[0]
	s.ahead = slices.Delete(s.ahead, 0, 1)
	s.aheadBytes -= pageSize(page)
	return page, nil
}

func (s *keptScan) Close() {
	s.stop()
	s.running.Wait()
	s.scan.Close()
}

func pageSize(page []client.ScannedPair) (bytes int) {
	for i := range page {
		bytes += len(page[i].Key) + len(page[i].Value)
	}
	return bytes
}
