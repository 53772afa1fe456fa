//! Users for HTTP basic authentication, with passwords in the formats of `jmx_exporter`.

use settings::Secret;

/// A user who may scrape the metrics endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub password: Password,
}

/// The expected password of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Password {
    Plain(Secret),
    Hashed {
        algorithm: Algorithm,
        /// The expected hash. PBKDF2 derives a key of this length.
        hash: Vec<u8>,
        salt: String,
        /// Iterations of PBKDF2.
        iterations: u32,
    },
}

/// How a password was hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// `SHA-1` of `salt:password`.
    Sha1,
    /// `SHA-256` of `salt:password`.
    Sha256,
    /// `SHA-512` of `salt:password`.
    Sha512,
    /// `PBKDF2WithHmacSHA1`.
    Pbkdf2Sha1,
    /// `PBKDF2WithHmacSHA256`.
    Pbkdf2Sha256,
    /// `PBKDF2WithHmacSHA512`.
    Pbkdf2Sha512,
}

// === impl Algorithm ===

impl Algorithm {
    /// Names of the supported algorithms, for error messages.
    pub const EXPECTED: &str = "SHA-1, SHA-256, SHA-512, PBKDF2WithHmacSHA1, \
                                PBKDF2WithHmacSHA256 or PBKDF2WithHmacSHA512";

    /// Parses the Java name of an algorithm.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "SHA-1" => Self::Sha1,
            "SHA-256" => Self::Sha256,
            "SHA-512" => Self::Sha512,
            "PBKDF2WithHmacSHA1" => Self::Pbkdf2Sha1,
            "PBKDF2WithHmacSHA256" => Self::Pbkdf2Sha256,
            "PBKDF2WithHmacSHA512" => Self::Pbkdf2Sha512,
            _ => return None,
        })
    }

    /// The default number of iterations in `jmx_exporter`.
    pub(super) fn iterations(self) -> u32 {
        match self {
            Self::Pbkdf2Sha1 => 1_300_000,
            Self::Pbkdf2Sha256 => 600_000,
            Self::Pbkdf2Sha512 => 210_000,
            Self::Sha1 | Self::Sha256 | Self::Sha512 => 1,
        }
    }

    pub(super) fn is_pbkdf2(self) -> bool {
        !matches!(self, Self::Sha1 | Self::Sha256 | Self::Sha512)
    }
}

// === impl Password ===

impl Password {
    /// Parses a hash in hexadecimal digits, with or without colons. `None` if it is invalid or longer than 1 KiB.
    #[must_use]
    pub fn hashed(
        algorithm: Algorithm,
        hash: &str,
        salt: &str,
        iterations: Option<u32>,
    ) -> Option<Self> {
        Some(Self::Hashed {
            algorithm,
            hash: hex(hash).filter(|bytes| bytes.len() <= 1024)?,
            salt: salt.to_owned(),
            iterations: iterations.unwrap_or(algorithm.iterations()),
        })
    }
}

/// Decodes hexadecimal digits, and ignores colons between them.
pub(super) fn hex(text: &str) -> Option<Vec<u8>> {
    let bytes = hex::decode(text.replace(':', "")).ok()?;
    (!bytes.is_empty()).then_some(bytes)
}
