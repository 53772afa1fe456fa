//! Decides whether a configuration could have written a saved log.
//!
//! The key must match all of `store.url` and one of the streams. Pods, hosts, dates and names from the path of a log
//! may have any value. A namespace that comes from the environment may not, because the same configuration file is
//! often deployed to several namespaces.

use std::collections::BTreeSet;

use tailing::archive::GenerationKey;
use tailing::generation::{PLACE_NAMES, escaped, is_escaped};
use tailing::key_template::KeyTemplate;

use crate::config::{Config, Logs, PROCESS_NAMES, names};
use crate::owner::{Owner, possible_owners};
use crate::pattern::NamePattern;

const NAMESPACE: &str = "namespace";
/// A placeholder that matches the name of every stream.
const ANY_STREAM: &str = "{}";

/// The logs that `prune` may delete.
pub(super) struct Scope<'a> {
    /// One place for each entry of `logs`.
    places: Vec<Place>,
    /// The same places, with any stream.
    prefixes: Vec<Place>,
    namespace: Namespace<'a>,
}

/// The namespace whose logs are deleted.
pub(super) enum Namespace<'a> {
    /// The value of `--namespace`, which also selects among the namespaces in the paths of logs.
    Flag(&'a NamePattern),
    /// The value of `POD_NAMESPACE`, with the escapes of a key.
    Variable(String),
    Unknown,
}

/// Why a log is outside the scope.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Foreign {
    Prefix { stream: String },
    Stream(String),
    Namespace(String),
}

/// The directories in which one entry of `logs` saves its streams.
#[derive(Clone)]
struct Place {
    template: KeyTemplate,
    /// Names in braces that are never replaced, as in `${POD_NAME}`.
    literal_names: Vec<String>,
    has_namespace_of_process: bool,
}

// === impl Scope ===

impl<'a> Scope<'a> {
    pub(super) fn new(config: &Config, namespace: Namespace<'a>) -> Self {
        let prefix = &config.store.prefix;
        let with_own_stream = |logs: &Logs| Place::new(logs, prefix, &logs.stream_template());
        let with_any_stream = |logs: &Logs| Place::new(logs, prefix, ANY_STREAM);
        Self {
            places: config.logs.iter().map(with_own_stream).collect(),
            prefixes: config.logs.iter().map(with_any_stream).collect(),
            namespace,
        }
    }

    /// Adds the streams that the configuration does not save.
    pub(super) fn allow_any_stream(&mut self) {
        self.places.extend_from_slice(&self.prefixes);
    }

    /// Returns each combination of namespace, pod and container that could have written the generation in `dir`.
    /// An empty list means that `prune` must not delete the generation.
    pub(super) fn owners(&self, dir: &str) -> Vec<Owner> {
        let mut owners = Vec::new();
        for place in &self.places {
            let candidates = place.owners(dir).into_iter();
            owners.extend(candidates.filter(|owner| self.has_wanted_namespace(place, owner)));
        }
        owners
    }

    fn has_wanted_namespace(&self, place: &Place, owner: &Owner) -> bool {
        let Some(name) = owner.get(NAMESPACE) else {
            return true;
        };
        match &self.namespace {
            Namespace::Flag(pattern) => pattern.matches(name),
            Namespace::Variable(own) if place.has_namespace_of_process => {
                escaped(name.as_bytes()) == *own
            }
            Namespace::Variable(_) | Namespace::Unknown => true,
        }
    }

    /// Says why a generation is outside the scope, if it is.
    pub(super) fn why_foreign(&self, key: &GenerationKey) -> Option<Foreign> {
        if !self.owners(&key.dir).is_empty() {
            return None;
        }
        let stream = key.stream.clone();
        if self
            .prefixes
            .iter()
            .all(|place| place.owners(&key.dir).is_empty())
        {
            return Some(Foreign::Prefix { stream });
        }
        let namespace = self
            .places
            .iter()
            .flat_map(|place| place.namespaces(&key.dir))
            .next();
        Some(namespace.map_or(Foreign::Stream(stream), Foreign::Namespace))
    }

    /// The namespaces of these directories, unless the user has named one or they come from the paths of logs.
    pub(super) fn unconfirmed_namespaces(
        &self,
        dirs: impl Iterator<Item = String>,
    ) -> BTreeSet<String> {
        let mut namespaces = BTreeSet::new();
        if matches!(self.namespace, Namespace::Unknown) {
            for dir in dirs {
                let places = self
                    .places
                    .iter()
                    .filter(|place| place.has_namespace_of_process);
                namespaces.extend(places.flat_map(|place| place.namespaces(&dir)));
            }
        }
        namespaces
    }
}

// === impl Place ===

impl Place {
    fn new(logs: &Logs, prefix: &str, stream: &str) -> Self {
        let is_from_path = |name: &str| logs.path.names().any(|known| known == name);
        let is_replaced = |name: &str| {
            is_from_path(name) || PLACE_NAMES.contains(&name) || PROCESS_NAMES.contains(&name)
        };

        let mut text = format!("{}/{stream}", logs.with_container_for_id(prefix));
        // A `{date}` in the path of a log matches any text, so it needs a name without a format.
        for name in PLACE_NAMES.into_iter().filter(|name| is_from_path(name)) {
            text = text.replace(&format!("{{{name}}}"), &format!("{{path.{name}}}"));
        }
        Self {
            template: KeyTemplate::new(text.trim_start_matches('/')),
            literal_names: names(prefix)
                .filter(|name| !is_replaced(name))
                .map(str::to_owned)
                .collect(),
            has_namespace_of_process: !is_from_path(NAMESPACE),
        }
    }

    fn owners(&self, dir: &str) -> Vec<Owner> {
        let (stream_dir, _generation) = dir.rsplit_once('/').unwrap_or_default();
        let mut matches = self.template.matches(stream_dir);
        matches.retain(|values| {
            values
                .iter()
                .all(|(name, value)| self.could_write(name, value))
        });
        possible_owners(&matches)
    }

    /// Whether a name in braces can become this text in a key.
    fn could_write(&self, name: &str, value: &str) -> bool {
        if self.literal_names.iter().any(|literal| literal == name) {
            return value == format!("{{{name}}}");
        }
        name.is_empty() || is_escaped(value)
    }

    fn namespaces(&self, dir: &str) -> impl Iterator<Item = String> {
        let owners = self.owners(dir).into_iter();
        owners.filter_map(|mut owner| owner.remove(NAMESPACE))
    }
}
