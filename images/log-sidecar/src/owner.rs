//! Derives the namespace, pod and container of a saved log from its key prefix.
//!
//! Labels of objects do not have these names. The prefix has them if `store.url` or the stream has `{namespace}`,
//! `{pod}` or `{container}`, so the prefix is compared with the templates from which it was made.

use std::collections::BTreeMap;

use tailing::generation::unescaped;

/// The kinds of names, from the widest to the narrowest. Each kind is a placeholder, a flag and a member in JSON.
pub(crate) const KINDS: [&str; 3] = ["namespace", "pod", "container"];

/// The namespace, pod and container of a log, by their kind. Names that are not known are missing.
pub(crate) type Owner = BTreeMap<&'static str, String>;

/// The placeholders of a template, each with the text that stands for it in a prefix.
type Values<'a> = Vec<(&'a str, &'a str)>;

/// The templates of all prefixes in which a configuration saves streams, such as `nodes/{pod}/{container}`.
pub(crate) struct Templates(Vec<String>);

// === impl Templates ===

impl Templates {
    /// `prefix` is that of `store.url`, and `streams` are the templates of the stream names.
    pub(crate) fn new(prefix: &str, streams: impl Iterator<Item = String>) -> Self {
        // The store may also have streams that this configuration does not save.
        let any_stream = "{}".to_owned();
        let template = |stream| format!("{prefix}/{stream}").trim_matches('/').to_owned();
        Self(streams.chain([any_stream]).map(template).collect())
    }

    /// Whether any prefix can have a name of this kind.
    pub(crate) fn has(&self, kind: &str) -> bool {
        let placeholder = format!("{{{kind}}}");
        self.0.iter().any(|text| text.contains(&placeholder))
    }

    /// Returns all owners for which the prefix of a generation could have been made. There are several if the
    /// prefix is ambiguous, as `kube-system-dns` is for `{namespace}-{pod}`, and none if it fits no template.
    pub(crate) fn owners(&self, prefix: &str) -> Vec<Owner> {
        let (stream_prefix, _generation) = prefix.rsplit_once('/').unwrap_or_default();
        let mut owners = Vec::new();
        for template in &self.0 {
            let mut matches = Vec::new();
            find_matches(template, stream_prefix, &mut Values::new(), &mut matches);
            if matches.iter().any(is_valid_in_kubernetes) {
                matches.retain(is_valid_in_kubernetes);
            }
            owners.append(&mut matches);
        }
        owners
    }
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

/// Adds an owner to `matches` for each way in which `template` can be filled in to give `prefix`.
fn find_matches<'a>(
    template: &'a str,
    prefix: &'a str,
    values: &mut Values<'a>,
    matches: &mut Vec<Owner>,
) {
    let Some((literal, name, template_rest)) = split_at_placeholder(template) else {
        if template == prefix {
            matches.push(owner(values));
        }
        return;
    };
    let Some(prefix) = prefix.strip_prefix(literal) else {
        return;
    };

    let longest = prefix.find('/').unwrap_or(prefix.len());
    for (value, prefix_rest) in (1..=longest).filter_map(|end| prefix.split_at_checked(end)) {
        if can_stand_for(name, value, values) {
            values.push((name, value));
            find_matches(template_rest, prefix_rest, values, matches);
            values.pop();
        }
    }
}

/// Returns the text before the first placeholder, the name of the placeholder, and the text after it.
fn split_at_placeholder(template: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = template.split_once('{')?;
    let (name, after) = rest.split_once('}')?;
    Some((before, name, after))
}

fn can_stand_for(name: &str, value: &str, earlier_values: &Values<'_>) -> bool {
    if let Some((_, earlier)) = earlier_values.iter().find(|(other, _)| *other == name) {
        return value == *earlier;
    }
    match name {
        "date" => value.len() == "2026-01-31".len(),
        "year" => value.len() == 4,
        "month" | "day" | "hour" => value.len() == 2,
        _ => true,
    }
}

fn owner(values: &Values<'_>) -> Owner {
    let name_of = |kind| {
        let (_, value) = values.iter().find(|(name, _)| *name == kind)?;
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
