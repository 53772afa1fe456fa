//! Publishes a release to a registry on this machine, and uses its files as someone who has nothing else: with a
//! Docker engine that has no images, and without the repository. `cargo xtask release --dry-run` runs these tests.

#![expect(
    clippy::disallowed_methods,
    reason = "`cargo xtask release` describes the release in variables"
)]

mod emulated;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::compose::Compose;
use e2e::docker::{Engine, docker, inspect};
use e2e::{root, wait};
use tempfile::TempDir;
use testing::{Child, child, free_address, free_port, http};

use crate::empty_engine::EmptyEngine;
use crate::images::{Container, commands, request_leadership, start, stop, wait_healthy};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The user of all images.
const USER: &str = "65532:65532";
const SOURCE: &str = "https://example.com/team/patterns";
const STARTED_WITHIN: Duration = Duration::from_secs(60);

/// An image registry that keeps its data in a directory of the test.
struct Registry {
    _process: Child,
    _dir: TempDir,
    /// Beginning of the names of images in this registry, such as `127.0.0.1:5000/patterns`.
    prefix: String,
}

// === impl Registry ===

impl Registry {
    fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let address = format!("127.0.0.1:{}", free_port());
        let config = dir.path().join("config.yml");
        let data = dir.path().join("data");
        let text = format!(
            "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: \"{address}\"}}\n",
            data.display()
        );
        fs::write(&config, text)?;
        let arguments = ["serve", &config.display().to_string()];
        let process = Child::start(child::command("docker-registry", &arguments));
        wait::until("the registry", STARTED_WITHIN, || {
            Ok(std::net::TcpStream::connect(&address).ok())
        })?;
        Ok(Self {
            _process: process,
            _dir: dir,
            prefix: format!("{address}/patterns"),
        })
    }
}

