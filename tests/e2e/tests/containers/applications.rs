//! Applications that know nothing of the images get their sidecars from the fragments in `compose/sidecars/`.
//! Each crashes twice and is replaced, and nothing is lost.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::compose::Compose;
use e2e::docker::{docker, inspect};
use e2e::metrics::value_of;
use e2e::{root, wait};
use tempfile::TempDir;
use testing::http;

const SEEN_WITHIN: Duration = Duration::from_secs(90);
/// The whole compose file of an application has at most this many lines.
const LINES_MAX: usize = 25;
/// The Python of the container may be older than that of this machine, and redis then needs the last package.
const FLASK_PACKAGES: [&str; 4] = [
    "flask==3.1.3",
    "statsd==4.0.1",
    "redis==8.2.1",
    "async-timeout==5.0.1",
];
/// The saved log after each of the four lives of an application has taken an order.
const ALL_ORDERS: [&str; 4] = ["order 1", "order 2", "order 3", "order 4"];

/// A copy of a directory of `tests/e2e/applications/`, which has this repository as its directory `patterns`.
struct Project {
    compose: Compose,
    dir: TempDir,
}

#[test]
fn flask_with_redis_statsd_and_a_log_file() -> Result<()> {
    let project = Project::new("flask")?;
    for package in FLASK_PACKAGES {
        let programs = testing::python::install(package).map_err(anyhow::Error::msg)?;
        let version = fs::read_dir(programs.join("../lib"))?
            .next()
            .context(package)??;
        copy_files(
            &version.path().join("site-packages"),
            &project.dir.path().join("packages"),
        )?;
    }

    project.live_four_times(&["cache", "metrics", "logs"], |life| {
        let shop = project.compose.address("pod", 8000)?;
        let response = wait::until("an order", SEEN_WITHIN, || {
            Ok(http::post(shop, "/order", "").ok())
        })?;
        ensure!(response.text() == life.to_string(), "{}", response.text());
        Ok(())
    })?;
    project.wait_for_page(9102, |page| value_of(page, "orders") == Some(4.0))?;
    project.wait_for_saved_orders()?;

    // Editors replace a file, and a mount of the single file would keep the old one.
    let proxy = project.dir.path().join("proxy");
    let edited = fs::read_to_string(proxy.join("nutcracker.yml"))?
        + "other: {listen: '127.0.0.1:6380', redis: true, servers: ['redis:6379:1 added']}\n";
    fs::write(proxy.join("edited"), edited)?;
    fs::rename(proxy.join("edited"), proxy.join("nutcracker.yml"))?;
    project.wait_for_page(9621, |page| page.contains("server=\"added\""))
}

#[test]
fn jvm_with_jmx_and_container_init() -> Result<()> {
    let project = Project::new("jvm")?;
    project.live_four_times(&["metrics"], |life| {
        project.wait_for_page(9102, |page| value_of(page, "starts") == Some(life as f64))
    })?;
    project.wait_for_page(9102, |page| page.contains("java_lang_"))?;
    project.wait_for_page(9671, |page| page.contains("container_init_processes 1"))
}

#[test]
fn nginx_with_a_log_that_only_its_group_may_read() -> Result<()> {
    let project = Project::new("nginx")?;
    project.live_four_times(&["logs"], |life| {
        let nginx = project.compose.address("pod", 8000)?;
        let path = format!("/?number={life}");
        wait::until("a response", SEEN_WITHIN, || {
            Ok(http::get(nginx, &path).ok())
        })?;
        // nginx writes the line after the response.
        project.wait_for_output("app", &["cat", "/logs/access.log"], |log| {
            log.lines().count() == life
        })
    })?;
    project.wait_for_saved_orders()
}

#[test]
fn shell_script_with_a_lock() -> Result<()> {
    let project = Project::new("script")?;
    project.live_four_times(&["elector"], |life| {
        project.wait_for_output("app", &["cat", "/results/tokens"], |text| {
            let tokens: Vec<u64> = text.lines().flat_map(str::parse).collect();
            tokens.len() == life && tokens.is_sorted_by(|earlier, later| earlier < later)
        })
    })
}

