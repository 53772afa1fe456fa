//! `prune`: deletes the generations whose last upload is older than a given time.

mod own_logs;
mod scope;

use std::collections::BTreeSet;
use std::io::{self, Write};

use anyhow::Result;
use management::progress::Progress;
use serde_json::json;
use tailing::archive::Saved;

use super::read::timestamp;
use super::walk::{Need, Opened, Piece, Walk};
use super::{StoreCommand, print_note};
use crate::clock::wall_time;
use crate::config::args::PruneArgs;

impl StoreCommand<'_> {
    pub(super) async fn prune(&self, args: &PruneArgs) -> Result<bool> {
        let now = wall_time();
        let cut_off = now - args.keep;
        let action = if args.dry_run {
            "dry run: listing"
        } else {
            "deleting"
        };
        print_note(&format!(
            "{action} logs whose last upload was before {:.0}",
            timestamp(cut_off)
        ));

        let selection = if args.include_foreign {
            self.listed_of(&self.owners(&args.owner)?).await?
        } else {
            if !args.all_streams {
                self.require_named_streams()?;
            }
            self.own_logs(&args.owner).await?
        };
        // A log without a seal may still grow, unless no process has sealed it for a long time.
        let dead_after = 2 * self.config.policy.idle;
        let judge = |opened: &Opened| {
            let last_upload = opened.totals.last_upload;
            let has_ended = opened.saved.sealed || now.since(last_upload) > dead_after;
            (last_upload < cut_off && has_ended).then_some(Need::Wanted)
        };
        let walk = Walk::open(&self.store, selection, None, judge).await?;

        let mut progress = Progress::new("generations deleted", walk.entries.len());
        let mut generations = 0;
        let mut objects = 0;
        let mut streams = BTreeSet::new();
        let verb = if args.dry_run {
            "would delete"
        } else {
            "deleting"
        };
        walk.for_each_batch(async |batch| {
            let pieces: Vec<&Piece> = batch.iter().flat_map(|section| &section.pieces).collect();
            let earlier_generations = generations;
            for piece in &pieces {
                let stream = &piece.saved.seal.origin.stream;
                if streams.insert(stream.clone()) {
                    print_note(&format!("{verb} old logs of the stream {stream:?}"));
                }
                if args.dry_run && piece.is_last() {
                    self.print_expired(&piece.saved)?;
                }
                objects += piece.saved.objects.len() as u64;
                generations += u64::from(piece.is_last());
            }
            if !args.dry_run {
                self.delete(&pieces).await?;
                progress.step((generations - earlier_generations) as usize);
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

    async fn delete(&self, pieces: &[&Piece]) -> Result<()> {
        let objects = pieces.iter().flat_map(|piece| &piece.saved.objects);
        let keys: Vec<&str> = objects.map(|object| object.listed.key.as_str()).collect();
        self.store.delete_all(&keys).await?;

        // Seals are deleted last. If the command is interrupted, a seal still shows how many objects are missing.
        let ended = pieces.iter().filter(|piece| piece.is_last());
        let seals: Vec<&str> = ended
            .flat_map(|piece| &piece.saved.seal_keys)
            .map(String::as_str)
            .collect();
        Ok(self.store.delete_all(&seals).await?)
    }

    fn print_expired(&self, saved: &Saved) -> io::Result<()> {
        let prefix = format!("{}/", saved.dir);
        let origin = &saved.seal.origin;
        let line = if self.json {
            json!({"prefix": prefix, "stream": origin.stream, "file": origin.name}).to_string()
        } else {
            format!("would delete {prefix} ({})", origin.name)
        };
        writeln!(io::stdout(), "{line}")
    }
}
