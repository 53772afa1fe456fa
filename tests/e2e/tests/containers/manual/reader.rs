//! Pastes the blocks of a page into a shell in an empty directory.
//!
//! Only three things differ from the page: the subnet and names that begin with `demo` become unique, published ports
//! become free ones, and other projects' images become [`placeholders`].
//!
//! To test another version, set `TEST_MANUAL` to its source directory and `TEST_IMAGE_TAG` to the tag of its images.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use e2e::guide::has_lines;
use e2e::wait;
use tempfile::TempDir;
use testing::readme::replace_texts;
use testing::{free_port, python};

use super::page::{Step, steps};
use super::placeholders;

/// The ports of the host that the pages publish.
const PORTS: [u16; 11] = [
    4040, 4050, 4051, 4052, 8000, 8080, 8125, 8650, 9102, 9125, 9671,
];
/// The first three numbers of the fixed subnet of a copied project.
const SUBNET: &str = "10.199.0";
const OUTPUT_WITHIN: Duration = Duration::from_secs(90);
const REPEAT_EVERY: Duration = Duration::from_secs(1);
const PODMAN_COMPOSE: &str = "podman-compose==1.6.0";
/// Podman's default limits exceed those of many build machines.
const PODMAN_SETTINGS: &str =
    "[containers]\ndefault_ulimits = ['nofile=4096:4096', 'nproc=4096:4096']\n";
const REMOVE_ALL: &str = "
for id in $(docker ps -aq --filter name=demo); do docker rm -fv $id || true; done
docker volume ls -q --filter name=demo | xargs -r docker volume rm
docker network ls -q --filter name=demo | xargs -r docker network rm";

pub(super) struct Reader {
    /// Holds the project's directory, and with Podman the program `docker`.
    home: TempDir,
    pub(super) project: PathBuf,
    /// The source directory whose pages are read.
    source: PathBuf,
    replacements: Vec<(String, String)>,
}

impl Reader {
    /// With the variable `TEST_PODMAN`, the commands use Podman.
    pub(super) fn new() -> Result<Self> {
        let home = tempfile::tempdir()?;
        // No other test gets this port, so it also makes the name and the subnet unique.
        let number = free_port();
        let name = format!("demo{number}x");
        let [high, low] = number.to_be_bytes();
        // Compose names a project after its directory.
        let project = home.path().join(&name);
        fs::create_dir(&project)?;

        let mut replacements = vec![
            ("demo".to_owned(), name),
            (SUBNET.to_owned(), format!("10.{high}.{low}")),
        ];
        for port in PORTS {
            let free = free_port();
            for form in ["127.0.0.1:PORT:", "localhost:PORT/", "127.0.0.1/PORT"] {
                let with = |port: u16| form.replace("PORT", &port.to_string());
                replacements.push((with(port), with(free)));
            }
        }
        if let Some(tag) = std::env::var_os("TEST_IMAGE_TAG") {
            let printed = format!(":{}", env!("CARGO_PKG_VERSION"));
            replacements.push((printed, format!(":{}", tag.display())));
        }
        let mut images = Vec::new();
        for (name, image) in placeholders::images()? {
            replacements.push((name.to_owned(), image.clone()));
            images.push(image);
        }

        let reader = Self {
            home,
            project,
            source: testing::readme::source(),
            replacements,
        };
        if std::env::var_os("TEST_PODMAN").is_some() {
            reader.switch_to_podman(&images)?;
        }
        Ok(reader)
    }

    /// Copies the images to Podman, and makes `docker` run Podman.
    fn switch_to_podman(&self, images: &[String]) -> Result<()> {
        let lock = fs::File::create(testing::cache_dir().join("podman-images.lock"))?;
        lock.lock()?;
        let version = env!("CARGO_PKG_VERSION");
        self.run(&format!(
            "for image in {} $(docker images --format '{{{{.Repository}}}}:{version}' '*:{version}'); do
               id=$(docker inspect -f '{{{{.Id}}}}' $image)
               podman image exists $id || docker save $image | podman load
             done",
            images.join(" ")
        ))?;

        let settings = self.home.path().join("containers.conf");
        fs::write(&settings, PODMAN_SETTINGS)?;
        let programs = python::install(PODMAN_COMPOSE).map_err(Error::msg)?;
        let script = format!(
            "#!/bin/sh\nexport CONTAINERS_CONF={}\n[ \"$1\" = compose ] || exec podman \"$@\"\nshift\nexec {}/podman-compose \"$@\"\n",
            settings.display(),
            programs.display()
        );
        let docker = self.home.path().join("docker");
        fs::write(&docker, script)?;
        Ok(fs::set_permissions(
            docker,
            fs::Permissions::from_mode(0o755),
        )?)
    }

    /// Copies `compose/sidecars` into the project, as the guides ask before their first block.
    pub(super) fn with_patterns(self) -> Result<Self> {
        let target = self.project.join("patterns/compose");
        fs::create_dir_all(&target)?;
        let mut copy = Command::new("cp");
        copy.arg("-r").arg(self.source.join("compose/sidecars"));
        python::checked(copy.arg(target)).map_err(Error::msg)?;
        Ok(self)
    }

    pub(super) fn uses_podman(&self) -> bool {
        self.home.path().join("docker").exists()
    }

    /// Takes all steps of a page.
    pub(super) fn follow(&self, page: &str) -> Result<()> {
        let steps = steps(&self.read(page)?);
        ensure!(!steps.is_empty(), "{page} has no steps");
        self.take_all(&steps).context(page.to_owned())
    }

    /// Takes the steps below one heading of a page.
    pub(super) fn follow_section(&self, page: &str, heading: &str) -> Result<()> {
        self.take_all(&self.steps_of_section(page, heading)?)
    }

