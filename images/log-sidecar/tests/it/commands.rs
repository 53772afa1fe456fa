//! Tests the commands that read logs back, and their exit codes.

use std::fs;
use std::net::TcpListener;

use testing::file_system::{self, Property};
use testing::wait;

use crate::harness::{Rig, lines};

#[test]
fn lines_are_found_by_the_times_in_them() {
    let rig = Rig::new("");
    let noon = "2026-01-31T12:00:00Z it fails\n  at the first line\n";
    let later = "2026-01-31T13:00:00Z it works\n";
    rig.write("a.log", &format!("{noon}{later}"));
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    let cat = |args: &[&str]| {
        let args = [&["cat", "--times", "rfc3339"], args].concat();
        String::from_utf8(rig.run(&args).stdout).unwrap()
    };
    assert_eq!(cat(&["--until", "2026-01-31T12:30:00Z"]), noon);
    assert_eq!(
        cat(&["--since", "2026-01-31T12:30:00Z"]),
        format!("  at the first line\n{later}")
    );
}

#[test]
fn saved_lines_are_read_back_unchanged() {
    let rig = Rig::new("cut: {raw: 1KiB, age: 1s}");
    let text = lines(0..200);
    rig.write("access.log", &text);
    rig.write("error.log", "without an end");
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);

    let files = rig.restored();
    assert_eq!(files.len(), 2, "{:?}", files.keys());
    assert_eq!(files["0001-access.log"], text.as_bytes());
    assert_eq!(files["0002-error.log"], b"without an end");
    let verified = rig.verify(&["--deep", "--against", &rig.logs().display().to_string()]);
    let bytes = text.len() as u64 + 14;
    assert_eq!(
        (verified.code, verified.bytes, verified.holes, verified.bad),
        (0, bytes, 0, 0)
    );

    let printed = |args: &[&str]| String::from_utf8(rig.run(args).stdout).unwrap();
    assert_eq!(printed(&["cat", "--grep", "line 19[89]"]), lines(198..200));
    assert_eq!(printed(&["cat", "--times=upload", "--until=1h"]), "");
    let named = printed(&["cat", "--json", "--grep", "without"]);
    assert_eq!(named, "{\"line\":\"without an end\",\"stream\":\"web\"}\n");
    let listed = printed(&["ls", "--json"]);
    let first: serde_json::Value = serde_json::from_str(listed.lines().next().unwrap()).unwrap();
    assert_eq!(
        (&first["stream"], &first["start"]),
        (&"web".into(), &0.into())
    );
    assert!(
        listed.lines().count() > 3,
        "an object a kilobyte:\n{listed}"
    );
    // Standard decompressors can read the objects.
    let object = rig.path("store").join(first["key"].as_str().unwrap());
    let decompressed = zstd::decode_all(&fs::read(&object).unwrap()[..]).unwrap();
    assert!(text.as_bytes().starts_with(&decompressed));

    let exported = rig.path("exported");
    assert_eq!(
        printed(&["export", "--gzip", &exported.display().to_string()])
            .lines()
            .count(),
        1
    );
    assert_eq!(
        fs::read_dir(exported.join("web")).unwrap().count(),
        listed.lines().count()
    );
}

#[test]
fn a_file_that_grew_after_its_seal_is_restored_as_one_file() {
    let rig = Rig::new("cut: {age: 100ms, idle: 300ms}");
    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    wait::until("it is sealed", || {
        fs::read_dir(rig.path("store/web"))
            .into_iter()
            .flatten()
            .flatten()
            .into_iter()
            .any(|it| it.path().join("seal.zst").exists())
    });
    rig.write("a.log", &lines(10..20));
    assert_eq!(rig.stop(child), 0);
    assert_eq!(
        rig.verify(&["--against", &rig.logs().display().to_string()])
            .code,
        0
    );
    let files = rig.restored();
    assert_eq!(files.keys().collect::<Vec<_>>(), ["0001-a.log"]);
    assert_eq!(files["0001-a.log"], lines(0..20).as_bytes());
}

#[test]
fn objects_are_read_by_other_programs() {
    let python = "import gzip, sys; sys.stdout.buffer.write(gzip.open(sys.argv[1]).read())";
    let cases: [(&str, &[&str]); 3] = [
        ("zstd", &["zstdcat"]),
        ("gzip", &["zcat"]),
        ("gzip", &["python3", "-c", python]),
    ];
    for (compression, reader) in cases {
        let rig = Rig::new(&format!("compression: {compression}"));
        rig.write("a.log", &lines(0..100));
        let child = rig.start();
        assert_eq!(rig.stop(child), 0);
        let listed = String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
        let object = rig
            .path("store")
            .join(listed.trim().rsplit(' ').next().unwrap());
        let read = testing::needs::command(reader[0])
            .args(&reader[1..])
            .arg(object)
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8(read.stdout).unwrap(),
            lines(0..100),
            "{reader:?}"
        );
        assert_eq!(rig.text(), lines(0..100));
    }
}

