//! Computes the sums, extremes and averages of groups, and sorts the groups by them.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::slice;

use super::{Average, Group, quoted_non_finite};
use crate::decimal::{Decimal, SumError, average, sum};
use crate::json::{Json, Pointer};
use crate::merge::error::MergeError;
use crate::merge::partition::{Members, Partition};
use crate::merge::ranking::{Ranking, SortField, SortValues};
use crate::merge::rows::{Columns, Rows};
use crate::merge::shape::Shape;

/// One column of the rows, as the only field of a ranking.
struct Column<'r> {
    rows: &'r Rows<'r>,
    index: usize,
}

/// The groups of one merge. A merged row is written only when it is needed, because storing all of them would need more
/// memory than the responses.
struct Groups<'r> {
    options: &'r Group,
    columns: &'r Columns<'r>,
    rows: &'r Rows<'r>,
    partition: &'r Partition,
    /// The ranking for each of the route's extremes.
    extremes: Vec<Ranking<'r>>,
    /// Where each field of `by` gets its value.
    sort_sources: Vec<Source>,
    /// The first error while a value to sort by was computed.
    failure: OnceCell<MergeError>,
}

/// How a value of a merged row is found. A number is the index of a column.
#[derive(Clone, Copy)]
enum Source {
    Copied(usize),
    Sum(usize),
    /// With the index among the route's extremes.
    Extreme(usize, usize),
    /// The value is an average, or several aggregates change it.
    WholeRow,
}

// === impl Group ===

impl Group {
    /// Returns the document with the merged rows.
    pub(super) fn aggregate(
        &self,
        rows: &Rows<'_>,
        columns: &Columns<'_>,
        partition: &Partition,
        shape: &Shape,
    ) -> Result<String, MergeError> {
        let column = |field: &SortField| Column {
            rows,
            index: columns.index_of(&field.at),
        };
        let extreme_columns: Vec<Column<'_>> = self.extremes.iter().map(column).collect();
        let mut extremes = Vec::with_capacity(self.extremes.len());
        for (field, column) in self.extremes.iter().zip(&extreme_columns) {
            // The entries of all groups show together whether texts stand for numbers.
            let mut ranking = Ranking::new(slice::from_ref(field), column);
            ranking.count(rows.all());
            extremes.push(ranking);
        }
        let groups = Groups {
            options: self,
            columns,
            rows,
            partition,
            extremes,
            sort_sources: self
                .by
                .iter()
                .map(|field| self.source(&field.at, columns))
                .collect(),
            failure: OnceCell::new(),
        };

        let chosen = groups.chosen_rows()?;
        Ok(shape.list_document(chosen.iter().map(|row| Json::valid(row))))
    }

    fn source(&self, at: &Pointer, columns: &Columns<'_>) -> Source {
        let column = columns.index_of(at);
        let changes = self.aggregated().filter(|other| other.overlaps(at)).count();
        let extreme = self.extremes.iter().position(|field| field.at == *at);
        match (changes, extreme) {
            (0, _) => Source::Copied(column),
            (1, Some(extreme)) => Source::Extreme(column, extreme),
            (1, None) if self.sums.contains(at) => Source::Sum(column),
            _ => Source::WholeRow,
        }
    }
}

// === impl Column ===

impl SortValues for Column<'_> {
    fn sort_value(&self, row: usize, _: usize) -> Option<Cow<'_, str>> {
        self.rows.sort_value(row, self.index)
    }
}

// === impl Groups ===

