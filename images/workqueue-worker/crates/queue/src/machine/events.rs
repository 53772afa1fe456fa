//! Events for notifications, which are stored until they were delivered.

use anyhow::Result;

use super::Transaction;
use super::message::{Events, Reply};
use super::store::{key, read, write};
use crate::id::SubmissionName;
use crate::item::{Item, SubmissionStatus};
use crate::notify::{Event, EventKind, EventNumber};

/// Number of events in one response.
const EVENTS_MAX: usize = 100;

impl Transaction<'_> {
    /// Stores an event until it was delivered. If too many events wait already, it is dropped.
    fn add_event(&mut self, event: &Event) -> Result<()> {
        let Some(number) = self.summary.add_event() else {
            return Ok(());
        };
        *self.last_event = number.0;
        write(self.records, &key::event(number), event)
    }

    /// Adds an event for a submission that has just ended.
    pub(super) fn notify_of_submission(
        &mut self,
        name: &SubmissionName,
        run: &mut SubmissionStatus,
    ) -> Result<()> {
        if self.layout.pipeline.notify.submission.is_none() {
            return Ok(());
        }
        let has_items = run.done + run.dead + run.cancelled > 0;
        let has_ended = !run.open && run.left == 0 && has_items;
        let is_news = has_ended && !run.notified;
        // An item may be tried again, and the submission end once more.
        run.notified = has_ended;
        if !is_news {
            return Ok(());
        }
        let event = Event::of_submission(name, run.done, run.dead, run.cancelled);
        self.add_event(&event)
    }

    /// Adds an event for an item that was dead-lettered.
    pub(super) fn notify_of_dead(&mut self, item: &Item) -> Result<()> {
        if self.layout.pipeline.notify.dead.is_none() {
            return Ok(());
        }
        let run = self.submission(&item.run)?.cloned().unwrap_or_default();
        let name = item.input_name().to_owned();
        let cause = item
            .attempts
            .last()
            .map_or_default(|attempt| attempt.cause.clone());
        let event = Event {
            event: EventKind::Dead,
            run: item.run.to_string(),
            text: format!("{name} was dead-lettered in stage {}: {cause}", item.stage),
            done: run.done,
            dead: run.dead,
            cancelled: run.cancelled,
            item: item.id.to_string(),
            stage: item.stage.as_str().to_owned(),
            name,
            cause,
        };
        self.add_event(&event)
    }

    /// The events that are to be delivered next.
    pub(super) fn events(&self) -> Result<Reply> {
        let mut events = Vec::new();
        let [from, to] = key::all(key::EVENT);
        for (key, _) in self.records.scan(&from, &to, EVENTS_MAX)? {
            if let Some(event) = read(self.records, &key)? {
                events.push((key::event_number(&key), event));
            }
        }
        Ok(Reply::Events(Events {
            notify: self.layout.pipeline.notify.clone(),
            events,
        }))
    }

    /// Removes events that were delivered.
    pub(super) fn delivered(&mut self, numbers: &[EventNumber]) -> Result<()> {
        for number in numbers {
            let key = key::event(*number);
            if self.records.get(&key)?.is_some() {
                self.records.remove(&key)?;
                self.summary.remove_event();
            }
        }
        Ok(())
    }
}
