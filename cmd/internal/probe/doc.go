// Package probe finds out whether a TCP port serves HTTP or Redis clients, to explain why no node answers there.
//
// It sends only PING, never a certificate or other secret. A node takes the probe for a health check, and logs nothing.
package probe
