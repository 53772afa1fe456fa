//! Checks whether a log file has the lines of an object, whichever rules of `redact` made the object.

use std::io::{self, BufRead, BufReader, Read};

use redaction::Comparison;

use crate::disk::{File, FileReader, Source};
use crate::fingerprint::Fingerprint;
use crate::generation::Compression;
use crate::object::{Content, Encoder, Label};
use crate::store::{Failure, Listed, Reader};

/// Maximum length of the result of [`first_saved_bytes`].
const FIRST_BYTES_MAX: u64 = 256;

/// How much of the saved lines a file must have.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    Whole,
    Beginning,
}

/// Reads the range of a file that an object covers. Returns `None` if the file has other lines there.
///
/// # Errors
/// The store does not respond.
pub async fn same_content<F: File>(
    store: &impl Reader,
    encoder: &mut Encoder<'_>,
    file: &Source<F>,
    (object, label): (&Listed, &Label),
    before: Option<Fingerprint>,
) -> Result<Option<Content>, Failure> {
    let Some(content) = encoder.like(file, label, before) else {
        return Ok(None);
    };
    if content.sha256 == label.sha256 {
        return Ok(Some(content));
    }

    let has_same_rules = label.redaction == encoder.redaction.fingerprint();
    if has_same_rules || label.redaction.is_none() {
        return Ok(None);
    }

    // Other rules have redacted these lines, so the digests cannot be compared. The lines are compared instead.
    let Some(compressed) = store.read(&object.key).await? else {
        return Ok(None);
    };
    let at = label.start;
    let part = FileReader { file, at }.take(label.end.saturating_sub(at));
    let is_same = Compression::of_key(&object.key)
        .and_then(|compression| compression.decompress(&compressed[..]).ok())
        .is_some_and(|saved| has_same_lines(part, saved, Extent::Whole).unwrap_or(false));
    Ok(is_same.then_some(content))
}

/// Returns the size of a file that ends within an object and has its first lines. `copytruncate` makes such a copy if
/// lines are written between the copying and the truncation.
pub(super) async fn end_within<F: File>(
    store: &impl Reader,
    file: &Source<F>,
    (object, label): (&Listed, &Label),
) -> Result<Option<u64>, Failure> {
    let part = || {
        FileReader {
            file,
            at: label.start,
        }
        .take(label.end.saturating_sub(label.start))
    };
    let length = io::copy(&mut part(), &mut io::sink()).unwrap_or_default();
    let end = label.start + length;
    if length == 0 || end == label.end {
        return Ok(None);
    }
    let Some(compressed) = store.read(&object.key).await? else {
        return Ok(None);
    };
    let is_same = Compression::of_key(&object.key)
        .and_then(|compression| compression.decompress(&compressed[..]).ok())
        .is_some_and(|saved| {
            has_same_lines(part().take(length), saved, Extent::Beginning).unwrap_or(false)
        });
    Ok(is_same.then_some(end))
}

/// Reads the first bytes of an object, as far as redaction cannot have changed them.
pub(super) async fn first_saved_bytes(
    store: &impl Reader,
    (object, label): (&Listed, &Label),
) -> Result<Vec<u8>, Failure> {
    let compressed = store.read(&object.key).await?.unwrap_or_default();
    let mut bytes = Vec::new();
    if let Some(Ok(text)) =
        Compression::of_key(&object.key).map(|it| it.decompress(&compressed[..]))
    {
        // The complete comparison notices a damaged object.
        let _ = text.take(FIRST_BYTES_MAX).read_to_end(&mut bytes);
    }
    if label.redaction.is_some() {
        // The name of a rule is written in brackets, which may be quoted.
        let bracket = memchr::memchr(b'[', &bytes).unwrap_or(bytes.len());
        let unchanged = bytes[..bracket].iter().rposition(u8::is_ascii_alphanumeric);
        bytes.truncate(unchanged.unwrap_or_default());
    }
    Ok(bytes)
}

/// Whether the original lines differ from the saved ones only where redaction has put the name of a rule.
fn has_same_lines(original: impl Read, saved: impl Read, extent: Extent) -> io::Result<bool> {
    let mut original = BufReader::new(original);
    let mut saved = BufReader::new(saved);
    let mut comparison = Comparison::default();
    let mut line = Vec::new();
    let mut saved_line = Vec::new();
    loop {
        line.clear();
        saved_line.clear();
        original.read_until(b'\n', &mut line)?;
        saved.read_until(b'\n', &mut saved_line)?;
        if line.is_empty() || saved_line.is_empty() {
            return Ok(line.is_empty() && (extent == Extent::Beginning || saved_line.is_empty()));
        }
        if !comparison.may_be_same(&line, &saved_line) {
            return Ok(false);
        }
    }
}
