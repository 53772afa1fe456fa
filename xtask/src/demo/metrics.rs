//! The demo of the recipe `metrics`: Prometheus reads the metrics of a JVM and of a statsd
//! application, while the JVM crashes, an adapter is killed, and too many metrics arrive.

use std::time::Instant;

use anyhow::{Result, ensure};
use e2e::metrics::{Memory, Metrics, SEEN_WITHIN, Sample, Side, value_of};
use e2e::wait;

use super::{Args, hint, show, step};

/// Number of lines for one counter, which the mailer sends as fast as it can.
const BURST: u64 = 100_000;
/// Number of lines for different metrics.
const FLOOD: u64 = 1_000_000;
/// Query for the number of mails that the adapter has counted.
const SENT: &str = "sum(mailer_sent_total)";
/// Metric with the time at which the JVM started.
const STARTED: &str = "process_start_time_seconds{job=\"shop\"}";

pub(super) fn run(args: &Args) -> Result<()> {
    step(
        "Start a shop in a JVM, a mailer that sends statsd, an adapter beside each, and Prometheus.",
    );
    println!("Waiting until the containers of compose/metrics.yml are healthy …");
    let recipe = Metrics::start()?;
    show(
        &recipe.compose,
        args.keep,
        || steps(&recipe),
        || addresses(&recipe),
    )
}

fn addresses(recipe: &Metrics) -> Result<Vec<(&'static str, String)>> {
    let mut addresses = vec![("Prometheus", format!("{}/graph", recipe.prometheus()?))];
    for side in [Side::Shop, Side::Mailer] {
        let metrics = recipe.page_address(side)?;
        let adapter = recipe.probe(side)?;
        addresses.push((side.app(), format!("{}/", recipe.app(side)?)));
        addresses.push(("  its metrics", format!("{metrics}/metrics")));
        addresses.push(("  its adapter's own", format!("{adapter}/metrics")));
    }
    Ok(addresses)
}

fn steps(recipe: &Metrics) -> Result<()> {
    show_metrics(recipe)?;
    send_burst(recipe)?;
    crash_jvm(recipe)?;
    kill_adapter(recipe)?;
    send_flood(recipe)
}

fn show_metrics(recipe: &Metrics) -> Result<()> {
    step("Neither application supports Prometheus, yet Prometheus has the metrics of both.");
    println!("Metrics of the shop. The adapter reads its JMX beans without a JVM of its own:");
    for name in [
        "shop_orders_placed_total",
        "shop_stock",
        "jvm_memory_used_bytes",
    ] {
        print_series(recipe, name)?;
    }
    println!("Metrics of the mailer. Their labels come from statsd tags and metric names:");
    for name in ["mailer_sent_total", "mailer_queue", "mailer_recipients"] {
        print_series(recipe, name)?;
    }

    let quantile = "histogram_quantile(0.9, sum(mailer_delivery_seconds))";
    let p90_s = recipe.await_number("a native histogram", quantile, |it| it > 0.0)?;
    println!(
        "90 % of mails are delivered within {:.0} ms. Prometheus computes that from a native \
         histogram:",
        p90_s * 1e3
    );
    println!("  {quantile}");
    println!("All metrics of the shop, and those of the mailer:");
    for side in [Side::Shop, Side::Mailer] {
        hint(&format!(
            "curl http://{}/metrics",
            recipe.page_address(side)?
        ));
    }
    Ok(())
}

fn send_burst(recipe: &Metrics) -> Result<()> {
    step("Send 100,000 lines for one counter, as fast as the mailer can. Each of them is counted.");
    let start = Instant::now();
    let sent = recipe.burst(BURST)?.burst;
    let mut counted = 0.0;
    wait::until("all lines", SEEN_WITHIN, || {
        counted = recipe
            .on_page(Side::Mailer, "mailer_burst_total")?
            .unwrap_or_default();
        Ok((counted >= sent as f64).then_some(()))
    })?;
    println!(
        "{sent} lines sent, {counted} counted, in {:.1} s",
        start.elapsed().as_secs_f64()
    );
    ensure!(
        counted == sent as f64,
        "metrics-adapter counted more statsd lines than the demo sent"
    );
    hint(&format!(
        "curl -X POST 'http://{}/burst?count={BURST}'",
        recipe.app(Side::Mailer)?
    ));
    Ok(())
}

