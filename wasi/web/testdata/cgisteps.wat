;; A CGI program that opens an identifier at each step, where a test can hold it; `make c-guests` builds it.
;; It opens "before", responds with "answer" and its Content-Length, and opens "after". If the request has a body, it
;; declares no length, and repeats "answer" until a write fails.
(module
  (import "wasi:keyvalue/store@0.2.0-draft2" "open" (func $open (param i32 i32 i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))

  (memory (export "memory") 1)
  (data (i32.const 100) "before")
  (data (i32.const 110) "after")
  (data (i32.const 120) "Content-Length: 6\nStatus: 200\n\nanswer")
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))

  ;; vector returns the address of an iovec.
  (func $vector (param $at i32) (param $size i32) (result i32)
    (i32.store (i32.const 32) (local.get $at))
    (i32.store (i32.const 36) (local.get $size))
    (i32.const 32))

  (func $write (param $at i32) (param $size i32) (result i32)
    (call $fd_write (i32.const 1) (call $vector (local.get $at) (local.get $size)) (i32.const 1) (i32.const 0)))

  (func (export "_start")
    (call $open (i32.const 100) (i32.const 6) (i32.const 0))
    (drop (call $fd_read (i32.const 0) (call $vector (i32.const 200) (i32.const 1)) (i32.const 1) (i32.const 0)))
    (if (i32.load (i32.const 0))
      (then
        (drop (call $write (i32.const 138) (i32.const 13)))
        (loop $again (br_if $again (i32.eqz (call $write (i32.const 151) (i32.const 6))))))
      (else (drop (call $write (i32.const 120) (i32.const 37)))))
    (call $open (i32.const 110) (i32.const 5) (i32.const 0))))
