//! Starts a recipe of `compose/` as a project of its own, and removes it when the value is dropped.

pub mod versions;

use std::collections::hash_map::RandomState;
use std::fs;
use std::hash::{BuildHasher, Hasher};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::docker::{self, docker, output};
use crate::{main_containers, root, wait};

/// Longest wait from `up` until every container is healthy. A busy machine with two cores needs
/// half of it.
const HEALTHY_WITHIN: Duration = Duration::from_secs(120);

/// Pause between two checks of all containers. Each check starts two `docker` processes, which need
/// as much CPU time as the containers.
const HEALTH_CHECK_EVERY: Duration = Duration::from_secs(1);

/// Template for `docker inspect`: a container's name, state and health. A container that has
/// finished with exit code 0 counts as healthy, and so does one without a health check.
const STATE_TEMPLATE: &str = "{{.Name}} \
    {{if and (eq .State.Status \"exited\") (eq .State.ExitCode 0)}}done healthy{{else}}\
    {{.State.Status}} \
    {{if .State.Health}}{{.State.Health.Status}}{{else}}healthy{{end}}{{end}}";

/// Directory of the files that [`Compose::hint`] writes, relative to the repository's root.
const ENV_FILES: &str = "target/demo";

/// Variables such as `LOG_SIDECAR_IMAGE`, which [`use_tag`] has set.
static IMAGE_VARIABLES: OnceLock<Vec<(String, String)>> = OnceLock::new();

/// A compose project with a unique name, so that several copies of a recipe can run side by side.
pub struct Compose {
    file: PathBuf,
    project: String,
    /// Variables of the recipe that differ from their defaults.
    settings: Vec<(&'static str, &'static str)>,
    /// Whether the containers keep running after the value is dropped.
    kept: AtomicBool,
}

/// Lets all projects of this process run these images with another tag than that of the fragments. Only the first call
/// has an effect.
pub fn use_tag(images: &[String], tag: &str) {
    let variable = |image: &String| {
        let prefix = image.to_uppercase().replace('-', "_");
        (format!("{prefix}_IMAGE"), format!("{image}:{tag}"))
    };
    IMAGE_VARIABLES.get_or_init(|| images.iter().map(variable).collect());
}

/// A unique project name that begins with `name`. The suffix is random and not counted, because
/// two checkouts may use the same Docker engine.
#[must_use]
pub(crate) fn project(name: &str) -> String {
    let suffix = RandomState::new().build_hasher().finish() & 0xff_ffff;
    format!("{name}-{suffix:06x}")
}

// === impl Compose ===

impl Compose {
    /// Starts `compose/<recipe>.yml` and waits until every container is healthy.
    ///
    /// # Errors
    /// A container does not become healthy. Containers that were
    /// started are removed.
    pub fn start(recipe: &str) -> Result<Self> {
        Self::start_with(recipe, &[])
    }

