//! A client that takes the steps of [`decide`] on a simulated project, as the real front ends do.

use std::collections::BTreeSet;

use super::edits::Project;
use super::*;
use crate::call::{
    Awaited, Batch, Call, CallRequest, Conclusion, Ending, Facts, FrontEnd, InputKeys,
    KnownSubmission, Payload, QueueSetup, Repeat, Restart, Step, decide,
};
use crate::id::{ItemId, name_before_hash};
use crate::name::hash;

/// One call.
pub(super) struct Client {
    pub(super) call: Call,
    /// The inputs that a watcher has submitted in another version.
    pub(super) changed: BTreeSet<ItemId>,
    ids: Vec<ItemId>,
    facts: Facts,
    awaited: Awaited,
}

impl Client {
    pub(super) fn new(
        project: &mut Project,
        front_end: FrontEnd,
        ids: Vec<ItemId>,
        repeat: Repeat,
    ) -> Self {
        project.bench.now += Duration::from_millis(10);
        let request = CallRequest {
            front_end,
            chosen_name: None,
            unique_name: format!("call-{}", project.bench.now.ticks()).into(),
            series: "all".into(),
            repeat,
            prunes: false,
        };
        let queue = QueueSetup {
            pipeline: project.bench.queue.pipeline().clone(),
            has_rejected_edit: false,
        };
        Self {
            call: Call { request, queue },
            changed: BTreeSet::new(),
            facts: Facts {
                inputs: ids.len(),
                ..Facts::default()
            },
            ids,
            awaited: Awaited::default(),
        }
    }

    /// A call that reruns outdated results also if no stage publishes, as `make` does, but leaves other items alone.
    pub(super) fn renewing(project: &mut Project, ids: Vec<ItemId>, repeat: Repeat) -> Self {
        let mut client = Self::new(project, FrontEnd::SubmitAndWait, ids, repeat);
        if !client
            .call
            .queue
            .pipeline
            .stages
            .iter()
            .any(Stage::replaces)
        {
            client.call.request.front_end = FrontEnd::Make;
            client.facts.has_restarted = true;
            client.facts.has_cancelled_others = true;
        }
        client
    }

    /// Takes steps until the queue has all work of the call.
    pub(super) fn begin(&mut self, project: &mut Project) {
        if self.call.request.front_end == FrontEnd::Each {
            self.cancel_others(project, &[]);
        }
        loop {
            match decide(&self.call, &self.facts).unwrap() {
                Step::LookUp => {
                    let known = self.look_up(project);
                    self.facts
                        .note_lookup(known, |at| self.changed.contains(&self.ids[at]));
                }
                Step::Submit(plan) => {
                    let receipts =
                        Vec::from_iter(plan.batches.iter().map(|it| self.send(project, it)));
                    self.facts.receipt = receipts.into_iter().next();
                }
                Step::LookUpAgain => self.facts.after = Some(self.look_up(project)),
                Step::Restart(restart) => {
                    self.restart(project, &restart);
                    self.facts.has_restarted = true;
                }
                Step::CancelOthers(awaited) => {
                    self.cancel_others(project, &awaited.submissions);
                    self.facts.has_cancelled_others = true;
                }
                Step::Wait(awaited) => {
                    self.awaited = awaited;
                    break;
                }
                Step::Finish(_) => break,
                step @ (Step::Repair(_) | Step::FindChangedInputs(_)) => {
                    panic!("no blob is lost, and no submission is interrupted: {step:?}")
                }
            }
        }
        project.bench.agrees();
    }

    /// Concludes the call after all its items have ended.
    pub(super) fn end(&mut self, project: &mut Project) -> Conclusion {
        let mut ending = Ending {
            known: self.look_up(project),
            ..Ending::default()
        };
        let inputs = ending.known.iter().flat_map(|it| &it.inputs);
        ending.dead = inputs.filter(|it| it.has_failed).count() as u64;
        for name in &self.awaited.submissions {
            let status = project.ask(ask::SubmissionStatus(name.clone()));
            ending.dead += status.dead;
            ending.awaited.push((name.clone(), status));
        }

        self.facts.ending = Some(ending);
        match decide(&self.call, &self.facts) {
            Ok(Step::Finish(conclusion)) => conclusion,
            other => panic!("{other:?}"),
        }
    }

