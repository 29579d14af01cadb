// Package stored tests that this version of manykv reads the data of every release.
//
// Each file in testdata has the directories of three killed nodes, the release's backups, and a manifest of what they
// contain. A name such as 1.4.0-format15 means that cluster_version held the release at that format,
// and generate_test.go describes the variants, such as 1.0.0-outsider.
//
// `make test-stored` starts each cluster (open_test.go), restores each backup (restore_test.go), and compares the
// results with the manifest. It needs no old program. Some files also go through the more difficult migrations of
// migrate_test.go and archive_test.go.
//
// `make stored-data` adds a file (generate_test.go). The generator uses only the release's own commands and ports. It
// derives the manifest from what it writes, so that no code of this version decides what is right.
// Never regenerate a file to make a test pass: users have data like it.
//
// This package is for manykv's own tests, and is not part of its public API.
package stored
