//! Prevents Debian packages from starting their services, during installation and at boot.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context, Result};

use crate::process::succeeds;

/// Debian runs this script to decide whether a service may start; see invoke-rc.d(8).
const FILE: &str = "/usr/sbin/policy-rc.d";
/// The policy applies only to processes with this variable, so it does no harm if an interrupted run leaves it behind.
pub(super) const DENY: &str = "XTASK_DENIES_SERVICES";

/// The services stay forbidden until this value is dropped.
pub(super) struct Policy;

/// The services that systemd or SysV init starts at boot.
pub(super) fn enabled() -> BTreeSet<String> {
    let links = |dir| {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok())
    };
    let units = links("/etc/systemd/system/multi-user.target.wants")
        .filter_map(|link| Some(link.strip_suffix(".service")?.to_owned()));
    // These links have names such as `S01nginx`.
    let scripts =
        links("/etc/rc2.d").filter_map(|link| Some(link.strip_prefix('S')?.get(2..)?.to_owned()));
    units.chain(scripts).collect()
}

/// Keeps a service from starting at boot.
pub(super) fn disable(service: &str) {
    if !succeeds("systemctl", &["disable", service])
        && !succeeds("update-rc.d", &[service, "disable"])
    {
        println!(
            "setup: the service {service} could not be disabled; it may start at the next boot"
        );
    }
}

// === impl Policy ===

impl Policy {
    /// Forbids services to start; needs root. If the machine has a policy of its own, that one
    /// decides, and the result is `None`.
    pub(super) fn deny() -> Result<Option<Self>> {
        let path = Path::new(FILE);
        if path.exists() {
            return Ok(None);
        }
        std::fs::write(path, script()).with_context(|| {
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
            println!("setup: {FILE} could not be removed: {error}");
        }
    }
}

/// A script that exits with 101 to forbid a service, and with 0 to allow it.
fn script() -> String {
    format!("#!/bin/sh\n[ -z \"${DENY}\" ] || exit 101\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_installation_may_start_no_service() {
        let mut shell = testing::child::command("sh", &["-c", &script()]);
        assert_eq!(shell.status().unwrap().code(), Some(0));
        assert_eq!(shell.env(DENY, "1").status().unwrap().code(), Some(101));
    }
}
