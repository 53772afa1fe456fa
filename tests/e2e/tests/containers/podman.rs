//! Builds each Dockerfile with Podman and with Docker, as a user without Rust does, and compares the images.
//!
//! The context and the stages are the user's. Only the Rust image is replaced: its `cargo` compiles nothing, and
//! copies the files that `cargo xtask dist` has written on the host.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use e2e::root;
use tempfile::TempDir;
use testing::needs;

/// Defines `podman` with a store of its own, and limits that every build machine allows.
const PRELUDE: &str = r#"
podman() { command podman --root "$DIR/store" --runroot "$DIR/run" "$@"; }
LIMITS='--network=none --ulimit=nofile=4096:4096 --ulimit=nproc=4096:4096'
"#;
const IMPORT_RUST_IMAGE: &str = r#"
mkdir "$DIR/bin"
cp "$(command -v busybox)" "$DIR/bin/"
for name in sh cp mkdir mv rm; do ln -s busybox "$DIR/bin/$name"; done
printf '#!/bin/sh\nmkdir -p dist/images target && cp -a "/images/$3" dist/images/\n' > "$DIR/bin/cargo"
chmod +x "$DIR/bin/cargo"
tar -cf "$DIR/rust.tar" --owner=0 --group=0 -C "$BINARIES" images -C "$DIR" bin
for engine in podman docker; do $engine import --change "LABEL test=$NAME" "$DIR/rust.tar" "$NAME/rust"; done
"#;
/// The label finds the images that Docker's legacy builder keeps of the stage `build`.
const CLEAN_UP: &str = r#"
set +e
podman rmi --all --force
docker images --quiet --filter dangling=true --filter "label=test=$NAME" | xargs -r docker rmi
docker images --format '{{.Repository}}' "$NAME/*" | xargs -r docker rmi
"#;
/// What Docker adds to every container, beside the content of `dev/`.
const ADDED_BY_DOCKER: [&str; 8] = [
    ".dockerenv",
    "etc/",
    "etc/hostname",
    "etc/hosts",
    "etc/mtab",
    "etc/resolv.conf",
    "proc/",
    "sys/",
];
const OWNED: &str = "drwxr-xr-x 65532/65532";
const SHARED: &str = "drwxrwxrwx 65532/65532";
/// The directories whose mode and owner a new volume inherits.
const MOUNT_POINTS: [(&str, &str, &str); 9] = [
    ("container-init", "opt/container-init/", OWNED),
    ("container-init", "var/lib/container-init/", OWNED),
    ("leader-elector", "tools/", OWNED),
    ("leader-elector", "var/lib/leader-elector/", OWNED),
    ("log-sidecar", "logs/", SHARED),
    ("log-sidecar", "var/lib/log-sidecar/", SHARED),
    ("metrics-adapter", "var/lib/metrics-adapter/", OWNED),
    ("workqueue-worker", "tools/", OWNED),
    ("workqueue-worker", "workqueue/", OWNED),
];

/// Runs scripts that use both engines, and removes their images when it is dropped.
struct Engines {
    dir: TempDir,
}

// === impl Engines ===

impl Engines {
    fn run(&self, script: &str) -> Result<String> {
        let output = needs::command("bash")
            .args(["-eo", "pipefail", "-c", &format!("{PRELUDE}{script}")])
            .env("DIR", self.dir.path())
            .env("BINARIES", e2e::binaries())
            .env("NAME", format!("localhost/builders-{}", std::process::id()))
            .current_dir(root())
            .output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{script}\n{errors}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The mode and the owner of each path in an image.
    fn files(&self, engine: &str, image: &str) -> Result<BTreeMap<String, String>> {
        let listing = self.run(&format!(
            "id=$({engine} create --network=none $NAME/{image})
             trap '{engine} rm $id > /dev/null' EXIT
             {engine} export $id | tar --list --verbose --numeric-owner"
        ))?;
        let mut files = BTreeMap::new();
        for line in listing.lines() {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let path = *columns
                .get(5)
                .with_context(|| format!("no path in {line}"))?;
            if !path.starts_with("dev/") && !ADDED_BY_DOCKER.contains(&path) {
                files.insert(path.to_owned(), columns[..2].join(" "));
            }
        }
        Ok(files)
    }
}

impl Drop for Engines {
    fn drop(&mut self) {
        let _ = self.run(CLEAN_UP);
    }
}

#[test]
fn podman_builds_each_image_with_the_owners_and_modes_of_docker() -> Result<()> {
    needs::program("podman");
    needs::program("busybox");
    let engines = Engines {
        dir: tempfile::tempdir()?,
    };
    engines.run(IMPORT_RUST_IMAGE)?;

    for entry in fs::read_dir(root().join("images"))? {
        let image = entry?.file_name().to_string_lossy().into_owned();
        let arguments = format!(
            "$LIMITS --build-arg RUST_IMAGE=$NAME/rust -f Dockerfile.{image} -t $NAME/{image} ."
        );
        engines.run(&format!("podman build --format docker {arguments}"))?;
        engines.run(&format!("docker build --force-rm {arguments}"))?;

        let files = engines.files("podman", &image)?;
        assert_eq!(files, engines.files("docker", &image)?, "{image}");
        for (_, path, expected) in MOUNT_POINTS.iter().filter(|(name, ..)| *name == image) {
            assert_eq!(files[*path], *expected, "{image}: {path}");
        }

        let settings = engines.run(&format!(
            "podman inspect --format '{{{{.User}}}} {{{{.HealthCheck.Test}}}}' $NAME/{image}"
        ))?;
        assert_eq!(
            settings.trim(),
            format!("65532:65532 [CMD /{image} healthcheck]")
        );
        engines.run(&format!(
            "podman run --rm --no-healthcheck $LIMITS $NAME/{image} --version"
        ))?;
    }
    Ok(())
}
