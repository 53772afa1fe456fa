//! Tests malicious servers. Every session ends within its deadline and in bounded memory, either
//! with an error or without the invalid values.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use jmx::serialization::sample::Sample;
use jmx::session::fake::{Action, Fake, encode_reply, list};
use jmx::session::{BeanRequest, Session, SessionError, Target, methods};
use testing::wait::LONGEST;

use crate::support::shapes::name;

/// Beyond this much address space, an allocation ends the process of these tests. Half of it are the
/// stacks of the servers' threads.
const ADDRESS_SPACE_KIB: u32 = 500_000;

/// The first bytes that an RMI server sends.
const GREETING: &[u8] = b"\x4e\x00\x09127.0.0.1\x00\x00\xc0\x00";

/// The error of a session with a server that handles its login with this action.
fn login(respond: impl Fn() -> Action + Send + Sync + 'static, within: Duration) -> SessionError {
    connect(&Fake::start(move |_| respond()).target(), within)
}

/// The error of a session with a server that speaks to each connection by a function.
fn converse(speak: impl Fn(&mut TcpStream) + Send + 'static, within: Duration) -> SessionError {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = Target::new("127.0.0.1", listener.local_addr().unwrap().port());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            stream.set_read_timeout(Some(LONGEST)).unwrap();
            speak(&mut stream);
        }
    });
    connect(&target, within)
}

fn connect(target: &Target, within: Duration) -> SessionError {
    // These servers never end by themselves, so a session that misses its deadline does not return.
    Session::connect(target, Instant::now() + within).unwrap_err()
}

/// Waits for bytes of the client; clients of these tests send a call at a time.
fn wait_for_call(stream: &mut TcpStream) -> bool {
    stream.read(&mut [0; 64 << 10]).is_ok_and(|count| count > 0)
}

/// An array of objects with its class.
fn array(length: i32) -> Sample {
    Sample::new()
        .array()
        .class("[Ljava.lang.Object;", 2, &[])
        .null()
        .int(length)
}

/// A stub's object with custom data that goes on.
fn custom() -> Sample {
    Sample::new()
        .object()
        .class("java.rmi.server.RemoteObject", 3, &[])
        .null()
}

#[test]
fn endless_graphs_and_classes_are_refused() {
    let more = Sample::new;
    let annotated = |sample: Sample| sample.raw(&[0x72]).utf("A").long(0).raw(&[2, 0, 0]);
    let cases = [
        // Each level again has a level: the array that is a handle by now, of one element.
        (
            "arrays in arrays",
            array(1),
            more().array().reference(0).int(1),
        ),
        ("blocks", custom(), more().block(&[1; 255])),
        ("empty blocks", custom(), more().block(&[])),
        (
            "long blocks",
            custom(),
            more().raw(&[0x7a]).int(1000).raw(&[1; 1000]),
        ),
        ("nulls", custom(), more().null()),
        ("strings", custom(), more().string("x")),
        ("resets", custom(), more().raw(&[0x79])),
        (
            "classes above classes",
            Sample::new().object(),
            more().class("A", 2, &[]),
        ),
        (
            "annotations with annotations",
            Sample::new().object(),
            annotated(more()),
        ),
    ];
    for (what, first, more) in cases {
        let error = login(
            move || Action::Endless(first.clone(), more.clone()),
            LONGEST,
        );
        assert!(
            matches!(error, SessionError::Protocol(_)),
            "{what}: {error}"
        );
    }
}

#[test]
fn huge_declared_lengths_are_refused() {
    let fields = Sample::new()
        .object()
        .raw(&[0x72])
        .utf("A")
        .long(0)
        .raw(&[2, 0xff, 0xff]);
    let cases = [
        ("array of objects", array(i32::MAX)),
        ("negative array", array(-1)),
        (
            "array of numbers",
            Sample::new()
                .array()
                .class("[I", 2, &[])
                .null()
                .int(i32::MAX),
        ),
        ("long string", Sample::new().raw(&[0x7c]).long(i64::MAX)),
        ("negative long string", Sample::new().raw(&[0x7c]).long(-1)),
        ("long block", custom().raw(&[0x7a]).int(i32::MAX)),
        ("negative block", custom().raw(&[0x7a]).int(-1)),
        ("fields", fields),
        (
            "interfaces of a proxy",
            Sample::new().object().raw(&[0x7d]).int(i32::MAX),
        ),
    ];
    for (what, sample) in cases {
        // A length that is too much is refused before its bytes come; else it is waited for them.
        let silent = sample.clone();
        let error = login(
            move || Action::Value(silent.clone()),
            Duration::from_millis(100),
        );
        let fine = matches!(error, SessionError::Protocol(_) | SessionError::Deadline);
        assert!(fine, "{what}: {error}");
        let closed = sample.clone();
        let error = login(move || Action::Cut(closed.clone(), usize::MAX), LONGEST);
        let fine = matches!(error, SessionError::Protocol(_) | SessionError::Io { .. });
        assert!(fine, "{what}: {error}");
        let zeros = Sample::new().raw(&[0]);
        let error = login(
            move || Action::Endless(sample.clone(), zeros.clone()),
            LONGEST,
        );
        assert!(
            matches!(error, SessionError::Protocol(_)),
            "{what}: {error}"
        );
    }
}

