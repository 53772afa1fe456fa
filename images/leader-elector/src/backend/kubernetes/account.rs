//! Waits for the files of a ServiceAccount, which an optional Secret may provide after the start.

use std::path::{Path, PathBuf};

use super::KubernetesConfig;

/// A ServiceAccount that had no token when the process started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LateAccount {
    /// The file that replaces [`KubernetesConfig::namespace`], unless the user has chosen a namespace.
    pub namespace_file: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the ServiceAccount's file {} is missing or empty; create the Secret with its token, or mount the pod's token",
    .0.display()
)]
pub(crate) struct MissingFile(PathBuf);

impl KubernetesConfig {
    /// The namespace for requests. Fails until a late ServiceAccount is complete, because a guessed namespace would
    /// have a leader of its own.
    pub(crate) fn resolve_namespace(&self) -> Result<String, MissingFile> {
        let Some(account) = &self.late_account else {
            return Ok(self.namespace.clone());
        };
        for path in self.token_file.iter().chain(&self.ca) {
            read(path)?;
        }
        match &account.namespace_file {
            Some(path) => read(path),
            None => Ok(self.namespace.clone()),
        }
    }
}

fn read(path: &Path) -> Result<String, MissingFile> {
    match std::fs::read_to_string(path).as_deref().map(str::trim) {
        Ok("") | Err(_) => Err(MissingFile(path.to_owned())),
        Ok(text) => Ok(text.to_owned()),
    }
}
