//! Derives the namespace, pod and container of a saved log from its key prefix.
//!
//! Labels of objects do not have these names. The prefix has them if `store.url` or the stream has `{namespace}`,
//! `{pod}` or `{container}`, so the prefix is compared with the templates from which it was made.

use std::collections::BTreeMap;

use tailing::generation::unescaped;
use tailing::key_template::{KeyTemplate, Values};

/// The kinds of names, from the widest to the narrowest. Each kind is a placeholder, a flag and a member in JSON.
pub(crate) const KINDS: [&str; 3] = ["namespace", "pod", "container"];

/// The namespace, pod and container of a log, by their kind. Names that are not known are missing.
pub(crate) type Owner = BTreeMap<&'static str, String>;

/// The templates of all prefixes in which a configuration saves streams, such as `nodes/{pod}/{container}`.
pub(crate) struct Templates(Vec<KeyTemplate>);

// === impl Templates ===

impl Templates {
    /// `prefix` is that of `store.url`, and `streams` are the templates of the stream names.
    pub(crate) fn new(prefix: &str, streams: impl Iterator<Item = String>) -> Self {
        // The store may also have streams that this configuration does not save.
        let any_stream = "{}".to_owned();
        let template = |stream| KeyTemplate::new(format!("{prefix}/{stream}").trim_matches('/'));
        Self(streams.chain([any_stream]).map(template).collect())
    }

    /// Whether any prefix can have a name of this kind.
    pub(crate) fn has(&self, kind: &str) -> bool {
        self.0.iter().any(|template| template.has(kind))
    }

    /// Returns all owners for which the prefix of a generation could have been made. There are several if the
    /// prefix is ambiguous, as `kube-system-dns` is for `{namespace}-{pod}`, and none if it fits no template.
    pub(crate) fn owners(&self, prefix: &str) -> Vec<Owner> {
        let (stream_prefix, _generation) = prefix.rsplit_once('/').unwrap_or_default();
        let owners = |template: &KeyTemplate| possible_owners(&template.matches(stream_prefix));
        self.0.iter().flat_map(owners).collect()
    }
}

/// Returns the owners for all ways in which one template matches a prefix.
pub(crate) fn possible_owners(matches: &[Values<'_>]) -> Vec<Owner> {
    let mut owners: Vec<_> = matches.iter().map(owner).collect();
    if owners.iter().any(is_valid_in_kubernetes) {
        owners.retain(is_valid_in_kubernetes);
    }
    owners
}

/// Returns the names on which all possible owners of a log agree.
pub(crate) fn certain_names(owners: &[Owner]) -> Owner {
    let mut certain = Owner::new();
    for kind in KINDS {
        let mut names = owners.iter().filter_map(|owner| owner.get(kind));
        if let Some(first) = names.next()
            && names.all(|name| name == first)
        {
            certain.insert(kind, first.clone());
        }
    }
    certain
}

fn owner(values: &Values<'_>) -> Owner {
    let name_of = |kind| {
        let value = values.get(kind)?;
        let name = String::from_utf8_lossy(&unescaped(value)).into_owned();
        Some((kind, name))
    };
    KINDS.into_iter().filter_map(name_of).collect()
}

/// Kubernetes allows no `_` in names, and `.` only in those of pods. This settles prefixes such as
/// `{namespace}.{pod}.{container}`.
fn is_valid_in_kubernetes(owner: &Owner) -> bool {
    owner
        .iter()
        .all(|(kind, name)| !name.contains('_') && (*kind == "pod" || !name.contains('.')))
}

#[cfg(test)]
mod tests;
