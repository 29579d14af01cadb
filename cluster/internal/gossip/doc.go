// Package gossip tells the nodes of a cluster which nodes are alive, at which addresses, and which
// have the newest map. It also carries the messages of package history. No other package uses memberlist.
//
// All of this is only hints. Nothing waits for gossip or relies on it for safety: the meta group
// decides which nodes are members, and certificates prove which node answers at an address. Without
// gossip, the cluster continues to serve requests.
//
// An Agent can be used as soon as it is created, but knows nothing before Open. It owns its
// goroutines and those of memberlist until Close. No other lock is taken while Agent.mu
// is held. Agent.renewing is held while keys are replaced.
package gossip
