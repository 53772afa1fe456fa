//! Finds characters that are invisible or look like other characters.
//!
//! Text that was copied from a web page, a chat or a word processor often has them. Without a hint, the
//! error about such a text looks wrong to the reader.

/// How an unusual character looks to a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Appearance {
    /// A space of another kind, such as a non-breaking one.
    Space(&'static str),
    /// A character that is not displayed, with its name.
    Invisible(&'static str),
    /// A quotation mark that a word processor has made of `"` or `'`.
    Quote(char),
    /// A dash that a word processor has made of `-`.
    Dash,
    /// A wide character of an East Asian keyboard.
    Wide(char),
    /// A letter of another alphabet that looks like a Latin one.
    Letter(&'static str, char),
}

use Appearance::{Dash, Invisible, Letter, Quote, Space, Wide};

/// Letters of another alphabet, and the Latin letters that they look like, in the same order.
const CYRILLIC: (&str, &str) = (
    "авекмнорстхуіјѕԁһԛԝАВЕКМНОРСТХУІЈЅԌԚԜ",
    "abekmhopctxyijsdhqwABEKMHOPCTXYIJSGQW",
);
const GREEK: (&str, &str) = ("οανιΑΒΕΖΗΙΚΜΝΟΡΤΥΧ", "oaviABEZHIKMNOPTYX");

/// Finds the first character that YAML reads as text, although it looks like punctuation or a space, or is invisible.
/// Returns its column, counted from 1, and a description.
///
/// Text in quotes and comments may have any character.
pub(crate) fn in_yaml(line: &str) -> Option<(usize, String)> {
    let mut quote = None;
    let mut previous = ' ';
    for (index, character) in line.chars().enumerate() {
        let starts_word = !previous.is_alphanumeric();
        previous = character;
        match (quote, character) {
            (Some(open), _) if open == character => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') if starts_word => quote = Some(character),
            (None, '#') if starts_word => return None,
            (None, _) => {
                let found = appearance(character);
                let is_cause = match found {
                    Some(Space(_) | Invisible(_) | Wide(_)) => true,
                    Some(Quote(_)) => starts_word,
                    Some(Dash | Letter(..)) | None => false,
                };
                if is_cause && let Some(found) = found {
                    return Some((index + 1, describe(character, found)));
                }
            }
        }
    }
    None
}

/// Finds the first character that is invisible or only looks like a space. Returns its index among the characters,
/// and a description.
pub(crate) fn hidden(text: &str) -> Option<(usize, String)> {
    find(text, |found| matches!(found, Space(_) | Invisible(_)))
}

/// Finds the first character of any kind that may explain why a text was not recognized. Returns its index among the
/// characters, and a description.
pub(crate) fn any(text: &str) -> Option<(usize, String)> {
    // A Cyrillic or Greek letter is suspicious only among Latin letters.
    let has_latin = text.chars().any(|c| c.is_ascii_alphabetic());
    find(text, |found| !matches!(found, Letter(..)) || has_latin)
}

/// Finds a character in an argument or a path that a word processor has probably put there: a typographic quotation
/// mark or dash at the beginning, or a hidden character anywhere. Returns its index among the characters, and a
/// description.
pub(crate) fn in_argument(text: &str) -> Option<(usize, String)> {
    let first = text.chars().next()?;
    let second = text.chars().nth(1);
    let was_changed = match appearance(first) {
        Some(Quote(_)) => true,
        // A lone dash is punctuation.
        Some(Dash) => second.is_some_and(|c| c.is_ascii_alphanumeric() || c == '-'),
        _ => false,
    };
    match appearance(first) {
        Some(found) if was_changed => Some((0, describe(first, found))),
        _ => hidden(text),
    }
}

fn find(text: &str, counts: impl Fn(Appearance) -> bool) -> Option<(usize, String)> {
    text.chars().enumerate().find_map(|(index, character)| {
        let found = appearance(character).filter(|found| counts(*found))?;
        Some((index, describe(character, found)))
    })
}

fn appearance(character: char) -> Option<Appearance> {
    let looks = match character {
        '\u{a0}' => Space("non-breaking space"),
        '\u{202f}' => Space("narrow non-breaking space"),
        '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{205f}' => Space("space of another width"),
        '\u{3000}' => Space("wide space"),
        '\u{200b}' => Invisible("zero-width space"),
        '\u{2060}' => Invisible("word joiner"),
        '\u{feff}' => Invisible("byte order mark"),
        '\u{ad}' => Invisible("soft hyphen"),
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            Invisible("mark for the direction of text")
        }
        '\u{85}' | '\u{2028}' | '\u{2029}' => Invisible("line end of another kind"),
        '\u{0}'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{7f}'..='\u{9f}' => {
            Invisible("control character")
        }
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' => Quote('"'),
        '‘' | '’' | '‚' | '‛' | '′' => Quote('\''),
        '‐' | '‑' | '‒' | '–' | '—' | '―' | '−' => Dash,
        // The code of each wide character is that of its ASCII counterpart plus 0xfee0.
        '！'..='～' => Wide(char::from_u32(u32::from(character) - 0xfee0)?),
        _ => return letter(character),
    };
    Some(looks)
}

