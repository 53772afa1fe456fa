//! Adds worker nodes to a cluster with `cluster/nodes.sh`, and breaks them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::docker::output;

const NAMES: [&str; 3] = ["node2", "node3", "node4"];

/// Three nodes with the label `role=worker`. All methods fail if the script does.
pub struct Workers {
    cluster: PathBuf,
}

impl Workers {
    pub(super) fn start(cluster: &Path) -> Result<Self> {
        let workers = Self {
            cluster: cluster.to_owned(),
        };
        for name in NAMES {
            workers.run("start", name)?;
        }
        Ok(workers)
    }

    /// Runs `start`, `kill`, `cut` or `heal` for the node with this name.
    pub fn run(&self, action: &str, node: &str) -> Result<()> {
        output(&mut self.script(action, node)).map(drop)
    }

    /// Copies an image from Docker to all workers.
    pub fn load(&self, image: &str) -> Result<()> {
        for name in NAMES {
            output(self.script("load", name).arg(image))?;
        }
        Ok(())
    }

    /// The directory that all nodes see as `/var/lib/volumes`, even during a network partition.
    #[must_use]
    pub fn shared_directory(&self) -> PathBuf {
        self.cluster.join("var-lib/volumes")
    }

    fn script(&self, action: &str, node: &str) -> Command {
        let mut script = Command::new(crate::root().join("tests/e2e/cluster/nodes.sh"));
        script
            .arg(action)
            .arg(&self.cluster)
            .arg(node.trim_start_matches("node"));
        script
    }
}
