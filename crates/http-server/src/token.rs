//! The tokens of the admin interface and their scopes. API clients send a bearer token, and browsers send a
//! code in a cookie.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::hmac;
use settings::WatchedFile;
use settings::secret::Secret;

/// The permissions of a token. Each scope includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Read everything but the saved state.
    Read,
    /// Also change the log level, reload, drain, pause, save and stop.
    Operate,
    /// Also download and replace the state, start replicas, and make changes that cannot be undone.
    Admin,
}

/// Who may use an admin interface.
#[derive(Debug)]
pub struct Access {
    /// The name of the image, for the login form and its cookie.
    pub image: &'static str,
    /// Whether the interface listens on a loopback address. Requests for other hosts are refused then.
    pub is_loopback: bool,
    /// Whether this process runs in Kubernetes, where only the containers of its pod share its loopback address.
    pub is_in_pod: bool,
    /// `None` if the interface needs no token.
    pub tokens: Option<Tokens>,
}

/// The token of each scope that has one.
#[derive(Debug, Default)]
pub struct Tokens(Vec<(Scope, Token)>);

/// The token of the admin interface, which is read again when its file changes.
#[derive(Debug)]
pub struct TokenFile(WatchedFile<Secret>);

#[derive(Debug)]
enum Token {
    File(Box<TokenFile>),
    Generated(Arc<Secret>),
}

// === impl Scope ===

impl Scope {
    /// The name of the scope, as in messages and documents.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Operate => "operate",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

// === impl Tokens ===

impl Tokens {
    /// Generates one random token with the scope `read`, and also returns it for the user.
    pub fn generate_for_reading() -> std::io::Result<(Self, Arc<Secret>)> {
        let mut bytes = [0; 24];
        getrandom::fill(&mut bytes)
            .map_err(|_| std::io::Error::other("the kernel gives no random numbers for a token"))?;
        let token = Arc::new(Secret::from(hex::encode(bytes)));
        let tokens = Self(vec![(Scope::Read, Token::Generated(Arc::clone(&token)))]);
        Ok((tokens, token))
    }

    /// Whether users find the token in the log, and not in a file.
    pub(crate) fn are_generated(&self) -> bool {
        matches!(self.0[..], [(_, Token::Generated(_))])
    }

    /// Adds a token. Fails with the other scope if that has the same token.
    pub fn add(&mut self, scope: Scope, file: TokenFile) -> Result<(), Scope> {
        if let Some(other) = file.0.current().and_then(|it| self.scope_of(it.expose())) {
            return Err(other);
        }
        self.0.push((scope, Token::File(Box::new(file))));
        Ok(())
    }

    /// The scope of a token. If a change of the files gives two scopes the same token, the lower one counts.
    pub(crate) fn scope_of(&self, token: &str) -> Option<Scope> {
        self.0
            .iter()
            .filter(|(_, known)| known.admits(token))
            .map(|(scope, _)| *scope)
            .min()
    }

    /// The scope of the code in a browser's cookie.
    pub(crate) fn scope_of_code(&self, code: &str) -> Option<Scope> {
        self.0
            .iter()
            .filter(|(_, known)| known.admits_code(code))
            .map(|(scope, _)| *scope)
            .min()
    }

    /// The code for the cookie of a browser that has submitted this token; `None` if the token is not valid.
    pub(crate) fn code_of(&self, token: &str) -> Option<String> {
        let (_, known) = self.0.iter().find(|(_, known)| known.admits(token))?;
        known.code()
    }
}

// === impl TokenFile ===

impl TokenFile {
    /// Reads a token from a file, and checks that clients can send it.
    pub fn open(path: &Path) -> std::io::Result<Self> {
        WatchedFile::open(path, Secret::read_token).map(Self)
    }
}

// === impl Token ===

impl Token {
    /// Whether `given` is the token. While the file cannot be read, no token is accepted.
    fn admits(&self, given: &str) -> bool {
        self.current().is_some_and(|token| token.matches(given))
    }

    /// Returns the code that a browser keeps in its cookie. It is an HMAC, so the token cannot be computed from it.
    fn code(&self) -> Option<String> {
        let token = self.current()?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, token.expose().as_bytes());
        Some(hex::encode(hmac::sign(&key, b"admin interface")))
    }

    /// Whether `given` is the cookie code of the current token.
    fn admits_code(&self, given: &str) -> bool {
        self.code()
            .is_some_and(|code| Secret::from(code).matches(given))
    }

    /// The token, read again if its file has changed.
    fn current(&self) -> Option<Arc<Secret>> {
        match self {
            Self::File(file) => file.0.current(),
            Self::Generated(token) => Some(Arc::clone(token)),
        }
    }
}
