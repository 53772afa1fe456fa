//! Finds the placeholders in shell text, and how the shell reads each of them.
//!
//! The text is read as POSIX shells and bash read it: quotes, substitutions, here-documents, and where commands
//! begin and end. Some arguments are shell text for another shell, as in `sh -c "trap '…' EXIT"`. They are read in
//! the same way.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::code::{Language, Surroundings};
use crate::interpreter::{Reader, reader_of_input, readers};

/// How deep substitutions may be nested.
const DEPTH_MAX: usize = 50;
/// Words that may stand before the name of a command.
const KEYWORDS: [&str; 9] = [
    "then", "do", "else", "{", "!", "if", "while", "until", "time",
];

/// A placeholder in a program, such as `{in}`. All positions are those in the whole program.
#[derive(Clone)]
pub(crate) struct Placeholder {
    /// Begins with the backslash or `$` before the brace, if the shell reads that together with the brace.
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// The text between the braces.
    pub(crate) name: String,
    pub(crate) context: Context,
    /// Quotes around the text that an inner shell reads, the inner ones first.
    pub(crate) layers: Vec<Quote>,
    /// Between backticks, a backslash has another meaning.
    pub(crate) in_backticks: bool,
    /// The innermost word of a command that has the placeholder.
    pub(crate) word: Range<usize>,
}

/// The interpreter that reads a placeholder.
#[derive(Clone, Copy)]
pub(crate) enum Context {
    /// A shell that has the variables which are set at the beginning of the program.
    Shell(Quote),
    /// A shell that does not have these variables.
    OtherShell(Quote),
    /// A shell that evaluates the text, or reads it in an unknown way.
    Unclear,
    /// An interpreter of another language.
    Code(&'static Language, Surroundings),
}

/// The quotes around a byte of shell text.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Quote {
    None,
    Single,
    Double,
    /// A here-document in which the shell replaces variables.
    Document,
    /// A here-document that the shell does not change.
    PlainDocument,
}

/// One byte of a text.
#[derive(Clone, Copy)]
pub(crate) struct TextByte {
    pub(crate) byte: u8,
    /// Position in the whole program.
    pub(crate) offset: usize,
    pub(crate) quote: Quote,
}

/// Returns whether there is a placeholder with this name.
pub(crate) type IsKnown<'a> = &'a dyn Fn(&str) -> bool;

/// Placeholders by the positions of their opening braces.
pub(crate) type Placeholders = BTreeMap<usize, Placeholder>;

/// A word of a command, without its quotes.
#[derive(Clone, Default)]
struct Word {
    bytes: Vec<TextByte>,
    from: usize,
    to: usize,
}

/// A here-document whose text begins on the next line.
struct Document {
    /// The line that ends the document.
    end: Vec<u8>,
    /// After `<<-`, the shell removes the tabs at the beginning of each line.
    is_indented: bool,
    quote: Quote,
    /// Interpreter that gets the document as its program.
    reader: Option<Reader>,
}

/// The command that is being read.
#[derive(Default)]
struct Command {
    words: Vec<Word>,
    /// The word that is being read.
    word: Option<Word>,
    /// Kind of the next word, if that is not an argument.
    redirection: Option<Redirection>,
    /// The words after `<<<`.
    here_strings: Vec<Word>,
    /// Words that an `echo` or `printf` earlier in the pipeline prints.
    printed: Vec<Word>,
    /// How many `case` are open. The `)` after a pattern does not end a substitution.
    open_cases: usize,
}

#[derive(Clone, Copy)]
enum Redirection {
    File,
    HereString,
}

struct Scanner<'a> {
    text: &'a [TextByte],
    /// Index of the next byte in `text`.
    next: usize,
    is_known: IsKnown<'a>,
    /// Whether the shell has the variables which are set at the beginning of the program.
    has_variables: bool,
    in_backticks: bool,
    depth: usize,
    placeholders: Placeholders,
    documents: Vec<Document>,
}

