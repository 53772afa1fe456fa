//! Decides which values may stand in the SQL and the dot commands of `sqlite3`.

/// Options that have one value which is not SQL.
const OPTIONS_WITH_VALUE: [&str; 9] = [
    "escape",
    "init",
    "maxsize",
    "mmap",
    "newline",
    "nonce",
    "nullvalue",
    "separator",
    "vfs",
];
/// The beginning and the end of strings, quoted names and comments. A backslash escapes nothing.
const LITERALS: [(&[u8], &[u8]); 6] = [
    (b"'", b"'"),
    (b"\"", b"\""),
    (b"`", b"`"),
    (b"[", b"]"),
    (b"--", b"\n"),
    (b"/*", b"*/"),
];

/// Where a placeholder stands.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Place {
    /// The whole argument, so the value is meant to be the SQL.
    Whole,
    /// In a literal that ends with this character.
    Literal(u8),
    /// In a statement, where only a number or a name is harmless.
    Statement,
    /// In a quoted argument of a dot command, which ends with this character.
    QuotedArgument(u8),
    /// In any other part of a dot command, which may reach a shell.
    DotCommand,
}

/// The positions of the arguments with SQL, and whether standard input is SQL too.
pub(crate) fn programs(arguments: &[&str]) -> (Vec<usize>, bool) {
    let mut programs = Vec::new();
    let mut operands = 0;
    let mut words = arguments.iter().enumerate();
    while let Some((at, word)) = words.next() {
        let option = word.starts_with('-').then(|| word.trim_start_matches('-'));
        match option {
            Some("cmd" | "c" | "s") => programs.extend(words.next().map(|(at, _)| at)),
            Some(option) if OPTIONS_WITH_VALUE.contains(&option) => _ = words.next(),
            Some(_) => {}
            None => {
                // The first operand is the database.
                programs.extend((operands > 0).then_some(at));
                operands += 1;
            }
        }
    }
    let has_command = arguments.iter().any(|word| ["-c", "-s"].contains(word));
    (programs, operands <= 1 && !has_command)
}

impl Place {
    /// The place of a placeholder that follows this code.
    pub(crate) fn after(mut code: &[u8]) -> Place {
        let mut is_line_start = true;
        while let Some(&first) = code.first() {
            let literal = LITERALS.iter().find(|(start, _)| code.starts_with(start));
            let is_dot_command = is_line_start && first == b'.';
            let mut length = 1;
            if let Some(&(start, end)) = literal {
                let Some(at) = code[start.len()..]
                    .windows(end.len())
                    .position(|it| it == end)
                else {
                    return Place::Literal(end[0]);
                };
                length = start.len() + at + end.len();
            } else if is_dot_command {
                let Some(at) = code.iter().position(|&byte| byte == b'\n') else {
                    return Place::in_dot_command(code);
                };
                length = at;
            }
            is_line_start = code[length - 1] == b'\n';
            code = &code[length..];
        }
        Place::Statement
    }

    fn in_dot_command(line: &[u8]) -> Place {
        let mut quote = None;
        for &byte in line {
            match quote {
                None if b"'\"".contains(&byte) => quote = Some(byte),
                Some(open) if open == byte => quote = None,
                _ => {}
            }
        }
        // These commands evaluate their arguments after they have removed the quotes.
        let commands = [b".sh", b".sy", b".pa"];
        let evaluates = line.contains(&b'|') || commands.iter().any(|it| line.starts_with(*it));
        quote
            .filter(|_| !evaluates)
            .map_or(Place::DotCommand, Place::QuotedArgument)
    }

