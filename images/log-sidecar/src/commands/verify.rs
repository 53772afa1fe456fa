//! `verify`: checks that no saved object is missing or damaged.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::read::{content, objects};
use super::{StoreCommand, print_note, read_journal};
use management::Progress;
use tailing::archive::{Object, REQUESTS, Saved, by_file};
use tailing::digest::{Digest, Sha256};
use tailing::disk::{File as _, Source};
use tailing::generation::{Generation, Phase};
use tailing::journal::JournalState;
use tailing::object::{Encoder, Label, PIECE_BYTES};
use tailing::recovery::same_content;
use tailing::store::Reader as _;

use crate::config::args::VerifyArgs;
use crate::disk::local::LocalFile;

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
        let (saved, unreadable_prefixes) = self.saved().await?;
        let mut findings = Findings::default();
        for prefix in &unreadable_prefixes {
            findings.report_bad(&format!(
                "{prefix}: these logs cannot be checked: their last object is damaged"
            ));
        }

        let total = saved.iter().map(|saved| saved.objects.len()).sum();
        let mut progress = Progress::new("objects checked", total);
        if !journal.is_of_another(&self.config.store.id()) {
            findings.check_against_journal(&journal, &saved);
        }

        for saved in &saved {
            findings.check_totals(saved);
            if args.deep {
                self.deep(saved, &mut findings).await?;
            }
            progress.step(saved.objects.len());
        }
        if let Some(dir) = dir {
            self.against(dir, &saved, &mut findings).await?;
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

    /// Reads all objects of a generation, and compares them with the chain of digests in its last object.
    async fn deep(&self, saved: &Saved, findings: &mut Findings) -> Result<()> {
        let mut downloads = self.download(saved.objects.iter());
        let mut chain = Digest::default();
        let mut end = saved.seal.start;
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
                return Ok(());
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
        let has_all_objects = saved.objects.len() as u64 == u64::from(saved.seal.objects);
        if has_all_objects && (chain, end) != (saved.seal.chain, saved.seal.end) {
            findings.report_bad(&format!(
                "{}: some objects differ from what log-sidecar uploaded",
                saved.dir
            ));
        }
        Ok(())
    }

    /// Checks that the content of each file in a directory is saved, under any name.
    async fn against(&self, dir: &Path, saved: &[Saved], findings: &mut Findings) -> Result<()> {
        let label = |object: Object| async move {
            let listed = object.listed;
            self.store.label(&listed.key, listed.bytes).await
        };
        // Each file that is saved from its first byte, with its objects and its size.
        let mut archived: Vec<(Vec<Object>, u64)> = Vec::new();
        for generations in by_file(saved) {
            let objects: Vec<Object> = objects(&generations).cloned().collect();
            let end = generations.last().map_or(0, |saved| saved.seal.end);
            if objects.first().is_some_and(|first| first.start == 0) {
                archived.push((objects, end));
            }
        }
        let first_objects = archived
            .iter()
            .filter_map(|(objects, _)| objects.first().cloned());
        let first_labels = stream::iter(first_objects).map(label).buffered(REQUESTS);
        let first_labels: Vec<_> = first_labels.try_collect().await?;
        let config = self.config;
        let mut encoder = Encoder::new(&config.redaction, config.policy.raw, &|_| ());
        for path in files(dir)? {
            let file = match LocalFile::open(&path) {
                Ok(file) => file,
                Err(error) => {
                    findings.report_bad(&format!("{}: {error}", path.display()));
                    continue;
                }
            };
            let with_hole = file.with_hole(&path);
            let mut is_saved = false;
            for view in [file].into_iter().chain(with_hole) {
                let file = Source::File(view.into());
                let mut digests = BTreeMap::new();
                let mut file_matches = |label: &Option<Label>| {
                    let Some(label) = label else { return false };
                    let digest = digests.entry((label.start, label.end));
                    *digest.or_insert_with(|| encoder.digest(&file, label)) == Some(label.sha256)
                };
                for (first, (objects, end)) in first_labels.iter().zip(&archived) {
                    if is_saved || !file_matches(first) {
                        continue;
                    }
                    let labels = stream::iter(objects.clone()).map(label).buffered(REQUESTS);
                    let labels: Vec<_> = labels.try_collect().await?;
                    // A file may have grown since.
                    is_saved = labels.iter().all(&mut file_matches) && file.stat()?.size <= *end;
                }
                is_saved = is_saved || self.has_lines(&mut encoder, &file, &archived).await?;
            }
            if !is_saved {
                findings.report_bad(&format!(
                    "{}: this file is not in the store, or not all of it",
                    path.display()
                ));
            }
        }
        Ok(())
    }

    /// Whether all lines of a file are saved. Also works if other `redact` rules made the objects, so that
    /// their digests cannot be compared with the file.
    async fn has_lines(
        &self,
        encoder: &mut Encoder<'_>,
        file: &Source<LocalFile>,
        archived: &[(Vec<Object>, u64)],
    ) -> Result<bool> {
        'logs: for (objects, end) in archived {
            if file.stat()?.size > *end {
                continue;
            }
            for Object { listed, .. } in objects {
                let Some(label) = self.store.label(&listed.key, listed.bytes).await? else {
                    continue 'logs;
                };
                let same = same_content(&self.store, encoder, file, (listed, &label), None).await?;
                if same.is_none() {
                    continue 'logs;
                }
            }
            return Ok(true);
        }
        Ok(false)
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
    fn check_against_journal(&mut self, journal: &JournalState, saved: &[Saved]) {
        let is_open =
            |generation: &&Generation| generation.phase == Phase::Open && generation.objects > 0;
        let objects: BTreeMap<_, _> = saved
            .iter()
            .map(|generation| (generation.dir.clone(), generation.seal.objects))
            .collect();
        for generation in journal.generations.values().filter(is_open) {
            let prefix = generation.dir();
            let saved_count = objects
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

    /// Compares the number and size of the listed objects with the totals in the seal or the last object.
    fn check_totals(&mut self, saved: &Saved) {
        let seal = &saved.seal;
        let prefix = &saved.dir;
        let listed_count = saved.objects.len() as u64;
        let bytes: u64 = saved.objects.iter().map(|object| object.listed.bytes).sum();
        self.objects += saved.objects.len();
        self.bytes += saved
            .parts()
            .map(|(object, end)| end - object.start.min(end))
            .sum::<u64>();
        self.gaps += seal.gaps.len();
        for key in &saved.damaged {
            self.report_bad(&format!("{key}: damaged"));
        }
        for gap in &seal.gaps {
            print_note(&format!(
                "{prefix}: {} bytes were lost before they could be saved: {}",
                gap.bytes,
                gap.cause.as_str()
            ));
        }

        let missing = saved.missing();
        self.holes += missing;
        if saved.objects.is_empty() && seal.objects > 0 {
            print_note(&format!(
                "{prefix}: all objects are missing; a lifecycle rule may have deleted them"
            ));
        } else if missing > 0 {
            print_note(&format!(
                "{prefix}: {missing} of {} objects are missing in the store",
                seal.objects
            ));
        } else if bytes != seal.stored || listed_count > u64::from(seal.objects) {
            self.report_bad(&format!(
                "{prefix}: the number or size of the objects is not what log-sidecar saved"
            ));
        }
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

/// All files below a directory.
fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let entries = std::fs::read_dir(dir)
        .with_context(|| format!("cannot list the files in {}", dir.display()))?;
    for entry in entries {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() && !entry.file_name().as_encoded_bytes().starts_with(b".") => {
                files.extend(self::files(&entry.path())?);
            }
            kind if kind.is_file() && entry.metadata()?.len() > 0 => files.push(entry.path()),
            _ => {}
        }
    }
    Ok(files)
}
