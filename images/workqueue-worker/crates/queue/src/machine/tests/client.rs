//! A client that takes the [`Steps`] of a call on a simulated project, as the real front ends do.

use std::collections::BTreeSet;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::edits::Project;
use super::*;
use crate::call::{
    Batch, Call, CallRequest, Conclusion, Ending, Enqueued, Ids, InputKeys, KnownSubmission,
    Payload, Plan, QueueSetup, Repeat, Restart, Steps,
};
use crate::id::{ItemId, name_before_hash};
use crate::name::hash;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum FrontEnd {
    SubmitAndWait,
    Watch,
    Make,
    Each,
}

/// One call, until its work is in the queue.
pub(super) struct Client<'a> {
    project: &'a mut Project,
    pub(super) request: CallRequest,
    /// The inputs that a watcher has submitted in another version.
    pub(super) changed: BTreeSet<ItemId>,
    /// Whether the client finds that the blobs of failed inputs were lost.
    pub(super) restores_blobs: bool,
    pub(super) retries: bool,
    ids: Vec<ItemId>,
}

/// A call whose work is in the queue.
pub(super) struct Waiting {
    enqueued: Enqueued,
    /// The inputs with which the call concludes.
    pub(super) ids: Vec<ItemId>,
}

impl<'a> Client<'a> {
    pub(super) fn new(
        project: &'a mut Project,
        front_end: FrontEnd,
        ids: Vec<ItemId>,
        repeat: Repeat,
    ) -> Self {
        project.bench.now += Duration::from_millis(10);
        let owns_queue = matches!(front_end, FrontEnd::Make | FrontEnd::Each);
        let mut request = CallRequest {
            inputs: ids.len(),
            is_partial: matches!(front_end, FrontEnd::Watch | FrontEnd::Each),
            waits: front_end != FrontEnd::Watch,
            owns_queue,
            remembers: !owns_queue,
            series: "all".into(),
            repeat,
            ..CallRequest::default()
        };
        if front_end == FrontEnd::Each {
            request.ids = Ids::StatusAndCommand;
        } else {
            request.unique_name = format!("call-{}", project.bench.now.ticks()).into();
        }
        Self {
            project,
            request,
            changed: BTreeSet::new(),
            restores_blobs: false,
            retries: true,
            ids,
        }
    }

