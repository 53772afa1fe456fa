//! Decides which file names may stand in programs of languages other than the shell, such as Python or `awk`.
//!
//! The text before a placeholder says whether the placeholder is inside a string or a pattern. There, a file name
//! may have all characters that mean nothing to the language. Everywhere else, the name would be code.

use crate::sqlite;

/// A language whose interpreters get their program as an argument.
pub(crate) struct Language {
    /// Names of the interpreters, without versions.
    pub(crate) programs: &'static [&'static str],
    program: ProgramArgument,
    /// Characters that begin and end a string.
    quotes: &'static str,
    /// Characters that insert a value into a string.
    sigils: &'static str,
    /// Letters before a pattern that chooses its own delimiter, such as `s|a|b|`, and the number of its parts.
    patterns: &'static [(&'static str, usize)],
    /// Whether a `/` begins a pattern.
    has_slash_patterns: bool,
    /// Characters that begin a comment, which ends with its line.
    comment: &'static str,
    /// Whether a program may have bytes that are not UTF-8.
    allows_any_bytes: bool,
    /// How a program reads the environment variable `VAR`. Empty if a program cannot do that.
    pub(crate) variable: &'static str,
}

/// Says which arguments of an interpreter are programs.
enum ProgramArgument {
    /// The arguments after these options. Several short options may be one argument, as in `perl -ne`.
    AfterOption(&'static [&'static str]),
    /// The first argument that is neither an option nor the value of one of these options.
    FirstOperand(&'static [&'static str]),
    /// The operands after the name of a database, as `sqlite3` takes them.
    AfterDatabase,
}

/// Whether a placeholder is inside a text or part of the code.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Surroundings {
    /// A string, a pattern or a comment, which ends with this character.
    Text(u8),
    Code,
    Sqlite(sqlite::Place),
}

/// A string, a pattern or a comment at the beginning of some code.
enum Literal {
    /// The literal has this length.
    Complete(usize),
    /// The literal goes on after the code, up to this character.
    Open(u8),
}

/// The properties that most languages have. Each language names its own programs.
const DEFAULTS: Language = Language {
    programs: &[],
    program: ProgramArgument::AfterOption(&[]),
    quotes: "'\"",
    sigils: "",
    patterns: &[],
    has_slash_patterns: false,
    comment: "#",
    allows_any_bytes: false,
    variable: "",
};

pub(crate) const LANGUAGES: &[Language] = &[
    Language {
        programs: &["python", "pypy", "ipython"],
        program: ProgramArgument::AfterOption(&["c"]),
        variable: "os.environ[\"VAR\"]",
        ..DEFAULTS
    },
    Language {
        programs: &["perl"],
        program: ProgramArgument::AfterOption(&["e", "E"]),
        quotes: "'\"`",
        sigils: "$@",
        patterns: &[
            ("s", 2),
            ("tr", 2),
            ("y", 2),
            ("m", 1),
            ("q", 1),
            ("qq", 1),
            ("qr", 1),
            ("qw", 1),
        ],
        has_slash_patterns: true,
        comment: "#",
        allows_any_bytes: true,
        variable: "$ENV{VAR}",
    },
    Language {
        programs: &["ruby", "jruby"],
        program: ProgramArgument::AfterOption(&["e"]),
        quotes: "'\"`",
        sigils: "#",
        has_slash_patterns: true,
        variable: "ENV[\"VAR\"]",
        ..DEFAULTS
    },
    Language {
        programs: &["node", "nodejs", "deno", "bun"],
        program: ProgramArgument::AfterOption(&["e", "p", "eval", "print"]),
        quotes: "'\"`",
        sigils: "$",
        has_slash_patterns: true,
        comment: "//",
        variable: "process.env.VAR",
        ..DEFAULTS
    },
    Language {
        programs: &["php"],
        program: ProgramArgument::AfterOption(&["r", "R", "B", "E"]),
        quotes: "'\"`",
        sigils: "$",
        comment: "//",
        variable: "getenv(\"VAR\")",
        ..DEFAULTS
    },
    Language {
        programs: &["lua", "luajit", "Rscript", "R", "julia", "groovy", "elixir"],
        program: ProgramArgument::AfterOption(&["e", "E", "eval"]),
        sigils: "$",
        variable: "the environment variable VAR",
        ..DEFAULTS
    },
    Language {
        programs: &["fish", "csh", "tcsh", "pwsh", "nu", "elvish", "xonsh"],
        program: ProgramArgument::AfterOption(&["c", "Command"]),
        sigils: "$!(",
        variable: "\"$VAR\"",
        ..DEFAULTS
    },
    SQL,
    Language {
        programs: &["duckdb"],
        program: ProgramArgument::AfterDatabase,
        ..SQL
    },
    SQLITE,
    Language {
        programs: &["jq", "gojq", "jaq"],
        program: ProgramArgument::FirstOperand(&["--indent", "-L"]),
        quotes: "\"",
        variable: "env.VAR",
        ..DEFAULTS
    },
];

