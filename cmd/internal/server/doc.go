// Package server runs one node of a cluster as `manykv server` does: with its settings, the gateways for Redis and
// HTTP, the console, metrics and health endpoints, and traces.
//
// Load validates all settings before anything is opened. Run opens the ports first, so that it fails early if one is in
// use, then the node, then the gateways, which serve clients until the node has handed over its shards. Run returns
// when everything it started has ended. In a StatefulSet, a node first serves until it can stop safely (podstop.go).
package server
