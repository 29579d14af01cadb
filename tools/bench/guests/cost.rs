//! The functions of wit/world.wit in Rust. The bindings are written by hand, as in examples/visitors-rust.

use std::alloc::{alloc, Layout};

const BATCHES: usize = 20;

/// Memory for the result of an import. Its first byte is 0 unless the call failed.
type Answer = [u64; 3];

/// Calls an import, and returns the second and third word of its result.
fn call(import: impl FnOnce(&mut Answer)) -> (usize, usize) {
    let mut answer = Answer::default();
    import(&mut answer);
    assert!(answer[0] as u8 == 0);
    ((answer[0] >> 32) as usize, answer[1] as usize)
}

struct Bucket(usize);

impl Bucket {
    fn open() -> Bucket {
        Bucket(call(|answer| unsafe { store_open("".as_ptr(), 0, answer) }).0)
    }

    /// Gets the values of keys that exist, and returns their size.
    fn value_bytes(&self, keys: &[String]) -> usize {
        let keys: Vec<_> = keys.iter().map(|key| span(key.as_bytes())).collect();
        let (start, len) = call(|answer| unsafe { batch_get_many(self.0, keys.as_ptr(), keys.len(), answer) });
        let mut sum = 0;
        for [some, key, key_len, value, value_len] in unsafe { list::<[usize; 5]>(start, len) } {
            assert!(some as u8 == 1);
            drop(unsafe { list::<u8>(key, key_len) });
            sum += unsafe { list::<u8>(value, value_len) }.len();
        }
        sum
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        unsafe { store_drop(self.0) }
    }
}

fn new_keys() -> Vec<String> {
    (0..100).map(|i| format!("key-{i}")).collect()
}

fn span(bytes: &[u8]) -> [usize; 2] {
    [bytes.as_ptr() as usize, bytes.len()]
}

/// Takes over a list that the host has made.
unsafe fn list<T>(start: usize, len: usize) -> Vec<T> {
    Vec::from_raw_parts(start as *mut T, len, len)
}

/// Returns a number as the result of an export. Its few bytes are never freed.
fn result(n: usize) -> *const [usize; 2] {
    Box::leak(Box::new(span(n.to_string().into_bytes().leak())))
}

#[export_name = "request"]
extern "C" fn request() -> *const [usize; 2] {
    let bucket = Bucket::open();
    let key = "requests";
    call(|answer| unsafe { atomics_increment(bucket.0, key.as_ptr(), key.len(), 1, answer) });
    result(bucket.value_bytes(&new_keys()))
}

#[export_name = "get-many"]
extern "C" fn get_many() -> *const [usize; 2] {
    let bucket = Bucket::open();
    let keys = new_keys();
    result((0..BATCHES).map(|_| bucket.value_bytes(&keys)).sum())
}

#[export_name = "set-many"]
extern "C" fn set_many() -> *const [usize; 2] {
    let bucket = Bucket::open();
    let pairs: Vec<_> = new_keys().into_iter().map(|key| (key, vec![120u8; 100])).collect();
    for _ in 0..BATCHES {
        let spans: Vec<_> = pairs.iter().map(|(key, value)| [span(key.as_bytes()), span(value)]).collect();
        call(|answer| unsafe { batch_set_many(bucket.0, spans.as_ptr(), spans.len(), answer) });
    }
    result(BATCHES * pairs.len())
}

#[export_name = "arithmetic"]
extern "C" fn arithmetic() -> *const [usize; 2] {
    result((0..100_000).fold(0, |n, i| (n * 31 + i) % 1_000_003))
}

/// The host only allocates, and never resizes.
#[no_mangle]
unsafe extern "C" fn cabi_realloc(_old: *mut u8, _old_size: usize, align: usize, size: usize) -> *mut u8 {
    match size {
        0 => align as *mut u8,
        _ => alloc(Layout::from_size_align_unchecked(size, align)),
    }
}

#[link(wasm_import_module = "wasi:keyvalue/store@0.2.0-draft2")]
extern "C" {
    #[link_name = "open"]
    fn store_open(name: *const u8, name_len: usize, answer: &mut Answer);
    #[link_name = "[resource-drop]bucket"]
    fn store_drop(bucket: usize);
}

#[link(wasm_import_module = "wasi:keyvalue/batch@0.2.0-draft2")]
extern "C" {
    #[link_name = "get-many"]
    fn batch_get_many(bucket: usize, keys: *const [usize; 2], len: usize, answer: &mut Answer);
    #[link_name = "set-many"]
    fn batch_set_many(bucket: usize, pairs: *const [[usize; 2]; 2], len: usize, answer: &mut Answer);
}

#[link(wasm_import_module = "wasi:keyvalue/atomics@0.2.0-draft2")]
extern "C" {
    #[link_name = "increment"]
    fn atomics_increment(bucket: usize, key: *const u8, key_len: usize, delta: i64, answer: &mut Answer);
}