const SQL: Language = Language {
    programs: &["psql", "mysql", "mariadb"],
    program: ProgramArgument::AfterOption(&["c", "e", "command", "execute"]),
    quotes: "'\"`",
    comment: "--",
    ..DEFAULTS
};

const SQLITE: Language = Language {
    programs: &["sqlite"],
    program: ProgramArgument::AfterDatabase,
    ..SQL
};

pub(crate) const AWK: Language = Language {
    programs: &["awk", "gawk", "mawk", "nawk", "original-awk"],
    program: ProgramArgument::FirstOperand(&["-F", "-v", "--assign", "--field-separator"]),
    quotes: "\"",
    has_slash_patterns: true,
    allows_any_bytes: true,
    variable: "ENVIRON[\"VAR\"]",
    ..DEFAULTS
};

pub(crate) const SED: Language = Language {
    programs: &["sed", "gsed"],
    program: ProgramArgument::FirstOperand(&["-l", "--line-length"]),
    quotes: "",
    sigils: "&",
    patterns: &[("s", 2), ("y", 2)],
    has_slash_patterns: true,
    allows_any_bytes: true,
    ..DEFAULTS
};

// === impl Language ===

impl Language {
    /// Positions of the arguments that are programs.
    pub(crate) fn program_arguments(&self, arguments: &[&str]) -> Vec<usize> {
        let options_with_value = match self.program {
            ProgramArgument::AfterOption(options) => return after_options(arguments, options),
            ProgramArgument::AfterDatabase => return sqlite::programs(arguments).0,
            ProgramArgument::FirstOperand(options_with_value) => options_with_value,
        };
        if self.is_sed() {
            // With `-e`, the first operand is a file: `sed -n -e p -e q FILE`.
            let found = after_options(arguments, &["e", "expression"]);
            if !found.is_empty() {
                return found;
            }
        }
        let names_file = |option: &&str| ["-f", "--file", "--from-file"].contains(option);
        if arguments.iter().any(names_file) {
            return Vec::new();
        }
        first_operand(arguments, options_with_value)
            .into_iter()
            .collect()
    }

    /// Whether the program is an operand, which no option marks.
    pub(crate) fn has_program_operand(&self, arguments: &[&str]) -> bool {
        match self.program {
            ProgramArgument::AfterOption(_) => false,
            ProgramArgument::FirstOperand(_) => true,
            ProgramArgument::AfterDatabase => !arguments.contains(&"-c"),
        }
    }

    /// Whether the standard input is the program.
    pub(crate) fn reads_program(&self, arguments: &[&str]) -> bool {
        match self.program {
            ProgramArgument::AfterOption(_) => {
                arguments.iter().all(|word| word.starts_with('-'))
                    && self.program_arguments(arguments).is_empty()
            }
            ProgramArgument::FirstOperand(_) => false,
            ProgramArgument::AfterDatabase => sqlite::programs(arguments).1,
        }
    }

