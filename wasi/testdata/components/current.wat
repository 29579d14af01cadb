;; A watcher that reads each key that was set with get-many. `last` returns the value that it read last.
(module
  (import "wasi:keyvalue/batch@0.2.0-draft2" "get-many" (func $get-many (param i32 i32 i32 i32)))
  (memory (export "memory") 1)
  (global $top (mut i32) (i32.const 1024))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) ;; blocks have 64 bytes
    (global.set $top (i32.add (global.get $top) (i32.const 64)))
    (global.get $top))
  (func (export "wasi:keyvalue/watcher@0.2.0-draft2#on-set") (param $bucket i32) (param $key i32) (param $length i32) (param i32 i32)
    (i32.store (i32.const 0) (local.get $key))
    (i32.store (i32.const 4) (local.get $length))
    (call $get-many (local.get $bucket) (i32.const 0) (i32.const 1) (i32.const 16)))
  (func (export "wasi:keyvalue/watcher@0.2.0-draft2#on-delete") (param i32 i32 i32))
  (func (export "last") (result i32) (local $pair i32)
    (local.set $pair (i32.load (i32.const 20)))
    ;; In the original layout, this byte is the length of the key.
    (if (i32.ne (i32.load8_u offset=8 (local.get $pair)) (i32.const 1)) (then unreachable))
    (i32.add (local.get $pair) (i32.const 12))))