fn crash_jvm(recipe: &Metrics) -> Result<()> {
    step("Crash the JVM. Another one starts in its place, and the adapter reads its metrics.");
    let first_start = recipe.await_number("the start of the JVM", STARTED, |it| it > 0.0)?;
    let placed = "sum(shop_orders_placed_total)";
    let placed_before = recipe.number(placed)?.unwrap_or_default();

    let crash = Instant::now();
    recipe.crash_jvm()?;
    hint(&format!(
        "curl -X POST http://{}/crash",
        recipe.app(Side::Shop)?
    ));
    recipe.await_number("another JVM", STARTED, |start| start > first_start)?;
    println!(
        "Prometheus has the metrics of the new JVM after {:.1} s.",
        crash.elapsed().as_secs_f64()
    );
    println!(
        "Orders: {placed_before} with the old JVM, {} with the new one, which counts from 0",
        recipe.number(placed)?.unwrap_or_default()
    );
    recipe.settle()
}

fn kill_adapter(recipe: &Metrics) -> Result<()> {
    step("Kill the adapter of the mailer. The mailer is not affected.");
    println!(
        "Mails counted in Prometheus: {}",
        recipe.number(SENT)?.unwrap_or_default()
    );
    recipe.compose.control("kill", Side::Mailer.adapter())?;
    hint(&format!(
        "{} kill {}",
        recipe.compose.hint()?,
        Side::Mailer.adapter()
    ));
    let up = "up{job=\"mailer\"}";
    recipe.await_number("a target that is down", up, |up| up == 0.0)?;
    println!(
        "Prometheus cannot reach the adapter. The mailer has sent {} mails and sends more …",
        recipe.sent()?.sent
    );

    recipe.compose.control("start", Side::Mailer.adapter())?;
    recipe.await_number("a target that is up", up, |up| up == 1.0)?;
    recipe.settle()?;
    println!(
        "Mails counted in Prometheus: {}. The adapter's counters were reset to 0, which rate() \
         takes into account.",
        recipe.number(SENT)?.unwrap_or_default()
    );
    Ok(())
}

fn send_flood(recipe: &Metrics) -> Result<()> {
    step(
        "Send a million lines with distinct metric names, like an application that puts user IDs \
         into names.",
    );
    let adapter = Side::Mailer.adapter();
    let memory_before = recipe.memory(adapter)?;
    recipe.flood(FLOOD)?;
    hint(&format!(
        "curl -X POST 'http://{}/flood?count={FLOOD}'",
        recipe.app(Side::Mailer)?
    ));

    let overflow = "mailer_opened_total{overflow=\"true\"}";
    let overflow_value = wait::until("the overflow series", SEEN_WITHIN, || {
        recipe.on_page(Side::Mailer, overflow)
    })?;
    let page = recipe.page(Side::Mailer)?;
    let series = page.lines().filter(|line| !line.starts_with('#')).count();
    println!(
        "The adapter keeps at most 5,000 series for the mailer. /metrics has {series}, because it \
         includes the adapter's own metrics."
    );
    println!("Everything above the limit is added up in one series:");
    println!("  {overflow} {overflow_value}");
    println!(
        "The adapter is limited to half a CPU, so the kernel drops most packets, each with many \
         lines. The adapter counts received and dropped packets:"
    );
    for name in [
        "statsd_exporter_udp_packets_total",
        "statsd_exporter_udp_packet_drops_total",
    ] {
        println!("  {name} {}", value_of(&page, name).unwrap_or_default());
    }
    print_memory(&memory_before, &recipe.memory(adapter)?);

    let sent = recipe.await_number("mails", SENT, |it| it > 0.0)?;
    recipe.await_number("further mails", SENT, |it| it > sent)?;
    println!("Metrics that existed before the flood are still counted.");
    hint(&format!(
        "curl http://{}/metrics",
        recipe.probe(Side::Mailer)?
    ));
    Ok(())
}

fn print_memory(before: &Memory, after: &Memory) {
    println!(
        "Memory of the adapter: {:.1} MB before, {:.1} MB after; the limit is {:.0} MB",
        before.bytes as f64 / 1e6,
        after.bytes as f64 / 1e6,
        after.bytes_max as f64 / 1e6
    );
}

/// Waits until Prometheus has a metric, and prints all its series.
fn print_series(recipe: &Metrics, name: &str) -> Result<()> {
    recipe.await_number(name, &format!("count({name})"), |series| series > 0.0)?;
    for sample in recipe.query(name)? {
        println!("  {name}{} {}", labels(&sample), sample.value);
    }
    Ok(())
}

/// The labels of a series as in PromQL, without those that Prometheus adds.
fn labels(sample: &Sample) -> String {
    let mut labels = Vec::new();
    for (name, value) in sample.labels.as_object().into_iter().flatten() {
        if !["__name__", "instance", "job"].contains(&name.as_str()) {
            labels.push(format!("{name}={value}"));
        }
    }
    if labels.is_empty() {
        String::new()
    } else {
        format!("{{{}}}", labels.join(","))
    }
}