/// Finds all placeholders of a shell text. `depth` counts the texts around this one.
pub(crate) fn placeholders(
    text: &[TextByte],
    is_known: IsKnown<'_>,
    has_variables: bool,
    depth: usize,
) -> Placeholders {
    let mut scanner = Scanner {
        text,
        next: 0,
        is_known,
        has_variables,
        in_backticks: false,
        depth,
        placeholders: Placeholders::new(),
        documents: Vec::new(),
    };
    while scanner.next < text.len() {
        scanner.read_commands(None);
        // Only a `)` without an opening one ends the commands before the end of the text.
        scanner.next += 1;
    }
    scanner.placeholders
}

/// Finds all placeholders of a program in another language.
/// `is_argument` says that the text is an entire argument, to which nothing is added when the command runs.
pub(crate) fn placeholders_in_code(
    text: &[TextByte],
    is_known: IsKnown<'_>,
    language: &'static Language,
    is_argument: bool,
) -> Placeholders {
    let code: Vec<u8> = text.iter().map(|it| it.byte).collect();
    let mut placeholders = Placeholders::new();
    let mut index = 0;
    while index < text.len() {
        let Some((name, length)) = placeholder_at_start(&text[index..], is_known) else {
            index += 1;
            continue;
        };
        let from = text[index].offset;
        let last = text[index + length - 1];
        let placeholder = Placeholder {
            from,
            to: last.offset + 1,
            name,
            context: Context::Code(
                language,
                language.surroundings(&code[..index], is_argument && length == code.len()),
            ),
            layers: Vec::new(),
            in_backticks: false,
            word: 0..0,
        };
        placeholders.insert(from, placeholder);
        index += length;
    }
    placeholders
}

/// Returns the name of the placeholder with which a text begins, and its length with the braces.
fn placeholder_at_start(text: &[TextByte], is_known: IsKnown<'_>) -> Option<(String, usize)> {
    if text.first()?.byte != b'{' {
        return None;
    }
    let close = text.iter().position(|it| it.byte == b'}')?;
    let name = text[1..close].iter().map(|it| it.byte).collect();
    let name = String::from_utf8(name).ok()?;
    is_known(&name).then_some((name, close + 1))
}

// === impl Scanner ===

