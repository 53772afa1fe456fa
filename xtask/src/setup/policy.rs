//! Prevents Debian packages from starting their services during installation.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context, Result};

/// Debian runs this script to decide whether a service may start; see invoke-rc.d(8).
const FILE: &str = "/usr/sbin/policy-rc.d";

/// The services stay forbidden until this value is dropped.
pub(super) struct Policy;

// === impl Policy ===

impl Policy {
    /// Forbids these services to start; needs root. If the machine has a policy of its own, that one
    /// decides, and the result is `None`.
    pub(super) fn deny(services: &[&str]) -> Result<Option<Self>> {
        let path = Path::new(FILE);
        if path.exists() {
            return Ok(None);
        }
        std::fs::write(path, script(services)).with_context(|| {
            format!("cannot write {FILE}, which keeps apt from starting services")
        })?;
        // From here on, dropping the value removes the file, also after an error.
        let policy = Self;
        std::fs::set_permissions(path, Permissions::from_mode(0o755))
            .with_context(|| format!("cannot make {FILE} executable"))?;
        Ok(Some(policy))
    }
}

impl Drop for Policy {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(FILE) {
            println!(
                "setup: {FILE} could not be removed: {error}. Remove it, or services will not start"
            );
        }
    }
}

/// A script that exits with 101 to forbid a service, and with 0 to allow it. The name of the service
/// is among its arguments, with or without `.service`.
fn script(services: &[&str]) -> String {
    let patterns: Vec<String> = services.iter().map(|it| format!("*{it}*")).collect();
    format!(
        "#!/bin/sh\ncase \"$*\" in {}) exit 101 ;; esac\nexit 0\n",
        patterns.join("|")
    )
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::script;

    #[test]
    fn only_the_named_services_are_denied() {
        for (arguments, code) in [
            (["prometheus", "start"], 101),
            (["collectd.service", "restart"], 101),
            (["docker.service", "start"], 0),
        ] {
            let script = script(&["prometheus", "collectd"]);
            let mut shell = Command::new("sh");
            let status = shell
                .args(["-c", &script, "policy-rc.d"])
                .args(arguments)
                .status()
                .expect("sh starts");
            assert_eq!(status.code(), Some(code), "{arguments:?}");
        }
    }
}
