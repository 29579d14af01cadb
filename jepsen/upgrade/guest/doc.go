//go:build wasip1

// Command guest is a WebAssembly guest as a user of manykv writes one, against package
// wasi/guest of any release since 0.1.0. It answers as a CGI program does.
package main