    /// Puts all work of the call into the queue.
    pub(super) fn begin(mut self) -> Waiting {
        let call = Call {
            request: self.request.clone(),
            queue: QueueSetup {
                pipeline: self.project.bench.queue.pipeline().clone(),
                ..QueueSetup::default()
            },
        };
        if self.is_each() {
            self.cancel(&[]);
        }
        let enqueued =
            match pin!(call.enqueue(&mut self)).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(enqueued) => enqueued.unwrap(),
                Poll::Pending => panic!("no step of the simulation waits"),
            };
        self.project.bench.agrees();
        Waiting {
            enqueued,
            ids: self.ids,
        }
    }

    fn is_each(&self) -> bool {
        self.request.ids == Ids::StatusAndCommand
    }

    /// Sends each input in a request of its own, as happens to the parts of a large batch.
    fn send(&mut self, batch: &Batch) -> Receipt {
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
            let accepted = self.project.ask(request);
            receipt.run = accepted.run;
            receipt.known += accepted.known;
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
            source: (!self.is_each()).then(|| hash(name)),
            identity: hash(name),
            variant: None,
        };
        let item = Submitted {
            files: vec![file],
            ..submitted(id)
        };
        batch.complete(item, keys)
    }

    fn cancel(&mut self, submissions: &[SubmissionName]) {
        let project = &mut *self.project;
        if project
            .bench
            .queue
            .pipeline()
            .stages
            .iter()
            .any(Stage::is_reduce)
        {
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

impl Steps for Client<'_> {
    async fn examine(&mut self, call: &Call) -> Result<Vec<KnownSubmission>> {
        let mut known = self.look_up().await?;
        for submission in &mut known {
            let has_expired = submission.has_expired();
            for input in &mut submission.inputs {
                let id = &self.ids[input.index];
                input.is_superseded |= self.changed.contains(id);
                input.is_restored = self.restores_blobs && !has_expired;
                if has_expired && call.checks_expired_outputs() {
                    let query = PublishedQuery {
                        ids: vec![id.clone()],
                        current: true,
                        ..PublishedQuery::default()
                    };
                    let outputs = self.project.ask(ask::Published(query)).published;
                    input.lacks_output = outputs
                        .iter()
                        .any(|it| !self.project.disk.contains_key(&it.name));
                }
            }
        }
        Ok(known)
    }

    async fn submit(&mut self, plan: &Plan) -> Result<Receipt> {
        let mut receipt = Receipt {
            known: plan.known,
            ..Receipt::default()
        };
        for batch in &plan.batches {
            let sent = self.send(batch);
            if batch.payload == Payload::Content {
                receipt.run = sent.run;
                receipt.known += sent.known;
            }
        }
        Ok(receipt)
    }

    async fn look_up(&mut self) -> Result<Vec<KnownSubmission>> {
        let ids = if self.is_each() {
            &[]
        } else {
            self.ids.as_slice()
        };
        Ok(look_up(self.project, ids))
    }

    async fn restart(&mut self, restart: &Restart) -> Result<()> {
        let project = &mut *self.project;
        let inputs = BTreeSet::from_iter(restart.inputs.iter().map(|at| &self.ids[*at]));
        for stage in &project.bench.queue.pipeline().stages.clone() {
            for choice in restart.lists(stage, stage.restores()) {
                let mut items = project.ask(ask::List(choice)).items;
                items.retain(|item| {
                    let is_deleted = |name: &String| !project.disk.contains_key(name);
                    let lacks_output = || !item.partial && item.published_names().any(is_deleted);
                    let is_examined =
                        inputs.contains(&item.root) || restart.submissions.contains(&item.run);
                    is_examined
                        && (self.retries || item.state != State::Dead)
                        && restart.reason(item, lacks_output).is_some()
                });
                if let Some(choice) = choice_of(items) {
                    project.ask(ask::Requeue(choice));
                }
            }
        }
        Ok(())
    }

    async fn cancel_others(&mut self, _: &Call, spared: &[SubmissionName]) -> Result<()> {
        self.cancel(spared);
        Ok(())
    }
}

impl Waiting {
    /// Concludes the call after all its items have ended.
    pub(super) fn end(&self, project: &mut Project) -> Conclusion {
        let mut ending = Ending {
            known: look_up(project, &self.ids),
            ..Ending::default()
        };
        let inputs = ending.known.iter().flat_map(|it| &it.inputs);
        ending.dead = inputs.filter(|it| it.has_failed).count() as u64;
        for name in &self.enqueued.awaited.submissions {
            let status = project.ask(ask::SubmissionStatus(name.clone()));
            ending.dead += status.dead;
            ending.lacks_results |= ending.awaited.is_empty() && status.aborted > 0;
            ending.awaited.push((name.clone(), status));
        }
        self.enqueued.conclude(&ending)
    }
}

fn look_up(project: &mut Project, ids: &[ItemId]) -> Vec<KnownSubmission> {
    let mut by_name: BTreeMap<_, KnownSubmission> = BTreeMap::new();
    for item in project.ask(ask::Known(ids.to_vec())).submitted {
        let index = ids.iter().position(|id| *id == item.id).unwrap();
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

/// `None` for no items, because an empty choice means all items.
fn choice_of(items: Vec<Item>) -> Option<Choice> {
    (!items.is_empty()).then(|| Choice {
        ids: items.into_iter().map(|item| item.id).collect(),
        ..Choice::default()
    })
}
