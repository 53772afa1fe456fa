//! The TLS settings and passwords with which the proxy connects to the servers of a pool.
//!
//! The files with certificates and passwords are read for each new connection. So a changed file takes effect at once,
//! and open connections stay as they are.

mod connector;
mod error;
mod login;
mod refusals;

use std::sync::Arc;

use routing::config::PoolConfig;

pub(crate) use connector::{Connector, check_files, server_name};
pub(crate) use error::ServerError;
pub(crate) use login::{Login, LoginAttempt};
pub(crate) use refusals::Refusals;

/// TLS and the logins of a pool.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// `None` if connections are not encrypted.
    pub tls: Option<Connector>,
    /// The login at the servers, from `server_password_file` or else from `redis_auth`.
    pub login: Option<Login>,
    /// The login at the Sentinels, if they have one of their own.
    pub sentinel_login: Option<Login>,
    /// The commands that these logins may not send.
    pub refusals: Arc<Refusals>,
}

impl Access {
    pub(crate) fn new(conf: &PoolConfig) -> Access {
        let login = match (&conf.server_password_file, &conf.redis_auth) {
            (Some(file), _) => Some(Login::from_file(conf.server_user.clone(), file)),
            (None, Some(password)) => Some(Login::fixed(conf.redis_user.clone(), password)),
            (None, None) => None,
        };
        let sentinel_file = conf.sentinel_password_file.as_ref();
        Access {
            tls: conf.tls.clone().map(Connector::new),
            login,
            refusals: Arc::new(Refusals::new(&conf.name)),
            sentinel_login: sentinel_file
                .map(|file| Login::from_file(conf.sentinel_user.clone(), file)),
        }
    }

    /// Whether two configurations of a pool can share one `Access`.
    pub(crate) fn is_same(old: &PoolConfig, new: &PoolConfig) -> bool {
        old.tls == new.tls
            && old.redis_auth == new.redis_auth
            && old.redis_user == new.redis_user
            && old.server_user == new.server_user
            && old.server_password_file == new.server_password_file
            && old.sentinel_user == new.sentinel_user
            && old.sentinel_password_file == new.sentinel_password_file
    }

    /// Reads all files, so that their present content is known if they are changed or damaged later.
    pub(crate) fn read_files(&self) {
        if let Some(tls) = &self.tls {
            // Each connection reports the error.
            let _ = tls.config();
        }
        for login in self.login.iter().chain(&self.sentinel_login) {
            login.read_file();
        }
    }
}
