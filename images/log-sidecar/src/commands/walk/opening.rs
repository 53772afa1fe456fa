//! Fetches what the catalog does not have of a generation: its seal, and its omitted objects.

use std::collections::HashMap;

use tailing::archive::{self, GenerationKey, Object, Objects, Saved};
use tailing::store::Failure;

use crate::commands::catalog::{Catalog, Position, Totals};
use crate::commands::limits::Limits;
use crate::store::remote::Remote;

/// How many objects at the end of a generation without a seal are searched for a valid label.
const DAMAGED_OBJECTS_MAX: usize = 10_000;

/// A store, with what is known of its content.
pub(in crate::commands) struct Archive<'a> {
    store: &'a Remote,
    pub(in crate::commands) catalog: Catalog,
    pub(super) limits: Limits,
    /// The generations that need not be opened again.
    pub(super) kept: HashMap<Position, Box<Opened>>,
}

/// A generation whose seal or last label has been read.
#[derive(Clone)]
pub(in crate::commands) struct Opened {
    /// Has only the first and the last object.
    pub(in crate::commands) saved: Saved,
    /// Covers all objects but the damaged ones.
    pub(in crate::commands) totals: Totals,
}

/// All objects of one generation.
pub(super) enum Listing<'c> {
    Kept(&'c Catalog, Position),
    Repeated(Catalog),
}

// === impl Archive ===

impl<'a> Archive<'a> {
    pub(super) fn new(store: &'a Remote, catalog: Catalog) -> Self {
        Self {
            store,
            catalog,
            limits: Limits::new(),
            kept: HashMap::new(),
        }
    }

    /// Whether the seal and all keys of a generation are in memory.
    pub(in crate::commands) fn has_all_of(&self, position: Position) -> bool {
        self.kept.contains_key(&position) && self.catalog.totals(position).omitted == 0
    }

    /// Returns `None` if the generation has neither a valid seal nor a valid label.
    pub(super) async fn open(&self, position: Position) -> Result<Option<Opened>, Failure> {
        if let Some(opened) = self.kept.get(&position) {
            return Ok(Some(Opened::clone(opened)));
        }
        let totals = self.catalog.totals(position);
        let ends = self.catalog.ends(position);
        match archive::open(self.store, self.catalog.key(position), ends).await? {
            Some(saved) if saved.damaged.is_empty() => Ok(Some(Opened::new(saved, totals))),
            _ => Box::pin(self.open_damaged(position)).await,
        }
    }

    /// Opens a generation whose last valid label may be in any object.
    async fn open_damaged(&self, position: Position) -> Result<Option<Opened>, Failure> {
        let listing = self.list(position).await?;
        let skipped = listing.count().saturating_sub(DAMAGED_OBJECTS_MAX);
        let mut objects = listing.objects();
        let candidates = Objects {
            objects: objects
                .next()
                .into_iter()
                .chain(objects.skip(skipped))
                .collect(),
            ..self.catalog.ends(position)
        };
        let saved = archive::open(self.store, self.catalog.key(position), candidates).await?;
        Ok(saved.map(|saved| {
            let intact = listing
                .objects()
                .filter(|it| !saved.damaged.contains(&it.listed.key));
            let totals = intact
                .map(|it| Totals::of_object(it.listed.bytes, it.listed.stored_at))
                .sum();
            Opened::new(saved, totals)
        }))
    }

    /// Objects that were appended since the first listing are left out, because no decision has considered them.
    pub(super) async fn list(&self, position: Position) -> Result<Listing<'_>, Failure> {
        if self.catalog.totals(position).omitted == 0 {
            return Ok(Listing::Kept(&self.catalog, position));
        }
        let dir = self.catalog.key(position).dir;
        let last_start = self
            .catalog
            .ends(position)
            .objects
            .last()
            .map(|it| it.start);
        let is_wanted = |key: &GenerationKey, start| key.dir == dir && start <= last_start;
        let limits = Limits {
            packed_bytes: usize::MAX,
            ..self.limits
        };
        Ok(Listing::Repeated(
            Catalog::list(self.store, std::slice::from_ref(&dir), limits, is_wanted).await?,
        ))
    }
}

// === impl Opened ===

impl Opened {
    fn new(mut saved: Saved, totals: Totals) -> Self {
        if saved.objects.len() > 2 {
            saved.objects.drain(1..saved.objects.len() - 1);
            saved.objects.shrink_to_fit();
        }
        saved.omitted = (totals.objects - saved.objects.len()) as u64;
        Self { saved, totals }
    }
}

// === impl Listing ===

impl Listing<'_> {
    /// Returns `None` if the generation has been deleted.
    fn place(&self) -> Option<(&Catalog, Position)> {
        match self {
            Self::Kept(catalog, position) => Some((catalog, *position)),
            Self::Repeated(catalog) => Some((catalog, catalog.positions().next()?)),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.place()
            .map_or(0, |(catalog, position)| catalog.totals(position).objects)
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = Object> {
        self.place()
            .into_iter()
            .flat_map(|(catalog, position)| catalog.objects(position))
    }
}
