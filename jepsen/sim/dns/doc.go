// Package dns is a name server for tests. One or several processes can use it without any
// configuration of the machine.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises A records, in the order they were set, and "no such host" for every other
// name. It refuses all other queries. Cache makes it repeat old answers, as the name server of
// a Kubernetes cluster does.
package dns
