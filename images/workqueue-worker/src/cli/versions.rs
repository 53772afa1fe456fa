//! Decides how a call of `submit` relates to earlier calls.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{PathBuf, absolute};

use anyhow::Result;
use queue::name::hash;
use queue::pipeline::Stage;
use queue::{
    IDS_MAX, ItemId, Known, KnownItem, Overwrite, Run, RunName, Series, StageName, Staleness,
    Version, ask, meta_variant,
};

use super::Submitter;
use super::inputs::{Input, Origin};
use super::sources::flag_meta;
use crate::config::SubmitArgs;
use crate::frozen;
use crate::inputs::fingerprint::Fingerprint;
use crate::protocol::calls::SUBMITTED;
use crate::protocol::reply::unless_refused;
use crate::rerun::NAMED_MAX;

/// A submission that has some of the files of this call.
#[derive(Default)]
pub(super) struct KnownRun {
    /// Empty for files that the queue only remembers.
    pub(super) name: RunName,
    pub(super) run: Run,
    /// The files of this call that the submission has.
    pub(super) files: Vec<KnownFile>,
    /// What the workers have reported about the outputs of these files.
    pub(super) warnings: BTreeSet<String>,
    /// The items whose commands have written nothing.
    pub(super) without_outputs: BTreeSet<ItemId>,
    /// The first outputs that other items have overwritten.
    pub(super) overwrites: Vec<Overwrite>,
    /// For each stage with results that do not count: one of the reasons.
    pub(super) stale_stages: BTreeMap<StageName, Staleness>,
}

/// The state of an input's results. A call keeps it for each input, so it is small.
pub(super) struct KnownFile {
    /// Position among the inputs of the call.
    pub(super) index: usize,
    pub(super) has_ended: bool,
    pub(super) has_failed: bool,
    pub(super) is_outdated: bool,
    /// Whether a result was cancelled or overwritten.
    pub(super) is_lost: bool,
    pub(super) staleness: Option<Staleness>,
    /// The key under which `submit` has uploaded the content.
    pub(super) blob: Option<Box<str>>,
    fingerprint: Option<Fingerprint>,
}

/// The rules for a pipeline in which the results of one call depend on other calls.
#[derive(Clone, Copy)]
pub(super) struct Versioning {
    /// Whether a stage overwrites published files.
    pub(super) replaces: bool,
    /// Whether known inputs move to this submission, because it has a `reduce` stage.
    pub(super) joins: bool,
    /// Whether results from before a change of the pipeline are computed again.
    pub(super) renews: bool,
    /// Identifies the calls that repeat each other. `None` if the queue is too old for that.
    series: Option<u64>,
    /// Whether the queue accepts all members of a [`Version`].
    is_complete: bool,
}

impl KnownRun {
    fn add(&mut self, index: usize, item: KnownItem) {
        self.files.push(KnownFile {
            index,
            has_ended: item.left == 0,
            has_failed: item.dead > 0,
            is_outdated: item.outdated > 0,
            is_lost: item.replaced + item.cancelled > 0,
            staleness: item.stale.first().map(|stale| stale.reason),
            blob: item
                .blob
                .filter(|key| key.starts_with(SUBMITTED))
                .map(Box::from),
            fingerprint: Fingerprint::parse(&item.fingerprint),
        });
        self.warnings.extend(item.warnings);
        self.without_outputs.extend(item.without_outputs);
        if self.overwrites.len() < NAMED_MAX {
            self.overwrites.extend(item.overwrite);
        }
        self.stale_stages
            .extend(item.stale.into_iter().map(|it| (it.stage, it.reason)));
    }

    /// Whether this call names every input of the submission.
    pub(super) fn is_part_of_call(&self) -> bool {
        self.files.len() as u64 == self.run.submitted && !self.run.superseded
    }

    /// Whether most files of the submission are among those of the call, so that it is the same
    /// submission. Some may have changed or gone since then.
    pub(super) fn is_covered(&self) -> bool {
        self.files.len() as u64 * 2 > self.run.submitted
    }
}

impl Submitter {
    /// Queries which submissions have some of the files.
    pub(super) async fn known_runs(&self, files: &[Input]) -> Result<Vec<KnownRun>> {
        let mut by_name: BTreeMap<RunName, KnownRun> = BTreeMap::new();
        for (number, some) in files.chunks(IDS_MAX).enumerate() {
            let ids = some.iter().map(|input| &input.id);
            let Some(known) = self.queue.known(ids.clone().cloned().collect()).await? else {
                return Ok(Vec::new());
            };
            let indexes: BTreeMap<&ItemId, usize> = ids.zip(number * IDS_MAX..).collect();
            for item in known {
                if let Some(&index) = indexes.get(&item.id) {
                    by_name
                        .entry(item.run.clone())
                        .or_default()
                        .add(index, item);
                }
            }
        }

        let mut runs = Vec::new();
        for (name, known) in by_name {
            if name.is_empty() {
                // The queue has removed the items, but remembers the files.
                runs.push(known);
                continue;
            }
            // A submission is forgotten when all of it ended long ago.
            let request = ask::Run(name.clone());
            if let Some(run) = unless_refused(self.queue.ask_with_retries(&request).await)? {
                runs.push(KnownRun { name, run, ..known });
            }
        }
        Ok(runs)
    }

