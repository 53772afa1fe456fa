//! Keeps a `join` or `reduce` from running on parts that have taken the routes of different pipelines.
//!
//! Each finished item records the shape that has routed its outputs. A `join` is whole if one shape explains all
//! routes that lead to it. Edits elsewhere in the pipeline do not matter.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::adoption::has_ended;
use super::gather::GroupId;
use super::history::Taker;
use super::publications::is_of_reduce;
use super::replay::Rerun;
use super::report::whole;
use super::versions::Call;
use super::{Item, Queue, State, Transaction, key, read};
use crate::id::{ItemId, RunName, StageName};
use crate::item::{Group, ShapeId};
use crate::pipeline::{Scope, StagePosition};

/// A stage that gets files, with the port from which they come, and what the stage collects.
type Route<'a> = (&'a StageName, &'a Option<String>, Option<Scope>);

/// The routes that lead to one collecting stage in one shape.
struct Funnel<'a> {
    queue: &'a Queue,
    shape: ShapeId,
    end: &'a StageName,
    /// The stages that have passed files on without a record.
    passing: &'a BTreeSet<&'a StageName>,
}

impl Transaction<'_> {
    /// Whether no single shape would have given a complete `join` the parts that it has.
    pub(super) fn has_mixed_routes(&self, id: &GroupId) -> Result<bool> {
        let queue = &*self.queue;
        let join = &queue.pipeline[id.stage];
        // `make` cancels the inputs that an edit affects.
        if join.collects_runs() || !queue.shapes.has_changed() || queue.pipeline.discards_unfinished
        {
            return Ok(false);
        }
        let family = self.family(&id.scope.as_str().into())?;
        let mut shapes: BTreeSet<_> = family
            .iter()
            .flat_map(|it| [it.created_in, it.routing_shape()])
            .collect();
        shapes.insert(queue.shapes.current());
        if shapes.len() == 1 {
            return Ok(false);
        }

        let mut passing = BTreeSet::new();
        for (at, stage) in queue.pipeline.iter().filter(|(_, it)| it.run.is_none()) {
            let group: Option<Group> = read(self.records, &key::group(self.number(at), &id.scope))?;
            if !stage.stores_inputs() || group.is_some_and(|it| it.fired) {
                passing.insert(&stage.name);
            }
        }
        let is_cut_off = |item: &Item| {
            !has_ended(item)
                && self
                    .position_of(item)
                    .is_some_and(|at| !queue.stages.gathers(at).contains(&id.stage))
        };
        let is_whole_in = |shape| {
            let funnel = Funnel {
                queue,
                shape,
                end: &join.name,
                passing: &passing,
            };
            let has_all_sources = join.needs.iter().all(|need| {
                let mut takers = takers_in(queue, shape, &need.stage).into_iter().flatten();
                takers.any(|it| it.stage == join.name && it.port == need.port)
            });
            has_all_sources
                && queue.shapes.keeps(shape, &join.name, |it| it.scope)
                && funnel.has_all_entries(&family)
                && family.iter().all(|item| funnel.explains(item))
                && !family
                    .iter()
                    .any(|item| is_cut_off(item) && funnel.contains(&item.stage))
        };
        Ok(!shapes.into_iter().any(is_whole_in))
    }

    /// Sends the input of a mixed `join` through the current pipeline. Results that still fit are kept.
    pub(super) fn reroute_input(&mut self, root: &ItemId) -> Result<()> {
        let Some(root) = self.item(root)? else {
            return Ok(());
        };
        if is_of_reduce(&root) {
            return self.try_again(&root.id);
        }
        let mut call = Call::new(&root.run, false);
        let rerun = Rerun {
            joins: false,
            repeats: true,
            restores_published: false,
            forced: Vec::new(),
        };
        // The input may reach a `reduce` that the other inputs of its submission have missed.
        let mut idle_reduces = BTreeSet::new();
        for id in root.runs().flat_map(|run| self.groups(None, &whole(run))) {
            let group: Group = read(self.records, &id.key)?.unwrap_or_default();
            if group.pending == 0 || group.fired {
                idle_reduces.insert(id.stage);
            }
        }
        self.replay(&mut call, &root.id, &rerun)?;
        for reduce in idle_reduces {
            self.cancel_mixed_reduces(reduce)?;
        }
        call.held
            .values()
            .try_for_each(|held| self.leave_entered(None, held))
    }

    /// Keeps a `reduce` from running for the submissions whose files have not all taken the current routes to it.
    pub(super) fn cancel_mixed_reduces(&mut self, reduce: StagePosition) -> Result<()> {
        for name in self.runs_with_mixed_routes(reduce)? {
            if let Some(run) = self.run(&name)? {
                run.superseded = true;
                run.reduce_cancelled = true;
            }
        }
        Ok(())
    }

    /// The submissions for which a rewired `reduce` waits, although some of their files have taken other routes.
    fn runs_with_mixed_routes(&self, reduce: StagePosition) -> Result<Vec<RunName>> {
        let mut waiting: BTreeMap<RunName, bool> = BTreeMap::new();
        self.each(b'g', |_, key, value| {
            if key::stage_of_group(key) == self.number(reduce) {
                let group: Group = serde_json::from_slice(value)?;
                if group.pending > 0 && !group.fired {
                    waiting.insert(key::scope_of_group(key).into(), false);
                }
            }
            Ok(())
        })?;
        if waiting.is_empty() {
            return Ok(Vec::new());
        }

        let queue = &*self.queue;
        let routers = queue
            .pipeline
            .stages
            .iter()
            .filter(|it| !it.stores_inputs());
        let passing = routers.map(|it| &it.name).collect();
        let funnel = Funnel {
            queue,
            shape: queue.shapes.current(),
            end: self.stage_name(reduce),
            passing: &passing,
        };
        self.each(b'i', |_, _, value| {
            let item: Item = serde_json::from_slice(value)?;
            if !item.runs().any(|run| waiting.get(run) == Some(&false)) {
                return Ok(());
            }
            // A stage that was renamed has delivered its parts under the old name.
            let earlier = Funnel {
                shape: item.routing_shape(),
                ..funnel
            };
            let is_gone = |name: &StageName| {
                earlier.contains(name) && queue.pipeline.position(name).is_none()
            };
            let mut takers = takers_in(queue, item.routing_shape(), &item.stage)
                .into_iter()
                .flatten();
            let is_renamed = is_gone(&item.stage) || takers.any(|it| is_gone(&it.stage));
            let fits = is_renamed
                || (funnel.explains(&item) && funnel.has_all_entries(std::slice::from_ref(&item)));
            for run in item.runs() {
                if let Some(is_mixed) = waiting.get_mut(run) {
                    *is_mixed |= !fits;
                }
            }
            Ok(())
        })?;
        waiting.retain(|_, is_mixed| *is_mixed);
        Ok(waiting.into_keys().collect())
    }
}

