//! Checks whether a log file matches its saved content, even if the rules have changed since.
//!
//! The rules of an earlier version or configuration are unknown. But all rules replace parts of lines by their
//! name in brackets and leave everything else unchanged.

use std::sync::LazyLock;

use memchr::memmem;
use regex::bytes::Regex;

use crate::encoding::Encoding;
use crate::split;

/// The name of a rule in brackets, with the quotes that a number in JSON gets.
static MARK: LazyLock<Regex> = LazyLock::new(|| {
    let quote = r#"(?:""|\\*"|%22|&quot;|\\+x22|\\+u0022)?"#;
    let pattern = format!(r"(?-u){quote}\[[A-Za-z_][A-Za-z0-9_.-]*\]{quote}");
    Regex::new(&pattern).expect("a constant pattern, which the tests use")
});

/// Compares the lines of a file with saved ones, one after the other.
#[derive(Debug, Default)]
pub struct Comparison {
    /// Whether an earlier saved line was redacted.
    is_redacted: bool,
}

impl Comparison {
    /// Whether `saved` can be the result of redacting `line` with some set of rules.
    pub fn may_be_same(&mut self, line: &[u8], saved: &[u8]) -> bool {
        if line == saved {
            return true;
        }
        let may_be_same = is_made_from(line, saved) || self.is_redacted && is_rest(line, saved);
        self.is_redacted |= may_be_same;
        may_be_same
    }
}

/// Whether `line` differs from `saved` only where `saved` has the name of a rule in brackets.
fn is_made_from(line: &[u8], saved: &[u8]) -> bool {
    if let Some(encoding) = Encoding::of_line(line) {
        return is_made_from(&encoding.decode(line).text, &encoding.decode(saved).text);
    }
    has_in_order(line, MARK.split(saved))
}

/// Whether `saved` equals `line` without the rest of a secret at its beginning. This happens when the container
/// runtime splits a line within a secret: the name of the rule is then in the previous part.
fn is_rest(line: &[u8], saved: &[u8]) -> bool {
    let Some(text_at) = split::text_start(line).filter(|at| saved.get(..*at) == line.get(..*at))
    else {
        return false;
    };
    let rest = MARK.split(&saved[text_at..]);
    has_in_order(&line[text_at..], std::iter::once(&b""[..]).chain(rest))
}

/// Whether a text begins with the first part, ends with the last one, and has the others in between.
fn has_in_order<'p>(text: &[u8], parts: impl Iterator<Item = &'p [u8]>) -> bool {
    let parts: Vec<&[u8]> = parts.collect();
    let [first, middle @ .., last] = &parts[..] else {
        return parts.first().is_some_and(|part| *part == text);
    };
    let Some(mut rest) = text
        .strip_prefix(*first)
        .and_then(|rest| rest.strip_suffix(*last))
    else {
        return false;
    };

    for part in middle {
        let Some(at) = memmem::find(rest, part) else {
            return false;
        };
        rest = &rest[at + part.len()..];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn may_be_saved_as(original: &[u8], saved: &[u8]) -> bool {
        let mut comparison = Comparison::default();
        let lines = original.split(|byte| *byte == b'\n');
        let saved_lines = saved.split(|byte| *byte == b'\n');
        lines.clone().count() == saved_lines.clone().count()
            && lines
                .zip(saved_lines)
                .all(|(line, saved)| comparison.may_be_same(line, saved))
    }

    #[test]
    fn only_replaced_parts_may_differ() {
        let original = b"from eve with password=hunter2 and {\"pin\":1234}\n[info] done\n";
        for saved in [
            &original[..],
            b"from eve with password=[token] and {\"pin\":1234}\n[info] done\n",
            b"from eve with [token] and {\"pin\":\"[token]\"}\n[info] done\n",
            b"from [name] with password=hunter2 and {[pin]}\n[info] done\n",
        ] {
            assert!(
                may_be_saved_as(original, saved),
                "{}",
                String::from_utf8_lossy(saved)
            );
        }
        for saved in [
            &b"from bob with password=[token] and {\"pin\":1234}\n[info] done\n"[..],
            b"from eve with password=[token] and {\"pin\":1234}\n[info] done\nmore\n",
            b"from eve with password=[token] and {\"pin\":1234}\n",
            b"",
        ] {
            assert!(
                !may_be_saved_as(original, saved),
                "{}",
                String::from_utf8_lossy(saved)
            );
        }
    }
}
