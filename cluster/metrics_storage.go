package cluster

// storageMetrics describe the journal, the disk, the store and its caches.
var storageMetrics = []metric{
	{family{"manykv_log_entries_total", "Raft entries of all shards written to the log.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.log.Entries })},
	{family{"manykv_log_carried_bytes_total", "Bytes copied forward so that older log segments could be deleted.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.log.Carried })},
	{family{"manykv_log_reclaimed_bytes_total", "Bytes of the log that were deleted.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.log.Reclaimed })},
	{family{"manykv_log_bytes", "Size of the Raft log of all shards, which journal_bytes limits.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.log.Journal) })},
	{family{"manykv_log_live_bytes", "Bytes of the log that are still needed.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.log.Live) })},
	{family{"manykv_log_kept_bytes", "Size of the log kept for nodes that are behind.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.log.Kept) })},

	{family{"manykv_disk_size_bytes", "Size of the data directory's file system.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Size) })},
	{family{"manykv_disk_free_bytes", "Free space of the data directory's file system, including the kept log.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Free) })},
	{family{"manykv_disk_room_bytes", "Bytes that can be added before the node is full.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Room) })},
	{family{"manykv_disk_reserve_bytes", "Size of the file that the node frees when it needs the space.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.status.Disk.Reserve) })},

	{family{"manykv_store_bytes", "Size of the data on disk, without the log.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.DiskBytes })},
	{family{"manykv_store_cache_hits_total", "Blocks of the store found in the block cache.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.CacheHits })},
	{family{"manykv_store_cache_misses_total", "Blocks of the store read from disk.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.CacheMisses })},
	{family{"manykv_value_cache_hits_total", "Keys read from memory, or known to be missing.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.ValueHits })},
	{family{"manykv_value_cache_misses_total", "Keys looked up in the tables.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.ValueMisses })},
	{family{"manykv_value_cache_bytes", "Memory that the value cache uses.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.ValueBytes })},
	{family{"manykv_value_cache_limit_bytes", "Current limit of the value cache.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.ValueLimit })},
	{family{"manykv_value_cache_shortfall_bytes", "Estimated memory that the value cache lacks; 0 unless reads queue for the disk.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return uint64(g.node.store.CacheReport().MissingBytes) })},
	{family{"manykv_value_cache_pairs", "Pairs in the value cache.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.ValuePairs })},
	{family{"manykv_store_buffer_bytes", "Bytes in the write buffers, at most twice write_buffer_bytes.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.BufferBytes })},
	{family{"manykv_store_buffer_moves_total", "Moves of a shard's write buffer to the tables.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.BufferMoves })},
	{family{"manykv_store_incomplete_indexes", "Indexes still being built, one for each ordered bucket and shard.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.IncompleteIndexes })},
	{family{"manykv_store_flushes_total", "Memtables written to disk.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.Flushes })},
	{family{"manykv_store_compactions_total", "Completed compactions.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.Compactions })},
	{family{"manykv_store_flushed_bytes_total", "Bytes of tables that flushes have written.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.FlushedBytes })},
	{family{"manykv_store_compacted_bytes_total", "Bytes of tables that compactions have written.", nil}, counter, one(func(g *metricsSnapshot) uint64 { return g.store.CompactedBytes })},
	{family{"manykv_store_layers", "Overlapping tables in the store's first level.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.Layers })},
	{family{"manykv_store_compaction_debt_bytes", "Estimated number of bytes to compact.", nil}, gauge, one(func(g *metricsSnapshot) uint64 { return g.store.CompactionDebt })},
}
