use super::AttributeIndex;

fn wanted(count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("Attribute{number}"))
        .collect()
}

#[test]
fn attributes_are_found_in_any_order_and_only_once() {
    let wanted = wanted(30);
    let mut places = AttributeIndex::new(&wanted);
    for (name, place) in [
        (0, Some(0)),
        (2, Some(2)),
        (29, Some(29)),
        (1, Some(1)),
        (2, None),
        (3, Some(3)),
        (99, None),
        (3, None),
        (4, Some(4)),
    ] {
        assert_eq!(places.find(&format!("Attribute{name}")), place, "{name}");
    }
    assert_eq!(AttributeIndex::new(&[]).find("X"), None);
}

#[test]
fn a_reply_in_reverse_order_is_looked_up_in_a_map() {
    let wanted = wanted(1000);
    let mut places = AttributeIndex::new(&wanted);
    assert_eq!(places.find(&wanted[0]), Some(0));
    assert!(places.map.is_none(), "the usual order needs no map");

    // Without the map, the number of comparisons would grow with the square of the attributes.
    for (at, name) in wanted.iter().enumerate().skip(1).rev() {
        assert_eq!(places.find(name), Some(at));
        assert!(places.map.is_some());
    }
}
