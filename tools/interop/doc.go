// Package interop tests clients that others have written against a real cluster: redis-cli,
// redis-benchmark, go-redis, rueidis, ioredis, node-redis and redis-py (`make test-redis`), and a
// client of the HTTP API that is generated from its description (`make test-http`). It is a module of
// its own, so that users of manykv do not depend on these.
//
// Every client of Redis does what it is used for: it connects as it does by default, sends pipelines,
// scans, locks, subscribes to changes and waits for keys to end. redlock and rate-limiter-flexible run
// their scripts through several nodes. Ordinary programs with transactions must print the same as with a
// real Redis. Then all clients increment the same
// counters while nodes are killed, and so rueidis caches values; in the end they connect with TLS and
// as users. As Sentinel clients, they and the tutorial's programs count through the restart and the crash
// of every node. The programs in testdata use the clients that are no Go packages.
package interop
