//! Finds Helm, and makes a chart as a user would: with `helm create` and the steps of the manual.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

/// The major versions of Helm that the chart supports.
pub const VERSIONS: [&str; 2] = ["3", "4"];

/// A chart named `shop`, beside a link `patterns` to the workspace.
pub struct Chart {
    helm: PathBuf,
    dir: TempDir,
}

/// Where `cargo xtask setup` installs a version of Helm.
#[must_use]
pub fn prefix(version: &str) -> PathBuf {
    testing::cache_dir().join(format!("helm-{version}"))
}

/// The installed versions of Helm, beginning with the oldest, or else that of the machine.
#[must_use]
pub fn programs() -> Vec<PathBuf> {
    let mut programs = VERSIONS
        .map(|version| prefix(version).join("bin/helm"))
        .to_vec();
    programs.retain(|program| program.exists());
    if programs.is_empty() && Command::new("helm").arg("version").output().is_ok() {
        programs.push("helm".into());
    }
    programs
}

/// The code block of the manual's page on Helm that begins with this text.
///
/// # Errors
/// There is no such block.
pub fn block(start: &str) -> Result<String> {
    let page = fs::read_to_string(crate::root().join("docs/helm.md"))?;
    page.split("```")
        .filter_map(|block| Some(block.split_once('\n')?.1))
        .find(|block| block.starts_with(start))
        .map(str::to_owned)
        .with_context(|| format!("docs/helm.md has no block that begins with {start}"))
}

#[expect(
    clippy::missing_errors_doc,
    reason = "each method fails if Helm or the file system does"
)]
impl Chart {
    /// A new chart for each of the [`programs`]. Without any, the running test is counted as skipped.
    pub fn for_each_helm() -> Result<Vec<Chart>> {
        let mut charts = Vec::new();
        for helm in programs() {
            let chart = Chart {
                helm,
                dir: tempfile::tempdir()?,
            };
            std::os::unix::fs::symlink(crate::root(), chart.path("../patterns"))?;
            chart.helm(&["create", "shop"])?;
            charts.push(chart);
        }
        if charts.is_empty() {
            testing::skip::because("helm is not installed");
        }
        Ok(charts)
    }

    /// The path of a file of the chart, or with `../` of one beside it.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        match name.strip_prefix("../") {
            Some(name) => self.dir.path().join(name),
            None => self.dir.path().join("shop").join(name),
        }
    }

    /// Replaces the text of a file.
    pub fn edit(&self, name: &str, change: impl FnOnce(String) -> String) -> Result<()> {
        let path = self.path(name);
        Ok(fs::write(&path, change(fs::read_to_string(&path)?))?)
    }

    /// Adds the dependency, and wraps the template of the Deployment.
    pub fn use_library(&self) -> Result<()> {
        let dependency = block("dependencies:")?;
        self.edit("Chart.yaml", |text| text + &dependency)?;
        self.helm(&["dependency", "update", "--skip-refresh", "shop"])?;
        self.set_workload(&fs::read_to_string(self.path("templates/deployment.yaml"))?)
    }

    /// Puts this template, wrapped, in the place of the Deployment.
    pub fn set_workload(&self, template: &str) -> Result<()> {
        let wrapper = block("{{- include")?;
        self.edit("templates/deployment.yaml", |_| {
            wrapper.replace("YOUR TEMPLATE", template)
        })
    }

    /// Runs Helm beside the chart, and returns its output.
    pub fn helm(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(&self.helm)
            .args(arguments)
            .current_dir(&self.dir)
            .env("KUBECACHEDIR", self.path("../cache"))
            .output()?;
        ensure!(
            output.status.success(),
            "{} {arguments:?} failed: {}",
            self.helm.display(),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Writes `values.yaml` beside the chart, and returns the manifests of a release with these values.
    pub fn template(&self, release: &str, values: &str) -> Result<String> {
        fs::write(self.path("../values.yaml"), values)?;
        self.helm(&[
            "template",
            release,
            "shop",
            "--skip-tests",
            "--values=values.yaml",
        ])
    }
}
