//! Composes and splits the ids of items. Ids are stored, so no rule in this module may change.
//!
//! | Item | Id |
//! | --- | --- |
//! | A version of an input | `NAME@HASH`. A client of the API may choose any other text |
//! | The follower for an output | `ID>STAGE`, or `ID>STAGE:PORT/FILE` as far as needed to tell outputs apart |
//! | The result of a `join` or `reduce` | `ID>STAGE` or `SUBMISSION>STAGE` |
//! | An intermediate step | The id of that result, and `:ROUND` |
//!
//! Two rules find the name in an id, and stored data depends on both: [`name_before_hash`] and
//! [`name_before_last_at`]. The rules differ only for ids that clients have chosen, such as `ann@example.com`.

mod text;

pub use self::text::{Digest, ItemId, Series, StageName, SubmissionName, Variant, WorkerName};
use crate::name::hash;

/// Longest id of a submitted item in bytes.
pub const ID_BYTES_MAX: usize = 1024;
/// A longer id is replaced by its hash in the ids of its followers, so that ids do not grow with each stage.
const ID_BYTES_KEPT: usize = 256;
const HASH_DIGITS: usize = 16;

// === Versions of inputs ===

/// The id of one version of an input. `version` is any text that differs between the versions.
pub fn input_id(name: &str, version: &str) -> ItemId {
    [name, &format!("@{:016x}", hash(version))].concat().into()
}

/// Does the same as [`input_id`], but replaces the end of the name by a hash if the queue would refuse the id.
pub fn shortened_input_id(name: &str, version: &str) -> ItemId {
    const NAME_BYTES_MAX: usize = ID_BYTES_MAX - 1 - HASH_DIGITS;
    const NAME_BYTES_KEPT: usize = NAME_BYTES_MAX - 20;

    if name.len() <= NAME_BYTES_MAX {
        return input_id(name, version);
    }
    let start = &name[..name.floor_char_boundary(NAME_BYTES_KEPT)];
    input_id(&format!("{start}~{:016x}", hash(name)), version)
}

/// The name and the hash of an id that [`input_id`] has made. Any other id is split at its last `@` too.
pub fn split_input_id(id: &str) -> Option<(&str, &str)> {
    id.rsplit_once('@')
}

/// The text before the last `@` if 16 bytes follow, and otherwise the whole id. The queue's keys and the order of
/// collected files use this rule.
pub fn name_before_hash(id: &str) -> &str {
    match split_input_id(id) {
        Some((name, hash)) if hash.len() == HASH_DIGITS => name,
        _ => id,
    }
}

/// The text before the last `@`, whatever follows, or the whole id if it has none. Workers mark published files and
/// objects by this rule.
pub fn name_before_last_at(id: &str) -> &str {
    split_input_id(id).map_or(id, |(name, _)| name)
}

/// The beginning of the ids of all versions of the same input as `root`.
pub(crate) fn prefix_of_versions(root: &ItemId) -> String {
    format!("{}@", name_before_hash(root))
}

/// The submitted item from which `id` came, given another version of that input. The ids of all versions have the
/// same length, and the ids of their followers begin with them.
pub(crate) fn root_like(id: &ItemId, other_version: &ItemId) -> ItemId {
    id.get(..other_version.len()).unwrap_or(id).into()
}

// === Followers ===

/// The id of an item that follows from another one, or from a submission.
pub(crate) fn below(parent: &str, step: &str) -> ItemId {
    (prefix_below(parent) + step).into()
}

/// The beginning of all ids that follow from an item or a submission.
pub(crate) fn prefix_below(parent: &str) -> String {
    if is_hashed_in_followers(parent) {
        format!("~{:016x}>", hash(parent))
    } else {
        format!("{parent}>")
    }
}

pub(crate) fn is_hashed_in_followers(id: &str) -> bool {
    id.len() > ID_BYTES_KEPT
}

/// Whether an id continues that of an item, or the name of a submission.
pub(crate) fn is_below(id: &ItemId, parent: &str) -> bool {
    id.starts_with(&prefix_below(parent))
}

