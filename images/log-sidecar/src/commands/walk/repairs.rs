//! Leaves out the generations of a file that was uploaded again, because the store had lost some of their objects.

use std::collections::{HashMap, HashSet};

use super::{Entry, Need};
use crate::commands::catalog::Position;

/// A generation's record of the generation that it repairs.
pub(super) struct Repair {
    /// The last generation of the earlier upload.
    pub(super) of: Position,
    /// Whether the store has all objects of the repairing generation.
    pub(super) is_intact: bool,
}

/// Removes the earlier upload of each file whose later upload is wanted, intact, and at least as long.
pub(super) fn remove_repaired(entries: &mut Vec<Entry>) {
    // For each repaired generation: where the later upload ends, or `None` if that upload cannot stand in for it.
    let mut ends: HashMap<Position, Option<u64>> = HashMap::new();
    for entry in entries.iter() {
        if let Some(repair) = &entry.repair {
            let is_usable = repair.is_intact && entry.need == Need::Wanted;
            let end = ends.entry(repair.of).or_insert(Some(0));
            *end = end.and_then(|end| is_usable.then_some(end.max(entry.end)));
        }
    }
    if ends.is_empty() {
        return;
    }

    let by_position: HashMap<Position, &Entry> =
        entries.iter().map(|it| (it.position, it)).collect();
    let mut repaired = HashSet::new();
    for (position, end) in ends {
        let mut next = by_position
            .get(&position)
            .filter(|last| Some(last.end) <= end);
        while let Some(entry) = next
            && repaired.insert(entry.position)
        {
            next = entry.follows.and_then(|earlier| by_position.get(&earlier));
        }
    }
    entries.retain(|entry| !repaired.contains(&entry.position));
}
