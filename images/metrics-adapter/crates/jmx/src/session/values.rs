//! Reads the attributes of many beans, with one call for each bean if possible.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use crate::serialization::{Graph, NodeId, push_null, push_object_name, push_string, push_strings};

use super::budget::{Budget, BudgetExceeded};
use super::pipeline::{Calls, Pipeline, PipelineError};
use super::{BeanRequest, BeanResult, Session, SessionError, Value, convert, login, methods};
use crate::ObjectName;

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

/// A bean that is read with one call.
struct BulkRead<'a> {
    /// Position among all requested beans.
    index: usize,
    bean: BeanRequest<'a>,
    /// The bean's attributes without those that are known to be unreadable.
    attributes: Cow<'a, [String]>,
}

/// The result of such a call.
enum Outcome {
    Done(BeanResult),
    /// The call threw an exception although the bean exists, or its reply is too large.
    Threw,
    /// The reply broke off.
    Aborted,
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
        let mut at_once = Vec::with_capacity(wanted.len());
        for (index, &bean) in wanted.iter().enumerate() {
            let attributes = if !memory.knows(bean.name) {
                Cow::Borrowed(bean.attributes)
            } else if memory.is_read_by_attribute(bean.name) {
                singly.push(index);
                continue;
            } else {
                let allowed = |attribute: &&String| memory.allows(bean.name, attribute);
                bean.attributes.iter().filter(allowed).cloned().collect()
            };
            at_once.push(BulkRead {
                index,
                bean,
                attributes,
            });
        }

        let mut threw = Vec::new();
        let read = self.beans(&at_once, deadline, &mut |index, outcome| match outcome {
            Outcome::Done(result) => each(index, result),
            Outcome::Threw => threw.push(index),
            Outcome::Aborted => singly.push(index),
        });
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

