//! Writes server-sent events (`text/event-stream`).

use hyper::body::Bytes;
use serde::Serialize;

use super::response::to_json;

/// Writes an event.
pub(super) fn event(name: Option<&str>, id: Option<u64>, data: &impl Serialize) -> Bytes {
    let mut text = String::with_capacity(256);
    if let Some(name) = name {
        text.extend(["event: ", name, "\n"]);
    }
    if let Some(id) = id {
        text += &format!("id: {id}\n");
    }
    text += "data: ";
    let mut bytes = text.into_bytes();
    // Only metadata can contain line breaks, and these have no meaning in JSON. A line break would end
    // the event.
    let json = to_json(data);
    bytes.extend(json.into_iter().map(|byte| match byte {
        b'\n' | b'\r' => b' ',
        other => other,
    }));
    bytes.extend_from_slice(b"\n\n");
    bytes.into()
}
