//! Keeps a `join` or `reduce` from running on parts that have taken the routes of different pipelines.
//!
//! Each finished item records the shape that has routed its outputs. A `join` is whole if one shape explains all
//! routes that lead to it. Edits elsewhere in the pipeline do not matter.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::group::GroupId;
use crate::id::{StageName, SubmissionName};
use crate::item::{Group, Item, ShapeId, State};
use crate::machine::Transaction;
use crate::machine::layout::Layout;
use crate::machine::layout::history::Successor;
use crate::machine::store::{each, key, read};
use crate::machine::view::View;
use crate::pipeline::{Scope, StagePosition};

/// A stage that gets files, with the port from which they come, and what the stage collects.
type Route<'a> = (&'a StageName, &'a Option<String>, Option<Scope>);

/// The routes that lead to one collecting stage in one shape.
struct Funnel<'a> {
    layout: &'a Layout,
    shape: ShapeId,
    end: &'a StageName,
    /// The stages that have passed files on without a record.
    passing: &'a BTreeSet<&'a StageName>,
}

/// Whether no single shape would have given a complete `join` the parts that it has.
pub(super) fn has_mixed_routes(view: View<'_>, id: &GroupId) -> Result<bool> {
    let layout = view.layout;
    let join = &layout.pipeline[id.stage];
    // `make` cancels the inputs that an edit affects.
    if join.is_reduce() || !layout.shapes.has_changed() || layout.pipeline.discards_unfinished {
        return Ok(false);
    }
    let family = view.family(&id.scope.as_str().into())?;
    let mut shapes: BTreeSet<_> = family
        .iter()
        .flat_map(|it| [it.created_in, it.routing_shape()])
        .collect();
    shapes.insert(layout.shapes.current());
    if shapes.len() == 1 {
        return Ok(false);
    }

    let mut passing = BTreeSet::new();
    for (at, stage) in layout.pipeline.iter().filter(|(_, it)| it.run.is_none()) {
        let group: Option<Group> =
            read(view.records, &key::group(view.layout.number(at), &id.scope))?;
        if !stage.stores_inputs() || group.is_some_and(|it| it.fired) {
            passing.insert(&stage.name);
        }
    }
    let is_cut_off = |item: &Item| {
        !item.has_ended()
            && view
                .layout
                .position_of(item)
                .is_some_and(|at| !layout.stages.gathers(at).contains(&id.stage))
    };
    let is_whole_in = |shape| {
        let funnel = Funnel {
            layout,
            shape,
            end: &join.name,
            passing: &passing,
        };
        let has_all_sources = join.needs.iter().all(|need| {
            let mut successors = successors_in(layout, shape, &need.stage)
                .into_iter()
                .flatten();
            successors.any(|it| it.stage == join.name && it.port == need.port)
        });
        has_all_sources
            && layout.shapes.keeps(shape, &join.name, |it| it.scope)
            && funnel.has_all_entries(&family)
            && family.iter().all(|item| funnel.explains(item))
            && !family
                .iter()
                .any(|item| is_cut_off(item) && funnel.contains(&item.stage))
    };
    Ok(!shapes.into_iter().any(is_whole_in))
}

/// Keeps a `reduce` from running for the submissions whose files have not all taken the current routes to it.
pub(crate) fn cancel_mixed_reduces(
    transaction: &mut Transaction<'_>,
    reduce: StagePosition,
) -> Result<()> {
    for name in submissions_with_mixed_routes(transaction.view(), reduce)? {
        if let Some(run) = transaction.submission(&name)? {
            run.superseded = true;
            run.reduce_cancelled = true;
        }
    }
    Ok(())
}

