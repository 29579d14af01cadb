// Package adapter makes a benchload.Store of a Redis client or an HTTP client.
package adapter
