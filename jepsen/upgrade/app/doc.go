// Command app is an example of a user's program for the packages client, cluster, kv, wasi and wasi/web.
// `make test-upgrade` builds it with the previous release's packages and with the current ones, and runs both.
//
//	app load CONFIG BUCKET                  writes until its standard input ends, then reads all of it back
//	app node CERTS DATA PROGRAM COMPONENT   is a node itself, and uses it in all ways there are
package main