fn letter(character: char) -> Option<Appearance> {
    if character.is_ascii() {
        return None;
    }
    for (alphabet, (letters, latin)) in [("Cyrillic", CYRILLIC), ("Greek", GREEK)] {
        let mut pairs = letters.chars().zip(latin.chars());
        if let Some((_, latin)) = pairs.find(|(letter, _)| *letter == character) {
            return Some(Letter(alphabet, latin));
        }
    }
    None
}

/// Names the character and the fix, such as `a dash (U+2013); type - instead`.
fn describe(character: char, looks: Appearance) -> String {
    let code = format!("U+{:04X}", u32::from(character));
    match looks {
        Space(name) => {
            format!("a {name} ({code}), which looks like a space; type a space instead")
        }
        Invisible(name) => format!("a {name} ({code}), which cannot be seen; delete it"),
        Quote(plain) => format!("the quotation mark {character} ({code}); type {plain} instead"),
        Dash => format!("the dash {character} ({code}); type - instead"),
        Wide(narrow) => format!("the wide character {character} ({code}); type {narrow} instead"),
        Letter(alphabet, latin) => {
            format!("the {alphabet} letter {character} ({code}); type the Latin {latin} instead")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(found: Option<(usize, String)>) -> Option<usize> {
        found.map(|(column, _)| column)
    }

    #[test]
    fn characters_that_break_yaml_are_found_outside_of_texts() {
        assert_eq!(column(in_yaml("log:\u{a0}debug")), Some(5));
        assert_eq!(column(in_yaml("run: [cp, “{in}”]")), Some(11));
        assert_eq!(column(in_yaml("run：[cp]")), Some(4));
        for fine in [
            "run: [sed, 's/“/\"/']",
            "help: Bob’s",
            "a: 1  # “quoted”",
            "name: Ключ – значение",
        ] {
            assert_eq!(in_yaml(fine), None, "{fine}");
        }
    }

    #[test]
    fn homoglyphs_are_reported_only_among_latin_letters() {
        let (at, text) = any("timeоut").unwrap();
        assert_eq!(at, 4);
        assert!(
            text.contains("Cyrillic") && text.contains("U+043E"),
            "{text}"
        );
        assert_eq!(any("поток"), None);
        assert_eq!(any("5 min, 1.5 GB"), None);
    }

    #[test]
    fn arguments_may_have_dashes_and_quotes_inside() {
        for odd in ["–number=4", "“{in}”", "/data/a\u{200b}"] {
            assert!(in_argument(odd).is_some(), "{odd}");
        }
        for fine in ["–", "a – b", "s/“/x/", "--number=4", "写真.jpg", ""] {
            assert_eq!(in_argument(fine), None, "{fine}");
        }
    }

    #[test]
    fn each_homoglyph_has_a_latin_counterpart() {
        for (letters, latin) in [CYRILLIC, GREEK] {
            assert_eq!(letters.chars().count(), latin.chars().count());
            assert!(latin.is_ascii() && !letters.chars().any(|c| c.is_ascii()));
        }
    }
}
