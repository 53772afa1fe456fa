//! A small HTTP/1.1 client for load: requests are built once, replies are mostly parsed without
//! copying, and connections stay open.

use std::borrow::Cow;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::load::{Batch, quote};

/// A complete reply in the received bytes.
struct Reply<'a> {
    status: u16,
    body: Cow<'a, [u8]>,
    /// Length of head and body together, in bytes.
    length: usize,
}

/// A connection that sends one request at a time.
pub(crate) struct Client {
    stream: TcpStream,
    port: u16,
    received: Vec<u8>,
}

/// A request that is sent again and again, and how its reply is checked.
pub(crate) struct Work {
    pub(crate) request: Vec<u8>,
    /// Text that a correct reply contains once for each operation, such as a renewal.
    pub(crate) marker: &'static str,
    /// Number of operations in the request.
    pub(crate) operations: usize,
}

/// Builds a request with a JSON body, or without a body if `body` is empty.
pub(crate) fn request(method: &str, path: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    )
    .into_bytes()
}

/// Reads text that begins at `from` and ends before `end`. Returns the text and the position after
/// `end`, or `None` if `end` has not been received yet.
fn text_before<'b>(bytes: &'b [u8], from: usize, end: &str) -> Option<(&'b str, usize)> {
    let length = bytes
        .get(from..)?
        .windows(end.len())
        .position(|it| it == end.as_bytes())?;
    Some((
        std::str::from_utf8(&bytes[from..from + length]).ok()?,
        from + length + end.len(),
    ))
}

/// Parses the first reply in `bytes`; `None` if it is not complete yet.
fn parse(bytes: &[u8]) -> Result<Option<Reply<'_>>> {
    let Some((head, start)) = text_before(bytes, 0, "\r\n\r\n") else {
        return Ok(None);
    };
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    let status = status.with_context(|| format!("an HTTP reply has no status: {head}"))?;
    let mut fields = head.split("\r\n").filter_map(|line| line.split_once(": "));
    if let Some((_, size)) = fields.find(|(name, _)| name.eq_ignore_ascii_case("content-length")) {
        let size: usize = size
            .parse()
            .with_context(|| format!("an HTTP reply has the invalid Content-Length \"{size}\""))?;
        let body = bytes.get(start..start + size).map(Cow::Borrowed);
        return Ok(body.map(|body| Reply {
            status,
            body,
            length: start + size,
        }));
    }

    // Without Content-Length, the body is sent in chunks.
    let mut body = Vec::new();
    let mut at = start;
    while let Some((size, next)) = text_before(bytes, at, "\r\n") {
        let size = usize::from_str_radix(size, 16)
            .with_context(|| format!("an HTTP reply has the invalid chunk size \"{size}\""))?;
        let Some(chunk) = bytes.get(next..next + size + 2) else {
            break;
        };
        body.extend_from_slice(&chunk[..size]);
        at = next + size + 2;
        if size == 0 {
            return Ok(Some(Reply {
                status,
                body: Cow::Owned(body),
                length: at,
            }));
        }
    }

    Ok(None)
}

// === impl Client ===

impl Client {
    /// Connects to a loopback port. `limit` is the timeout for connecting and for each read and
    /// write.
    pub(crate) fn connect(port: u16, limit: Duration) -> Result<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let stream = TcpStream::connect_timeout(&address, limit)
            .with_context(|| format!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(limit))?;
        stream.set_write_timeout(Some(limit))?;
        Ok(Self {
            stream,
            port,
            received: Vec::new(),
        })
    }

    /// Sends a request and waits for the reply. Returns its status and its JSON body, which is
    /// `Null` if the body is not JSON.
    pub(crate) fn call(&mut self, request: &[u8]) -> Result<(u16, Value)> {
        let port = self.port;
        self.stream
            .write_all(request)
            .with_context(|| format!("cannot send an HTTP request to port {port}"))?;
        let mut chunk = [0; 16 * 1024];
        loop {
            if let Some(reply) = parse(&self.received)? {
                let status = reply.status;
                let length = reply.length;
                // etcd's streaming calls return several JSON values, one on each line. The first is
                // enough.
                let value = serde_json::Deserializer::from_slice(&reply.body)
                    .into_iter()
                    .next()
                    .and_then(Result::ok)
                    .unwrap_or(Value::Null);
                self.received.drain(..length);
                return Ok((status, value));
            }
            let read = self.stream.read(&mut chunk);
            match read.with_context(|| format!("cannot read the HTTP reply from port {port}"))? {
                0 => bail!("the server at port {port} has closed the connection without a reply"),
                read => self.received.extend_from_slice(&chunk[..read]),
            }
        }
    }
}

// === impl Work ===

impl Batch for Work {
    fn requests(&self) -> &[u8] {
        &self.request
    }

    fn check(&self, _: usize, bytes: &[u8]) -> Result<(usize, Option<u64>)> {
        let Some(reply) = parse(bytes)? else {
            return Ok((0, None));
        };
        let found = reply
            .body
            .windows(self.marker.len())
            .filter(|it| *it == self.marker.as_bytes())
            .count();
        let is_correct = reply.status == 200 && found == self.operations;
        ensure!(
            is_correct,
            "expected status 200 and {} times {} in a reply, found status {} and {}",
            self.operations,
            self.marker,
            reply.status,
            quote(&reply.body)
        );

        Ok((reply.length, Some(self.operations as u64)))
    }
}

#[cfg(test)]
mod tests {
    use super::{Batch, Work, parse};

    #[test]
    fn replies_are_parsed() {
        let plain = "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nabc";
        let chunked =
            "HTTP/1.1 404 No\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1\r\nd\r\n0\r\n\r\n";
        for (text, status, body) in [(plain, 200, "abc"), (chunked, 404, "abcd")] {
            let reply = parse(text.as_bytes()).unwrap().unwrap();
            assert_eq!((reply.status, &*reply.body), (status, body.as_bytes()));
            assert_eq!(reply.length, text.len());
            for end in 0..text.len() {
                assert!(
                    parse(&text.as_bytes()[..end]).unwrap().is_none(),
                    "{end} of {text}"
                );
            }
        }

        let work = Work {
            request: vec![],
            marker: "b",
            operations: 1,
        };

        assert_eq!(
            work.check(0, plain.as_bytes()).unwrap(),
            (plain.len(), Some(1))
        );
        assert_eq!(work.check(0, &plain.as_bytes()[..9]).unwrap(), (0, None));
        assert!(work.check(0, chunked.as_bytes()).is_err());
    }
}
