//! Sessions with real JVMs, and what may happen to them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jmx::attach::{Selector, attach};
use jmx::session::{BeanRequest, Session, SessionError, Target};
use jmx::{ObjectName, Value};
use testing::free_port;
use testing::wait::until;

use crate::support::jvm::{Jdk, Jvm, Launch};
use crate::support::shapes::{self, integer, name, read, read_one, soon};

pub(crate) fn target(jvm: &Jvm) -> Target {
    Target::new("127.0.0.1", jvm.port())
}

fn session(jvm: &Jvm) -> Session {
    Session::connect(&target(jvm), soon()).unwrap()
}

pub(crate) fn every_shape(session: &mut Session) {
    shapes::names(session);
    shapes::numbers(session);
    shapes::boxed(session);
    shapes::texts(session);
    shapes::arrays(session);
    shapes::open(session);
    shapes::maps(session);
    shapes::unknown(session);
    shapes::throwing(session);
}

#[test]
fn every_shape_is_read() {
    for jdk in Jdk::all() {
        // The JVM's own agent, and one of the application's.
        for launch in [
            Launch::new(&jdk).agent(),
            Launch::new(&jdk).args(&["--port", "0"]),
        ] {
            let jvm = launch.start();
            let mut session = session(&jvm);
            every_shape(&mut session);
            let long = read_one(&mut session, "shapes:type=Texts", "Long");
            assert_eq!(long, Some(Value::Text("l".repeat(70_000))));
            session.close();
        }
    }
}

#[test]
fn an_attached_jvm_is_read() {
    for jdk in Jdk::all() {
        let jvm = Launch::without_flags(&jdk).start();
        let pid = jvm.pid();
        let attached = attach(&Selector::Pid(pid), soon()).unwrap();
        let target = Target::from_url(&attached.url).unwrap();
        every_shape(&mut Session::connect(&target, soon()).unwrap());
    }
}

#[test]
fn an_unserializable_value_does_not_affect_other_attributes() {
    for jdk in Jdk::all() {
        let jvm = Launch::new(&jdk)
            .agent()
            .args(&["--unserializable"])
            .start();
        let mut session = session(&jvm);
        for _ in 0..2 {
            let found = read(&mut session, "shapes:type=Unserializable");
            let expected = [
                ("Before".to_owned(), integer(1)),
                ("Last".to_owned(), integer(2)),
            ];
            assert_eq!(found, BTreeMap::from(expected));
        }
        every_shape(&mut session);
    }
}

// === what may happen ===

#[test]
fn the_advertised_host_need_not_exist() {
    for jdk in Jdk::all() {
        let hostname = "-Djava.rmi.server.hostname=pod-7.invalid";
        let jvm = Launch::new(&jdk).agent().flags(&[hostname]).start();
        shapes::numbers(&mut session(&jvm));
        let advertised = Target {
            advertised_host: true,
            ..target(&jvm)
        };
        let error = Session::connect(&advertised, soon()).unwrap_err();
        assert!(error.to_string().contains("pod-7.invalid"), "{error}");
    }
}

const GENERATED: usize = 2_000;
const ATTRIBUTES: [&str; 8] = [
    "Active", "Count", "Errors", "Idle", "Level", "Load", "Max", "Mean",
];

fn generated() -> Vec<ObjectName> {
    (0..GENERATED)
        .map(|i| name(&format!("load:type=Generated,name=bean-{i:05}")))
        .collect()
}

/// Reads all generated beans; `midway` is called once, in the middle of the pipeline. Each must be returned once, with
/// its own numbers.
fn read_generated(session: &mut Session, midway: &mut dyn FnMut()) -> Result<(), SessionError> {
    let names = generated();
    let attributes = ATTRIBUTES.map(str::to_owned);
    let wanted: Vec<BeanRequest<'_>> = names
        .iter()
        .map(|name| BeanRequest {
            name,
            attributes: &attributes,
        })
        .collect();
    let mut deliveries = vec![0; GENERATED];
    let mut seen = 0;
    session.values(&wanted, soon(), &mut |index, result| {
        let result: BTreeMap<String, Value> = result.unwrap().into_iter().collect();
        assert_eq!(result.len(), ATTRIBUTES.len());
        let count = i64::try_from(index).unwrap() * 1_000_003;
        assert_eq!(result["Count"], integer(count), "{index}");
        deliveries[index] += 1;
        seen += 1;
        // Four streams share the beans, and the first results come from the first quarter.
        if seen == GENERATED / 8 {
            midway();
        }
    })?;
    assert!(
        deliveries.iter().all(|it| *it == 1),
        "each bean is returned once"
    );
    Ok(())
}

