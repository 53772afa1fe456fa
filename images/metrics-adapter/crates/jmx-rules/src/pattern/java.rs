//! Translates Java's regular expressions for other engines.
//!
//! The syntax is read piece by piece and every piece is written anew, so nothing reaches an engine
//! that has not been understood. Classes such as `\d`, `\w`, `\s` and `\b` are those of ASCII, as in
//! Java without `UNICODE_CHARACTER_CLASS`.
//!
//! Three texts can be asked for ([`Mode`]): one for an engine of finite automata, one for a
//! backtracking engine, and a looser one for an automaton, which fits wherever the pattern fits and
//! maybe elsewhere (what looks around is left out, a back-reference is anything).
//!
//! Source: the documentation of `java.util.regex.Pattern`.

mod class;
mod escape;

use std::fmt::Write;

/// Deepest nesting of groups and classes.
const DEPTH_MAX: usize = 100;
/// Longest pattern in bytes.
const PATTERN_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of repetitions that a pattern may count.
const REPEAT_MAX: u32 = 1000;

/// Any character but Java's line terminators.
pub(super) const DOT: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";

/// For whom a pattern is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// An automaton; what it cannot do is [`RewriteError::Backtracking`].
    Plain,
    /// A backtracking engine.
    Backtracking,
    /// An automaton; what it cannot do is written as something looser.
    Loose,
}

/// A pattern rewritten.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rewritten {
    /// The text for the engine, not wrapped.
    pub(super) text: String,
    /// Number of capturing groups.
    pub(super) groups: usize,
    /// Named groups with their numbers.
    pub(super) names: Vec<(String, usize)>,
}

/// Why a pattern was not translated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RewriteError {
    /// The pattern needs an engine with backtracking: it has a lookaround, a back-reference or a possessive quantifier.
    Backtracking,
    /// The pattern is invalid, or has an unsupported feature.
    Syntax(String),
}

/// Flags that `(?i)` and similar groups have set.
#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    dot_all: bool,
    unix_lines: bool,
    comments: bool,
}

/// An open group.
struct Group {
    /// Where it begins in the text.
    from: usize,
    /// Flags to go back to.
    flags: Flags,
    /// The group is a lookaround, which is left out of the translation.
    dropped: bool,
}

struct Writer<'a> {
    mode: Mode,
    rest: std::str::Chars<'a>,
    flags: Flags,
    open: Vec<Group>,
    out: Rewritten,
    /// Where the last piece at the top begins, when it is `.*` or `.*?`.
    dots_from: Option<usize>,
    top_alternation: bool,
}

/// Rewrites a pattern.
pub(super) fn rewrite(pattern: &str, mode: Mode) -> Result<Rewritten, RewriteError> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return syntax(format!(
            "the pattern is longer than {PATTERN_BYTES_MAX} bytes"
        ));
    }
    let mut writer = Writer {
        mode,
        rest: pattern.chars(),
        flags: Flags::default(),
        open: Vec::new(),
        out: Rewritten::default(),
        dots_from: None,
        top_alternation: false,
    };
    writer.run()?;
    if !writer.open.is_empty() {
        return syntax("a group is not closed: `)` is missing");
    }
    // A search does not need an ending that matches anything. See the module `prefilter`.
    if mode == Mode::Loose
        && !writer.top_alternation
        && let Some(at) = writer.dots_from
    {
        writer.out.text.truncate(at);
    }
    Ok(writer.out)
}

fn syntax<T>(what: impl Into<String>) -> Result<T, RewriteError> {
    Err(RewriteError::Syntax(what.into()))
}

// === impl Writer ===

