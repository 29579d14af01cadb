// Package kvtest runs real manykv nodes within a test, and makes them fail on request. It needs no
// root. It links the whole server, so import it only in tests.
//
// [Start] returns a client of one healthy node. [StartCluster] starts several nodes, which also
// serve Redis and HTTP clients:
//
//	c := kvtest.StartCluster(t, kvtest.Config{})
//	b := c.Bucket("stock")
//	c.LoseNextAnswer()
//	_, err := b.Increment(ctx, "pears", 1) // applied, but err matches kv.ErrUnknown
//	c.RequireFired()                       // fails the test if no write has met the fault
//
// The faults of a [Cluster] cause exact outcomes, which do not depend on timing. In production, a call
// that meets an unavailable shard or loses its messages keeps trying until its deadline. Here it
// returns the same error at once, and its context stays alive.
//
// Other clients see these errors:
//
//	Go                 Redis                            HTTP
//	kv.ErrUnavailable  TRYAGAIN                         503
//	kv.ErrUnknown      ERR the write may or may not...  504
//	kv.ErrNoSpace      OOM                              507
//
// The faults of a [Node] run in real time, with elections, retries and deadlines. Clients usually
// hide them as long as a majority of the nodes works.
//
// Methods fail the test instead of returning errors, so call them only from the goroutine of the
// test that started the cluster. Any goroutine may use its clients. The guide is docs/faults.md.
//
// This package is part of manykv's public API, and stays compatible across releases.
package kvtest
