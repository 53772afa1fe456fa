//! Hides passwords and tokens in command lines that are shown in the interface, the log or an error.
//!
//! The command lines are those of unknown programs, so secrets are recognised by the words before them.

use std::ops::Range;

use super::{REDACTED, redact_one, secret_name};

/// Words that are followed by a secret although their name does not suggest one: a flag and a command of `redis-cli`,
/// and the kinds of credentials in an `Authorization` header.
const BEFORE_SECRET: [&str; 5] = ["-a", "auth", "bearer", "basic", "token"];
const QUOTES: [char; 2] = ['\'', '"'];

/// A command line as a shell reads it, with `***` in place of its secrets.
#[must_use]
pub fn hide_in_line(line: &str) -> String {
    hide_in_words(split(line))
}

/// The arguments of a program as one line, with `***` in place of their secrets.
pub fn hide_in_words<'w>(words: impl IntoIterator<Item = &'w str>) -> String {
    let mut shown = Vec::new();
    let mut previous = "";
    let mut is_mysql = false;
    for word in words {
        shown.push(if is_secret_after(previous, word) {
            REDACTED.to_owned()
        } else if is_mysql && word.starts_with("-p") && word != "-p" {
            format!("-p{REDACTED}")
        } else {
            hide_in_word(word)
        });
        is_mysql |= word.contains("mysql") || word.contains("mariadb");
        previous = word;
    }
    shown.join(" ")
}

/// Hides the secrets in a value that was refused, which may be a URL or a command. All other text stays as it is, so
/// that the user recognises the value.
pub(crate) fn hide_in_refused(value: &str) -> String {
    let value = hide_in_mistyped_key(redact_one(value));
    let may_have_secrets = value.contains(char::is_whitespace) || value.contains("://");
    let hidden = hide_in_line(&value);
    let has_hidden_more = hidden != split(&value).join(" ");
    if may_have_secrets && has_hidden_more {
        hidden
    } else {
        value
    }
}

/// Hides the value in `password:x` or `password = x`, which YAML reads as one text.
fn hide_in_mistyped_key(text: String) -> String {
    const ENDINGS: [&str; 7] = [
        "password",
        "token",
        "secret",
        "_auth",
        "authorization",
        "-key",
        "_key",
    ];
    let lower_case = text.to_ascii_lowercase();
    let follows_secret_name = |at: &usize| {
        ENDINGS
            .iter()
            .any(|it| lower_case[..*at].trim_end().ends_with(it))
    };
    let mut separators = text.match_indices([':', '=']).map(|(at, _)| at);
    match separators.find(follows_secret_name) {
        Some(at) => format!("{}{REDACTED}", &text[..=at]),
        None => text,
    }
}

/// Whether anything in a piece of a configuration file suggests a secret. A hint must not quote such a piece.
pub(crate) fn may_have_secret(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let mut words = text.split(|it: char| !it.is_alphanumeric() && it != '-');
    let is_suspect = |word: &str| {
        is_secret_name(word)
            || BEFORE_SECRET.contains(&word)
            || ["authorization", "env", "headers"].contains(&word)
    };
    text.contains("://") || text.contains('@') || words.any(is_suspect)
}

/// Whether a word is a secret because of the word before it.
fn is_secret_after(previous: &str, word: &str) -> bool {
    let previous = previous.to_ascii_lowercase();
    if ["-u", "--user"].contains(&previous.as_str()) {
        // A user name alone is not a secret, and a URL has its own rule.
        return word.contains(':') && !word.contains("://");
    }
    let is_flag = previous.starts_with('-') && !previous.contains('=');
    let is_header = previous.ends_with(':');
    BEFORE_SECRET.contains(&previous.as_str())
        || ((is_flag || is_header) && is_secret_name(&previous))
}

