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
use super::{JsonPointer, N_MAX, TotalPointer, pointers};

#[derive(Deserialize, JsonSchema)]
pub(super) struct GroupKeys {
    /// JSON pointer to the list of rows in a leaf response, such as `/rows`. Without it, the response is the list.
    at: Option<JsonPointer>,
    /// Columns to group by, as JSON pointers within a row, such as `/name`. `[]` puts all rows into one group.
    key: OneOrList<JsonPointer>,
    /// Columns to sum, such as `[/revenue]`.
    #[serde(default)]
    sum: OneOrList<JsonPointer>,
    /// Columns with per-shard counts to add up, such as `[/orders]`.
    #[serde(default)]
    count: OneOrList<JsonPointer>,
    /// Columns of which each group keeps the lowest value.
    #[serde(default)]
    min: OneOrList<JsonPointer>,
    /// Columns of which each group keeps the highest value.
    #[serde(default)]
    max: OneOrList<JsonPointer>,
    /// Averages to compute for each group, from a sum and a count.
    #[serde(default)]
    avg: Vec<GroupAverageKeys>,
    /// Column by which the merged groups are sorted, in descending order, or a list of sort fields.
    by: Option<By>,
    /// Number of groups to return. Requires `by`.
    n: Option<Number<1, N_MAX>>,
    /// Columns of `by`, `min` or `max` to compare as strings, even if they look like numbers or timestamps.
    #[serde(default)]
    text: OneOrList<JsonPointer>,
    /// JSON pointer to a leaf's total number of groups, or `unchecked`.
    total: Option<TotalPointer>,
}

#[derive(Deserialize, JsonSchema)]
struct GroupAverageKeys {
    /// Column to write the average to, such as `/mean`.
    at: JsonPointer,
    /// Column with the sum.
    sum: JsonPointer,
    /// Column with the number of values in that sum.
    count: JsonPointer,
}

impl GroupKeys {
    /// Checks the keys against each other. `options` is their mapping in the file.
    pub(super) fn read(self, options: &Field<'_>) -> Result<Group, ConfigError> {
        if self.n.is_some() {
            options.require(
                "by",
                "the column by which the top `n` groups are chosen, such as /revenue",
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
        for (name, columns, order) in [
            ("min", self.min, Order::Ascending),
            ("max", self.max, Order::Descending),
        ] {
            for pointer in pointers(columns) {
                claim_pointer(&mut taken, &pointer, &options.at(name))?;
                extremes.push(SortField::new(pointer, order, Texts::ByColumn));
            }
        }
        for average in &averages {
            claim_pointer(&mut taken, &average.at, &options.at("avg"))?;
        }
        mark_texts(&mut [&mut by, &mut extremes], self.text, options)?;

        Ok(Group {
            at: self.at.map_or_default(|at| at.0),
            keys,
            sums,
            extremes,
            averages,
            by,
            n: self.n.map(|n| n.0),
            total: self.total.map_or_default(|total| total.0),
        })
    }
}

/// Adds a place to those that are `taken`. A result must overwrite neither a key nor another result.
fn claim_pointer(
    taken: &mut Vec<Pointer>,
    pointer: &Pointer,
    field: &Field<'_>,
) -> Result<(), ConfigError> {
    if taken.iter().any(|other| other.overlaps(pointer)) {
        let found = format!("a second use of {pointer}");
        return Err(field.unexpected(found, "a different column for each key and each result"));
    }
    taken.push(pointer.clone());
    Ok(())
}
