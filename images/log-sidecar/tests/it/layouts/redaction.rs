//! Tests that secrets are not uploaded, and that lines are saved once whichever rules replace them.

use std::fs;

use testing::wait;

use crate::harness::Rig;

/// Lines that different rules change in different places.
fn lines_with_secrets(from: u32, to: u32) -> String {
    (from..to)
        .map(|number| {
            format!(
                "{{\"n\":{number},\"password\":\"hunter{number}\",\"mail\":\"eve{number}@example.org\"}}\n\
                 {number} GET /?token=hunter{number} from 10.0.0.{number}\n"
            )
        })
        .collect()
}

fn set_rules(rig: &Rig, before: &str, rules: &str) {
    let text = fs::read_to_string(rig.config()).unwrap();
    assert!(text.contains(before), "{text}");
    fs::write(rig.config(), text.replace(before, rules)).unwrap();
}

/// The rules are a part of what was saved: when they change, the digests of objects cannot be compared with files.
#[test]
fn changed_rules_save_no_line_twice() {
    let rig = Rig::new("cut: {raw: 2KiB}\nredact: [token]");
    rig.write("a.log", &lines_with_secrets(0, 50));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));

    let rules = [
        "redact: [token]",
        "redact: [token, email, address]",
        "redact: [{name: number, pattern: '\"n\":\\d+'}]",
        "redact: []",
        "redact: [token, email]",
    ];
    for (round, change) in rules.windows(2).enumerate() {
        set_rules(&rig, change[0], change[1]);
        // Without the journal, only the objects record what was saved.
        fs::remove_dir_all(rig.state()).unwrap();
        let saved = rig.text();
        assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
        assert_eq!(rig.text(), saved, "{} after {}", change[1], change[0]);

        let number = 50 + u32::try_from(round).unwrap();
        rig.write("a.log", &lines_with_secrets(number, number + 1));
        assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
        assert_eq!(rig.text().lines().count(), saved.lines().count() + 2);
        let against = rig.logs().display().to_string();
        let verified = rig.verify(&["--deep", "--against", &against]);
        assert_eq!((verified.code, verified.bad), (0, 0), "{}", change[1]);
    }
}

/// A file with the same names and other lines is not taken for the saved one.
#[test]
fn changed_rules_do_not_hide_new_lines() {
    let rig = Rig::new("redact: [token]");
    rig.write("a.log", "user eve password=hunter1\n");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    fs::remove_dir_all(rig.state()).unwrap();
    fs::remove_file(rig.logs().join("a.log")).unwrap();
    set_rules(&rig, "[token]", "[token, email]");
    rig.write("a.log", "user bob password=hunter2\n");
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    let text = rig.text();
    assert!(text.contains("eve") && text.contains("bob"), "{text}");
}

/// PowerShell's `>` writes such logs.
#[test]
fn secrets_in_utf_16_are_not_uploaded() {
    let rig = Rig::new("redact: [token, email]");
    let text = "\u{feff}started\r\nlogin password=hunter2 for eve@example.org\r\nИмя: Ева\r\n";
    let units =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    fs::write(rig.logs().join("a.log"), units(text)).unwrap();
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    let expected = "\u{feff}started\r\nlogin password=[token] for [email]\r\nИмя: Ева\r\n";
    let saved: Vec<u8> = rig.restored().into_values().flatten().collect();
    assert_eq!(saved, units(expected));
}

/// An application prints a JSON document over several lines, and is slower than log-sidecar.
#[test]
fn secrets_over_several_lines_are_not_uploaded() {
    let rig = Rig::new("redact: [token]\ncut: {age: 100ms}");
    let child = rig.start();
    rig.write("a.log", "{\n  \"user\": \"eve\",\n  \"password\": {\n");
    rig.write("b.log", "a line\n");
    wait::until("another log is saved", || rig.text().contains("a line"));
    rig.write(
        "a.log",
        "    \"old\": \"hunter1\",\n    \"new\": \"hunter2\"\n  },\n  \"n\": 1\n}\n",
    );
    assert_eq!(rig.stop(child), 0);
    let text = rig.text();
    assert!(
        !text.contains("hunter") && text.contains("\"new\": \"[token]\""),
        "{text}"
    );
}
