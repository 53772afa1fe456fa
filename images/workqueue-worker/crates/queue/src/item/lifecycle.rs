//! Says which fields of an item survive a restart, a replay, and the step to the next stage.
//!
//! The patterns in this module have no `..`, so a new field of [`Item`] fails to compile until each handles it.

use timestamps::WallMs;

use super::Item;
use crate::id::SubmissionName;

impl Item {
    /// A placeholder item for a whole submission, which groups wait for while it is open.
    pub(crate) fn for_submission(run: &SubmissionName) -> Self {
        Self {
            run: run.to_owned(),
            root: run.as_str().into(),
            ..Self::default()
        }
    }

    /// A new item with the properties that pass from stage to stage.
    pub(crate) fn follower(&self) -> Self {
        let Self {
            run,
            shared_with,
            root,
            place,
            name,
            meta,
            absent_columns,
            priority,
            origin,
            // These settings apply only to the submitted item. `for_replay` and `for_rerouting` keep some of them.
            due_at: _,
            expires_at: _,
            remember: _,
            fingerprint: _,
            // The follower gets its own files and its own position in the queue.
            id: _,
            stage: _,
            files: _,
            parts: _,
            partial: _,
            key: _,
            state: _,
            order: _,
            number: _,
            turn: _,
            counted: _,
            created_at: _,
            changed_at: _,
            created_in: _,
            routed_in: _,
            partly_routed_in: _,
            // The follower has no attempts and no result yet.
            epoch: _,
            aborted: _,
            failures: _,
            crashes: _,
            worker: _,
            started_at: _,
            took_ms: _,
            usage: _,
            made_by: _,
            outputs: _,
            unrouted: _,
            publication: _,
            published: _,
            routed: _,
            wrote_nothing: _,
            logs: _,
            attempts: _,
        } = self;

        Self {
            run: run.clone(),
            shared_with: shared_with.clone(),
            root: root.clone(),
            place: place.clone(),
            name: name.clone(),
            meta: meta.clone(),
            absent_columns: absent_columns.clone(),
            priority: *priority,
            origin: origin.clone(),
            ..Self::default()
        }
    }

    /// A submitted item as it enters the first stages again after an edit of the pipeline.
    pub(crate) fn for_replay(&self) -> Self {
        Self {
            id: self.id.clone(),
            stage: self.stage.clone(),
            files: self.files.clone(),
            place: String::new(),
            remember: self.remember,
            fingerprint: self.fingerprint.clone(),
            due_at: self.due_at,
            ..self.follower()
        }
    }

    /// An item of a stage without a command, as it enters that stage again.
    pub(crate) fn for_rerouting(&self) -> Self {
        Self {
            id: self.id.clone(),
            files: self.files.clone(),
            parts: self.parts.clone(),
            remember: self.remember,
            fingerprint: self.fingerprint.clone(),
            ..self.follower()
        }
    }

    /// Drops the result, the counts of failures and the deadline of a finished item, so that it can run again.
    pub(crate) fn restart(&mut self) {
        let Self {
            outputs,
            routed,
            unrouted,
            wrote_nothing,
            usage,
            took_ms,
            aborted,
            failures,
            crashes,
            expires_at,
            // The item stands for the same work.
            id: _,
            stage: _,
            run: _,
            shared_with: _,
            root: _,
            name: _,
            files: _,
            meta: _,
            absent_columns: _,
            key: _,
            priority: _,
            remember: _,
            origin: _,
            fingerprint: _,
            place: _,
            parts: _,
            partial: _,
            number: _,
            created_at: _,
            created_in: _,
            // The queue maintains these fields when it schedules, leases and routes the item.
            state: _,
            order: _,
            turn: _,
            counted: _,
            due_at: _,
            changed_at: _,
            epoch: _,
            worker: _,
            started_at: _,
            made_by: _,
            routed_in: _,
            partly_routed_in: _,
            // The published files stay on the disk until the next result replaces them.
            publication: _,
            published: _,
            // Users can still read why earlier attempts have failed.
            logs: _,
            attempts: _,
        } = self;

        outputs.clear();
        routed.clear();
        unrouted.clear();
        *wrote_nothing = false;
        *usage = None;
        *took_ms = 0;
        *aborted = false;
        *failures = 0;
        *crashes = 0;
        *expires_at = WallMs::ZERO;
    }

    /// Gives a new item the attempts and the result of an earlier one that had the same command and files.
    pub(crate) fn inherit(self, earlier: Self) -> Self {
        let Self {
            epoch,
            due_at,
            expires_at,
            failures,
            crashes,
            worker,
            created_at,
            started_at,
            took_ms,
            usage,
            made_by,
            outputs,
            publication,
            published,
            routed,
            wrote_nothing,
            logs,
            attempts,
            // The current pipeline and submission have defined the new item.
            id: _,
            stage: _,
            run: _,
            shared_with: _,
            root: _,
            name: _,
            files: _,
            meta: _,
            absent_columns: _,
            key: _,
            priority: _,
            remember: _,
            origin: _,
            fingerprint: _,
            place: _,
            parts: _,
            partial: _,
            number: _,
            created_in: _,
            // The index has the new item under these values, until the caller changes its state.
            state: _,
            order: _,
            turn: _,
            counted: _,
            changed_at: _,
            // A cancelled item has no result to inherit.
            aborted: _,
            // The caller passes the outputs on again.
            unrouted: _,
            routed_in: _,
            partly_routed_in: _,
        } = earlier;

        Self {
            epoch,
            due_at,
            expires_at,
            failures,
            crashes,
            worker,
            created_at,
            started_at,
            took_ms,
            usage,
            made_by,
            outputs,
            publication,
            published,
            routed,
            wrote_nothing,
            logs,
            attempts,
            ..self
        }
    }
}
