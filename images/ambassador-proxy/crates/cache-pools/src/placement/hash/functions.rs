//! The calculations of the hash functions, which give the same results as those of nutcracker.
//!
//! Functions with the parameter `SIGNED` read bytes above 0x7f as negative numbers if it is `true`.

use md5::{Digest, Md5};

pub(super) const FNV_32_BASIS: u32 = 2_166_136_261;
pub(super) const FNV_32_PRIME: u32 = 16_777_619;
/// The low 32 bits of 0xcbf29ce484222325, the 64-bit constant.
pub(super) const FNV_64_BASIS_LOW: u32 = 0x8422_2325;
/// The low 32 bits of 0x100000001b3, the 64-bit constant.
pub(super) const FNV_64_PRIME_LOW: u32 = 0x1b3;

const CRC16_POLYNOMIAL: u16 = 0x1021;
pub(crate) static CRC16_TABLE: [u16; 256] = crc16_table();

/// Calculates four points on the ring of `ketama` from a text. They are the four little-endian words of its MD5 digest.
pub(in crate::placement) fn md5_points(text: &[u8]) -> [u32; 4] {
    let digest = Md5::digest(text);
    let mut points = [0; 4];
    for (point, word) in points.iter_mut().zip(digest.as_chunks::<4>().0) {
        *point = le32(word);
    }
    points
}

/// Converts a byte to 32 bits, as C converts a `char`.
#[inline(always)]
fn widen<const SIGNED: bool>(byte: u8) -> u32 {
    if SIGNED {
        i32::from(byte.cast_signed()).cast_unsigned()
    } else {
        u32::from(byte)
    }
}

#[inline(always)]
fn le16(pair: &[u8]) -> u32 {
    u32::from(u16::from_le_bytes([pair[0], pair[1]]))
}

#[inline(always)]
fn le32(word: &[u8]) -> u32 {
    u32::from_le_bytes([word[0], word[1], word[2], word[3]])
}

#[inline]
pub(super) fn fnv1<const SIGNED: bool>(key: &[u8], basis: u32, prime: u32) -> u32 {
    key.iter().fold(basis, |hash, &byte| {
        hash.wrapping_mul(prime) ^ widen::<SIGNED>(byte)
    })
}

#[inline]
pub(super) fn fnv1a<const SIGNED: bool>(key: &[u8], basis: u32, prime: u32) -> u32 {
    key.iter().fold(basis, |hash, &byte| {
        (hash ^ widen::<SIGNED>(byte)).wrapping_mul(prime)
    })
}

#[inline]
pub(super) fn one_at_a_time<const SIGNED: bool>(key: &[u8]) -> u32 {
    let mut hash = 0_u32;
    for &byte in key {
        hash = hash.wrapping_add(widen::<SIGNED>(byte));
        hash = hash.wrapping_add(hash << 10);
        hash ^= hash >> 6;
    }
    hash = hash.wrapping_add(hash << 3);
    hash ^= hash >> 11;
    hash.wrapping_add(hash << 15)
}

/// The CRC-16 of XMODEM in the low 16 bits. nutcracker uses the higher bits too.
#[inline]
pub fn crc16(key: &[u8]) -> u32 {
    key.iter().fold(0, |crc: u32, &byte| {
        let index = ((crc >> 8) ^ u32::from(byte)) & 0xff;
        (crc << 8) ^ u32::from(CRC16_TABLE[index as usize])
    })
}

#[inline]
pub(super) fn hsieh<const SIGNED: bool>(key: &[u8]) -> u32 {
    let mut hash = 0_u32;
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        hash = hash.wrapping_add(le16(word));
        let mixed = (le16(&word[2..]) << 11) ^ hash;
        hash = (hash << 16) ^ mixed;
        hash = hash.wrapping_add(hash >> 11);
    }
    match *rest {
        [a, b, c] => {
            hash = hash.wrapping_add(le16(&[a, b]));
            hash ^= hash << 16;
            // The C function reads only this byte as a signed one.
            hash ^= widen::<SIGNED>(c) << 18;
            hash = hash.wrapping_add(hash >> 11);
        }
        [a, b] => {
            hash = hash.wrapping_add(le16(&[a, b]));
            hash ^= hash << 11;
            hash = hash.wrapping_add(hash >> 17);
        }
        [a] => {
            hash = hash.wrapping_add(u32::from(a));
            hash ^= hash << 10;
            hash = hash.wrapping_add(hash >> 1);
        }
        _ => {}
    }
    hash ^= hash << 3;
    hash = hash.wrapping_add(hash >> 5);
    hash ^= hash << 4;
    hash = hash.wrapping_add(hash >> 17);
    hash ^= hash << 25;
    hash.wrapping_add(hash >> 6)
}