    fn is_sed(&self) -> bool {
        self.programs == SED.programs
    }

    /// Whether a placeholder that follows this code is inside a text or part of the code.
    pub(crate) fn surroundings(&self, code: &[u8], is_whole_argument: bool) -> Surroundings {
        if is_whole_argument && matches!(self.program, ProgramArgument::AfterDatabase) {
            return Surroundings::Sqlite(sqlite::Place::Whole);
        }
        if self.programs == SQLITE.programs {
            return Surroundings::Sqlite(sqlite::Place::after(code));
        }
        let mut index = 0;
        while index < code.len() {
            let previous = code[..index].last().copied();
            match self.literal(&code[index..], previous) {
                Some(Literal::Complete(length)) => index += length,
                Some(Literal::Open(end)) => return Surroundings::Text(end),
                None => index += 1,
            }
        }
        Surroundings::Code
    }

    /// The literal with which some code begins, if there is one.
    fn literal(&self, code: &[u8], previous: Option<u8>) -> Option<Literal> {
        let first = code[0];
        if self.quotes.as_bytes().contains(&first) {
            return Some(match end_of_text(code, 1, first) {
                Some(length) => Literal::Complete(length),
                None => Literal::Open(first),
            });
        }

        let comment = self.comment.as_bytes();
        // `$#` is a variable in several languages.
        if !comment.is_empty() && code.starts_with(comment) && previous != Some(b'$') {
            return Some(rest_of_line(code));
        }
        if let Some((opening_length, parts)) = self.pattern_opening(code, previous) {
            return Some(pattern(code, opening_length, parts));
        }
        if self.is_sed() && is_line_command(code, previous) {
            return Some(rest_of_line(code));
        }
        None
    }

    /// If the code begins with a pattern: the length of its letters and its delimiter, and the number of its
    /// parts.
    fn pattern_opening(&self, code: &[u8], previous: Option<u8>) -> Option<(usize, usize)> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        if self.has_slash_patterns && code[0] == b'/' {
            // After a value, the slash is a division.
            let divides = previous.is_some_and(|byte| is_word(byte) || b")]".contains(&byte));
            return (!divides).then_some((1, 1));
        }
        let follows_word = previous.is_some_and(|byte| is_word(byte) || b"$@%&".contains(&byte));
        if follows_word && !self.is_sed() {
            return None;
        }

        for (letters, parts) in self.patterns {
            let Some(after_letters) = code.strip_prefix(letters.as_bytes()) else {
                continue;
            };
            let Some(&delimiter) = after_letters.first() else {
                continue;
            };
            let is_usual = delimiter.is_ascii_punctuation() && !b"_,;)=".contains(&delimiter);
            // `sed` takes nearly every character as a delimiter.
            let is_for_sed = self.is_sed() && !is_word(delimiter) && delimiter != b' ';
            if is_usual || is_for_sed {
                return Some((letters.len() + 1, *parts));
            }
        }
        None
    }

    /// Whether a value means nothing but itself in these surroundings.
    pub(crate) fn allows(&self, value: &[u8], surroundings: Surroundings) -> bool {
        let end = match surroundings {
            Surroundings::Text(end) => end,
            Surroundings::Code => return is_inert(value),
            Surroundings::Sqlite(place) => return place.allows(value),
        };
        if !self.allows_any_bytes && std::str::from_utf8(value).is_err() {
            return false;
        }
        // Braces hold code in strings of several languages: f"{x}", "#{x}", "${x}", "@{[x]}".
        let is_special = |byte: &u8| {
            *byte == end
                || b"\\{}".contains(byte)
                || byte.is_ascii_control()
                || self.sigils.as_bytes().contains(byte)
        };
        !value.iter().any(is_special)
    }
}

