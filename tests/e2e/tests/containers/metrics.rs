//! The recipe `metrics` with faults: a real Prometheus gets the metrics of both applications.

use anyhow::{Context, Result, ensure};
use e2e::docker::inspect;
use e2e::metrics::{Memory, Metrics, SEEN_WITHIN, Side, value_of};
use e2e::wait;
use testing::http;

/// Number of lines in a burst. Each of them must be counted.
const BURST: u64 = 20_000;
/// Number of lines for different metrics. That is far more than the adapter's limits.
const FLOOD: u64 = 400_000;
/// The adapter's limit of series in the recipe.
const SERIES_MAX: usize = 5_000;
/// The adapter's limit of series of one metric in the recipe.
const FAMILY_SERIES_MAX: usize = 1_000;

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("metrics");
}

#[test]
fn prometheus_has_the_metrics_of_both_applications_whatever_breaks() {
    on_a_copy(|recipe| {
        prometheus_has_all_metrics(recipe)?;
        a_flood_of_names_stays_within_the_limits(recipe)?;
        a_jvm_that_died_or_froze_is_read_again(recipe)?;
        killed_adapters_come_back(recipe)?;
        stops_cleanly(recipe, Side::Shop)?;
        stops_cleanly(recipe, Side::Mailer)
    });
}

fn prometheus_has_all_metrics(recipe: &Metrics) -> Result<()> {
    runs_with_least_privileges(recipe)?;
    beans_became_series(recipe)?;
    lines_became_series(recipe)?;
    native_histograms_arrive(recipe)?;

    let burst = recipe.burst(BURST)?.burst as f64;
    wait::until("every line of a burst", SEEN_WITHIN, || {
        let counted = recipe.on_page(Side::Mailer, "mailer_burst_total")?;
        Ok((counted == Some(burst)).then_some(()))
    })?;
    recipe.await_number("the burst in Prometheus", "mailer_burst_total", |counted| {
        counted == burst
    })?;
    Ok(())
}

fn a_jvm_that_died_or_froze_is_read_again(recipe: &Metrics) -> Result<()> {
    const STARTED: &str = "process_start_time_seconds{job=\"shop\"}";
    let first_start = recipe.await_number("the start of the JVM", STARTED, |it| it > 0.0)?;
    recipe.crash_jvm()?;
    recipe.await_number("another JVM", STARTED, |start| start > first_start)?;
    recipe.settle()?;
    new_orders_are_counted(recipe)?;

    // The connections to a frozen JVM stay open, but it does not respond. Meanwhile its input is down,
    // and has no values.
    const TIMEOUTS: &str = "jmx_scrape_timeout_total";
    let timeouts_before = recipe.await_number("timeouts so far", TIMEOUTS, |it| it >= 0.0)?;
    recipe.compose.control("pause", Side::Shop.app())?;
    let timeout = recipe.await_number("a timeout", TIMEOUTS, |it| it > timeouts_before);
    let shown = recipe.number("count(shop_stock)");
    let error = recipe.number("jmx_scrape_error");
    let livez = http::get(recipe.probe(Side::Shop)?, "/livez");
    recipe.compose.control("unpause", Side::Shop.app())?;

    timeout?;
    ensure!(shown?.is_none(), "old values are shown as new ones");
    ensure!(error? == Some(1.0), "the input is not down");
    ensure!(livez?.status == 200, "the adapter waits for its JVM");
    recipe.settle()?;
    new_orders_are_counted(recipe)
}

fn killed_adapters_come_back(recipe: &Metrics) -> Result<()> {
    for side in [Side::Mailer, Side::Shop] {
        let up = format!("up{{job=\"{}\"}}", side.app());
        recipe.compose.control("kill", side.adapter())?;
        recipe.await_number("a target that is down", &up, |it| it == 0.0)?;
        if side == Side::Mailer {
            let sent_before = recipe.sent()?.sent;
            wait::until("mails without an adapter", SEEN_WITHIN, || {
                Ok((recipe.sent()?.sent > sent_before).then_some(()))
            })?;
        }
        recipe.compose.control("start", side.adapter())?;
        recipe.await_number("a target that is up", &up, |it| it == 1.0)?;
    }
    recipe.settle()?;
    new_orders_are_counted(recipe)?;

    // The adapter has started to count at 0, so it has counted fewer mails than were sent.
    // Prometheus takes that into account when it computes a rate.
    let counted = recipe.await_number("mails", "sum(mailer_sent_total)", |it| it > 0.0)?;
    ensure!(
        counted < recipe.sent()?.sent as f64,
        "{counted} mails counted after a restart"
    );
    recipe.await_number(
        "a rate across the restart",
        "sum(rate(mailer_sent_total[1m]))",
        |rate| rate > 0.0,
    )?;
    Ok(())
}