#[test]
fn files_of_several_hosts_have_names_of_their_own() {
    let here = Rig::new("");
    let there = here.beside();
    let processes = [&here, &there].map(Rig::start);
    // A host that lists the store after the other's upload takes the next number. This line follows the listing.
    for process in &processes {
        process.logged("tested the store");
    }
    here.write("a.log", "here\n");
    there.write("a.log", "there\n");
    for (rig, process) in [&here, &there].into_iter().zip(processes) {
        assert_eq!(rig.stop(process), 0);
    }
    let restored = here.restored();
    assert!(
        restored.keys().all(|name| name.starts_with("0001-a.log")),
        "{:?}",
        restored.keys()
    );
    let mut texts: Vec<_> = restored.into_values().collect();
    texts.sort();
    assert_eq!(texts, [b"here\n".to_vec(), b"there\n".to_vec()]);
}

#[test]
fn drain_reports_unsaved_bytes_and_unreadable_files() {
    let rig = Rig::new("");
    rig.write("a.log", "a line\n");
    std::os::unix::fs::symlink(rig.config(), rig.logs().join("b.log")).unwrap();
    let drained = rig.run(&["drain"]);
    assert_eq!(
        drained.status.code(),
        Some(3),
        "a link leads out of the directory"
    );
    let printed = String::from_utf8(drained.stderr).unwrap();
    assert!(
        printed.lines().last().unwrap().ends_with(" code=3") && !printed.contains("code=0"),
        "{printed}"
    );
    let status = rig.run(&["status"]);
    let printed = String::from_utf8(status.stdout).unwrap();
    assert!(printed.contains("b.log: a link to "), "{printed}");
    assert_eq!(status.status.code(), Some(1));

    // The server accepts connections and never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let rig = Rig::s3(
        &format!("http://{}", silent.local_addr().unwrap()),
        "bucket",
        "grace: 2s",
    );
    rig.write("a.log", "a line\n");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(3));
}

#[test]
fn verify_finds_damaged_objects() {
    // Without birth times, a restart skips sequence numbers.
    file_system::require(Property::BirthTimes);
    let rig = Rig::new("cut: {raw: 1KiB, age: 1s}");
    rig.write("a.log", &lines(0..200));
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    let listed = String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
    let key = |line: &str| rig.path("store").join(line.rsplit(' ').next().unwrap());
    let objects: Vec<_> = listed.lines().map(key).collect();
    let start = |object: usize| {
        listed
            .lines()
            .nth(object)
            .unwrap()
            .split(' ')
            .nth(2)
            .unwrap()
    };

    let mut bytes = fs::read(&objects[1]).unwrap();
    bytes[40] ^= 1;
    fs::write(&objects[1], bytes).unwrap();
    assert_eq!(rig.verify(&[]).bad, 0, "the listing does not show it");
    let found = rig.verify(&["--deep"]);
    assert_eq!((found.code, found.holes, found.bad), (1, 0, 1));
    rig.write("b.log", "whole\n");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    // An incomplete file must not look complete. The other files are restored.
    for command in ["restore", "export"] {
        let to = rig.path(command);
        assert_eq!(
            rig.run(&[command, &to.display().to_string()]).status.code(),
            Some(1)
        );
        let name = if command == "restore" {
            String::new()
        } else {
            format!(".{:0>20}", start(1))
        };
        assert!(
            !to.join(format!("web/0001-a.log{name}")).exists(),
            "{command}"
        );
        let other = fs::read_dir(to.join("web")).unwrap().flatten();
        assert!(
            other
                .into_iter()
                .any(|it| it.file_name().as_encoded_bytes().starts_with(b"0002"))
        );
    }

    fs::remove_file(&objects[2]).unwrap();
    let found = rig.verify(&[]);
    assert_eq!((found.code, found.holes, found.bad), (1, 1, 0));

    // Only the journal knows of the last object.
    let (last, first) = (objects.last().unwrap(), &objects[0]);
    let bytes = fs::read(last).unwrap();
    fs::remove_file(last).unwrap();
    assert_eq!(rig.verify(&[]).holes, 2);
    for left in [0, bytes.len() / 2] {
        fs::write(last, &bytes[..left]).unwrap();
        let found = rig.verify(&[]);
        assert_eq!((found.code, found.bad), (1, 1), "{left} bytes are left");
        let read = rig.run(&["cat", "--until", "0s"]);
        assert_eq!(read.status.code(), Some(1));
        let first = zstd::decode_all(&fs::read(first).unwrap()[..]).unwrap();
        assert!(read.stdout.starts_with(&first), "the others are read");
    }
}

