//! Compares a file with all that is saved of a log. The chained digest of a generation covers all its objects, so one
//! label or seal is usually enough.

use futures_util::{StreamExt, stream};

use super::catalog::Catalog;
use super::content::{end_within, same_content};
use super::template::Hour;
use crate::archive::{self, GenerationKey, Object, Objects, REQUESTS, Saved};
use crate::digest::Digest;
use crate::disk::{File, FileReader, Source};
use crate::fingerprint::Fingerprint;
use crate::generation::Origin;
use crate::object::{Encoder, Label};
use crate::store::{Failure, Reader};

/// Compares one file with generations in the store.
pub(super) struct Comparison<'a, 'e, R, F> {
    pub(super) store: &'a R,
    pub(super) catalog: &'a mut Catalog,
    pub(super) encoder: &'a mut Encoder<'e>,
    pub(super) file: &'a Source<F>,
    /// Whether the file may be a copy that lacks the last saved lines.
    pub(super) may_end_early: bool,
}

/// How much of a file equals a saved generation.
pub(super) struct Common {
    pub(super) saved: Saved,
    /// The generations before this one in the same file.
    pub(super) predecessors: Vec<GenerationKey>,
    /// End offset of the last object whose content is also in the file.
    pub(super) end: u64,
    /// Fingerprint of the file's content before `end`. `None` if the first objects are gone.
    pub(super) content: Option<Fingerprint>,
}

/// The part of a file that one generation has.
struct Span {
    key: GenerationKey,
    origin: Origin,
    start: u64,
    /// The offset of each object.
    starts: Vec<u64>,
    end: u64,
    chain: Digest,
}

impl<R: Reader, F: File> Comparison<'_, '_, R, F> {
    /// Compares the file with a generation whose label `is_related` accepts, and with its predecessors in the
    /// directories from `since` on.
    pub(super) async fn run(
        &mut self,
        key: &GenerationKey,
        since: Hour,
        is_related: &dyn Fn(&Label) -> bool,
    ) -> Result<Option<Common>, Failure> {
        let listing = self.list(key).await?;
        let Some((label, end)) = self.last_common(&listing.objects, is_related).await? else {
            return Ok(None);
        };
        // An object that the file has only in part is compared already.
        let whole_end = if end < label.end { label.start } else { end };
        let mut spans = vec![Span {
            key: key.clone(),
            origin: label.origin.clone(),
            start: listing.objects.first().map_or(0, |first| first.start),
            starts: starts_before(&listing.objects, whole_end),
            end: whole_end,
            chain: label.chain,
        }];
        while let Some(earliest) = spans.last()
            && let Some(predecessor) = self.predecessor(earliest, since).await?
        {
            spans.push(predecessor);
        }

        let mut content = Some(Fingerprint::default());
        for span in spans.iter().rev() {
            if !self.has_chain(span, &label, &mut content)
                && !self.has_objects(span, &mut content).await?
            {
                return Ok(None);
            }
        }
        if end > whole_end && content.is_some() {
            let reader = FileReader {
                file: self.file,
                at: 0,
            };
            content = Fingerprint::read(reader, end).ok().flatten();
        }
        let saved = self.open(key, listing).await?;
        Ok(saved.map(|saved| Common {
            saved,
            predecessors: spans.into_iter().skip(1).map(|span| span.key).collect(),
            end,
            content,
        }))
    }

    async fn list(&self, key: &GenerationKey) -> Result<Objects, Failure> {
        let mut listed = archive::list(self.store, &key.dir).await?;
        Ok(listed.remove(key).unwrap_or_default())
    }

    /// Reads how a generation ends. Without times of birth, the seal may be that of an empty log of another machine.
    async fn open(&self, key: &GenerationKey, listing: Objects) -> Result<Option<Saved>, Failure> {
        match archive::open(self.store, key.clone(), listing).await? {
            Some(Saved { seal, objects, .. }) if seal.objects == 0 => {
                let listing = Objects {
                    objects,
                    seal_keys: Vec::new(),
                };
                let saved = archive::open(self.store, key.clone(), listing).await?;
                Ok(saved.map(|saved| Saved {
                    sealed: true,
                    ..saved
                }))
            }
            saved => Ok(saved),
        }
    }