#[inline]
pub(super) fn murmur(key: &[u8]) -> u32 {
    const MULTIPLIER: u32 = 0x5bd1_e995;
    // The C function also has a length of 32 bits. No key is that long.
    let length = key.len() as u32;
    let mut hash = 0xdead_beef_u32.wrapping_mul(length) ^ length;
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        let mut mixed = le32(word).wrapping_mul(MULTIPLIER);
        mixed ^= mixed >> 24;
        hash = hash.wrapping_mul(MULTIPLIER) ^ mixed.wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        let mut last = [0; 4];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(last)).wrapping_mul(MULTIPLIER);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

/// `key` must not be empty. The hash of an empty key is 0, which the caller returns.
#[inline]
pub(super) fn jenkins(key: &[u8]) -> u32 {
    let start = 0xdead_beef_u32
        .wrapping_add(key.len() as u32)
        .wrapping_add(13);
    let (mut a, mut b, mut c) = (start, start, start);
    let mut rest = key;
    // The last block is mixed in another way, even if it has 12 bytes.
    while rest.len() > 12 {
        a = a.wrapping_add(le32(rest));
        b = b.wrapping_add(le32(&rest[4..]));
        c = c.wrapping_add(le32(&rest[8..]));
        (a, b, c) = jenkins_mix(a, b, c);
        rest = &rest[12..];
    }
    let mut last = [0; 12];
    last[..rest.len()].copy_from_slice(rest);
    a = a.wrapping_add(le32(&last));
    b = b.wrapping_add(le32(&last[4..]));
    c = c.wrapping_add(le32(&last[8..]));
    jenkins_final(a, b, c)
}

#[inline(always)]
fn jenkins_mix(mut a: u32, mut b: u32, mut c: u32) -> (u32, u32, u32) {
    a = a.wrapping_sub(c) ^ c.rotate_left(4);
    c = c.wrapping_add(b);
    b = b.wrapping_sub(a) ^ a.rotate_left(6);
    a = a.wrapping_add(c);
    c = c.wrapping_sub(b) ^ b.rotate_left(8);
    b = b.wrapping_add(a);
    a = a.wrapping_sub(c) ^ c.rotate_left(16);
    c = c.wrapping_add(b);
    b = b.wrapping_sub(a) ^ a.rotate_left(19);
    a = a.wrapping_add(c);
    c = c.wrapping_sub(b) ^ b.rotate_left(4);
    b = b.wrapping_add(a);
    (a, b, c)
}

#[inline(always)]
fn jenkins_final(mut a: u32, mut b: u32, mut c: u32) -> u32 {
    c = (c ^ b).wrapping_sub(b.rotate_left(14));
    a = (a ^ c).wrapping_sub(c.rotate_left(11));
    b = (b ^ a).wrapping_sub(a.rotate_left(25));
    c = (c ^ b).wrapping_sub(b.rotate_left(16));
    a = (a ^ c).wrapping_sub(c.rotate_left(4));
    b = (b ^ a).wrapping_sub(a.rotate_left(14));
    (c ^ b).wrapping_sub(b.rotate_left(24))
}

const fn crc16_table() -> [u16; 256] {
    let mut table = [0; 256];
    let mut index = 0;
    while index < 256 {
        let mut crc = (index as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 == 0 {
                crc << 1
            } else {
                (crc << 1) ^ CRC16_POLYNOMIAL
            };
            bit += 1;
        }
        table[index] = crc;
        index += 1;
    }
    table
}