#[test]
fn the_first_example_of_the_readme_counts_orders() -> Result<()> {
    let file = root().join("compose/first/compose.yml");
    let example = fs::read_to_string(&file)?;
    let (_comment, services) = example.split_once('\n').context("a first line")?;
    let readme = fs::read_to_string(root().join("README.md"))?;
    let printed = with_default_values(services);
    ensure!(readme.contains(&printed), "the README shows another file");

    // The port of the README may be taken.
    let compose = Compose::of_file(&file, "first")?
        .with("PORT", "0")
        .started()?;
    e2e::first_example::orders(compose.address("metrics", 9102)?).map(drop)
}

/// Replaces each `${NAME:-DEFAULT}` by its default.
fn with_default_values(text: &str) -> String {
    let mut parts = text.split("${");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for (_name, rest) in parts.filter_map(|part| part.split_once(":-")) {
        plain += &rest.replacen('}', "", 1);
    }
    plain
}

impl Project {
    fn new(name: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        copy_files(
            &root().join("tests/e2e/applications").join(name),
            dir.path(),
        )?;
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755))?;
        symlink(root(), dir.path().join("patterns"))?;

        let file = dir.path().join("compose.yml");
        assert!(fs::read_to_string(&file)?.lines().count() <= LINES_MAX);
        let compose = Compose::of_file(&file, name)?;
        Ok(Self { compose, dir })
    }

    /// Starts the project. Lets the application work after its first start, after each of two crashes, and in a new
    /// container. The sidecars must keep running throughout.
    fn live_four_times(&self, sidecars: &[&str], work: impl Fn(usize) -> Result<()>) -> Result<()> {
        let compose = &self.compose;
        let work = |life| work(life).with_context(|| compose.logs());
        let property = |service: &str, template| inspect(&compose.container(service)?, template);
        let starts = || -> Result<Vec<String>> {
            sidecars
                .iter()
                .map(|sidecar| property(sidecar, "{{.State.StartedAt}}"))
                .collect()
        };

        compose.up(&[]).with_context(|| compose.logs())?;
        let first_starts = starts()?;
        work(1)?;
        ensure!(
            property("app", "{{.RestartCount}}")? == "0",
            "the first start has failed"
        );

        for life in [2, 3] {
            compose.crash("app")?;
            work(life)?;
        }
        compose.up(&["--force-recreate", "app"])?;
        work(4)?;

        compose.up(&[])?;
        assert_eq!(starts()?, first_starts);
        Ok(())
    }

    /// Waits until `/metrics` at a port of the pod has the expected content.
    fn wait_for_page(&self, port: u16, is_right: impl Fn(&str) -> bool) -> Result<()> {
        let address = self.compose.address("pod", port)?;
        let mut page = String::new();
        wait::until("the metrics", SEEN_WITHIN, || {
            page = http::get(address, "/metrics")
                .map(|it| it.text())
                .unwrap_or_default();
            Ok(is_right(&page).then_some(()))
        })
        .context(page)
    }

    fn wait_for_saved_orders(&self) -> Result<()> {
        self.wait_for_output("logs", &["/log-sidecar", "cat"], |saved| {
            saved
                .lines()
                .filter(|line| line.starts_with("order "))
                .eq(ALL_ORDERS)
        })
    }

    /// Repeats a command in the container of a service until its output is right.
    fn wait_for_output(
        &self,
        service: &str,
        command: &[&str],
        is_right: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let container = self.compose.container(service)?;
        let mut last = String::new();
        wait::until("the right output", SEEN_WITHIN, || {
            let output = docker(&[&["exec", &container], command].concat());
            last = format!("{command:?}: {output:?}");
            Ok(output.is_ok_and(|text| is_right(&text)).then_some(()))
        })
        .context(last)
    }
}

/// Copies everything in a directory, so that every user may read it.
fn copy_files(from: &Path, to: &Path) -> Result<()> {
    let mut copy = Command::new("sh");
    copy.args(["-c", r#"cp -R "$0/." "$1" && chmod -R a+rX "$1""#]);
    ensure!(copy.arg(from).arg(to).status()?.success(), "{copy:?}");
    Ok(())
}