    /// Saves the files below one heading of a page, and runs none of its commands.
    pub(super) fn save_files_of_section(&self, page: &str, heading: &str) -> Result<()> {
        let mut steps = self.steps_of_section(page, heading)?;
        steps.retain(|step| matches!(step, Step::Save { .. }));
        self.take_all(&steps)
    }

    fn steps_of_section(&self, page: &str, heading: &str) -> Result<Vec<Step>> {
        let text = self.read(page)?;
        let mut sections = text.split("\n## ");
        let section = sections.find(|section| section.starts_with(heading));
        Ok(steps(
            section.with_context(|| format!("{page} lacks {heading}"))?,
        ))
    }

    /// Saves the files of `applications/django/copied`, and creates its token.
    pub(super) fn save_copied_project(&self) -> Result<()> {
        let directory = e2e::root().join("tests/e2e/applications/django/copied");
        for file in [
            "compose.yml",
            "proxy/nutcracker.yml",
            "log-sidecar/log-sidecar.yml",
            "web/app.conf",
        ] {
            self.save(file, &fs::read_to_string(directory.join(file))?)?;
        }
        self.run(
            "mkdir api; openssl rand -hex 16 > api/token; chmod -R a+rX api proxy log-sidecar web",
        )
        .map(drop)
    }

    pub(super) fn take_all(&self, steps: &[Step]) -> Result<()> {
        steps.iter().try_for_each(|step| self.take(step))
    }

    /// Saves the files of a page, and runs none of its commands.
    pub(super) fn save_files_of(&self, page: &str) -> Result<()> {
        let mut steps = steps(&self.read(page)?);
        steps.retain(|step| matches!(step, Step::Save { .. }));
        self.take_all(&steps)
    }

    /// Writes the configuration and the Compose file of an image's README, and starts nothing.
    pub(super) fn prepare_readme(&self, image: &str) -> Result<()> {
        let page = format!("images/{image}/README.md");
        self.run_without_docker(&page)?;
        self.save_files_of(&page)
    }

    /// Runs the first example of a page that starts a service, only for the files that it writes.
    pub(super) fn run_without_docker(&self, page: &str) -> Result<()> {
        let commands = self.commands_with(page, "docker run -d")?;
        self.run(&format!("docker() {{ :; }}\n{commands}"))
            .map(drop)
    }

    /// The first block of commands that has `text`.
    pub(super) fn commands_with(&self, page: &str, text: &str) -> Result<String> {
        let page_text = self.read(page)?;
        let mut blocks = page_text
            .split("```")
            .filter_map(|block| block.strip_prefix("sh\n"));
        let found = blocks.find(|commands| commands.contains(text));
        let found = found.map(|commands| commands.trim_end().to_owned());
        found.with_context(|| format!("{page} has no command with `{text}`"))
    }

    pub(super) fn read(&self, page: &str) -> Result<String> {
        fs::read_to_string(self.source.join(page)).context(page.to_owned())
    }

    /// Writes a file of the project. Running containers see either the old or the new content.
    pub(super) fn save(&self, path: &str, content: &str) -> Result<()> {
        let path = self.project.join(path);
        fs::create_dir_all(path.parent().context("a directory")?)?;
        let draft = self.home.path().join("draft");
        fs::write(&draft, self.adapted(content))?;
        Ok(fs::rename(draft, path)?)
    }

    fn take(&self, step: &Step) -> Result<()> {
        match step {
            Step::Save { path, content } => self.save(path, content),
            Step::Run { commands, output } if output.is_empty() => self.run(commands).map(drop),
            Step::Run { commands, output } => self.wait_for(commands, &output.join("\n")),
        }
    }

    /// Repeats commands until they print these lines, because a test pastes the next block sooner than a person does.
    pub(super) fn wait_for(&self, commands: &str, lines: &str) -> Result<()> {
        let lines: Vec<String> = self.adapted(lines).lines().map(str::to_owned).collect();
        let mut last = String::new();
        wait::until_every(REPEAT_EVERY, "the output", OUTPUT_WITHIN, || {
            let result = self.run(commands);
            let is_right = result
                .as_ref()
                .is_ok_and(|output| has_lines(output, &lines));
            last = result.unwrap_or_else(|error| error.to_string());
            Ok(is_right.then_some(()))
        })
        .with_context(|| {
            format!(
                "{commands}\nexpected {lines:?}, but got:\n{last}\n{}",
                self.logs()
            )
        })
    }

    /// Runs commands once. All must succeed.
    pub(super) fn run(&self, commands: &str) -> Result<String> {
        let script = format!(
            "exec 2>&1\nPATH={}:$PATH\n{}",
            self.home.path().display(),
            self.adapted(commands)
        );
        let mut shell = Command::new("timeout");
        shell.args(["180", "sh", "-ec", &script]);
        let output = shell.current_dir(&self.project).output()?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(
            output.status.success(),
            "{commands}\n{}:\n{printed}",
            output.status
        );
        Ok(printed)
    }

    pub(super) fn logs(&self) -> String {
        let commands = "docker ps -aq --filter name=demo | xargs -rn1 docker logs --tail 15";
        self.run(commands).unwrap_or_default()
    }

    fn adapted(&self, text: &str) -> String {
        let replacements: Vec<_> = self
            .replacements
            .iter()
            .map(|(from, to)| (from.as_str(), to.clone()))
            .collect();
        replace_texts(text, &replacements)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // A failure here must not hide the result of the test.
        if self.uses_podman() {
            let _ =
                self.run("podman pod ps -q --filter name=demo | xargs -r podman pod rm -f -t 0");
        }
        let _ = self.run(REMOVE_ALL);
    }
}