impl Scanner<'_> {
    fn peek(&self, ahead: usize) -> Option<u8> {
        self.text.get(self.next + ahead).map(|it| it.byte)
    }

    fn starts_with(&self, expected: &[u8]) -> bool {
        expected
            .iter()
            .enumerate()
            .all(|(ahead, byte)| self.peek(ahead) == Some(*byte))
    }

    /// Whether the next byte is one of these.
    fn next_is_one_of(&self, bytes: &[u8]) -> bool {
        self.peek(0).is_some_and(|byte| bytes.contains(&byte))
    }

    /// Skips everything before this byte, or before the end of the text.
    fn skip_to(&mut self, end: u8) {
        while self.peek(0).is_some_and(|byte| byte != end) {
            self.next += 1;
        }
    }

    /// Position of the next byte in the whole program.
    fn offset(&self) -> usize {
        if let Some(next) = self.text.get(self.next) {
            return next.offset;
        }
        self.text.last().map_or(0, |last| last.offset + 1)
    }

    /// Whether a placeholder begins after this number of bytes.
    fn has_placeholder(&self, ahead: usize) -> bool {
        let text = &self.text[self.next + ahead..];
        placeholder_at_start(text, self.is_known).is_some()
    }

    // --- Commands ---

    /// Reads commands up to the byte that ends them, or to the end of the text.
    fn read_commands(&mut self, end: Option<u8>) {
        self.depth += 1;
        let mut command = Command::default();
        while let Some(byte) = self.peek(0) {
            if byte == b'`' && end == Some(b'`') {
                break;
            }
            match byte {
                b' ' | b'\t' => {
                    self.end_word(&mut command);
                    self.next += 1;
                }
                b'\n' => {
                    self.end_command(&mut command, byte);
                    self.next += 1;
                    // The here-documents of this line follow.
                    for document in std::mem::take(&mut self.documents) {
                        self.read_document(&document);
                    }
                }
                b';' | b'&' | b'|' => {
                    self.end_command(&mut command, byte);
                    self.next += 1;
                    if self.peek(0) == Some(byte) {
                        // After `||`, `&&` and `;;`, the next command does not get the output of this one.
                        command.printed.clear();
                        self.next += 1;
                    }
                }
                b')' => {
                    self.end_command(&mut command, byte);
                    if command.open_cases == 0 {
                        break;
                    }
                    self.next += 1;
                }
                b'(' if self.starts_with(b"((") => self.read_arithmetic(2),
                b'(' if self.depth < DEPTH_MAX => {
                    self.end_word(&mut command);
                    self.next += 1;
                    self.read_commands(Some(b')'));
                    self.next += 1;
                }
                b'<' | b'>' => self.read_redirection(&mut command),
                b'#' if command.word.is_none() => self.skip_to(b'\n'),
                _ => {
                    let from = self.offset();
                    let word = command.word.get_or_insert_with(|| Word {
                        from,
                        ..Word::default()
                    });
                    self.read_part(&mut word.bytes, Quote::None);
                    word.to = self.offset();
                }
            }
        }
        self.end_command(&mut command, b'\n');
        self.depth -= 1;
    }

    fn end_word(&mut self, command: &mut Command) {
        let Some(word) = command.word.take() else {
            return;
        };
        for (_, placeholder) in self.placeholders.range_mut(word.from..word.to) {
            if placeholder.word.is_empty() {
                placeholder.word = word.from..word.to;
            }
        }
        match command.redirection.take() {
            None => command.words.push(word),
            Some(Redirection::File) => {}
            Some(Redirection::HereString) => command.here_strings.push(word),
        }
    }

    /// Finds out which interpreters read the words of a command that has ended.
    fn end_command(&mut self, command: &mut Command, separator: u8) {
        self.end_word(command);
        let words = std::mem::take(&mut command.words);
        let here_strings = std::mem::take(&mut command.here_strings);
        if words.is_empty() {
            return;
        }

        let texts: Vec<String> = words.iter().map(Word::text).collect();
        let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
        match texts.iter().find(|text| !KEYWORDS.contains(text)) {
            Some(&"case") => command.open_cases += 1,
            Some(&"esac") => command.open_cases = command.open_cases.saturating_sub(1),
            _ => {}
        }

        for (reader, word) in readers(&texts).into_iter().zip(&words) {
            let has_expansion = self
                .text
                .iter()
                .any(|it| (word.from..word.to).contains(&it.offset) && b"$`".contains(&it.byte));
            self.read_program(word, reader, !has_expansion);
        }

        let printed = std::mem::take(&mut command.printed);
        if let Some(reader) = reader_of_input(&texts) {
            for word in printed.iter().chain(&here_strings) {
                self.read_program(word, reader, false);
            }
            for document in &mut self.documents {
                document.reader = Some(reader);
            }
        }
        if separator == b'|' {
            let prints = texts.contains(&"echo") || texts.contains(&"printf");
            command.printed = if prints { words } else { printed };
        }
    }

    /// Reads a word that is a program for another interpreter.
    fn read_program(&mut self, word: &Word, reader: Reader, is_argument: bool) {
        let mut in_word = self.placeholders.range(word.from..word.to);
        if matches!(reader, Reader::Program) || in_word.next().is_none() {
            return;
        }

        let is_too_deep = self.depth >= DEPTH_MAX;
        let mut found = match reader {
            Reader::Shell if !is_too_deep => {
                placeholders(&word.bytes, self.is_known, self.has_variables, self.depth)
            }
            Reader::ShellWithoutVariables | Reader::ShellPart if !is_too_deep => {
                placeholders(&word.bytes, self.is_known, false, self.depth)
            }
            Reader::Code(language) => {
                placeholders_in_code(&word.bytes, self.is_known, language, is_argument)
            }
            _ => Placeholders::new(),
        };

        for (opens, outer) in self.placeholders.range_mut(word.from..word.to) {
            let brace = word.bytes.iter().find(|it| it.offset == *opens);
            let inner = found.remove(opens);
            // A text that one interpreter has read may go to a second one, as in `eval echo x | sh`.
            let is_read_twice = !outer.layers.is_empty();
            let (Some(brace), Some(mut inner), false) = (brace, inner, is_read_twice) else {
                // The value comes into the program in another way, such as by a substitution.
                outer.context = Context::Unclear;
                continue;
            };
            if *opens > inner.from + 1 {
                // The `$` before the brace belongs to another part of the word, as in `eval '$'{in}`.
                outer.context = Context::Unclear;
                continue;
            }
            inner.layers.push(brace.quote);
            inner.from = inner.from.min(outer.from);
            inner.in_backticks |= outer.in_backticks;
            *outer = inner;
        }
    }

    // --- Redirections and here-documents ---

    fn read_redirection(&mut self, command: &mut Command) {
        self.end_word(command);
        if self.starts_with(b"<<<") {
            self.next += 3;
            command.redirection = Some(Redirection::HereString);
            return;
        }
        if self.starts_with(b"<<") {
            self.next += 2;
            self.read_document_start();
            return;
        }

        self.next += 1;
        // The second character of `2>&1` and `>|` does not end the command.
        if self.next_is_one_of(b"&|>") {
            self.next += 1;
        }
        // `<(…)` is an argument, and not a file.
        if self.peek(0) != Some(b'(') {
            command.redirection = Some(Redirection::File);
        }
    }

    /// Reads the word after `<<`, which ends the here-document.
    fn read_document_start(&mut self) {
        let is_indented = self.peek(0) == Some(b'-');
        if is_indented {
            self.next += 1;
        }
        while self.next_is_one_of(b" \t") {
            self.next += 1;
        }

        let mut end = Vec::new();
        let mut quote = Quote::Document;
        while let Some(byte) = self.peek(0) {
            if b" \t\n;&|<>()".contains(&byte) {
                break;
            }
            if b"'\"\\".contains(&byte) {
                quote = Quote::PlainDocument;
            } else {
                end.push(byte);
            }
            self.next += 1;
        }
        self.documents.push(Document {
            end,
            is_indented,
            quote,
            reader: None,
        });
    }

    fn read_document(&mut self, document: &Document) {
        let mut body = Word {
            from: self.offset(),
            ..Word::default()
        };
        let mut has_end = false;
        while self.next < self.text.len() {
            has_end = self.is_last_line(document);
            if has_end {
                break;
            }
            while let Some(byte) = self.peek(0) {
                self.read_part(&mut body.bytes, document.quote);
                if byte == b'\n' {
                    break;
                }
            }
        }
        body.to = self.offset();

        if !has_end || self.in_backticks {
            // Shells do not agree on where such a document ends.
            for (_, placeholder) in self.placeholders.range_mut(body.from..body.to) {
                placeholder.context = Context::Unclear;
            }
        }
        self.skip_to(b'\n');
        self.next += 1;
        if let Some(reader) = document.reader {
            self.read_program(&body, reader, false);
        }
    }

    /// Whether the next line ends a here-document.
    fn is_last_line(&self, document: &Document) -> bool {
        let mut line: Vec<u8> = self.text[self.next..]
            .iter()
            .map(|it| it.byte)
            .take_while(|byte| *byte != b'\n')
            .collect();
        if document.is_indented {
            let tabs = line.iter().take_while(|byte| **byte == b'\t').count();
            line.drain(..tabs);
        }
        line == document.end
    }

    // --- Parts of words ---

    /// Reads one part of a word: a character, a quoted text, a substitution or a placeholder.
    fn read_part(&mut self, word: &mut Vec<TextByte>, quote: Quote) {
        let Some(byte) = self.peek(0) else { return };
        let is_literal = matches!(quote, Quote::Single | Quote::PlainDocument);
        match byte {
            b'{' if self.has_placeholder(0) => self.read_placeholder(word, quote, 0),
            _ if is_literal => self.copy_byte(word, quote),
            b'\\' => self.read_backslash(word, quote),
            b'$' => self.read_dollar(word, quote),
            b'\'' if quote == Quote::None => self.read_quoted(word, byte, Quote::Single),
            b'"' if quote == Quote::None => self.read_quoted(word, byte, Quote::Double),
            b'`' if self.depth < DEPTH_MAX => {
                let was_in_backticks = self.in_backticks;
                self.in_backticks = true;
                self.next += 1;
                self.read_commands(Some(b'`'));
                self.next += 1;
                self.in_backticks = was_in_backticks;
            }
            _ => self.copy_byte(word, quote),
        }
    }

    fn copy_byte(&mut self, word: &mut Vec<TextByte>, quote: Quote) {
        if let Some(next) = self.text.get(self.next) {
            word.push(TextByte { quote, ..*next });
        }
        self.next += 1;
    }

    fn read_quoted(&mut self, word: &mut Vec<TextByte>, end: u8, quote: Quote) {
        self.next += 1;
        while self.peek(0).is_some_and(|byte| byte != end) {
            self.read_part(word, quote);
        }
        self.next += 1;
    }

    fn read_backslash(&mut self, word: &mut Vec<TextByte>, quote: Quote) {
        if self.has_placeholder(1) {
            self.read_placeholder(word, quote, 1);
            return;
        }

        let escaped = self.peek(1);
        let is_special = escaped.is_some_and(|byte| b"$`\"\\\n".contains(&byte));
        if quote == Quote::None || is_special {
            self.next += 1;
        } else {
            // Within quotes, the shell keeps a backslash before an ordinary character.
            self.copy_byte(word, quote);
        }
        if escaped == Some(b'\n') {
            // A backslash at the end of a line joins this line with the next one.
            self.next += 1;
        } else {
            self.copy_byte(word, quote);
        }
    }

    /// Reads a placeholder whose brace opens after `prefix` bytes that belong to it.
    fn read_placeholder(&mut self, word: &mut Vec<TextByte>, quote: Quote, prefix: usize) {
        let from = self.offset();
        self.next += prefix;
        let found = placeholder_at_start(&self.text[self.next..], self.is_known);
        let Some((name, length)) = found else { return };
        let opens = self.offset();

        let context = if quote == Quote::None && is_array_index(word) {
            Context::Unclear
        } else if self.has_variables {
            Context::Shell(quote)
        } else {
            Context::OtherShell(quote)
        };
        for _ in 0..length {
            self.copy_byte(word, quote);
        }
        let placeholder = Placeholder {
            from,
            to: word.last().map_or(from, |last| last.offset + 1),
            name,
            context,
            layers: Vec::new(),
            in_backticks: self.in_backticks,
            word: 0..0,
        };
        self.placeholders.insert(opens, placeholder);
    }

    /// Reads a text that begins with `$`: a variable, a substitution or a quoted text.
    fn read_dollar(&mut self, word: &mut Vec<TextByte>, quote: Quote) {
        match self.peek(1) {
            Some(b'(') if self.starts_with(b"$((") => self.read_arithmetic(3),
            Some(b'(') if self.depth < DEPTH_MAX => {
                self.next += 2;
                self.read_commands(Some(b')'));
                self.next += 1;
            }
            Some(b'{') => self.read_variable_in_braces(word, quote),
            Some(b'\'') if quote == Quote::None => {
                self.next += 2;
                while let Some(byte) = self.peek(0)
                    && byte != b'\''
                {
                    if byte == b'\\' {
                        self.next += 1;
                    }
                    self.read_unclear();
                }
                self.next += 1;
            }
            Some(b'$') => {
                self.copy_byte(word, quote);
                self.copy_byte(word, quote);
            }
            _ => self.copy_byte(word, quote),
        }
    }

    /// Reads `${…}`. This is a placeholder if it has the name of one, as in `${in}`.
    fn read_variable_in_braces(&mut self, word: &mut Vec<TextByte>, quote: Quote) {
        let placeholder = placeholder_at_start(&self.text[self.next + 1..], self.is_known);
        let Some((name, length)) = placeholder else {
            self.read_parameter(quote);
            return;
        };
        if !self.is_assigned(&name) {
            self.read_placeholder(word, quote, 1);
            return;
        }
        // The program has a variable of its own with this name.
        for _ in 0..=length {
            self.copy_byte(word, quote);
        }
    }

    /// Whether the text gives a value to a variable with this name, as in `for name in *`.
    fn is_assigned(&self, name: &str) -> bool {
        let text: Vec<u8> = self.text.iter().map(|it| it.byte).collect();
        let text = String::from_utf8_lossy(&text);
        let is_part_of_name = |c: char| c.is_ascii_alphanumeric() || "_{$".contains(c);
        for (at, _) in text.match_indices(name) {
            let before = &text[..at];
            let after = &text[at + name.len()..];
            if before.ends_with(is_part_of_name) || after.starts_with(is_part_of_name) {
                continue;
            }
            let mut words_before = before
                .rsplit([';', '|', '&', '\n'])
                .next()
                .unwrap_or_default()
                .split_whitespace();
            let is_loop_variable = before.trim_end().ends_with("for");
            if after.starts_with('=') || is_loop_variable || words_before.any(|it| it == "read") {
                return true;
            }
        }
        false
    }

    /// Reads `${…}`, in which the quotes around it still hold.
    fn read_parameter(&mut self, quote: Quote) {
        self.next += 2;
        let mut inside: Vec<TextByte> = Vec::new();
        while self.peek(0).is_some_and(|byte| byte != b'}') {
            let is_in_index = inside.iter().any(|it| it.byte == b'[');
            if is_in_index {
                self.read_unclear();
            } else {
                self.read_part(&mut inside, quote);
            }
        }
        self.next += 1;
    }

    /// Reads `((…))` or `$((…))`, which begins with this number of bytes.
    fn read_arithmetic(&mut self, opening: usize) {
        self.next += opening;
        let mut open_parentheses = 2;
        while open_parentheses > 0
            && let Some(byte) = self.peek(0)
        {
            match byte {
                b'(' => open_parentheses += 1,
                b')' => open_parentheses -= 1,
                _ => {}
            }
            self.read_unclear();
        }
    }

    /// Reads one character, or a placeholder that the shell may evaluate.
    fn read_unclear(&mut self) {
        if !self.has_placeholder(0) {
            self.next += 1;
            return;
        }
        let opens = self.offset();
        self.read_placeholder(&mut Vec::new(), Quote::None, 0);
        if let Some(placeholder) = self.placeholders.get_mut(&opens) {
            placeholder.context = Context::Unclear;
        }
    }
}

/// Whether the next part of a word may be the index of an array, as in `list[{name}]=x`. The shell may evaluate
/// such an index.
fn is_array_index(word: &[TextByte]) -> bool {
    let is_name = |it: &TextByte| it.byte.is_ascii_alphanumeric() || b"_[".contains(&it.byte);
    word.iter().any(|it| it.byte == b'[') && word.iter().all(is_name)
}

// === impl Word ===

impl Word {
    fn text(&self) -> String {
        let bytes: Vec<u8> = self.bytes.iter().map(|it| it.byte).collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
