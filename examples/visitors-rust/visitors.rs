//! A site whose pages count their visitors: for any host of wasi:http, wasi:keyvalue, wasi:logging
//! and wasi:config.

mod bindings;

use bindings::{config, log, Bucket, Error, Level};

const PAGES: [&str; 3] = ["/", "/news", "/about"];

/// Answers a request with a status, a type and a body.
fn respond(path: &str) -> (u16, &'static str, String) {
    const TEXT: &str = "text/plain; charset=utf-8";
    if !PAGES.contains(&path) {
        return (404, TEXT, "There is no such page.\n".into());
    }
    match page(path) {
        Ok(html) => (200, "text/html; charset=utf-8", html),
        Err(error) => {
            log(Level::Error, &format!("wasi:keyvalue: {error:?}"));
            (503, TEXT, "The store has a problem.\n".into())
        }
    }
}

fn page(path: &str) -> Result<String, Error> {
    let bucket = Bucket::open("")?;
    let visitor = bucket.increment(path, 1)?;
    log(Level::Info, &format!("visitor {visitor} of {path}"));
    let title = escape(config("title").as_deref().unwrap_or("Visitors"));
    let counts = bucket.get_many(&PAGES)?; // one round trip, however many pages there are
    let items: String = counts
        .into_iter()
        .map(|(name, found)| {
            let count = found.map_or("0".into(), |value| escape(&String::from_utf8_lossy(&value)));
            format!("<li><a href=\"{name}\">{name}</a>: {count}\n")
        })
        .collect();
    Ok(format!(
        "<!DOCTYPE html>\n\
        <html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title>\n\
        <h1>You are visitor {visitor} of {path}</h1>\n\
        <ul>\n{items}</ul>\n"
    ))
}

/// Escapes text for the content of an HTML element.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
