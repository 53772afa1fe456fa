//! A small blocking HTTP/1.1 client. Sends each request on a new connection, or raw bytes on any
//! stream.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::wait::LONGEST;

/// The response to a request.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status code, such as 200.
    pub status: u16,
    /// Status line and headers, without the empty line after them.
    pub head: String,
    /// The body. If it was sent in chunks, they are joined.
    pub body: Vec<u8>,
}

// === impl Response ===

impl Response {
    /// Returns the value of a header. Upper and lower case are the same in its name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.head, name)
    }

    /// The body as text.
    ///
    /// # Panics
    /// The body is not UTF-8.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8(self.body.clone()).unwrap()
    }

    /// The body as JSON.
    ///
    /// # Panics
    /// The body is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Returns the value of a header from the header lines of a request or a response. Upper and lower case
/// are the same in its name.
pub(crate) fn header<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    head.lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(key, _)| key.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim())
}

/// Sends `GET path`.
///
/// # Errors
/// The connection fails, or there is no response within [`LONGEST`].
pub fn get(at: SocketAddr, path: &str) -> io::Result<Response> {
    call(at, "GET", path, &[], "")
}

/// Sends `POST path` with a JSON body, which may be empty.
///
/// # Errors
/// See [`get`].
pub fn post(at: SocketAddr, path: &str, body: &str) -> io::Result<Response> {
    call(
        at,
        "POST",
        path,
        &[("Content-Type", "application/json")],
        body,
    )
}

/// Sends any request on a new connection; see [`request`].
///
/// # Errors
/// See [`get`].
pub fn call(
    at: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<Response> {
    connect(at, LONGEST)
        .and_then(|stream| exchange(stream, &request(method, path, headers, body)))
        .map_err(|error| io::Error::new(error.kind(), format!("{method} {path} at {at}: {error}")))
}

/// Opens a connection. `timeout` applies to connecting, and to each read and write.
///
/// # Errors
/// The connection is refused or times out.
pub fn connect(at: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&at, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    Ok(stream)
}

/// Builds the bytes of a request with `Connection: close`. The header `Host: localhost` is added if
/// `headers` has no `Host`.
#[must_use]
pub fn request(method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Vec<u8> {
    let mut text = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
    if !headers
        .iter()
        .any(|(name, _)| name.eq_ignore_ascii_case("host"))
    {
        text += "Host: localhost\r\n";
    }
    for (name, value) in headers {
        text += &format!("{name}: {value}\r\n");
    }
    text += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
    text.into_bytes()
}

/// Sends a request and reads the response until the server closes the connection. Unix sockets and TLS
/// streams work as well.
///
/// # Errors
/// The connection fails or times out before a response, or the response is not HTTP.
pub fn exchange(mut stream: impl Read + Write, request: &[u8]) -> io::Result<Response> {
    stream.write_all(request)?;
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "no response in time",
        )),
        // A server that refuses a body while it is being sent resets the connection after its response.
        // Some TLS connections end without a close message. In both cases the response is complete.
        Err(error) if bytes.is_empty() => Err(error),
        _ => parse(&bytes).ok_or_else(|| {
            let text = String::from_utf8_lossy(&bytes);
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the response is not HTTP: {text:?}"),
            )
        }),
    }
}

/// Parses a complete response; `None` if the bytes are not one.
fn parse(bytes: &[u8]) -> Option<Response> {
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
    let status = head
        .strip_prefix("HTTP/1.")?
        .split(' ')
        .nth(1)?
        .parse()
        .ok()?;
    let mut response = Response {
        status,
        head,
        body: bytes[end + 4..].to_vec(),
    };
    if response.header("transfer-encoding") == Some("chunked") {
        response.body = join_chunks(&response.body)?;
    }
    Some(response)
}

/// Decodes a chunked body; `None` if it is not complete.
fn join_chunks(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let end = rest.windows(2).position(|two| two == b"\r\n")?;
        let length = usize::from_str_radix(std::str::from_utf8(&rest[..end]).ok()?, 16).ok()?;
        if length == 0 {
            return Some(body);
        }
        body.extend_from_slice(rest.get(end + 2..end + 2 + length)?);
        rest = rest.get(end + 4 + length..)?;
    }
}

#[cfg(test)]
mod tests;