impl Writer<'_> {
    fn peek(&self) -> Option<char> {
        self.rest.clone().next()
    }

    fn take(&mut self, text: &str) -> bool {
        let rest = self.rest.as_str().strip_prefix(text);
        if let Some(rest) = rest {
            self.rest = rest.chars();
        }
        rest.is_some()
    }

    fn run(&mut self) -> Result<(), RewriteError> {
        // Where the piece that a quantifier would repeat begins.
        let mut piece: Option<usize> = None;
        while let Some(c) = self.rest.next() {
            let at = self.out.text.len();
            let top = self.open.is_empty();
            match c {
                '*' | '+' | '?' | '{' => {
                    let Some(from) = piece.take() else {
                        return syntax(format!(
                            "`{c}` has nothing to repeat before it; write `\\{c}` for the character itself"
                        ));
                    };
                    let dots = self.quantifier(c, from)?;
                    self.dots_from = (top && dots).then_some(from);
                    continue;
                }
                '(' => {
                    self.group()?;
                    piece = None;
                    self.dots_from = None;
                    continue;
                }
                ')' => {
                    piece = Some(self.close()?);
                    self.dots_from = None;
                    continue;
                }
                '|' => {
                    self.top_alternation |= top;
                    self.out.text.push('|');
                    piece = None;
                    self.dots_from = None;
                    continue;
                }
                _ if self.flags.comments && (c.is_ascii_whitespace() || c == '\x0b') => continue,
                '#' if self.flags.comments => {
                    let _ = self.rest.by_ref().find(|c| *c == '\n' || *c == '\r');
                    continue;
                }
                '.' => self.dot(),
                '^' | '$' => self.out.text.push(c),
                '[' => self.class(1)?,
                '\\' => self.escape()?,
                _ => self.literal(c),
            }
            self.dots_from = None;
            piece = (self.out.text.len() > at).then_some(at);
        }
        Ok(())
    }

    fn dot(&mut self) {
        self.out.text.push_str(match self.flags {
            Flags { dot_all: true, .. } => "(?s:.)",
            Flags {
                unix_lines: true, ..
            } => r"[^\n]",
            _ => DOT,
        });
    }

    fn literal(&mut self, c: char) {
        push_literal(&mut self.out.text, c);
    }

    /// Writes a quantifier; true when it made `.*` or `.*?`.
    fn quantifier(&mut self, c: char, from: usize) -> Result<bool, RewriteError> {
        let dots = c == '*' && self.out.text.get(from..) == Some(DOT);
        match c {
            '{' => self.repetition()?,
            c => self.out.text.push(c),
        }
        if self.take("?") {
            self.out.text.push('?');
        } else if self.take("+") {
            match self.mode {
                Mode::Plain => return Err(RewriteError::Backtracking),
                Mode::Backtracking => {
                    self.out.text.insert_str(from, "(?>");
                    self.out.text.push(')');
                }
                Mode::Loose => {}
            }
            return Ok(false);
        }
        Ok(dots)
    }

    fn repetition(&mut self) -> Result<(), RewriteError> {
        let text = self.rest.as_str();
        let Some((inner, rest)) = text.split_once('}') else {
            return syntax(
                "`{` begins a repetition such as `{2,3}`; write `\\{` for the character itself",
            );
        };
        let (least, most) = inner.split_once(',').unwrap_or((inner, inner));
        let number = |text: &str| {
            text.parse::<u32>()
                .ok()
                .filter(|number| *number <= REPEAT_MAX)
        };
        let fits = match (number(least), most) {
            (Some(_), "") => true,
            (Some(least), most) => number(most).is_some_and(|most| most >= least),
            (None, _) => false,
        };
        let is_numeric = |byte: u8| byte.is_ascii_digit() || byte == b',';
        if !fits || !inner.bytes().all(is_numeric) {
            return syntax(format!(
                "invalid repetition `{{{inner}}}`: expected `{{2}}` or `{{2,3}}`, with numbers \
                 up to {REPEAT_MAX}"
            ));
        }
        let _ = write!(self.out.text, "{{{inner}}}");
        self.rest = rest.chars();
        Ok(())
    }

    /// Begins a group, or sets flags.
    fn group(&mut self) -> Result<(), RewriteError> {
        if self.open.len() >= DEPTH_MAX {
            return syntax(format!("groups are nested more than {DEPTH_MAX} deep"));
        }
        let flags = self.flags;
        let from = self.out.text.len();
        let mut dropped = false;
        if !self.take("?") {
            self.out.groups += 1;
            self.out.text.push('(');
        } else if self.take(":") {
            self.out.text.push_str("(?:");
        } else if self.take(">") {
            self.atomic()?;
        } else if ["=", "!", "<=", "<!"]
            .iter()
            .any(|look| self.rest.as_str().starts_with(look))
        {
            dropped = self.look_around()?;
        } else if self.take("<") {
            self.named()?;
        } else {
            return self.flag_group(flags);
        }
        self.open.push(Group {
            from,
            flags,
            dropped,
        });
        Ok(())
    }

    fn atomic(&mut self) -> Result<(), RewriteError> {
        match self.mode {
            Mode::Plain => return Err(RewriteError::Backtracking),
            Mode::Backtracking => self.out.text.push_str("(?>"),
            Mode::Loose => self.out.text.push_str("(?:"),
        }
        Ok(())
    }

    /// True when what is within is to be left out.
    fn look_around(&mut self) -> Result<bool, RewriteError> {
        let long = usize::from(self.rest.as_str().starts_with('<')) + 1;
        let look: String = self.rest.by_ref().take(long).collect();
        let _ = write!(self.out.text, "(?{look}");
        match self.mode {
            Mode::Plain => Err(RewriteError::Backtracking),
            Mode::Backtracking => Ok(false),
            Mode::Loose => Ok(true),
        }
    }

    fn named(&mut self) -> Result<(), RewriteError> {
        let Some(name) = self.name() else {
            return syntax(
                "invalid name of a group: expected `(?<name>`, with a letter first, then \
                 letters and digits",
            );
        };
        if self.out.names.iter().any(|(earlier, _)| *earlier == name) {
            return syntax(format!("two groups have the name `{name}`"));
        }
        self.out.groups += 1;
        let _ = write!(self.out.text, "(?P<{name}>");
        self.out.names.push((name, self.out.groups));
        Ok(())
    }

    /// `letters>`, after the `<`.
    fn name(&mut self) -> Option<String> {
        let (name, rest) = self.rest.as_str().split_once('>')?;
        let fits = name.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && name.starts_with(|c: char| c.is_ascii_alphabetic());
        self.rest = rest.chars();
        fits.then(|| name.to_owned())
    }

    /// `(?flags)` or `(?flags:`.
    fn flag_group(&mut self, before: Flags) -> Result<(), RewriteError> {
        let mut on = true;
        let mut passed = String::new();
        let mut passed_off = String::new();
        loop {
            match self.rest.next() {
                Some('-') if on => on = false,
                Some('s') => self.flags.dot_all = on,
                Some('d') => self.flags.unix_lines = on,
                Some('x') => self.flags.comments = on,
                Some(c @ ('i' | 'm')) if on => passed.push(c),
                Some(c @ ('i' | 'm')) => passed_off.push(c),
                // Case is that of Unicode anyway.
                Some('u') => {}
                Some(end @ (')' | ':')) => {
                    if !passed_off.is_empty() {
                        passed.push('-');
                        passed.push_str(&passed_off);
                    }
                    if end == ')' {
                        if !passed.is_empty() {
                            let _ = write!(self.out.text, "(?{passed})");
                        }
                    } else {
                        let from = self.out.text.len();
                        let _ = write!(self.out.text, "(?{passed}:");
                        self.open.push(Group {
                            from,
                            flags: before,
                            dropped: false,
                        });
                    }
                    return Ok(());
                }
                Some(c) => return syntax(format!("`(?{c}` is not a supported flag or group")),
                None => return syntax("a group is not closed: `)` is missing"),
            }
        }
    }

    fn close(&mut self) -> Result<usize, RewriteError> {
        let Some(group) = self.open.pop() else {
            return syntax("`)` has no `(` before it; write `\\)` for the character itself");
        };
        self.flags = group.flags;
        if group.dropped {
            self.out.text.truncate(group.from);
            self.out.text.push_str("(?:");
        }
        self.out.text.push(')');
        Ok(group.from)
    }
}

/// Writes a character that stands for itself, in a class or outside.
fn push_literal(out: &mut String, c: char) {
    if c.is_ascii_alphanumeric() || matches!(c, '_' | '<' | '>' | '=' | ',' | ':' | '/' | '"' | '@')
    {
        out.push(c);
    } else if c.is_ascii_graphic() {
        out.push('\\');
        out.push(c);
    } else {
        let _ = write!(out, "\\x{{{:x}}}", u32::from(c));
    }
}