fn a_flood_of_names_stays_within_the_limits(recipe: &Metrics) -> Result<()> {
    let idle_memory = recipe.memory(Side::Mailer.adapter())?;
    let unaccounted_before = recipe.unaccounted()?;
    recipe.flood(FLOOD)?;
    const OVERFLOW: &str = "mailer_opened_total{overflow=\"true\"}";
    wait::until("the overflow series", SEEN_WITHIN, || {
        recipe.on_page(Side::Mailer, OVERFLOW)
    })?;

    let page = recipe.page(Side::Mailer)?;
    let opened = series_with_prefix(&page, "mailer_opened_total{");
    ensure!(
        opened <= FAMILY_SERIES_MAX + 1,
        "{opened} series of one metric, {FAMILY_SERIES_MAX} are allowed"
    );
    let users = series_with_prefix(&page, "mailer_user_");
    ensure!(
        users <= SERIES_MAX + 1,
        "{users} series, {SERIES_MAX} are allowed"
    );
    let overflow = value_of(&page, OVERFLOW).unwrap_or_default();
    ensure!(overflow > 0.0, "the overflow series is 0");

    let Memory { bytes, bytes_max } = recipe.memory(Side::Mailer.adapter())?;
    ensure!(
        bytes < bytes_max / 2,
        "{bytes} bytes of {bytes_max} after a flood: {idle_memory:?}"
    );

    // The kernel reports dropped packets together with the next packet that it delivers.
    let mut unaccounted = 0;
    wait::until("an account of every packet", SEEN_WITHIN, || {
        unaccounted = recipe.unaccounted()?;
        Ok((unaccounted == unaccounted_before).then_some(()))
    })
    .with_context(|| {
        format!("{unaccounted} packets unaccounted for, {unaccounted_before} before")
    })?;

    // Series that existed before the flood are still counted.
    let sent = recipe.await_number("mails", "sum(mailer_sent_total)", |it| it > 0.0)?;
    recipe.await_number("more mails", "sum(mailer_sent_total)", |it| it > sent)?;
    Ok(())
}

/// Runs a test on its own copy of the recipe. A failed test panics while the containers are still
/// there, so that their logs are printed.
fn on_a_copy(test: impl FnOnce(&Metrics) -> Result<()>) {
    let recipe = Metrics::start().unwrap_or_else(|error| panic!("{error:#}"));
    test(&recipe).unwrap_or_else(|error| panic!("{error:#}"));
}

fn series_with_prefix(page: &str, prefix: &str) -> usize {
    page.lines().filter(|line| line.starts_with(prefix)).count()
}

fn beans_became_series(recipe: &Metrics) -> Result<()> {
    for (what, query) in [
        ("an attribute", "shop_orders_placed_total{region=\"eu\"}"),
        (
            "a composite value",
            "shop_handling_seconds_total{region=\"us\"}",
        ),
        ("a row of a table", "shop_stock{good=\"tea\"}"),
        ("a text as a label", "shop_state{state=\"open\"}"),
        ("a bean of the JVM", "jvm_memory_used_bytes{area=\"heap\"}"),
    ] {
        recipe.await_number(what, query, |value| value > 0.0)?;
    }
    new_orders_are_counted(recipe)
}

fn new_orders_are_counted(recipe: &Metrics) -> Result<()> {
    const PLACED: &str = "shop_orders_placed_total{region=\"eu\"}";
    let before = recipe.await_number("orders", PLACED, |placed| placed > 0.0)?;
    recipe.order(1_000)?;
    // The shop refuses one of ten orders.
    recipe.await_number("further orders", PLACED, |placed| placed >= before + 900.0)?;
    Ok(())
}

fn lines_became_series(recipe: &Metrics) -> Result<()> {
    for (what, query) in [
        (
            "a counter with tags",
            "mailer_sent_total{template=\"welcome\",region=\"eu\"}",
        ),
        ("a gauge", "mailer_queue >= bool 0"),
        ("the members of a set", "mailer_recipients"),
    ] {
        recipe.await_number(what, query, |value| value > 0.0)?;
    }
    let dropped = recipe.query("{__name__=~\"mailer_debug.*|dropped.*\"}")?;
    ensure!(dropped.is_empty(), "the mapping drops these: {dropped:?}");
    Ok(())
}

fn native_histograms_arrive(recipe: &Metrics) -> Result<()> {
    // The function histogram_count only works with native histograms.
    let count = "histogram_count(mailer_delivery_seconds{region=\"eu\"})";
    recipe.await_number("a native histogram", count, |count| count > 0.0)?;
    let median = "histogram_quantile(0.5, sum(mailer_delivery_seconds))";
    // The mailer draws the times from a distribution whose median is exp(4) = 55 ms.
    recipe.await_number("a median near 0.055 s", median, |median_s| {
        (0.01..0.3).contains(&median_s)
    })?;

    // A client that requests the text format gets the buckets that the mapping names.
    let page = recipe.page(Side::Mailer)?;
    ensure!(
        page.contains("mailer_delivery_seconds_bucket{"),
        "no classic buckets:\n{page}"
    );
    Ok(())
}

fn runs_with_least_privileges(recipe: &Metrics) -> Result<()> {
    for side in [Side::Shop, Side::Mailer] {
        let container = recipe.compose.container(side.adapter())?;
        crate::has_least_privileges(&container)?;
        assert_eq!(http::get(recipe.probe(side)?, "/readyz")?.status, 200);
        assert!(recipe.own_metrics(side)?.contains("metrics_adapter_"));
    }
    Ok(())
}

fn stops_cleanly(recipe: &Metrics, side: Side) -> Result<()> {
    recipe.compose.control("stop", side.adapter())?;
    let container = recipe.compose.container(side.adapter())?;
    let exit_code = inspect(&container, "{{.State.ExitCode}}")?;
    // After ten seconds the Docker engine kills the process, and the exit code is 137.
    assert_eq!(exit_code, "0", "{side:?}");
    Ok(())
}
