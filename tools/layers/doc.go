// Package layers has only tests. They check the imports of all packages, and the upcalls in a node,
// against the tables in ARCHITECTURE.md.
package layers
