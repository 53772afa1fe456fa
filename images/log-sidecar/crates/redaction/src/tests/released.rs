//! Each secret that a released version replaced is replaced, apart from timestamps.

use testing::Rng;

use super::*;

/// The presets of commit 2c55cfe. A card also needed a correct check digit. Only the group in `token` is added: it
/// captures the value, because the name of a field is no secret.
const RELEASED: [(&str, &str); 4] = [
    (
        "token",
        r#"(?i-u)\b(?:(?:bearer|basic)[ \t]+[a-z0-9._~+/=-]{8,}|eyJ[a-z0-9_-]+\.[a-z0-9_-]+\.[a-z0-9_-]*|(?:AKIA|ASIA)[A-Z0-9]{16}|gh[pousr]_[a-z0-9]{36,}|(?:password|passwd|secret|token|api_?key)["']?[ \t]*[=:][ \t]*("(?:[^"\\]|\\.)*"|'[^']*'|[^\s&,;}"']+))"#,
    ),
    (
        "email",
        r"(?i-u)\b[a-z0-9._%+-]+@[a-z0-9-]+(?:\.[a-z0-9-]+)+\b",
    ),
    (
        "address",
        r"(?-u)\b(?:25[0-5]|2[0-4]\d|1?\d?\d)(?:\.(?:25[0-5]|2[0-4]\d|1?\d?\d)){3}\b",
    ),
    ("card", r"(?-u)\b\d(?:[ -]?\d){12,18}\b"),
];

/// Lines that look harmless, and in which commit 2c55cfe replaced something.
const LOOKALIKES: &str = include_str!("lookalikes.txt");

/// Texts in which a secret takes the place of `$`.
const SURROUNDINGS: [&str; 22] = [
    "$",
    "paid with $ today",
    "id=$",
    "offset $ ns",
    "7.$.5432: Flags",
    "Chrome/$",
    "::ffff:$",
    "17-$-3",
    "https://$:8080/a",
    "https://eve:$/a",
    "$:owner/repo.git",
    "(a, $).",
    "<a>$</a>",
    "msg=\"a\" $",
    r#"{"id":$}"#,
    r#"{"trace_id":"$"}"#,
    r#"{"$":1}"#,
    r#"{"errors":{$}}"#,
    r#"{"fields":[{$}],"n":1}"#,
    r#"INFO {"secrets":["a", $"#,
    "credentials:\n  $: a",
    "\x1b[1m $\x1b[0m",
];

fn draw_text(rng: &mut Rng, alphabet: &str, length: usize) -> String {
    let draw = |_| char::from(*rng.pick(alphabet.as_bytes()));
    (0..length).map(draw).collect()
}

fn in_any_case(rng: &mut Rng, word: &str) -> String {
    let draw = |letter: char| match rng.one_in(4) {
        true => letter.to_ascii_uppercase(),
        false => letter,
    };
    word.chars().map(draw).collect()
}

fn draw_token(rng: &mut Rng) -> String {
    if rng.one_in(4) {
        let prefix = *rng.pick(&["bearer ", "basic\t", "eyja.b.", "akia", "asia", "ghp_"]);
        return in_any_case(rng, prefix) + &draw_text(rng, "qwxyz", 36);
    }
    let names = [
        "password",
        "passwd",
        "x.secret",
        "tokenizer-token",
        "api_key",
    ];
    let name = *rng.pick(&names);
    let name = in_any_case(rng, name);
    let value = match rng.below(3) {
        0 => {
            (*rng.pick(&["null", "true", "expired", "must", "12", "//q", "<q>", "!?*"])).to_owned()
        }
        _ => draw_text(rng, "qZ7", 1) + &draw_text(rng, "qZ7!#$%()*/:<>@[]^`{|", 5),
    };
    match rng.below(5) {
        0 => format!("{name}: {value}"),
        1 => format!("{name} = '{value}'"),
        2 => format!("\"{name}\":\"{value}\""),
        3 => format!("\"{name}\":{value}"),
        _ => format!("{name}={value}"),
    }
}

/// A number with any first digits but those of timestamps, in any groups.
fn draw_card(rng: &mut Rng) -> String {
    let start = *rng.pick(&["0", "12", "135", "22", "3", "4", "50", "6", "7", "8", "9"]);
    let length = 12 + rng.below(7) - start.len();
    let digits = start.to_owned() + &draw_text(rng, "0123456789", length);
    let mut card = (0..10)
        .map(|check_digit| format!("{digits}{check_digit}"))
        .find(|number| is_luhn(number.as_bytes()))
        .unwrap();

    let group_length = *rng.pick(&[2, 3, 4, 4, 6, 20, 20]);
    let separator = *rng.pick(&[' ', '-']);
    for place in (group_length..card.len()).step_by(group_length).rev() {
        card.insert(place, separator);
    }
    card
}

