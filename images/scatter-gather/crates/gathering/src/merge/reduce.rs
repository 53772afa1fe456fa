//! Removes the entries that `topk` cannot choose from one response, before the other responses are known.
//!
//! The merge must give the same result and warnings afterwards. So, for each order that is still possible, a list keeps
//! its best entries, and two neighbours that show it to be unsorted. It also keeps its last entry.

use std::collections::BTreeSet;

use super::builtin::Builtin;
use super::group::Group;
use super::memory::sorting_bytes;
use super::rows::Rows;
use super::topk::TopK;
use super::total::Total;
use crate::json::{Json, Pointer, entries, write_list};
use crate::omitted::Omitted;

/// A response with shorter lists. Its fields replace those of the record.
pub struct Reduced {
    /// The JSON document.
    pub body: String,
    /// Describes each list that has become shorter.
    pub omitted: Vec<Omitted>,
}

impl Builtin {
    /// Whether [`Builtin::reduce`] can shorten any response.
    pub fn can_reduce(&self) -> bool {
        self.parts()
            .iter()
            .any(|part| matches!(part, Self::TopK(_)))
    }

    /// Shortens a response that has passed [`Builtin::check`]. `reserve` is called before further bytes of memory are
    /// used, and may refuse them. `None` if the response stays as it is.
    pub fn reduce(&self, body: &[u8], mut reserve: impl FnMut(usize) -> bool) -> Option<Reduced> {
        let mut shorter: Option<String> = None;
        let mut omitted = Vec::new();
        for part in self.parts() {
            let current = shorter.as_ref().map_or(body, String::as_bytes);
            if let Self::TopK(topk) = part
                && !self.reads_total_in(&topk.at)
                && let Some((text, list)) = reduce_list(topk, current, &mut reserve)
            {
                shorter = Some(text);
                omitted.push(list);
            }
        }
        shorter.map(|body| Reduced { body, omitted })
    }

    /// Whether a `total` points into this list, whose entries must then keep their positions.
    fn reads_total_in(&self, list: &Pointer) -> bool {
        self.parts().iter().any(|part| match part {
            Self::TopK(TopK { total, .. }) | Self::Group(Group { total, .. }) => {
                matches!(total, Total::At(at) if at.overlaps(list))
            }
            _ => false,
        })
    }
}

fn reduce_list(
    topk: &TopK,
    body: &[u8],
    reserve: &mut impl FnMut(usize) -> bool,
) -> Option<(String, Omitted)> {
    let (before, list, after) = topk.at.cut(Json::of_body(body)?)?;
    let sent = entries(list).count();
    let columns = topk.columns();
    if sent <= topk.needed().saturating_add(1) || !reserve(sent * Rows::row_bytes(&columns)) {
        return None;
    }
    let rows = Rows::read(&[list], &columns).ok()?;
    if !reserve(sorting_bytes(topk, &rows)) {
        return None;
    }
    let mut ranking = topk.ranking(&rows);
    ranking.count(rows.all());

    let mut positions = BTreeSet::from([sent - 1]);
    for order in ranking.possible()? {
        positions.extend(order.best(rows.all(), topk.needed()));
        if let Some(position) = order.first_unsorted(rows.all()) {
            positions.extend([position, position + 1]);
        }
    }
    let kept: Vec<Json<'_>> = positions.into_iter().map(|row| rows.entry(row)).collect();

    let entry_bytes: usize = kept.iter().map(|entry| entry.get().len() + 1).sum();
    let bytes = before.len() + 1 + entry_bytes + after.len();
    if !reserve(bytes) {
        return None;
    }
    let mut text = String::with_capacity(bytes);
    text.push_str(before);
    write_list(&mut text, kept.into_iter());
    text.push_str(after);
    let omitted = Omitted {
        at: topk.at.clone(),
        sent,
        columns: ranking.into_columns(),
        bytes: body.len() - text.len(),
    };
    Some((text, omitted))
}

#[cfg(test)]
mod tests;