fn hide_in_word(word: &str) -> String {
    if let Some(end) = end_of_secret_name(word) {
        return redact_one(&format!("{}{REDACTED}", &word[..=end]));
    }
    if word.starts_with("--user=") && word.contains(':') {
        return format!("--user={REDACTED}");
    }
    if let Some(password) = password_before_host(word) {
        return format!(
            "{}{REDACTED}{}",
            &word[..password.start],
            &word[password.end..]
        );
    }
    if !word.contains(char::is_whitespace) {
        return redact_one(word);
    }

    // A script for `sh -c` and an HTTP header have words of their own.
    if split(word).len() > 1 {
        return hide_in_line(word);
    }
    let Some(start) = word.find(QUOTES) else {
        return redact_one(word);
    };
    let (before, quoted) = word.split_at(start + 1);
    let quote = &word[start..=start];
    let (inner, after) = quoted.rsplit_once(quote).unwrap_or((quoted, ""));
    // The password of a URL may have spaces.
    let is_url = before.contains("://")
        || inner
            .split(' ')
            .next()
            .is_some_and(|first| first.contains("://"));
    if is_url {
        return redact_one(word);
    }
    format!("{before}{}{quote}{after}", hide_in_line(inner))
}

/// The place of the password in a connection string that is not a URL: `user:password@host`, as the drivers of Go take
/// it, and Oracle's `user/password@host`.
fn password_before_host(word: &str) -> Option<Range<usize>> {
    let end = word.rfind('@')?;
    let start = word[..end].find([':', '/'])? + 1;
    let user = &word[..start - 1];
    let password = &word[start..end];

    let is_url = word[..end].contains("://");
    let is_path = word[user.len()..].starts_with('/')
        && (user.is_empty() || user.ends_with(['=', '.', '\'', '"']) || password.contains('/'));
    // A word with spaces is mostly a script, whose words are looked at one by one.
    let is_script = user.contains(' ')
        || word[end..].contains(' ')
        || (password.contains(' ') && !word[end..].starts_with("@tcp("));
    (!is_url && !is_path && !is_script && !password.is_empty()).then_some(start..end)
}

/// The position of the `=` or `:` behind the first secret name in a word, which may be a URL or a JSON object.
fn end_of_secret_name(word: &str) -> Option<usize> {
    word.match_indices(['=', ':'])
        .map(|(position, _)| position)
        .find(|position| {
            let before = &word[..*position];
            let name = before
                .rsplit(['?', '&', '=', '{', ',', ';'])
                .next()
                .unwrap_or_default();
            // The keys and values of a connection string may have spaces, as in `Server=db;User Id=app;Pwd=two words`.
            let is_connection_string =
                before.contains('=') && before[..before.len() - name.len()].ends_with(';');
            let is_assignment = word[*position..].starts_with('=')
                && (!before.contains(' ') || is_connection_string);
            let rest = &word[*position + 1..];
            // A quoted HTTP header may lack the space after its colon, as in `'X-Api-Key:secret'`.
            let is_header = before.starts_with(QUOTES)
                && before.contains('-')
                && !word.contains(' ')
                && !rest.starts_with("//");
            (is_assignment || is_header || name.ends_with('"')) && is_secret_name(name)
        })
}

fn is_secret_name(name: &str) -> bool {
    let lower_case = name.to_ascii_lowercase();
    let lower_case = lower_case.trim_end();
    let has_secret_end = ["pwd", "sig", "signature"]
        .iter()
        .any(|end| lower_case.ends_with(end));
    secret_name(name) || lower_case.contains("pass") || has_secret_end
}

