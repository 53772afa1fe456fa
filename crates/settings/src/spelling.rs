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
    let nearest = known.map(|name| (edits(&found, &plain(name)), name)).min();
    match nearest {
        Some((edits, name)) if edits <= 1 + name.len() / 4 => format!("; did you mean {name}?"),
        _ => String::new(),
    }
}

/// Computes the edit distance (Levenshtein) of two names with the Wagner-Fischer algorithm, one row at a time.
fn edits(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, l) in left.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, r) in right.iter().enumerate() {
            let substitute = diagonal + usize::from(l != *r);
            diagonal = row[j + 1];
            row[j + 1] = substitute.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[right.len()]
}
