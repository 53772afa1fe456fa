//! `leader-elector exec` in containers beside the three sidecars of the recipe, with the fragment that installs it.
//! The commands write their tokens to one file.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use e2e::compose::Compose;
use e2e::docker::inspect;
use e2e::leader_election::{
    Hold, INSTANCES, LeaderElection, NEXT_LEADER_WITHIN, app, pod, sidecar,
};
use e2e::wait;
use serde_json::json;

use super::on_a_copy;

/// Lines of a new leader after which an old one would have written too.
const LINES_OF_SUCCESSOR: usize = 5;

/// A container with `exec` in each pod.
struct Jobs {
    compose: Compose,
    file: PathBuf,
}

/// A line of the shared file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Write {
    token: u64,
    instance: usize,
}

#[test]
fn tokens_of_commands_never_go_back_after_each_kill_freeze_and_cut() {
    on_a_copy(Hold::Renew, |recipe| {
        let dir = tempfile::tempdir()?;
        let jobs = Jobs::start(recipe, dir.path())?;

        let old = jobs.fail_over(|leader| jobs.compose.control("kill", &job(leader)))?;
        jobs.compose.control("start", &job(old))?;

        for (fault, repair) in [("kill", "start"), ("pause", "unpause"), ("stop", "start")] {
            let old = jobs.fail_over(|leader| recipe.compose.control(fault, &sidecar(leader)))?;
            recipe.compose.control(repair, &sidecar(old))?;
            recipe.settle()?;
        }

        let old = jobs.fail_over(|leader| recipe.disconnect(leader))?;
        recipe.connect(old)?;
        recipe.settle()?;
        jobs.check_order()
    });
}

fn job(instance: usize) -> String {
    format!("job-{instance}")
}

impl Jobs {
    fn start(recipe: &LeaderElection, dir: &Path) -> Result<Self> {
        let file = dir.join("writes");
        fs::write(&file, "")?;
        fs::set_permissions(&file, Permissions::from_mode(0o666))?;

        let fragment = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../compose/sidecars/leader-elector-install.yml");
        let mut services = json!({"install": {
            "extends": {"file": fragment, "service": "leader-elector-install"},
            "volumes": ["tools:/tools"],
        }});
        let image = inspect(&recipe.compose.container(&app(0))?, "{{.Config.Image}}")?;
        for instance in 0..INSTANCES {
            let script =
                format!("while echo $$LEADER_TOKEN {instance} >> /writes; do sleep 0.1; done");
            services[job(instance)] = json!({
                "image": image,
                // SIGTERM comes 3.4 seconds before another instance can lead, which covers the stalls of a busy machine.
                "entrypoint": ["/tools/leader-elector", "exec", "--election=cron", "--ttl=6s", "--kill-after=2500ms", "--"],
                "command": ["sh", "-c", script],
                "user": "65532:65532",
                "read_only": true,
                "cap_drop": ["ALL"],
                "network_mode": format!("container:{}", recipe.compose.container(&pod(instance))?),
                "volumes": ["tools:/tools:ro", format!("{}:/writes", file.display())],
                "depends_on": {"install": {"condition": "service_completed_successfully"}},
            });
        }

        let compose_file = dir.join("jobs.yml");
        let project = json!({"services": services, "volumes": {"tools": {}}});
        fs::write(&compose_file, project.to_string())?;
        let compose = Compose::of_file(&compose_file, "leader-exec")?;
        compose.run(&["up", "--detach"])?;
        Ok(Self { compose, file })
    }

    fn writes(&self) -> Result<Vec<Write>> {
        let text = fs::read_to_string(&self.file)?;
        let (complete_lines, _) = text.rsplit_once('\n').unwrap_or_default();
        let mut writes = Vec::new();
        for line in complete_lines.lines() {
            let (token, instance) = line.split_once(' ').context("a line without an instance")?;
            writes.push(Write {
                token: token.parse()?,
                instance: instance.parse()?,
            });
        }
        Ok(writes)
    }

    /// Breaks the instance whose command runs, and waits for the writes of the next one. Returns the old instance.
    fn fail_over(&self, fault: impl FnOnce(usize) -> Result<()>) -> Result<usize> {
        let old = wait::until("a command", NEXT_LEADER_WITHIN, || Ok(self.writes()?.pop()))?;
        fault(old.instance)?;
        wait::until("the next command", NEXT_LEADER_WITHIN, || {
            let writes = self.writes()?;
            let later_writes = writes.iter().filter(|write| write.token > old.token);
            Ok((later_writes.count() >= LINES_OF_SUCCESSOR).then_some(()))
        })?;
        Ok(old.instance)
    }

    fn check_order(&self) -> Result<()> {
        for pair in self.writes()?.windows(2) {
            let is_in_order = pair[0] == pair[1] || pair[0].token < pair[1].token;
            ensure!(is_in_order, "two commands ran at once: {pair:?}");
        }
        Ok(())
    }
}