fn is_luhn(text: &[u8]) -> bool {
    let values = text
        .iter()
        .rev()
        .filter(|byte| byte.is_ascii_digit())
        .map(|digit| usize::from(digit - b'0'))
        .enumerate();
    let doubled = [0, 2, 4, 6, 8, 1, 3, 5, 7, 9];
    values
        .map(|(place, value)| [value, doubled[value]][place % 2])
        .sum::<usize>()
        .is_multiple_of(10)
}

fn draw_secret(rng: &mut Rng, preset: &str) -> String {
    match preset {
        "token" => draw_token(rng),
        "email" => {
            let user = rng.pick(&["git", "_eve", "a.b+c", "%7", "17"]);
            let host = rng.pick(&["example.org", "10.0.0.1", "node.k8s", "a.b", "-a.example"]);
            format!("{user}@{host}")
        }
        "address" => {
            let parts = [(); 4].map(|()| *rng.pick(&["0", "0", "07", "10", "120", "255"]));
            parts.join(".")
        }
        _ => draw_card(rng),
    }
}

/// Fails if a letter, a digit or a sign without a role in any syntax is left of a match of the released pattern.
/// Returns the number of matches.
fn compare(redaction: &Redaction, preset: &str, released: &Regex, text: &str) -> usize {
    let edits = redaction.edits(text.as_bytes(), &mut Context::default());
    let mut count = 0;
    let mut line_start = 0;
    for line in text.split('\n') {
        for found in released.captures_iter(line.as_bytes()) {
            let secret = found.iter().flatten().last().unwrap();
            if preset == "card" && !is_luhn(secret.as_bytes()) {
                continue;
            }
            count += 1;
            let visible = secret
                .as_bytes()
                .split(|byte| *byte == 0x1b)
                .next()
                .unwrap();
            for (at, byte) in (line_start + secret.start()..).zip(visible) {
                let is_secret = byte.is_ascii_alphanumeric() || b"!#$%*/?^".contains(byte);
                let is_replaced = edits.iter().any(|edit| edit.overlaps(&(at..at + 1)));
                assert!(
                    is_replaced || !is_secret,
                    "{preset}: {text}\nis left as\n{}",
                    applied(redaction, text)
                );
            }
        }
        line_start += line.len() + 1;
    }
    count
}

#[test]
fn all_that_2c55cfe_replaced_is_replaced() {
    let mut rng = Rng::from_environment();
    let rounds = testing::rng::amount(400, 50_000);
    for (preset, pattern) in RELEASED {
        let redaction = redaction(&[preset]);
        let released = Regex::new(pattern).unwrap();
        let mut count = 0;
        for _ in 0..rounds {
            let secret = draw_secret(&mut rng, preset);
            let text = rng.pick(&SURROUNDINGS).replace('$', &secret);
            count += compare(&redaction, preset, &released, &text);

            // The formats of container runtimes change nothing of the result.
            let kept = applied(&redaction, &text);
            assert!(
                is_json(&kept) || !json::is_json(text.as_bytes()),
                "{text}\nis no JSON as\n{kept}"
            );
            let format = rng.below(5);
            let wrapped = &in_log_formats(&text)[format];
            assert_eq!(applied(&redaction, wrapped), in_log_formats(&kept)[format]);
        }
        assert!(count > rounds / 2, "{preset} matched only {count} times");
    }
}

#[test]
fn lookalikes_that_2c55cfe_replaced_are_replaced() {
    let presets = RELEASED
        .map(|(preset, pattern)| (preset, redaction(&[preset]), Regex::new(pattern).unwrap()));
    for line in LOOKALIKES.lines() {
        let counts = presets
            .iter()
            .map(|(preset, redaction, released)| compare(redaction, preset, released, line));
        assert!(counts.sum::<usize>() > 0, "2c55cfe did not change {line}");
    }
}

/// Commit 7fc959d also found cards among other numbers. The other additions of that commit are the lines of
/// `secrets.txt`.
#[test]
fn cards_among_other_numbers_are_replaced() {
    let redaction = redaction(&["card"]);
    let mut rng = Rng::from_environment();
    let cards = [
        "4111111111111111",
        "5555 5555 5555 4444",
        "3782 822463 10005",
        "6011-1111-1111-1117",
    ];
    for _ in 0..500 {
        let number = draw_text(&mut rng, "0123456789", 4);
        let before = rng.pick(&["07:00:00,", "2026-12-22 ", "1797926400123 ", "$ ", "$ $ "]);
        let before = before.replace('$', &number);
        let card = *rng.pick(&cards);
        let text = format!("{before}{card} {number}");

        let edits = merged(redaction.edits(text.as_bytes(), &mut Context::default()));
        let covers =
            |edit: &Edit| edit.start <= before.len() && before.len() + card.len() <= edit.end;
        assert!(edits.iter().any(covers), "{text}");
    }
}
