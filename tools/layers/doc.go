// Package layers has only a test. It checks the imports of all packages against the tables in ARCHITECTURE.md.
package layers
