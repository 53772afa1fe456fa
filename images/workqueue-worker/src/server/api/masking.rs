//! Hides the secrets of a pipeline from clients that run no commands. Placeholders stay, because clients read them.

use management::secret::{REDACTED, hide_in_words, redact_one};
use queue::pipeline::{Mode, Pipeline};

const PLACEHOLDERS: [&str; 8] = [
    "{in}",
    "{in_dir}",
    "{out}",
    "{out.}",
    "{out_dir}",
    "{id}",
    "{name}",
    "{name.}",
];

/// Returns whether anything was hidden.
pub(super) fn mask(pipeline: &mut Pipeline) -> bool {
    let original = pipeline.stages.clone();
    for run in pipeline.stages.iter_mut().flat_map(|stage| &mut stage.run) {
        run.command = (run.command.iter().enumerate())
            .map(|(at, word)| mask_word(&run.command[..at], word))
            .collect();
        for (name, value) in &mut run.env {
            // The value of a variable is a secret if that of a flag with its name would be.
            *value = mask_word(&[format!("--{name}")], value);
        }
        if let Mode::Http(url) = &mut run.mode {
            *url = mask_word(&[], url);
        }
    }
    pipeline.stages != original
}

/// Masks the word that follows the words `before` in a command.
fn mask_word(before: &[String], word: &str) -> String {
    let is_one_word = !word.contains(char::is_whitespace);
    let is_path = is_one_word && PLACEHOLDERS.iter().any(|it| word.starts_with(it));
    if is_path || placeholders(word).next() == Some(word) {
        return word.to_owned();
    }
    let without_query = match word.split_once('?') {
        Some((url, _)) if is_one_word && url.contains("://") => {
            let url = redact_one(word);
            url.split_once('?')
                .map_or(url.clone(), |(start, _)| format!("{start}?{REDACTED}"))
        }
        _ => word.to_owned(),
    };

    let before = before.iter().map(String::as_str);
    let start = hide_in_words(before.clone()).len() + usize::from(before.len() > 0);
    let line = hide_in_words(before.chain([without_query.as_str()]));
    let mut masked = line.get(start..).unwrap_or(REDACTED).to_owned();
    if !masked.contains(REDACTED) {
        // Only the spacing can differ.
        return word.to_owned();
    }
    for placeholder in placeholders(word) {
        if !masked.contains(placeholder) {
            masked = format!("{masked} {placeholder}");
        }
    }
    masked
}

fn placeholders(word: &str) -> impl Iterator<Item = &str> {
    word.match_indices('{')
        .filter_map(|(start, _)| word.get(start..=start + word[start..].find('}')?))
        .filter(|it| PLACEHOLDERS.contains(it) || it.starts_with("{meta."))
}
