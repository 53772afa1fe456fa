//! Explains why a text is not valid YAML, with hints about common mistakes in typed or pasted text.

use crate::look_alike;
use crate::secret::may_have_secret;

/// YAML does not read a value as text if it begins with one of these: they mark a directive or an alias, or are
/// reserved.
const SIGNS: [char; 4] = ['%', '@', '`', '*'];

/// Explains an error that the parser has reported for `line`. Looks for common mistakes that are hard to see, and
/// returns the parser's own message if there is none.
pub(super) fn explain(text: &str, line: usize, parser_message: &str) -> String {
    // The parser may notice the mistake only in the next line.
    let first = line.saturating_sub(1).max(1);
    let lines: Vec<&str> = text
        .lines()
        .skip(first - 1)
        .take(line + 1 - first)
        .collect();

    if lines.iter().any(|line| line.starts_with("```")) {
        return "a line with ``` is part of Markdown; remove the line".to_owned();
    }
    if lines.iter().any(|line| line.contains('\0')) {
        return "a part of the file is in UTF-16, which PowerShell's >> adds to other texts; save the whole \
                file as UTF-8"
            .to_owned();
    }
    for (number, line) in (first..).zip(&lines) {
        if let Some((column, character)) = look_alike::in_yaml(line) {
            return format!("line {number}, column {column} has {character}");
        }
    }

    // Invalid YAML does not show to which key a value belongs, so any earlier line can make the value a secret.
    let is_secret = text.lines().take(line).any(may_have_secret);
    // A correct line may also have such a word, so only the line of the error is searched.
    let line = lines.last().copied().unwrap_or_default();
    if let Some((column, word)) = word_without_quotes(line) {
        if is_secret {
            return format!("the value at column {column} needs quotes");
        }
        return format!("{word} needs quotes: \"{word}\"");
    }
    for (number, line) in (first..).zip(&lines) {
        if let Some(hint) = assignment(line) {
            if is_secret {
                return format!("line {number} needs `: ` instead of `=`");
            }
            return hint;
        }
    }
    for (number, line) in (first..).zip(&lines) {
        if let Some((name, value)) = setting_without_space(line) {
            let hint = format!("line {number} needs a space after the colon");
            if is_secret {
                return hint;
            }
            return format!("{hint}: write `{name}: {value}`");
        }
    }
    parser_message.to_owned()
}

/// Returns the number of the first line after `line` whose content is indented with a tab, or else `line`.
pub(super) fn next_line_with_tab(text: &str, line: usize) -> usize {
    let has_tab = |text: &str| {
        let content = text.trim_start();
        let has_content = !content.is_empty() && !content.starts_with('#');
        has_content && text.trim_start_matches(' ').starts_with('\t')
    };
    let lines_between = text.lines().skip(line).position(has_tab);
    lines_between.map_or(line, |count| line + count + 1)
}

/// Returns the name of the format if the text is RTF or HTML. Editors and browsers may save YAML in these formats.
pub(super) fn other_format(text: &str) -> Option<&'static str> {
    let start: String = text.trim_start().chars().take(16).collect();
    let start = start.to_ascii_lowercase();
    if start.starts_with("{\\rtf") {
        return Some("rich text (RTF)");
    }
    let is_page = start.starts_with("<!doctype") || start.starts_with("<html");
    is_page.then_some("a web page (HTML)")
}

/// The first value without quotes that YAML does not read as text, such as `{out.}.jpg` or `*.png`, with its column.
fn word_without_quotes(line: &str) -> Option<(usize, &str)> {
    let mut quote = None;
    let mut may_begin = true;
    for (index, character) in line.char_indices() {
        if quote.is_some() {
            if quote == Some(character) {
                quote = None;
            }
            continue;
        }
        if may_begin && !character.is_whitespace() {
            if character == '"' || character == '\'' {
                quote = Some(character);
            }
            let rest = &line[index..];
            let end = rest.find(|c: char| c.is_whitespace() || c == ',' || c == ']');
            let word = &rest[..end.unwrap_or(rest.len())];
            if needs_quotes(word) {
                return Some((line[..index].chars().count() + 1, word));
            }
        }
        may_begin = match character {
            '[' | ',' | ':' | '-' => true,
            _ => may_begin && character.is_whitespace(),
        };
    }
    None
}

fn needs_quotes(word: &str) -> bool {
    let text_follows = word.rfind('}').is_some_and(|end| end + 1 < word.len());
    let is_mapping_with_text =
        word.starts_with('{') && text_follows && !word.contains(['"', '\'', ':']);
    is_mapping_with_text || (word.starts_with(SIGNS) && word.len() > 1)
}

/// Name and value of a line such as `listen:8080`, which YAML reads as one text.
fn setting_without_space(line: &str) -> Option<(&str, &str)> {
    let line = line.trim();
    let line = line.strip_prefix("- ").unwrap_or(line);
    let (name, value) = line.split_once(':')?;
    let is_value = !value.is_empty() && !value.starts_with([' ', '\t', '/', ':']);
    (is_name(name) && is_value).then_some((name, value))
}

fn is_name(text: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    !text.is_empty() && text.chars().all(is_part)
}

/// Suggests the YAML form of a line such as `jobs = 4`, which is a setting in TOML or INI.
fn assignment(line: &str) -> Option<String> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim();
    let value = value.trim();
    (is_name(name) && !value.is_empty())
        .then(|| format!("write `{name}: {value}` instead of `{}`", line.trim()))
}