    /// Starts a recipe like [`Compose::start`], with some of its variables set.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start_with(recipe: &str, settings: &[(&'static str, &'static str)]) -> Result<Self> {
        let mut compose = Self::not_started(recipe)?;
        compose.settings = settings.to_vec();
        compose.started()
    }

    /// Starts `compose/<recipe>.yml` from another directory than that of the repository, and waits until every
    /// container is healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start_in(dir: &Path, recipe: &str) -> Result<Self> {
        Self::of_dir(dir, recipe)?.started()
    }

    /// Starts the containers, and waits until all are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn started(self) -> Result<Self> {
        if let Err(error) = self.up(&[]).and_then(|()| self.wait_healthy()) {
            bail!(
                "{} did not start: {error:#}; its log:\n{}",
                self.file.display(),
                self.logs()
            );
        }
        Ok(self)
    }

    /// A project without containers. The caller starts them with commands of its own that use the
    /// name [`Compose::project`]; they are removed when the value is dropped.
    ///
    /// # Errors
    /// There is no recipe of this name.
    pub fn not_started(recipe: &str) -> Result<Self> {
        Self::of_dir(&root(), recipe)
    }

    fn of_dir(dir: &Path, recipe: &str) -> Result<Self> {
        Self::of_file(&dir.join("compose").join(format!("{recipe}.yml")), recipe)
    }

    /// A project without containers, for any compose file. The name of the project begins with `name`.
    ///
    /// # Errors
    /// The file is missing.
    pub fn of_file(file: &Path, name: &str) -> Result<Self> {
        if !file.is_file() {
            bail!("there is no recipe {name}: {} is missing", file.display());
        }
        Ok(Self {
            file: file.to_owned(),
            project: project(name),
            settings: Vec::new(),
            kept: false.into(),
        })
    }

    /// Gives the project this name instead of a unique one.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        name.clone_into(&mut self.project);
        self
    }

    /// Sets a variable of the file.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: &'static str) -> Self {
        self.settings.push((name, value));
        self
    }

    /// The beginning of a compose command for this project, which a user can paste into a shell in the repository's
    /// root. The command reads the project's variables from a file, so `up` uses the images that the project started with.
    ///
    /// # Errors
    /// The file of variables cannot be written.
    pub fn hint(&self) -> Result<String> {
        let mut lines = vec![
            format!("COMPOSE_PROJECT_NAME='{}'\n", self.project),
            format!("COMPOSE_FILE='{}'\n", self.file.display()),
        ];
        for (name, value) in self.variables() {
            lines.push(format!("{name}='{value}'\n"));
        }

        let env_file = format!("{ENV_FILES}/{}.env", self.project);
        fs::create_dir_all(root().join(ENV_FILES))
            .and_then(|()| fs::write(root().join(&env_file), lines.concat()))
            .with_context(|| format!("cannot write {env_file}"))?;
        Ok(format!("docker compose --env-file {env_file}"))
    }

    /// The variables that select the project's images, followed by its own settings.
    fn variables(&self) -> Vec<(String, String)> {
        let mut variables = IMAGE_VARIABLES.get().cloned().unwrap_or_default();
        for (name, image) in main_containers::variables() {
            variables.push((name.to_owned(), image));
        }
        for &(name, value) in &self.settings {
            variables.push((name.to_owned(), value.to_owned()));
        }
        variables
    }

    /// Name of the project. The names of its networks and volumes begin with it.
    #[must_use]
    pub fn project(&self) -> &str {
        &self.project
    }

    /// Id of a service's container, whether it is running or not.
    ///
    /// # Errors
    /// The service does not have exactly one container.
    pub fn container(&self, service: &str) -> Result<String> {
        let project_label = format!("label=com.docker.compose.project={}", self.project);
        let service_label = format!("label=com.docker.compose.service={service}");
        let ids = docker(&[
            "ps",
            "-aq",
            "--no-trunc",
            "--filter",
            &project_label,
            "--filter",
            &service_label,
        ])?;
        if ids.lines().count() != 1 {
            bail!(
                "{service} of {} should have one container, but has: {ids:?}",
                self.project
            );
        }
        Ok(ids)
    }

    /// Runs `docker VERB` for the container of a service, where the verb is kill, start, restart, pause,
    /// unpause or stop.
    ///
    /// # Errors
    /// The Docker engine refuses.
    pub fn control(&self, verb: &str, service: &str) -> Result<()> {
        docker::control(verb, &self.container(service)?)
    }

    /// Kills the first process of a service, so that the restart policy acts as after a crash. Returns when the
    /// container has started again.
    ///
    /// # Errors
    /// The container is not running, or does not start again.
    pub fn crash(&self, service: &str) -> Result<()> {
        let container = self.container(service)?;
        let process = || docker::inspect(&container, "{{if .State.Pid}}{{.State.Pid}}{{end}}");
        let killed = process()?;
        // After `docker kill`, the engine would not start the container again.
        output(Command::new("sh").args(["-c", "kill -KILL \"$0\"", &killed]))?;
        wait::until("the container to start again", HEALTHY_WITHIN, || {
            Ok(Some(process()?).filter(|new| !new.is_empty() && *new != killed))
        })
        .map(drop)
    }

    /// Address on the host at which a port of a service is published, by the service itself or by its pod.
    ///
    /// # Errors
    /// The port is not published.
    pub fn address(&self, service: &str, port: u16) -> Result<SocketAddr> {
        let container = self.container(service)?;
        let network = docker::inspect(&container, "{{.HostConfig.NetworkMode}}")?;
        let holder = network.strip_prefix("container:").unwrap_or(&container);
        docker::published(holder, port)
            .with_context(|| format!("cannot find the published port of the service {service}"))
    }

    /// Waits until every container of the project is healthy.
    ///
    /// # Errors
    /// A container exited, or the wait timed out. The message lists all containers with their states.
    pub fn wait_healthy(&self) -> Result<()> {
        let mut states = String::new();
        wait::until_every(
            HEALTH_CHECK_EVERY,
            "healthy containers",
            HEALTHY_WITHIN,
            || {
                states = self.states()?;
                if let Some(ended) = states.lines().find(|line| line.contains(" exited ")) {
                    bail!("a container exited before all were healthy: {ended}");
                }
                let all_healthy = states.lines().all(|line| line.ends_with(" healthy"));
                Ok(all_healthy.then_some(()))
            },
        )
        .with_context(|| format!("not all containers became healthy; their states:\n{states}"))
    }

    /// The last lines that each container has logged.
    #[must_use]
    pub fn logs(&self) -> String {
        let logs = self.run(&["logs", "--no-color", "--tail", "200"]);
        logs.unwrap_or_else(|error| format!("no logs: {error:#}"))
    }

    /// Takes containers off the project's networks that were removed already. Docker sometimes forgets to do that
    /// (moby#17217), and then refuses to remove the network because it "has active endpoints".
    ///
    /// # Errors
    /// The Docker engine refuses.
    pub fn disconnect_removed(&self) -> Result<()> {
        let label = format!("label=com.docker.compose.project={}", self.project);
        let networks = docker(&["network", "ls", "-q", "--filter", &label])?;
        for network in networks.lines() {
            let names = "{{range .Containers}}{{println .Name}}{{end}}";
            let containers = docker(&["network", "inspect", "--format", names, network])?;
            for container in containers.lines() {
                docker(&["network", "disconnect", "--force", network, container])?;
            }
        }
        Ok(())
    }

    /// Keeps the containers running after the value is dropped.
    pub fn keep(&self) {
        self.kept.store(true, Ordering::Relaxed);
    }

    /// Runs `docker compose up -d` with these options and services, and does not wait until the
    /// containers are healthy.
    ///
    /// # Errors
    /// A container cannot be created or started.
    pub fn up(&self, arguments: &[&str]) -> Result<()> {
        let up = ["up", "--detach", "--no-build"];
        self.run(&[&up, arguments].concat()).map(drop)
    }

    /// One line for each container, as [`STATE_TEMPLATE`] formats it.
    fn states(&self) -> Result<String> {
        let project_label = format!("label=com.docker.compose.project={}", self.project);
        let ids = docker(&["ps", "-aq", "--filter", &project_label])?;
        let mut inspect = vec!["container", "inspect", "--format", STATE_TEMPLATE];
        inspect.extend(ids.lines());
        docker(&inspect)
    }

    /// Runs a compose command for this project and returns what it printed.
    ///
    /// # Errors
    /// The command fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("docker");
        command
            .args(["compose", "-p", &self.project, "-f"])
            .arg(&self.file)
            .args(arguments)
            .envs(self.variables());
        output(&mut command)
    }
}

impl Drop for Compose {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("logs of {}:\n{}", self.project, self.logs());
        }
        if self.kept.load(Ordering::Relaxed) {
            return;
        }
        let down = ["down", "--volumes", "--remove-orphans", "--timeout", "3"];
        let removed = self
            .run(&down)
            .or_else(|_| self.disconnect_removed().and_then(|()| self.run(&down)));
        if let Err(error) = removed {
            eprintln!("{} could not be removed: {error:#}", self.project);
        }
    }
}
