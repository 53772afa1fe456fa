//! Finds the items of an input that a replay need not run again, and the files that they have passed on.
//!
//! An item does not store the outputs that later stages have taken. They are the files of the items and parts whose ids
//! continue its own id.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::reroute::Traces;
use crate::id::{self, StageName, SubmissionName};
use crate::item::{File, Item, Part, State};
use crate::machine::Transaction;
use crate::machine::collecting::group::GroupId;
use crate::machine::collecting::parts::{Contribution, PartCache, PartsByRoot};
use crate::machine::items::leases::Lease;
use crate::machine::publications::overwrites::is_overwritten;
use crate::machine::view::View;
use crate::pipeline::{OnDead, Pipeline, Scope, StagePosition};

/// An item whose command has not changed.
pub(super) struct Reusable {
    pub(super) stage: StagePosition,
    pub(super) item: Item,
    pub(super) outputs: Outputs,
}

/// How the outputs of a reusable item reach the later stages.
pub(super) enum Outputs {
    /// The routes are the same, so these deliveries are repeated.
    Delivered(Vec<Contribution>),
    /// These outputs are routed anew.
    Recovered(Vec<File>),
}

/// The work that the stages have received from one input.
#[derive(Default)]
struct Received {
    deliveries: Vec<Contribution>,
    /// The stages whose parts have expired.
    unknown: BTreeSet<StagePosition>,
}

/// A way from a command to a later stage, with no command, `join` or `reduce` in between.
struct Route {
    /// Name of the stage that takes the outputs.
    successor: StageName,
    /// The stages to which the files are passed on from there.
    further: Vec<StageName>,
    end: StagePosition,
}

// === impl Reusable ===

impl Reusable {
    /// The reusable items of an input. Each stands after those from which it came.
    pub(super) fn of_input(
        transaction: &mut Transaction<'_>,
        root: &Item,
        family: &[Item],
        forced: &[StagePosition],
        restores_published: bool,
        cache: &mut PartCache,
    ) -> Result<Vec<Reusable>> {
        let Received {
            deliveries,
            unknown,
        } = Received::read(transaction, root, family, cache)?;
        let mut by_sender = by_sender(family, deliveries);

        let mut reusable = Vec::new();
        for item in family {
            let Some(stage) = transaction
                .layout
                .stage_of(item)
                .filter(|at| !forced.contains(at))
            else {
                continue;
            };
            let routes = Route::all_from(&transaction.layout.pipeline, stage);
            let has_lost_outputs = item.changed_at < transaction.summary.expired_before()
                || routes.iter().any(|route| unknown.contains(&route.end))
                || (item.partial && unknown.contains(&stage));
            let is_done = item.state == State::Done;
            let prefix = id::prefix_below(&item.id);
            let mut deliveries = by_sender.remove(&prefix).unwrap_or_default();
            if (is_done && has_lost_outputs) || !is_current(transaction.view(), stage, item)? {
                let traces = Traces {
                    deliveries: &deliveries,
                    expired: &unknown,
                    restores_published,
                };
                reusable.extend(Self::with_recovered_outputs(
                    transaction.view(),
                    stage,
                    item.clone(),
                    &traces,
                )?);
                continue;
            }

            deliveries.retain(|it| {
                is_done
                    && (item.partial || routes.iter().any(|route| route.has_led_to(it, &prefix)))
            });
            reusable.push(Reusable {
                stage,
                item: item.clone(),
                outputs: Outputs::Delivered(deliveries),
            });
        }
        reusable.sort_by_key(|it| (it.item.changed_at, it.item.number));
        Ok(reusable)
    }

