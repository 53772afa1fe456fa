//! `--namespace`, `--pod` and `--container` of `cat` and `ls`: select saved logs by the names in their prefixes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::Result;
use management::ConfigError;
use management::settings::Location;
use tailing::archive::Saved;

use super::listing::stream_dir;
use super::request::Request;
use super::streams::one_of_nearest;
use super::{StoreCommand, print_note};
use crate::config::args::OwnerArgs;
use crate::owner::{Owner, Templates, certain_names};
use crate::pattern::NamePattern;

/// The possible owners of the generations in each directory.
type Candidates = BTreeMap<String, Vec<Owner>>;

/// The saved logs that the flags of a command select.
pub(super) struct Selection {
    pub(super) saved: Vec<Saved>,
    /// Prefixes of selected generations without a readable object.
    pub(super) unreadable_prefixes: Vec<String>,
    /// The owner of each selected generation, by its prefix.
    pub(super) owners: HashMap<String, Owner>,
}

/// One of the flags, with its value.
struct Filter<'a> {
    kind: &'static str,
    pattern: &'a NamePattern,
}

impl StoreCommand<'_> {
    /// Finds the selected logs by the list of the store, so no object of other logs is downloaded.
    pub(super) async fn selection(
        &self,
        args: &OwnerArgs,
        request: Option<&Request<'_>>,
    ) -> Result<Selection> {
        let streams = self.config.logs.iter().map(|logs| logs.stream_template());
        let templates = Templates::new(&self.config.store.prefix, streams);
        let filters = filters(args, &templates)?;
        let mut listed = self.listed(request).await?;

        let mut candidates = Candidates::new();
        for prefix in &listed.stream_dirs {
            candidates.insert(prefix.clone(), templates.owners(prefix));
        }
        if !filters.is_empty() {
            report_foreign_prefixes(&candidates);
        }
        let mut earlier_flags: Vec<String> = Vec::new();
        earlier_flags.extend(
            self.streams
                .iter()
                .map(|stream| format!("--stream {stream}")),
        );
        for filter in filters {
            filter.apply(&mut candidates, &earlier_flags)?;
            earlier_flags.push(format!("--{} {}", filter.kind, filter.pattern));
        }

        listed
            .generations
            .retain(|key, _| candidates.contains_key(stream_dir(&key.dir)));
        let (saved, unreadable_prefixes) = self.open(listed, request).await?;
        let owners = saved
            .iter()
            .map(|it| {
                (
                    it.dir.clone(),
                    certain_names(&candidates[stream_dir(&it.dir)]),
                )
            })
            .collect();
        Ok(Selection {
            saved,
            unreadable_prefixes,
            owners,
        })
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
fn report_foreign_prefixes(candidates: &Candidates) {
    let mut foreign = candidates.iter().filter(|(_, owners)| owners.is_empty());
    if let Some((first, _)) = foreign.next() {
        let count = 1 + foreign.count();
        print_note(&format!(
            "skipping logs whose keys do not match store.url, such as {first} ({count} in all); to select \
             them, use the configuration with which they were saved"
        ));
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
        candidates: &mut Candidates,
        earlier_flags: &[String],
    ) -> Result<(), ConfigError> {
        let mut other_names = BTreeSet::new();
        for owners in candidates.values_mut() {
            let others = owners.extract_if(.., |owner| !self.matches(owner));
            other_names.extend(others.filter_map(|mut owner| owner.remove(self.kind)));
        }
        candidates.retain(|_, owners| !owners.is_empty());
        if !candidates.is_empty() {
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
