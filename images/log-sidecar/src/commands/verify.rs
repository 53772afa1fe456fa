//! `verify`: checks that no saved object is missing or damaged.

mod against;

use std::collections::BTreeMap;
use std::io::Read;

use anyhow::{Context, Result};
use futures_util::TryStreamExt;
use management::progress::Progress;
use tailing::archive::Saved;
use tailing::digest::{Digest, Sha256};
use tailing::generation::{GenerationId, Phase};
use tailing::journal::JournalState;
use tailing::object::{Label, PIECE_BYTES};

use super::catalog::Totals;
use super::read::content;
use super::walk::{Need, Opened, Piece, Walk};
use super::{StoreCommand, print_note, read_journal};
use crate::config::args::VerifyArgs;

/// The totals that `verify` prints.
#[derive(Default)]
struct Findings {
    objects: usize,
    bytes: u64,
    /// Objects that are missing.
    holes: u64,
    /// Losses that log-sidecar recorded when they happened.
    gaps: usize,
    /// Damaged objects, and files that are not saved.
    bad: usize,
}

/// The digest and the end of the objects of a generation that were read so far.
struct Chain {
    digest: Digest,
    end: u64,
}

/// For each id in the journal, the directories in the store with their numbers of objects.
type StoredCounts = BTreeMap<GenerationId, Vec<(String, u32)>>;

impl StoreCommand<'_> {
    pub(super) async fn verify(&self, args: &VerifyArgs) -> Result<bool> {
        let dir = args.against.as_deref();
        if let Some(dir) = dir {
            // Reading the store may take long, so a misspelt directory is reported first.
            std::fs::read_dir(dir).with_context(|| {
                format!("cannot read the directory of --against {}", dir.display())
            })?;
        }

        // The journal is read before the store, which may get more objects meanwhile. Only the machine that
        // saves the logs has one.
        let journal = read_journal(self.config, self.streams).unwrap_or_default();
        let mut stored_counts: StoredCounts = journal
            .generations
            .values()
            .map(|it| (it.id, Vec::new()))
            .collect();
        let mut findings = Findings::default();
        let judge = |Opened { saved, totals }: &Opened| {
            if let Some(counts) = stored_counts.get_mut(&saved.seal.origin.generation) {
                counts.push((saved.dir.clone(), saved.seal.objects));
            }
            findings.count(saved, totals);
            let is_wanted = args.deep
                || dir.is_some()
                || saved.seal.origin.repairs.is_some()
                || !Findings::default().check(saved, totals).is_empty();
            Some(if is_wanted {
                Need::Wanted
            } else {
                Need::Outside
            })
        };
        let mut walk = Walk::open(&self.store, self.listed().await?, None, judge).await?;
        walk.keep_wanted_and_unrepaired();
        for prefix in &walk.unreadable_dirs {
            findings.report_bad(&format!(
                "{prefix}: these logs cannot be checked: their last object is damaged"
            ));
        }

        if !journal.is_of_another(&self.config.store.id()) {
            findings.check_against_journal(&journal, &stored_counts);
        }

        let mut progress = Progress::new("objects checked", findings.objects);
        progress.step(findings.objects.saturating_sub(walk.object_count()));
        let mut chain = None;
        let has_vanished = walk
            .for_each_batch(async |batch| {
                for piece in batch.iter().flat_map(|section| &section.pieces) {
                    if piece.is_first() {
                        for note in findings.check(&piece.saved, &piece.totals) {
                            print_note(&note);
                        }
                        chain = args.deep.then(|| Chain {
                            digest: Digest::default(),
                            end: piece.saved.seal.start,
                        });
                    }
                    if let Some(earlier) = chain.take() {
                        chain = self.deep(piece, earlier, &mut findings).await?;
                    }
                    progress.step(piece.saved.objects.len());
                }
                Ok(())
            })
            .await?;
        findings.bad += usize::from(has_vanished);
        if let Some(dir) = dir {
            walk.group_by_file();
            for note in self.unsaved_files(dir, &walk).await? {
                findings.report_bad(&note);
            }
        }

        let counts = [
            ("objects", findings.objects as u64),
            ("bytes", findings.bytes),
            ("holes", findings.holes),
            ("gaps", findings.gaps as u64),
            ("bad", findings.bad as u64),
        ];
        self.print_totals("verify", &counts)?;
        Ok(findings.holes > 0 || findings.bad > 0)
    }

    /// Reads objects, and compares the whole generation with the chain of digests in its last object. Returns `None`
    /// after a damaged object.
    async fn deep(
        &self,
        piece: &Piece,
        earlier: Chain,
        findings: &mut Findings,
    ) -> Result<Option<Chain>> {
        let saved = &piece.saved;
        let mut downloads = self.download(saved.objects.iter());
        let Chain {
            digest: mut chain,
            mut end,
        } = earlier;
        while let Some((object, compressed)) = downloads.try_next().await? {
            let key = &object.listed.key;
            let compressed = compressed.unwrap_or_default();
            let label = Label::parse(&compressed);
            let sha256 = content(object, &compressed).and_then(digest).ok();
            let is_intact = |(label, sha256): &(Label, Digest)| {
                label.sha256 == *sha256 && label.origin == saved.seal.origin && label.is_at(key)
            };
            let Some((label, sha256)) = label.zip(sha256).filter(is_intact) else {
                findings.report_bad(&format!("{key}: damaged"));
                return Ok(None);
            };
            if label.start != end {
                print_note(&format!(
                    "{key}: bytes {end} to {} of the log are missing before this object",
                    label.start
                ));
            }
            chain = chain.chained(sha256, label.start, label.end);
            end = label.end;
        }

        // Missing objects are counted elsewhere, and would change the chain.
        let has_all_objects =
            piece.is_last() && piece.totals.objects as u64 == u64::from(saved.seal.objects);
        if has_all_objects && (chain, end) != (saved.seal.chain, saved.seal.end) {
            findings.report_bad(&format!(
                "{}: some objects differ from what log-sidecar uploaded",
                saved.dir
            ));
        }
        Ok(Some(Chain { digest: chain, end }))
    }
}

