//! Reads the headers with which clients, leaves and other roots control a request, such as `Scatter-Only`.

use std::time::Duration;

use percent_encoding::{percent_decode, percent_decode_str};

use crate::shard::ShardNumber;

/// Highest number of scatter-gather processes that a request may pass through. A longer path is probably a loop.
const DEPTH_MAX: usize = 4;

/// Why a header of a request is refused, as a message for the client.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidHeader(String);

/// Reads `Scatter-Only`, the shards that a client wants: `0,3-5`.
///
/// # Errors
/// The value is invalid. The error describes what is expected.
pub fn only(text: &str, shards: usize) -> Result<Vec<ShardNumber>, InvalidHeader> {
    let mut is_wanted = vec![false; shards];
    for part in text.split(',').map(str::trim) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.parse::<usize>(), last.parse::<usize>()) {
            (Ok(first), Ok(last)) if first <= last && last < shards => {
                is_wanted[first..=last].fill(true);
            }
            _ => {
                return Err(InvalidHeader(format!(
                    "invalid header Scatter-Only: found `{part}`, expected shards from 0 to {}, \
                     such as 0 or 0-2",
                    shards - 1
                )));
            }
        }
    }
    Ok(ShardNumber::all(shards)
        .filter(|shard| is_wanted[shard.0])
        .collect())
}

/// Reads `Scatter-Policy`, the share of shards that is enough for a client: `min=0.9`.
///
/// # Errors
/// The value is invalid. The error describes what is expected.
pub fn min_fraction(text: &str) -> Result<f64, InvalidHeader> {
    let share = text.trim().strip_prefix("min=");
    let share: Option<f64> = share.and_then(|share| share.parse().ok());
    match share {
        Some(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err(InvalidHeader(format!(
            "invalid header Scatter-Policy: found `{text}`, expected `min=` and a number from 0 \
             to 1, such as min=0.9"
        ))),
    }
}

/// Writes `Scatter-Path` for a call to a leaf. The header lists the shard that each root on the way has called, such as
/// `3/8,0/2`. `received` is the value that came with the client's request.
///
/// # Errors
/// The request has passed through too many roots.
pub fn path(
    received: Option<&str>,
    shard: ShardNumber,
    shards: usize,
) -> Result<String, InvalidHeader> {
    let received = received.unwrap_or_default().trim();
    if received.is_empty() {
        return Ok(format!("{shard}/{shards}"));
    }
    if received.split(',').count() >= DEPTH_MAX {
        return Err(InvalidHeader(format!(
            "the request has passed through {DEPTH_MAX} scatter-gather processes, which is the \
             limit; check whether their routes call each other in a cycle"
        )));
    }
    Ok(format!("{received},{shard}/{shards}"))
}

/// Whether a path contains `..`, also in escaped form. Such a path could reach files or routes outside of the leaf's
/// URL.
#[must_use]
pub fn has_path_traversal(path: &str) -> bool {
    // A proxy before the leaf may decode the path as well.
    let once: Vec<u8> = percent_decode_str(path).collect();
    let twice: Vec<u8> = percent_decode(&once).collect();
    // Windows and the URL parsers of JavaScript split at a backslash, and Tomcat ignores the text after a semicolon.
    twice
        .split(|byte| b"/\\".contains(byte))
        .any(|part| part == b".." || part.starts_with(b"..;"))
}

/// Reads how long a client waits: `Scatter-Timeout-Ms` in milliseconds, and `grpc-timeout` with a unit, such as
/// `100m`. If both are given, the shorter time counts. An invalid `grpc-timeout` is ignored.
///
/// # Errors
/// `Scatter-Timeout-Ms` is not a whole number.
pub fn timeout(
    millis: Option<&str>,
    grpc: Option<&str>,
) -> Result<Option<Duration>, InvalidHeader> {
    let millis = millis.map(parse_millis).transpose()?;
    let grpc = grpc.and_then(parse_grpc_timeout);
    Ok(millis.into_iter().chain(grpc).min())
}

fn parse_millis(text: &str) -> Result<Duration, InvalidHeader> {
    match text.trim().parse() {
        Ok(millis) => Ok(Duration::from_millis(millis)),
        Err(_) => Err(InvalidHeader(format!(
            "invalid header Scatter-Timeout-Ms: found `{text}`, expected a whole number of \
             milliseconds"
        ))),
    }
}

/// Reads a timeout as gRPC writes it: up to 8 digits and a unit.
fn parse_grpc_timeout(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count: u64 = count.parse().ok()?;
    if count >= 100_000_000 {
        return None;
    }
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

/// Whether a header of a leaf has the value true. RFC 9651 writes `?1`, but many programs send `1` or `true`.
#[must_use]
pub fn is_true(value: &[u8]) -> bool {
    [&b"?1"[..], b"1", b"true"].contains(&value.trim_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_read_as_numbers_and_ranges() {
        assert_eq!(only("0, 3-4,3", 6), Ok([0, 3, 4].map(ShardNumber).to_vec()));
        for invalid in ["", "6", "4-3", "a", "1-", "-1", "99999999999999999999"] {
            assert!(only(invalid, 6).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_policy_is_a_share_from_0_to_1() {
        assert_eq!(min_fraction("min=0.5"), Ok(0.5));
        assert!(min_fraction("min=NaN").is_err());
        assert!(min_fraction("all").is_err());
    }

    #[test]
    fn a_path_grows_until_it_is_probably_a_loop() {
        assert_eq!(
            path(Some("3/8,1/4"), ShardNumber(0), 2).as_deref(),
            Ok("3/8,1/4,0/2")
        );
        assert!(path(Some("1/2,1/2,1/2,1/2"), ShardNumber(0), 2).is_err());
    }

    #[test]
    fn the_shorter_timeout_counts() {
        let grpc = |text| timeout(None, Some(text));
        assert_eq!(grpc("100m"), Ok(Some(Duration::from_millis(100))));
        assert_eq!(grpc("2S"), Ok(Some(Duration::from_secs(2))));
        assert_eq!(grpc("2"), Ok(None));

        let both = timeout(Some("50"), Some("1S"));
        assert_eq!(both, Ok(Some(Duration::from_millis(50))));
        assert!(timeout(Some("soon"), None).is_err());
    }
}
