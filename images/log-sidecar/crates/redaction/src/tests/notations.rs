//! Colour codes and escapes hide no secret from any rule.

use testing::Rng;

use super::*;

const PRESET_NAMES: [&str; 4] = ["token", "email", "address", "card"];

/// Lines, each with a part of its secret.
const LINES: [(&str, &str); 8] = [
    ("login password=hunter2 ok", "hunter"),
    (r#"{"user":"eve","api_key":"hunter2"}"#, "hunter"),
    ("Authorization: Bearer hunter2", "hunter"),
    ("to hunter@example.org", "hunter"),
    ("from 203.0.113.9 ok", "113"),
    ("from 2001:db8::7777 ok", "7777"),
    ("paid with 4111 1111 1111 1111", "4111"),
    ("paid with 6012345678901234", "6012"),
];

#[test]
fn colour_codes_at_any_place_hide_no_secret() {
    let redaction = redaction(&PRESET_NAMES);
    let mut rng = Rng::from_environment();
    let escapes = [
        "\x1b", r"\x1B", r"\033", r"\e", r"\E", r"\u001b", "#033", "^[",
    ];
    let codes = ["[0m", "[m", "[1;38;5;208m", "[K"];
    for (line, secret) in LINES {
        for _ in 0..20 {
            let escape = *rng.pick(&escapes);
            let mut coloured = line.to_owned();
            let mut places: Vec<usize> = (0..3).map(|_| rng.below(line.len() + 1)).collect();
            places.sort_unstable();
            for &place in places.iter().rev() {
                coloured.insert_str(place, &format!("{escape}{}", rng.pick(&codes)));
            }

            let kept = applied(&redaction, &coloured);
            let remove = |text: String, code| text.replace(&format!("{escape}{code}"), "");
            let visible = codes.iter().fold(kept.clone(), remove);
            assert!(
                !visible.contains(secret),
                "{coloured:?} is left as {kept:?}"
            );
        }
    }
}

#[test]
fn escapes_of_any_character_hide_no_secret() {
    let redaction = redaction(&PRESET_NAMES);
    let escapes: [fn(u8) -> String; 6] = [
        |byte| format!(r"\x{byte:02X}"),
        |byte| format!(r"\{byte:03o}"),
        |byte| format!(r"\u{byte:04x}"),
        |byte| format!("%{byte:02x}"),
        |byte| format!("&#{byte};"),
        |byte| format!("&#x{byte:x};"),
    ];
    for (line, secret) in LINES {
        for escape in escapes {
            let write = |byte: u8| match byte.is_ascii_alphanumeric() {
                true => char::from(byte).to_string(),
                false => escape(byte),
            };
            let signs_escaped: String = line.bytes().map(write).collect();
            let all_escaped: String = line.bytes().map(escape).collect();
            let escaped_secret: String = secret.bytes().map(escape).collect();
            for (text, secret) in [(signs_escaped, secret), (all_escaped, &escaped_secret)] {
                for text in in_log_formats(&format!("body=\"{text}\"")) {
                    let kept = applied(&redaction, &text);
                    let has_secret = kept.replace(r"\\", r"\").contains(secret);
                    assert!(!has_secret, "{text}\nis left as\n{kept}");
                }
            }
        }
    }
}

#[test]
fn only_the_secret_is_replaced() {
    let redaction = redaction(&PRESET_NAMES);
    for (text, expected) in [
        ("\x1b[36mpwd\x1b[0m=x y", "\x1b[36mpwd\x1b[0m=[token] y"),
        ("\x1b[2mpwd=\x1b[0mx y", "\x1b[2mpwd=\x1b[0m[token] y"),
        ("\x1b[32m10.0.0.1\x1b[0m", "\x1b[32m[address]\x1b[0m"),
        ("\x1b[32meve@example.org\x1b[0m", "\x1b[32m[email]\x1b[0m"),
        (
            "\x1b[34msecrets\x1b[0m:\n  - \x1b[32ma\x1b[0m",
            "\x1b[34msecrets\x1b[0m:\n  - \x1b[32m[token]\x1b[0m",
        ),
        (
            r#"body="{\x22pin\x22:1234,\x22pwd\x22:\x22a b\x22}""#,
            r#"body="{\x22pin\x22:\x22[token]\x22,\x22pwd\x22:\x22[token]\x22}""#,
        ),
        (r#"msg="a\t10.0.0.1\nb""#, r#"msg="a\t[address]\nb""#),
        ("app: a#01110.0.0.1", "app: a#011[address]"),
        ("?card=4111+1111+1111+1111&a=b", "?card=[card]&a=b"),
        (r#"{"p\u0077d":"x"}"#, r#"{"p\u0077d":"[token]"}"#),
        (r#"{"10.0.0.1":1}"#, r#"{"[address]":1}"#),
        (r#"  "x": -0.4111111111111111,"#, r#"  "x": "[card]","#),
        ("/2001:db8:0:0:0:0:0:1:8080", "/[address]:8080"),
        (
            "<pwd><![CDATA[a<b]]></pwd>",
            "<pwd><![CDATA[[token]]]></pwd>",
        ),
        (r#"s:3:"pwd";s:1:"x";"#, r#"s:3:"pwd";s:1:"[token]";"#),
        ("(password: x) y", "(password: [token]) y"),
        ("ftp://a:b@c.example:21", "ftp://a:[token]@[email]:21"),
        ("{:password=>b'x'}", "{:password=>b'[token]'}"),
        ("password=b'x' token: |", "password=b'[token]' token: |"),
        ("/a?sv=1&sig=abc&se=2", "/a?sv=1&sig=[token]&se=2"),
        ("X-Amz-Signature=abc b", "X-Amz-Signature=[token] b"),
        (
            "authorization=Digest username=u, malformed, response=x",
            "authorization=[token]",
        ),
    ] {
        assert_eq!(applied(&redaction, text), expected);
        for text in in_log_formats(text) {
            let kept = applied(&redaction, &text);
            assert!(kept != text && is_json(&kept) == is_json(&text), "{kept}");
        }
    }
}

#[test]
fn adjacent_text_does_not_hide_a_secret() {
    let redaction = redaction(&PRESET_NAMES);
    let surroundings = [
        "lookup $: no such host",
        "[IPv6:$]",
        "ip:$",
        "src:$:51234: refused",
        "(a):$:closed",
        "limit_$_x",
        r#"msg="a\u00a0$\u00a0""#,
        r#"msg="a\u201c$\u201d""#,
        r#"msg="\u001b[1G$""#,
        r#"msg="\x1b[?25h$""#,
        "q=%C2%A0$",
    ];
    for (secret, replacement) in [
        ("2001:db8::77", "[address]"),
        ("2001:db8:0:0:0:0:0:1", "[address]"),
        ("203.0.113.77", "[address]"),
        ("4111111111111111", "[card]"),
    ] {
        for surrounding in surroundings {
            let texts = in_log_formats(&surrounding.replace('$', secret));
            let expected = in_log_formats(&surrounding.replace('$', replacement));
            assert_eq!(texts.map(|text| applied(&redaction, &text)), expected);
        }
    }
}

#[test]
fn a_value_below_its_name_is_replaced_only_within_one_string() {
    let redaction = redaction(&["token"]);
    for separator in [r":\n", r": \r\n", r"=\n\n  "] {
        let text = format!(r#"{{"m":"Enter password{separator}hunter ok"}}"#);
        assert_eq!(applied(&redaction, &text), text.replace(SECRET, "[token]"));
    }
    for text in &in_log_formats("enter password:\nnext line")[..4] {
        assert_eq!(&applied(&redaction, text), text);
    }
}

#[test]
fn custom_patterns_see_names_escapes_and_text_without_colours() {
    let mut redaction = Redaction::default();
    redaction.add("user", Some(r"user \d+")).unwrap();
    redaction.add("note", Some(r#"note=\\"[a-z]+\\"#)).unwrap();
    for (text, expected) in [
        ("user \x1b[1m17\x1b[0m", "[user]\x1b[0m"),
        (r#"{"user 17":1}"#, r#"{"[user]":1}"#),
        (r#"{"a":"note=\"x\" b"}"#, r#"{"a":"[note] b"}"#),
    ] {
        assert_eq!(applied(&redaction, text), expected);
    }
    assert_eq!(
        applied(&redaction, &json_file(r#"note="x" user 17"#, "\n")),
        json_file("[note] [user]", "\n")
    );
}
