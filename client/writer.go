package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// WriterConfig limits how long writes wait in a Writer, and how many can wait. A field that is 0
// or negative has its default value.
type WriterConfig struct {
	// Delay is the maximum time that a write waits for others, to share a request with them;
	// default 5 ms.
	Delay time.Duration
	// Bytes limits the waiting writes: their keys, their values and 64 bytes for each write;
	// default 8 MiB. Writes that are being sent may use the same amount again.
	Bytes int
}

const (
	writerDelay = 5 * time.Millisecond
	writerBytes = 8 << 20
	// writeOverhead is the memory that a write uses besides its key and value.
	writeOverhead = 64
	// callKeys and callBytes limit one call, because nodes may have smaller limits than the client.
	// A queue that reaches them is sent immediately.
	callKeys, callBytes = 1000, 4 << 20
	// writerCalls limits the number of concurrent calls.
	writerCalls = 4
)

// Writer batches single writes, possibly of many goroutines. The last write of a key wins.
//
// Set and Delete queue a write and return. Flush and Close wait for the queued writes and report
// those that failed. Client.Close closes the Writers that are still open.
//
// If Set or Delete and a later Flush both return nil, the write is stored, or a later write of its
// key is. A Writer cannot tell its callers apart, so every Flush reports a failed write until its key
// has been written again. To give up on failed writes, use a new Writer.
//
// If the bucket is replaced, each write goes to either the old contents or the new. Only a write whose answer
// was lost at that moment may fail.
//
// If the response to a write is lost, the Writer sends the write again for up to Config.Timeout
// after the call has timed out; it is applied only once. Writes that were not applied can be passed
// to Set and Delete again. Goroutines that share a Writer should repeat only their own:
//
//	var failed *client.WriterError
//	if errors.As(w.Flush(ctx), &failed) {
//		for _, f := range failed.Failed {
//			switch {
//			case f.Outcome == kv.OutcomeUnknown:
//				log.Printf("%s may have been written: %v", f.Key, f.Err)
//			case f.Delete:
//				err = w.Delete(ctx, f.Key)
//			default:
//				err = w.Set(ctx, f.Key, f.Value)
//			}
//		}
//	}
type Writer struct {
	b     *Bucket
	cfg   WriterConfig
	wake  wait.Flag     // makes run check the queue
	ended chan struct{} // closed when run returns

	sending context.Context // ends if a batch has timed out during Close, and no node answers
	giveUp  context.CancelCauseFunc

	mu     sync.Mutex  // guards the fields below
	queue  *writeQueue // the writes that are not being sent yet
	failed writeFailures
	closed bool
}

// writeQueue holds writes that are sent together, in one or more batches.
type writeQueue struct {
	values map[string]*[]byte // by key; nil: delete it
	bytes  int
	began  time.Time     // time of the first write
	now    bool          // send it without further delay
	taken  chan struct{} // closed when sending begins, which makes room for other writes
	sent   chan struct{} // closed when all outcomes are known
}

func newWriteQueue() *writeQueue {
	return &writeQueue{values: make(map[string]*[]byte), taken: make(chan struct{}), sent: make(chan struct{})}
}

// NewWriter returns a Writer, which batches single writes of many goroutines. Close it or its Client before the
// program ends.
func (b *Bucket) NewWriter(cfg WriterConfig) *Writer {
	if cfg.Delay <= 0 {
		cfg.Delay = writerDelay
	}
	if cfg.Bytes <= 0 {
		cfg.Bytes = writerBytes
	}
	w := &Writer{b: b, cfg: cfg, wake: wait.NewFlag(), ended: make(chan struct{}), queue: newWriteQueue()}
	w.sending, w.giveUp = context.WithCancelCause(context.Background())
	w.mu.Lock()
	w.closed = !b.c.register(w)
	w.mu.Unlock()
	go w.run()
	return w
}

// Set copies value and queues the write. While the Writer is full, Set waits until ctx ends. It
// returns an error, and does not queue the write, if the key, value or TTL is invalid, the Writer is
// closed, or 10,000 writes (or 64 MiB of them) have failed since the last Flush.
func (w *Writer) Set(ctx context.Context, key string, value []byte) error {
	if err := cmp.Or(checkTTL(w.b.ttl), w.b.c.cfg.Limits.CheckPairs([]kv.Pair{{Key: key, Value: value}})); err != nil {
		return err
	}
	value = slices.Clone(value)
	return w.add(ctx, key, &value)
}

// Delete queues the deletion of a key. Errors are as for Set.
func (w *Writer) Delete(ctx context.Context, key string) error {
	if err := w.b.c.cfg.Limits.CheckKey(key); err != nil {
		return err
	}
	return w.add(ctx, key, nil)
}

func (w *Writer) add(ctx context.Context, key string, value *[]byte) error {
	for {
		full, err := w.tryAdd(key, value)
		if err != nil || full == nil {
			return err
		}
		select {
		case <-full:
		case <-ctx.Done():
			return fmt.Errorf("%w: the writer is full: %w", kv.ErrBusy, cause.Of(ctx))
		}
	}
}

