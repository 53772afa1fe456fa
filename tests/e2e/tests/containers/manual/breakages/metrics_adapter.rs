//! The adapter of the guide "one endpoint", beside a statsd client and prometheus_client, and the README's adapter
//! behind `--forward-udp`. The reference is the application's own record of its sales.

use anyhow::{Context, Result, ensure};

use super::deployment::{Deployment, cell, inapplicable, writes_no_volume};
use super::journal::Journal;
use super::retry::eventually;

const README: &str = "images/metrics-adapter/README.md";
const METRICS: &str = "demo-metrics-1 /metrics-adapter";
const CONFIG: &str = "metrics/metrics-adapter.yml";
const SCRAPE: &str = "curl -sf -H 'X-Prometheus-Scrape-Timeout-Seconds: 10' localhost:9102/metrics";

fn prepare(it: &Deployment) -> Result<()> {
    it.reader
        .save_files_of_section("docs/metrics-adapter/one-endpoint.md", "In Compose")?;
    // This application has no JVM and no exporters.
    it.run(&format!("sed -i '/jmx\\|exporter/d' {CONFIG}"))
}

fn start(it: &Deployment) -> Result<()> {
    it.limit("metrics", "metrics-adapter")?;
    it.client("app", "sales.py")?;
    it.run("docker compose up -d metrics")?;
    eventually(|| it.run(&format!("docker exec {METRICS} healthcheck ready")))?;
    it.run("docker compose up -d app")?;
    it.journal.wait_for_work()?;
    it.run(SCRAPE)
}

/// The sum of the samples that begin with `prefix`.
fn sum(page: &str, prefix: &str) -> Result<usize> {
    let mut sum = 0.0;
    for line in page.lines().filter(|line| line.starts_with(prefix)) {
        sum += line.rsplit(' ').next().context("a value")?.parse::<f64>()?;
    }
    Ok(sum as usize)
}

/// Waits until a metric equals the number of sales that `count` finds in the journal.
fn check_metric(it: &Deployment, name: &str, count: impl Fn() -> Result<usize>) -> Result<()> {
    it.pause_clients()?;
    eventually(|| {
        let exported = sum(&it.output(SCRAPE)?, name)?;
        let sales = count()?;
        ensure!(
            exported == sales,
            "{name} is {exported} after {sales} sales"
        );
        Ok(())
    })?;
    it.resume_clients()
}

/// statsd must have all sales, and the Prometheus input those since `start` of the running replicas.
fn check_sales(it: &Deployment, start: &Journal) -> Result<()> {
    it.journal.wait_for_work()?;
    let running = it.output("docker ps -q --filter name=demo-app")?;
    check_metric(it, "pulled_sales_total", || {
        Ok(start
            .successes()?
            .iter()
            .filter(|sale| running.contains(&sale.host))
            .count())
    })?;
    check_metric(it, "pushed_sales", || Ok(it.journal.successes()?.len()))?;
    it.journal.expect_no_failure()
}

fn check_unharmed(it: &Deployment) -> Result<()> {
    check_sales(it, &it.journal)?;
    it.status(METRICS).is_ok()
}

/// A scrape must have the statsd series, and report the Prometheus input as down.
fn check_input_is_down(it: &Deployment, finding: &str) -> Result<()> {
    let page = it.output(SCRAPE)?;
    ensure!(
        sum(&page, "pushed_sales")? > 0 && !page.contains("pulled_sales"),
        "{page}"
    );
    ensure!(
        page.contains("\nmetrics_adapter_input_up") && sum(&page, "metrics_adapter_input_up")? == 0,
        "{page}"
    );
    it.status(METRICS).shows(finding)
}

