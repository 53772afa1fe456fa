//! Scrapes of real JVMs, again and again, whatever happens between them.

use std::time::{Duration, Instant};

use exposition::Family;
use jmx::session::{Session, SessionError, Target};
use jmx_rules::JmxConfig;
use metrics_adapter::collector::{Collector, ScrapeError};
use testing::free_port;
use testing::wait::until;

use crate::support::jvm::{Jdk, Jvm, Launch};
use crate::support::shapes::{integer, read_one, soon};

const BEANS: usize = 100;

fn launch<'a>(jdk: &'a Jdk, port: &str) -> Launch<'a> {
    Launch::new(jdk).args(&["--port", port, "--beans", "100"])
}

fn collector(jvm: &Jvm) -> Collector {
    let no_variables: &[(&str, &str)] = &[];
    let config = JmxConfig::parse(
        "rules.yml".as_ref(),
        "rules:\n- pattern: \".*\"\n",
        &no_variables,
    )
    .unwrap();
    Collector::new(Target::new("127.0.0.1", jvm.port()), config)
}

/// The sum of a family's samples, and how many there are.
fn family(families: &[Family], name: &str) -> (f64, usize) {
    let family = families
        .iter()
        .find(|it| it.name == name)
        .unwrap_or_else(|| panic!("{name}"));
    (
        family.samples.iter().map(|(_, value)| value).sum(),
        family.samples.len(),
    )
}

#[track_caller]
fn assert_complete(families: &[Family]) {
    let sum: usize = (0..BEANS).map(|index| index * 7 + 1).sum();
    assert_eq!(
        family(families, "load_Generated_Errors"),
        (sum as f64, BEANS)
    );
    assert_eq!(family(families, "shapes_Throwing_Last"), (2.0, 1));
}

#[test]
fn scrapes_show_changed_values() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let mut jvm = launch(&jdk, "0").start();
    let mut collector = collector(&jvm);
    for value in [0, 7, 1_000_000] {
        jvm.command(&format!("set {value}"));
        let families = collector.scrape(soon()).unwrap();
        assert_complete(&families);
        assert_eq!(
            family(&families, "shapes_Live_Counter"),
            (f64::from(value), 1)
        );
        collector.heartbeat(soon());
    }
    collector.close();
    assert_complete(&collector.scrape(soon()).unwrap());
}

#[test]
fn an_unserializable_bean_does_not_fail_the_scrape() {
    for jdk in Jdk::all() {
        let jvm = launch(&jdk, "0").args(&["--unserializable"]).start();
        let mut collector = collector(&jvm);
        for _ in 0..3 {
            let families = collector.scrape(soon()).unwrap();
            assert_complete(&families);
            assert_eq!(family(&families, "shapes_Unserializable_Last"), (2.0, 1));
            assert_eq!(family(&families, "shapes_Unknown_After"), (16.0, 1));
        }
    }
}

/// Each of these would be an error if the old connection were all there is.
#[test]
fn a_connection_lost_between_scrapes_does_not_fail_the_next() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let port = free_port().to_string();
    let mut jvm = launch(&jdk, &port).args(&["--idle-ms", "300"]).start();
    let mut collector = collector(&jvm);
    assert_complete(&collector.scrape(soon()).unwrap());
    jvm.command("cut");
    assert_complete(&collector.scrape(soon()).unwrap());
    jvm.command("restart-server");
    assert_complete(&collector.scrape(soon()).unwrap());
    jvm.kill();
    jvm = launch(&jdk, &port).args(&["--idle-ms", "300"]).start();
    assert_complete(&collector.scrape(soon()).unwrap());
    let mut watcher = Session::connect(&Target::new("127.0.0.1", jvm.port()), soon()).unwrap();
    until("the server has thrown us out", || {
        read_one(&mut watcher, "shapes:type=Live", "Connections") == Some(integer(1))
    });
    assert_complete(&collector.scrape(soon()).unwrap());
}

#[test]
fn scrapes_of_a_dead_or_frozen_jvm_fail_until_it_is_back() {
    let Some(jdk) = Jdk::any() else { return };
    let port = free_port().to_string();
    let mut jvm = launch(&jdk, &port).start();
    let mut collector = collector(&jvm);
    assert_complete(&collector.scrape(soon()).unwrap());
    jvm.freeze(true);
    for _ in 0..2 {
        let error = collector
            .scrape(Instant::now() + Duration::from_millis(200))
            .unwrap_err();
        assert!(
            matches!(error, ScrapeError::Session(SessionError::Deadline)),
            "{error}"
        );
    }
    jvm.freeze(false);
    assert_complete(&collector.scrape(soon()).unwrap());
    jvm.kill();
    for _ in 0..2 {
        let error = collector.scrape(soon()).unwrap_err();
        assert!(
            matches!(error, ScrapeError::Session(SessionError::Io { .. })),
            "{error}"
        );
    }
    let _jvm = launch(&jdk, &port).start();
    assert_complete(&collector.scrape(soon()).unwrap());
}
