//! Finds characters that web pages, chats and word processors put into a text without being noticed.

/// Describes the first such character of a text without quotes, with its index among the characters.
pub(crate) fn find(text: &str) -> Option<(usize, String)> {
    let mut previous = ' ';
    let mut characters = text.chars().enumerate().peekable();
    while let Some((index, character)) = characters.next() {
        let starts_word = matches!(previous, ' ' | '=' | ':');
        let is_before_name = characters
            .peek()
            .is_some_and(|(_, it)| it.is_ascii_alphanumeric() || *it == '-');
        let (kind, remedy) = match character {
            _ if is_invisible(character) => (
                "an invisible character or unusual space",
                "delete it or type a space",
            ),
            '“' | '”' | '„' | '‟' | '«' | '»' | '″' if starts_word => {
                ("a typographic quote", "type \"")
            }
            '‘' | '’' | '‚' | '‛' | '′' if starts_word => {
                ("a typographic quote", "type '")
            }
            '‐'..='―' | '−' if index == 0 && is_before_name => {
                ("a typographic dash", "type -")
            }
            _ => {
                previous = character;
                continue;
            }
        };
        return Some((
            index,
            format!("{kind} (U+{:04X}); {remedy}", u32::from(character)),
        ));
    }
    None
}

/// Whether a character cannot be seen, or cannot be told from a space.
pub(crate) fn is_invisible(character: char) -> bool {
    let is_mark = matches!(
        character,
        '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
    );
    let is_blank = character.is_whitespace() || character.is_control();
    is_mark || is_blank && !character.is_ascii_whitespace()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_dashes_count_only_where_they_replace_syntax() {
        for (text, index) in [
            ("a\u{a0}b", 1),
            ("/data/a\u{200b}", 7),
            ("“{in}”", 0),
            ("echo ‘a b’", 5),
            ("--name=“a”", 7),
            ("–number=4", 0),
        ] {
            assert_eq!(find(text).map(|(index, _)| index), Some(index), "{text}");
        }
        for text in [
            "–",
            "a – b",
            "Bob’s",
            "s/“/x/",
            "--number=4",
            "写真.jpg",
            "a\tb",
            "",
        ] {
            assert_eq!(find(text), None, "{text}");
        }
    }
}
