//! Finds the CA bundle of the build machine, which the images that connect to public servers contain.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// Where an image has the bundle. Debian, Ubuntu and Arch Linux use the same path.
pub(super) const IN_IMAGE: &str = "etc/ssl/certs/ca-certificates.crt";

const PATHS: [&str; 4] = [
    IN_IMAGE,
    // Fedora, RHEL and Amazon Linux.
    "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "etc/pki/tls/certs/ca-bundle.crt",
    // SUSE.
    "etc/ssl/ca-bundle.pem",
];

/// Reads the bundle of the system whose root directory is `root`.
pub(super) fn read(root: &Path) -> Result<Vec<u8>> {
    let paths = PATHS.map(|path| root.join(path));
    let path = paths.iter().find(|path| path.is_file()).with_context(|| {
        format!(
            "found no CA bundle at /{}; install the package ca-certificates, or ca-certificates-mozilla on SUSE",
            PATHS.join(", /")
        )
    })?;
    fs::read(path).with_context(|| format!("cannot read the CA bundle {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bundle_of_each_distribution_is_found_behind_its_link() {
        for path in [
            "etc/ssl/certs/ca-certificates.crt",
            "etc/pki/tls/certs/ca-bundle.crt",
            "etc/ssl/ca-bundle.pem",
        ] {
            let root = tempfile::tempdir().unwrap();
            let bundle = root.path().join("bundle");
            let link = root.path().join(path);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            std::os::unix::fs::symlink(&bundle, link).unwrap();
            assert!(read(root.path()).unwrap_err().to_string().contains(path));

            fs::write(bundle, "certificates").unwrap();
            assert_eq!(read(root.path()).unwrap(), b"certificates");
        }
    }
}
