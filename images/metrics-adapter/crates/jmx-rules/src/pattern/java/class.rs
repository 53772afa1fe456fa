//! Translates character classes of Java's regular expressions.

use std::fmt::Write;

use super::{DEPTH_MAX, RewriteError, Writer, push_literal, syntax};

/// Content of the brackets for `\h`.
const HORIZONTAL: &str = r"\x{20}\t\x{A0}\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}";
const VERTICAL: &str = r"\n\x0B\x0C\r\x{85}\x{2028}\x{2029}";
const SPACE: &str = r"\x{20}\t\n\x0B\x0C\r";

/// Classes of ASCII by their POSIX names.
const POSIX: [(&str, &str); 13] = [
    ("Lower", "a-z"),
    ("Upper", "A-Z"),
    ("ASCII", r"\x00-\x7F"),
    ("Alpha", "a-zA-Z"),
    ("Digit", "0-9"),
    ("Alnum", "0-9a-zA-Z"),
    ("Punct", r"!-/:-@\[-`\{-\~"),
    ("Graph", r"!-\~"),
    ("Print", r"\x20-\~"),
    ("Blank", r"\x20\t"),
    ("Cntrl", r"\x00-\x1F\x7F"),
    ("XDigit", "0-9a-fA-F"),
    ("Space", SPACE),
];

/// One piece of a class.
enum Item {
    Character(char),
    /// A character class, as the content of its brackets.
    Class(String),
}

// === impl Writer ===

impl Writer<'_> {
    /// Writes a class; its opening bracket has been taken.
    pub(super) fn class(&mut self, depth: usize) -> Result<(), RewriteError> {
        if depth > DEPTH_MAX {
            return syntax(format!(
                "character classes are nested more than {DEPTH_MAX} deep"
            ));
        }
        self.out.text.push('[');
        if self.take("^") {
            self.out.text.push('^');
        }
        let mut empty = true;
        loop {
            if self.take("&&") {
                // An intersection without a second operand has no effect.
                if !empty && self.peek() != Some(']') && !self.rest.as_str().starts_with("&&") {
                    self.out.text.push_str("&&");
                }
                continue;
            }
            let Some(c) = self.rest.next() else {
                return syntax("a character class is not closed: `]` is missing");
            };
            match c {
                ']' if !empty => break,
                '[' => self.class(depth + 1)?,
                _ if self.flags.comments && c.is_ascii_whitespace() => continue,
                _ => match self.item(c)? {
                    Item::Class(class) => {
                        let _ = write!(self.out.text, "[{class}]");
                    }
                    Item::Character(first) => self.range(first)?,
                },
            }
            empty = false;
        }
        self.out.text.push(']');
        Ok(())
    }

    /// Writes a character, or the range that it begins.
    fn range(&mut self, first: char) -> Result<(), RewriteError> {
        let mut ahead = self.rest.clone();
        let dash = ahead.next() == Some('-');
        let range = dash && ahead.next().is_some_and(|c| c != ']' && c != '[');
        push_literal(&mut self.out.text, first);
        if !range || self.rest.as_str().starts_with("-&&") {
            return Ok(());
        }
        self.rest.next();
        let Some(c) = self.rest.next() else {
            return syntax("a character class is not closed: `]` is missing");
        };
        match self.item(c)? {
            Item::Character(last) if last >= first => {
                self.out.text.push('-');
                push_literal(&mut self.out.text, last);
                Ok(())
            }
            Item::Character(last) => syntax(format!(
                "the character range `{first}-{last}` is in the wrong order"
            )),
            Item::Class(_) => syntax(format!(
                "the character range `{first}-` must end with a single character"
            )),
        }
    }

    fn item(&mut self, c: char) -> Result<Item, RewriteError> {
        if c != '\\' {
            return Ok(Item::Character(c));
        }
        let Some(c) = self.rest.next() else {
            return syntax("`\\` at the end has nothing to escape");
        };
        match self.class_escape(c)? {
            Some(class) => Ok(Item::Class(class)),
            None => self.character_escape(c).map(Item::Character),
        }
    }

    /// The content of the brackets for an escape sequence that stands for a character class.
    pub(super) fn class_escape(&mut self, c: char) -> Result<Option<String>, RewriteError> {
        let (class, negated) = match c {
            'd' | 'D' => ("0-9", c == 'D'),
            'w' | 'W' => ("0-9A-Za-z_", c == 'W'),
            's' | 'S' => (SPACE, c == 'S'),
            'h' | 'H' => (HORIZONTAL, c == 'H'),
            'v' | 'V' => (VERTICAL, c == 'V'),
            'p' | 'P' => return self.property(c == 'P').map(Some),
            _ => return Ok(None),
        };
        Ok(Some(if negated {
            format!("^{class}")
        } else {
            class.to_owned()
        }))
    }

    fn property(&mut self, negated: bool) -> Result<String, RewriteError> {
        let name = match self.rest.next() {
            Some('{') => {
                let text = self.rest.as_str();
                let Some((name, rest)) = text.split_once('}') else {
                    return syntax("`\\p{` is not closed: `}` is missing");
                };
                self.rest = rest.chars();
                name.to_owned()
            }
            Some(c) if c.is_ascii_alphabetic() => c.to_string(),
            _ => return syntax("`\\p` needs the name of a character class, such as `\\p{Alpha}`"),
        };
        let sign = if negated { "^" } else { "" };
        if let Some((_, class)) = POSIX.iter().find(|(posix, _)| *posix == name) {
            return Ok(format!("{sign}{class}"));
        }
        let known = match name.as_str() {
            "javaLowerCase" => "Lowercase",
            "javaUpperCase" => "Uppercase",
            "javaWhitespace" => "White_Space",
            "javaLetter" | "javaAlphabetic" => "Alphabetic",
            "javaDigit" => "Nd",
            name => name.trim_prefix("Is"),
        };
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'=' | b' ');
        if known.is_empty() || !known.bytes().all(plain) || name.starts_with("In") {
            return syntax(format!("the character class `{name}` is not supported"));
        }
        Ok(format!("{sign}\\p{{{known}}}"))
    }
}
