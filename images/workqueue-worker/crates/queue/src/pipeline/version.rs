//! Versions of stages: they identify which results were made before the pipeline was changed.

use serde_json::{Value, json};

use super::{DepDigests, Kind, Pipeline, Stage};
use crate::name::hash;

impl Pipeline {
    /// For each stage, a hash of everything on which the results of its items depend: its command, and
    /// the stages to which the results go.
    #[must_use]
    pub fn stage_versions(&self) -> Vec<String> {
        self.stage_versions_with(&DepDigests::new())
    }

    /// Does the same as [`Pipeline::stage_versions`], and covers the content of the `deps` too.
    pub(crate) fn stage_versions_with(&self, deps: &DepDigests) -> Vec<String> {
        let mut routes: Vec<Value> = vec![Value::Null; self.stages.len()];
        let mut versions = vec![String::new(); self.stages.len()];
        let gathers = self.gathers_after();
        // The last stages come first, because a stage depends on those after it.
        for (at, stage) in self.iter().rev() {
            let successors = self.after(at).flat_map(|(successor, next)| {
                let needs = next.needs.iter().filter(|need| need.stage == stage.name);
                let route = &routes[successor.index()];
                needs.map(move |need| json!([next.name, need.port, route]))
            });
            let successors: Vec<Value> = successors.collect();

            // Items pass a stage without a command at once, so its settings belong to the stage before it.
            if passes_on(stage) {
                routes[at.index()] = with_defaults(json!([stage.kind, successors]), stage);
            }
            let command = result_settings(stage, deps);
            let mut version = json!([command, routes[at.index()], successors]).to_string();
            // The stages before a `join` note the order of their files, so they must run again for another order.
            if self.needs_byte_order(at, &gathers[at.index()]) {
                version.push_str("bytes");
            }
            versions[at.index()] = format!("{:08x}", hash(&version) as u32);
        }
        versions
    }

    /// For each stage, a hash of its command alone.
    pub(crate) fn command_versions(&self, deps: &DepDigests) -> Vec<u64> {
        let settings = self.stages.iter().map(|stage| result_settings(stage, deps));
        settings.map(|it| hash(&json!(it).to_string())).collect()
    }
}

/// Whether the stage gives its files to the next stages without running a command.
fn passes_on(stage: &Stage) -> bool {
    stage.kind != Kind::Run && stage.run.is_none()
}

/// A stage without `defaults` has the same version in all releases.
fn with_defaults(settings: Value, stage: &Stage) -> Value {
    match stage.defaults.is_empty() {
        true => settings,
        false => json!([settings, stage.defaults]),
    }
}

/// The settings of a command that can change its results. Limits and pauses are not among them.
fn result_settings(stage: &Stage, deps: &DepDigests) -> Option<Value> {
    let run = stage.run.as_ref()?;
    let settings = json!([
        run.command,
        run.mode,
        run.stdin,
        run.stdout,
        run.exit_codes,
        run.env,
        run.publish
    ]);
    let settings = with_defaults(settings, stage);
    // A stage without these keys has the same version in all releases.
    if run.deps.is_empty() && !run.keep_names {
        return Some(settings);
    }
    let content = deps.get(&stage.name).filter(|_| !run.deps.is_empty());
    Some(json!([settings, content, run.keep_names]))
}
