// Package upgrade tests that this version of manykv is compatible with the previous release: that a
// cluster in use can be updated node by node, and back; that a node which was upgraded by mistake
// can return; and that programs and scripts written for the release keep working, also through a
// recovery of their cluster. Package stored tests the data of older releases.
//
// `make test-upgrade` runs its tests, for each version of testbed.Releases, which is built
// from the history of this repository. The nodes, clients and checks come from packages testbed
// and workload. app, guest and service are written as users write programs, with public packages only.
//
// This package is for manykv's own tests, and is not part of its public API.
package upgrade
