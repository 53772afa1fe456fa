//! Tests configurations in the notations of other log shippers and of Windows.

use std::fs;

use crate::harness::{Rig, lines};

fn check(rig: &Rig) -> (Option<i32>, String) {
    let output = rig.run(&["check"]);
    (
        output.status.code(),
        String::from_utf8(output.stderr).unwrap(),
    )
}

#[test]
fn sizes_and_durations_have_usual_spellings() {
    for more in [
        "cut: {raw: 64MB, age: 60 s, idle: 1 day}",
        "cut: {raw: 64 MiB, age: 1 min, idle: 24 hours}\nmax-pinned: 10GB\ndelete-after: 1w",
        "cut: {raw: \"1.5 MB\"}\nspare: {rate: 20 MB, max-lag: 5 minutes}",
    ] {
        let (code, printed) = check(&Rig::new(more));
        assert_eq!(code, Some(0), "{more}: {printed}");
    }
}

#[test]
fn notations_of_other_programs_are_named_with_a_remedy() {
    let rig = Rig::new("");
    let text = fs::read_to_string(rig.config()).unwrap();
    let store = format!("file://{}/store", rig.path("").display());
    for (url, found, remedy) in [
        ("s3://bucket/%Y/%m/%d", "`%Y`", "{date}"),
        ("s3://bucket/dt=%F", "`%F`", "{date}"),
        ("s3://${BUCKET}/logs", "`${BUCKET}`", "{namespace}"),
        ("s3://$BUCKET/logs", "`$BUCKET`", "{namespace}"),
        ("s3://bucket/%{host}", "`%{host}`", "{host}"),
        ("s3://bucket/{{host}}", "`{{host}}`", "{host}"),
    ] {
        let store = text.find("url: \"").unwrap() + 6;
        let end = store + text[store..].find('"').unwrap();
        fs::write(
            rig.config(),
            format!("{}{url}{}", &text[..store], &text[end..]),
        )
        .unwrap();
        let (code, printed) = check(&rig);
        assert_eq!(code, Some(0), "{url}: {printed}");
        assert!(
            printed.contains("store.url: found")
                && printed.contains(found)
                && printed.contains(remedy),
            "{printed}"
        );
    }
    for key in ["metadata: {team: \"${TEAM}\"}", "tags: {day: \"%Y-%m-%d\"}"] {
        fs::write(
            rig.config(),
            text.replace("store: {", &format!("store: {{{key}, ")),
        )
        .unwrap();
        let (code, printed) = check(&rig);
        assert!(code == Some(2) && printed.contains("not "), "{printed}");
    }
    // A percent sign with two digits is a character.
    fs::write(
        rig.config(),
        text.replace(&store, &format!("{store}/a%20b")),
    )
    .unwrap();
    assert_eq!(check(&rig).0, Some(0));

    for pattern in ["app-%Y-%m-%d.log", "${APP}/*.log"] {
        rig.configure(pattern);
        let (code, printed) = check(&rig);
        assert!(
            code == Some(0) && printed.contains("logs[0].path: found"),
            "{printed}"
        );
    }
}

#[test]
fn a_configuration_in_utf_16_is_read() {
    let rig = Rig::new("");
    let text = fs::read_to_string(rig.config()).unwrap();
    let units = format!("\u{feff}{text}");
    let bytes: Vec<u8> = units.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(rig.config(), bytes).unwrap();
    let (code, printed) = check(&rig);
    assert_eq!(code, Some(0), "{printed}");
}

/// Athena and people look for logs by time and by name. Archives of an earlier `store.url` stay readable.
#[test]
fn the_dir_in_the_store_has_the_hour_and_the_name_of_the_file() {
    let rig = Rig::new("compression: gzip");
    let text = fs::read_to_string(rig.config()).unwrap();
    let store = rig.path("store").display().to_string();
    rig.write("a.log", &lines(0..10));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));

    let place = format!("{store}/{{year}}/{{month}}/{{day}}/{{hour}}/{{file}}");
    fs::write(rig.config(), text.replace(&store, &place)).unwrap();
    rig.write("b.log", &lines(10..20));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    let listed = String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
    let is_in_place = listed.lines().any(|line| {
        let key = line
            .split_whitespace()
            .find(|word| word.contains("/b.log/web/"));
        key.is_some_and(|key| key.starts_with("20") && key.ends_with(".gz"))
    });
    assert!(is_in_place, "{listed}");

    // Without the journal, the saved lines are recognised, and further ones follow them.
    let saved = rig.text();
    fs::remove_dir_all(rig.state()).unwrap();
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    assert_eq!(rig.text(), saved);
    rig.write("b.log", &lines(20..30));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    assert_eq!(rig.text(), saved + &lines(20..30));
    assert_eq!(rig.verify(&["--deep"]).code, 0);
}