    /// Whether a value means nothing but itself here.
    pub(crate) fn allows(self, value: &[u8]) -> bool {
        let has_only = |others: &[u8]| {
            (value.iter())
                .all(|it| it.is_ascii_alphanumeric() || !it.is_ascii() || others.contains(it))
        };
        match self {
            Place::Whole => true,
            Place::Literal(end) => !value.contains(&end),
            Place::Statement => {
                has_only(b"_") || str::from_utf8(value).is_ok_and(|it| it.parse::<f64>().is_ok())
            }
            Place::QuotedArgument(end) => !value
                .iter()
                .any(|it| [end, b'\\', b'|', b'\n'].contains(it)),
            Place::DotCommand => has_only(b"_-./:@%+,="),
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_placeholder_that_is_the_whole_argument_may_be_any_sql() {
        const SQL: &str = "select 'a \"b\"', '$(date)';";
        let fill = |command: [&str; 3]| {
            crate::fill(&command.map(String::from), &|name| {
                (name == "v").then(|| SQL.into())
            })
        };
        assert_eq!(fill(["sqlite3", "db", "{v}"]).unwrap()[2], SQL);
        assert_eq!(fill(["duckdb", "db", "{v}"]).unwrap()[2], SQL);
        for argument in ["{v}", "'{v}'", "\"{v}\""] {
            let script = format!("sqlite3() {{ printf %s \"$2\"; }}; sqlite3 db {argument}");
            let words = fill(["sh", "-c", &script]).unwrap();
            let output = std::process::Command::new("sh").args(&words[1..]).output();
            assert_eq!(output.unwrap().stdout, SQL.as_bytes(), "{argument}");
        }

        assert!(fill(["sqlite3", "db", "{v} limit 1"]).is_err());
        for script in [
            "echo 'select 1 where 1 =' {v} | sqlite3 db",
            "printf 'select %s' {v} | sqlite3 db",
        ] {
            assert!(fill(["sh", "-c", script]).is_err(), "{script}");
        }
        for argument in ["\"$START\"{v}", "\"$(cat start){v}\"", "`cat start`{v}"] {
            assert!(
                fill(["sh", "-c", &format!("sqlite3 db {argument}")]).is_err(),
                "{argument}"
            );
        }
    }

    #[test]
    fn a_value_that_would_become_sql_is_refused_and_a_harmless_one_is_not() {
        let cases: [(&[&str], &str, &str); 9] = [
            (
                &["sqlite3", "db", "select '{v}'"],
                "Zoë {a} \\ \"b\"; --\n",
                "O'Brien",
            ),
            (
                &[
                    "sqlite3",
                    "-separator",
                    ";",
                    "db",
                    ".mode csv",
                    "select {v}",
                ],
                "-1.5",
                "1+1",
            ),
            (
                &["sqlite3", "-cmd", "select '\\', /* ' */ {v}", "db"],
                "7",
                "1 or 1",
            ),
            (&["sqlite3", "db", ".import {v} t"], "/in/é-1.csv", "a b"),
            (
                &["sqlite3", "db", ".import '{v}' t"],
                "/in/a b.csv",
                "|date",
            ),
            (&["sqlite3", "db", ".shell echo '{v}'"], "a", "a;date"),
            (
                &["sh", "-c", "sqlite3 db \"select '{v}'\" > out"],
                "a b",
                "O'Brien",
            ),
            (
                &["sh", "-c", "sqlite3 db <<END\nselect '{v}';\nEND"],
                "a b",
                "O'Brien",
            ),
            (&["duckdb", "db", "select '{v}'"], "a b", "O'Brien"),
        ];
        let is_filled = |command: &[&str], value: &str| {
            let command: Vec<String> = command.iter().map(ToString::to_string).collect();
            crate::fill(&command, &|name| (name == "v").then(|| value.into())).is_ok()
        };
        for (command, harmless, harmful) in cases {
            assert!(is_filled(command, harmless), "{command:?}");
            assert!(!is_filled(command, harmful), "{command:?}");
        }
        assert!(is_filled(
            &["sqlite3", "-separator", ";", "{v}", ".dump"],
            "O'Brien.db"
        ));
        assert!(is_filled(&["grep", "sqlite", "a", "{v}"], "O'Brien.db"));
    }
}
