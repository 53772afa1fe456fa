use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use super::super::cell::{CellKind, Options};
use super::{BLOCK_FAMILIES_MAX, Families, Family, Members};

fn family(name: &str) -> Family {
    Family {
        is_only_restored: false,
        is_evictable: false,
        serial: 1,
        name: name.into(),
        help: Arc::default(),
        members: Members::default(),
        options: Options::None,
        bytes: 0,
        stored: CellKind::Counter,
    }
}

fn names_from(families: &Families, name: &str) -> Vec<String> {
    families
        .from(name)
        .map(|family| family.name.to_string())
        .collect()
}

#[test]
fn a_family_with_one_series_is_small() {
    assert!(size_of::<Option<Family>>() <= 80);
}

#[test]
fn names_that_arrive_in_order_fill_whole_blocks() {
    let mut families = Families::default();
    for number in 0..4 * BLOCK_FAMILIES_MAX {
        families.insert(family(&format!("name{number:05}")));
    }
    assert_eq!(families.blocks.len(), 4);
}

#[test]
fn members_keep_their_order() {
    let mut members = Members::default();
    assert!(members.as_slice().is_empty());
    for slot in 1..=4 {
        members.push(slot);
    }
    assert_eq!(members.as_slice(), [1, 2, 3, 4]);
    members.retain(|slot| slot % 2 == 0);
    assert_eq!(members.as_slice(), [2, 4]);
    members.retain(|_| false);
    members.push(5);
    assert_eq!(members.as_slice(), [5]);
    members.retain(|_| true);
    assert_eq!(members.as_slice(), [5]);
    members.retain(|_| false);
    assert!(members.as_slice().is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Adds and removes families, and compares them with those of a plain map.
    #[test]
    fn families_are_found_and_in_order(
        steps in prop::collection::vec((0..5_u8, 0..2_000_u32), 1..4_000),
        from in 0..2_000_u32,
    ) {
        let mut families = Families::default();
        let mut model = BTreeMap::new();
        for (step, number) in steps {
            let name = format!("name{number}");
            let found = families.find(&name);
            prop_assert_eq!(found, model.get(&name).copied());
            match found {
                None => {
                    model.insert(name.clone(), families.insert(family(&name)));
                }
                Some(index) if step == 0 => {
                    let removed = families.remove(index);
                    prop_assert_eq!(&*removed.unwrap().name, &*name);
                    prop_assert!(families.remove(index).is_none());
                    model.remove(&name);
                }
                Some(_) => {}
            }
            prop_assert_eq!(families.len(), model.len());
        }

        let sorted: Vec<String> = model.keys().cloned().collect();
        prop_assert_eq!(names_from(&families, ""), sorted);
        let from = format!("name{from}");
        let rest: Vec<String> = model.range(from.clone()..).map(|(name, _)| name.clone()).collect();
        prop_assert_eq!(names_from(&families, &from), rest);
    }
}
