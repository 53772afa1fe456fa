//! A printed Compose project, and the routine operations on it.
//!
//! The printed file stays as it is. Further Compose files add the clients, the limits and small disks.

use std::cell::RefCell;
use std::fs;

use anyhow::{Context, Result, ensure};

use super::Reader;
use super::journal::Journal;
use super::status::Status;

/// The keys of an image's fragment that limit its resources.
const LIMITS: [&str; 4] = ["mem_limit:", "cpus:", "cpu_shares:", "pids_limit:"];

pub(super) struct Deployment {
    pub(super) reader: Reader,
    pub(super) journal: Journal,
    compose_files: RefCell<Vec<String>>,
}

/// Runs a cell of the table. `expected` says what `check` verifies, and stands in the printed table.
pub(super) fn cell(expected: &str, check: impl FnOnce(&Deployment) -> Result<()>) -> Result<()> {
    println!("{}{expected}", e2e::ROUTINE_MARK);
    let deployment = Deployment::new()?;
    check(&deployment).inspect_err(|_| println!("{}", deployment.reader.logs()))
}

/// A cell that does not apply, for as long as `is_true_of` holds for the image's printed Compose file.
pub(super) fn inapplicable(page: &str, reason: &str, is_true_of: fn(&str) -> bool) -> Result<()> {
    cell(&format!("does not apply: {reason}"), |it| {
        it.reader.save_files_of(page)?;
        ensure!(
            is_true_of(&it.output("cat compose.yml")?),
            "this cell needs a test"
        );
        Ok(())
    })
}

/// Whether all mounts of a printed Compose file are read-only.
pub(super) fn writes_no_volume(compose_file: &str) -> bool {
    let without_urls = compose_file.replace("://", "");
    without_urls.matches(":/").count() == compose_file.matches(":ro\"").count()
}

// === impl Deployment ===

impl Deployment {
    fn new() -> Result<Self> {
        let reader = Reader::new()?;
        std::os::unix::fs::symlink(e2e::root(), reader.project.join("patterns"))?;
        reader.save("shared/journal", "")?;
        Ok(Self {
            journal: Journal::whole(reader.project.join("shared/journal")),
            reader,
            compose_files: RefCell::new(vec!["compose.yml".to_owned()]),
        })
    }

    pub(super) fn run(&self, commands: &str) -> Result<()> {
        println!("$ {commands}");
        self.output(commands).map(drop)
    }

    pub(super) fn output(&self, commands: &str) -> Result<String> {
        Ok(self.reader.run(commands)?.trim_end().to_owned())
    }

    pub(super) fn status<'r>(&'r self, process: &'r str) -> Status<'r> {
        Status {
            reader: &self.reader,
            process,
        }
    }

    /// Merges a Compose file into the printed one.
    pub(super) fn add(&self, yaml: &str) -> Result<()> {
        let mut files = self.compose_files.borrow_mut();
        let name = format!("added-{}.yml", files.len());
        self.reader.save(&name, yaml)?;
        files.push(name);
        self.reader
            .save(".env", &format!("COMPOSE_FILE={}\n", files.join(":")))
    }

    /// Sets keys of a service, which are written as in a YAML flow mapping.
    pub(super) fn configure(&self, service: &str, keys: &str) -> Result<()> {
        self.add(&format!("services: {{{service}: {{{keys}}}}}"))
    }

    /// Gives a service the limits that are shipped for its image, without swap.
    pub(super) fn limit(&self, service: &str, image: &str) -> Result<()> {
        let fragment = self.reader.read(&format!("compose/sidecars/{image}.yml"))?;
        let mut keys = Vec::new();
        for line in fragment.lines().map(str::trim) {
            if LIMITS.iter().any(|key| line.starts_with(key)) {
                keys.push(line.to_owned());
            }
            keys.extend(
                line.strip_prefix("mem_limit")
                    .map(|size| format!("memswap_limit{size}")),
            );
        }
        ensure!(!keys.is_empty(), "{image} has no limits");
        self.configure(service, &keys.join(", "))
    }

    /// Mounts the programs of `applications/routine`, and the directory that they share with the test.
    pub(super) fn mount_clients(&self, service: &str) -> Result<()> {
        self.configure(service, "volumes: ['./patterns/tests/e2e/applications/routine:/routine:ro', './shared:/shared']")
    }

    /// Lets a service run one of those programs.
    pub(super) fn client(&self, service: &str, program: &str) -> Result<()> {
        self.mount_clients(service)?;
        self.configure(
            service,
            &format!("image: my-app, entrypoint: [python3], command: '/routine/{program}'"),
        )
    }

    /// Changes a setting of the running clients.
    pub(super) fn set(&self, name: &str, value: &str) -> Result<()> {
        self.reader.save(&format!("shared/{name}"), value)
    }

    /// Stops the clients' requests, and waits until those in flight are in the journal.
    pub(super) fn pause_clients(&self) -> Result<()> {
        self.set("idle", "yes")?;
        self.run("flock shared/journal true")
    }

    pub(super) fn resume_clients(&self) -> Result<()> {
        self.set("idle", "")
    }

