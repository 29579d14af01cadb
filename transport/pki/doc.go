// Package pki makes, lists and renews the certificates of a manykv cluster: a CA, and a certificate
// for each node and client. It also makes the gossip key, and can sign with CAs that were made by
// other tools.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// It guarantees that files are complete, synced and private where they must be (keys have mode
// 0600). Identities have the form that the transport checks: a URI
// manykv://<cluster>/<role>/<name>. A client's certificate cannot pose as a node. Certificates that
// the other nodes and clients would refuse are not issued. A renewed pair replaces the old one
// atomically, even if the system crashes.
//
// Only a renewal overwrites files. Names have 1 to 63 of the characters a-z, 0-9 and -.
//
// The caller is responsible for the directory and its permissions. The CA's key need not stay on
// any node.
package pki