    /// The reusable items of a submission's `reduce`, and those that came from it, in the order of their stages.
    pub(super) fn of_reduce(
        transaction: &mut Transaction<'_>,
        run: &SubmissionName,
        reduce: &StageName,
    ) -> Result<Vec<Reusable>> {
        let root = Item {
            id: id::below(run, reduce),
            ..Item::for_submission(run)
        };
        let family = transaction.view().family(&root.id)?;
        let received = Received::read(transaction, &root, &family, &mut PartCache::default())?;
        let mut by_sender = by_sender(&family, received.deliveries);

        let mut reusable = Vec::new();
        for item in family {
            let Some(stage) = transaction.layout.stage_of(&item) else {
                continue;
            };
            let traces = Traces {
                deliveries: &by_sender
                    .remove(&id::prefix_below(&item.id))
                    .unwrap_or_default(),
                expired: &received.unknown,
                restores_published: true,
            };
            reusable.extend(Self::with_recovered_outputs(
                transaction.view(),
                stage,
                item,
                &traces,
            )?);
        }
        Ok(reusable)
    }

    fn with_recovered_outputs(
        view: View<'_>,
        stage: StagePosition,
        item: Item,
        traces: &Traces<'_>,
    ) -> Result<Option<Reusable>> {
        let outputs = traces
            .valid_outputs(view, stage, &item)?
            .map(Outputs::Recovered);
        Ok(outputs.map(|outputs| Reusable {
            stage,
            item,
            outputs,
        }))
    }

    /// Gives a new item the state and the results of the earlier one with its id, if both have the same files.
    pub(super) fn restore(
        self,
        transaction: &mut Transaction<'_>,
        lease: Option<Lease>,
    ) -> Result<()> {
        let layout = transaction.layout;
        let Reusable {
            stage,
            item: old,
            outputs,
        } = self;
        let is_same = |new: &Item| {
            !new.state.is_final()
                && new.stage == old.stage
                && new.files == old.files
                && new.parts.len() == old.parts.len()
        };
        let Some(new) = transaction.view().item(&old.id)?.filter(is_same) else {
            return Ok(());
        };
        let old_state = old.state;
        let old_place = old.place.clone();
        let old_unrouted = old.unrouted.clone();
        let mut item = new.inherit(old);

        if let Some(mut lease) = lease {
            transaction.set_state(stage, &mut item, State::Leased, transaction.now.ticks())?;
            item.publication = lease.item.publication;
            lease.item = item;
            transaction
                .leases
                .renew(lease, &layout.pipeline, transaction.now);
            return Ok(());
        }
        if !old_state.is_final() {
            return transaction.enqueue(stage, item);
        }

        let deliveries = match outputs {
            Outputs::Delivered(deliveries) => deliveries,
            Outputs::Recovered(files) => {
                item.outputs.clear();
                if layout.publish_directory(&item).is_some() {
                    item.published = files.iter().map(|file| file.name.clone()).collect();
                }
                return transaction.route_outputs(stage, item, files);
            }
        };
        transaction.routing.begin();
        for name in &old_unrouted {
            if let Some(split) = layout.pipeline.position(name) {
                transaction.count_unrouted(split, &item)?;
            }
        }
        for delivery in deliveries {
            let mut next = item.follower();
            next.id = delivery.part.id;
            next.place += delivery
                .part
                .place
                .strip_prefix(&old_place)
                .unwrap_or_default();
            next.meta
                .extend(delivery.files.iter().flat_map(|file| file.meta.clone()));
            next.files = delivery.files;
            transaction.deliver(delivery.stage, next)?;
        }
        item.unrouted = transaction.routing.take_unrouted();
        transaction.finish(stage, item, old_state)
    }
}

/// Whether the state of an item is one that the current command and routes of its stage would lead to.
fn is_current(view: View<'_>, stage: StagePosition, item: &Item) -> Result<bool> {
    let layout = view.layout;
    let has_same_routes =
        (layout.shapes).keeps(item.routed_in, &item.stage, |it| &it.output_routes);
    let has_run = !item.worker.is_empty();
    let is_valid = match item.state {
        State::Cancelled => false,
        State::Done => has_run && has_same_routes && !is_overwritten(view, item)?,
        State::Dead => has_run,
        _ => true,
    };
    Ok(is_valid && layout.pipeline[stage].run.is_some() && !layout.is_outdated(item))
}

