//! Reads a streaming response of etcd line by line.

use http_client::Error;
use reqwest::Response;

/// Maximum size of a response, and of a line in a stream.
pub(super) const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A stream of JSON values, one in each line.
pub(super) struct Lines {
    response: Response,
    /// Bytes that were received and not returned yet.
    buffer: Vec<u8>,
}

// === impl Lines ===

impl Lines {
    pub(super) fn new(response: Response) -> Self {
        Self {
            response,
            buffer: Vec::new(),
        }
    }

    /// Returns the next line, or `None` at the end. Dropping the future loses no data.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let mut line: Vec<u8> = self.buffer.drain(..=end).collect();
                line.pop();
                if line.iter().all(u8::is_ascii_whitespace) {
                    continue;
                }
                return Ok(Some(line));
            }
            if self.buffer.len() > RESPONSE_BYTES_MAX {
                return Err(Error::Lost(
                    "etcd sent a message of more than 16 MiB".to_owned(),
                ));
            }
            match self.response.chunk().await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok(None),
            }
        }
    }
}
