//! The merger `group`: makes one entry of all entries with the same key.
//!
//! The numbers that the route lists are added up, and all other values are copied from the first entry.

use std::collections::HashMap;

use serde_json::value::RawValue;

use super::finding::Finding;
use super::quantity::is_quantity;
use crate::decimal::{Decimal, sum};
use crate::json::{Pointer, canonical, joined, list, object};

/// Returns the list with one entry for each key.
///
/// # Errors
/// No entry has a key, or a sum is too large.
pub(super) fn group(
    entries: &[&RawValue],
    key: &Pointer,
    sums: &[Pointer],
    findings: &mut Vec<Finding>,
) -> Result<String, String> {
    let mut groups = Vec::<Vec<&RawValue>>::new();
    let mut places = HashMap::new();
    for entry in entries {
        let name = key.of(entry).map(canonical);
        let place = *places.entry(name).or_insert(groups.len());
        match groups.get_mut(place) {
            Some(group) => group.push(entry),
            None => groups.push(vec![entry]),
        }
    }

    if !entries.is_empty() && places.keys().all(Option::is_none) {
        return Err(format!(
            "no entry has a key at {key}; compare `key` of `group` with an answer of a leaf"
        ));
    }

    let lost_place = groups.iter().find_map(|group| {
        let mut others = group[1..].iter();
        others.find_map(|other| lost_quantity(Some(group[0]), other, &Pointer::default(), sums))
    });
    findings.extend(lost_place.map(|place| Finding::DifferentValues { place }));

    let mut rows = Vec::with_capacity(groups.len());
    for group in groups {
        rows.push(row(&group, sums)?);
    }
    Ok(joined(&rows.iter().map(AsRef::as_ref).collect::<Vec<_>>()))
}

/// The first entry of a group, with the sums of the whole group.
fn row(group: &[&RawValue], sums: &[Pointer]) -> Result<Box<RawValue>, String> {
    let mut row = group[0].to_owned();
    // The sum of one number is that number.
    let places = if group.len() > 1 { sums } else { &[] };
    for place in places {
        let numbers = group
            .iter()
            .filter_map(|entry| Decimal::of(place.of(entry)?));
        let numbers: Vec<Decimal<'_>> = numbers.collect();
        if numbers.is_empty() {
            // All entries of this group have `null` here, and so has the result.
            continue;
        }
        let total = sum(&numbers)?;
        // All other values of the first entry stay as they were written.
        if let Some((before, _, after)) = place.cut(&row) {
            let text = [before, &total, after].concat();
            row = RawValue::from_string(text).map_err(|error| error.to_string())?;
        }
    }
    Ok(row)
}

/// Finds a quantity in `other` that is not added up, and that the `copied` value lacks or contradicts. Both values
/// stand at `place` of their entries.
fn lost_quantity(
    copied: Option<&RawValue>,
    other: &RawValue,
    place: &Pointer,
    sums: &[Pointer],
) -> Option<Pointer> {
    if copied.is_some_and(|copied| copied.get() == other.get()) || sums.contains(place) {
        return None;
    }

    if other.get().starts_with('{') {
        let copied_members = copied.and_then(object).unwrap_or_default();
        return object(other)?.iter().find_map(|(name, member)| {
            let copied = copied_members.get(name).copied();
            lost_quantity(copied, member, &place.child(name), sums)
        });
    }
    if other.get().starts_with('[') {
        let copied_items = copied.and_then(list).unwrap_or_default();
        return list(other)?.iter().enumerate().find_map(|(index, item)| {
            let copied = copied_items.get(index).copied();
            lost_quantity(copied, item, &place.child(&index.to_string()), sums)
        });
    }

    let is_lost = is_quantity(other) && copied.map(canonical) != Some(canonical(other));
    is_lost.then(|| place.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_numbers_that_differ_are_reported() {
        let key = Pointer::parse("/k").unwrap();
        let sums = ["/n", "/a~1b/0"].map(|place| Pointer::parse(place).unwrap());
        for (first, second, expected) in [
            (r#""max":10"#, r#""max":99"#, Some("/max")),
            (r#""max":10"#, r#""max":1e1"#, None),
            (r#""max":"9.89""#, r#""max":"9.92""#, Some("/max")),
            (r#""max":null"#, r#""max":99"#, Some("/max")),
            (r#""max":10"#, r#""max":null"#, None),
            (r#""unit":"kg""#, r#""max":99"#, Some("/max")),
            (r#""s":{"p":[1,2]}"#, r#""s":{"p":[1,3]}"#, Some("/s/p/1")),
            (r#""at":"2026-01-09""#, r#""at":"2026-01-10""#, Some("/at")),
            (r#""max":"1""#, r#""max":"+Inf""#, Some("/max")),
            (r#""name":"Köln""#, r#""name":"Cologne""#, None),
            (r#""n":1,"a/b":[1,5]"#, r#""n":2,"a/b":[2,5]"#, None),
        ] {
            let text = format!(r#"[{{"k":1,{first}}},{{"k":2,"max":0}},{{"k":1.0,{second}}}]"#);
            let entries = list(serde_json::from_str(&text).unwrap()).unwrap();
            let mut findings = Vec::new();
            group(&entries, &key, &sums, &mut findings).unwrap();

            let expected = expected.and_then(Pointer::parse);
            let expected = expected.map(|place| Finding::DifferentValues { place });
            assert_eq!(findings.pop(), expected, "{text}");
        }
    }
}