impl Findings {
    /// Reports and counts something that is damaged or not saved.
    fn report_bad(&mut self, note: &str) {
        print_note(note);
        self.bad += 1;
    }

    /// Reports generations that have fewer objects in the store than the journal records. Sealed generations are
    /// skipped, because they may have been deleted on purpose.
    fn check_against_journal(&mut self, journal: &JournalState, stored_counts: &StoredCounts) {
        for generation in journal
            .generations
            .values()
            .filter(|it| it.phase == Phase::Open)
        {
            let prefix = generation.dir();
            let saved_count = stored_counts[&generation.id]
                .iter()
                .find(|(saved_prefix, _)| saved_prefix.ends_with(&prefix))
                .map_or(0, |(_, count)| *count);
            let missing = generation.objects.saturating_sub(saved_count);
            if missing > 0 {
                print_note(&format!(
                    "{prefix}: the last {missing} objects are missing in the store"
                ));
                self.holes += u64::from(missing);
            }
        }
    }

    fn count(&mut self, saved: &Saved, totals: &Totals) {
        self.objects += totals.objects;
        self.bytes += saved
            .parts()
            .map(|(object, end)| end - object.start.min(end))
            .sum::<u64>();
    }

    /// Compares the number and size of the listed objects with the totals in the seal or the last object.
    /// Returns the notes about the generation.
    fn check(&mut self, saved: &Saved, totals: &Totals) -> Vec<String> {
        let seal = &saved.seal;
        let prefix = &saved.dir;
        let mut notes = Vec::new();
        self.gaps += seal.gaps.len();
        for key in &saved.damaged {
            self.bad += 1;
            notes.push(format!("{key}: damaged"));
        }
        for gap in &seal.gaps {
            notes.push(format!(
                "{prefix}: {} bytes were lost before they could be saved: {}",
                gap.bytes,
                gap.cause.as_str()
            ));
        }

        let missing = saved.missing();
        self.holes += missing;
        if saved.objects.is_empty() && seal.objects > 0 {
            notes.push(format!(
                "{prefix}: all objects are missing; a lifecycle rule may have deleted them"
            ));
        } else if missing > 0 {
            notes.push(format!(
                "{prefix}: {missing} of {} objects are missing in the store",
                seal.objects
            ));
        } else if totals.bytes != seal.stored || totals.objects as u64 > u64::from(seal.objects) {
            self.bad += 1;
            notes.push(format!(
                "{prefix}: the number or size of the objects is not what log-sidecar saved"
            ));
        }
        notes
    }
}

fn digest(mut content: impl Read) -> Result<Digest> {
    let mut hash = Sha256::default();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match content.read(&mut piece)? {
            0 => return Ok(hash.finish()),
            length => hash.update(&piece[..length]),
        }
    }
}
