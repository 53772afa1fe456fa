//! Decides where the TLS records for a memcached server end.
//!
//! If a record begins in the middle of a value, memcached 1.6.18 reads only the rest of this value from it, and then
//! waits for the socket. The requests behind the value stay in the buffer of OpenSSL and get no reply. So a record has
//! either whole requests, or a part of a single one.

use cache_protocol::Scan;
use cache_protocol::memcache::RequestScan;

/// Maximum payload of a TLS record, in bytes.
const RECORD_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of bytes that are encrypted before they are written.
pub(super) const WRITE_BYTES_MAX: usize = 4 * RECORD_BYTES_MAX;

/// Follows the requests on one connection.
#[derive(Debug, Default)]
pub(super) struct Records {
    scan: RequestScan,
    /// How many bytes are missing of a request that was sent in part.
    rest_bytes: usize,
}

impl Records {
    /// How many of the next bytes of the connection may be encrypted together. The caller must do that.
    pub(super) fn take(&mut self, bytes: &[u8]) -> usize {
        if self.rest_bytes == 0 {
            let mut whole_bytes = 0;
            while whole_bytes < bytes.len() {
                let length = self.request_length(&bytes[whole_bytes..]);
                if whole_bytes + length > bytes.len().min(RECORD_BYTES_MAX) {
                    break;
                }
                whole_bytes += length;
            }
            if whole_bytes > 0 {
                return whole_bytes;
            }
            self.rest_bytes = self.request_length(bytes);
        }
        let length = self.rest_bytes.min(bytes.len()).min(WRITE_BYTES_MAX);
        self.rest_bytes -= length;
        length
    }

    /// The length of the first request, whose value may be incomplete. The core writes only complete command lines.
    fn request_length(&mut self, bytes: &[u8]) -> usize {
        self.scan.reset();
        match self.scan.scan(bytes) {
            Ok(Scan::Done(length) | Scan::More { need: length }) if self.scan.line().is_some() => {
                length
            }
            _ => bytes.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(value_bytes: usize) -> String {
        format!("set k 0 0 {value_bytes}\r\n{}\r\n", "x".repeat(value_bytes))
    }

    #[test]
    fn whole_requests_share_a_record_as_far_as_they_fit() {
        let request = set(6000);
        let bytes = request.repeat(3) + "get k\r\n";
        let mut records = Records::default();
        let first = records.take(bytes.as_bytes());
        assert_eq!(first, 2 * request.len());
        assert_eq!(records.take(&bytes.as_bytes()[first..]), request.len() + 7);
    }

    #[test]
    fn the_rest_of_a_request_is_never_sent_together_with_the_next_one() {
        let request = set(100);
        let bytes = request.clone() + "get k\r\n";
        let mut records = Records::default();
        assert_eq!(records.take(&bytes.as_bytes()[..50]), 50);
        assert_eq!(records.take(&bytes.as_bytes()[50..]), request.len() - 50);
        assert_eq!(records.take(b"get k\r\n"), 7);
    }
}