#[test]
fn forged_objects_are_not_restored_outside_the_dir() {
    let rig = Rig::new("");
    for (name, text) in [("a.log", "first\n"), ("b.log", "second\n")] {
        rig.write(name, text);
        assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    }
    let listed = String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
    let key = |line: &str| rig.path("store").join(line.rsplit(' ').next().unwrap());
    let objects: Vec<_> = listed.lines().map(key).collect();
    // Write access to the store must not allow writing files elsewhere on this machine.
    let seal = objects[1].with_file_name("seal");
    let object = fs::read(&objects[1]).unwrap();
    let text = String::from_utf8_lossy(&object);
    let label = &text[text.find('{').unwrap()..=text.rfind('}').unwrap()];
    let mut label: serde_json::Value = serde_json::from_str(label).unwrap();
    label["name"] = "/../../../escaped".into();
    label["objects"] = 1.into();
    label["gaps"] = serde_json::json!([]);
    fs::write(seal, label.to_string()).unwrap();
    let to = rig.path("out/of/here");
    assert_eq!(
        rig.run(&["restore", &to.display().to_string()])
            .status
            .code(),
        Some(0)
    );
    assert_eq!(fs::read_dir(rig.path("out")).unwrap().count(), 1);
    assert_eq!(fs::read_dir(to.join("web")).unwrap().count(), 2);

    fs::copy(&objects[0], &objects[1]).unwrap();
    let read = rig.run(&["cat"]);
    assert_eq!(
        (read.status.code(), &read.stdout[..]),
        (Some(1), &b"first\n"[..])
    );
    assert_eq!(rig.verify(&["--deep"]).code, 1);
}

#[test]
fn another_store_gets_generations_of_its_own() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.write("a.log", &lines(0..10));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    fs::rename(rig.path("store"), rig.path("old")).unwrap();
    let config = fs::read_to_string(rig.config()).unwrap();
    fs::write(rig.config(), config.replace("/store", "/new")).unwrap();
    rig.write("a.log", &lines(10..20));
    let status = String::from_utf8(rig.run(&["status"]).stdout).unwrap();
    assert!(
        status.contains(&format!("unsaved_bytes={}", lines(10..20).len())),
        "{status}"
    );
    assert_eq!(
        rig.run(&["drain", "--json"]).stdout,
        b"{\"unsaved_bytes\":0}\n"
    );
    assert_eq!(rig.text(), lines(10..20));
    assert_eq!(rig.verify(&["--deep"]).code, 0);
    fs::rename(rig.path("old"), rig.path("store")).unwrap();
    fs::write(rig.config(), config).unwrap();
    assert_eq!((rig.text(), rig.verify(&[]).code), (lines(0..10), 0));
}

#[test]
fn a_store_dir_that_vanishes_is_not_created_again() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    rig.until_saved(1);
    let (store, away) = (rig.path("store"), rig.path("away"));
    fs::rename(&store, &away).unwrap();
    rig.write("a.log", &lines(10..20));
    child.logged(
        "uploading to the store failed; trying again. No line is lost while its log file exists",
    );
    assert!(!store.exists());
    fs::rename(&away, &store).unwrap();
    assert_eq!(rig.stop(child), 0);
    assert_eq!(rig.text(), lines(0..20));
}

#[test]
fn exit_codes_identify_the_failure() {
    let rig = Rig::s3("http://127.0.0.1:1", "bucket", "");
    rig.write("a.log", "a line\n");
    let code = |args: &[&str]| rig.run(args).status.code();
    assert_eq!(code(&["check"]), Some(0));
    assert_eq!(code(&["ls"]), Some(69));
    assert_eq!(code(&["verify", "--depth"]), Some(2));
    let output = rig.run(&["cat", "--grep", "("]);
    let printed = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{printed}");
    assert!(
        printed.contains("--grep") && printed.contains("unclosed group"),
        "{printed}"
    );
}

