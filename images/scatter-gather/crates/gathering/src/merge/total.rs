//! Reads from a leaf's response whether the leaf has more entries than its list holds.
//!
//! All names in this file are in lower case, with only their letters and digits.

use crate::json::{Json, Pointer, is_truthy, member, members};

/// Smallest limit of a leaf's page size that is recognised by the lengths of the lists alone.
const LIMIT_MIN: usize = 10;

/// Usual names of the number of all matches.
const TOTAL_NAMES: &[&str] = &[
    "total",
    "totalcount",
    "totaldocs",
    "totalelements",
    "totalentries",
    "totalhits",
    "totalitems",
    "totalmatches",
    "totalrecords",
    "totalresults",
    "totalrows",
    "found",
    "matches",
    "nbhits",
    "numfound",
    "odatacount",
];
/// Usual names of numbers that may also be just the length of the list.
const COUNT_NAMES: &[&str] = &["count", "estimatedtotalhits"];
/// Usual names of a flag that indicates whether further entries follow.
const FLAG_NAMES: &[&str] = &[
    "hasmore",
    "hasnext",
    "hasnextpage",
    "istruncated",
    "more",
    "truncated",
];
/// Usual names of the link or the token for the next page.
const LINK_NAMES: &[&str] = &[
    "continuationtoken",
    "next",
    "nextcursor",
    "nextlink",
    "nextpage",
    "nextpagetoken",
    "nextpageurl",
    "nexttoken",
    "nexturl",
    "odatanextlink",
];
/// Usual names of objects that describe a list beside them.
const METADATA_NAMES: &[&str] = &[
    "links",
    "meta",
    "metadata",
    "page",
    "pageinfo",
    "pagination",
    "paging",
];

/// Where a response has the leaf's total number of entries.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Total {
    /// Under the usual names, in the objects around the list.
    #[default]
    Usual,
    /// At the place that the route names.
    At(Pointer),
    /// The leaves send all entries that a result needs, so their lists are not checked.
    Unchecked,
}

/// Whether a leaf has more entries than it has sent.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum More {
    /// The list is complete.
    No,
    /// The list looks truncated, or the total that the route names is missing.
    Suspected,
    /// The response says so, with a total, a flag or a link.
    Reported,
}

/// A statement of a response about further entries. If a response has several, the later variant counts.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Claim {
    /// The total is the length of the list, or the link to the next page is empty.
    Complete,
    /// The response has a link to the next page. Some servers send one on the last page too, beside a flag.
    NextPage,
    /// A flag indicates that no entries follow.
    LastPage,
    /// A number is larger than the length of the list, or a flag indicates that entries follow.
    More,
}

// === impl Total ===

impl Total {
    /// Whether the leaf has more than the `sent` entries of its list at `list_at`. `None` if the response does not show
    /// that.
    pub(super) fn has_more(
        &self,
        document: Json<'_>,
        list_at: &Pointer,
        sent: usize,
    ) -> Option<More> {
        match self {
            Self::Unchecked => Some(More::No),
            Self::At(pointer) => {
                // Without the promised number, the list cannot be known to be complete.
                Some(
                    pointer
                        .of(document)
                        .and_then(|total| Claim::of(total, sent))
                        .map_or(More::Suspected, Claim::more),
                )
            }
            Self::Usual => list_at
                .ancestors()
                .filter_map(|pointer| pointer.of(document))
                .filter_map(|outer| Claim::of_members(outer, sent))
                .max()
                .map(Claim::more),
        }
    }

    /// Like [`Total::has_more`], but numbers under the usual names are ignored.
    pub(super) fn has_more_without_usual_numbers(
        &self,
        document: Json<'_>,
        list_at: &Pointer,
        sent: usize,
    ) -> Option<More> {
        match self {
            // No number is larger than this, so only flags and links count.
            Self::Usual => self.has_more(document, list_at, usize::MAX),
            _ => self.has_more(document, list_at, sent),
        }
    }
}

// === impl More ===

impl More {
    pub(super) fn suspected_if(looks_truncated: bool) -> Self {
        if looks_truncated {
            Self::Suspected
        } else {
            Self::No
        }
    }
}

// === impl Claim ===

impl Claim {
    /// The strongest claim among the members of `outer` that have a usual name.
    fn of_members(outer: Json<'_>, sent: usize) -> Option<Self> {
        members(outer)
            .filter_map(|(name, value)| Self::of_member(&name, value, sent))
            .max()
    }

    fn of_member(name: &str, value: Json<'_>, sent: usize) -> Option<Self> {
        let mut name = name.to_ascii_lowercase();
        name.retain(|character| character.is_ascii_alphanumeric());
        let name = name.as_str();

        if TOTAL_NAMES.contains(&name) {
            Self::of(value, sent)
        } else if COUNT_NAMES.contains(&name) {
            Self::of(value, sent).filter(|claim| *claim == Self::More)
        } else if FLAG_NAMES.contains(&name) {
            Self::of_flag(value.get())
        } else if LINK_NAMES.contains(&name) && is_truthy(value) {
            Some(Self::NextPage)
        } else if LINK_NAMES.contains(&name) {
            Some(Self::Complete)
        } else if METADATA_NAMES.contains(&name) {
            Self::of_members(value, sent)
        } else {
            None
        }
    }

    /// The claim of a total or a flag. `None` if the value proves nothing about a list of `sent` entries.
    fn of(total: Json<'_>, sent: usize) -> Option<Self> {
        // Elasticsearch sends `{"value": 474, "relation": "eq"}`, and "gte" if it has stopped counting.
        let text = member(total, "value").unwrap_or(total).get();
        let relation = member(total, "relation");
        let is_exact = relation.is_none_or(|relation| relation.get() == "\"eq\"");
        if let Some(claim) = Self::of_flag(text) {
            return Some(claim);
        }

        // Some programs write 64-bit numbers in quotes, and others write all numbers with a fraction.
        let digits = text.trim_matches('"');
        let count: usize = digits.trim_suffix(".0").parse().ok()?;
        if count > sent {
            return Some(Self::More);
        }
        (count == sent && is_exact).then_some(Self::Complete)
    }

    fn of_flag(text: &str) -> Option<Self> {
        match text {
            "true" => Some(Self::More),
            "false" => Some(Self::LastPage),
            _ => None,
        }
    }

    fn more(self) -> More {
        match self {
            Self::NextPage | Self::More => More::Reported,
            Self::Complete | Self::LastPage => More::No,
        }
    }
}

/// The length at which leaves seem to cut their lists: several lists have this round length, and none is longer.
pub(super) fn apparent_limit(lengths: &[usize]) -> Option<usize> {
    let longest = *lengths.iter().max()?;
    let is_round = longest >= LIMIT_MIN && (longest.is_multiple_of(5) || longest.is_power_of_two());
    let equally_long = lengths.iter().filter(|&&length| length == longest).count();
    (is_round && equally_long > 1).then_some(longest)
}
