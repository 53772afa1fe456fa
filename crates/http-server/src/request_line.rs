//! Accepts URLs with characters that should have been percent-encoded, such as `/search?q="needle"`.
//!
//! curl and many scripts send such URLs, and nginx, Go, Node and Python understand them. hyper would respond with
//! status 400 and no explanation, so these characters are encoded before hyper reads them.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Characters that hyper refuses in a path or query.
const REFUSED: [u8; 4] = *b"\"<>`";

/// A client's connection whose request lines are corrected.
pub(crate) struct LenientIo<I> {
    io: I,
    /// Whether the next bytes of the client begin a request.
    is_between_requests: bool,
}

// === impl LenientIo ===

impl<I> LenientIo<I> {
    pub(crate) fn new(io: I) -> Self {
        Self {
            io,
            is_between_requests: true,
        }
    }

    /// Records that these bytes are sent to the client. After a response, the next request begins. After
    /// `100 Continue`, the client first sends the body of its request.
    fn note_response(&mut self, bytes: &[u8]) {
        self.is_between_requests = !bytes.starts_with(b"HTTP/1.1 100");
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for LenientIo<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let previous_length = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(context, buffer))?;
        if std::mem::take(&mut self.is_between_requests)
            && let Some(escaped) = escaped(&buffer.filled()[previous_length..])
            && escaped.len() <= buffer.capacity() - previous_length
        {
            buffer.set_filled(previous_length);
            buffer.put_slice(&escaped);
        }
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for LenientIo<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.note_response(bytes);
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.note_response(parts.first().map_or(&[], |part| part));
        Pin::new(&mut self.io).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

/// Percent-encodes the refused characters in the URL of a request. Returns `None` if the bytes do not begin with a
/// complete request line, or if nothing has to be encoded.
fn escaped(bytes: &[u8]) -> Option<Vec<u8>> {
    let line_end = bytes.iter().position(|byte| *byte == b'\n')?;
    let (line, rest) = bytes.split_at(line_end);
    if !line.iter().any(|byte| REFUSED.contains(byte)) {
        return None;
    }
    let url_start = line.iter().position(|byte| *byte == b' ')? + 1;
    let url_end = line.iter().rposition(|byte| *byte == b' ')?;
    let is_request = line[..url_start - 1].iter().all(u8::is_ascii_uppercase)
        && line[url_end + 1..].starts_with(b"HTTP/1.");
    let url = line.get(url_start..url_end).filter(|_| is_request)?;

    let mut escaped = line[..url_start].to_vec();
    for byte in url {
        if REFUSED.contains(byte) {
            escaped.extend(format!("%{byte:02X}").into_bytes());
        } else {
            escaped.push(*byte);
        }
    }
    escaped.extend_from_slice(&line[url_end..]);
    escaped.extend_from_slice(rest);
    Some(escaped)
}

#[cfg(test)]
mod tests {
    use super::escaped;

    #[test]
    fn only_the_url_of_a_request_is_escaped() {
        let rest = "\r\nHost: \"x\"\r\n\r\n<body>";
        for (line, expected) in [
            (
                "GET /search?q=\"needle\" HTTP/1.1",
                Some("GET /search?q=%22needle%22 HTTP/1.1"),
            ),
            (
                "GET /a<b>?c=`d` HTTP/1.0",
                Some("GET /a%3Cb%3E?c=%60d%60 HTTP/1.0"),
            ),
            ("GET /search?q=%22a%22 HTTP/1.1", None),
            ("{\"a\": \"b\"} HTTP/1.1", None),
            ("say \"a\" b", None),
        ] {
            let found = escaped(format!("{line}{rest}").as_bytes());
            let expected = expected.map(|line| format!("{line}{rest}").into_bytes());
            assert_eq!(found, expected, "{line}");
        }
        assert_eq!(escaped(b"GET /\"a"), None, "the line is not complete");
    }
}