    /// The label of the last object, if the file has its lines, and the end of the common lines. A copy may end earlier.
    async fn last_common(
        &mut self,
        objects: &[Object],
        is_related: &dyn Fn(&Label) -> bool,
    ) -> Result<Option<(Label, u64)>, Failure> {
        for (skipped, Object { listed, .. }) in objects.iter().rev().take(2).enumerate() {
            let label = self.store.label(&listed.key, listed.bytes).await?;
            let Some(label) = label.filter(is_related) else {
                continue;
            };
            let content = same_content(self.store, self.encoder, self.file, (listed, &label), None);
            if content.await?.is_some() {
                let has_other_lines = skipped > 0 && self.has_bytes_after(label.end);
                let end = label.end;
                return Ok((!has_other_lines).then_some((label, end)));
            }
            if self.may_end_early
                && let Some(end) = end_within(self.store, self.file, (listed, &label)).await?
            {
                let is_related = is_related(&Label {
                    end,
                    ..label.clone()
                });
                return Ok(is_related.then_some((label, end)));
            }
        }
        Ok(None)
    }

    fn has_bytes_after(&self, end: u64) -> bool {
        match self.file.stat() {
            Ok(stat) if !stat.unclear => stat.size > end,
            _ => self
                .file
                .read_at(&mut [0], end)
                .is_ok_and(|length| length > 0),
        }
    }

    /// Finds the generation that had the same file before this one.
    async fn predecessor(&mut self, span: &Span, since: Hour) -> Result<Option<Span>, Failure> {
        let (Some(id), start @ 1..) = (span.origin.follows, span.start) else {
            return Ok(None);
        };
        let keys = loop {
            let keys: Vec<_> = self
                .catalog
                .of_file((id.file, id.born_at))
                .filter(|key| key.id == id)
                .cloned()
                .collect();
            if !keys.is_empty() || !self.catalog.list_next(self.store, since).await? {
                break keys;
            }
        };

        // Another log may have the same id in the directory of another day.
        let is_ambiguous = keys.len() > 1;
        for key in keys.into_iter().rev() {
            let listing = self.list(&key).await?;
            let starts = starts_before(&listing.objects, start);
            if let Some(&first_start) = starts.first()
                && let Some(Saved { seal, .. }) = self.open(&key, listing).await?
                && (!is_ambiguous || seal.origin.sequence == span.origin.sequence)
            {
                return Ok(Some(Span {
                    key,
                    origin: seal.origin,
                    start: first_start,
                    starts,
                    end: seal.end.min(start),
                    chain: seal.chain,
                }));
            }
        }
        Ok(None)
    }

    /// Whether the file gives the chained digest of a generation, if it is redacted like the object with the label
    /// `model`. If so, extends `content`.
    fn has_chain(&mut self, span: &Span, model: &Label, content: &mut Option<Fingerprint>) -> bool {
        let mut label = model.clone();
        let mut chain = Digest::default();
        let mut extended = content.clone();
        let ends = span.starts.iter().skip(1).chain([&span.end]);
        for (&start, &end) in span.starts.iter().zip(ends) {
            label.start = start;
            label.end = end;
            let Some(lines) = self.encoder.like(self.file, &label, extended) else {
                return false;
            };
            chain = chain.chained(lines.sha256, start, end);
            extended = lines.original;
        }
        if chain == span.chain {
            *content = extended;
        }
        chain == span.chain
    }

    /// Compares object by object, and extends `content`. This works after objects have expired or `redact` has changed.
    async fn has_objects(
        &mut self,
        span: &Span,
        content: &mut Option<Fingerprint>,
    ) -> Result<bool, Failure> {
        let store = self.store;
        let mut objects = self.list(&span.key).await?.objects;
        objects.retain(|object| object.start < span.end);
        let labels = stream::iter(&objects).map(|it| store.label(&it.listed.key, it.listed.bytes));
        let mut labels = stream::iter(&objects).zip(labels.buffered(REQUESTS));
        while let Some((object, label)) = labels.next().await {
            let before = content.take();
            let Some(label) = label? else { continue };
            match same_content(
                store,
                self.encoder,
                self.file,
                (&object.listed, &label),
                before,
            )
            .await?
            {
                Some(lines) => *content = lines.original,
                None => return Ok(false),
            }
        }
        Ok(true)
    }
}

fn starts_before(objects: &[Object], end: u64) -> Vec<u64> {
    objects
        .iter()
        .map(|object| object.start)
        .filter(|start| *start < end)
        .collect()
}
