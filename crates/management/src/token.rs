//! The token of the admin interface, which programs send as a bearer token and browsers as a code in a cookie.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use ring::hmac;

use crate::health::lock;
use crate::secret::Secret;

/// The token of the admin interface, which is read again when its file changes.
#[derive(Debug)]
pub(crate) struct TokenFile {
    path: PathBuf,
    cached: Mutex<(Fingerprint, Secret)>,
}

/// A file's device, inode, size and modification time. They change when the file is rewritten, replaced or relinked.
type Fingerprint = (u64, u64, u64, i64, i64);

// === impl TokenFile ===

impl TokenFile {
    pub(crate) fn open(path: &Path) -> std::io::Result<Self> {
        let cached = Mutex::new((fingerprint(path)?, read(path)?));
        Ok(Self {
            path: path.to_owned(),
            cached,
        })
    }

    /// Whether `given` is the token. While the file cannot be read, no token is accepted.
    pub(crate) fn admits(&self, given: &str) -> bool {
        self.current().is_some_and(|token| token.matches(given))
    }

    /// Returns the code that a browser keeps in its cookie. It is an HMAC, so the token cannot be computed from it.
    pub(crate) fn code(&self) -> Option<String> {
        let token = self.current()?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, token.expose().as_bytes());
        let code = hmac::sign(&key, b"admin interface");
        Some(
            code.as_ref()
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
        )
    }

    /// Whether `given` is the cookie code of the current token.
    pub(crate) fn admits_code(&self, given: &str) -> bool {
        self.code()
            .is_some_and(|code| Secret::from(code).matches(given))
    }

    /// The token, read again if its file has changed.
    fn current(&self) -> Option<Secret> {
        let mut cached = lock(&self.cached);
        let on_disk = fingerprint(&self.path).ok()?;
        if on_disk != cached.0 {
            *cached = (on_disk, read(&self.path).ok()?);
        }
        Some(cached.1.clone())
    }
}

/// Reads the token from its file and trims whitespace, because HTTP also removes it around header values.
fn read(path: &Path) -> std::io::Result<Secret> {
    let file = Secret::read(path)?;
    let token = file.expose().trim();
    crate::secret::check_token(token)
        .map_err(|message| std::io::Error::new(std::io::ErrorKind::InvalidData, message))?;
    Ok(Secret::from(token.to_owned()))
}

fn fingerprint(path: &Path) -> std::io::Result<Fingerprint> {
    let meta = std::fs::metadata(path)?;
    Ok((
        meta.dev(),
        meta.ino(),
        meta.size(),
        meta.mtime(),
        meta.mtime_nsec(),
    ))
}
