//! The functions of WASI that this application calls, by hand: with
//! cargo, wit-bindgen generates such bindings from wit/.
//!
//! A function whose answer is more than one number writes it to memory that the caller
//! gives. Lists and strings in it were allocated by cabi_realloc, and belong to the caller.

use std::alloc::{alloc, realloc, Layout};

/// Memory for any answer of these functions.
#[derive(Default)]
#[repr(C, align(8))]
struct Answer([u32; 12]);

#[derive(Debug)]
pub enum Error {
    NoSuchStore,
    AccessDenied,
    Other(String),
}

/// A bucket of wasi:keyvalue.
pub struct Bucket(u32);

impl Bucket {
    pub fn open(name: &str) -> Result<Bucket, Error> {
        let mut answer = Answer::default();
        unsafe { store_open(name.as_ptr(), name.len(), &mut answer) };
        answer.check(1)?;
        Ok(Bucket(answer.0[1]))
    }

    pub fn increment(&self, key: &str, delta: i64) -> Result<i64, Error> {
        let mut answer = Answer::default();
        unsafe { atomics_increment(self.0, key.as_ptr(), key.len(), delta, &mut answer) };
        answer.check(2)?;
        Ok(i64::from(answer.0[2]) | i64::from(answer.0[3]) << 32)
    }

    /// Returns each key with its value, or with nothing if it is missing.
    pub fn get_many(&self, keys: &[&str]) -> Result<Vec<(String, Option<Vec<u8>>)>, Error> {
        let keys: Vec<[usize; 2]> = keys.iter().map(|key| [key.as_ptr() as usize, key.len()]).collect();
        let mut answer = Answer::default();
        unsafe { batch_get_many(self.0, keys.as_ptr(), keys.len(), &mut answer) };
        answer.check(1)?;
        let found: Vec<[u32; 5]> = unsafe { list(answer.0[1], answer.0[2]) };
        let pair = |p: [u32; 5]| unsafe { (text(p[0], p[1]), (p[2] as u8 != 0).then(|| list(p[3], p[4]))) };
        Ok(found.into_iter().map(pair).collect())
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        unsafe { store_drop(self.0) }
    }
}

impl Answer {
    /// Returns the case that is chosen, which is one byte: 0 for `ok` and for `none`.
    fn case(&self, at: usize) -> u8 {
        self.0[at] as u8
    }

    /// Returns the error of wasi:keyvalue in an answer, which begins at a word.
    fn check(&self, at: usize) -> Result<(), Error> {
        match (self.case(0), self.case(at)) {
            (0, _) => Ok(()),
            (_, 0) => Err(Error::NoSuchStore),
            (_, 1) => Err(Error::AccessDenied),
            _ => Err(Error::Other(unsafe { text(self.0[at + 1], self.0[at + 2]) })),
        }
    }
}

/// Takes over a list that the host has made.
unsafe fn list<T>(start: u32, len: u32) -> Vec<T> {
    Vec::from_raw_parts(start as *mut T, len as usize, len as usize)
}

unsafe fn text(start: u32, len: u32) -> String {
    String::from_utf8_unchecked(list(start, len))
}

#[no_mangle]
unsafe extern "C" fn cabi_realloc(old: *mut u8, old_size: usize, align: usize, size: usize) -> *mut u8 {
    match (old_size, size) {
        (_, 0) => align as *mut u8,
        (0, _) => alloc(Layout::from_size_align_unchecked(size, align)),
        _ => realloc(old, Layout::from_size_align_unchecked(old_size, align), size),
    }
}

#[export_name = "wasi:http/incoming-handler@0.2.10#handle"]
unsafe extern "C" fn handle(request: u32, out: u32) {
    let mut answer = Answer::default();
    request_path(request, &mut answer);
    let path = match answer.case(0) {
        0 => "/".into(),
        _ => text(answer.0[1], answer.0[2]),
    };
    request_drop(request);
    let (status, kind, body) = crate::respond(path.split('?').next().unwrap_or("/"));

    let headers = fields_new();
    let name = "content-type";
    fields_append(
        headers,
        name.as_ptr(),
        name.len(),
        kind.as_ptr(),
        kind.len(),
        &mut answer,
    );
    let response = response_new(headers);
    response_set_status(response, status.into());
    response_body(response, &mut answer);
    let outgoing = answer.0[1];
    body_write(outgoing, &mut answer);
    let stream = answer.0[1];
    outparam_set(out, 0, response, 0, 0, 0, 0, 0, 0); // the response is sent from here on
    write(stream, &body);
    body_finish(outgoing, 0, 0, &mut answer);
}