#[test]
fn references_that_lead_in_circles() {
    let far = |handle: &[u8; 4]| Sample::new().raw(&[0x71]).raw(handle);
    let cases = [
        (
            "a class above itself",
            Sample::new().object().class("A", 2, &[]).reference(0),
        ),
        ("an array in itself", array(2).reference(1).reference(1)),
        ("nothing", Sample::new().reference(0)),
        ("far away", far(&[0x7f, 0xff, 0xff, 0xff])),
        ("before the first", far(&[0; 4])),
        (
            "a string as class",
            custom().string("x").object().reference(2),
        ),
    ];
    for (what, sample) in cases {
        let error = login(move || Action::Cut(sample.clone(), usize::MAX), LONGEST);
        assert!(
            matches!(error, SessionError::Protocol(_)),
            "{what}: {error}"
        );
    }
}

/// Composite data up to its first value.
fn composite(sample: Sample) -> Sample {
    let contents = "Lcontents:Ljava/util/SortedMap;";
    let data = sample.object();
    let data = data
        .class(
            "javax.management.openmbean.CompositeDataSupport",
            2,
            &[contents],
        )
        .null();
    data.object()
        .class("java.util.TreeMap", 3, &[])
        .null()
        .string("x")
}

/// Composite data that holds itself, and some that goes deep. What is read of it is the server's
/// affair, but it must end.
#[test]
fn values_that_lead_in_circles() {
    // One of these handles is the value's own.
    let circles = (0..24).map(|own| {
        list(["A"], |_, sample| {
            composite(sample)
                .reference(own)
                .string("y")
                .reference(own)
                .end()
        })
    });
    let deep = list(["A"], |_, sample| {
        let inner = (0..60).fold(sample, |sample, _| composite(sample)).null();
        (0..60).fold(inner, |sample, _| sample.end())
    });
    let (name, attributes) = (name("a:type=A"), ["A".to_owned()]);
    let wanted = [BeanRequest {
        name: &name,
        attributes: &attributes,
    }];
    for value in circles.chain([deep]) {
        let fake = Fake::start(move |call| match call.hash == methods::NEW_CLIENT.hash {
            true => Action::Void,
            false => Action::Value(value.clone()),
        });
        let deadline = Instant::now() + LONGEST;
        let mut session = Session::connect(&fake.target(), deadline).unwrap();
        // An error is as good as no value.
        let _ = session.values(&wanted, deadline, &mut |_, _| {});
        assert!(Instant::now() < deadline, "it took too long");
    }
}

#[test]
fn a_trickle_of_bytes_does_not_extend_the_deadline() {
    // Slowly enough to be under way at the deadline, and never silent for long.
    let speak = |stream: &mut TcpStream| {
        let _ = stream.read_exact(&mut [0; 7]);
        let _ = stream.write_all(GREETING);
        if wait_for_call(stream) {
            let _ = stream.write_all(&encode_reply(1, &custom()));
            stream
                .set_read_timeout(Some(Duration::from_millis(5)))
                .unwrap();
            // Waiting for the client, who says nothing, is the clock here.
            while stream.write_all(&[0x70]).is_ok() && stream.read(&mut [0; 1]).is_err() {}
        }
    };
    let start = Instant::now();
    let error = converse(speak, Duration::from_millis(300));
    assert!(matches!(error, SessionError::Deadline), "{error}");
    assert!(start.elapsed() >= Duration::from_millis(300));
}

#[test]
fn silence_ends_at_the_deadline() {
    for said in [&b""[..], GREETING, &[0x4e, 0xff, 0xff]] {
        let speak = |stream: &mut TcpStream| {
            let _ = stream.write_all(said);
            while wait_for_call(stream) {}
        };
        let error = converse(speak, Duration::from_millis(100));
        assert!(matches!(error, SessionError::Deadline), "{error}");
    }
}

#[test]
fn other_protocols_are_refused() {
    for said in [
        "HTTP/1.1 400 Bad Request\r\n\r\n",
        "SSH-2.0-OpenSSH_9.2\r\n",
        "\x15\x03\x03\x00",
    ] {
        let speak = |stream: &mut TcpStream| {
            let _ = stream.write_all(said.as_bytes());
        };
        let error = converse(speak, LONGEST);
        let fine = matches!(error, SessionError::Protocol(_) | SessionError::Io { .. });
        assert!(fine, "{said:?}: {error}");
    }
}

/// All of the above once more, where memory beyond a bound cannot be had at all.
#[test]
fn memory_is_bounded() {
    let program = std::env::current_exe().unwrap();
    let script = format!("ulimit -v {ADDRESS_SPACE_KIB} && exec \"$0\" \"$@\"");
    let output = Command::new("sh")
        .args(["-c", &script])
        .arg(program)
        .args([
            "hostile::",
            "--skip",
            "memory_is_bounded",
            "--test-threads",
            "1",
        ])
        // Else the allocator of the system reserves a region for every thread.
        .env("MALLOC_ARENA_MAX", "1")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(text.contains("7 passed"), "{text}");
}
