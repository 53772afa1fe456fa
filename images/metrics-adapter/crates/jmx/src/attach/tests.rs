use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};

use super::command::{START, address, execute};
use super::process::{Status, jvms};
use super::*;

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(20)
}

/// A process that SIGQUIT would end.
struct Bystander(Child);

impl Bystander {
    fn start(argument: &str) -> Self {
        let mut command = Command::new("sleep");
        let child = command
            .args(["600.0", argument])
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        Self(child)
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.0.id().cast_signed())
    }
}

impl Drop for Bystander {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_status_file_of_a_process_is_parsed() {
    let text = "Name:\tjava\nUid:\t1000\t1001\t1002\t1003\nGid:\t7\t8\t9\t10\nPid:\t412\n\
                NSpid:\t412\t30\t1\nSigCgt:\t2000000181005ccf\n";
    let status = Status {
        uid: 1001,
        gid: 8,
        inner_pid: Pid::from_raw(1),
        catches_sigquit: true,
    };
    assert_eq!(Status::parse(text), Some(status));
    let deaf = text
        .replace("5ccf", "5ccb")
        .replace("NSpid:\t412\t30\t1\n", "");
    let status = Status {
        uid: 1001,
        gid: 8,
        inner_pid: Pid::from_raw(412),
        catches_sigquit: false,
    };
    assert_eq!(Status::parse(&deaf), Some(status));
    for broken in [
        "",
        "Uid:\t1\n",
        &text.replace("SigCgt", "SigIgn"),
        &text.replace("5ccf", "x"),
    ] {
        assert_eq!(Status::parse(broken), None, "{broken:?}");
    }
}

#[test]
fn a_launcher_such_as_su_is_not_taken_for_the_jvm() {
    // `su U -c "java …"` belongs to root.
    let table = [
        (
            &[(1, None), (2, Some(true)), (3, Some(false))][..],
            &[2][..],
        ),
        (&[(1, None), (3, Some(false))], &[1]),
        (&[(1, Some(true)), (2, Some(true)), (3, None)], &[1, 2]),
        (&[(3, Some(false))], &[]),
    ];
    for (found, expected) in table {
        let processes = found
            .iter()
            .map(|&(pid, is_jvm)| (Pid::from_raw(pid), is_jvm));
        assert_eq!(numbers(&jvms(processes)), expected, "{found:?}");
    }
}

#[test]
fn only_hotspot_processes_are_signalled() {
    let mut bystander = Bystander::start("0.5001");
    let pid = bystander.pid();
    let error = attach(&Selector::Pid(pid), soon()).unwrap_err();
    assert!(
        matches!(error, AttachError::NotHotSpot(it) if it == pid),
        "{error}"
    );
    // A pattern does not find it either.
    let pattern = regex::Regex::new(r"^sleep 600\.0 0\.5001$").unwrap();
    let error = attach(&Selector::Pattern(pattern), soon()).unwrap_err();
    assert!(matches!(error, AttachError::None(_)), "{error}");
    assert!(bystander.0.try_wait().unwrap().is_none(), "it lives");
}

#[test]
fn a_process_without_a_socket_is_signalled_ever_more_rarely() {
    let bystander = Bystander::start("0.5002");
    let pid = bystander.pid();
    let mut backoff = SignalBackoff::default();
    let mut now = Instant::now();
    for minutes in [1, 4, 16, 64, 256, 1024, 1440, 1440] {
        assert!(backoff.allows(pid, now));
        backoff.failed(pid, now);
        now += Duration::from_mins(minutes);
        assert!(!backoff.allows(pid, now - Duration::from_secs(1)));
    }

    // Another process does not wait, even if it gets the same PID.
    backoff.failed(pid, now);
    assert!(backoff.allows(Pid::this(), now));
    drop(bystander);
    assert!(backoff.allows(pid, now));
}

#[test]
fn attaching_to_a_missing_process_fails() {
    // Above the highest number that a kernel gives.
    for pid in [0, -1, i32::MAX].map(Pid::from_raw) {
        let error = attach(&Selector::Pid(pid), soon()).unwrap_err();
        assert!(matches!(error, AttachError::None(_)), "{pid}: {error}");
    }
}

#[test]
fn connecting_to_a_full_accept_queue_ends_at_the_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(".java_pid1");
    let listener = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
    listener.bind(&SockAddr::unix(&path).unwrap()).unwrap();
    listener.listen(0).unwrap();
    let shortly = || Instant::now() + Duration::from_millis(30);
    let mut waiting = Vec::new();
    let error = loop {
        match socket::connect(Pid::from_raw(7), &path, shortly()) {
            Ok(stream) => waiting.push(stream),
            Err(error) => break error,
        }
        assert!(waiting.len() < 100, "the queue has no end");
    };
    assert!(!waiting.is_empty());
    assert!(
        matches!(error, AttachError::Deadline { pid, .. } if pid.as_raw() == 7),
        "{error}"
    );
    // One that is taken in makes room for one that waits already.
    let late = std::thread::spawn(move || socket::connect(Pid::from_raw(7), &path, soon()));
    let taken = listener.accept().unwrap();
    let stream = late.join().unwrap().unwrap();
    let socket = Socket::from(std::os::fd::OwnedFd::from(stream));
    assert!(!socket.nonblocking().unwrap(), "commands rely on timeouts");
    drop(taken);
}

