//! Uploads a release: images to a registry, and all files to GitHub.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;

use super::{NOTES, Release, TemporaryName, VERSION, image, read};
use crate::process::{command, run as run_command, run_quietly};
use crate::target::Target;

/// Where images are pushed.
pub(super) struct Destination<'a> {
    pub(super) registry: &'a str,
    /// Whether to sign the images with cosign.
    pub(super) signs: bool,
}

impl Destination<'_> {
    pub(super) fn is_local(&self) -> bool {
        self.registry.starts_with("127.") || self.registry.starts_with("localhost")
    }
}

/// Pushes each image for each architecture, and then the multi-architecture manifest list.
pub(super) fn push(
    release: &Release,
    images: &[String],
    targets: &[Target],
    destination: &Destination<'_>,
) -> Result<()> {
    for image in images {
        let name = format!("{}/{image}:{VERSION}", destination.registry);
        let mut pushed = Vec::new();
        for target in targets {
            let own_name = format!("{name}-{}", target.docker_arch);
            load_as(release, image, target, &own_name)?;
            let _loaded = TemporaryName(own_name.clone());
            run_quietly(&mut command("docker", &["push", &own_name]))?;
            pushed.push(own_name);
        }

        // A manifest list left by an earlier attempt would be extended.
        let mut remove = command("docker", &["manifest", "rm", &name]);
        let _ = remove.output();
        // `--insecure` lets Docker use HTTP for a local registry.
        let insecure: &[&str] = if destination.is_local() {
            &["--insecure"]
        } else {
            &[]
        };
        let mut create = command("docker", &["manifest", "create"]);
        run_quietly(create.args(insecure).arg(&name).args(&pushed))?;
        let mut push = command("docker", &["manifest", "push", "--purge"]);
        let output = push.args(insecure).arg(&name).output()?;
        let digest = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        ensure!(
            output.status.success(),
            "`docker manifest push {name}` failed: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        println!("{name}@{digest}");
        if destination.signs {
            let signed = format!("{}/{image}@{digest}", destination.registry);
            run_command(&mut command("cosign", &["sign", "--yes", &signed]))
                .context("cannot sign the image; cosign is at https://docs.sigstore.dev")?;
        }
    }
    Ok(())
}

/// Loads an image of the release into Docker under this name only. The archive also has the local tag, and loading it
/// unchanged would move that tag away from the local image.
fn load_as(release: &Release, image: &str, target: &Target, name: &str) -> Result<()> {
    let mut archive = Vec::new();
    GzDecoder::new(&read(&release.image_archive(image, target))?[..]).read_to_end(&mut archive)?;
    let renamed = image::reproducible(&archive, &[name.to_owned()], target, release.committed)?;

    let mut load = command("docker", &["load", "--quiet"]);
    let mut child = load
        .stdin(Stdio::piped())
        .spawn()
        .context("cannot start `docker load`")?;
    let written = child.stdin.take().expect("piped above").write_all(&renamed);
    let status = child.wait()?;
    ensure!(status.success(), "`docker load` of {name} failed: {status}");
    written.with_context(|| format!("cannot send the image {name} to `docker load`"))
}

/// Creates the release on GitHub, with all files. The command `gh` knows the repository and the account.
pub(super) fn create_release(release: &Release) -> Result<()> {
    run_command(&mut create_command(release)?)
}

fn create_command(release: &Release) -> Result<Command> {
    let tag = format!("v{VERSION}");
    let notes = release.dir.join(NOTES);
    let mut create = command("gh", &["release", "create", &tag, "--verify-tag"]);
    create
        .arg(format!("--title={VERSION}"))
        .arg(format!("--notes-file={}", notes.display()))
        .args(release.files()?);
    Ok(create)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::release::CHECKSUMS;

    #[test]
    fn the_checksums_verify_with_the_uploaded_files_alone() {
        let built = tempfile::tempdir().unwrap();
        let release = Release {
            dir: built.path().to_owned(),
            committed: 0,
            registry: None,
            source: None,
            profile: crate::dist::DIST.to_owned(),
            compression: flate2::Compression::fast(),
        };
        for name in [NOTES, "program.tar.gz"] {
            fs::write(built.path().join(name), name).unwrap();
        }
        release.write_checksums().unwrap();

        let downloads = tempfile::tempdir().unwrap();
        for argument in create_command(&release).unwrap().get_args() {
            if let Ok(name) = Path::new(argument).strip_prefix(built.path()) {
                fs::copy(argument, downloads.path().join(name)).unwrap();
            }
        }
        let mut check = command("sha256sum", &["--check", CHECKSUMS]);
        let output = check.current_dir(&downloads).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
