//! The order in which a `join` or `reduce` gets its files.
//!
//! An item that makes several files numbers them, and each item that follows has the numbers of all
//! its ancestors as its `place`. Ids cannot give this order, because long ids are shortened to a hash.
//! Before a stage with `order: bytes`, a file also gets its number in that order, if this is another one.

use std::cmp::Ordering;

/// In a place, this stands between a number and the number of the same file in the order of bytes.
const BYTE_NUMBER: char = '~';

/// Sorts by name as people count: `page2` comes before `page10`.
///
/// Names of equal length are compared by their bytes. They are numbered with leading zeros or in
/// another base, such as `0a`, `10` and `1a`.
pub(crate) fn sort_by_name<T>(all: &mut [T], name: impl Fn(&T) -> &str) {
    let Some(length) = all.first().map(|first| name(first).len()) else {
        return;
    };
    if all.iter().all(|one| name(one).len() == length) {
        all.sort_by(|one, other| name(one).cmp(name(other)));
    } else {
        all.sort_by(|one, other| compare(name(one), name(other)));
    }
}

/// Compares texts byte by byte, but the numbers in them by their value.
fn compare(one: &str, other: &str) -> Ordering {
    let mut left = one.as_bytes();
    let mut right = other.as_bytes();
    while let (Some(first), Some(second)) = (left.first(), right.first()) {
        let order = if first.is_ascii_digit() && second.is_ascii_digit() {
            let first_number = take_number(&mut left);
            let second_number = take_number(&mut right);
            let by_length = first_number.len().cmp(&second_number.len());
            by_length.then(first_number.cmp(second_number))
        } else {
            left = &left[1..];
            right = &right[1..];
            first.cmp(second)
        };
        if order.is_ne() {
            return order;
        }
    }
    // Names such as `1` and `01` have the same value, but still need an order.
    left.len().cmp(&right.len()).then_with(|| one.cmp(other))
}

/// Removes the digits at the start of a text, and returns them without leading zeros.
fn take_number<'a>(text: &mut &'a [u8]) -> &'a [u8] {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (number, rest) = text.split_at(digits);
    *text = rest;
    let zeros = number.iter().take_while(|byte| **byte == b'0').count();
    &number[zeros..]
}

/// The place of the item with this number among all that were made from an item at `place`.
///
/// Places are compared as texts. The letter says how many digits follow, so that 9 comes before 10.
pub(crate) fn place_below(place: &str, number: usize) -> String {
    let digits = number.to_string();
    let length = char::from(b'a' + digits.len() as u8);
    format!("{place}{length}{digits}")
}

/// Adds to a place the last number that its item has in the order of bytes. The usual number stays in front and
/// differs from that of all other files, so places keep their usual order as texts.
pub(crate) fn with_byte_number(place: &str, number: usize) -> String {
    place_below(&format!("{place}{BYTE_NUMBER}"), number)
}

/// The place of an item in the order of bytes.
pub(crate) fn byte_place(place: &str) -> String {
    let mut byte_place = String::new();
    for piece in place.split(BYTE_NUMBER) {
        // Each further piece begins with the replacement for the last number and its letter.
        let digits_start = byte_place
            .trim_end_matches(|c: char| c.is_ascii_digit())
            .len();
        byte_place.truncate(digits_start);
        byte_place.pop();
        byte_place.push_str(piece);
    }
    byte_place
}

#[cfg(test)]
mod tests {
    use super::{place_below, sort_by_name};

    #[test]
    fn names_are_in_the_order_of_their_numbers() {
        for expected in [
            vec!["page-1.png", "page-2.png", "page-10.png", "page-100.png"],
            vec!["0a", "0f", "10", "1a"],
            vec!["a", "a01", "a1", "b"],
            vec!["1-2", "1-10", "02-1", "10"],
            vec!["9", "99999999999999999999999", "100000000000000000000000"],
            vec!["", "x"],
        ] {
            let mut names = expected.clone();
            names.reverse();
            sort_by_name(&mut names, |name| name);
            assert_eq!(names, expected);
        }
    }

    #[test]
    fn places_are_in_the_order_of_their_numbers() {
        let mut places: Vec<String> = (0..2000).map(|at| place_below("b7", at)).collect();
        let expected = places.clone();
        places.sort();
        assert_eq!(places, expected);
    }
}
