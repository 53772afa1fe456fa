//! Access tokens of the queue, and what each allows.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail};
use axum::http::HeaderMap;
use management::{ConfigError, Location, Secret, WatchedFile, bearer};
use parking_lot::Mutex;

/// Permissions of a token. Each includes the ones before it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Scope {
    /// Submit files, and read the state of the queue.
    Submit,
    /// Work on items.
    Work,
    /// Everything.
    Admin,
}

/// The accepted tokens with their permissions, which follow the changes of their file. Without a file, all requests are
/// allowed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tokens {
    file: Option<WatchedFile<Vec<(Scope, Secret)>>>,
    /// The token to send, if the file has several with the most permissions.
    preferred: Arc<Mutex<Option<Secret>>>,
}

// === impl Scope ===

impl Scope {
    const ALL: [Self; 3] = [Self::Submit, Self::Work, Self::Admin];

    pub(crate) fn as_str(self) -> &'static str {
        ["submit", "work", "admin"][self as usize]
    }
}

// === impl Tokens ===

impl Tokens {
    /// Reads a file that has a line for each token: a scope and the token, or a token alone, which allows
    /// everything. Empty lines and lines that begin with `#` are skipped.
    pub(crate) fn read(path: &Path) -> Result<Self> {
        WatchedFile::open(path, read_file).map(|file| Self {
            file: Some(file),
            preferred: Arc::default(),
        })
    }

    /// Why the file cannot be used at the moment. No token is accepted meanwhile.
    pub(crate) fn error(&self) -> Option<String> {
        self.file.as_ref()?.error()
    }

    /// Fails if others could reach the queue and none would need a token.
    pub(crate) fn ensure_protects(&self, listen: SocketAddr) -> Result<(), ConfigError> {
        if listen.ip().is_loopback() || self.file.is_some() {
            return Ok(());
        }
        let message = format!(
            "other machines can reach {listen}, so the queue needs tokens: add --token-file, or \
             listen on 127.0.0.1"
        );
        let flag = Location::Flag("listen".to_owned());
        Err(ConfigError::message(flag, message))
    }

    /// The token to send: one with the most permissions.
    pub(crate) fn best(&self) -> Option<Secret> {
        self.candidates().into_iter().next()
    }

    /// All tokens with the most permissions. The preferred one comes first, and then the last one of the file.
    pub(crate) fn candidates(&self) -> Vec<Secret> {
        let Some(file) = &self.file else {
            return Vec::new();
        };
        let tokens = file.last_valid();
        let best_scope = tokens.iter().map(|(scope, _)| *scope).max();
        let mut candidates: Vec<Secret> = tokens
            .iter()
            .filter(|(scope, _)| Some(*scope) == best_scope)
            .rev()
            .map(|(_, token)| token.clone())
            .collect();
        if let Some(preferred) = &*self.preferred.lock() {
            candidates.sort_by_key(|token| token.expose() != preferred.expose());
        }
        candidates
    }

    /// Lets all clones send this token for as long as it is one of the [`Tokens::candidates`].
    pub(crate) fn prefer(&self, token: Secret) {
        *self.preferred.lock() = Some(token);
    }

    /// Whether there is a token file.
    pub(crate) fn are_required(&self) -> bool {
        self.file.is_some()
    }

    pub(crate) fn admit(&self, headers: &HeaderMap, scope: Scope) -> bool {
        let Some(file) = &self.file else {
            return true;
        };
        let given = bearer(headers).unwrap_or_default();
        let admits = |(of, token): &(Scope, Secret)| *of >= scope && token.matches(given);
        file.current()
            .is_some_and(|tokens| tokens.iter().any(admits))
    }
}

fn read_file(path: &Path) -> Result<Vec<(Scope, Secret)>> {
    let file = path.display();
    let text = management::read_text(path, 64 * 1024)
        .with_context(|| format!("reading the token file {file} failed"))?;

    let mut tokens = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let token = token(line).map_err(|problem| anyhow!("{file}:{number}: {problem}"))?;
        tokens.push(token);
    }
    if tokens.is_empty() {
        bail!("the token file {file} is empty; add a line such as `admin TOKEN`");
    }
    Ok(tokens)
}

/// Reads a line such as `admin TOKEN`. People also write `admin: TOKEN` and `admin=TOKEN`, as in other files.
fn token(line: &str) -> Result<(Scope, Secret)> {
    const EXPECTED: &str = "expected `submit TOKEN`, `work TOKEN` or `admin TOKEN`";

    let is_separator = |c: char| c.is_whitespace() || c == ':' || c == '=';
    let (first, rest) = line.split_once(is_separator).unwrap_or((line, ""));
    let scope = Scope::ALL
        .into_iter()
        .find(|scope| scope.as_str().eq_ignore_ascii_case(first));
    let (scope, token) = match scope {
        Some(scope) => (scope, rest.trim_start_matches(is_separator)),
        None => (Scope::Admin, line),
    };

    let token = without_quotes(token);
    if token.is_empty() {
        bail!("the line has no token; {EXPECTED}");
    }
    if token.contains(char::is_whitespace) {
        bail!("invalid line; {EXPECTED}");
    }
    management::secret::check_token(token)?;
    Ok((scope, Secret::from(token.to_owned())))
}

/// The text between two equal quotation marks, which no token begins and ends with.
fn without_quotes(text: &str) -> &str {
    let between = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    between('"').or(between('\'')).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_people_write_them() {
        for line in [
            "work secret",
            "work\tsecret",
            "work: secret",
            "work=secret",
            "work = \"secret\"",
            "WORK 'secret'",
        ] {
            let (scope, token) = token(line).unwrap();
            assert_eq!((scope, token.expose()), (Scope::Work, "secret"), "{line}");
        }
        for text in ["secret", "worker", "a=b", "c2VjcmV0==", "user:password"] {
            let (scope, token) = token(text).unwrap();
            assert_eq!((scope, token.expose()), (Scope::Admin, text));
        }
    }

    #[test]
    fn lines_without_a_usable_token_are_refused_without_showing_it() {
        for (line, expected) in [
            ("admin", "has no token"),
            ("admin:", "has no token"),
            ("read secret", "expected `submit TOKEN`"),
            ("admin one secret", "expected `submit TOKEN`"),
            ("admin sec\u{200b}ret", "U+200B"),
        ] {
            let error = token(line).unwrap_err().to_string();
            assert!(error.contains(expected), "{line}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_file_of_windows_has_the_same_tokens() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        std::fs::write(&path, "\u{feff}# tokens\r\n\r\nadmin secret\r\n").unwrap();
        let tokens = Tokens::read(&path).unwrap();
        assert_eq!(tokens.best().unwrap().expose(), "secret");

        std::fs::write(&path, "work a\nadmin one two\n").unwrap();
        let error = Tokens::read(&path).unwrap_err().to_string();
        assert!(
            error.ends_with(
                "tokens:2: invalid line; expected `submit TOKEN`, `work TOKEN` or `admin TOKEN`"
            ),
            "{error}"
        );
    }
}
