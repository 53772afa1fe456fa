//! Hides passwords and tokens in command lines that are shown in the interface, the log or an error.
//!
//! The command lines are those of unknown programs, so secrets are recognised by the words before them.

use super::{REDACTED, redact_one, secret_name};

/// Words that are followed by a secret although their name does not say so: a flag and a command of `redis-cli`, and
/// the kinds of credentials in an `Authorization` header.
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
    let value = redact_one(value);
    let may_have_secrets = value.contains(char::is_whitespace) || value.contains("://");
    let hidden = hide_in_line(&value);
    let has_hidden_more = hidden != split(&value).join(" ");
    if may_have_secrets && has_hidden_more {
        hidden
    } else {
        value
    }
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
        return format!("{}{REDACTED}", redact_one(&word[..=end]));
    }
    if word.starts_with("--user=") && word.contains(':') {
        return format!("--user={REDACTED}");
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

/// The position of the `=` or `:` behind the first secret name in a word, which may be a URL or a JSON object.
fn end_of_secret_name(word: &str) -> Option<usize> {
    let mut positions = word.match_indices(['=', ':']).map(|(position, _)| position);
    positions.find(|position| {
        let before = &word[..*position];
        let name = before
            .rsplit(['?', '&', '=', '{', ','])
            .next()
            .unwrap_or_default();
        let is_assignment = word[*position..].starts_with('=') && !before.contains(' ');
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
    secret_name(name) || lower_case.contains("pass") || lower_case.ends_with("_pwd")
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
    fn a_refused_value_loses_only_its_secrets() {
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
                "curl http://***@h/?a=1&token=***",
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