    /// Reads beans with one call each, over several streams where there are many. `take` gets the index and the
    /// outcome of each bean.
    fn beans(
        &mut self,
        at_once: &[BulkRead<'_>],
        deadline: Instant,
        take: &mut dyn FnMut(usize, Outcome),
    ) -> Result<(), SessionError> {
        let mut pipelines = self.pipelines(at_once.len(), deadline);
        let share = at_once.len().div_ceil(pipelines.len() + 1);
        let part = |number: usize| at_once.chunks(share.max(1)).nth(number).unwrap_or_default();
        let (first, shares) = std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for (number, pipeline) in pipelines.iter_mut().enumerate() {
                let beans = part(number + 1);
                let builder = std::thread::Builder::new().name("jmx-pipeline".to_owned());
                let work = move || read_share(pipeline, beans, deadline);
                threads.push(builder.spawn_scoped(scope, work).ok());
            }
            let first = self.pass(part(0), deadline, take);
            let shares = threads.into_iter().map(|thread| thread?.join().ok());
            (first, shares.collect::<Vec<_>>())
        });
        pipelines.retain(|pipeline| !pipeline.broken && pipeline.object == self.pipeline.object);
        first?;
        for (number, outcomes) in shares.into_iter().enumerate() {
            // A thread that could not start, or that panicked, has read nothing.
            let outcomes = outcomes.unwrap_or_default();
            let (finished, remaining) = part(number + 1).split_at(outcomes.len());
            self.scan.progress |= !outcomes.is_empty();
            for (bulk, outcome) in finished.iter().zip(outcomes) {
                take(bulk.index, outcome);
            }
            // The first connection handles the error that ended the stream.
            self.pass(remaining, deadline, take)?;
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
        beans: &[BulkRead<'_>],
        deadline: Instant,
        take: &mut dyn FnMut(usize, Outcome),
    ) -> Result<(), SessionError> {
        let mut done = 0;
        while done < beans.len() {
            let from = done;
            let remaining = &beans[from..];
            let outcome = read(&mut self.pipeline, remaining, deadline, |outcome, _| {
                take(beans[done].index, outcome);
                done += 1;
            });

            let progress = done > from;
            if let Some(place) = to_blame(&outcome, done, progress) {
                self.unreadable.suspect(beans[place].bean.name);
            }
            let aborted = matches!(outcome, Err(PipelineError::Aborted(_)));
            self.recover(outcome, progress, deadline, |error| {
                if aborted {
                    take(beans[done].index, Outcome::Aborted);
                } else {
                    // Each of its attributes may end the connection, too.
                    take(beans[done].index, Outcome::Done(Err(error)));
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
        // Each request has the place of its bean in `singly`, the bean's name and the attribute.
        let mut requests: Vec<(usize, &ObjectName, &str)> = Vec::new();
        for (at, index) in singly.iter().enumerate() {
            let bean = &wanted[*index];
            let allowed = |attribute: &&String| self.unreadable.allows(bean.name, attribute);
            let allowed = bean.attributes.iter().filter(allowed);
            requests.extend(allowed.map(|attribute| (at, bean.name, attribute.as_str())));
        }

        let mut gathered = ValueCollector::new(singly, each);
        let mut settled = 0;
        let mut done = 0;
        while done < requests.len() {
            let from = done;
            let calls = Calls {
                method: methods::GET_ATTRIBUTE,
                items: &requests[from..],
                size: |(_, name, attribute)| name.as_str().len() + attribute.len(),
                send: |(_, name, attribute), out| {
                    push_object_name(name.as_str(), out);
                    push_string(attribute, out);
                    push_null(out);
                },
            };
            let mut on_reply = |&(at, name, attribute): &(usize, &ObjectName, &str),
                                graph: &Graph,
                                result| {
                done += 1;
                gathered.proceed(at);
                match result {
                    Ok(root) => {
                        let bytes = name.as_str().len() + attribute.len();
                        let value = convert::value_within(graph, root, bytes, &mut gathered.budget);
                        gathered.push(attribute, value);
                    }
                    Err(thrown) => {
                        if let Some(error) = gone_error(graph, thrown) {
                            gathered.result = Err(error);
                        }
                    }
                }
            };
            let outcome = self.pipeline.call_all(calls, deadline, &mut on_reply);

            let progress = done > from;
            if let Some(place) = to_blame(&outcome, done, progress) {
                let (_, name, attribute) = requests[place];
                self.unreadable.refuse(name, attribute);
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
fn read_share(pipeline: &mut Pipeline, beans: &[BulkRead<'_>], deadline: Instant) -> Vec<Outcome> {
    let mut outcomes = Vec::with_capacity(beans.len());
    let mut held = 0;
    // The caller reads the missing values again, and handles the error.
    let _ = read(pipeline, beans, deadline, |outcome, bytes| {
        held += bytes;
        if held <= HELD_BYTES_MAX {
            outcomes.push(outcome);
        }
    });
    outcomes
}

fn read(
    pipeline: &mut Pipeline,
    beans: &[BulkRead<'_>],
    deadline: Instant,
    mut each: impl FnMut(Outcome, usize),
) -> Result<(), PipelineError> {
    let calls = Calls {
        method: methods::GET_ATTRIBUTES,
        items: beans,
        size: |bulk| size(&bulk.bean),
        send: |bulk, out| {
            push_object_name(bulk.bean.name.as_str(), out);
            push_strings(&bulk.attributes, out);
            push_null(out);
        },
    };
    pipeline.call_all(calls, deadline, &mut |bulk, graph, result| {
        let mut budget = Budget::reply();
        let name_bytes = bulk.bean.name.as_str().len();
        let outcome = match result {
            Ok(root) => match convert::list(graph, root, name_bytes, &mut budget) {
                Ok(values) => Outcome::Done(Ok(values)),
                Err(BudgetExceeded) => Outcome::Threw,
            },
            Err(thrown) => match gone_error(graph, thrown) {
                Some(error) => Outcome::Done(Err(error)),
                None => Outcome::Threw,
            },
        };
        each(outcome, budget.memory_bytes());
    })
}

/// Returns the exception as an error if it says that the bean is gone.
fn gone_error(graph: &Graph, thrown: NodeId) -> Option<SessionError> {
    let (class, message) = graph.throwable(thrown);
    (class == GONE).then_some(SessionError::Remote { class, message })
}

/// Returns the position of the call whose reply could not be read. `done` calls have got their reply.
fn to_blame(outcome: &Result<(), PipelineError>, done: usize, progress: bool) -> Option<usize> {
    match outcome {
        Err(PipelineError::Aborted(_)) => Some(done),
        Err(PipelineError::OutOfSync(_)) if progress => Some(done - 1),
        _ => None,
    }
}

/// Approximate size of the names in a call, in bytes.
fn size(bean: &BeanRequest<'_>) -> usize {
    let attributes: usize = bean.attributes.iter().map(|name| name.len() + 3).sum();
    bean.name.as_str().len() + attributes
}
