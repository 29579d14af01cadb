;; Answers through wasi:http, and opens an identifier at each step, where a test can hold it; `make c-guests` builds it.
;; It opens "before", responds with "answer", opens "after", and then opens the request's body, if there is one.
;;
;;   /finish  finishes the response before it opens "after"
;;   /open    only flushes it
;;   /stream  repeats "answer" until a write fails
(module
  (import "wasi:keyvalue/store@0.2.0-draft2" "open" (func $open (param i32 i32 i32)))
  (import "wasi:http/types@0.2.0" "[method]incoming-request.path-with-query" (func $path (param i32 i32)))
  (import "wasi:http/types@0.2.0" "[method]incoming-request.consume" (func $consume (param i32 i32)))
  (import "wasi:http/types@0.2.0" "[method]incoming-body.stream" (func $input (param i32 i32)))
  (import "wasi:http/types@0.2.0" "[constructor]fields" (func $fields (result i32)))
  (import "wasi:http/types@0.2.0" "[constructor]outgoing-response" (func $response (param i32) (result i32)))
  (import "wasi:http/types@0.2.0" "[method]outgoing-response.body" (func $body (param i32 i32)))
  (import "wasi:http/types@0.2.0" "[method]outgoing-body.write" (func $output (param i32 i32)))
  (import "wasi:http/types@0.2.0" "[static]outgoing-body.finish" (func $finish (param i32 i32 i32 i32)))
  (import "wasi:http/types@0.2.0" "[static]response-outparam.set" (func $set (param i32 i32 i32 i32 i64 i32 i32 i32 i32)))
  (import "wasi:io/streams@0.2.0" "[method]input-stream.blocking-read" (func $read (param i32 i64 i32)))
  (import "wasi:io/streams@0.2.0" "[method]output-stream.blocking-write-and-flush" (func $write (param i32 i32 i32 i32)))

  ;; Results are at address 0, and each allocation replaces the previous one.
  (memory (export "memory") 2)
  (data (i32.const 100) "before")
  (data (i32.const 110) "after")
  (data (i32.const 120) "answer")
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
  (func $failed (result i32) (i32.load8_u (i32.const 0)))
  (func $value (result i32) (i32.load (i32.const 4)))

  (func (export "wasi:http/incoming-handler@0.2.0#handle") (param $request i32) (param $out i32)
    (local $letter i32) (local $response i32) (local $body i32) (local $stream i32)
    (call $path (local.get $request) (i32.const 0))
    (local.set $letter (i32.load8_u offset=1 (call $value)))
    (call $open (i32.const 100) (i32.const 6) (i32.const 0))

    (local.set $response (call $response (call $fields)))
    (call $body (local.get $response) (i32.const 0))
    (local.set $body (call $value))
    (call $output (local.get $body) (i32.const 0))
    (local.set $stream (call $value))
    (call $set (local.get $out) (i32.const 0) (local.get $response)
      (i32.const 0) (i64.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0))
    (loop $again
      (call $write (local.get $stream) (i32.const 120) (i32.const 6) (i32.const 0))
      (br_if $again (i32.and (i32.eq (local.get $letter) (i32.const 0x73)) (i32.eqz (call $failed)))))
    (if (i32.eq (local.get $letter) (i32.const 0x66))
      (then (call $finish (local.get $body) (i32.const 0) (i32.const 0) (i32.const 0))))
    (call $open (i32.const 110) (i32.const 5) (i32.const 0))

    (call $consume (local.get $request) (i32.const 0))
    (call $input (call $value) (i32.const 0))
    (call $read (call $value) (i64.const 1000) (i32.const 0))
    (if (i32.eqz (call $failed))
      (then (call $open (call $value) (i32.load (i32.const 8)) (i32.const 0))))))
