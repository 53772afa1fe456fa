//! The store as recovery reads it, with old objects that cannot be read.

use bytes::Bytes;
use timestamps::WallMs;

use super::{SimStore, State, World};
use crate::object::Label;
use crate::store::{Failure, Listed, Reader};

impl World {
    /// Makes two thirds of the present objects unreadable, as a lifecycle rule does, and lets days pass.
    pub(in crate::simulation) fn age_archive(&self, days: u64) {
        let state = &mut *self.state();
        let keys = state.objects.keys().filter(|_| !state.rng.one_in(3));
        state.unreadable = keys.cloned().collect();
        state.now_ms += days * 86_400_000;
    }

    /// Deletes the journal, forgets the counted duplicates, and makes all objects readable.
    pub(in crate::simulation) fn start_over(&self) {
        let mut state = self.state();
        state.unreadable.clear();
        state.record.counted_duplicates.clear();
        state.synced_journal.clear();
        state.unsynced_journal.clear();
    }
}

impl State {
    pub(super) fn read_object(&self, key: &str) -> Result<Option<&Bytes>, Failure> {
        if self.unreadable.contains(key) {
            let reason = "InvalidObjectState".to_owned();
            return Err(Failure::Unreadable { reason });
        }
        Ok(self.objects.get(key))
    }
}

impl Reader for SimStore {
    async fn list_some(
        &self,
        dir: &str,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Vec<Listed>, Failure> {
        let mut state = self.0.state();
        if !state.is_calm && state.faults.one_in(200) {
            return Err(Failure::unavailable("refused"));
        }
        let prefix = format!("{dir}/");
        let listed = state
            .objects
            .iter()
            .filter(|(key, _)| (dir.is_empty() || key.starts_with(&prefix)) && is_wanted(key))
            .map(|(key, object)| Listed {
                key: key.clone(),
                bytes: object.len() as u64,
                stored_at: WallMs::ZERO,
            });
        Ok(listed.collect())
    }

    async fn list_first(&self, dir: &str, count: usize) -> Result<Vec<Listed>, Failure> {
        Ok(self.list(dir).await?.into_iter().take(count).collect())
    }

    async fn list_dirs(&self, dir: &str) -> Result<Vec<String>, Failure> {
        let objects = self.list(dir).await?;
        let mut names: Vec<_> = objects
            .iter()
            .map(|it| it.key[dir.len()..].trim_start_matches('/'))
            .filter_map(|key| Some(key.split_once('/')?.0.to_owned()))
            .collect();
        names.dedup();
        Ok(names)
    }

    async fn read(&self, key: &str) -> Result<Option<Bytes>, Failure> {
        Ok(self.0.state().read_object(key)?.cloned())
    }

    async fn label(&self, key: &str, _: u64) -> Result<Option<Label>, Failure> {
        Ok(self
            .read(key)
            .await?
            .and_then(|object| Label::parse(&object)))
    }
}