/// Assigns each delivery to the last item that its id names. The keys are the prefixes of the followers' ids.
fn by_sender(
    family: &[Item],
    deliveries: Vec<Contribution>,
) -> BTreeMap<String, Vec<Contribution>> {
    let senders: BTreeMap<String, &Item> = family
        .iter()
        .map(|it| (id::prefix_below(&it.id), it))
        .collect();
    let mut by_sender: BTreeMap<String, Vec<Contribution>> = BTreeMap::new();
    for delivery in deliveries {
        let id = &delivery.part.id;
        // The result of an intermediate step has the id of that step.
        let step = senders
            .get_key_value(&id::prefix_below(id))
            .filter(|(_, item)| item.partial);
        let sender = step.or_else(|| {
            id::prefixes(id)
                .rev()
                .find_map(|prefix| senders.get_key_value(prefix))
        });
        if let Some((prefix, _)) = sender {
            by_sender.entry(prefix.clone()).or_default().push(delivery);
        }
    }
    by_sender
}

// === impl Received ===

impl Received {
    fn read(
        transaction: &mut Transaction<'_>,
        root: &Item,
        family: &[Item],
        cache: &mut PartCache,
    ) -> Result<Received> {
        let layout = transaction.layout;
        let mut received = Received::default();
        let has_run = transaction.submission(&root.run)?.is_some();
        let scope_in = |shape, name: &StageName| layout.shapes.stage(shape, name)?.scope;
        for item in family {
            let is_result_of_join = !item.parts.is_empty()
                || scope_in(item.created_in, &item.stage) == Some(Scope::Root);
            if !is_result_of_join && let Some(stage) = layout.position_of(item) {
                let part = Part {
                    id: item.id.clone(),
                    place: item.place.clone(),
                    ..Part::default()
                };
                let files = item.files.clone();
                received
                    .deliveries
                    .push(Contribution { stage, part, files });
            }
        }

        for stage in layout.stages.positions() {
            let group_of = |scope: &str| GroupId::new(layout, stage, scope, OnDead::Wait);
            received.add(stage, group_of(&root.id).all_parts(transaction.view())?);

            let name = layout.stage_name(stage);
            if family
                .iter()
                .any(|item| scope_in(item.routed_in, name) == Some(Scope::Run))
            {
                let parts = match cache.by_stage.entry((stage, root.run.clone())) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => entry.insert(PartsByRoot::read(
                        transaction.view(),
                        &[group_of(&root.run)],
                    )?),
                };
                let parts = if has_run { parts.as_ref() } else { None };
                received.add(stage, parts.map(|it| it.get(&root.id)).transpose()?);
            }
        }
        Ok(received)
    }

    fn add(&mut self, stage: StagePosition, parts: Option<Vec<Contribution>>) {
        if parts.is_none() {
            self.unknown.insert(stage);
        }
        self.deliveries.extend(parts.into_iter().flatten());
    }
}

// === impl Route ===

impl Route {
    fn all_from(pipeline: &Pipeline, stage: StagePosition) -> Vec<Route> {
        let mut routes = Vec::new();
        for (at, successor) in pipeline
            .iter()
            .filter(|(_, it)| it.follows(&pipeline[stage]))
        {
            routes.push(Route {
                successor: successor.name.clone(),
                further: Vec::new(),
                end: at,
            });
            if !successor.stores_inputs() {
                routes.extend(Route::all_from(pipeline, at).into_iter().map(|rest| Route {
                    successor: successor.name.clone(),
                    further: [vec![rest.successor], rest.further].concat(),
                    end: rest.end,
                }));
            }
        }
        routes
    }

    /// Whether a delivery came this way from the item whose followers have this prefix.
    fn has_led_to(&self, delivery: &Contribution, prefix: &str) -> bool {
        delivery.stage == self.end
            && id::has_route(&delivery.part.id, prefix, &self.successor, &self.further)
    }
}
