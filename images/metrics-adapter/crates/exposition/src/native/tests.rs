use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

#[test]
fn a_bucket_factor_selects_the_coarsest_schema_within_that_factor() {
    let table = [
        (1.002, Some(8)),
        (1.0027, Some(8)),
        (1.1, Some(3)),
        (1.2, Some(2)),
        (1.5, Some(1)),
        (2.0, Some(0)),
        (4.0, Some(-1)),
        (65_536.0, Some(-4)),
        (f64::INFINITY, Some(-4)),
        (1.000_001, Some(8)),
        (1.0, None),
        (0.0, None),
        (-3.0, None),
        (f64::NAN, None),
    ];
    for (factor, schema) in table {
        let native = NativeHistogram::new(factor, 0);
        assert_eq!(native.map(|native| native.schema()), schema, "{factor}");
    }
}

#[test]
fn powers_are_the_upper_bounds_of_their_buckets() {
    let table = [
        (1.0, 0, 0),
        (1.000_1, 0, 1),
        (2.0, 0, 1),
        (0.5, 0, -1),
        (1.0, 3, 0),
        (2.0, 3, 8),
        (0.75, 3, -3),
        (1.0, -1, 0),
        (2.0, -1, 1),
        (4.0, -1, 1),
        (4.1, -1, 2),
        (0.25, -1, -1),
        (0.3, -1, 0),
        (1e300, -4, 63),
        (1e-300, -4, -62),
    ];
    for (value, schema, expected) in table {
        assert_eq!(index(value, schema), expected, "{value} in schema {schema}");
    }
}

#[test]
fn tiny_values_go_to_the_zero_bucket_and_non_finite_values_are_ignored() {
    let mut native = NativeHistogram::new(1.1, 0).unwrap();
    for value in [
        0.0,
        -0.0,
        1e-40,
        -1e-40,
        5e-324,
        ZERO_THRESHOLD,
        f64::NAN,
        f64::INFINITY,
    ] {
        native.observe(value, 1.0);
    }
    assert_eq!((native.zero_count(), native.count()), (6.0, 6.0));
}

#[test]
fn counts_saturate_at_the_largest_float() {
    // One that may have one bucket, so that buckets are merged too.
    for buckets_max in [0, 1] {
        let mut native = NativeHistogram::new(1.1, buckets_max).unwrap();
        for value in [0.0, 0.0, 1.0, 1.0, 1.5, -1.0, -1.0] {
            native.observe(value, 1e308);
        }
        let counts: Vec<f64> = native
            .positive()
            .iter()
            .chain(native.negative())
            .map(|(_, count)| *count)
            .collect();
        assert!(
            counts
                .iter()
                .chain([&native.zero_count()])
                .all(|it| it.is_finite()),
            "{counts:?}"
        );
        assert_eq!(native.count(), f64::MAX);
    }
}

#[test]
fn small_gaps_are_filled_and_large_gaps_start_a_new_span() {
    let mut spans = Spans::default();
    type Case<'a> = (&'a [i32], &'a [(i32, u32)], usize);
    let table: [Case<'_>; 5] = [
        (&[], &[], 0),
        (&[-5], &[(-5, 1)], 1),
        (&[0, 1, 2], &[(0, 3)], 3),
        (&[-1, 2], &[(-1, 4)], 4),
        (&[-7, -3, -2, 10], &[(-7, 1), (3, 2), (11, 1)], 4),
    ];
    for (indexes, runs, counts) in table {
        let buckets: Vec<(i32, f64)> = indexes.iter().map(|index| (*index, 1.0)).collect();
        spans.fill(&buckets);
        assert_eq!(
            (&spans.runs[..], spans.counts.len()),
            (runs, counts),
            "{indexes:?}"
        );
    }
}

/// Buckets by trying bound after bound.
fn naive(values: &[(f64, f64)], schema: i32) -> BTreeMap<i32, f64> {
    let growth = 2_f64.powi(-schema);
    let mut buckets = BTreeMap::new();
    for &(value, weight) in values {
        let mut index = -2_000;
        while (f64::from(index) * growth).exp2() < value {
            index += 1;
        }
        *buckets.entry(index).or_insert(0.0) += weight;
    }
    buckets
}

proptest! {
    #[test]
    fn buckets_are_those_of_a_naive_search(
        values in prop::collection::vec((-20.0..20.0_f64, 1..5_u8, any::<bool>()), 1..60),
        factor in prop::sample::select(vec![1.02, 1.1, 1.5, 2.0, 5.0, 300.0]),
        buckets_max in 2..40_u32,
    ) {
        let mut native = NativeHistogram::new(factor, buckets_max).unwrap();
        let mut sides = [Vec::new(), Vec::new()];
        let mut total = 0.0;
        for (power, weight, positive) in values {
            let value = power.exp2();
            let weight = f64::from(weight);
            native.observe(if positive { value } else { -value }, weight);
            sides[usize::from(positive)].push((value, weight));
            total += weight;
        }
        let buckets = native.positive().len() + native.negative().len();
        prop_assert!(buckets <= buckets_max as usize || native.schema() == SCHEMA_MIN);
        for (side, buckets) in sides.iter().zip([native.negative(), native.positive()]) {
            let expected: Vec<(i32, f64)> = naive(side, native.schema()).into_iter().collect();
            prop_assert_eq!(buckets, &expected[..]);
        }
        prop_assert_eq!(native.count(), total);
    }
}

#[test]
fn adding_by_index_equals_observing_a_value_of_each_bucket() {
    let counts = || {
        let indexes = || (-700..700).step_by(7).chain([i32::MAX]);
        let positive = indexes().map(NativeBucket::Positive);
        let all = positive.chain(indexes().map(NativeBucket::Negative));
        all.chain([NativeBucket::Zero]).zip((1..).map(f64::from))
    };
    for (schema, buckets_max) in [(8, 0), (3, 0), (3, 40), (0, 20), (-2, 0)] {
        let mut observed = NativeHistogram::new(1.001, buckets_max).unwrap();
        observed.limit_schema(schema);
        let mut added = observed.clone();
        for _ in 0..3 {
            for (bucket, count) in counts() {
                observed.observe(bucket.middle(schema), count);
            }
            for (bucket, count) in added.add_to_existing(schema, counts()) {
                added.observe(bucket.middle(schema), count);
            }
            assert_eq!(added, observed, "{schema} {buckets_max}");
        }
    }
}