/// Runs `cargo xtask release` with the build profile of the dry run that has started these tests.
fn release(engine: &EmptyEngine, arguments: &[&str]) -> Result<()> {
    let profile = std::env::var_os("RELEASE_PROFILE").unwrap_or("test".into());
    let mut command = Command::new(env!("CARGO"));
    command
        .args(["xtask", "release", "--profile"])
        .arg(profile)
        .args(arguments)
        .env(
            "DOCKER_HOST",
            format!("unix://{}", engine.socket().display()),
        )
        .current_dir(root())
        .stdin(Stdio::null());
    let output = command.output().context("start cargo")?;
    ensure!(
        output.status.success(),
        "{command:?}: {}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Unpacks an archive of the release, and returns the directory in it.
fn unpack(archive: &str, dir: &Path) -> Result<PathBuf> {
    let path = root().join("dist/release").join(archive);
    let status = Command::new("tar")
        .args(["--extract", "--gzip", "--file"])
        .arg(&path)
        .arg("--directory")
        .arg(dir)
        .status()?;
    ensure!(status.success(), "tar cannot unpack {}", path.display());
    Ok(fs::read_dir(dir)?
        .next()
        .context("an empty archive")??
        .path())
}

/// The names of all images.
fn images() -> Result<Vec<String>> {
    fs::read_dir(root().join("images"))?
        .map(|dir| Ok(dir?.file_name().to_string_lossy().into_owned()))
        .collect()
}

#[test]
fn a_release_runs_where_nothing_is_installed() -> Result<()> {
    let registry = Registry::start()?;
    let empty = EmptyEngine::start("release", &[])?;
    let engine = &empty.engine;
    let source = format!("--source={SOURCE}");
    release(
        &empty,
        &["--only-push", &source, "--registry", &registry.prefix],
    )?;

    // A release that left a name such as `leader-elector:0.1.0` would have taken it from the image that tests use.
    let names = engine.docker(&["images", "--quiet", "--filter=dangling=false"])?;
    assert_eq!(names, "", "the release has left images with names");
    engine.docker(&["system", "prune", "--all", "--force"])?;

    let mut check = Command::new("sha256sum");
    check.args(["--check", "--quiet", "SHA256SUMS"]);
    let checked = check.current_dir(root().join("dist/release")).output()?;
    ensure!(checked.status.success(), "{checked:?}");

    // `docker run` pulls each image, because the engine does not have it.
    for image in images()? {
        let dir = tempfile::tempdir()?;
        let archive = format!("{image}-{VERSION}-linux-{}.tar.gz", std::env::consts::ARCH);
        let unpacked = unpack(&archive, dir.path())?;
        carries_its_licences(engine, &registry.prefix, &image, &unpacked)?;
        if image == "leader-elector" {
            leads(&unpacked.join(&image))?;
        }
        let readme = fs::read_to_string(unpacked.join("README.md"))?;
        if image == "container-init" {
            runs_a_program(engine, &readme, &registry.prefix)?;
            continue;
        }
        let commands = commands(&readme, &format!("{}/{image}", registry.prefix));
        let command = commands.first().context("a command in the README")?;
        let container = start(engine, command, USER).with_context(|| command.clone())?;
        wait_healthy(&container).with_context(|| command.clone())?;
        stop(&container)?;
    }

    let notes = fs::read_to_string(root().join("dist/release/NOTES.md"))?;
    let run = &commands(&notes, &format!("{}/leader-elector", registry.prefix))[0];
    let curl = notes.lines().find(|line| line.starts_with("curl "));
    let container = start(engine, &run.replace(" --name leader", ""), USER)?;
    request_leadership(&container, curl.context("a request in the notes")?)?;
    drop(container);

    // `docker compose up` pulls an image into the engine of this machine.
    let dir = tempfile::tempdir()?;
    let recipes = unpack(&format!("recipes-{VERSION}.tar.gz"), dir.path())?;
    let recipe = Compose::start_in(&recipes, "scatter-gather")?;
    let container = recipe.container("scatter-gather")?;
    let image = inspect(&container, "{{.Config.Image}}")?;
    assert!(image.starts_with(&registry.prefix), "{image}");
    drop(recipe);
    let published = format!("{}/*", registry.prefix);
    let names = docker(&["images", "--format", "{{.Repository}}:{{.Tag}}", &published])?;
    docker(&["rmi"].into_iter().chain(names.lines()).collect::<Vec<_>>())?;

    for chart in e2e::helm::Chart::for_each_helm()? {
        chart.use_library()?;
        let local = "file://../patterns/kubernetes/helm/container-patterns";
        chart.edit("Chart.yaml", |text| {
            text.replace(local, &format!("oci://{}/charts", registry.prefix))
        })?;
        chart.helm(&["dependency", "update", "--plain-http", "shop"])?;
        let manifests = chart.template("one", "sidecars: {metrics-adapter: true}")?;
        assert!(manifests.contains(&format!("image: {}/metrics-adapter:", registry.prefix)));
    }

    // The same without a registry: the engine loads a file.
    drop(registry);
    engine.docker(&["system", "prune", "--all", "--force"])?;
    let archive = format!(
        "leader-elector-{VERSION}-image-{}.tar.gz",
        std::env::consts::ARCH
    );
    let archive = root().join("dist/release").join(archive);
    engine.docker(&["load", "--input", &archive.display().to_string()])?;
    let container = start(engine, &run.replace(" --name leader", ""), USER)?;
    request_leadership(&container, curl.context("a request in the notes")?)?;
    Ok(())
}

/// Checks that a published image links to its sources, and that it has the same licence texts and the same list of
/// libraries as the unpacked archive of its binary.
fn carries_its_licences(
    engine: &Engine,
    registry: &str,
    image: &str,
    unpacked: &Path,
) -> Result<()> {
    let name = format!("{registry}/{image}:{VERSION}");
    let container = engine.docker(&["create", &name])?;
    let label = r#"{{index .Config.Labels "org.opencontainers.image.source"}}"#;
    assert_eq!(engine.inspect(&container, label)?, SOURCE);

    let copies = tempfile::tempdir()?;
    let documents = format!("{container}:/usr/share/doc/{image}/.");
    engine.docker(&["cp", &documents, &copies.path().display().to_string()])?;
    engine.docker(&["rm", &container])?;

    for (file, expected) in [
        ("THIRD-PARTY-LICENSES.txt", "GNU LESSER GENERAL PUBLIC"),
        ("libraries.cdx.json", "pkg:cargo/tokio@"),
    ] {
        let text = fs::read_to_string(copies.path().join(file))?;
        ensure!(text.contains(expected), "{image}: {file} lacks {expected}");
        ensure!(
            text == fs::read_to_string(unpacked.join(file))?,
            "{image}: {file} differs"
        );
    }
    Ok(())
}

/// Installs container-init as its README says, and lets it run a program. The engine has no image of another
/// project, so the program is the installed link `catatonit`, which only waits for a signal with `-P`.
fn runs_a_program(engine: &Engine, readme: &str, registry: &str) -> Result<()> {
    let image = format!("{registry}/container-init:{VERSION}");
    let install = readme
        .lines()
        .find_map(|line| {
            line.strip_prefix("docker ")
                .filter(|it| it.contains(" install "))
        })
        .context("a command in the README that installs")?;
    ensure!(install.contains(&image), "{install}");
    engine.docker(&install.split(' ').collect::<Vec<_>>())?;

    let options = ["--network=none", "--volume=demo-init:/init:ro", &image];
    let container = Container::run(
        engine,
        &[&options[..], &["--", "/init/catatonit", "-P"]].concat(),
    )?;
    wait_healthy(&container)?;
    stop(&container)
}

/// Starts a binary with the arguments of the first example in its README, and requests leadership.
fn leads(program: &Path) -> Result<()> {
    let [requests, probes, admin] = std::array::from_fn(|_| free_address());
    let arguments = [
        "--backend=single".to_owned(),
        // The default ports may be in use.
        format!("--http={requests}"),
        format!("--probe-addr={probes}"),
        format!("--admin-addr={admin}"),
    ];
    let _process = Child::start(child::command(program, &arguments));
    ask_to_lead(requests)
}

/// Polls the leader-elector at this address until it grants leadership.
fn ask_to_lead(address: SocketAddr) -> Result<()> {
    wait::until("a response", STARTED_WITHIN, || {
        let response = http::post(address, "/becomeLeader", "").ok();
        Ok(response.filter(|response| response.text().contains("\"leader\":true")))
    })?;
    Ok(())
}

/// The dry run has built container-init with `docker build` and no further steps, as on a fresh clone.
#[test]
fn an_image_that_its_dockerfile_has_compiled_runs() -> Result<()> {
    let image = std::env::var("RELEASE_COMPILED_IMAGE")?;
    let engine = Engine::default();

    // The user of the image must be able to install into a new volume.
    let dir = "/opt/container-init";
    let container = Container::run(
        &engine,
        &[
            "--network=none",
            "--read-only",
            &format!("--volume={dir}"),
            &image,
            "install",
            dir,
        ],
    )?;
    assert_eq!(docker(&["wait", &container.id])?, "0");

    let volumes = format!("--volumes-from={}", container.id);
    let program = format!("{dir}/catatonit");
    let arguments = ["--network=none", &volumes, &image, "--", &program, "-P"];
    let running = Container::run(&engine, &arguments)?;
    wait_healthy(&running)?;
    assert_eq!(inspect(&running.id, "{{.Config.User}}")?, USER);
    stop(&running)
}

#[test]
fn cargo_installs_a_binary_from_the_repository() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repository = format!("file://{}", root().display());
    let mut install = Command::new(env!("CARGO"));
    install
        .args(["install", "leader-elector", "--locked", "--debug"])
        .args(["--git", &repository, "--root"])
        .arg(dir.path())
        // A second run finds the libraries compiled. A directory of its own keeps the other test from waiting for this one.
        .arg("--target-dir")
        .arg(root().join("target/install"))
        .current_dir(root())
        .stdin(Stdio::null());
    let output = install.output().context("start cargo")?;
    ensure!(
        output.status.success(),
        "{install:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    leads(&dir.path().join("bin/leader-elector"))
}
