//! Clients of Redis and memcached that check every reply.
//!
//! [`Client`] has neither a socket nor a clock, so a simulation can use it as well as a connection. It
//! writes requests, and knows which replies each of them may get. [`Load`] runs many clients on real
//! connections.

mod client;
mod load;
mod replies;
mod setting;
mod tally;

pub use client::Client;
pub use load::Load;
pub use replies::base;
pub use setting::Setting;
pub use tally::Tally;

/// Builds a Redis request, which is an array of bulk strings.
pub fn request<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut out = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        let word = word.as_ref();
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
    out
}
