//! `release`: builds all files of a release into the directory `dist/release/`, and publishes them.
//!
//! For each image there are an archive with the binary, an archive that `docker load` reads, and a list of the libraries
//! in it. Two more archives have the recipes and the Helm chart, which name the published images.
//! The binaries are those of the [`candidate`], and two builds of one commit give equal bytes.
//! `checks` refuses a wrong release before anything is built, `trial` tests a dry run, `image` removes from a Docker
//! image what differs between two builds, and `publish` uploads everything.
//!
//! A release never changes the local images such as `log-sidecar:0.1.0`, which tests and recipes may be using.

mod chart;
mod checks;
mod image;
mod notes;
mod publish;
pub(crate) mod recipes;
mod rust_image;
mod trial;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use flate2::{Compression, GzBuilder};

use self::publish::Destination;
use crate::checksum::sha256;
use crate::dist::Output;
use crate::dist::contents::{self, Contents};
use crate::process::{chosen_images, command, commit_time};
use crate::steps::Steps;
use crate::target::{self, Target};
use crate::{candidate, dist, images, release_check};

/// All images have the version of the workspace.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// File with the checksums of all others, as `sha256sum --check` reads it.
const CHECKSUMS: &str = "SHA256SUMS";
const NOTES: &str = "NOTES.md";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to release. Without a name, all are released.
    images: Vec<String>,
    /// Build everything and publish nothing; needs no account. If no image is named, also test the release: with a
    /// local registry, under QEMU, with `docker build` and with `cargo install`.
    #[arg(long)]
    dry_run: bool,
    /// Where to push the images, such as `registry.example.com/team`. The image `log-sidecar` becomes
    /// `registry.example.com/team/log-sidecar`.
    #[arg(long, value_name = "PREFIX", required_unless_present = "dry_run")]
    registry: Option<String>,
    /// Git tag of the release, such as `v0.1.0`. It must match the version in Cargo.toml and point to the current
    /// commit.
    #[arg(long, required_unless_present_any = ["dry_run", "only_push"])]
    tag: Option<String>,
    /// URL of the repository, for the image labels `source` and `url`.
    #[arg(long, value_name = "URL", required_unless_present_any = ["dry_run", "only_push"])]
    source: Option<String>,
    /// Only push the images: sign nothing, and create no release on GitHub.
    #[arg(long)]
    only_push: bool,
    /// Cargo profile of the binaries; see `cargo xtask dist --help`. Profiles other than `dist` are only for testing.
    #[arg(long, default_value = "dist")]
    profile: String,
    /// The record of `release-check`, in which all steps must have passed with these binaries. Without this flag,
    /// --dry-run and --only-push read none [default: dist/release-check.txt]
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
}

/// The directory and settings that all files of a release share.
struct Release {
    dir: PathBuf,
    /// Time of the commit, in seconds since the epoch. All files in archives have it.
    committed: u64,
    /// Where the images are published. Without it, the files name local images.
    registry: Option<String>,
    /// URL of the repository.
    source: Option<String>,
    /// Cargo profile of the binaries.
    profile: String,
    compression: Compression,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let images = chosen_images(&args.images)?;
    let notes = notes::of_version(VERSION, args.registry.as_deref())?;
    checks::before_building(args)?;
    if pushes_chart(args) {
        chart::helm()?;
    }
    let targets = available_targets(&images, &args.profile)?;

    let mut steps = Steps::default();
    run_steps(&mut steps, args, &images, &targets, &notes);
    ensure!(steps.finish(), "the release has failed");
    if args.dry_run {
        println!("nothing was published");
    }
    Ok(())
}

