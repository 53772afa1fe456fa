//! Lists the orders that one shard's entries can have once the other shards have responded.
//!
//! All shards together decide whether texts are numbers, timestamps or words, and whether booleans count as missing.

use super::{Ranking, Texts};
use crate::omitted::Column;

/// Maximum number of orders, because each one costs a pass over the entries. Three ambiguous fields have this many.
const ORDERS_MAX: usize = 27;
/// Maximum length of a sort value that is a list.
const ELEMENTS_MAX: usize = 16;
/// A number of values that outvotes those of any response.
const MAJORITY: usize = usize::MAX / 16;

impl Ranking<'_> {
    /// Whatever is counted later, one of these rankings sorts the entries counted so far in the same way as the final
    /// one. `None` if there are too many.
    pub(in crate::merge) fn possible(&self) -> Option<Vec<Self>> {
        let rules = self.by.iter().map(|field| field.texts);
        Some(
            combinations(&self.columns, rules)?
                .into_iter()
                .map(|columns| Self { columns, ..*self })
                .collect(),
        )
    }
}

/// Combines each variant of each column with those of the others.
fn combinations(
    columns: &[Column],
    rules: impl Iterator<Item = Texts>,
) -> Option<Vec<Vec<Column>>> {
    let mut rows: Vec<Vec<Column>> = vec![Vec::new()];
    for (column, texts) in columns.iter().zip(rules) {
        let variants = variants(column, texts)?;
        if rows.len() * variants.len() > ORDERS_MAX {
            return None;
        }
        for row in std::mem::take(&mut rows) {
            for variant in &variants {
                let mut longer = row.clone();
                longer.push(variant.clone());
                rows.push(longer);
            }
        }
    }
    Some(rows)
}

/// The column after each kind of further values that can change its order.
fn variants(column: &Column, texts: Texts) -> Option<Vec<Column>> {
    if column.elements.len() > ELEMENTS_MAX {
        return None;
    }
    let plain_texts = column.words + column.placeholders;
    let has_texts = plain_texts + column.quoted_numbers + column.timestamps > 0;
    let is_ambiguous = match texts {
        Texts::ByMajority => has_texts,
        Texts::ByColumn => has_texts && plain_texts == 0,
        Texts::Plain => false,
    };

    let mut variants = Vec::new();
    for elements in combinations(&column.elements, std::iter::repeat(texts))? {
        let own = Column {
            elements,
            ..*column
        };
        variants.push(Column {
            words: MAJORITY,
            ..own.clone()
        });
        if is_ambiguous {
            variants.push(Column {
                quoted_numbers: MAJORITY,
                ..own.clone()
            });
            variants.push(Column {
                timestamps: MAJORITY,
                ..own.clone()
            });
        }
        // Booleans have an order only if no shard sends other values.
        if !own.has_numbers_or_texts() {
            variants.push(own);
        }
    }
    Some(variants)
}