    /// Replaces a text that a file must have.
    pub(super) fn edit(&self, file: &str, old: &str, new: &str) -> Result<()> {
        let path = self.reader.project.join(file);
        let text = fs::read_to_string(&path)?;
        ensure!(text.contains(old), "{file} lacks `{old}`");
        Ok(fs::write(path, text.replace(old, new))?)
    }

    pub(super) fn scale(&self, service: &str, replicas: usize) -> Result<()> {
        self.run(&format!(
            "docker compose up -d --no-deps --no-recreate --scale {service}={replicas} {service}"
        ))
    }

    pub(super) fn recreate(&self, service: &str) -> Result<()> {
        self.run(&format!(
            "docker compose up -d --no-deps --force-recreate {service}"
        ))
    }

    /// Kills a container, runs `meanwhile`, and starts the container with another address in `network`.
    pub(super) fn replace(
        &self,
        container: &str,
        network: &str,
        meanwhile: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let address = |container: &str| {
            self.output(&format!("docker inspect -f '{{{{(index .NetworkSettings.Networks \"{network}\").IPAddress}}}}' {container}"))
        };
        let old_address = address(container)?;
        self.run(&format!("docker kill {container}"))?;
        meanwhile()?;

        // Docker assigns the lowest free address, so other containers take addresses until one has the old one.
        for number in 0..4 {
            let name = format!("{container}-neighbour-{number}");
            self.run(&format!(
                "docker run -d --name {name} --network {network} python:3.12-slim sleep 1h"
            ))?;
            if address(&name)? == old_address {
                break;
            }
        }
        self.run(&format!("docker start {container}"))?;
        ensure!(
            address(container)? != old_address,
            "{container} has kept its address"
        );
        Ok(())
    }

    /// Simulates a reboot of the host: kills all containers, and starts those that have a restart policy.
    ///
    /// `first` start before `meanwhile` runs. The others follow from the newest to the oldest, which reverses Compose's
    /// order, so they get other addresses too. Unlike a power failure, this loses nothing that the kernel has cached.
    pub(super) fn reboot(
        &self,
        first: &[&str],
        meanwhile: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        self.print_addresses()?;
        // A container that has finished or was stopped by hand is not running, and Docker leaves it alone.
        let killed = self.output("docker kill $(docker ps -q --filter name=demo)")?;
        let mut returning = Vec::new();
        for id in killed.lines() {
            let policy = self.inspect(id, ".HostConfig.RestartPolicy.Name")?;
            if ["always", "unless-stopped"].contains(&policy.as_str()) {
                returning.push(id);
            }
        }

        for container in first {
            let full_id = self.inspect(container, ".Id")?;
            let position = returning.iter().position(|id| full_id.starts_with(id));
            let position =
                position.with_context(|| format!("{container} has no restart policy"))?;
            returning.remove(position);
            self.run(&format!("docker start {container}"))?;
        }
        meanwhile()?;
        for id in returning {
            self.run(&format!("docker start {id}"))?;
        }
        self.print_addresses()
    }

    fn print_addresses(&self) -> Result<()> {
        const FORMAT: &str = "{{.Name}}{{range .NetworkSettings.Networks}} {{.IPAddress}}{{end}}";
        let command = format!("docker inspect -f '{FORMAT}' $(docker ps -q --filter name=demo)");
        println!("{}", self.output(&command)?);
        Ok(())
    }

    fn inspect(&self, container: &str, field: &str) -> Result<String> {
        self.output(&format!("docker inspect -f '{{{{{field}}}}}' {container}"))
    }

    pub(super) fn stall(&self, container: &str) -> Result<()> {
        self.run(&format!(
            "docker pause {container}; sleep 5; docker unpause {container}"
        ))
    }

    /// Runs four busy loops per CPU in a container, for six seconds.
    pub(super) fn use_all_cpus(&self, container: &str) -> Result<()> {
        self.run(&format!("docker exec {container} sh -c 'for i in $(seq $((4 * $(nproc)))); do timeout 6 sh -c \"while :; do :; done\" & done; wait'"))
    }

    /// Makes a volume small enough to fill. The service `disks` keeps it mounted, so that it survives restarts.
    pub(super) fn small_volume(&self, volume: &str, size: &str) -> Result<()> {
        self.add(&format!(
            "volumes: {{{volume}: {{driver_opts: {{type: tmpfs, device: tmpfs, o: size={size}}}}}}}"
        ))?;
        self.configure("disks", &format!("image: 'python:3.12-slim', command: sleep 1h, network_mode: none, volumes: ['{volume}:/disks/{volume}']"))
    }

    /// Fills a small volume of a Compose project, runs `meanwhile`, and frees the space.
    pub(super) fn fill(
        &self,
        project: &str,
        volume: &str,
        meanwhile: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let exec = format!("docker exec {project}-disks-1");
        self.run(&format!(
            "{exec} cp /dev/zero /disks/{volume}/ballast 2>&1 | grep 'No space left'"
        ))?;
        meanwhile()?;
        self.run(&format!("{exec} rm /disks/{volume}/ballast"))
    }
}
