//! Reads the attributes of many beans, with one call for each bean if possible.

use std::borrow::Cow;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::serialization::{push_null, push_object_name, push_string, push_strings};

use super::budget::{Budget, BudgetExceeded};
use super::pipeline::{Calls, Pipeline, PipelineError};
use super::{BeanRequest, BeanResult, Session, SessionError, Value, convert, login, methods};

/// The bean is gone: requesting its attributes one by one would not help.
const GONE: &str = "javax.management.InstanceNotFoundException";

/// Maximum number of streams that values are read over at a time.
const LANES_MAX: usize = 4;

/// Timeout for opening an additional stream.
const LANE_TIMEOUT: Duration = Duration::from_secs(1);

/// Memory limit for the values that an additional connection buffers until they can be delivered in
/// order. Beans beyond the limit are read again.
const HELD_BYTES_MAX: usize = 32 << 20;

/// Beans that are worth a stream of their own.
const LANE_BEANS: usize = 250;

/// Beans to be read with one call each: index, and the attributes to request.
type BulkReads<'a> = [(usize, Cow<'a, [String]>)];

/// The result of such a call.
enum Outcome {
    Done(BeanResult),
    /// The call threw an exception although the bean exists, or its reply is too large.
    Threw,
}

impl Session {
    pub(super) fn read_values(
        &mut self,
        wanted: &[BeanRequest<'_>],
        deadline: Instant,
        each: &mut dyn FnMut(usize, BeanResult),
    ) -> Result<(), SessionError> {
        let memory = &self.unreadable;
        let mut singly: Vec<usize> = Vec::new();
        let mut at_once: Vec<(usize, Cow<'_, [String]>)> = Vec::with_capacity(wanted.len());
        for (index, bean) in wanted.iter().enumerate() {
            if !memory.knows(bean.name) {
                at_once.push((index, Cow::Borrowed(bean.attributes)));
            } else if memory.is_read_by_attribute(bean.name) {
                singly.push(index);
            } else {
                let allowed = |attribute: &&String| memory.allows(bean.name, attribute);
                let left = bean.attributes.iter().filter(allowed).cloned().collect();
                at_once.push((index, Cow::Owned(left)));
            }
        }
        let mut threw = Vec::new();
        let read = self.beans(wanted, &at_once, &mut singly, &mut threw, deadline, each);
        // Record this now, so that the next pass knows it even if this one fails.
        for index in threw {
            self.unreadable.mark_singly(wanted[index].name);
            singly.push(index);
        }
        read?;
        if !singly.is_empty() {
            self.attributes(wanted, &singly, deadline, each)?;
        }
        Ok(())
    }

    /// Reads beans with one call each, over several streams where there are many; `singly` gets
    /// those that it broke off for, `threw` those that refused.
    fn beans(
        &mut self,
        wanted: &[BeanRequest<'_>],
        at_once: &BulkReads<'_>,
        singly: &mut Vec<usize>,
        threw: &mut Vec<usize>,
        deadline: Instant,
        each: &mut dyn FnMut(usize, BeanResult),
    ) -> Result<(), SessionError> {
        let mut take = |place: usize, outcome| match outcome {
            Outcome::Done(result) => each(at_once[place].0, result),
            Outcome::Threw => threw.push(at_once[place].0),
        };
        let mut pipelines = self.pipelines(at_once.len(), deadline);
        let share = at_once.len().div_ceil(pipelines.len() + 1);
        let part = |number: usize| {
            (number * share).min(at_once.len())..((number + 1) * share).min(at_once.len())
        };
        let (first, shares) = std::thread::scope(|scope| {
            let threads: Vec<_> = pipelines
                .iter_mut()
                .enumerate()
                .map(|(number, pipeline)| {
                    let range = part(number + 1);
                    let work = move || read_share(pipeline, wanted, at_once, range, deadline);
                    std::thread::Builder::new()
                        .name("jmx-pipeline".to_owned())
                        .spawn_scoped(scope, work)
                })
                .collect();
            let first = self.pass(wanted, at_once, part(0), singly, deadline, &mut take);
            let join =
                |thread: std::io::Result<std::thread::ScopedJoinHandle<'_, Vec<Outcome>>>| {
                    thread
                        .ok()
                        .and_then(|thread| thread.join().ok())
                        .unwrap_or_default()
                };
            (first, threads.into_iter().map(join).collect::<Vec<_>>())
        });
        pipelines.retain(|pipeline| !pipeline.broken && pipeline.object == self.pipeline.object);
        first?;
        for (number, outcomes) in shares.into_iter().enumerate() {
            let mut range = part(number + 1);
            self.scan.progress |= !outcomes.is_empty();
            for outcome in outcomes {
                take(range.start, outcome);
                range.start += 1;
            }
            // The first connection handles the error that ended the stream.
            self.pass(wanted, at_once, range, singly, deadline, &mut take)?;
        }
        pipelines.retain(|pipeline| pipeline.object == self.pipeline.object);
        self.more = pipelines;
        Ok(())
    }

    /// Opens additional streams for this number of beans. A stream that cannot be opened is skipped.
    fn pipelines(&mut self, beans: usize, deadline: Instant) -> Vec<Pipeline> {
        let count = (beans / LANE_BEANS).clamp(1, LANES_MAX) - 1;
        let mut pipelines = std::mem::take(&mut self.more);
        while pipelines.len() < count && !self.is_single_stream {
            // A server at its connection limit may leave a new connection waiting, so the login gets a short deadline.
            let now = Instant::now();
            let left = deadline.saturating_duration_since(now);
            let login_deadline = now + LANE_TIMEOUT.min(left / 4);
            match login::connect_again(&self.target, &mut self.pipeline, login_deadline) {
                Ok(pipeline) => pipelines.push(pipeline),
                Err(_) => self.is_single_stream = true,
            }
        }
        pipelines.truncate(count);
        pipelines
    }

    /// Reads beans over the first connection, and reconnects as often as needed.
    fn pass(
        &mut self,
        wanted: &[BeanRequest<'_>],
        at_once: &BulkReads<'_>,
        range: Range<usize>,
        singly: &mut Vec<usize>,
        deadline: Instant,
        take: &mut dyn FnMut(usize, Outcome),
    ) -> Result<(), SessionError> {
        let Range {
            start: mut done,
            end,
        } = range;
        while done < end {
            let from = done;
            let outcome = read(
                &mut self.pipeline,
                wanted,
                at_once,
                from..end,
                deadline,
                &mut |outcome, _| {
                    take(done, outcome);
                    done += 1;
                },
            );
            let progress = done > from;
            let at = done;
            match &outcome {
                Err(PipelineError::Aborted(_)) => {
                    self.unreadable.suspect(wanted[at_once[at].0].name)
                }
                Err(PipelineError::OutOfSync(_)) if progress => {
                    self.unreadable.suspect(wanted[at_once[at - 1].0].name);
                }
                _ => {}
            }
            let aborted = matches!(outcome, Err(PipelineError::Aborted(_)));
            self.recover(outcome, progress, deadline, |error| {
                if aborted {
                    singly.push(at_once[at].0);
                } else {
                    // Each of its attributes may end the connection, too.
                    take(at, Outcome::Done(Err(error)));
                }
                done += 1;
            })?;
        }
        Ok(())
    }

    /// Reads beans with one call per attribute.
    fn attributes(
        &mut self,
        wanted: &[BeanRequest<'_>],
        singly: &[usize],
        deadline: Instant,
        each: &mut dyn FnMut(usize, BeanResult),
    ) -> Result<(), SessionError> {
        let mut pairs: Vec<(usize, &str)> = Vec::new();
        for (at, index) in singly.iter().enumerate() {
            let bean = &wanted[*index];
            let allowed = |attribute: &&String| self.unreadable.allows(bean.name, attribute);
            let allowed = bean.attributes.iter().filter(allowed);
            pairs.extend(allowed.map(|attribute| (at, attribute.as_str())));
        }
        let mut send = |place: usize, out: &mut Vec<u8>| {
            let (at, attribute): (usize, &str) = pairs[place];
            push_object_name(wanted[singly[at]].name.as_str(), out);
            push_string(attribute, out);
            push_null(out);
        };
        let mut gathered = ValueCollector::new(singly, each);
        let mut settled = 0;
        let mut done = 0;
        while done < pairs.len() {
            let from = done;
            let calls = Calls {
                method: methods::GET_ATTRIBUTE,
                range: from..pairs.len(),
                size: &|place| {
                    let (at, attribute) = pairs[place];
                    wanted[singly[at]].name.as_str().len() + attribute.len()
                },
                send: &mut send,
            };
            let outcome = self
                .pipeline
                .call_all(calls, deadline, &mut |place, graph, result| {
                    done = place + 1;
                    let (at, attribute) = pairs[place];
                    gathered.proceed(at);
                    match result {
                        Ok(root) => {
                            let name = wanted[singly[at]].name.as_str().len() + attribute.len();
                            let value =
                                convert::value_within(graph, root, name, &mut gathered.budget);
                            gathered.push(attribute, value);
                        }
                        Err(thrown) => {
                            let (class, message) = graph.throwable(thrown);
                            if class == GONE {
                                gathered.result = Err(SessionError::Remote { class, message });
                            }
                        }
                    }
                });
            let progress = done > from;
            let to_blame = match &outcome {
                Err(PipelineError::Aborted(_)) => Some(done),
                Err(PipelineError::OutOfSync(_)) if progress => Some(done - 1),
                _ => None,
            };
            if let Some((at, attribute)) = to_blame.and_then(|place| pairs.get(place)) {
                self.unreadable.refuse(wanted[singly[*at]].name, attribute);
            }
            for index in &singly[settled..gathered.at] {
                self.unreadable.settle(wanted[*index].name);
            }
            settled = gathered.at;
            self.recover(outcome, progress, deadline, |_| done += 1)?;
        }
        gathered.proceed(singly.len());
        for index in &singly[settled..] {
            self.unreadable.settle(wanted[*index].name);
        }
        Ok(())
    }
}

/// Groups values that were read one attribute at a time by their bean.
struct ValueCollector<'a> {
    singly: &'a [usize],
    each: &'a mut dyn FnMut(usize, BeanResult),
    /// The bean whose values come, as a place in `singly`.
    at: usize,
    result: BeanResult,
    /// For all values of the bean together.
    budget: Budget,
}

// === impl ValueCollector ===

impl<'a> ValueCollector<'a> {
    fn new(singly: &'a [usize], each: &'a mut dyn FnMut(usize, BeanResult)) -> Self {
        Self {
            singly,
            each,
            at: 0,
            result: Ok(Vec::new()),
            budget: Budget::reply(),
        }
    }

    /// Advances to a later bean, and delivers the beans before it.
    fn proceed(&mut self, at: usize) {
        while self.at < at {
            let result = std::mem::replace(&mut self.result, Ok(Vec::new()));
            (self.each)(self.singly[self.at], result);
            self.at += 1;
            self.budget = Budget::reply();
        }
    }

    fn push(&mut self, attribute: &str, value: Value) {
        if let Ok(values) = &mut self.result {
            values.push((attribute.to_owned(), value));
        }
    }
}

/// Outcomes from the first on, as far as the stream goes.
fn read_share(
    pipeline: &mut Pipeline,
    wanted: &[BeanRequest<'_>],
    at_once: &BulkReads<'_>,
    range: Range<usize>,
    deadline: Instant,
) -> Vec<Outcome> {
    let mut outcomes = Vec::with_capacity(range.len());
    let mut held = 0;
    // The caller reads the missing values again, and handles the error.
    let _ = read(
        pipeline,
        wanted,
        at_once,
        range,
        deadline,
        &mut |outcome, bytes| {
            held += bytes;
            if held <= HELD_BYTES_MAX {
                outcomes.push(outcome);
            }
        },
    );
    outcomes
}

fn read(
    pipeline: &mut Pipeline,
    wanted: &[BeanRequest<'_>],
    at_once: &BulkReads<'_>,
    range: Range<usize>,
    deadline: Instant,
    each: &mut dyn FnMut(Outcome, usize),
) -> Result<(), PipelineError> {
    let calls = Calls {
        method: methods::GET_ATTRIBUTES,
        range,
        size: &|place| size(&wanted[at_once[place].0]),
        send: &mut |place, out| {
            let (index, attributes) = &at_once[place];
            push_object_name(wanted[*index].name.as_str(), out);
            push_strings(attributes, out);
            push_null(out);
        },
    };
    pipeline.call_all(calls, deadline, &mut |place, graph, result| {
        let mut budget = Budget::reply();
        let outcome = match result {
            Ok(root) => {
                let name = wanted[at_once[place].0].name.as_str().len();
                match convert::list(graph, root, name, &mut budget) {
                    Ok(values) => Outcome::Done(Ok(values)),
                    Err(BudgetExceeded) => Outcome::Threw,
                }
            }
            Err(thrown) => {
                let (class, message) = graph.throwable(thrown);
                if class == GONE {
                    Outcome::Done(Err(SessionError::Remote { class, message }))
                } else {
                    Outcome::Threw
                }
            }
        };
        each(outcome, budget.memory_bytes());
    })
}

/// Approximate size of the names in a call, in bytes.
fn size(bean: &BeanRequest<'_>) -> usize {
    let attributes: usize = bean.attributes.iter().map(|name| name.len() + 3).sum();
    bean.name.as_str().len() + attributes
}
