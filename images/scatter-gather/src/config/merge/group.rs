//! Reads the options of the merger `group`.

use gathering::json::Pointer;
use gathering::merge::group::{Average, Group};
use gathering::merge::ranking::{Order, SortField, Texts};
use management::ConfigError;
use management::settings::Field;
use management::settings::values::{Number, OneOrList};
use schemars::JsonSchema;
use serde::Deserialize;

use super::sorting::{By, mark_texts};
use super::{N_MAX, Place, TotalPlace, pointers};

#[derive(Deserialize, JsonSchema)]
pub(super) struct GroupKeys {
    /// Place of the list in the answer of a leaf, such as `/rows`.
    at: Place,
    /// Place of the key in an entry, such as `/name`, or a list of places. With `[]`, all entries are one group.
    key: OneOrList<Place>,
    /// Places of the numbers in an entry that are added up, such as `[/revenue]`.
    #[serde(default)]
    sum: OneOrList<Place>,
    /// Places where an entry has the count of its shard, such as `[/orders]`. The counts are added up.
    #[serde(default)]
    count: OneOrList<Place>,
    /// Places in an entry where a group gets the lowest value.
    #[serde(default)]
    min: OneOrList<Place>,
    /// Places in an entry where a group gets the highest value.
    #[serde(default)]
    max: OneOrList<Place>,
    /// Averages that each group gets, from the sums and counts of its entries.
    #[serde(default)]
    avg: Vec<GroupAverageKeys>,
    /// Place by which the merged groups are sorted, the highest value first, or a list of fields with their own orders.
    by: Option<By>,
    /// Number of groups in the answer. Needs `by`.
    n: Option<Number<1, N_MAX>>,
    /// Places in `by`, `min` or `max` whose texts are compared as texts, even if they look like numbers or timestamps.
    #[serde(default)]
    text: OneOrList<Place>,
    /// Place where a leaf says how many groups it has, or `unchecked`.
    total: Option<TotalPlace>,
}

#[derive(Deserialize, JsonSchema)]
struct GroupAverageKeys {
    /// Place in an entry where the average is written, such as `/mean`.
    at: Place,
    /// Place of the sum in an entry.
    sum: Place,
    /// Place of the number of values in that sum.
    count: Place,
}

impl GroupKeys {
    /// Checks the keys against each other. `options` is their mapping in the file.
    pub(super) fn read(self, options: &Field<'_>) -> Result<Group, ConfigError> {
        if self.n.is_some() {
            options.require(
                "by",
                "the place by which the `n` groups are chosen, such as /revenue",
            )?;
        }
        let mut by = match self.by {
            Some(by) => by.fields(Order::Descending, Texts::ByColumn, options)?,
            None => Vec::new(),
        };

        let keys = pointers(self.key);
        let mut sums = pointers(self.sum);
        sums.extend(pointers(self.count));
        let mut averages = Vec::new();
        for GroupAverageKeys { at, sum, count } in self.avg {
            sums.extend([sum.0.clone(), count.0.clone()]);
            averages.push(Average {
                at: at.0,
                sum: sum.0,
                count: count.0,
            });
        }
        sums.sort();
        sums.dedup();

        let mut taken = [keys.as_slice(), &sums].concat();
        let mut extremes = Vec::new();
        for (name, places, order) in [
            ("min", self.min, Order::Ascending),
            ("max", self.max, Order::Descending),
        ] {
            for place in pointers(places) {
                take_place(&mut taken, &place, &options.at(name))?;
                extremes.push(SortField::new(place, order, Texts::ByColumn));
            }
        }
        for average in &averages {
            take_place(&mut taken, &average.at, &options.at("avg"))?;
        }
        mark_texts(&mut [&mut by, &mut extremes], self.text, options)?;

        Ok(Group {
            at: self.at.0,
            keys,
            sums,
            extremes,
            averages,
            by,
            n: self.n.map(|n| n.0),
            total: self.total.map(|total| total.0).unwrap_or_default(),
        })
    }
}

/// Adds a place to those that are `taken`. A result must overwrite neither a key nor another result.
fn take_place(
    taken: &mut Vec<Pointer>,
    place: &Pointer,
    field: &Field<'_>,
) -> Result<(), ConfigError> {
    if taken.iter().any(|other| other.overlaps(place)) {
        let found = format!("a second use of {place}");
        return Err(field.unexpected(found, "a place of its own for each key and each result"));
    }
    taken.push(place.clone());
    Ok(())
}
