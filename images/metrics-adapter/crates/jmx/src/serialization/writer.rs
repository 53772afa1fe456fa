//! Writes the few objects that JMX calls contain to a buffer. Each object is written completely with its classes, so
//! that no handles need to be counted.

use simd_cesu8::mutf8;

use super::{HEADER, tag};

/// `javax.management.ObjectName`, serial version 1.1: its class, no fields, and custom data that is
/// the name and the end. Serial version UID 1081892073854801359.
const OBJECT_NAME: &[u8] = b"\x73\x72\x00\x1bjavax.management.ObjectName\
    \x0f\x03\xa7\x1b\xeb\x6d\x15\xcf\x03\x00\x00\x70\x78\x70";

/// `String[]`, serial version UID -5921575005990323385.
const STRING_ARRAY: &[u8] = b"\x75\x72\x00\x13[Ljava.lang.String;\
    \xad\xd2\x56\xe7\xe9\x1d\x7b\x47\x02\x00\x00\x70\x78\x70";

/// `long[]`, serial version UID 8655923659555304851.
const LONG_ARRAY: &[u8] = b"\x75\x72\x00\x02[J\
    \x78\x20\x04\xb5\x12\xb1\x75\x93\x02\x00\x00\x70\x78\x70";

/// `byte[]`, serial version UID -5984413125824719648.
const BYTE_ARRAY: &[u8] = b"\x75\x72\x00\x02[B\
    \xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\x00\x00\x70\x78\x70";

/// `Object[]`, serial version UID -8012369246846506644.
const OBJECT_ARRAY: &[u8] = b"\x75\x72\x00\x13[Ljava.lang.Object;\
    \x90\xce\x58\x9f\x10\x73\x29\x6c\x02\x00\x00\x70\x78\x70";

/// `java.rmi.MarshalledObject` with its field `objBytes`. Its other fields may keep their defaults. Serial version UID
/// 8988374069173025854.
const MARSHALLED_OBJECT: &[u8] = b"\x73\x72\x00\x19java.rmi.MarshalledObject\
    \x7c\xbd\x1e\x97\xed\x63\xfc\x3e\x02\x00\x01[\x00\x08objBytes\x74\x00\x02[B\x70\x78\x70";

/// Begins a stream.
pub fn push_header(to: &mut Vec<u8>) {
    to.extend(HEADER);
}

/// `null`.
pub fn push_null(to: &mut Vec<u8>) {
    to.push(tag::NULL);
}

/// A string.
pub fn push_string(text: &str, to: &mut Vec<u8>) {
    let bytes = mutf8::encode(text);
    if let Ok(length) = u16::try_from(bytes.len()) {
        to.push(tag::STRING);
        to.extend(length.to_be_bytes());
    } else {
        to.push(tag::LONGSTRING);
        to.extend((bytes.len() as u64).to_be_bytes());
    }
    to.extend_from_slice(&bytes);
}

/// A `javax.management.ObjectName`.
pub fn push_object_name(text: &str, to: &mut Vec<u8>) {
    to.extend_from_slice(OBJECT_NAME);
    push_string(text, to);
    to.push(tag::ENDBLOCKDATA);
}

/// A `String[]`.
pub fn push_strings<S: AsRef<str>>(texts: &[S], to: &mut Vec<u8>) {
    to.extend_from_slice(STRING_ARRAY);
    to.extend((texts.len() as u32).to_be_bytes());
    for text in texts {
        push_string(text.as_ref(), to);
    }
}

/// A `long[]`.
pub fn push_longs(numbers: &[i64], to: &mut Vec<u8>) {
    to.extend_from_slice(LONG_ARRAY);
    to.extend((numbers.len() as u32).to_be_bytes());
    for number in numbers {
        to.extend(number.to_be_bytes());
    }
}

/// The parameters of an operation that has exactly one: an `Object[]` in a `MarshalledObject`. `parameter` is an object
/// that another function of this module has written.
pub fn push_parameter(parameter: &[u8], to: &mut Vec<u8>) {
    let mut stream = Vec::new();
    push_header(&mut stream);
    stream.extend_from_slice(OBJECT_ARRAY);
    stream.extend(1_u32.to_be_bytes());
    stream.extend_from_slice(parameter);

    to.extend_from_slice(MARSHALLED_OBJECT);
    to.extend_from_slice(BYTE_ARRAY);
    to.extend((stream.len() as u32).to_be_bytes());
    to.extend(stream);
}