impl Groups<'_> {
    /// The merged rows of the result, in its order.
    fn chosen_rows(&self) -> Result<Vec<Cow<'_, str>>, MergeError> {
        let Group { by, n, .. } = self.options;
        let numbers = self.partition.group_numbers();
        let count = n.unwrap_or(usize::MAX);
        let chosen = if by.is_empty() {
            numbers.take(count).collect()
        } else {
            let mut ranking = Ranking::new(by, self);
            ranking.count(numbers.clone());
            if let Some(error) = self.failure.get() {
                return Err(error.clone());
            }
            ranking.check_pointers(0)?;
            ranking.best(numbers, count)
        };

        let mut rows = Vec::with_capacity(chosen.len());
        for number in chosen {
            rows.push(self.row(self.partition.group(number))?);
        }
        Ok(rows)
    }

    /// The first entry of a group, with the merged values of the whole group.
    fn row(&self, members: Members<'_>) -> Result<Cow<'_, str>, MergeError> {
        let mut row = Cow::Borrowed(self.rows.entry(members.first()).get());
        if members.iter().len() > 1 {
            for at in &self.options.sums {
                if let Some(total) = self.total(members, self.columns.index_of(at))? {
                    set(&mut row, at, &total)?;
                }
            }
            for (index, SortField { at, .. }) in self.options.extremes.iter().enumerate() {
                if let Some(value) = self.extreme(members, self.columns.index_of(at), index) {
                    set(&mut row, at, &value)?;
                }
            }
        }
        for average in &self.options.averages {
            average.set(&mut row)?;
        }
        Ok(row)
    }

    fn total(&self, members: Members<'_>, column: usize) -> Result<Option<String>, SumError> {
        total(
            members
                .iter()
                .filter_map(|row| self.rows.value(row, column)),
        )
    }

    fn extreme(&self, members: Members<'_>, column: usize, index: usize) -> Option<Cow<'_, str>> {
        let best = members
            .iter()
            .min_by(|&one, &other| self.extremes[index].compare(one, other))?;
        self.rows.sort_value(best, column)
    }

    /// The value that the merged row of a group has in a field of `by`.
    fn merged_value(
        &self,
        members: Members<'_>,
        field: usize,
    ) -> Result<Option<Cow<'_, str>>, MergeError> {
        let copied = |column| self.rows.sort_value(members.first(), column);
        Ok(match self.sort_sources[field] {
            Source::Sum(column) if members.iter().len() > 1 => self
                .total(members, column)?
                .map(Cow::Owned)
                .or_else(|| copied(column)),
            Source::Copied(column) | Source::Sum(column) => copied(column),
            Source::Extreme(column, index) => self.extreme(members, column, index),
            Source::WholeRow => {
                let row = self.row(members)?;
                let value = self.options.by[field].at.of(Json::valid(&row));
                value.map(|value| value.get().to_owned().into())
            }
        })
    }
}

impl SortValues for Groups<'_> {
    fn sort_value(&self, number: usize, field: usize) -> Option<Cow<'_, str>> {
        let value = self.merged_value(self.partition.group(number), field);
        value.unwrap_or_else(|error| {
            self.failure.get_or_init(|| error);
            None
        })
    }
}

// === impl Average ===

impl Average {
    /// Writes the average into a row that has the sum and the count of its whole group.
    fn set(&self, row: &mut Cow<'_, str>) -> Result<(), MergeError> {
        let sum = self.sum.of(Json::valid(row));
        if let Some(sum) = sum.filter(|sum| quoted_non_finite(*sum).is_some()) {
            let average = sum.get().to_owned();
            return set(row, &self.at, &average);
        }

        let sum = sum.and_then(Decimal::of_quoted);
        let count = self.count.of(Json::valid(row)).and_then(Decimal::of_quoted);
        let average = sum
            .zip(count)
            .and_then(|(sum, count)| average(sum.text(), count.text()));
        set(row, &self.at, average.as_deref().unwrap_or("null"))
    }
}

/// The sum of the values of a group, in quotes if any of them has quotes. `None` if all of them are `null`.
fn total<'v>(values: impl Iterator<Item = Json<'v>>) -> Result<Option<String>, SumError> {
    let mut has_quotes = false;
    let mut non_finite_sum = 0.0;
    let mut non_finite_text = None;
    let numbers = values.filter_map(|value| {
        has_quotes |= value.get().starts_with('"');
        if let Some(number) = quoted_non_finite(value) {
            non_finite_sum += number;
            non_finite_text = Some(value.get());
        }
        Decimal::of_quoted(value)
    });
    let mut numbers = numbers.peekable();
    let has_numbers = numbers.peek().is_some();
    let total = sum(numbers)?;

    Ok(match non_finite_text {
        Some(_) if f64::is_nan(non_finite_sum) => Some("\"NaN\"".to_owned()),
        Some(infinity) => Some(infinity.to_owned()),
        None if has_quotes => Some(format!("\"{total}\"")),
        None => has_numbers.then_some(total),
    })
}

fn set(row: &mut Cow<'_, str>, at: &Pointer, value: &str) -> Result<(), MergeError> {
    let changed = at.set(Json::valid(row), value).ok_or_else(|| {
        MergeError(format!(
            "cannot write the result to {at} in an entry; let the leaves send `null` there"
        ))
    })?;
    *row = Cow::Owned(changed);
    Ok(())
}
