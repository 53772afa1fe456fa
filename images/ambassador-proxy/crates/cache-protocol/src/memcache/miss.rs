//! Builds the reply that memcached sends for a read whose keys have no value.

use std::borrow::Cow;

use super::{Line, Tokens, Verb};

/// The flags with which `mg` only reads. Others, such as `T`, `N` and `R`, modify or create the item.
const READ_ONLY_FLAGS: &[u8] = b"bcfhklqstuvCLOP";

/// The reply to `request` if all its keys miss, which is empty for a quiet `mg`. `None` unless the request only reads.
#[inline]
pub fn miss_reply(line: Line, request: &[u8]) -> Option<Cow<'static, [u8]>> {
    match line.verb {
        Verb::Get => Some(Cow::Borrowed(b"END\r\n")),
        Verb::Meta { quiet } if is_read_only_mg(request) => Some(if quiet {
            Cow::Borrowed(b"")
        } else {
            meta_miss(line, request)
        }),
        _ => None,
    }
}

fn is_read_only_mg(request: &[u8]) -> bool {
    let mut words = words(request);
    words.next() == Some(b"mg") && words.skip(1).all(|flag| READ_ONLY_FLAGS.contains(&flag[0]))
}

/// `EN` with the key and the opaque token, by which a client may match the reply to its request.
fn meta_miss(line: Line, request: &[u8]) -> Cow<'static, [u8]> {
    let mut words = words(request);
    let key = words.nth(1).unwrap_or_default();
    let mut flags = Vec::new();
    for flag in words {
        if flag[0] == b'O' {
            flags.push(b' ');
            flags.extend_from_slice(flag);
        } else if flag[0] == b'k' {
            flags.extend_from_slice(b" k");
            flags.extend_from_slice(key);
            if line.base64_key {
                flags.extend_from_slice(b" b");
            }
        }
    }

    if flags.is_empty() {
        return Cow::Borrowed(b"EN\r\n");
    }
    Cow::Owned([b"EN", flags.as_slice(), b"\r\n"].concat())
}

fn words(request: &[u8]) -> impl Iterator<Item = &[u8]> {
    let line = request.trim_suffix(b"\n");
    let line = line.trim_suffix(b"\r");
    Tokens { line, place: 0 }.map(move |word| word.of(line))
}
