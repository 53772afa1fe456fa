//! Selects saved logs by the names in their keys: `--stream`, `--namespace`, `--pod` and `--container`.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, RandomState};

use anyhow::Result;
use jiff::Timestamp;
use management::ConfigError;
use management::progress::Meter;
use management::settings::Location;
use tailing::archive::GenerationKey;

use super::catalog::{Catalog, Position};
use super::limits::Limits;
use super::margins::earliest_upload;
use super::request::Request;
use super::streams::one_of_nearest;
use super::{StoreCommand, print_note, recent_dirs};
use crate::config::DateFrom;
use crate::config::args::OwnerArgs;
use crate::owner::{Owner, Templates, certain_names};
use crate::pattern::NamePattern;

/// The generations that the flags of a command select.
pub(super) struct Selection {
    pub(super) catalog: Catalog,
    pub(super) positions: Vec<Position>,
}

/// Knows to whom a generation belongs, and which owners are wanted.
pub(super) struct Owners<'a> {
    templates: Templates,
    filters: Vec<Filter<'a>>,
}

/// One of the flags, with its value.
struct Filter<'a> {
    kind: &'static str,
    pattern: &'a NamePattern,
}

impl StoreCommand<'_> {
    /// Lists the generations of the streams that `--stream` names, or of all streams.
    pub(super) async fn listed(&self) -> Result<Selection> {
        self.listed_in(&[self.config.store.root().to_owned()]).await
    }

    /// Like [`StoreCommand::listed_of`], but may leave out generations from before the window of a request.
    pub(super) async fn listed_for(
        &self,
        request: &Request<'_>,
        owners: &Owners<'_>,
    ) -> Result<Selection> {
        // With `date-from: lines`, a line without a timestamp stays with the line before it, however old that is.
        let may_skip = request.since > Timestamp::MIN
            && request.line_times().is_some()
            && self.config.date_from == DateFrom::Upload;
        if may_skip {
            let store = &self.config.store;
            let dirs = recent_dirs::since(
                &self.store,
                store.root(),
                &store.prefix,
                earliest_upload(request),
            )
            .await;
            let selection = self.listed_in(&dirs).await;
            match selection.and_then(|selection| self.of_owners(selection, owners)) {
                // A stream or pod that has only older logs is not misspelt.
                Err(error) if error.is::<ConfigError>() => {}
                result => return result,
            }
        }
        self.listed_of(owners).await
    }

    async fn listed_in(&self, dirs: &[String]) -> Result<Selection> {
        let meter = Meter::new("objects listed");
        let all_streams = RefCell::new(BTreeSet::new());
        let is_wanted = |key: &GenerationKey, _| {
            meter.step();
            if self.streams.is_empty() {
                return true;
            }
            all_streams.borrow_mut().insert(key.stream.clone());
            self.streams.contains(&key.stream)
        };
        let catalog = Catalog::list(&self.store, dirs, Limits::new(), is_wanted).await?;
        self.require_streams(&all_streams.into_inner())?;
        let positions = catalog.positions().collect();
        Ok(Selection { catalog, positions })
    }

    pub(super) fn owners<'a>(&self, args: &'a OwnerArgs) -> Result<Owners<'a>> {
        let streams = self.config.logs.iter().map(|logs| logs.stream_template());
        let templates = Templates::new(&self.config.store.prefix, streams);
        let filters = filters(args, &templates)?;
        Ok(Owners { templates, filters })
    }

    /// Finds the logs of the wanted owners by the list of the store, so no object of other logs is downloaded.
    pub(super) async fn listed_of(&self, owners: &Owners<'_>) -> Result<Selection> {
        self.of_owners(self.listed().await?, owners)
    }

    fn of_owners(&self, mut selection: Selection, owners: &Owners<'_>) -> Result<Selection> {
        if !owners.filters.is_empty() {
            report_foreign_prefixes(&selection, &owners.templates);
        }

        self.keep_owners(&mut selection, owners, |dir| owners.templates.owners(dir))?;
        Ok(selection)
    }

    /// Keeps the generations of the wanted owners. `owners_of` returns the possible owners of a directory.
    pub(super) fn keep_owners(
        &self,
        selection: &mut Selection,
        owners: &Owners<'_>,
        owners_of: impl Fn(&str) -> Vec<Owner>,
    ) -> Result<(), ConfigError> {
        let mut earlier_flags: Vec<_> = self
            .streams
            .iter()
            .map(|stream| format!("--stream {stream}"))
            .collect();
        for (index, filter) in owners.filters.iter().enumerate() {
            filter.apply(
                selection,
                |dir| owners.filtered(owners_of(dir), index),
                &earlier_flags,
            )?;
            earlier_flags.push(format!("--{} {}", filter.kind, filter.pattern));
        }
        Ok(())
    }
}