/// The submissions for which a rewired `reduce` waits, although some of their files have taken other routes.
fn submissions_with_mixed_routes(
    view: View<'_>,
    reduce: StagePosition,
) -> Result<Vec<SubmissionName>> {
    let mut waiting: BTreeMap<SubmissionName, bool> = BTreeMap::new();
    each(view.records, key::GROUP, |key, value| {
        if key::stage_of_group(key) == view.layout.number(reduce) {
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

    let layout = view.layout;
    let routers = layout
        .pipeline
        .stages
        .iter()
        .filter(|it| !it.stores_inputs());
    let passing = routers.map(|it| &it.name).collect();
    let funnel = Funnel {
        layout,
        shape: layout.shapes.current(),
        end: view.layout.stage_name(reduce),
        passing: &passing,
    };
    each(view.records, key::ITEM, |_, value| {
        let item: Item = serde_json::from_slice(value)?;
        if !item
            .submissions()
            .any(|run| waiting.get(run) == Some(&false))
        {
            return Ok(());
        }
        // A stage that was renamed has delivered its parts under the old name.
        let earlier = Funnel {
            shape: item.routing_shape(),
            ..funnel
        };
        let is_gone =
            |name: &StageName| earlier.contains(name) && layout.pipeline.position(name).is_none();
        let mut successors = successors_in(layout, item.routing_shape(), &item.stage)
            .into_iter()
            .flatten();
        let is_renamed = is_gone(&item.stage) || successors.any(|it| is_gone(&it.stage));
        let fits = is_renamed
            || (funnel.explains(&item) && funnel.has_all_entries(std::slice::from_ref(&item)));
        for run in item.submissions() {
            if let Some(is_mixed) = waiting.get_mut(run) {
                *is_mixed |= !fits;
            }
        }
        Ok(())
    })?;
    waiting.retain(|_, is_mixed| *is_mixed);
    Ok(waiting.into_keys().collect())
}

// === impl Funnel ===

impl<'a> Funnel<'a> {
    fn contains(&self, name: &StageName) -> bool {
        let stage = self.layout.shapes.stage(self.shape, name);
        name == self.end || stage.is_some_and(|it| it.gathers.contains(self.end))
    }

    /// Whether the outputs of an item have entered the funnel as its shape demands. True if that was not recorded.
    fn explains(&self, item: &Item) -> bool {
        let routed_in = item.routing_shape();
        let has_routed = item.state == State::Done && !item.wrote_nothing && !item.partial;
        !has_routed
            || routed_in == self.shape
            || successors_in(self.layout, routed_in, &item.stage).is_none()
            || self.routes(routed_in, &item.stage) == self.routes(self.shape, &item.stage)
    }

    /// The stages of the funnel that get the outputs of the stage `from` in some shape.
    fn routes(&self, shape: ShapeId, from: &StageName) -> BTreeSet<Route<'a>> {
        let mut routes = BTreeSet::new();
        for Successor { stage, port, .. } in successors_in(self.layout, shape, from)
            .into_iter()
            .flatten()
        {
            if self.contains(stage) {
                let scope = self
                    .layout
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
            .find(|it| it.id == it.root && !it.is_of_reduce());
        let Some(root) = root.filter(|it| it.created_in != ShapeId::UNKNOWN) else {
            return true;
        };
        entries_in(self.layout, self.shape)
            .difference(&entries_in(self.layout, root.created_in))
            .all(|&name| !self.contains(name) || family.iter().any(|it| it.stage == *name))
    }
}

fn successors_in<'a>(
    layout: &'a Layout,
    shape: ShapeId,
    stage: &StageName,
) -> Option<&'a [Successor]> {
    layout
        .history
        .successors(&layout.shapes.stage(shape, stage)?.output_routes)
}

/// The stages of a shape that get submitted files.
fn entries_in(layout: &Layout, shape: ShapeId) -> BTreeSet<&StageName> {
    let names = layout
        .shapes
        .get(shape)
        .into_iter()
        .flat_map(BTreeMap::keys);
    let mut entries: BTreeSet<_> = names.clone().collect();
    for successor in names
        .filter_map(|name| successors_in(layout, shape, name))
        .flatten()
    {
        entries.remove(&successor.stage);
    }
    entries
}
