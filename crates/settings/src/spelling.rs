//! Suggests the correct spelling of an unknown name.

/// Builds the "expected" part of an error about an unknown name: `one of a, b, c`, and a suggestion if a known name
/// is similar to `found`.
#[must_use]
pub fn one_of(found: &str, known: &[&str]) -> String {
    format!(
        "one of {}{}",
        known.join(", "),
        nearest(found, known.iter().copied())
    )
}

/// Returns `; did you mean NAME?` if a known name is similar to `found`, and an empty text otherwise.
pub(crate) fn nearest<'n>(found: &str, known: impl Iterator<Item = &'n str>) -> String {
    let plain = |name: &str| name.to_lowercase().replace('-', "_");
    let found = plain(&found.chars().take(64).collect::<String>());
    let nearest = known
        .map(|name| (strsim::levenshtein(&found, &plain(name)), name))
        .min();
    match nearest {
        Some((edits, name)) if edits <= 1 + name.len() / 4 => format!("; did you mean {name}?"),
        _ => String::new(),
    }
}
