//! The command `advise`: estimates the latency of requests that wait for many leaves. Such a request is as slow as
//! the slowest leaf.
//!
//! The estimate assumes that the latency of a leaf has a lognormal distribution. Two quantiles determine such a
//! distribution. If one leaf responds within a given time with probability `p`, then `n` leaves do so with probability
//! `p` to the power of `n`.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use crate::config::AdviseArgs;

/// The 99th percentile of the standard normal distribution.
const NORMAL_P99: f64 = 2.326_347_9;

/// Numbers of leaves for which the latency is estimated.
const LEAVES: [u32; 9] = [1, 2, 4, 8, 16, 32, 64, 128, 256];

/// Prints a line for each number of leaves.
pub(crate) fn run(args: &AdviseArgs) -> anyhow::Result<ExitCode> {
    let leaf_p50 = millis(args.leaf_p50);
    let leaf_p99 = millis(args.leaf_p99);
    anyhow::ensure!(
        leaf_p50 > 0.0,
        "--leaf-p50 must be longer than 0, such as 5ms"
    );
    anyhow::ensure!(
        leaf_p99 >= leaf_p50,
        "--leaf-p99 is shorter than --leaf-p50; a 99th percentile is never below the median"
    );

    if !args.json {
        // The title goes to standard error, because programs read standard output line by line.
        let title = "latency of requests that wait for n leaves, in milliseconds:";
        writeln!(std::io::stderr(), "{title}")?;
    }
    let mut out = std::io::stdout().lock();
    for n in LEAVES {
        let p50 = request_latency(leaf_p50, leaf_p99, n, 0.5);
        let p99 = request_latency(leaf_p50, leaf_p99, n, 0.99);
        if args.json {
            writeln!(out, r#"{{"n":{n},"p50_ms":{p50:.1},"p99_ms":{p99:.1}}}"#)?;
        } else {
            writeln!(out, "n={n} p50_ms={p50:.1} p99_ms={p99:.1}")?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// A quantile of the latency of requests that wait for `n` leaves.
fn request_latency(leaf_p50: f64, leaf_p99: f64, n: u32, quantile: f64) -> f64 {
    let deviation = (leaf_p99 / leaf_p50).ln() / NORMAL_P99;
    let leaf_quantile = quantile.powf(1.0 / f64::from(n));
    leaf_p50 * (deviation * normal_quantile(leaf_quantile)).exp()
}

/// A quantile of the standard normal distribution, found by bisection. `probability` must be at least 0.5.
fn normal_quantile(probability: f64) -> f64 {
    let mut low = 0.0;
    let mut high = 10.0;
    for _ in 0..60 {
        let middle = f64::midpoint(low, high);
        if normal_probability(middle) < probability {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}

/// The probability that a value of the standard normal distribution is below `x` (Abramowitz and Stegun, 26.2.17).
/// `x` must not be negative.
fn normal_probability(x: f64) -> f64 {
    const FACTORS: [f64; 5] = [
        0.319_381_530,
        -0.356_563_782,
        1.781_477_937,
        -1.821_255_978,
        1.330_274_429,
    ];
    let t = 1.0 / (1.0 + 0.231_641_9 * x);
    let mut polynomial = 0.0;
    for factor in FACTORS.iter().rev() {
        polynomial = (polynomial + factor) * t;
    }
    let density = (-x * x / 2.0).exp() / (2.0 * std::f64::consts::PI).sqrt();
    1.0 - density * polynomial
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latency_of_a_request_grows_with_its_number_of_leaves() {
        let is_close = |found: f64, expected: f64| (found / expected - 1.0).abs() < 0.01;
        assert!(is_close(request_latency(5.0, 40.0, 1, 0.5), 5.0));
        assert!(is_close(request_latency(5.0, 40.0, 1, 0.99), 40.0));
        // Half of the requests to 69 leaves meet a leaf that is slower than its 99th percentile.
        assert!(is_close(request_latency(5.0, 40.0, 69, 0.5), 40.0));
    }
}
