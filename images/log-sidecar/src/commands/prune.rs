//! `prune`: deletes the generations that have not grown for a given time.

use std::time::Duration;

use anyhow::Result;
use futures_util::{StreamExt, TryStreamExt, stream};
use management::Progress;
use tailing::archive::REQUESTS;

use super::StoreCommand;
use super::walk::{Need, Opened, Walk};
use crate::clock::wall_time;

impl StoreCommand<'_> {
    pub(super) async fn prune(&self, keep: Duration) -> Result<bool> {
        // A log without a seal may still grow, unless no process has sealed it for a long time.
        let dead_after = 2 * self.config.policy.idle;
        let judge = |opened: &Opened| {
            let age = wall_time().since(opened.totals.last_upload);
            let is_expired = age > keep && (opened.saved.sealed || age > dead_after);
            is_expired.then_some(Need::Wanted)
        };
        let walk = Walk::open(&self.store, self.listed().await?, None, judge).await?;

        let mut progress = Progress::new("generations deleted", walk.entries.len());
        let mut generations = 0;
        let mut objects = 0;
        walk.for_each_batch(async |batch| {
            for piece in batch.iter().flat_map(|section| &section.pieces) {
                let deletions =
                    stream::iter(&piece.saved.objects).map(|it| self.store.delete(&it.listed.key));
                deletions
                    .buffer_unordered(REQUESTS)
                    .try_collect::<()>()
                    .await?;
                objects += piece.saved.objects.len() as u64;
                // The seal is deleted last. If the command is interrupted, the seal still shows how many objects
                // are missing.
                if piece.is_last() {
                    for key in &piece.saved.seal_keys {
                        self.store.delete(key).await?;
                    }
                    generations += 1;
                    progress.step(1);
                }
            }
            Ok(())
        })
        .await?;

        self.print_totals(
            "prune",
            &[("generations", generations), ("objects", objects)],
        )?;
        Ok(false)
    }
}
