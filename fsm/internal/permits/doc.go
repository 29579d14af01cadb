// Package permits admits reads from the disk. Reads that find all their keys in memory need no permit.
//
// A semaphore limits how many reads use Pebble at once. Its units are called permits. In the simple case, a read
// acquires one permit, reads its keys and releases the permit.
//
// That alone would not limit memory, because Pebble loads whole blocks, and a block with one large value has
// megabytes. So a permit also stands for Bytes of memory, and a read that needs more acquires several.
//
// A read cannot know the size of a row before its block is loaded. It therefore estimates the size from the
// largest rows and blocks that the store has seen recently (estimate.go). Concurrent reads update these
// estimates without a lock, and one may overwrite the update of another. That is harmless: the next read of a
// large row raises the estimate again.
//
// The semaphore usually serves reads in order, so hundreds of large reads would delay all others for seconds. They therefore
// wait in queues, and only the first of each queue waits for permits. Single keys and batches have separate queues,
// because the estimate cannot tell the small and the large values of one bucket apart.
//
// If more reads arrive than the disk can serve, the newest go first, and the others are refused quickly (overload.go).
//
// Only this package touches the semaphore. A caller that waits must hold no permits and no locks of the store.
package permits
