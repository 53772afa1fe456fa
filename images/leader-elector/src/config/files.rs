//! Reads secrets, and checks files with certificates.

use std::path::Path;

use anyhow::{anyhow, bail};
use management::{ConfigError, Secret, WatchedFile, read_text};

use super::{Flags, SECRET_BYTES_MIN};

/// Maximum size of a file.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Reads a secret that follows the changes of its file.
pub(super) fn watched_secret(
    flags: &Flags<'_>,
    flag: &str,
    path: &Path,
) -> Result<WatchedFile<Secret>, ConfigError> {
    WatchedFile::open(path, read_secret).map_err(|error| flags.error(flag, error.to_string()))
}

/// Space around the secret is ignored, because editors add line breaks.
fn read_secret(path: &Path) -> anyhow::Result<Secret> {
    let text = read(path)?;
    let text = text.trim();
    if text.len() < SECRET_BYTES_MIN {
        bail!(
            "the secret in {} has {} bytes, expected at least {SECRET_BYTES_MIN}",
            path.display(),
            text.len()
        );
    }
    Ok(Secret::from(text.to_owned()))
}

/// Checks that a file can be read and looks like a certificate or a key.
pub(super) fn pem(flags: &Flags<'_>, flag: &str, path: &Path) -> Result<(), ConfigError> {
    let text = read(path).map_err(|error| flags.error(flag, error.to_string()))?;
    if text.contains("-----BEGIN ") {
        return Ok(());
    }
    let message = format!("{} has no certificate or key in PEM format", path.display());
    Err(flags.error(flag, message))
}

fn read(path: &Path) -> anyhow::Result<String> {
    read_text(path, FILE_BYTES_MAX)
        .map_err(|error| anyhow!("reading {} failed: {error}", path.display()))
}
