//! Keeps a state that an empty or much smaller one is about to replace. The new state may be right, but it is also
//! the result of a hook that fails silently.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use settings::Image;

use super::{SavedState, file, open_regular};

/// A state has shrunk if its predecessor is more than this many times as large.
const SHRINK_FACTOR: u64 = 10;

/// Gives the file at `path` a second name if its successor, with `new_bytes` of content, is empty or has shrunk.
pub(super) fn keep_if_shrunk(
    path: &Path,
    image: &Image,
    state: &dyn SavedState,
    new_bytes: u64,
) -> Result<()> {
    let (extension, change) = match new_bytes {
        0 => ("state.before-empty", "is empty"),
        _ if state.can_fail_silently() => ("state.before-shrink", "has shrunk to under a tenth"),
        _ => return Ok(()),
    };
    let threshold = new_bytes.saturating_mul(SHRINK_FACTOR);
    if size(path) <= threshold {
        return Ok(());
    }
    let previous_bytes = content_bytes(path, image).unwrap_or(0);
    if previous_bytes <= threshold {
        return Ok(());
    }

    let copy = path.with_extension(extension);
    keep(path, &copy)
        .with_context(|| format!("keeping the previous state as {} failed", copy.display()))?;
    tracing::warn!(
        target: "management",
        copy = copy.display().to_string(),
        bytes = new_bytes,
        previous_bytes,
        "the new state {change}, so the previous state is kept as a copy"
    );
    Ok(())
}

/// Returns `None` if the file is damaged, or has no state of this image.
fn content_bytes(path: &Path, image: &Image) -> Option<u64> {
    let report = file::verify(&mut open_regular(path).ok()?, image, u32::MAX).ok()?;
    Some(report.content_bytes)
}

/// Needs no disk space. A link is tried first, because a crash after a rename would leave no file at `path`.
fn keep(path: &Path, copy: &Path) -> io::Result<()> {
    if size(copy) > size(path) {
        fs::rename(copy, numbered_name(copy))?;
    } else if copy.exists() {
        fs::remove_file(copy)?;
    }
    fs::hard_link(path, copy).or_else(|_| fs::rename(path, copy))
}

/// The first name with a number that `copy` can take without replacing a larger file.
fn numbered_name(copy: &Path) -> PathBuf {
    let mut number = 2;
    loop {
        let name = copy.with_added_extension(number.to_string());
        if size(&name) <= size(copy) {
            return name;
        }
        number += 1;
    }
}

/// A missing file has the size 0.
fn size(path: &Path) -> u64 {
    path.metadata().map_or(0, |it| it.len())
}
