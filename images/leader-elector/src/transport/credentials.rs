//! The secret or the certificates of this member, which follow their files.
//!
//! Each new connection uses the present content of the files. Open connections stay, so the group keeps its leader while
//! its members see a new secret at different times.

use std::sync::Arc;
use std::time::Duration;

use management::{Secret, WatchedFile};
use tokio::time::sleep;

use super::tls::Certificates;
use crate::config::PeerAuth;

/// Pause between two checks whether the secret of an open connection was replaced.
const CHECK_PAUSE: Duration = Duration::from_secs(10);
/// How long a connection stays open after its secret was replaced. Kubernetes updates the files of all pods within
/// about two minutes.
const REPLACED_SECRET_LASTS: Duration = Duration::from_mins(5);

/// How members authenticate each other.
pub(super) enum Credentials {
    Secret(WatchedFile<Secret>),
    Tls(Box<Certificates>),
    Insecure,
}

impl Credentials {
    /// Reads the certificates, if members use some.
    pub(super) fn read(auth: PeerAuth) -> anyhow::Result<Self> {
        Ok(match auth {
            PeerAuth::Secret(file) => Self::Secret(file),
            PeerAuth::Tls(files) => Self::Tls(Box::new(Certificates::read(files)?)),
            PeerAuth::None => Self::Insecure,
        })
    }

    /// The present secret, if members share one.
    pub(super) fn secret(&self) -> Option<Arc<Secret>> {
        match self {
            Self::Secret(file) => Some(file.last_valid()),
            _ => None,
        }
    }

    /// Returns some minutes after the present secret was replaced. A connection must end then, because the old secret
    /// may have been stolen.
    pub(super) fn expiry(&self) -> impl Future<Output = ()> {
        let secret = self.secret();
        async move {
            let Some(secret) = secret else {
                return std::future::pending().await;
            };
            let is_unchanged = |present: Arc<Secret>| present.expose() == secret.expose();
            while self.secret().is_some_and(is_unchanged) {
                sleep(CHECK_PAUSE).await;
            }
            sleep(REPLACED_SECRET_LASTS).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_outlasts_its_secret_by_some_minutes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        std::fs::write(&path, "the first secret").unwrap();
        let credentials = Credentials::Secret(WatchedFile::open(&path, Secret::read).unwrap());
        let mut expiry = Box::pin(credentials.expiry());
        assert!(timeout(Duration::from_hours(1), &mut expiry).await.is_err());

        std::fs::write(&path, "the second secret").unwrap();
        assert!(timeout(Duration::from_mins(4), &mut expiry).await.is_err());
        assert!(timeout(Duration::from_mins(2), &mut expiry).await.is_ok());
    }
}
