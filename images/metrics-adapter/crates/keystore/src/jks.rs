//! The key store of Java's own, type `JKS`.
//!
//! All numbers big-endian: magic `feedfeed`, version 1 or 2, a count, and entries: a tag (1 key, 2
//! trusted certificate), the alias as a short string, milliseconds since 1970, and what the tag
//! says. A certificate has its type before it in version 2. At the end the SHA-1 of the password
//! (UTF-16), a constant text and everything before. A key is PKCS#8, XORed with a stream of SHA-1
//! over password and previous block, which begins with 20 random bytes; a SHA-1 of password and
//! plain key ends it. That protects little: the JDK writes PKCS#12 since version 9.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};

use super::{Contents, ENTRIES_MAX, KeyEntry, ParseError};

#[cfg(test)]
pub(crate) mod tests;

const DIGEST_BYTES: usize = 20;
/// Mixed into the digest of the file.
const WHITENER: &[u8] = b"Mighty Aphrodite";
/// 1.3.6.1.4.1.42.2.17.1.1, the protection of keys that is described above.
const PROTECTION: &[u8] = &[0x2b, 0x06, 0x01, 0x04, 0x01, 0x2a, 0x02, 0x11, 0x01, 0x01];
/// Longest chain of a key.
const CHAIN_MAX: usize = 100;

/// Reads keys and trusted certificates. Without a password, keys are left out and the checksum is not verified.
pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Contents, ParseError> {
    let body = bytes.len().checked_sub(DIGEST_BYTES).ok_or_else(short)?;
    let (body, digest) = bytes.split_at(body);
    let password = password.map(utf16);
    if let Some(password) = &password
        && sha1(&[password, WHITENER, body]) != *digest
    {
        return Err(ParseError::Password);
    }
    let mut reader = Reader(body);
    reader.take(4)?;
    let version = reader.number(4)?;
    if !(1..=2).contains(&version) {
        return Err(ParseError::Unsupported(format!(
            "a key store of type JKS, version {version}"
        )));
    }
    let count = reader.number(4)?;
    if count > ENTRIES_MAX {
        return Err(ParseError::Format(format!(
            "the key store has more than {ENTRIES_MAX} entries"
        )));
    }
    let mut contents = Contents::default();
    for _ in 0..count {
        let tag = reader.number(4)?;
        let alias = String::from_utf8_lossy(reader.counted(2)?).into_owned();
        reader.take(8)?;
        match tag {
            1 => {
                let protected = reader.counted(4)?;
                let chain = reader.chain(version)?;
                if let Some(password) = &password {
                    let key = unprotect(protected, password)?;
                    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key));
                    contents.keys.push(KeyEntry { alias, chain, key });
                }
            }
            2 => contents.trusted.push(reader.certificate(version)?),
            tag => {
                return Err(ParseError::Format(format!(
                    "the key store has an entry of the unknown kind {tag}"
                )));
            }
        }
    }
    Ok(contents)
}

/// The PKCS#8 key in an `EncryptedPrivateKeyInfo`.
fn unprotect(info: &[u8], password: &[u8]) -> Result<Vec<u8>, ParseError> {
    let mut info = Reader(Reader(info).der(0x30)?);
    let algorithm = Reader(info.der(0x30)?).der(0x06)?;
    if algorithm != PROTECTION {
        return Err(ParseError::Unsupported("the encryption of the key".into()));
    }
    let protected = info.der(0x04)?;
    let end = protected
        .len()
        .checked_sub(DIGEST_BYTES)
        .filter(|end| *end >= DIGEST_BYTES);
    let (protected, check) = protected.split_at(end.ok_or_else(short)?);
    let (salt, cipher) = protected.split_at(DIGEST_BYTES);
    let mut block = salt.to_vec();
    let mut key = Vec::with_capacity(cipher.len());
    for chunk in cipher.chunks(DIGEST_BYTES) {
        block = sha1(&[password, &block]).to_vec();
        key.extend(chunk.iter().zip(&block).map(|(byte, mask)| byte ^ mask));
    }
    if sha1(&[password, &key]) != *check {
        return Err(ParseError::Password);
    }
    Ok(key)
}

/// The SHA-1 of the concatenated parts.
fn sha1(parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    let mut hasher = Sha1::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize().into()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn short() -> ParseError {
    ParseError::Format("the key store ends too early".into())
}

/// The bytes that were not read yet.
struct Reader<'a>(&'a [u8]);

// === impl Reader ===

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], ParseError> {
        let (taken, left) = self.0.split_at_checked(count).ok_or_else(short)?;
        self.0 = left;
        Ok(taken)
    }

    /// Reads a big-endian number of up to four bytes.
    fn number(&mut self, bytes: usize) -> Result<usize, ParseError> {
        Ok(self
            .take(bytes)?
            .iter()
            .fold(0, |value, byte| value << 8 | usize::from(*byte)))
    }

    /// Reads bytes that are preceded by their number, which takes `length_bytes`.
    fn counted(&mut self, length_bytes: usize) -> Result<&'a [u8], ParseError> {
        let count = self.number(length_bytes)?;
        self.take(count)
    }

    fn certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, ParseError> {
        if version == 2 {
            let kind = self.counted(2)?;
            if kind != b"X.509" {
                let kind = String::from_utf8_lossy(kind).into_owned();
                return Err(ParseError::Unsupported(format!(
                    "a certificate of type {kind:?}"
                )));
            }
        }
        Ok(CertificateDer::from(self.counted(4)?.to_vec()))
    }

    fn chain(&mut self, version: usize) -> Result<Vec<CertificateDer<'static>>, ParseError> {
        let count = self.number(4)?;
        if count > CHAIN_MAX {
            return Err(ParseError::Format(format!(
                "a key has more than {CHAIN_MAX} certificates"
            )));
        }
        (0..count).map(|_| self.certificate(version)).collect()
    }

    /// The content of a DER element of this tag.
    fn der(&mut self, tag: u8) -> Result<&'a [u8], ParseError> {
        let head = self.take(2)?;
        if head[0] != tag {
            return Err(ParseError::Format(
                "the key is damaged (not an EncryptedPrivateKeyInfo)".into(),
            ));
        }
        let count = match head[1] {
            short @ ..=0x7f => usize::from(short),
            long @ 0x81..=0x84 => self.number(usize::from(long & 0x7f))?,
            _ => {
                return Err(ParseError::Format(
                    "the key is damaged (wrong length in DER)".into(),
                ));
            }
        };
        self.take(count)
    }
}
