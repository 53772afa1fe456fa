//! Finds the nested messages of a protobuf message without decoding them.
//!
//! Decoded as a whole, a request of many small messages would take fifty times its size in memory. So `prost` decodes
//! one innermost message at a time.

use prost::Message;

/// Maximum size of a message that is decoded at once, such as a point or a resource.
const PART_BYTES_MAX: usize = 256 << 10;

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// Error: the bytes are not the expected message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the body is not an ExportMetricsServiceRequest in protobuf, or has a resource, scope or name above 256 KiB"
)]
pub struct Malformed;

/// The contents of the fields with this number. The iterator ends after an error.
pub(crate) fn nested(
    mut message: &[u8],
    number: u64,
) -> impl Iterator<Item = Result<&[u8], Malformed>> + Clone {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            match next_field(&mut message) {
                Some((key, content)) if key == (number << 3 | DELIMITED) => {
                    return Some(Ok(content));
                }
                Some(_) => {}
                None => {
                    message = &[];
                    return Some(Err(Malformed));
                }
            }
        }
        None
    })
}

/// The content of the last field with this number, or nothing.
pub(crate) fn single(message: &[u8], number: u64) -> Result<&[u8], Malformed> {
    nested(message, number).last().unwrap_or(Ok(&[]))
}

/// Refuses a message that is too large to be decoded at once.
pub(crate) fn bounded(message: &[u8]) -> Result<&[u8], Malformed> {
    if message.len() > PART_BYTES_MAX {
        return Err(Malformed);
    }
    Ok(message)
}

pub(crate) fn decode<M: Message + Default>(message: &[u8]) -> Result<M, Malformed> {
    M::decode(bounded(message)?).map_err(|_| Malformed)
}

#[inline]
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    let key = varint(rest).filter(|key| key >> 3 != 0)?;
    let length = match key & 7 {
        VARINT => varint(rest).and(Some(0))?,
        FIXED_64 => 8,
        DELIMITED => usize::try_from(varint(rest)?).ok()?,
        FIXED_32 => 4,
        _ => return None,
    };
    Some((key, rest.split_off(..length)?))
}

#[inline]
fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
