//! Basic authentication, with plain passwords or the salted hashes of `jmx_exporter`.
//!
//! Slow hashes are computed one at a time on a blocking thread. Verified credentials are cached by their SHA-256
//! digest, so that later scrapes skip the slow hash.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::EagerHash;
use jmx_rules::config::{Algorithm, Password, User};
use parking_lot::Mutex;
use pbkdf2::pbkdf2_hmac;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha512};
use tokio::sync::Semaphore;

#[cfg(test)]
mod tests;

/// Maximum number of credentials remembered.
const VERIFIED_MAX: usize = 64;
/// Maximum number of hashes made at a time.
const HASHES_MAX: usize = 1;
/// Maximum number of running and queued password checks. Further requests are rejected.
const WAITING_MAX: usize = 8;

/// The result of checking a request's credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Right, or none are needed.
    Admitted,
    /// Wrong or missing.
    Refused,
    /// Too many password checks are pending.
    Busy,
}

/// All users.
#[derive(Debug)]
pub(crate) struct Auth {
    users: Arc<[User]>,
    verified: Mutex<Vec<[u8; 32]>>,
    hashes: Semaphore,
    waiting: Semaphore,
}

// === impl Auth ===

impl Auth {
    /// Without users, every request is admitted.
    #[must_use]
    pub(crate) fn new(users: Vec<User>) -> Self {
        Self {
            users: users.into(),
            verified: Mutex::default(),
            hashes: Semaphore::new(HASHES_MAX),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }

    /// Verifies the value of the `Authorization` header.
    pub(crate) async fn verify(&self, header: Option<&str>) -> Verdict {
        if self.users.is_empty() {
            return Verdict::Admitted;
        }
        let Some((name, password)) = header.and_then(credentials) else {
            return Verdict::Refused;
        };
        let digest: [u8; 32] = Sha256::digest(format!("{name}\0{password}")).into();
        if self.is_verified(&digest) {
            return Verdict::Admitted;
        }
        let Ok(_waiting) = self.waiting.try_acquire() else {
            return Verdict::Busy;
        };
        // Never closed.
        let Ok(_hashing) = self.hashes.acquire().await else {
            return Verdict::Busy;
        };
        let users = Arc::clone(&self.users);
        let right = tokio::task::spawn_blocking(move || admits(&users, &name, &password));
        if !right.await.unwrap_or(false) {
            return Verdict::Refused;
        }
        let mut verified = self.verified.lock();
        if verified.len() == VERIFIED_MAX {
            verified.remove(0);
        }
        verified.push(digest);
        Verdict::Admitted
    }

    fn is_verified(&self, digest: &[u8; 32]) -> bool {
        let verified = self.verified.lock();
        verified.iter().any(|known| same(known, digest))
    }
}

/// An unknown name costs as much as a known one.
fn admits(users: &[User], name: &str, password: &str) -> bool {
    let known = users
        .iter()
        .find(|user| same(user.name.as_bytes(), name.as_bytes()));
    let right = known
        .or(users.first())
        .is_some_and(|user| matches(&user.password, password));
    known.is_some() && right
}

fn matches(expected: &Password, password: &str) -> bool {
    let (algorithm, hash, salt, iterations) = match expected {
        Password::Plain(secret) => return secret.matches(password),
        Password::Hashed {
            algorithm,
            hash,
            salt,
            iterations,
        } => (algorithm, hash, salt, *iterations),
    };
    let actual = match algorithm {
        Algorithm::Sha1 => digest::<Sha1>(password, salt),
        Algorithm::Sha256 => digest::<Sha256>(password, salt),
        Algorithm::Sha512 => digest::<Sha512>(password, salt),
        Algorithm::Pbkdf2Sha1 => derive::<Sha1>(password, salt, iterations, hash.len()),
        Algorithm::Pbkdf2Sha256 => derive::<Sha256>(password, salt, iterations, hash.len()),
        Algorithm::Pbkdf2Sha512 => derive::<Sha512>(password, salt, iterations, hash.len()),
    };
    same(&actual, hash)
}

fn digest<D: Digest>(password: &str, salt: &str) -> Vec<u8> {
    D::digest(format!("{salt}:{password}")).to_vec()
}

fn derive<D: EagerHash>(password: &str, salt: &str, iterations: u32, length: usize) -> Vec<u8> {
    let mut key = vec![0; length];
    pbkdf2_hmac::<D>(password.as_bytes(), salt.as_bytes(), iterations, &mut key);
    key
}

fn credentials(header: &str) -> Option<(String, String)> {
    let (scheme, encoded) = header.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

/// Whether both are the same, in time that depends on their lengths alone.
fn same(left: &[u8], right: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(left, right).into()
}