// tryAdd adds a write or, if there is no room, returns a channel that is closed when there may be
// room.
func (w *Writer) tryAdd(key string, value *[]byte) (full chan struct{}, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil, closedError("writer")
	}
	if err := w.failed.checkRoom(); err != nil {
		return nil, err
	}
	b := w.queue
	size := sizeOf(key, value)
	if before, ok := b.values[key]; ok {
		size -= sizeOf(key, before)
	}
	if b.bytes > 0 && b.bytes+size > w.cfg.Bytes {
		b.now = true
		w.wake.Raise()
		return b.taken, nil
	}
	if len(b.values) == 0 {
		b.began = time.Now()
	}
	b.values[key] = value
	b.bytes += size
	if len(b.values) == 1 || len(b.values) == callKeys || b.bytes >= callBytes {
		w.wake.Raise()
	}
	return nil, nil
}

func sizeOf(key string, value *[]byte) int {
	if value == nil {
		return len(key) + writeOverhead
	}
	return len(key) + len(*value) + writeOverhead
}

// Flush sends pending writes and waits until the outcome of every write queued so far is known or
// ctx ends. It returns a *WriterError with the failed writes of all goroutines, including those that
// an earlier Flush has reported, unless their keys have been written since.
func (w *Writer) Flush(ctx context.Context) error {
	w.mu.Lock()
	b := w.queue // earlier queues are sent first
	b.now = true
	w.mu.Unlock()
	w.wake.Raise()
	select {
	case <-b.sent:
		return w.report()
	case <-w.ended:
		return w.report()
	case <-ctx.Done():
		return fmt.Errorf("%w: flushing: %w", kv.ErrUnknown, cause.Of(ctx))
	}
}

// Close sends pending writes and returns the same error as Flush. If a batch times out and no node answers within
// another 2 s, the other batches fail too, and the unsent ones are not applied. While any node answers, Close tries
// every batch.
func (w *Writer) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.wake.Raise()
	<-w.ended
	return w.report()
}

func (w *Writer) report() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed.report()
}

// closeReason says why Close has given up, and errGaveUp is the cause of the writes that it has not sent.
const closeReason = cause.Internal("the writer was closed, and the cluster did not answer")

var errGaveUp = fmt.Errorf("%w: not sent: %w", kv.ErrUnavailable, closeReason)

// attempt sends a batch unless Close has given up, and records the outcomes.
func (w *Writer) attempt(keys int, write func(i int) FailedWrite, send func() error) {
	err := errGaveUp
	if w.sending.Err() == nil {
		err = send()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failed.note(keys, write, err)
}

// giveUpIfDown stops all sending if a call has timed out during Close, and no node answers. The timeout
// alone says too little: only the shards of that call may be down.
func (w *Writer) giveUpIfDown(failed error) {
	if !errors.Is(failed, context.DeadlineExceeded) {
		return
	}
	w.mu.Lock()
	closed := w.closed
	w.mu.Unlock()
	if closed && !w.b.conn.anyNodeAnswers(w.sending) {
		w.giveUp(closeReason)
	}
}

// run sends one queue at a time, so that writes of a key keep their order.
func (w *Writer) run() {
	defer close(w.ended)
	defer w.b.c.unregister(w)
	for {
		b, wait, end := w.next()
		switch {
		case end:
			return
		case b != nil:
			close(b.taken)
			w.send(b)
			close(b.sent)
		default:
			select {
			case <-w.wake:
			case <-time.After(wait):
			}
		}
	}
}

// next returns the queue if it is due; otherwise it returns how long to wait for more writes.
func (w *Writer) next() (b *writeQueue, wait time.Duration, end bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b = w.queue
	wait = time.Hour // until woken
	if len(b.values) > 0 {
		wait = time.Until(b.began.Add(w.cfg.Delay))
	}
	switch {
	case w.closed && len(b.values) == 0:
		return nil, 0, true
	case w.closed, b.now, wait <= 0, len(b.values) >= callKeys, b.bytes >= callBytes:
		w.queue = newWriteQueue()
		return b, 0, false
	default:
		return nil, wait, false
	}
}

// send writes a queue, in several batches if it is large.
func (w *Writer) send(b *writeQueue) {
	var pairs []kv.Pair
	var keys []string
	for key, value := range b.values {
		if value == nil {
			keys = append(keys, key)
		} else {
			pairs = append(pairs, kv.Pair{Key: key, Value: *value})
		}
	}
	limits := &w.b.c.cfg.Limits
	maxKeys, maxBytes := min(callKeys, limits.BatchKeys), min(callBytes, limits.BatchBytes)
	var calls errgroup.Group
	calls.SetLimit(writerCalls)
	size := func(i int) (keys, bytes int) { return 1, len(pairs[i].Key) + len(pairs[i].Value) }
	for from, to := range chunk.Slice(len(pairs), maxKeys, maxBytes, size) {
		some := pairs[from:to]
		calls.Go(func() error {
			w.attempt(len(some), func(i int) FailedWrite { return FailedWrite{Key: some[i].Key, Value: some[i].Value} },
				func() error { return sendBatch(w, some, (*Bucket).SetMany) })
			return nil
		})
	}
	for some := range slices.Chunk(keys, maxKeys) {
		calls.Go(func() error {
			w.attempt(len(some), func(i int) FailedWrite { return FailedWrite{Key: some[i], Delete: true} },
				func() error { return sendBatch(w, some, (*Bucket).DeleteMany) })
			return nil
		})
	}
	_ = calls.Wait() // failures are in w.failed
}
