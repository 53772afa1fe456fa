mod unreadable;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use sha1::{Digest, Sha1};

use super::fake::{Action, Call, Fake, encode_reply, exception, info, list, names};
use super::{BeanRequest, Session, SessionError, Target, methods};
use crate::serialization::sample::Sample;
use crate::{Number, ObjectName, Value};

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(20)
}

fn object_names(count: usize) -> Vec<ObjectName> {
    (0..count)
        .map(|at| ObjectName::parse(&format!("test:n={at}")).unwrap())
        .collect()
}

/// The same attributes of each.
fn wanted<'a>(names: &'a [ObjectName], attributes: &'a [String]) -> Vec<BeanRequest<'a>> {
    names
        .iter()
        .map(|name| BeanRequest { name, attributes })
        .collect()
}

/// All results with their indices, in the order of arrival.
fn read(session: &mut Session, wanted: &[BeanRequest<'_>]) -> Vec<(usize, Vec<(String, Value)>)> {
    let mut results = Vec::new();
    session
        .values(wanted, soon(), &mut |index, result| {
            results.push((index, result.unwrap_or_default()));
        })
        .unwrap();
    results
}

fn number(value: i64) -> Value {
    Value::Number(Number::Integer(value))
}

/// Integers for all attributes asked for.
fn integers(call: &Call) -> Action {
    let value = |_: &str, sample: Sample| sample.integer(7);
    if call.hash == methods::GET_ATTRIBUTES.hash {
        Action::Value(list(call.texts.iter().map(String::as_str), value))
    } else if call.hash == methods::GET_ATTRIBUTE.hash {
        Action::Value(Sample::new().integer(7))
    } else if call.hash == methods::GET_DEFAULT_DOMAIN.hash {
        Action::Value(Sample::new().string("DefaultDomain"))
    } else {
        Action::Void
    }
}

#[test]
fn hashes_are_those_of_the_methods() {
    let name = "Ljavax/management/ObjectName;";
    let subject = "Ljavax/security/auth/Subject;";
    for (method, text) in [
        (
            methods::NEW_CLIENT,
            "newClient(Ljava/lang/Object;)Ljavax/management/remote/rmi/RMIConnection;".to_owned(),
        ),
        (methods::CLOSE, "close()V".to_owned()),
        (
            methods::INVOKE,
            format!(
                "invoke({name}Ljava/lang/String;Ljava/rmi/MarshalledObject;[Ljava/lang/String;{subject})Ljava/lang/Object;"
            ),
        ),
        (
            methods::QUERY_NAMES,
            format!("queryNames({name}Ljava/rmi/MarshalledObject;{subject})Ljava/util/Set;"),
        ),
        (
            methods::GET_MBEAN_INFO,
            format!("getMBeanInfo({name}{subject})Ljavax/management/MBeanInfo;"),
        ),
        (
            methods::GET_ATTRIBUTE,
            format!("getAttribute({name}Ljava/lang/String;{subject})Ljava/lang/Object;"),
        ),
        (
            methods::GET_ATTRIBUTES,
            format!(
                "getAttributes({name}[Ljava/lang/String;{subject})Ljavax/management/AttributeList;"
            ),
        ),
        (
            methods::GET_DEFAULT_DOMAIN,
            format!("getDefaultDomain({subject})Ljava/lang/String;"),
        ),
    ] {
        let mut digest = Sha1::new();
        digest.update((text.len() as u16).to_be_bytes());
        digest.update(text.as_bytes());
        let first: [u8; 8] = digest.finalize()[..8].try_into().unwrap();
        assert_eq!(method.hash, i64::from_le_bytes(first), "{text}");
    }
}

#[test]
fn a_session_logs_in_reads_and_closes() {
    let fake = Fake::start(|call| match call.hash {
        hash if hash == methods::QUERY_NAMES.hash => {
            let texts = ["a:b=c", "no name", "d:e=\"f,g\"", "h:*"];
            Action::Value(names(&texts.map(str::to_owned)))
        }
        hash if hash == methods::GET_MBEAN_INFO.hash && call.name == "a:b=c" => {
            Action::Value(info(&["Count", "Size"]))
        }
        hash if hash == methods::GET_MBEAN_INFO.hash => Action::Throw(exception(
            "javax.management.InstanceNotFoundException",
            &call.name,
        )),
        _ => integers(call),
    });
    let mut target = fake.target();
    target.credentials = Some(("reader".to_owned(), "secret".to_owned().into()));
    let mut session = Session::connect(&target, soon()).unwrap();
    let pattern = ObjectName::parse("*:*").unwrap();
    let found = session.names(Some(&pattern), soon()).unwrap();
    let texts: Vec<_> = found.iter().map(ObjectName::as_str).collect();
    assert_eq!(texts, ["a:b=c", "d:e=\"f,g\""]);
    let infos = session.infos(&found, soon()).unwrap();
    let first = infos[0].as_ref().unwrap();
    assert_eq!(first.len(), 2);
    assert_eq!(
        (first[1].name.as_str(), first[1].declared.as_str()),
        ("Size", "int")
    );
    assert_eq!(
        (first[1].description.as_str(), first[1].readable),
        ("what it is", true)
    );
    let error = infos[1].as_ref().unwrap_err().to_string();
    assert_eq!(
        error,
        "the JVM threw an exception: javax.management.InstanceNotFoundException: d:e=\"f,g\""
    );
    let attributes = ["Count".to_owned(), "Size".to_owned()];
    let results = read(
        &mut session,
        &[BeanRequest {
            name: &found[0],
            attributes: &attributes,
        }],
    );
    let pairs = vec![
        ("Count".to_owned(), number(7)),
        ("Size".to_owned(), number(7)),
    ];
    assert_eq!(results, [(0, pairs)]);
    session.ping(soon()).unwrap();
    session.close();
    assert_eq!(
        fake.calls(methods::NEW_CLIENT)[0].texts,
        ["reader", "secret"]
    );
    assert_eq!(fake.calls(methods::QUERY_NAMES)[0].name, "*:*");
    assert_eq!(fake.calls(methods::CLOSE).len(), 1);
    // Registry and objects are behind one port: one connection.
    assert_eq!(fake.calls(methods::CLOSE)[0].connection, 0);
}

#[test]
fn a_wrong_password_is_reported_with_the_servers_message() {
    let fake = Fake::start(|_| {
        Action::Throw(exception(
            "java.lang.SecurityException",
            "Authentication failed!",
        ))
    });
    let error = Session::connect(&fake.target(), soon()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the JVM threw an exception: java.lang.SecurityException: Authentication failed!"
    );
    assert!(!error.is_connection());
}

#[test]
fn thousands_of_large_replies_cause_no_deadlock() {
    // The server replies to each call before it reads the next, 20 KB at a time, 40 MB in all.
    let fake = Fake::start(|call| match call.hash {
        hash if hash == methods::GET_ATTRIBUTES.hash => {
            let text = "x".repeat(20_000);
            let texts = call.texts.iter().map(String::as_str);
            Action::Value(list(texts, |_, sample| sample.string(&text)))
        }
        _ => integers(call),
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let names = object_names(2_000);
    let attributes = ["A".repeat(300)];
    let wanted = wanted(&names, &attributes);
    let results = read(&mut session, &wanted);
    assert!(
        results
            .iter()
            .enumerate()
            .all(|(at, (index, _))| at == *index)
    );
    assert_eq!(results.len(), 2_000);
    assert!(matches!(&results[1_999].1[0].1, Value::Text(text) if text.len() == 20_000));
}

#[test]
fn a_bean_that_fails_as_a_whole_is_read_by_attribute() {
    let fake = Fake::start(|call| match (call.name.as_str(), call.hash) {
        ("test:n=1", hash) if hash == methods::GET_ATTRIBUTES.hash => {
            Action::Throw(exception("javax.management.RuntimeMBeanException", "bulk"))
        }
        ("test:n=1", hash) if hash == methods::GET_ATTRIBUTE.hash && call.texts == ["Bad"] => {
            Action::Throw(exception("javax.management.MBeanException", "getter"))
        }
        ("test:n=2", _) => Action::Throw(exception(
            "javax.management.InstanceNotFoundException",
            "gone",
        )),
        _ => integers(call),
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let names = object_names(4);
    let attributes = ["Good".to_owned(), "Bad".to_owned()];
    let wanted = wanted(&names, &attributes);
    for round in 1..3 {
        let results = read(&mut session, &wanted);
        let counts: Vec<_> = results
            .iter()
            .map(|(index, found)| (*index, found.len()))
            .collect();
        assert_eq!(counts, [(0, 2), (2, 0), (3, 2), (1, 1)]);
        assert_eq!(results[3].1, [("Good".to_owned(), number(7))]);
        // The bulk call is not tried again.
        assert_eq!(
            fake.calls(methods::GET_ATTRIBUTES).len(),
            4 + (round - 1) * 3
        );
        assert_eq!(fake.calls(methods::GET_ATTRIBUTE).len(), 2 * round);
    }
}

#[test]
fn a_server_restart_during_a_read_causes_one_reconnect() {
    let replies = AtomicUsize::new(0);
    let fake = Fake::start(move |call| {
        if call.hash == methods::GET_ATTRIBUTES.hash {
            // Half a reply, then nothing; on the first stream.
            if call.connection == 0 && replies.fetch_add(1, Ordering::Relaxed) == 300 {
                return Action::Cut(list(["A"], |_, sample| sample.integer(7)), 60);
            }
        }
        integers(call)
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let names = object_names(2_000);
    let attributes = ["A".to_owned()];
    let wanted = wanted(&names, &attributes);
    let results = read(&mut session, &wanted);
    assert!(
        results
            .iter()
            .enumerate()
            .all(|(at, (index, found))| at == *index && found.len() == 1)
    );
    assert_eq!(results.len(), 2_000);
    assert_eq!(fake.calls(methods::NEW_CLIENT).len(), 2);
}

#[test]
fn many_beans_are_read_over_several_connections_and_arrive_in_order() {
    // One of the further streams ends in its share, one finds that its object is gone.
    let fake = Fake::start(move |call| {
        if call.hash == methods::GET_ATTRIBUTES.hash {
            match (call.connection, call.name.as_str()) {
                (1, "test:n=600") => return Action::Close,
                (2, "test:n=1100") => {
                    return Action::Throw(exception("java.rmi.NoSuchObjectException", "no"));
                }
                _ => {}
            }
        }
        integers(call)
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let names = object_names(2_000);
    let attributes = ["A".to_owned()];
    let wanted = wanted(&names, &attributes);
    for round in 0..2 {
        let results = read(&mut session, &wanted);
        let good = results
            .iter()
            .enumerate()
            .all(|(at, (index, found))| at == *index && found.len() == 1);
        assert!(good && results.len() == 2_000, "{round}");
    }
    let calls = fake.calls(methods::GET_ATTRIBUTES);
    let on = |connection| {
        calls
            .iter()
            .filter(|call| call.connection == connection)
            .count()
    };
    assert_eq!(
        calls.iter().map(|call| call.connection).max(),
        Some(5),
        "two were replaced"
    );
    assert_eq!(on(3), 1_000, "the one that lasted");
    assert_eq!(fake.calls(methods::NEW_CLIENT).len(), 1);
    assert_eq!(fake.calls(methods::GET_ATTRIBUTE).len(), 0);
}

#[test]
fn a_server_with_one_connection_to_spare_is_read_over_one() {
    let fake = Fake::start_for(1, integers);
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let names = object_names(600);
    let attributes = ["A".to_owned()];
    let wanted = wanted(&names, &attributes);
    assert_eq!(read(&mut session, &wanted).len(), 600);
    assert!(
        session.is_single_stream,
        "it is not waited for a second time"
    );
    assert_eq!(read(&mut session, &wanted).len(), 600);
    assert_eq!(fake.calls(methods::NEW_CLIENT).len(), 1);
}

#[test]
fn a_missing_remote_object_does_not_mark_beans_as_unreadable() {
    let fake = Fake::start(move |call| {
        if call.connection == 0 && call.name == "test:n=3" {
            return Action::Throw(exception(
                "java.rmi.NoSuchObjectException",
                "no such object",
            ));
        }
        integers(call)
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let names = object_names(6);
    let attributes = ["A".to_owned()];
    let wanted = wanted(&names, &attributes);
    let results = read(&mut session, &wanted);
    assert!(
        results
            .iter()
            .enumerate()
            .all(|(at, (index, found))| at == *index && found.len() == 1)
    );
    assert_eq!(fake.calls(methods::NEW_CLIENT).len(), 2);
    assert_eq!(fake.calls(methods::GET_ATTRIBUTE).len(), 0);
}

#[test]
fn a_connection_that_closes_without_a_reply_is_an_error() {
    let fake = Fake::start(|call| match call.hash {
        hash if hash == methods::NEW_CLIENT.hash => Action::Void,
        _ => Action::Close,
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let error = session.names(None, soon()).unwrap_err();
    assert!(matches!(&error, SessionError::Io { .. }), "{error}");
    assert!(error.is_connection() && session.is_broken());
    assert!(session.names(None, soon()).is_err());
    session.reconnect(soon()).unwrap();
    assert!(!session.is_broken());
    let names = object_names(3);
    let wanted: Vec<_> = names
        .iter()
        .map(|name| BeanRequest {
            name,
            attributes: &[],
        })
        .collect();
    let error = session.values(&wanted, soon(), &mut |_, _| {}).unwrap_err();
    assert!(matches!(&error, SessionError::Io { .. }), "{error}");
}

#[test]
fn a_call_to_a_hanging_server_fails_at_the_deadline() {
    let fake = Fake::start(|call| match call.hash {
        hash if hash == methods::NEW_CLIENT.hash => Action::Void,
        _ => Action::Hang,
    });
    let mut session = Session::connect(&fake.target(), soon()).unwrap();
    let error = session
        .ping(Instant::now() + Duration::from_millis(50))
        .unwrap_err();
    assert!(matches!(error, SessionError::Deadline), "{error}");
    assert!(session.is_broken());

    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let target = Target::new("127.0.0.1", mute.local_addr().unwrap().port());
    let deadline = Instant::now() + Duration::from_millis(50);
    let error = Session::connect(&target, deadline).unwrap_err();
    assert!(matches!(error, SessionError::Deadline), "{error}");
    let error = Session::connect(&fake.target(), Instant::now()).unwrap_err();
    assert!(matches!(error, SessionError::Deadline), "{error}");
}

#[test]
fn hostile_replies_end_the_session() {
    let hash = methods::QUERY_NAMES.hash;
    let deep = (0..5_000).fold(
        Sample::new()
            .array()
            .class("[Ljava.lang.Object;", 2, &[])
            .null()
            .int(1),
        |sample, _| sample.array().reference(0).int(1),
    );
    let looped = Sample::new().object().class("A", 2, &[]).reference(0);
    for (bytes, what) in [
        (encode_reply(1, &deep), "levels of nested objects"),
        (encode_reply(1, &looped), "does not lead to a class"),
        (
            b"HTTP/1.1 400 Bad Request\r\n".to_vec(),
            "expected the reply to a call",
        ),
    ] {
        let fake = Fake::start(move |call| {
            if call.hash == hash {
                Action::Raw(bytes.clone())
            } else {
                Action::Void
            }
        });
        let mut session = Session::connect(&fake.target(), soon()).unwrap();
        let error = session.names(None, soon()).unwrap_err();
        assert!(matches!(&error, SessionError::Protocol(_)), "{error}");
        assert!(error.to_string().contains(what), "{error}");
        assert!(session.is_broken());
    }
}

#[test]
fn errors_name_missing_tls_and_an_unknown_advertised_host() {
    let fake = Fake::start(|_| Action::Void);
    let mut target = fake.target();
    target.registry_tls = true;
    let error = Session::connect(&target, soon()).unwrap_err();
    assert!(error.to_string().contains("wants TLS"), "{error}");
    target.registry_tls = false;
    target.advertised_host = true;
    let error = Session::connect(&target, soon()).unwrap_err();
    assert!(error.to_string().contains("pod-7.invalid"), "{error}");
}

#[test]
fn a_password_meant_for_tls_is_not_sent_without() {
    let fake = Fake::start(|_| Action::Void);
    let mut target = fake.target();
    let untrusting = rustls::ClientConfig::builder_with_provider(tls::crypto_provider().into());
    let untrusting = untrusting.with_safe_default_protocol_versions().unwrap();
    let untrusting = untrusting.with_root_certificates(rustls::RootCertStore::empty());
    target.tls = Some(untrusting.with_no_client_auth().into());
    target.credentials = Some(("reader".to_owned(), "secret".to_owned().into()));
    let error = Session::connect(&target, soon()).unwrap_err();
    assert!(
        error.to_string().contains("the password is not sent"),
        "{error}"
    );
    assert_eq!(fake.calls(methods::NEW_CLIENT), []);
    // Without a password there is nothing to keep.
    target.credentials = None;
    Session::connect(&target, soon()).unwrap().close();
    assert_eq!(fake.calls(methods::NEW_CLIENT).len(), 1);
}