    fn look_up(&self, project: &mut Project) -> Vec<KnownSubmission> {
        let mut by_name: BTreeMap<_, KnownSubmission> = BTreeMap::new();
        for item in project.ask(ask::Known(self.ids.clone())).submitted {
            let index = self.ids.iter().position(|id| *id == item.id).unwrap();
            by_name
                .entry(item.run.clone())
                .or_default()
                .add(index, item);
        }

        let mut submissions = Vec::new();
        for (name, mut known) in by_name {
            known.name = name;
            match project
                .bench
                .ask(ask::SubmissionStatus(known.name.clone()).into())
            {
                Reply::SubmissionStatus(status) => known.status = status,
                _ if known.has_expired() => {}
                _ => continue,
            }
            submissions.push(known);
        }
        submissions
    }

    /// Sends each input in a request of its own, as happens to the parts of a large batch.
    fn send(&self, project: &mut Project, batch: &Batch) -> Receipt {
        let mut parts = Vec::from_iter(batch.inputs.chunks(1));
        if parts.is_empty() || batch.submission.is_empty() {
            parts = vec![&batch.inputs];
        }
        let mut receipt = Receipt::default();
        for (number, part) in parts.iter().enumerate() {
            let request = ask::Submit(Submission {
                run: batch.submission.clone(),
                more: number + 1 < parts.len() || batch.stays_open,
                items: part
                    .iter()
                    .map(|at| self.item(batch, &self.ids[*at]))
                    .collect(),
            });
            let accepted = project.ask(request);
            receipt.run = accepted.run;
            receipt.new += accepted.new;
        }
        receipt
    }

    fn item(&self, batch: &Batch, id: &ItemId) -> Submitted {
        let name = name_before_hash(id);
        let file = File {
            size: hash(id),
            content: match batch.payload {
                Payload::Content => Content::Text(id.to_string()),
                Payload::Known => Content::default(),
            },
            ..file(name)
        };
        let keys = InputKeys {
            source: (self.call.request.front_end != FrontEnd::Each).then(|| hash(name)),
            identity: hash(name),
            variant: None,
        };
        let item = Submitted {
            files: vec![file],
            ..submitted(id)
        };
        batch.complete(item, keys)
    }

    fn restart(&self, project: &mut Project, restart: &Restart) {
        let inputs = BTreeSet::from_iter(restart.inputs.iter().map(|at| &self.ids[*at]));
        for stage in &self.call.queue.pipeline.stages {
            for choice in restart.lists(stage, stage.replaces()) {
                let mut items = project.ask(ask::List(choice)).items;
                items.retain(|item| {
                    let is_deleted = |name: &String| !project.disk.contains_key(name);
                    let lacks_output = || !item.partial && item.published_names().any(is_deleted);
                    let is_examined =
                        inputs.contains(&item.root) || restart.submissions.contains(&item.run);
                    is_examined && restart.reason(item, lacks_output).is_some()
                });
                if let Some(choice) = choice_of(items) {
                    project.ask(ask::Requeue(choice));
                }
            }
        }
    }

    fn cancel_others(&self, project: &mut Project, submissions: &[SubmissionName]) {
        if self.call.queue.pipeline.stages.iter().any(Stage::is_reduce) {
            for other in project.ask(ask::Submissions(None)).submissions {
                if other.run.left + other.run.dead > 0 && !submissions.contains(&other.name) {
                    project.ask(ask::Cancel(Choice {
                        run: Some(other.name),
                        ..Choice::default()
                    }));
                }
            }
        }
        loop {
            let mut items = project.ask(ask::List(Choice::default())).items;
            items.retain(|item| {
                let is_wanted = self.ids.contains(&item.root) || submissions.contains(&item.run);
                !is_wanted && State::CANCELLABLE.contains(&item.state)
            });
            if choice_of(items).is_none_or(|choice| project.ask(ask::Cancel(choice)).changed == 0) {
                return;
            }
        }
    }
}

/// `None` for no items, because an empty choice means all items.
fn choice_of(items: Vec<Item>) -> Option<Choice> {
    (!items.is_empty()).then(|| Choice {
        ids: items.into_iter().map(|item| item.id).collect(),
        ..Choice::default()
    })
}