/// The id under which `stage` gets an output of `parent`. `file` is `None` for the only file of a port.
pub(crate) fn for_output(
    parent: &ItemId,
    stage: &StageName,
    port: Option<&str>,
    file: Option<&str>,
) -> ItemId {
    match (port, file) {
        (None, None) => below(parent, stage),
        (Some(name), None) | (None, Some(name)) => below(parent, &format!("{stage}:{name}")),
        // Another port may have a file of the same name.
        (Some(port), Some(file)) => below(parent, &format!("{stage}:{port}/{file}")),
    }
}

/// The id under which a stage without a command passes an item on. No hash replaces `id`, because the ids of all
/// followers must begin with that of an item with a record.
pub(crate) fn passed_to(id: &ItemId, stage: &StageName) -> ItemId {
    format!("{id}>{stage}").into()
}

/// Whether [`for_output`] has made an id for the stage `first`, and [`passed_to`] has added the stages `further`.
/// `prefix` is the [`prefix_below`] the item that made the output.
pub(crate) fn has_route(
    id: &ItemId,
    prefix: &str,
    first: &StageName,
    further: &[StageName],
) -> bool {
    let mut rest = id
        .strip_prefix(prefix)
        .and_then(|rest| rest.strip_prefix(first.as_str()));
    for stage in further.iter().rev() {
        rest = rest.and_then(|rest| rest.strip_suffix(stage.as_str())?.strip_suffix('>'));
    }
    rest.is_some_and(|file| file.is_empty() || file.starts_with(':'))
}

/// Each beginning of an id that can be the [`prefix_below`] another item, from the shortest on.
pub(crate) fn prefixes(id: &str) -> impl DoubleEndedIterator<Item = &str> {
    id.match_indices('>').map(|(at, _)| &id[..=at])
}

/// The text before the first `>`, which stands for the submitted item in parts that were stored without one.
pub(crate) fn first_step(id: &str) -> &str {
    id.split_once('>').map_or(id, |(first, _)| first)
}

/// The id that an item below the submission `from` would have below `to`.
pub(crate) fn moved(id: &ItemId, from: &SubmissionName, to: &SubmissionName) -> Option<ItemId> {
    Some(below(to, id.strip_prefix(&prefix_below(from))?))
}

/// The id of an intermediate step of the group that `stage` has for an item or a submission.
pub(crate) fn round(scope: &str, stage: &StageName, round: u64) -> ItemId {
    format!("{}{round}", round_prefix(scope, stage)).into()
}

/// The beginning of the ids of all intermediate steps of a group.
pub(crate) fn round_prefix(scope: &str, stage: &StageName) -> String {
    format!("{}{stage}:", prefix_below(scope))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_rules_for_names_differ_only_for_ids_without_a_hash() {
        for (id, before_hash, before_last_at) in [
            ("a@b.txt@0123456789abcdef", "a@b.txt", "a@b.txt"),
            ("plain", "plain", "plain"),
            ("ann@example.com", "ann@example.com", "ann"),
        ] {
            assert_eq!(name_before_hash(id), before_hash);
            assert_eq!(name_before_last_at(id), before_last_at);
        }
    }

    #[test]
    fn only_a_name_that_would_not_fit_is_shortened() {
        let longest = "x".repeat(1007);
        assert_eq!(
            shortened_input_id(&longest, "").as_str(),
            format!("{longest}@cbf29ce484222325")
        );

        let name = "ä".repeat(504);
        let expected = format!("{}~{:016x}@cbf29ce484222325", "ä".repeat(493), hash(&name));
        assert_eq!(shortened_input_id(&name, "").as_str(), expected);
    }

    #[test]
    fn the_id_of_a_follower_keeps_its_stored_form_and_tells_its_route() {
        let stage = StageName::from("ocr");
        let further = ["pick", "sum"].map(StageName::from);
        for (port, file, expected) in [
            (None, None, "a>ocr"),
            (None, Some("f"), "a>ocr:f"),
            (Some("p"), None, "a>ocr:p"),
            (Some("p"), Some("f"), "a>ocr:p/f"),
        ] {
            let id = for_output(&"a".into(), &stage, port, file);
            assert_eq!(id, expected);
            assert!(has_route(&id, "a>", &stage, &[]));
            assert!(!has_route(&id, "a>", &"oc".into(), &[]));
            assert!(!has_route(&id, "a>", &stage, &further));

            let passed = further.iter().fold(id, |id, next| passed_to(&id, next));
            assert!(has_route(&passed, "a>", &stage, &further));
        }
    }
}
