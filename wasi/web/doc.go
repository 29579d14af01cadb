// Package web serves HTTP with WebAssembly guests, which can store data in manykv. Each request gets its own instance.
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// A component that exports wasi:http/incoming-handler receives requests through that interface, and requests and
// responses are streamed. Any other program is run like a CGI program (RFC 3875), with the metadata in environment
// variables and the body on standard input. The body is read completely before the program starts.
//
// It promises that a guest receives the whole request, that its response is streamed to the client, and that a guest's
// failure affects only its own request. The client then receives a 502 or, if the response has begun, its connection
// is closed, so that it never mistakes a partial response for a complete one. There are limits for time, memory, the
// size of a request and of all requests, and the number of concurrent guests. A limit that is reached is logged.
//
// A guest's life does not depend on its connection. If the client disconnects, the guest's reads and writes of bodies
// fail, but it runs until it ends or its time is up. With Config.Background, a finished response frees the connection,
// even if the guest continues. A CGI program finishes its response early by writing as many bytes as its Content-Length declares. A guest
// holds its slot until it has ended, and Handler.Close waits for it.
//
// It refuses requests beyond these limits (408, 413, 431, 503). It never sets HTTP_PROXY from a request's header,
// because some programs use that variable as a setting. Nor does it pass on a client's version of a header that Spin
// sets, such as spin-client-addr.
package web
