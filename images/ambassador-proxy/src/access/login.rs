//! Chooses the password with which a new connection authenticates.
//!
//! The password file and the servers cannot change at the same moment. If the file is first, the proxy falls back on
//! the passwords that the file had before. If a server is first, new connections wait a little for the file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cache_protocol::resp::push_request;
use management::Secret;
use management::facts::event_lifetime;
use parking_lot::Mutex;
use routing::config::{Address, Password};
use tracing::warn;

/// How many passwords of the file are remembered, with the present one.
const PASSWORDS_MAX: usize = 3;
/// New connections wait for a changed file during this time after a server has begun to refuse a login that worked.
const FILE_WAIT_MAX: Duration = Duration::from_secs(10);

/// A user with a password that may change.
#[derive(Debug)]
pub(crate) struct Login {
    user: Option<String>,
    /// `None` if the password is in the configuration file.
    file: Option<PathBuf>,
    passwords: Mutex<Passwords>,
}

#[derive(Debug, Default)]
struct Passwords {
    /// The passwords that the file has had, beginning with the newest.
    recent: Vec<Secret>,
    /// The password that a server has accepted last.
    accepted: Option<Secret>,
    /// Since when servers refuse all passwords.
    refused_since: Option<Instant>,
    /// Whether the fallback to an earlier password has been logged.
    has_logged_fallback: bool,
    /// The addresses at which the last login needed an earlier password, with the time of that login.
    fallbacks: BTreeMap<String, Instant>,
}

/// The passwords that one connection has tried.
#[derive(Debug, Default)]
pub(crate) struct LoginAttempt {
    tried: Vec<Secret>,
}

impl Login {
    pub(super) fn from_file(user: Option<String>, file: &Path) -> Login {
        Login {
            user,
            file: Some(file.to_owned()),
            passwords: Mutex::default(),
        }
    }

    pub(super) fn fixed(user: Option<String>, password: &Password) -> Login {
        let passwords = Passwords {
            recent: vec![Secret::from(password.expose().to_owned())],
            ..Passwords::default()
        };
        Login {
            user,
            file: None,
            passwords: Mutex::new(passwords),
        }
    }

    /// Whether the password is from a file. The core sends any other password itself.
    pub(crate) fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Notes the password that the file has. A file that is missing or empty changes nothing; the reload that its
    /// change causes reports it.
    pub(super) fn read_file(&self) {
        let Some(Ok(password)) = self.file.as_deref().map(Secret::read) else {
            return;
        };
        let mut passwords = self.passwords.lock();
        if passwords.recent.first() != Some(&password) {
            passwords.recent.retain(|known| *known != password);
            passwords.recent.insert(0, password);
            passwords.recent.truncate(PASSWORDS_MAX);
            passwords.has_logged_fallback = false;
        }
    }

    /// The command `AUTH` with the next password to try. `None` if the connection has tried all.
    pub(crate) fn next_command(&self, attempt: &mut LoginAttempt) -> Option<Vec<u8>> {
        self.read_file();
        let passwords = self.passwords.lock();
        let password = passwords
            .recent
            .iter()
            .chain(&passwords.accepted)
            .find(|password| !attempt.tried.contains(password))?;
        attempt.tried.push(password.clone());

        let mut args = vec![&b"AUTH"[..]];
        args.extend(self.user.as_deref().map(str::as_bytes));
        args.push(password.expose().as_bytes());
        let mut command = Vec::new();
        push_request(&mut command, &args);
        Some(command)
    }

    /// Notes that a server has accepted the last password of `attempt`.
    pub(crate) fn accepted(&self, address: &Address, attempt: &LoginAttempt) {
        let mut passwords = self.passwords.lock();
        passwords.accepted = attempt.tried.last().cloned();
        passwords.refused_since = None;

        let newest = passwords.recent.first();
        let refused = &attempt.tried[..attempt.tried.len().saturating_sub(1)];
        if !newest.is_some_and(|newest| refused.contains(newest)) {
            passwords.fallbacks.remove(&address.to_string());
            return;
        }

        passwords
            .fallbacks
            .insert(address.to_string(), Instant::now());
        if !passwords.has_logged_fallback
            && let Some(file) = &self.file
        {
            passwords.has_logged_fallback = true;
            warn!(file = %file.display(), "a server rejected the password in the file; falling back to an earlier one, which is lost on restart");
        }
    }

    /// The addresses of the servers that have recently rejected the password in the file, and accepted an earlier one.
    pub(crate) fn fallbacks(&self) -> Vec<String> {
        let fallbacks = &mut self.passwords.lock().fallbacks;
        fallbacks.retain(|_, at| at.elapsed() < event_lifetime());
        fallbacks.keys().cloned().collect()
    }

    /// Notes that a server refuses all passwords. Returns whether the file may be about to get the right one.
    pub(crate) fn refused(&self) -> bool {
        let mut passwords = self.passwords.lock();
        let since = *passwords.refused_since.get_or_insert_with(Instant::now);
        passwords.accepted.is_some() && since.elapsed() < FILE_WAIT_MAX
    }
}
