//! The twelve hash functions of nutcracker. Each calculates a number of 32 bits from a key.
//!
//! Some of them read keys as the type `char` of C, which is signed on x86 and unsigned on ARM. So nutcracker has other
//! hashes on ARM for keys with bytes above 0x7f. [`KeyBytes`] chooses one of the two, regardless of the CPU that
//! the proxy runs on.

mod functions;

use std::fmt;

pub(crate) use functions::CRC16_TABLE;
pub use functions::crc16;
pub(super) use functions::md5_points;
use functions::{
    FNV_32_BASIS, FNV_32_PRIME, FNV_64_BASIS_LOW, FNV_64_PRIME_LOW, fnv1, fnv1a, hsieh, jenkins,
    murmur, one_at_a_time,
};

/// A hash function. Each comment begins with the name in configuration files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Hash {
    /// `one_at_a_time`: one-at-a-time by Bob Jenkins.
    OneAtATime,
    /// `md5`: the first four bytes of the digest, little-endian.
    Md5,
    /// `crc16`: the CRC-16 of XMODEM, but the result has up to 32 bits, because nutcracker does not cut it.
    Crc16,
    /// `crc32`: 15 bits of the IEEE CRC-32. With `ketama`, such small hashes are all on one or two servers.
    Crc32,
    /// `crc32a`: the IEEE CRC-32 itself.
    Crc32a,
    /// `fnv1_64`: the low 32 bits of the 64-bit FNV-1.
    Fnv1_64,
    /// `fnv1a_64`: the default. Uses the constants of the 64-bit FNV-1a, but calculates with 32 bits.
    Fnv1a64,
    /// `fnv1_32`: FNV-1.
    Fnv1_32,
    /// `fnv1a_32`: FNV-1a.
    Fnv1a32,
    /// `hsieh`: SuperFastHash by Paul Hsieh, with the seed 0.
    Hsieh,
    /// `murmur`: MurmurHash2. The seed is calculated from the length of the key.
    Murmur,
    /// `jenkins`: `hashlittle` of lookup3, with the seed 13.
    Jenkins,
}

/// How hash functions read bytes above 0x7f.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyBytes {
    /// Bytes from 128 on count as negative numbers, as in nutcracker on x86. This is the default on all CPUs.
    #[default]
    Signed,
    /// Bytes from 128 on count as positive numbers, as in nutcracker on ARM.
    Unsigned,
}

// === impl Hash ===

impl Hash {
    /// All functions, in the order of the enum.
    pub const ALL: [Hash; 12] = [
        Hash::OneAtATime,
        Hash::Md5,
        Hash::Crc16,
        Hash::Crc32,
        Hash::Crc32a,
        Hash::Fnv1_64,
        Hash::Fnv1a64,
        Hash::Fnv1_32,
        Hash::Fnv1a32,
        Hash::Hsieh,
        Hash::Murmur,
        Hash::Jenkins,
    ];

    /// The names of [`Hash::ALL`], in the same order.
    pub const NAMES: [&'static str; 12] = [
        "one_at_a_time",
        "md5",
        "crc16",
        "crc32",
        "crc32a",
        "fnv1_64",
        "fnv1a_64",
        "fnv1_32",
        "fnv1a_32",
        "hsieh",
        "murmur",
        "jenkins",
    ];

    /// The hash of a key. An empty key has the hash 0 with all functions.
    #[inline]
    pub fn of(self, key: &[u8], bytes: KeyBytes) -> u32 {
        if key.is_empty() {
            return 0;
        }
        match bytes {
            KeyBytes::Signed => self.of_widened::<true>(key),
            KeyBytes::Unsigned => self.of_widened::<false>(key),
        }
    }

    #[inline]
    fn of_widened<const SIGNED: bool>(self, key: &[u8]) -> u32 {
        match self {
            Hash::OneAtATime => one_at_a_time::<SIGNED>(key),
            Hash::Md5 => md5_points(key)[0],
            Hash::Crc16 => crc16(key),
            Hash::Crc32 => (crc32fast::hash(key) >> 16) & 0x7fff,
            Hash::Crc32a => crc32fast::hash(key),
            // The low 32 bits of the result do not depend on the high ones, so 32 bits are enough.
            Hash::Fnv1_64 => fnv1::<SIGNED>(key, FNV_64_BASIS_LOW, FNV_64_PRIME_LOW),
            Hash::Fnv1a64 => fnv1a::<SIGNED>(key, FNV_64_BASIS_LOW, FNV_64_PRIME_LOW),
            Hash::Fnv1_32 => fnv1::<SIGNED>(key, FNV_32_BASIS, FNV_32_PRIME),
            Hash::Fnv1a32 => fnv1a::<SIGNED>(key, FNV_32_BASIS, FNV_32_PRIME),
            Hash::Hsieh => hsieh::<SIGNED>(key),
            Hash::Murmur => murmur(key),
            Hash::Jenkins => jenkins(key),
        }
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMES[*self as usize])
    }
}

// === impl KeyBytes ===

impl KeyBytes {
    /// All variants, in the order of the enum.
    pub const ALL: [KeyBytes; 2] = [KeyBytes::Signed, KeyBytes::Unsigned];

    /// The names of [`KeyBytes::ALL`] in configuration files.
    pub const NAMES: [&'static str; 2] = ["signed", "unsigned"];
}

impl fmt::Display for KeyBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMES[*self as usize])
    }
}
