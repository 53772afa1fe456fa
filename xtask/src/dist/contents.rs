//! Writes the files of an image into `dist/images/IMAGE/`, from where its Dockerfile copies them.
//!
//! The directory has `LICENSE` and up to three parts, each laid out like the root directory of the image:
//!
//! - `program/`: the binary, the licences of its libraries, and lists of these for scanners.
//! - `authorities/`: the CA bundle.
//! - `shared-logs/`: the directories `/logs` and `/var/lib/log-sidecar`, to which every user may write.
//! - `shared-lock/`: the directory `/lock`, likewise.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::crates::Crate;
use super::libraries::Libraries;
use super::licences::Licences;
use super::{Output, authorities, materials};
use crate::target::Target;

/// Name of the file with the licences of the libraries in a binary.
pub(crate) const LICENCES: &str = "THIRD-PARTY-LICENSES.txt";
/// Name of the CycloneDX file. Scanners find it by its suffix.
pub(crate) const MATERIALS: &str = "libraries.cdx.json";

/// The directories to which every user may write, each with its part.
const WRITABLE_DIRS: [(&str, &str); 3] = [
    ("shared-lock", "lock"),
    ("shared-logs", "logs"),
    ("shared-logs", "var/lib/log-sidecar"),
];

/// The files of one image for one architecture.
pub(crate) struct Contents {
    image: String,
    target: Target,
    /// The context for `docker build --target prebuilt`.
    pub(crate) dir: PathBuf,
}

// === impl Contents ===

impl Contents {
    pub(crate) fn of(image: &str, output: &Output) -> Self {
        Self {
            image: image.to_owned(),
            target: output.target,
            dir: output.dir.join("images").join(image),
        }
    }

    pub(crate) fn binary(&self) -> PathBuf {
        self.dir.join("program").join(&self.image)
    }

    /// Path of [`LICENCES`] or [`MATERIALS`].
    pub(crate) fn document(&self, name: &str) -> PathBuf {
        let documents = self.dir.join("program/usr/share/doc");
        documents.join(&self.image).join(name)
    }

    /// Fails if this machine lacks a file that the image needs, so that a build can stop before it compiles.
    pub(super) fn check_sources(&self) -> Result<()> {
        if self.has_part("authorities")? {
            authorities::read(Path::new("/"))?;
        }
        Ok(())
    }

    /// Whether the image's Dockerfile copies this part.
    fn has_part(&self, part: &str) -> Result<bool> {
        let dockerfile = e2e::root().join(format!("Dockerfile.{}", self.image));
        Ok(fs::read_to_string(dockerfile)?.contains(&format!("/image/{part}")))
    }

    /// Replaces all files. Returns the works whose licence texts were not found.
    pub(super) fn write(
        &self,
        binary: &Path,
        crates: &[Crate],
        libraries: &Libraries,
    ) -> Result<Vec<String>> {
        if self.dir.exists() {
            fs::remove_dir_all(&self.dir).with_context(|| {
                format!("cannot remove the last build in {}", self.dir.display())
            })?;
        }
        let root = e2e::root();
        self.write_file("LICENSE", fs::read(root.join("LICENSE"))?)?;

        let licences = Licences::of_binary(crates, libraries)?;
        self.write_file(self.document(LICENCES), &licences.document)?;
        let materials = materials::list(&self.image, crates, libraries)?;
        self.write_file(self.document(MATERIALS), materials)?;
        self.write_glibc_record(libraries)?;
        // A binary for tests is large, and a link saves copying it.
        if fs::hard_link(binary, self.binary()).is_err() {
            fs::copy(binary, self.binary())?;
        }
        set_mode(&self.binary(), 0o755)?;

        let mut missing = licences.missing;
        if self.has_part("authorities")? {
            missing.extend(self.write_authorities()?);
        }
        for (part, path) in WRITABLE_DIRS {
            if self.has_part(part)? {
                let dir = self.dir.join(part).join(path);
                self.create_dir(&dir)?;
                // With the sticky bit, `fs.protected_regular` would keep even root from opening another user's file.
                set_mode(&dir, 0o777)?;
            }
        }
        Ok(missing)
    }

    /// Records glibc as an installed package, because scanners cannot recognise it inside a binary. Images without a
    /// package manager keep such records in the directory `status.d`.
    fn write_glibc_record(&self, libraries: &Libraries) -> Result<()> {
        let Some(package) = &libraries.glibc_package else {
            return Ok(());
        };
        let record = format!(
            "Package: libc6\nStatus: install ok installed\nSource: glibc\nVersion: {}\nArchitecture: {}\n\
             Description: GNU C Library, linked into /{}\n",
            package.source_version, self.target.docker_arch, self.image
        );
        self.write_file("program/var/lib/dpkg/status.d/libc6", record)?;

        // The distribution tells a scanner which security advisories apply to that version.
        let system = format!(
            "ID={}\nVERSION_ID=\"{}\"\n",
            package.distribution, package.release
        );
        self.write_file("program/usr/lib/os-release", system)
    }

    fn write_authorities(&self) -> Result<Vec<String>> {
        let certificates = authorities::read(Path::new("/"))?;
        self.write_file(
            Path::new("authorities").join(authorities::IN_IMAGE),
            certificates,
        )?;

        let licences = Licences::of_authorities();
        let path = "authorities/usr/share/doc/ca-certificates/copyright";
        self.write_file(path, &licences.document)?;
        Ok(licences.missing)
    }

    /// Writes a file that every user can read, whatever the umask of this process is.
    fn write_file(&self, path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.dir.join(path);
        self.create_dir(path.parent().unwrap_or(&self.dir))?;
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
        set_mode(&path, 0o644)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        fs::create_dir_all(dir)
            .with_context(|| format!("cannot create the directory {}", dir.display()))?;
        for dir in dir.ancestors().take_while(|it| *it != self.dir) {
            set_mode(dir, 0o755)?;
        }
        Ok(())
    }
}

fn set_mode(path: &Path, mode: u32) -> Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .with_context(|| format!("cannot set the permissions of {}", path.display()))
}
