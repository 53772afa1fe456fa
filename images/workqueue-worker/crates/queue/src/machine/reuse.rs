//! Finds the items of an input that a replay need not run again, and the files that they have passed on.
//!
//! An item does not store the outputs that later stages have taken. They are the files of the items and parts whose ids
//! continue its own id.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::cache::{Contribution, PartCache};
use super::gather::GroupId;
use super::report::{below, prefix_below, whole};
use super::reroute::Traces;
use super::{File, Item, Part, State, Transaction, key};
use crate::id::{RunName, StageName};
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

/// What the stages have received from one input.
#[derive(Default)]
struct Received {
    deliveries: Vec<Contribution>,
    /// The stages whose parts have expired.
    unknown: BTreeSet<StagePosition>,
}

/// A way from a command to a later stage, with no command, `join` or `reduce` in between.
struct Route {
    /// Name of the stage that takes the outputs.
    taker: StageName,
    /// What the further stages add to an id.
    suffix: String,
    end: StagePosition,
}

impl Transaction<'_> {
    /// The reusable items of an input. Each stands after those from which it came.
    pub(super) fn reusable(
        &mut self,
        root: &Item,
        family: &[Item],
        forced: &[StagePosition],
        restores_published: bool,
        cache: &mut PartCache,
    ) -> Result<Vec<Reusable>> {
        let Received {
            deliveries,
            unknown,
        } = self.received(root, family, cache)?;
        let mut by_sender = by_sender(family, deliveries);

        let mut reusable = Vec::new();
        for item in family {
            let Some(stage) = self.stage_of(item).filter(|at| !forced.contains(at)) else {
                continue;
            };
            let routes = Route::all_from(&self.queue.pipeline, stage);
            let has_lost_outputs = item.changed_at < self.queue.summary.expired_before()
                || routes.iter().any(|route| unknown.contains(&route.end))
                || (item.partial && unknown.contains(&stage));
            let is_done = item.state == State::Done;
            let prefix = prefix_below(&item.id);
            let mut deliveries = by_sender.remove(&prefix).unwrap_or_default();
            if (is_done && has_lost_outputs) || !self.is_current(stage, item)? {
                let traces = Traces {
                    deliveries: &deliveries,
                    expired: &unknown,
                    restores_published,
                };
                reusable.extend(self.with_recovered_outputs(stage, item.clone(), &traces)?);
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
    pub(super) fn reusable_results(
        &mut self,
        run: &RunName,
        reduce: &StageName,
    ) -> Result<Vec<Reusable>> {
        let root = Item {
            id: below(run, reduce),
            ..whole(run)
        };
        let family = self.family(&root.id)?;
        let received = self.received(&root, &family, &mut PartCache::default())?;
        let mut by_sender = by_sender(&family, received.deliveries);

        let mut reusable = Vec::new();
        for item in family {
            let Some(stage) = self.stage_of(&item) else {
                continue;
            };
            let traces = Traces {
                deliveries: &by_sender
                    .remove(&prefix_below(&item.id))
                    .unwrap_or_default(),
                expired: &received.unknown,
                restores_published: true,
            };
            reusable.extend(self.with_recovered_outputs(stage, item, &traces)?);
        }
        Ok(reusable)
    }

    fn with_recovered_outputs(
        &self,
        stage: StagePosition,
        item: Item,
        traces: &Traces<'_>,
    ) -> Result<Option<Reusable>> {
        let outputs = self
            .valid_outputs(stage, &item, traces)?
            .map(Outputs::Recovered);
        Ok(outputs.map(|outputs| Reusable {
            stage,
            item,
            outputs,
        }))
    }

    /// Whether the state of an item is one that the current command and routes of its stage would lead to.
    fn is_current(&self, stage: StagePosition, item: &Item) -> Result<bool> {
        let has_same_routes =
            (self.queue.shapes).keeps(item.routed_in, &item.stage, |it| &it.outflow);
        let has_run = !item.worker.is_empty();
        let is_valid = match item.state {
            State::Cancelled => false,
            State::Done => has_run && has_same_routes && !self.is_replaced(item)?,
            State::Dead => has_run,
            _ => true,
        };
        Ok(is_valid && self.queue.pipeline[stage].run.is_some() && !self.is_outdated(item))
    }

    fn received(
        &mut self,
        root: &Item,
        family: &[Item],
        cache: &mut PartCache,
    ) -> Result<Received> {
        let mut received = Received::default();
        let has_run = self.run(&root.run)?.is_some();
        let scope_in = |shape, name: &StageName| self.queue.shapes.stage(shape, name)?.scope;
        for item in family {
            let is_result_of_join = !item.parts.is_empty()
                || scope_in(item.created_in, &item.stage) == Some(Scope::Root);
            if let Some(stage) = self.position_of(item).filter(|_| !is_result_of_join) {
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

        for stage in self.queue.stages.positions() {
            let group_of = |scope: &str| GroupId {
                stage,
                scope: scope.to_owned(),
                key: key::group(self.number(stage), scope),
                on_dead: OnDead::Wait,
            };
            received.add(stage, self.parts_of_group(&group_of(&root.id))?);

            let name = self.stage_name(stage);
            if family
                .iter()
                .any(|item| scope_in(item.routed_in, name) == Some(Scope::Run))
            {
                let parts = match cache.by_stage.entry((stage, root.run.clone())) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => {
                        entry.insert(self.parts_by_root(&[group_of(&root.run)])?)
                    }
                };
                let parts = parts.as_ref().filter(|_| has_run);
                received.add(stage, parts.map(|it| it.get(&root.id)).transpose()?);
            }
        }
        Ok(received)
    }
}

/// Assigns each delivery to the last item that its id names. The keys are the prefixes of the followers' ids.
fn by_sender(
    family: &[Item],
    deliveries: Vec<Contribution>,
) -> BTreeMap<String, Vec<Contribution>> {
    let senders: BTreeMap<String, &Item> =
        family.iter().map(|it| (prefix_below(&it.id), it)).collect();
    let mut by_sender: BTreeMap<String, Vec<Contribution>> = BTreeMap::new();
    for delivery in deliveries {
        let id = &delivery.part.id;
        // The result of an intermediate step has the id of that step.
        let step = senders
            .get_key_value(&prefix_below(id))
            .filter(|(_, item)| item.partial);
        let mut ends = id.rmatch_indices('>');
        let sender = step.or_else(|| ends.find_map(|(at, _)| senders.get_key_value(&id[..=at])));
        if let Some((prefix, _)) = sender {
            by_sender.entry(prefix.clone()).or_default().push(delivery);
        }
    }
    by_sender
}

// === impl Received ===

impl Received {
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
        for (at, taker) in pipeline
            .iter()
            .filter(|(_, it)| it.follows(&pipeline[stage]))
        {
            routes.push(Route {
                taker: taker.name.clone(),
                suffix: String::new(),
                end: at,
            });
            if !taker.stores_inputs() {
                routes.extend(Route::all_from(pipeline, at).into_iter().map(|rest| Route {
                    taker: taker.name.clone(),
                    suffix: format!(">{}{}", rest.taker, rest.suffix),
                    end: rest.end,
                }));
            }
        }
        routes
    }

    /// Whether a delivery came this way from the item whose followers have this prefix.
    fn has_led_to(&self, delivery: &Contribution, prefix: &str) -> bool {
        let file = (delivery.part.id.strip_prefix(prefix))
            .and_then(|rest| rest.strip_prefix(self.taker.as_str()))
            .and_then(|rest| rest.strip_suffix(&self.suffix));
        delivery.stage == self.end && file.is_some_and(|it| it.is_empty() || it.starts_with(':'))
    }
}