#[test]
fn scale() -> Result<()> {
    cell("the counts of all replicas are exact", |it| {
        prepare(it)?;
        start(it)?;
        it.scale("app", 3)?;
        it.journal.wait_for_hosts(3)?;
        check_unharmed(it)?;
        it.scale("app", 1)?;
        check_unharmed(it)
    })
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "counts stay exact through a reload and a new application",
        |it| {
            prepare(it)?;
            start(it)?;
            it.edit(CONFIG, "name: app", "name: shop")?;
            it.run(&format!(
                "docker exec {METRICS} ctl reload; {SCRAPE} | grep 'pulled_sales.*shop'"
            ))?;
            it.recreate("app")?;
            check_unharmed(it)
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "a dead source is down, with a finding, and is found at its new address",
        |it| {
            prepare(it)?;
            start(it)?;
            it.pause_clients()?;
            it.replace("demo-app-1", "demo_default", || {
                // Until the next DNS lookup, the finding also has the address of the dead replica.
                check_input_is_down(it, "app...: down")
            })?;
            let restart = it.journal.rest()?;
            it.resume_clients()?;
            check_sales(it, &restart)?;
            it.status(METRICS).clears(": down")
        },
    )
}

#[test]
fn replace_the_adapter() -> Result<()> {
    cell(
        "statsd goes to the old address until the application restarts, with a warning",
        |it| {
            prepare(it)?;
            start(it)?;
            it.replace("demo-metrics-1", "demo_default", || Ok(()))?;
            it.journal.wait_for_work()?;
            check_metric(it, "pulled_sales_total", || {
                Ok(it.journal.successes()?.len())
            })?;
            check_metric(it, "pushed_sales", || Ok(0))?;
            it.status(METRICS).shows("warning...statsd")?;

            it.run("docker stop demo-app-1")?;
            let restart = it.journal.rest()?;
            it.run("docker start demo-app-1")?;
            restart.wait_for_work()?;
            check_metric(it, "pushed_sales", || Ok(restart.successes()?.len()))?;
            it.status(METRICS).is_ok()
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell(
        "counts stay exact; a source that outlasts the scrape's timeout is down",
        |it| {
            prepare(it)?;
            start(it)?;
            it.stall("demo-metrics-1")?;
            check_unharmed(it)?;

            it.run("docker pause demo-app-1")?;
            check_input_is_down(it, "app")?;
            it.run("docker unpause demo-app-1")?;
            check_sales(it, &it.journal)?;
            it.status(METRICS).clears(": down")
        },
    )
}

#[test]
fn overload() -> Result<()> {
    cell("counts stay exact, with 2,000 and 20,000 series", |it| {
        prepare(it)?;
        it.set("size", "2000")?;
        start(it)?;
        it.use_all_cpus("demo-app-1")?;
        it.set("size", "20000")?;
        check_unharmed(it)?;
        check_metric(it, "stock{", || Ok((1..=20_000).sum()))
    })
}

#[test]
fn full_disk() -> Result<()> {
    inapplicable(README, "the adapter writes to no volume", |file| {
        writes_no_volume(file.split("  app:").next().unwrap_or_default())
    })
}

#[test]
fn new_secret() -> Result<()> {
    cell(
        "only that source is down, with its status 401, until the file follows",
        |it| {
            prepare(it)?;
            it.edit(
                CONFIG,
                "name: app",
                "name: app, username: metrics, password-file: password",
            )?;
            it.reader.save("metrics/password", "one\n")?;
            it.set("login", "metrics:one")?;
            start(it)?;
            check_unharmed(it)?;

            it.set("login", "metrics:two")?;
            check_input_is_down(it, "down...401")?;
            it.reader.save("metrics/password", "two\n")?;
            it.run(&format!("docker exec {METRICS} ctl reload"))?;
            check_sales(it, &it.journal)?;
            it.status(METRICS).clears(": down")
        },
    )
}

/// Starts the README's example, which forwards statsd. Its counter begins above any number of real sales.
fn start_with_forwarding(it: &Deployment) -> Result<()> {
    it.reader.save_files_of(README)?;
    it.limit("metrics", "metrics-adapter")?;
    it.mount_clients("app")?;
    it.configure("app", "command: python3 /routine/sales.py localhost")?;
    it.run("docker compose up -d --wait metrics; docker compose up -d")?;
    it.journal.wait_for_work()?;
    it.run(
        "docker exec demo-app-1 bash -c 'echo \"pushed_sales:5000|c\" > /dev/udp/localhost/8125'",
    )?;
    check_metric(it, "pushed_sales", || {
        Ok(5000 + it.journal.successes()?.len())
    })
}

/// statsd must reach the adapter's new process, whose counter starts at zero and misses no further sale.
fn check_statsd_resumes(it: &Deployment) -> Result<()> {
    let exported = || sum(&it.output(SCRAPE)?, "pushed_sales");
    eventually(|| {
        ensure!(exported()? > 0, "statsd does not arrive");
        Ok(())
    })?;
    it.pause_clients()?;
    let counted = exported()?;
    ensure!(
        counted < it.journal.successes()?.len(),
        "the counter has not restarted: {counted}"
    );

    let later = it.journal.rest()?;
    it.resume_clients()?;
    later.wait_for_work()?;
    check_metric(
        it,
        "pushed_sales",
        || Ok(counted + later.successes()?.len()),
    )?;
    it.journal.expect_no_failure()?;
    it.status(METRICS).is_ok()
}

#[test]
fn replace_behind_forwarding() -> Result<()> {
    cell(
        "statsd reaches a new adapter without a restart of the application",
        |it| {
            start_with_forwarding(it)?;
            // Another container starts meanwhile, and takes the adapter's address.
            it.run(
                "docker compose rm -sf metrics
                 docker run -d --name demo-neighbour --network demo_default python:3.12-slim sleep 1h
                 docker compose up -d --no-deps metrics",
            )?;
            check_statsd_resumes(it)
        },
    )
}

#[test]
fn restart() -> Result<()> {
    cell(
        "the application works before the adapter runs; counters start at zero, and are then exact",
        |it| {
            start_with_forwarding(it)?;
            it.reboot(&["demo-app-1"], || it.journal.wait_for_work().map(drop))?;
            check_statsd_resumes(it)
        },
    )
}

/// Starts the adapter and a second one, each with its own `--save-dir` on one volume.
fn start_with_staging(it: &Deployment) -> Result<()> {
    prepare(it)?;
    it.add("volumes: {saved: {}}")?;
    for service in ["metrics", "staging"] {
        it.configure(
            service,
            &format!(
                "image: 'metrics-adapter:0.1.0', volumes: ['saved:/var/lib/metrics-adapter'], \
                 environment: {{METRICS_ADAPTER_SAVE_DIR: /var/lib/metrics-adapter/{service}}}"
            ),
        )?;
    }
    it.configure("staging", "command: [--statsd-listen, ':8125']")?;
    it.run("docker compose up -d staging")?;
    start(it)
}

fn check_staging(it: &Deployment, sales: usize) -> Result<()> {
    let scrape = "docker exec demo-app-1 python3 -c 'import urllib.request as web; \
                  print(web.urlopen(\"http://staging:9102/metrics\").read().decode())'";
    eventually(|| {
        let exported = sum(&it.output(scrape)?, "pushed_sales")?;
        ensure!(exported == sales, "staging has {exported} sales");
        Ok(())
    })
}

#[test]
fn neighbour() -> Result<()> {
    cell(
        "two adapters with their own directories on one volume each keep their own counts",
        |it| {
            start_with_staging(it)?;
            it.run("docker exec demo-app-1 bash -c 'echo \"pushed_sales:5000|c\" > /dev/udp/staging/8125'")?;
            check_staging(it, 5000)?;

            it.pause_clients()?;
            it.run("docker stop demo-metrics-1; docker stop demo-staging-1")?;
            it.run("docker start demo-metrics-1 demo-staging-1")?;
            check_staging(it, 5000)?;
            check_metric(it, "pushed_sales", || Ok(it.journal.successes()?.len()))
        },
    )
}

#[test]
fn restore() -> Result<()> {
    cell(
        "a backup has its exact counts in another adapter, and those of production go on",
        |it| {
            start_with_staging(it)?;
            it.pause_clients()?;
            let sales = it.journal.successes()?.len();
            eventually(|| {
                ensure!(sum(&it.output(SCRAPE)?, "pushed_sales")? == sales);
                Ok(())
            })?;
            it.run(&format!("docker exec {METRICS} ctl state save - > backup"))?;
            it.resume_clients()?;
            it.journal.wait_for_work()?;

            it.run("docker exec -i demo-staging-1 /metrics-adapter ctl state restore - < backup")?;
            check_staging(it, sales)?;
            it.run("docker compose restart staging")?;
            check_staging(it, sales)?;
            check_unharmed(it)
        },
    )
}