#[test]
fn a_wrong_configuration_is_refused_with_its_place() {
    let rig = Rig::new("");
    let logs = rig.logs().display().to_string();
    let right = "{stream: web, path: /logs/*.log}";
    let cases = [
        (
            right,
            "store: {url: ftp://a}",
            "2: store.url: found `ftp://a`, expected s3://",
        ),
        (
            right,
            "store: {url: s3://a}\nstate: ''",
            "3: state: found nothing, expected a directory",
        ),
        (
            &format!("{{stream: web, path: {logs}}}"),
            "store: {url: s3://a}",
            &format!(
                "1: logs[0].path: found `{logs}`, expected a pattern for the files in this directory"
            ),
        ),
        (
            right,
            "stoer: {url: s3://a}",
            "2: stoer: found a mapping, expected a value or a list of values; did you mean store?",
        ),
        (
            right,
            "compresion: gzip",
            "2: found `compresion`, expected the name of a flag; did you mean compression?",
        ),
    ];
    for (logs, more, expected) in cases {
        fs::write(rig.config(), format!("logs: [{logs}]\n{more}\n")).unwrap();
        let output = rig.run(&["check"]);
        let printed = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{printed}");
        assert!(
            printed.contains(&format!("log-sidecar.yml:{expected}")),
            "{printed}"
        );
    }
}

#[test]
fn secrets_are_not_uploaded() {
    let rig = Rig::new("redact: [card, email, {name: order, pattern: 'order=\\d+'}]");
    let secrets = "paid with 4111 1111 1111 1111 by anna@example.org, order=17\n";
    // This secret crosses the end of a piece, in a very long line.
    let long = format!(
        "{}4111111111111111{}\n",
        "x ".repeat(131_064),
        " y".repeat(200_000)
    );
    rig.write(
        "a.log",
        &format!("{secrets}{long}number 4111111111111112\n"),
    );
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    let text = rig.text();
    assert!(
        text.starts_with("paid with [card] by [email], [order]\n"),
        "{}",
        &text[..80]
    );
    assert!(
        text.ends_with("number 4111111111111112\n"),
        "no card has this number"
    );
    assert!(!text.contains("1111111111111111"));
    assert_eq!(text.matches("[card]").count(), 2);
    let verified = rig.verify(&["--deep", "--against", &rig.logs().display().to_string()]);
    assert_eq!((verified.code, verified.bad), (0, 0));
}

/// The files of a node: the application's text is in JSON strings, or is split.
#[test]
fn secrets_in_the_logs_of_containers_are_not_uploaded() {
    let rig = Rig::new("redact: [token, email]");
    let json_file = |text: &str| {
        format!("{{\"log\":\"{text}\",\"stream\":\"stdout\",\"time\":\"2026-12-22T07:00:00Z\"}}\n")
    };
    let cri =
        |tag: &str, text: &str| format!("2026-12-22T07:00:00.123456789Z stdout {tag} {text}\n");
    rig.write(
        "docker.log",
        &json_file(r#"{\"password\":\"SECRET1\",\"n\":1}\n"#),
    );
    rig.write(
        "docker.log",
        &json_file(r#"from anna\u0040SECRET2.example and pass"#),
    );
    rig.write("docker.log", &json_file(r"word=SECRET3\n"));
    rig.write("cri.log", &cri("P", r#"{"client_secret":"SECR"#));
    rig.write("cri.log", &cri("F", r#"ET4","n":2}"#));
    // The rest of this line never arrives.
    rig.write("end.log", &cri("P", "password=SECRET5"));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));

    let text = rig.text();
    assert!(!text.contains("SECR") && !text.contains("ET4"), "{text}");
    assert!(
        text.contains(r#"{\"password\":\"[token]\",\"n\":1}\n"#),
        "{text}"
    );
    assert!(text.contains(r#"P {"client_secret":"[token]"#), "{text}");
    assert!(text.contains(r#"F ","n":2}"#), "{text}");
    assert_eq!(text.lines().count(), 6);

    // Without the journal, all saved content is recognised.
    fs::remove_dir_all(rig.state()).unwrap();
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    assert_eq!(rig.text(), text);
}

#[test]
fn an_incomplete_line_with_a_secret_waits_for_its_end() {
    let rig = Rig::new("redact: [card, {name: all, pattern: '^by.*$'}]\ncut: {age: 100ms}");
    rig.write("a.log", "paid with 4111 1111 11");
    let child = rig.start();
    for turn in 1..=3 {
        rig.write("b.log", "a line\n");
        rig.until_saved(7 * turn);
    }
    assert_eq!(rig.stop(child), 3, "also over a restart");
    rig.write("a.log", "11 1111\nby order=1\n");
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    assert!(
        rig.text().contains("paid with [card]\n[all]\n"),
        "{}",
        rig.text()
    );
}

#[test]
fn old_logs_are_deleted_on_request() {
    let rig = Rig::new("cut: {age: 1s, idle: 1s}");
    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    rig.until_saved(1);
    let sealed = || String::from_utf8(rig.run(&["prune", "--keep", "0s"]).stdout).unwrap();
    wait::until("it is sealed", || {
        sealed() == "prune: generations=1 objects=1\n"
    });
    assert_eq!(rig.stop(child), 0);
    assert_eq!(rig.text(), "");
}
