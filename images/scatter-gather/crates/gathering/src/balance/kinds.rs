//! Sorts successful responses into a few kinds, so that replicas can be compared without knowing what is right.
//!
//! Equal replicas send each kind about equally often. A replica that has lost its data does not.

use crate::media::essence;

/// Only this many bytes at the beginning of a response decide its kind.
const SCANNED_BYTES_MAX: usize = 4096;
/// Values in JSON that are nested more deeply count as this deep.
const DEPTH_MAX: usize = 7;
/// Each depth has two kinds: with numbers and without.
const KINDS: usize = Kind::FIRST_JSON + 2 * (DEPTH_MAX + 1);
/// The shares are averages of about this many recent responses.
const RECENT_RESPONSES: u32 = 64;

/// The rough form of a response: empty, HTML, other text, or JSON of a certain depth, with or without numbers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Kind(usize);

/// The share of each kind among the recent responses of a leaf.
#[derive(Clone, Debug, Default)]
pub(super) struct Kinds {
    shares: [f64; KINDS],
    /// Number of responses in the shares, up to [`RECENT_RESPONSES`].
    responses: u32,
}

// === impl Kind ===

impl Kind {
    /// No body, or JSON without a text or a number other than 0, such as `{"hits": [], "total": 0}`.
    pub(super) const EMPTY: Self = Self(0);
    const HTML: Self = Self(1);
    pub(super) const TEXT: Self = Self(2);
    const FIRST_JSON: usize = 3;

    /// The kind of a response with this `Content-Type` and body. `is_json` is true if the body is valid JSON.
    pub fn of(content_type: &str, body: &[u8], is_json: bool) -> Self {
        let beginning = &body[..body.len().min(SCANNED_BYTES_MAX)];
        if is_json {
            Self::of_json(beginning)
        } else if beginning.trim_ascii().is_empty() {
            Self::EMPTY
        } else if essence(content_type) == "text/html" {
            Self::HTML
        } else {
            Self::TEXT
        }
    }

    fn of_json(mut text: &[u8]) -> Self {
        let mut depth = 0_usize;
        let mut deepest_value = None;
        let mut has_number = false;
        while let Some((byte, rest)) = text.split_first() {
            text = rest;
            match byte {
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth = depth.saturating_sub(1),
                b'1'..=b'9' => {
                    has_number = true;
                    deepest_value = deepest_value.max(Some(depth));
                }
                b'"' => {
                    text = after_string(rest);
                    let is_name = text.trim_ascii_start().starts_with(b":");
                    if !is_name {
                        deepest_value = deepest_value.max(Some(depth));
                    }
                }
                _ => {}
            }
        }
        deepest_value.map_or(Self::EMPTY, |depth| {
            Self(Self::FIRST_JSON + 2 * depth.min(DEPTH_MAX) + usize::from(has_number))
        })
    }
}

/// The text behind the closing quote of a JSON string whose content begins `text`.
fn after_string(mut text: &[u8]) -> &[u8] {
    loop {
        match text {
            [] => return text,
            [b'"', rest @ ..] => return rest,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => text = rest,
        }
    }
}

// === impl Kinds ===

impl Kinds {
    pub(super) fn add(&mut self, kind: Kind) {
        self.responses = (self.responses + 1).min(RECENT_RESPONSES);
        let weight = 1.0 / f64::from(self.responses);
        for (index, share) in self.shares.iter_mut().enumerate() {
            *share += weight * (f64::from(index == kind.0) - *share);
        }
    }

    /// The largest amount by which the share of a kind may exceed its share at a `peer`. 0 until both have responded.
    pub(super) fn excess_over(&self, peer: &Self) -> f64 {
        if peer.responses == 0 {
            return 0.0;
        }
        let excesses = self
            .shares
            .iter()
            .zip(&peer.shares)
            .map(|(share, peer_share)| share - peer_share);

        // The first few requests may have had no matches, so they do not show that the peer is just as empty.
        let doubt = self.shares[Kind::EMPTY.0] / f64::from(peer.responses);
        excesses.fold(doubt, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(json: &str) -> Kind {
        Kind::of("application/json", json.as_bytes(), true)
    }

    #[test]
    fn responses_without_data_differ_in_kind_from_responses_with_data() {
        assert_eq!(Kind::of("", b"", false), Kind::EMPTY);
        assert_eq!(kind(r#"{"hits": [], "p95" : 0}"#), Kind::EMPTY);
        for (without_data, with_data) in [
            (r#"{"hits":[],"took":3}"#, r#"{"hits":[7],"took":3}"#),
            (r#"{"error":"no index 1"}"#, r#"{"count":5}"#),
            ("[]", r#"["a"]"#),
        ] {
            assert_ne!(kind(without_data), kind(with_data), "{without_data}");
        }
        assert_eq!(kind(r#"[{"a":"\"[["}]"#), kind(r#"[{"b":"x"},{"b":"y"}]"#));
    }
}