/// Builds, tests and publishes the release. Returns `None` after the first step that fails.
fn run_steps(
    steps: &mut Steps,
    args: &Args,
    images: &[String],
    targets: &[Target],
    notes: &str,
) -> Option<()> {
    for target in targets {
        steps.run(target.arch, || {
            let output = Output::of_release(*target, &args.profile);
            candidate::provide_for_release(&output, images, &args.profile)
        })?;
    }
    // The tests replace the files with ones that name their registry, so they come first.
    if args.dry_run && args.images.is_empty() {
        trial::run(steps, &args.profile, targets)?;
    }
    let release = steps.run("files", || {
        let release = Release::begin(args)?;
        release.add_all(images, targets, notes)?;
        Ok(release)
    })?;

    let Some(registry) = args.registry.as_ref().filter(|_| !args.dry_run) else {
        return Some(());
    };
    let destination = Destination {
        registry,
        signs: !args.only_push,
    };
    steps.run("push", || {
        publish::push(&release, images, targets, &destination)
    })?;
    if pushes_chart(args) {
        steps.run("chart", || chart::push(&release, &destination))?;
    }
    if !args.only_push {
        steps.run("release", || publish::create_release(&release))?;
    }
    Some(())
}

/// The chart names all sidecars, so it is pushed only together with all images.
fn pushes_chart(args: &Args) -> bool {
    !args.dry_run && args.images.is_empty()
}

/// The targets whose binaries exist already, or for which this machine has the tools.
fn available_targets(images: &[String], profile: &str) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    for target in target::ALL {
        let output = Output::of_release(target, profile);
        let needs_build = !candidate::unbuilt(&output, images, profile).is_empty();
        match dist::missing_tools(&target) {
            Some(reason) if needs_build => println!("skipping {}: {reason}", target.arch),
            _ => targets.push(target),
        }
    }
    ensure!(
        !targets.is_empty(),
        "no target can be built on this machine"
    );
    Ok(targets)
}

// === impl Args ===

impl Args {
    /// The record that must show a passed release check for the published binaries, if one is required.
    fn required_record(&self) -> Option<PathBuf> {
        let is_full_release = !self.dry_run && !self.only_push;
        let default = is_full_release.then(release_check::default_record);
        self.record.clone().or(default)
    }
}

// === impl Release ===

impl Release {
    /// Empties the directory for the files.
    fn begin(args: &Args) -> Result<Self> {
        let dir = e2e::root().join("dist/release");
        if dir.exists() {
            fs::remove_dir_all(&dir)
                .with_context(|| format!("cannot remove the last release in {}", dir.display()))?;
        }
        fs::create_dir_all(&dir)
            .with_context(|| format!("cannot create the directory {}", dir.display()))?;
        Ok(Self {
            dir,
            committed: commit_time()?,
            registry: args.registry.clone(),
            source: args.source.clone(),
            profile: args.profile.clone(),
            compression: if args.profile == dist::DIST {
                Compression::best()
            } else {
                Compression::fast()
            },
        })
    }

    fn add_all(&self, images: &[String], targets: &[Target], notes: &str) -> Result<()> {
        fs::write(self.dir.join(NOTES), notes)?;
        self.add_recipes()?;
        chart::add(self)?;
        for target in targets {
            for image in images {
                let list =
                    Contents::of(image, &self.binaries(target)).document(contents::MATERIALS);
                let ending = format!("libraries-{}.cdx.json", target.arch);
                fs::write(self.path(image, &ending), read(&list)?)?;
                self.add_binary(image, target)?;
                self.add_image(image, target)?;
            }
        }
        self.write_checksums()
    }

    fn binaries(&self, target: &Target) -> Output {
        Output::of_release(*target, &self.profile)
    }

