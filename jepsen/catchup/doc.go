// Package catchup measures how real nodes catch up after an absence, and compares the figures with their targets.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that every wait has a time limit, that values do not compress, and that every read is compared with the
// last acknowledged write. A scenario fails if it could not provoke the situation that it measures.
//
// It watches nodes only through their metrics, the client and the command manykv, so it can measure other builds too.
//
// Each scenario has a cluster of its own (run.go), with datasets (dataset.go) and steady calls (load.go). The scenarios
// are in restart.go, snapshot.go and maintenance.go.
package catchup