    /// Does the same as [`Self::known_runs`], after giving new ids to the files that only look like known ones.
    pub(super) async fn compare_with_known(&self, files: &mut [Input]) -> Result<Vec<KnownRun>> {
        let runs = self.known_runs(files).await?;
        let mut has_new_ids = false;
        for known in runs.iter().flat_map(|run| &run.files) {
            let input = &mut files[known.index];
            if let Some(fingerprint) = known.fingerprint
                && let Origin::File(path, Some(content)) = &mut input.origin
                && let Some(id) = content.distinguish(path, &input.id, fingerprint)
            {
                input.id = id;
                has_new_ids = true;
            }
        }
        if has_new_ids {
            return self.known_runs(files).await;
        }
        Ok(runs)
    }

    /// Hash of the arguments that choose the inputs, so that one call never prunes the `reduce` output of another job.
    pub(super) fn series(&self) -> u64 {
        let inputs = &self.args.inputs;
        let [include, exclude] = inputs.filter.texts();
        let meta = inputs
            .meta
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let mut arguments: Vec<Vec<PathBuf>> = vec![
            include.map(PathBuf::from).collect(),
            exclude.map(PathBuf::from).collect(),
            meta.map(PathBuf::from).collect(),
            self.args
                .run
                .as_deref()
                .into_iter()
                .map(PathBuf::from)
                .collect(),
        ];
        // The project of `make` may be moved.
        let paths = self.args.paths.iter().flat_map(|path| {
            if self.queue.policy.has_portable_ids() {
                Ok(path.clone())
            } else {
                absolute(path)
            }
        });
        arguments.push(paths.map(|path| path.components().collect()).collect());
        hash(&frozen::list(arguments.iter().map(|it| frozen::texts(it))))
    }

    /// `None` if calls are independent of each other, or the queue is too old to track versions.
    pub(super) async fn versioning(&self, known: &Known) -> Result<Option<Versioning>> {
        if !known.tracks_versions {
            return Ok(None);
        }

        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
        let replaces =
            self.queue.policy.always_renews() || pipeline.stages.iter().any(Stage::replaces);
        // Each submission of `--watch` has only the files that were found together.
        let is_watching = self.args.watch;
        let joins = pipeline.stages.iter().any(Stage::collects_runs) && !is_watching;
        Ok((replaces || joins).then(|| Versioning {
            replaces,
            joins,
            renews: replaces && self.args.wait,
            is_complete: known.tracks_files,
            series: (known.tracks_outputs && !is_watching).then(|| self.series()),
        }))
    }
}

impl Versioning {
    /// `invalidates` has the stages from which the call reruns current results.
    pub(super) fn version_of(
        self,
        input: &Input,
        args: &SubmitArgs,
        invalidates: &[StageName],
    ) -> Version {
        let mut version = Version {
            source: format!("{:016x}", input.source),
            // Only the command knows its output paths, so the queue orders the versions when they are published.
            slot: String::new(),
            joins: self.joins,
            renews: self.renews,
            series: self.series.map(Series::from_hash).unwrap_or_default(),
            ..Version::default()
        };
        if self.is_complete && self.replaces {
            // A command can depend on the name that `--run` gives.
            version.inherits = args.run.is_none();
            // The columns are the content of a row.
            version.variant =
                matches!(input.origin, Origin::Row(_)).then(|| meta_variant(&flag_meta(args)));
            if self.renews || !invalidates.is_empty() {
                version.input = format!("{:016x}", input.identity);
                version.invalidates = invalidates.to_vec();
            }
        }
        version
    }

    /// Whether an earlier submission has exactly these files, and its `reduce` results still count.
    pub(super) fn is_repetition(self, known: &[KnownRun], files: usize) -> bool {
        let [only] = known else { return false };
        let has_same_files = only.files.len() == files && only.is_part_of_call();
        has_same_files
            && !only.run.open
            && only.run.cancelled == 0
            && !only.files.iter().any(|it| self.is_stale(it))
    }

    /// Whether the queue computes results of this file again.
    pub(super) fn is_stale(self, file: &KnownFile) -> bool {
        file.is_lost || (self.renews && file.is_outdated)
    }
}