    /// The files in the directory of the release, sorted.
    fn files(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            files.push(entry?.path());
        }
        files.sort();
        Ok(files)
    }

    /// Path of a file about an image, such as `log-sidecar-0.1.0-linux-x86_64.tar.gz`.
    fn path(&self, image: &str, ending: &str) -> PathBuf {
        self.dir.join(format!("{image}-{VERSION}-{ending}"))
    }

    fn binary_archive(&self, image: &str, target: &Target) -> PathBuf {
        self.path(image, &format!("linux-{}.tar.gz", target.arch))
    }

    fn image_archive(&self, image: &str, target: &Target) -> PathBuf {
        self.path(image, &format!("image-{}.tar.gz", target.arch))
    }

    /// Writes the archive with the compose files and the Kubernetes manifests.
    fn add_recipes(&self) -> Result<()> {
        let archive = recipes::archive(self.registry.as_deref(), self.committed)?;
        let path = self.dir.join(format!("recipes-{VERSION}.tar.gz"));
        self.compress(&archive, &path)
    }

    /// Writes the archive with the binary, its manual, the licences and the list of its libraries.
    fn add_binary(&self, image: &str, target: &Target) -> Result<()> {
        let root = e2e::root();
        let manual = String::from_utf8(read(&root.join(format!("images/{image}/README.md")))?)?;
        let manual = recipes::with_published_names(&manual, self.registry.as_deref())?;
        let contents = Contents::of(image, &self.binaries(target));
        let mut files = vec![
            (image, read(&contents.binary())?, 0o755),
            ("README.md", manual.into_bytes(), 0o644),
            ("LICENSE", read(&root.join("LICENSE"))?, 0o644),
        ];
        for name in [contents::LICENCES, contents::MATERIALS] {
            files.push((name, read(&contents.document(name))?, 0o644));
        }

        let mut archive = tar::Builder::new(Vec::new());
        for (name, content, mode) in files {
            let name = format!("{image}-{VERSION}/{name}");
            append(&mut archive, &name, &content, mode, self.committed)?;
        }
        self.compress(&archive.into_inner()?, &self.binary_archive(image, target))
    }

    /// Builds an image, and writes it into an archive for `docker load`.
    fn add_image(&self, image: &str, target: &Target) -> Result<()> {
        let built = TemporaryName::new(image);
        images::build_from_dist(
            image,
            &self.binaries(target),
            &built.0,
            self.source.as_deref(),
        )?;
        let saved = command("docker", &["save", &built.0]).output()?;
        ensure!(
            saved.status.success(),
            "`docker save {}` failed: {}",
            built.0,
            String::from_utf8_lossy(&saved.stderr).trim()
        );

        let name = format!("{image}:{VERSION}");
        let published = self
            .registry
            .iter()
            .map(|registry| format!("{registry}/{name}"));
        let names: Vec<String> = std::iter::once(name.clone()).chain(published).collect();
        let archive = image::reproducible(&saved.stdout, &names, target, self.committed)
            .with_context(|| {
                format!("cannot repack the archive that `docker save` made of {name}")
            })?;
        self.compress(&archive, &self.image_archive(image, target))
    }

    /// Writes a gzip file without a name and a time, which would differ between two builds.
    fn compress(&self, content: &[u8], path: &Path) -> Result<()> {
        let file =
            fs::File::create(path).with_context(|| format!("cannot write {}", path.display()))?;
        let mut writer = GzBuilder::new().mtime(0).write(file, self.compression);
        writer.write_all(content)?;
        writer.finish()?;
        Ok(())
    }

    /// Writes the checksums of all files, and prints the size of each.
    fn write_checksums(&self) -> Result<()> {
        let mut lines = String::new();
        for path in self.files()? {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let content = read(&path)?;
            println!("{:>7.2} MB  {name}", content.len() as f64 / 1e6);
            lines.push_str(&format!("{}  {name}\n", sha256(&content)));
        }
        fs::write(self.dir.join(CHECKSUMS), lines)?;
        Ok(())
    }
}

/// The name of a Docker image that only this process uses. The name is removed when the value is dropped.
struct TemporaryName(String);

// === impl TemporaryName ===

impl TemporaryName {
    fn new(image: &str) -> Self {
        Self(format!("release-{}/{image}:{VERSION}", std::process::id()))
    }
}

impl Drop for TemporaryName {
    fn drop(&mut self) {
        // The name does not exist if the build has failed. An image that has further names stays.
        let _ = e2e::docker::docker(&["image", "rm", &self.0]);
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Adds a file to an archive that is the same in each build.
fn append(
    archive: &mut tar::Builder<Vec<u8>>,
    name: &str,
    content: &[u8],
    mode: u32,
    modified: u64,
) -> Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(mode);
    header.set_mtime(modified);
    archive.append_data(&mut header, name, content)?;
    Ok(())
}
