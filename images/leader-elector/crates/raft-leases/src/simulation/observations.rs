//! Checks the outputs of replicas and passes them to the clients.

use anyhow::bail;

use super::clock::MS;
use super::node::{ElectionView, RequestSource};
use super::trace::TraceEvent;
use super::{Event, World};
use crate::codec::{CodecError, Writer};
use crate::election::Change;
use crate::replica::{Completed, StepResults};
use crate::wire::{self, Frame};

// === impl World: outputs of replicas ===

impl World {
    pub(super) fn handle_results(&mut self, node: usize, results: StepResults) {
        self.send(node, results.frames);
        let mut result = Ok(());
        for change in &results.changes {
            result = result.and_then(|()| self.check_change(node, change));
        }
        result = result.and_then(|()| self.check_table(node));
        if let Err(error) = result {
            return self.report_violation(error.to_string());
        }
        for change in &results.changes {
            if let Some(lease) = &change.lease {
                self.notify_clients(node, lease);
            }
        }
        for completed in results.completed_requests {
            self.handle_completed(node, completed);
        }
    }

    /// Checks a changed lease that a node has published.
    fn check_change(&mut self, node: usize, change: &Change) -> anyhow::Result<()> {
        let Some(election) = self.elections.iter().position(|it| *it == change.election) else {
            bail!("a change of an unknown election: {change:?}");
        };
        let held = change
            .lease
            .as_ref()
            .map(|lease| (lease.session, lease.token));
        let version = change.version;
        let token = held.map_or(0, |held| held.1.0);
        if token > change.token.0 {
            bail!("a change forgets the highest token: {change:?}");
        }
        self.trace.note(
            self.now,
            TraceEvent::Change {
                node,
                election,
                version,
                token,
            },
        );
        if let Some(lease) = &change.lease
            && let Some(granted_lease) =
                self.invariants.grant(self.now, election, version, lease)?
        {
            self.summary.grants += 1;
            self.count_transfer(election, lease);
            if self
                .history
                .granted_leases
                .insert(lease.session, granted_lease)
                .is_some()
            {
                bail!("{:?} is granted a second lease", lease.session);
            }
        }
        let machine = &mut self.nodes[node];
        if version < machine.views[election].version {
            bail!("watch at node {node} goes back to {change:?}");
        }
        let view = ElectionView {
            version,
            holder: held,
        };
        machine.views[election] = view;
        if version >= machine.watched[election].version {
            machine.watched[election] = view;
        }
        Ok(())
    }

    /// Checks that the table of a node has all published changes, and equals the tables of other nodes
    /// at the same index.
    fn check_table(&mut self, node: usize) -> anyhow::Result<()> {
        let machine = &self.nodes[node];
        let Some(replica) = &machine.replica else {
            return Ok(());
        };
        if replica.has_lost_entries() {
            bail!("node {node} has lost what machine confirmed");
        }
        let table = replica.table();
        for (election, name) in self.elections.iter().enumerate() {
            let held = table.lease(name).map(|lease| (lease.session, lease.token));
            let state = ElectionView {
                version: table.version(name),
                holder: held,
            };
            let published_state = machine.views[election];
            if published_state != state {
                bail!("node {node} published {published_state:?} of {name}, which is {state:?}");
            }
            self.invariants.check_lease(election, state.version, held)?;
        }
        let status = replica.status();
        self.invariants.check_group(machine.id, &status)?;
        self.invariants.table(status.applied, table)
    }

    /// Passes the result of a request to its client.
    fn handle_completed(&mut self, node: usize, completed: Completed) {
        let (Completed::Command { request, .. }
        | Completed::Read { request }
        | Completed::Dropped { request }) = &completed;
        let Some(source) = self.nodes[node].pending.remove(request) else {
            return self.report_violation(format!(
                "node {node} completes an unknown request: {completed:?}"
            ));
        };
        match (source, completed) {
            (RequestSource::Attempt(attempt), Completed::Command { outcome, .. }) => {
                self.history.attempts[attempt].done = Some((self.now, outcome.clone()));
                self.summary.commands += 1;
                let delay = self.rng.duration(MS / 100, MS / 2);
                self.schedule(delay, Event::Response { attempt, outcome });
            }
            (RequestSource::Attempt(attempt), Completed::Dropped { .. }) => {
                self.summary.dropped += 1;
                self.history.attempts[attempt].dropped = true;
            }
            (RequestSource::Read(read), Completed::Read { .. }) => {
                let election = self.history.reads[read].election;
                let held = self.nodes[node].views[election].holder;
                let token = held.map_or(0, |held| held.1.0);
                self.trace.note(
                    self.now,
                    TraceEvent::Read {
                        node,
                        election,
                        token,
                    },
                );
                self.history.reads[read].done = Some((self.now, held));
                self.summary.reads += 1;
            }
            (RequestSource::Read(_), Completed::Dropped { .. }) => {}
            (source, completed) => {
                self.report_violation(format!("{source:?} completed with {completed:?}"));
            }
        }
    }

    /// Checks that a frame survives its encoding. Only some frames are checked, because this takes
    /// time.
    pub(super) fn check_encoding(&mut self, frame: &Frame) -> Result<(), CodecError> {
        if self.rng.permille(950) {
            return Ok(());
        }
        let mut writer = Writer::default();
        wire::encode(frame, &mut writer);
        if wire::decode(&writer.bytes)? == *frame {
            Ok(())
        } else {
            Err(CodecError::Trailing)
        }
    }
}