/// Reads the flags, and refuses those for which the prefixes in the store have no name.
fn filters<'a>(args: &'a OwnerArgs, templates: &Templates) -> Result<Vec<Filter<'a>>, ConfigError> {
    let flags = [
        ("namespace", &args.namespace),
        ("pod", &args.pod),
        ("container", &args.container),
    ];
    let mut filters = Vec::new();
    for (kind, pattern) in flags {
        let Some(pattern) = pattern else {
            continue;
        };
        if !templates.has(kind) {
            let message = format!(
                "logs cannot be selected by {kind}, because neither store.url nor a stream has {{{kind}}}; use \
                 the configuration with which the logs were saved, or select them with --stream"
            );
            let flag = Location::Flag(kind.to_owned());
            return Err(ConfigError::message(flag, message));
        }
        filters.push(Filter { kind, pattern });
    }
    Ok(filters)
}

/// Prints a note about logs that another `store.url` has saved. They may belong to the wanted pod.
fn report_foreign_prefixes(selection: &Selection, templates: &Templates) {
    let hasher = RandomState::new();
    let mut hashes = HashSet::new();
    let first = selection
        .positions
        .iter()
        .map(|position| selection.catalog.key(*position).dir)
        .filter(|dir| templates.owners(dir).is_empty())
        .map(|dir| {
            dir.trim_end_matches(|character| character != '/')
                .to_owned()
        })
        .filter(|stream_dir| hashes.insert(hasher.hash_one(stream_dir)))
        .min();
    if let Some(first) = first {
        let count = hashes.len();
        print_note(&format!(
            "skipping logs whose keys do not match store.url, such as {first} ({count} in all); to select \
             them, use the configuration with which they were saved"
        ));
    }
}

// === impl Owners ===

impl Owners<'_> {
    /// The owner of the selected generation in this directory.
    pub(super) fn of(&self, dir: &str) -> Owner {
        certain_names(&self.filtered(self.templates.owners(dir), self.filters.len()))
    }

    /// The possible owners that pass the first filters.
    fn filtered(&self, mut owners: Vec<Owner>, filter_count: usize) -> Vec<Owner> {
        owners.retain(|owner| {
            self.filters[..filter_count]
                .iter()
                .all(|it| it.matches(owner))
        });
        owners
    }
}

// === impl Filter ===

impl Filter<'_> {
    /// Removes the generations that do not match.
    ///
    /// # Errors
    /// No generation matches. The error lists the names that would match.
    fn apply(
        &self,
        selection: &mut Selection,
        candidates: impl Fn(&str) -> Vec<Owner>,
        earlier_flags: &[String],
    ) -> Result<(), ConfigError> {
        let mut other_names = BTreeSet::new();
        selection.positions.retain(|position| {
            let mut owners = candidates(&selection.catalog.key(*position).dir);
            let others = owners.extract_if(.., |owner| !self.matches(owner));
            other_names.extend(others.filter_map(|mut owner| owner.remove(self.kind)));
            !owners.is_empty()
        });
        if !selection.positions.is_empty() {
            return Ok(());
        }

        let Self { kind, pattern } = self;
        let mut message = format!("the store has no logs of a {kind} `{pattern}`");
        if !earlier_flags.is_empty() {
            message += &format!(" that match {}", earlier_flags.join(" "));
        }
        if !other_names.is_empty() {
            let expected = one_of_nearest(&pattern.to_string(), &other_names);
            message += &format!("; expected {expected}");
        }
        let flag = Location::Flag(self.kind.to_owned());
        Err(ConfigError::message(flag, message))
    }

    fn matches(&self, owner: &Owner) -> bool {
        let name = owner.get(self.kind);
        name.is_some_and(|name| self.pattern.matches(name))
    }
}
