//! Tests which text is replaced, and which only resembles a secret.

mod notations;
mod released;

use super::*;

fn redaction(names: &[&str]) -> Redaction {
    let mut redaction = Redaction::default();
    names
        .iter()
        .for_each(|name| redaction.add(name, None).unwrap());
    redaction
}

/// Returns the redacted form of a text that begins a file.
fn apply<'t>(redaction: &Redaction, text: &'t [u8]) -> Cow<'t, [u8]> {
    redaction.apply(text, &mut Context::default())
}

#[test]
fn presets_replace_and_count_their_matches() {
    let redaction = redaction(&["token", "email", "address", "card"]);
    for (text, expected) in [
        (
            "Authorization: Bearer abcdef123456",
            "Authorization: [token]",
        ),
        ("GET /?password=a%20b&x=1", "GET /?password=[token]&x=1"),
        (
            r#"{"password": "a \"b\" c", "x": 1}"#,
            r#"{"password": "[token]", "x": 1}"#,
        ),
        (
            "secret: 'a b', api_key=c;",
            "secret: '[token]', api_key=[token];",
        ),
        // Lines come in pieces, so what follows must not matter.
        (
            "token:\nnext, secret='\nlast'",
            "token:\nnext, secret='\nlast'",
        ),
        ("key AKIAIOSFODNN7EXAMPLE", "key [token]"),
        ("from a.b+c@example.co.uk.", "from [email]."),
        ("10.0.0.1 - -", "[address] - -"),
        ("2001:db8::1 - -", "[address] - -"),
        (
            "from [::1]:8080 to fe80::1%eth0",
            "from [[address]]:8080 to [address]%eth0",
        ),
        ("2001:db8:0:0:0:0:0:1,", "[address],"),
        ("version 1.2.3", "version 1.2.3"),
        ("paid 4111-1111-1111-1111", "paid [card]"),
        ("order 4111111111111112", "order 4111111111111112"),
    ] {
        let found = apply(&redaction, text.as_bytes());
        assert_eq!(String::from_utf8_lossy(&found), expected, "{text}");
    }
    let counted: u64 = redaction.counts().map(|(_, count)| count).sum();
    assert_eq!(counted, 13);
}

/// A marker that is in every test secret and in no other text.
const SECRET: &str = "hunter";

/// Lines with secrets, as applications write them.
const WITH_SECRETS: &str = include_str!("tests/secrets.txt");
/// Texts of several lines with secrets, with `---` between them.
const SECRETS_OVER_LINES: &str = include_str!("tests/secrets-over-lines.txt");
/// Lines that stay as they are.
const HARMLESS: &str = include_str!("tests/harmless.txt");
const HARMLESS_OVER_LINES: &str = include_str!("tests/harmless-over-lines.txt");

fn texts(lines: &'static str, over_lines: &'static str) -> impl Iterator<Item = &'static str> {
    lines.lines().chain(over_lines.trim_end().split("\n---\n"))
}