#[test]
fn two_thousand_beans_are_read() {
    for jdk in Jdk::all() {
        let jvm = Launch::new(&jdk).agent().args(&["--beans", "2000"]).start();
        let mut session = session(&jvm);
        let found = session.names(Some(&name("load:*")), soon()).unwrap();
        assert_eq!(found.len(), GENERATED);
        let infos = session.infos(&generated(), soon()).unwrap();
        assert!(
            infos
                .iter()
                .all(|info| info.as_ref().unwrap().len() == ATTRIBUTES.len())
        );
        for _ in 0..3 {
            read_generated(&mut session, &mut || {}).unwrap();
        }
    }
}

#[test]
fn a_server_is_restarted_in_the_middle_of_a_pipeline() {
    let Some(jdk) = Jdk::any() else { return };
    let mut jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--beans", "2000"])
        .start();
    let mut session = session(&jvm);
    read_generated(&mut session, &mut || jvm.command("restart-server")).unwrap();
    read_generated(&mut session, &mut || jvm.command("cut")).unwrap();
    read_generated(&mut session, &mut || {}).unwrap();
}

#[test]
fn a_jvm_is_killed_and_comes_back_in_the_middle_of_a_pipeline() {
    let Some(jdk) = Jdk::any() else { return };
    let port = free_port().to_string();
    let start = || {
        Launch::new(&jdk)
            .args(&["--port", &port, "--beans", "2000"])
            .start()
    };
    let mut jvm = start();
    let mut session = session(&jvm);
    let restart = &mut || {
        jvm.kill();
        jvm = start();
    };
    read_generated(&mut session, restart).unwrap();
    read_generated(&mut session, &mut || {}).unwrap();
}

#[test]
fn a_jvm_that_is_killed_for_good_is_an_error() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let mut jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--beans", "2000"])
        .start();
    let target = target(&jvm);
    let mut session = session(&jvm);
    let error = read_generated(&mut session, &mut || jvm.kill()).unwrap_err();
    assert!(matches!(error, SessionError::Io { .. }), "{error}");
    assert!(session.ping(soon()).is_err());
    assert!(Session::connect(&target, soon()).is_err());
}

/// The kernel of a stopped process still takes connections and bytes.
#[test]
fn a_server_that_stops_responding_is_left_at_the_deadline() {
    let Some(jdk) = Jdk::any() else { return };
    let jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--beans", "2000"])
        .start();
    let mut session = session(&jvm);
    jvm.freeze(true);
    let deadline = || Instant::now() + Duration::from_millis(200);
    let error = session.names(None, deadline()).unwrap_err();
    assert!(matches!(error, SessionError::Deadline), "{error}");
    let error = Session::connect(&target(&jvm), deadline()).unwrap_err();
    assert!(matches!(error, SessionError::Deadline), "{error}");
    jvm.freeze(false);
    // A late reply could still arrive on the old connection, so it is not used again.
    assert!(session.is_broken());
    session.reconnect(soon()).unwrap();
    read_generated(&mut session, &mut || {}).unwrap();
}

#[test]
fn a_session_reconnects_after_the_server_has_closed_it() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--idle-ms", "300"])
        .start();
    let mut idle = session(&jvm);
    let mut other = session(&jvm);
    // Asking keeps the one alive and lets the other be.
    until("the idle connection is closed", || {
        read_one(&mut other, "shapes:type=Live", "Connections") == Some(integer(1))
    });
    let error = idle.ping(soon()).unwrap_err();
    assert!(error.is_connection(), "{error}");
    idle.reconnect(soon()).unwrap();
    shapes::numbers(&mut idle);
}

#[test]
fn the_server_forgets_a_closed_session() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let jvm = Launch::new(&jdk).args(&["--port", "0"]).start();
    let mut watcher = session(&jvm);
    let mut connections = || read_one(&mut watcher, "shapes:type=Live", "Connections");
    assert_eq!(connections(), Some(integer(1)));
    let one = session(&jvm);
    let two = session(&jvm);
    assert_eq!(connections(), Some(integer(3)));
    one.close();
    assert_eq!(connections(), Some(integer(2)));
    drop(two);
    until("the dropped one is gone, too", || {
        connections() == Some(integer(1))
    });
}

/// The server holds what it exports for us although the client takes no part in distributed garbage collection.
#[test]
fn a_session_outlives_garbage_collections() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let mut jvm = Launch::new(&jdk).args(&["--port", "0"]).start();
    let mut session = session(&jvm);
    for _ in 0..3 {
        jvm.command("gc");
        shapes::numbers(&mut session);
    }
}
