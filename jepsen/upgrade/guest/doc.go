//go:build wasip1

// Command guest is a WebAssembly guest as a user of manykv writes one, against package wasi/guest of this
// release or the previous one. It answers as a CGI program does.
package main