/// Whether a value has only characters that mean nothing to any shell or language.
pub(crate) fn is_inert(value: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-./:@%+,=".contains(byte);
    value.iter().all(is_plain)
}

/// Positions of the texts that belong to options such as `-e`. Other short options may stand before the letter,
/// as in `-ne`.
fn after_options(arguments: &[&str], options: &[&str]) -> Vec<usize> {
    let mut found: Vec<usize> = Vec::new();
    for (at, argument) in arguments.iter().enumerate() {
        if found.contains(&at) {
            // This argument is the text of the option before it.
            continue;
        }
        if let Some(long_option) = argument.strip_prefix("--") {
            match long_option.split_once('=') {
                Some((name, _)) if options.contains(&name) => found.push(at),
                None if options.contains(&long_option) => found.push(at + 1),
                _ => {}
            }
        } else if let Some(letters) = argument.strip_prefix('-') {
            let position = options
                .iter()
                .filter(|option| option.len() == 1)
                .filter_map(|it| letters.find(it))
                .min();
            let is_last = position.is_some_and(|position| position + 1 == letters.len());
            if options.contains(&letters) || is_last {
                found.push(at + 1);
            } else if position.is_some() {
                // The text follows in the same argument, as in `-eTEXT`.
                found.push(at);
            }
        } else if !found.is_empty() {
            break;
        }
    }
    found
}

/// Position of the first argument that is neither an option nor the value of an option.
fn first_operand(arguments: &[&str], options_with_value: &[&str]) -> Option<usize> {
    let mut at = 0;
    while let Some(argument) = arguments.get(at) {
        if *argument == "--" {
            at += 1;
            break;
        }
        if !argument.starts_with('-') || argument.len() == 1 {
            break;
        }
        at += match *argument {
            "--arg" | "--argjson" | "--slurpfile" | "--rawfile" => 3,
            option if options_with_value.contains(&option) => 2,
            _ => 1,
        };
    }
    (at < arguments.len()).then_some(at)
}

/// Reads a comment or a text that ends with its line.
fn rest_of_line(code: &[u8]) -> Literal {
    match code.iter().position(|byte| *byte == b'\n') {
        Some(length) => Literal::Complete(length),
        None => Literal::Open(b'\n'),
    }
}

/// Reads a pattern whose letters and delimiter have this length together.
fn pattern(code: &[u8], opening_length: usize, parts: usize) -> Literal {
    let open = code[opening_length - 1];
    let close = closing(open);
    let mut end = opening_length;
    for part in 1..=parts {
        match end_of_text(code, end, close) {
            Some(end_of_part) => end = end_of_part,
            None => return Literal::Open(close),
        }
        if part < parts && open != close {
            // The second part of `s{a}{b}` has an opening delimiter of its own.
            end += 1;
        }
    }
    Literal::Complete(end.min(code.len()))
}

/// Position after the character that ends a text. Returns `None` if the text goes on.
fn end_of_text(text: &[u8], from: usize, end: u8) -> Option<usize> {
    let mut index = from;
    while let Some(byte) = text.get(index) {
        if *byte == b'\\' {
            // The next character belongs to the backslash, and ends nothing.
            index += 2;
        } else if *byte == end {
            return Some(index + 1);
        } else {
            index += 1;
        }
    }
    None
}

/// The delimiter that ends a part of a pattern which this one has opened.
fn closing(open: u8) -> u8 {
    match open {
        b'(' => b')',
        b'[' => b']',
        b'{' => b'}',
        b'<' => b'>',
        other => other,
    }
}

/// Whether the code begins with a command of `sed` that takes the rest of its line as text, such as `1i TEXT`.
fn is_line_command(code: &[u8], previous: Option<u8>) -> bool {
    let is_in_word = previous.is_some_and(|byte| byte.is_ascii_alphabetic());
    let has_text = code.get(1).is_some_and(|byte| b" \\".contains(byte));
    !is_in_word && b"aicrw".contains(&code[0]) && has_text
}
