//! A site whose pages count their visitors: for any host of wasi:http and wasi:keyvalue.

wit_bindgen::generate!({ world: "visitors", generate_all });

use crate::exports::wasi::http::incoming_handler::Guest;
use crate::wasi::http::types::{
    Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam,
};
use crate::wasi::keyvalue::{atomics, batch, store};

const PAGES: [&str; 3] = ["/", "/news", "/about"];

struct Visitors;

export!(Visitors);

impl Guest for Visitors {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let target = request.path_with_query().unwrap_or_default();
        let path = target.split('?').next().unwrap_or_default();
        if !PAGES.contains(&path) {
            return respond(out, 404, "There is no such page.\n");
        }
        match page(path) {
            Ok(text) => respond(out, 200, &text),
            Err(error) => {
                eprintln!("wasi:keyvalue: {error:?}");
                respond(out, 503, "The store has a problem.\n");
            }
        }
    }
}

fn page(path: &str) -> Result<String, store::Error> {
    let bucket = store::open("")?;
    let visitor = atomics::increment(&bucket, path, 1)?;
    let mut text = format!("You are visitor {visitor} of {path}\n");
    // One round trip, however many pages there are.
    for (name, value) in batch::get_many(&bucket, &PAGES.map(String::from))? {
        let count = String::from_utf8_lossy(value.as_deref().unwrap_or(b"0"));
        text.push_str(&format!("{name}: {count}\n"));
    }
    Ok(text)
}

fn respond(out: ResponseOutparam, status: u16, text: &str) {
    let response = OutgoingResponse::new(Fields::new());
    response.set_status_code(status).expect("a valid status");
    let body = response.body().expect("a new response");
    ResponseOutparam::set(out, Ok(response));

    let stream = body.write().expect("a new body");
    // A blocking write takes at most 4 KiB.
    for chunk in text.as_bytes().chunks(4096) {
        if stream.blocking_write_and_flush(chunk).is_err() {
            return; // the client has disconnected
        }
    }
    drop(stream); // a body can be finished only without its stream
    let _ = OutgoingBody::finish(body, None);
}