/// Writes a text to a stream, unless nobody reads it, and closes the stream.
fn write(stream: u32, text: &str) {
    const MOST: usize = 4096; // bytes that a call takes
    let mut answer = Answer::default();
    for part in text.as_bytes().chunks(MOST) {
        unsafe { stream_write(stream, part.as_ptr(), part.len(), &mut answer) };
        if answer.case(0) != 0 {
            break;
        }
    }
    unsafe { stream_drop(stream) };
}

/// The levels of wasi:logging that this application uses.
pub enum Level {
    Info = 2,
    Error = 4,
}

/// Writes a message to the host's log.
pub fn log(level: Level, text: &str) {
    let context = "visitors";
    unsafe { logging_log(level as u32, context.as_ptr(), context.len(), text.as_ptr(), text.len()) };
}

/// Returns a value of the host's configuration: nothing if it is not set or cannot be read.
pub fn config(key: &str) -> Option<String> {
    let mut answer = Answer::default();
    unsafe { config_get(key.as_ptr(), key.len(), &mut answer) };
    (answer.case(0) == 0 && answer.case(1) == 1).then(|| unsafe { text(answer.0[2], answer.0[3]) })
}

#[link(wasm_import_module = "wasi:keyvalue/store@0.2.0-draft2")]
extern "C" {
    #[link_name = "open"]
    fn store_open(name: *const u8, name_len: usize, answer: &mut Answer);
    #[link_name = "[resource-drop]bucket"]
    fn store_drop(bucket: u32);
}

#[link(wasm_import_module = "wasi:keyvalue/batch@0.2.0-draft2")]
extern "C" {
    #[link_name = "get-many"]
    fn batch_get_many(bucket: u32, keys: *const [usize; 2], len: usize, answer: &mut Answer);
}

#[link(wasm_import_module = "wasi:keyvalue/atomics@0.2.0-draft2")]
extern "C" {
    #[link_name = "increment"]
    fn atomics_increment(bucket: u32, key: *const u8, key_len: usize, delta: i64, answer: &mut Answer);
}

#[link(wasm_import_module = "wasi:http/types@0.2.10")]
extern "C" {
    #[link_name = "[method]incoming-request.path-with-query"]
    fn request_path(request: u32, answer: &mut Answer);
    #[link_name = "[resource-drop]incoming-request"]
    fn request_drop(request: u32);
    #[link_name = "[constructor]fields"]
    fn fields_new() -> u32;
    #[link_name = "[method]fields.append"]
    fn fields_append(
        fields: u32,
        name: *const u8,
        name_len: usize,
        value: *const u8,
        value_len: usize,
        answer: &mut Answer,
    );
    #[link_name = "[constructor]outgoing-response"]
    fn response_new(headers: u32) -> u32;
    #[link_name = "[method]outgoing-response.set-status-code"]
    fn response_set_status(response: u32, status: u32) -> u32;
    #[link_name = "[method]outgoing-response.body"]
    fn response_body(response: u32, answer: &mut Answer);
    #[link_name = "[method]outgoing-body.write"]
    fn body_write(body: u32, answer: &mut Answer);
    #[link_name = "[static]outgoing-body.finish"]
    fn body_finish(body: u32, has_trailers: u32, trailers: u32, answer: &mut Answer);
    /// The response, or one of the errors, whose values are the other numbers.
    #[link_name = "[static]response-outparam.set"]
    fn outparam_set(out: u32, is_error: u32, response: u32, a: u32, b: u64, c: u32, d: u32, e: u32, f: u32);
}

#[link(wasm_import_module = "wasi:logging/logging@0.1.0-draft")]
extern "C" {
    #[link_name = "log"]
    fn logging_log(level: u32, context: *const u8, context_len: usize, text: *const u8, text_len: usize);
}

#[link(wasm_import_module = "wasi:config/store@0.2.0-rc.1")]
extern "C" {
    #[link_name = "get"]
    fn config_get(key: *const u8, key_len: usize, answer: &mut Answer);
}

#[link(wasm_import_module = "wasi:io/streams@0.2.10")]
extern "C" {
    #[link_name = "[method]output-stream.blocking-write-and-flush"]
    fn stream_write(stream: u32, bytes: *const u8, len: usize, answer: &mut Answer);
    #[link_name = "[resource-drop]output-stream"]
    fn stream_drop(stream: u32);
}