// === impl Funnel ===

impl<'a> Funnel<'a> {
    fn contains(&self, name: &StageName) -> bool {
        let stage = self.queue.shapes.stage(self.shape, name);
        name == self.end || stage.is_some_and(|it| it.gathers.contains(self.end))
    }

    /// Whether the outputs of an item have entered the funnel as its shape demands. True if that was not recorded.
    fn explains(&self, item: &Item) -> bool {
        let routed_in = item.routing_shape();
        let has_routed = item.state == State::Done && !item.wrote_nothing && !item.partial;
        !has_routed
            || routed_in == self.shape
            || takers_in(self.queue, routed_in, &item.stage).is_none()
            || self.routes(routed_in, &item.stage) == self.routes(self.shape, &item.stage)
    }

    /// The stages of the funnel that get the outputs of the stage `from` in some shape.
    fn routes(&self, shape: ShapeId, from: &StageName) -> BTreeSet<Route<'a>> {
        let mut routes = BTreeSet::new();
        for Taker { stage, port, .. } in takers_in(self.queue, shape, from).into_iter().flatten() {
            if self.contains(stage) {
                let scope = self
                    .queue
                    .shapes
                    .stage(shape, stage)
                    .and_then(|it| it.scope);
                routes.insert((stage, port, scope));
            }
            if self.passing.contains(stage) {
                routes.extend(self.routes(shape, stage));
            }
        }
        routes
    }

    /// Whether the submitted item among `family` was given to all first stages of the funnel.
    fn has_all_entries(&self, family: &[Item]) -> bool {
        let root = family
            .iter()
            .find(|it| it.id == it.root && !is_of_reduce(it));
        let Some(root) = root.filter(|it| it.created_in != ShapeId::UNKNOWN) else {
            return true;
        };
        entries_in(self.queue, self.shape)
            .difference(&entries_in(self.queue, root.created_in))
            .all(|&name| !self.contains(name) || family.iter().any(|it| it.stage == *name))
    }
}

fn takers_in<'a>(queue: &'a Queue, shape: ShapeId, stage: &StageName) -> Option<&'a [Taker]> {
    queue
        .history
        .takers(&queue.shapes.stage(shape, stage)?.outflow)
}

/// The stages of a shape that get submitted files.
fn entries_in(queue: &Queue, shape: ShapeId) -> BTreeSet<&StageName> {
    let names = queue.shapes.get(shape).into_iter().flat_map(BTreeMap::keys);
    let mut entries: BTreeSet<_> = names.clone().collect();
    for taker in names
        .filter_map(|name| takers_in(queue, shape, name))
        .flatten()
    {
        entries.remove(&taker.stage);
    }
    entries
}
