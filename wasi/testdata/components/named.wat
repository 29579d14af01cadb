;; Reads "key" of the bucket "from" through the import `many`, writes it to the bucket "to" through `orders`, and
;; returns the value.
(module
  (import "wasi:keyvalue/store@0.2.0-draft2" "open" (func $open (param i32 i32 i32)))
  (import "many" "get-many" (func $get-many (param i32 i32 i32 i32)))
  (import "orders" "open" (func $open-orders (param i32 i32 i32)))
  (import "orders" "[method]bucket.set" (func $set (param i32 i32 i32 i32 i32 i32)))
  (import "orders" "[resource-drop]bucket" (func $drop (param i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\40\00\00\00\03\00\00\00") ;; a list with the key
  (data (i32.const 64) "keyfromto")
  (global $top (mut i32) (i32.const 1024))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) ;; blocks have 64 bytes
    (global.set $top (i32.add (global.get $top) (i32.const 64)))
    (global.get $top))
  (func (export "copy") (result i32) (local $pair i32) (local $to i32)
    (call $open (i32.const 67) (i32.const 4) (i32.const 16))
    (call $get-many (i32.load (i32.const 20)) (i32.const 0) (i32.const 1) (i32.const 16))
    (local.set $pair (i32.load (i32.const 20)))
    ;; In the original layout, this byte is the length of the key.
    (if (i32.ne (i32.load8_u offset=8 (local.get $pair)) (i32.const 1)) (then unreachable))
    (call $open-orders (i32.const 71) (i32.const 2) (i32.const 16))
    (local.set $to (i32.load (i32.const 20)))
    (call $set (local.get $to) (i32.const 64) (i32.const 3)
      (i32.load offset=12 (local.get $pair)) (i32.load offset=16 (local.get $pair)) (i32.const 16))
    (call $drop (local.get $to))
    (i32.add (local.get $pair) (i32.const 12))))