/// Wraps a line in the format of Docker's json-file.
fn json_file(line: &str, end: &str) -> String {
    let text = serde_json::to_string(&format!("{line}{end}")).unwrap();
    format!(r#"{{"log":{text},"stream":"stdout","time":"2026-12-22T07:00:00.1Z"}}"#)
}

fn cri(line: &str, tag: &str) -> String {
    format!("2026-12-22T07:00:00.123456789Z stdout {tag} {line}")
}

fn applied(redaction: &Redaction, text: &str) -> String {
    String::from_utf8(apply(redaction, text.as_bytes()).into_owned()).unwrap()
}

fn is_json(line: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(line).is_ok()
}

/// The same text as the log files of containers have it, and in a string of JSON.
fn in_log_formats(text: &str) -> [String; 5] {
    let each_line =
        |format: &dyn Fn(&str) -> String| text.lines().map(format).collect::<Vec<_>>().join("\n");
    [
        text.to_owned(),
        each_line(&|line| json_file(line, "\n")),
        each_line(&|line| json_file(line, "\r\n")),
        each_line(&|line| cri(line, "F")),
        serde_json::json!({"level": "info", "msg": text, "n": 1}).to_string(),
    ]
}

#[test]
fn no_secret_is_left_in_any_log_format() {
    let redaction = redaction(&["token", "email", "card"]);
    for text in texts(WITH_SECRETS, SECRETS_OVER_LINES).flat_map(in_log_formats) {
        let kept = applied(&redaction, &text);
        assert!(!kept.contains(SECRET), "{text}\nis left as\n{kept}");
        assert_eq!(kept.lines().count(), text.lines().count(), "{text}");
        for (line, kept) in text.lines().zip(kept.lines()) {
            assert!(
                is_json(kept) || !is_json(line),
                "{line}\nis no JSON as\n{kept}"
            );
        }
        assert!(
            is_json(&kept) || !is_json(&text),
            "{text}\nis no JSON as\n{kept}"
        );
        assert_eq!(applied(&redaction, &kept), kept, "the second time");
    }
}

#[test]
fn keys_of_services_are_recognised_by_their_format() {
    let redaction = redaction(&["token"]);
    // The tokens are written in two parts, so that secret scanners do not take them for real ones.
    for (start, rest) in [
        ("AK", "IAIOSFODNN7EXAMPLE"),
        ("gh", "p_hunter2hunter2hunter2hunter2hunter2x"),
        ("github_", "pat_hunter2hunter2hunter2hunter2"),
        ("gl", "pat-hunter2hunter2hunter2"),
        ("xo", "xb-1234567890-hunter2hunter2"),
        ("sk", "_live_hunter2hunter2hunter2"),
        ("sk", "-proj-hunter2hunter2hunter2hunter2"),
        ("SG", ".hunter2hunter2hunter2.hunter2hunter2hunter2"),
        ("AI", "zaSyhunter2hunter2hunter2hunter2hunter2"),
        ("npm", "_hunter2hunter2hunter2hunter2hunter2"),
        ("hv", "s.hunter2hunter2hunter2hunter2"),
        ("ey", "JhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.hunter2"),
        ("https://hooks.sl", "ack.com/services/T000/B000/hunter2"),
    ] {
        let kept = applied(&redaction, &format!("found {start}{rest} here"));
        let is_replaced = kept == "found [token] here" || kept == "found https://[token] here";
        assert!(is_replaced, "{start}{rest} is left as {kept}");
    }
}

#[test]
fn logs_in_utf_16_are_redacted_as_others() {
    let redaction = redaction(&["token", "email", "address", "card"]);
    let little: fn(&str) -> Vec<u8> =
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: fn(&str) -> Vec<u8> = |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for line in texts(WITH_SECRETS, SECRETS_OVER_LINES) {
        for mark in ["", "\u{feff}"] {
            // Windows ends lines with two characters. Some letters have no zero byte.
            let text = format!("{mark}first\r\nИмя: Ева 名前\r\n{line}\r\nlast\r\n");
            let expected = applied(&redaction, &text);
            for encode in [little, big] {
                assert_eq!(
                    *apply(&redaction, &encode(&text)),
                    encode(&expected),
                    "{text}"
                );
            }
        }
    }
    let lines = little("first\npassword=hunter2\nlast");
    let whole = redaction.whole_lines(&lines, &Context::default()).unwrap();
    assert_eq!(lines[whole..], little("last"), "a line end has two bytes");
}

#[test]
fn harmless_text_is_not_replaced() {
    let redaction = redaction(&["token", "email", "address", "card"]);
    for text in texts(HARMLESS, HARMLESS_OVER_LINES).flat_map(in_log_formats) {
        assert_eq!(applied(&redaction, &text), text);
    }
}

#[test]
fn timestamps_are_not_taken_for_card_numbers() {
    let redaction = redaction(&["card"]);
    for number in 0..1000_u64 {
        let ms = 1_797_926_400_000 + number * 37;
        let text = format!("{{\"ts\":{ms},\"us\":{ms}123,\"ns\":{ms}123456}}");
        assert_eq!(applied(&redaction, &text), text);
        assert_eq!(
            applied(&redaction, &format!("at {ms} and {ms}123456")),
            format!("at {ms} and {ms}123456")
        );
        for text in [
            format!("{ms} 200 and {} {number:03}", ms / 1000),
            format!(
                "at 20261222070000{number:03} and 20261222-07{:02}00",
                number % 60
            ),
            format!("{number:03} 2026-12-22 07:00:00.123456{number:03} 4711"),
        ] {
            assert_eq!(applied(&redaction, &text), text);
        }
    }
    for text in [
        "card 4111111111111111 123",
        "17 4111 1111 1111 1111 12/28",
        "17,4111111111111111,eve",
        "amex 3782 822463 10005",
        "{\"card_id\":\"5555-5555-5555-4444\"}",
        "number=6011111111111117&cvv=123",
        "GET /?card=4111%201111%201111%201111",
    ] {
        let kept = applied(&redaction, text);
        assert!(
            kept.contains("[card]") && !kept.contains("1111") && !kept.contains("5555"),
            "{kept}"
        );
    }
}

/// Lines are saved in parts, and the context of earlier parts is read from the file again.
#[test]
fn a_multi_line_secret_is_replaced_across_pieces() {
    let redaction = redaction(&["token"]);
    for text in SECRETS_OVER_LINES
        .trim_end()
        .split("\n---\n")
        .flat_map(in_log_formats)
    {
        let expected = applied(&redaction, &text);
        for (cut, _) in text.match_indices('\n') {
            let (first, second) = text.as_bytes().split_at(cut + 1);
            let mut context = Context::default();
            let mut kept = redaction.apply(first, &mut context).into_owned();
            kept.extend_from_slice(&redaction.apply(second, &mut context));
            assert_eq!(String::from_utf8_lossy(&kept), expected, "cut at {cut}");

            let mut context = redaction.context_after(first);
            let kept = redaction.apply(second, &mut context);
            assert!(expected.as_bytes().ends_with(&kept), "cut at {cut}");
        }
    }
}

/// Another message of the application ends a secret whose end is missing.
#[test]
fn a_secret_without_an_end_does_not_hide_other_lines() {
    let redaction = redaction(&["token"]);
    let open = "{\n  \"password\": {\n    \"old\": \"hunter2\",\n";
    let other = "2026-12-22 07:00:00 started \"a\"\n{\"b\": \"c\"}\n";
    assert!(applied(&redaction, &format!("{open}{other}")).ends_with(other));
    let endless = "    \"x\": \"y\",\n".repeat(4_000);
    assert!(applied(&redaction, &format!("{open}{endless}")).ends_with("    \"x\": \"y\",\n"));
}

#[test]
fn a_card_number_in_json_becomes_a_string() {
    let redaction = redaction(&["card"]);
    let text = r#"{"card":4111111111111111,"n":[1,4111111111111111]}"#;
    let expected = r#"{"card":"[card]","n":[1,"[card]"]}"#;
    assert_eq!(applied(&redaction, text), expected);
}

#[test]
fn custom_patterns_match_the_text_and_the_line_of_the_runtime() {
    let mut redaction = Redaction::default();
    redaction.add("start", Some("^user .*$")).unwrap();
    redaction.add("field", Some(r#""order":\d+"#)).unwrap();
    let text = json_file("user eve", "\n");
    assert_eq!(applied(&redaction, &text), json_file("[start]", "\n"));
    assert_eq!(
        applied(&redaction, &cri("user eve", "F")),
        cri("[start]", "F")
    );
    let text = json_file(r#"{"order":17}"#, "\n");
    assert_eq!(
        applied(&redaction, &text),
        json_file(r#"{"order":"[field]"}"#, "\n")
    );
    redaction.add("tagged", Some("stdout F ok")).unwrap();
    assert!(applied(&redaction, &cri("ok", "F")).contains("[tagged]"));
}

#[test]
fn a_custom_pattern_matches_each_string_of_a_document_as_a_text_of_its_own() {
    let mut redaction = Redaction::default();
    redaction.add("user", Some("^eve$")).unwrap();
    for (written, expected) in [
        ("eve", "[user]"),
        (r"\u0065ve", "[user]"),
        (r"ada\neve", r"ada\n[user]"),
        ("\u{feff}eve", "\u{feff}[user]"),
        ("steve", "steve"),
    ] {
        let document = |value: &str| format!("{{\"eve\":[\"{value}\"]}}\n");
        assert_eq!(applied(&redaction, &document(written)), document(expected));
    }
}

/// A line as the container runtime splits it at each place, with a line of the other stream in between.
#[test]
fn secrets_are_found_in_lines_that_the_runtime_has_split() {
    let redaction = redaction(&["token", "email", "card"]);
    let lines = [
        "POST /oauth/token client_secret=hunter2",
        r#"INFO body="{\"password\":\"a\\\"hunter2\",\"x\":1}""#,
        r#"{"refreshToken" : "hunter2", "x":[1,2,{"y":null}]}"#,
        r#"{"msg":"{\"password\":\"hunter2\"}"}"#,
        r#"{"mail":"hunter2\u0040example.com"}"#,
        "GET /signup?next=%2F%3Femail%3Dhunter2%2540example.com HTTP/1.1",
        "Authorization: Basic aHVudGVyMjpodW50ZXIy",
        "postgres://app:hunter2@db:5432/app",
    ];
    for line in lines.into_iter().chain([
        "paid with 4111 1111 1111 1111",
        "{\"a\":\"4111111111111111\"}",
    ]) {
        for cut in (1..line.len()).filter(|cut| line.is_char_boundary(*cut)) {
            let (first, second) = line.split_at(cut);
            let other = "2026-12-22T07:00:00.2Z stderr F other\n";
            let text = format!("{}\n{other}{}\n", cri(first, "P"), cri(second, "F"));
            let kept = applied(&redaction, &text);
            let written: String = kept
                .lines()
                .filter(|line| !line.contains("stderr"))
                .map(|line| line.splitn(4, ' ').nth(3).unwrap())
                .collect();
            assert_eq!(written, applied(&redaction, line), "cut at {cut}");
            assert!(kept.contains(other) && kept.lines().count() == 3, "{kept}");

            let text = format!("{}\n{}\n", json_file(first, ""), json_file(second, "\n"));
            let kept = applied(&redaction, &text);
            let written: String = kept
                .lines()
                .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap())
                .map(|value| value["log"].as_str().unwrap().to_owned())
                .collect();
            assert_eq!(written, applied(&redaction, line) + "\n", "cut at {cut}");
        }
    }
}

#[test]
fn a_split_line_is_taken_when_all_its_parts_are_there() {
    let redaction = redaction(&["token"]);
    let whole = |text: &str| redaction.whole_lines(text.as_bytes(), &Context::default());
    let first = format!("{}\n", cri("one", "F"));
    let split = format!("{first}{}\n", cri("password=hun", "P"));
    assert_eq!(whole(&first), Some(first.len()));
    assert_eq!(whole(&split), Some(first.len()));
    let all = format!("{split}{}\n", cri("ter2", "F"));
    assert_eq!(whole(&all), Some(all.len()));
    // A split line whose rest never comes does not hold back other lines for ever.
    let other = "2026-12-22T07:00:00.2Z stderr F other\n".repeat(200);
    assert!(whole(&format!("{split}{other}")) > Some(split.len()));
}

#[test]
fn a_match_ends_with_its_line() {
    let mut redaction = Redaction::default();
    redaction.add("value", Some(r"key=[^;]+$")).unwrap();
    assert_eq!(*apply(&redaction, b"key=a\nb\n"), *b"[value]\nb\n");
}

#[test]
fn a_long_line_is_never_cut_within_a_match() {
    let redaction = redaction(&["card"]);
    let card = b"4111 1111 1111 1111";
    for place in 0..40 {
        let mut part = vec![b' '; 200_000];
        let middle = part.len() - MATCH_BYTES_MAX - 30 + place;
        part[middle..middle + card.len()].copy_from_slice(card);
        let cut = redaction.cut(&part, &Context::default());
        assert!(
            cut <= middle || cut >= middle + card.len(),
            "{cut} is within {middle}"
        );
    }
    // A secret that fills the whole piece is not cut.
    assert_eq!(redaction.cut(card, &Context::default()), card.len());
}

/// Documents longer than a piece are looked at in parts.
#[test]
fn a_long_json_line_stays_valid_and_keeps_no_secret() {
    let redaction = redaction(&["token", "email", "card"]);
    for pad in 0..8 {
        let item = |number: usize| {
            format!(
                r#"{{"password":"hunter{number}","mail":"hunter{number}@example.org","card":4111111111111111,"x":"{}"}}"#,
                "x".repeat((number * 7 + pad) % 50)
            )
        };
        let items: Vec<String> = (0..500).map(item).collect();
        let text = format!("[{}]\n", items.join(","));
        for text in [text.clone(), json_file(text.trim_end(), "\n") + "\n"] {
            let mut context = Context::default();
            let mut kept = Vec::new();
            let mut rest = text.as_bytes();
            while !rest.is_empty() {
                let piece = &rest[..rest.len().min(16 * 1024)];
                let length = redaction
                    .whole_lines(piece, &context)
                    .unwrap_or_else(|| redaction.cut(piece, &context));
                kept.extend_from_slice(&redaction.apply(&piece[..length], &mut context));
                rest = &rest[length..];
            }
            let kept = String::from_utf8(kept).unwrap();
            assert!(is_json(&kept), "{kept}");
            assert!(!kept.contains(SECRET) && !kept.contains("4111"), "{kept}");
        }
    }
}

#[test]
fn equal_rules_have_equal_fingerprints() {
    assert_eq!(redaction(&[]).fingerprint(), None);
    assert_eq!(
        redaction(&["card"]).fingerprint(),
        redaction(&["card"]).fingerprint()
    );
    assert_ne!(
        redaction(&["card"]).fingerprint(),
        redaction(&["email"]).fingerprint()
    );
    assert!(
        Redaction::default()
            .add("cards", None)
            .unwrap_err()
            .to_string()
            .contains("token, email")
    );
}