#[test]
fn the_connector_address_is_read_from_the_properties() {
    const KEY: &str = "com.sun.management.jmxremote.localConnectorAddress";
    let cases = [
        (
            format!("#Mon\n{KEY}=service\\:jmx\\:rmi\\://127.0.0.1/stub/ab\\=\\=\n"),
            Some("service:jmx:rmi://127.0.0.1/stub/ab=="),
        ),
        (format!("sun.jvm.args=\n{KEY}=a\\\\b\r\n"), Some("a\\b")),
        (format!("#{KEY}=x\n"), None),
        (format!("{KEY}=\n"), None),
        (format!("x.{KEY}=y\n"), None),
        (String::new(), None),
    ];
    for (text, expected) in cases {
        assert_eq!(address(&text).as_deref(), expected, "{text:?}");
    }
}

/// Sends a command to a fake JVM that replies with `bytes`, and returns the result.
fn parse_response(bytes: &'static [u8]) -> Result<String, AttachError> {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let peer = std::thread::spawn(move || {
        use std::io::{Read, Write};
        let mut theirs = theirs;
        let mut request = [0; 64];
        let count = theirs.read(&mut request).unwrap();
        // The client may close the socket before it has read the whole reply.
        let _ = theirs.write_all(bytes);
        request[..count].to_vec()
    });
    let result = execute(ours, Pid::from_raw(1), &START, soon());
    assert_eq!(
        peer.join().unwrap(),
        b"1\0jcmd\0ManagementAgent.start_local\0\0\0"
    );
    result
}

#[test]
fn response_is_returned_and_refusal_is_an_error() {
    assert_eq!(parse_response(b"0\nok\nmore").unwrap(), "ok\nmore");
    assert_eq!(parse_response(b"0\n").unwrap(), "");
    let error = parse_response(b"100\njava.lang.IllegalStateException: no module\n").unwrap_err();
    let text = "the JVM with process ID 1 refused the command ManagementAgent.start_local: \
                java.lang.IllegalStateException: no module (code 100)";
    assert_eq!(error.to_string(), text);
    assert!(matches!(
        parse_response(b"").unwrap_err(),
        AttachError::Refused { .. }
    ));
}

#[test]
fn an_endless_response_and_a_missing_response_are_errors() {
    static ENDLESS: [u8; 3 << 20] = [b'x'; 3 << 20];
    assert!(matches!(
        parse_response(&ENDLESS).unwrap_err(),
        AttachError::Io { .. }
    ));
    let (ours, _theirs) = UnixStream::pair().unwrap();
    let deadline = Instant::now() + Duration::from_millis(50);
    let error = execute(ours, Pid::from_raw(1), &START, deadline).unwrap_err();
    assert!(matches!(error, AttachError::Deadline { .. }), "{error}");
}