/// Splits a line at the spaces that are neither in quotes nor behind a backslash. The words keep their quotes.
fn split(line: &str) -> Vec<&str> {
    let mut open_quote = None;
    let mut is_escaped = false;
    let is_separator = |character: char| {
        let was_escaped = std::mem::take(&mut is_escaped);
        match open_quote {
            _ if was_escaped => {}
            Some(quote) if quote == character => open_quote = None,
            None | Some('"') if character == '\\' => is_escaped = true,
            None if QUOTES.contains(&character) => open_quote = Some(character),
            None => return character.is_whitespace(),
            Some(_) => {}
        }
        false
    };
    line.split(is_separator)
        .filter(|word| !word.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_the_arguments_of_a_program_are_hidden() {
        let words = [
            "app",
            "--requirepass",
            "a b",
            "-Ddb.password=c",
            "--port=1",
            "db://u:d@h",
            "redis-cli -a e ping",
        ];
        let expected =
            "app --requirepass *** -Ddb.password=*** --port=1 db://***@h redis-cli -a *** ping";
        assert_eq!(hide_in_words(words), expected);
    }

    #[test]
    fn passwords_in_connection_strings_are_hidden() {
        for (word, expected) in [
            ("app:hush@tcp(db:3306)/x", "app:***@tcp(db:3306)/x"),
            ("app:two words@tcp(db)/x", "app:***@tcp(db)/x"),
            ("--dsn=app:a@b/c@unix(/s)/x", "--dsn=app:***@unix(/s)/x"),
            ("scott/hush@db:1521/x", "scott/***@db:1521/x"),
            ("jdbc:oracle:thin:scott/hush@//db/x", "jdbc:***@//db/x"),
            ("app --dsn u:hush@db run", "app --dsn u:***@db run"),
            ("Server=db;Pwd=hush", "Server=db;Pwd=***"),
            ("User Id=app; PWD =two words", "User Id=app; PWD =***"),
            ("host=db password=hush", "host=db password=***"),
            ("https://h/b?sv=1&sig=hush", "https://h/b?sv=***&sig=***"),
        ] {
            assert_eq!(hide_in_words([word]), expected);
        }
        for harmless in [
            "/opt/openssl@3/bin/x",
            "./node_modules/@a/b",
            "ann@host:a/b",
        ] {
            assert_eq!(hide_in_words([harmless]), harmless);
        }
    }

    #[test]
    fn only_the_secrets_of_an_invalid_value_are_redacted() {
        for (value, expected) in [
            ("redis-cli -a hush ping", "redis-cli -a *** ping"),
            ("htp://h/?token=hush", "htp://h/?token=***"),
            (" 5  s", " 5  s"),
            ("key=value", "key=value"),
        ] {
            assert_eq!(hide_in_refused(value), expected);
        }
    }

    #[test]
    fn secrets_in_a_line_for_the_shell_are_hidden() {
        for (line, expected) in [
            ("redis-cli -a 'two words' ping", "redis-cli -a *** ping"),
            (r#"redis-cli -a "say \" so" ping"#, "redis-cli -a *** ping"),
            (r"redis-cli -a two\ words ping", "redis-cli -a *** ping"),
            ("PGPASSWORD='two words' psql", "PGPASSWORD=*** psql"),
            ("app --password 'not closed", "app --password ***"),
            (
                r#"sh -c "app --token 'a b' run""#,
                r#"sh -c "app --token *** run""#,
            ),
            (
                r#"curl -d '{"a": 1, "password": "hush"}' h"#,
                r#"curl -d '{"a": 1, "password":*** h"#,
            ),
            (
                "MYSQL_PWD=hush mysqladmin ping",
                "MYSQL_PWD=*** mysqladmin ping",
            ),
            ("curl --user=admin:hush h", "curl --user=*** h"),
            ("curl -H 'X-Api-Key:hush' h", "curl -H 'X-Api-Key:*** h"),
            (
                "curl -H 'Authorization: Token hush' h",
                "curl -H 'Authorization: Token ***' h",
            ),
            ("curl -u admin:hush http://h/", "curl -u *** http://h/"),
            (
                "curl -H 'Authorization: Bearer hush' h",
                "curl -H 'Authorization: Bearer ***' h",
            ),
            ("curl -H 'X-Api-Key: hush' h", "curl -H 'X-Api-Key: ***' h"),
            (r#"curl "http://u:it's@h/""#, r#"curl "http://***@h/""#),
            ("curl 'http://u:two words@h/'", "curl 'http://***@h/'"),
            (
                "curl http://u:hush@h/?a=1&token=hush",
                "curl http://***@h/?a=***&token=***",
            ),
            (
                "mysqladmin -u root -phush ping",
                "mysqladmin -u root -p*** ping",
            ),
            (
                "redis-cli -p6379 ping | grep 'a b'",
                "redis-cli -p6379 ping | grep 'a b'",
            ),
        ] {
            assert_eq!(hide_in_line(line), expected);
        }
    }
}
