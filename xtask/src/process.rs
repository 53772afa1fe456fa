//! Runs other programs, and lists the images and recipes of the workspace.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

/// The images that a check concerns.
#[derive(clap::Args)]
pub(crate) struct Selection {
    /// Check only this image. Can be given several times.
    #[arg(long = "image", value_name = "NAME")]
    pub(crate) images: Vec<String>,
}

impl Selection {
    /// Arguments of cargo that choose the crates of these images; none if no image was named.
    pub(crate) fn packages(&self) -> Vec<String> {
        self.package_names()
            .iter()
            .map(|name| format!("--package={name}"))
            .collect()
    }

    /// The selected images and their own crates.
    pub(crate) fn package_names(&self) -> Vec<String> {
        let mut packages = self.images.clone();
        for image in &self.images {
            let crates = e2e::root().join("images").join(image).join("crates");
            // An image may have no crates of its own.
            let entries = std::fs::read_dir(crates).into_iter().flatten().flatten();
            packages.extend(entries.map(|entry| entry.file_name().display().to_string()));
        }
        packages
    }
}

/// A command that runs in the root directory of the workspace, with empty standard input.
pub(crate) fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .current_dir(e2e::root())
        .stdin(Stdio::null());
    command
}

/// A command for the cargo that is running xtask.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut cargo = command(env!("CARGO"), arguments);
    // `cargo run` has set these for xtask. Build scripts that watch them would run again on every switch between `cargo
    // xtask` and plain `cargo`.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_")
            || text.starts_with("CARGO_MANIFEST_")
            || text == "OUT_DIR"
        {
            cargo.env_remove(&name);
        }
    }
    cargo.env(testing::skip::UNDER_XTASK, "1");
    cargo
}

/// The directory in which cargo keeps downloads and installed programs.
pub(crate) fn cargo_home() -> PathBuf {
    let home = std::env::home_dir().unwrap_or_default();
    std::env::var_os("CARGO_HOME").map_or(home.join(".cargo"), PathBuf::from)
}

/// Prints a command and runs it; its output is visible.
///
/// # Errors
/// The command cannot be started, or fails.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let shown = shown(command);
    println!("$ {shown}");
    let status = command
        .status()
        .with_context(|| format!("cannot start `{shown}`"))?;
    ensure!(status.success(), "{shown} failed: {status}");
    Ok(())
}

/// Prints a command and runs it; its output is printed only if it fails.
pub(crate) fn run_quietly(command: &mut Command) -> Result<()> {
    let shown = shown(command);
    println!("$ {shown}");
    let output = command
        .output()
        .with_context(|| format!("cannot start `{shown}`"))?;
    if !output.status.success() {
        print!("{}", String::from_utf8_lossy(&output.stdout));
        print!("{}", String::from_utf8_lossy(&output.stderr));
        bail!("{shown} failed: {}", output.status);
    }
    Ok(())
}

/// The standard output of a command, without white space at its ends.
pub(crate) fn output_of(program: &str, arguments: &[&str]) -> Result<String> {
    let mut command = command(program, arguments);
    let shown = shown(&command);
    let output = command
        .output()
        .with_context(|| format!("cannot start `{shown}`"))?;
    ensure!(
        output.status.success(),
        "{shown} failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Whether a command succeeds. Its output is discarded.
pub(crate) fn succeeds(program: &str, arguments: &[&str]) -> bool {
    let mut command = command(program, arguments);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// A command as a person would type it, without quotes.
pub(crate) fn shown(command: &Command) -> String {
    let program = std::path::Path::new(command.get_program());
    let program = program.file_name().unwrap_or(program.as_os_str());
    std::iter::once(program)
        .chain(command.get_args())
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}

/// The current commit, or `unknown` outside a Git repository.
pub(crate) fn revision() -> String {
    match command("git", &["rev-parse", "HEAD"]).output() {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        }
        _ => "unknown".to_owned(),
    }
}

/// Time of the current commit in seconds since the epoch; 0 outside a Git repository.
pub(crate) fn commit_time() -> Result<u64> {
    let output = command("git", &["show", "--no-patch", "--format=%ct", "HEAD"]).output()?;
    if !output.status.success() {
        return Ok(0);
    }
    let time = String::from_utf8_lossy(&output.stdout);
    time.trim()
        .parse()
        .context("`git show` gives no time for the current commit")
}

/// The names of all images, sorted. Each is a directory in `images/`.
pub(crate) fn all_images() -> Result<Vec<String>> {
    let dir = e2e::root().join("images");
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&dir)
        .with_context(|| format!("cannot list the images in {}", dir.display()))?
    {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// The recipes that show an image: files in `compose/` with a service of its name. If each instance
/// of an application has a sidecar of its own, the services are numbered.
pub(crate) fn recipes_of(image: &str) -> Result<Vec<String>> {
    let services = [format!("\n  {image}:\n"), format!("\n  {image}-0:\n")];
    let mut recipes = Vec::new();
    for entry in std::fs::read_dir(e2e::root().join("compose"))
        .context("cannot list the recipes in compose/")?
    {
        let path = entry?.path();
        if path.extension().is_none_or(|it| it != "yml") {
            continue;
        }
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read the recipe {}", path.display()))?;
        if services.iter().any(|service| text.contains(service)) {
            recipes.extend(path.file_stem().map(|it| it.to_string_lossy().into_owned()));
        }
    }
    recipes.sort();
    Ok(recipes)
}

/// The images that were named on the command line, or all images if none was named.
pub(crate) fn chosen_images(requested: &[String]) -> Result<Vec<String>> {
    let all = all_images()?;
    for name in requested {
        ensure!(
            all.contains(name),
            "there is no image {name}; choose from: {}",
            all.join(", ")
        );
    }
    Ok(if requested.is_empty() {
        all
    } else {
        requested.to_vec()
    })
}
