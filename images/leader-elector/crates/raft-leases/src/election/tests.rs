//! Tests of the table: cases from a file, and properties of random commands.

mod properties;

use super::*;
use crate::codec::{Reader, Writer};

/// A table, and the index of its last log entry.
#[derive(Default)]
struct TestTable {
    table: Table,
    index: u64,
    changes: Vec<Change>,
}

// === impl TestTable ===

impl TestTable {
    fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        self.table.apply(self.index, command, &mut self.changes)
    }

    /// Carries out one line of a case, and returns the result as text.
    fn play(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        if words[0] == "state" {
            return state(&self.table, words[1]);
        }
        let command = parse(&words);
        // Every member reads the command from the log, so it is encoded and decoded here.
        let mut writer = Writer::default();
        command.write(&mut writer);
        assert!(writer.bytes.len() <= COMMAND_BYTES_MAX);
        let mut reader = Reader::new(&writer.bytes);
        let read = Command::read(&mut reader).unwrap();
        assert_eq!(read, command);
        outcome(&self.apply(read))
    }
}

fn parse(words: &[&str]) -> Command {
    let election = || words[1].into();
    let value = |key: &str| words.iter().find_map(|word| word.strip_prefix(key));
    let number = |key: &str| value(key).map_or(0, |text| text.parse().unwrap());
    match words[0] {
        "init" => Command::Init {
            token_base: words[1].parse().unwrap(),
        },
        "acquire" => Command::Acquire(Acquire {
            election: election(),
            holder: words[2][..1].into(),
            session: session(&words[2][1..]),
            ttl: Duration::from_secs(5),
            priority: value("priority=").map_or(0, |text| text.parse().unwrap()),
            wait: words.contains(&"wait"),
            metadata: None,
            request_id: value("id=").map(Into::into),
        }),
        "renew" => Command::Renew {
            election: election(),
            session: session(words[2]),
            token: FencingToken(number("#")),
        },
        "resign" => Command::Resign {
            election: election(),
            session: session(&words[2][1..]),
            token: FencingToken::UNSET,
            successor: value("to=").map(Into::into),
        },
        "expire" => Command::Expire {
            election: election(),
            session: session(words[2]),
            token: FencingToken(number("#")),
            sequence: number("*"),
        },
        other => panic!("unknown command {other}"),
    }
}

fn session(text: &str) -> Session {
    Session(text.parse().unwrap())
}

fn lease(lease: &Lease) -> String {
    format!("{}{} #{}", lease.holder, lease.session.0, lease.token)
}

fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Done => "done".into(),
        Outcome::Holds(it) => format!("holds {}", lease(it)),
        Outcome::Queued(session) => format!("queued {}", session.0),
        Outcome::Held(it) => format!("held {}", lease(it)),
        Outcome::Duplicate(it) => format!("duplicate {}", lease(it)),
        Outcome::Gone(None) => "gone".into(),
        Outcome::Gone(Some(it)) => format!("gone {}", lease(it)),
        Outcome::Full => "full".into(),
    }
}

fn state(table: &Table, name: &str) -> String {
    let Some(election) = table.election(name) else {
        return "unknown".into();
    };
    let mut text = format!("v{} ", election.version);
    text += &match &election.held {
        Some(held) => format!("{} *{}", lease(&held.lease), held.sequence),
        None => "free".into(),
    };
    if !election.queue.is_empty() {
        text += " |";
    }
    for Waiting { acquire, sequence } in &election.queue {
        text += &format!(" {}{}*{sequence}", acquire.holder, acquire.session.0);
    }
    text
}

#[test]
fn cases() {
    let text = include_str!("testdata/cases.txt");
    let mut failures = Vec::new();
    for case in text.split("=== ").skip(1) {
        let (name, lines) = case.split_once('\n').unwrap();
        let mut test_table = TestTable::default();
        for line in lines.lines().filter(|line| !line.is_empty()) {
            let (command, expected) = line.split_once("->").unwrap();
            // The result names only the session, so the letter of the holder is not compared.
            let expected = match expected.trim().strip_prefix("queued ") {
                Some(who) => format!("queued {}", &who[1..]),
                None => expected.trim().to_owned(),
            };
            let actual = test_table.play(command);
            if actual != expected {
                failures.push(format!("{name}: {line}\n    got {actual}"));
            }
        }
        let bytes = test_table.table.to_bytes();
        assert_eq!(
            Table::from_bytes(&bytes).unwrap(),
            test_table.table,
            "{name}"
        );
    }
    assert!(
        failures.is_empty(),
        "failed cases:\n{}",
        failures.join("\n")
    );
}

fn take(test_table: &mut TestTable, election: &str, number: u64, wait: bool) -> Outcome {
    let wait = if wait { " wait" } else { "" };
    let line = format!("acquire {election} a{number}{wait}");
    test_table.apply(parse(&line.split_whitespace().collect::<Vec<_>>()))
}

#[test]
fn a_queue_is_limited() {
    let mut test_table = TestTable::default();
    take(&mut test_table, "e", 0, false);
    for number in 1..=QUEUE_MAX as u64 {
        assert_eq!(
            take(&mut test_table, "e", number, true),
            Outcome::Queued(Session(number))
        );
    }
    assert_eq!(take(&mut test_table, "e", 5_000, true), Outcome::Full);
    assert_eq!(
        take(&mut test_table, "e", 7, true),
        Outcome::Queued(Session(7)),
        "the candidate is already in the queue"
    );
    test_table.play("resign e a3");
    assert_eq!(
        take(&mut test_table, "e", 5_000, true),
        Outcome::Queued(Session(5_000))
    );
}

#[test]
fn free_elections_are_forgotten_first_those_that_changed_longest_ago() {
    let mut test_table = TestTable::default();
    for number in 0..ELECTIONS_MAX as u64 {
        take(&mut test_table, &format!("e{number}"), number, false);
    }
    assert_eq!(
        take(&mut test_table, "new", 1_000_000, false),
        Outcome::Full,
        "all elections have a lease"
    );
    test_table.play("resign e9 a9");
    let version = test_table.table.version("e9");
    test_table.play("resign e5 a5");
    assert!(matches!(
        take(&mut test_table, "new", 1_000_000, false),
        Outcome::Holds(_)
    ));
    assert_eq!(state(&test_table.table, "e9"), "unknown");
    assert_eq!(
        test_table.table.version("e9"),
        version,
        "a version never goes back"
    );
    let known = test_table.table.version("e5");
    assert!(known > version);
    assert!(matches!(
        take(&mut test_table, "newer", 1_000_001, false),
        Outcome::Holds(_)
    ));
    assert_eq!(test_table.table.version("e5"), known);
    assert!(test_table.table.version("e9") >= version);
}

#[test]
fn ended_sessions_are_remembered() {
    let mut test_table = TestTable::default();
    for number in 0..=ENDED_SESSIONS_MAX as u64 {
        test_table.play(&format!("resign e a{number}"));
    }
    assert_eq!(take(&mut test_table, "e", 1, false), Outcome::Gone(None));
    assert!(
        matches!(take(&mut test_table, "e", 0, false), Outcome::Holds(_)),
        "the oldest session is forgotten"
    );
    let bytes = test_table.table.to_bytes();
    assert_eq!(Table::from_bytes(&bytes).unwrap(), test_table.table);
}

#[test]
fn changes_have_the_state_of_the_table() {
    let mut test_table = TestTable::default();
    for line in [
        "acquire e a1",
        "renew e 1 #1",
        "acquire e b2 wait",
        "resign e a1",
        "resign e b2",
    ] {
        test_table.play(line);
    }
    let changes: Vec<_> = test_table
        .changes
        .iter()
        .map(|change| {
            (
                change.version,
                change.token.0,
                change.lease.as_ref().map(lease),
            )
        })
        .collect();
    let a1 = Some("a1 #1".to_owned());
    let b2 = Some("b2 #2".to_owned());
    assert_eq!(changes, [(1, 1, a1), (4, 2, b2), (5, 2, None)]);
}

#[test]
fn the_longest_command_fits_its_limit() {
    let long = |length: usize| -> Arc<str> { "x".repeat(length).into() };
    let command = Command::Acquire(Acquire {
        election: long(NAME_BYTES_MAX),
        holder: long(NAME_BYTES_MAX),
        session: Session(u64::MAX),
        ttl: Duration::from_millis(u64::MAX),
        priority: i64::MIN,
        wait: true,
        metadata: Some(long(METADATA_BYTES_MAX)),
        request_id: Some(long(REQUEST_ID_BYTES_MAX)),
    });
    let mut writer = Writer::default();
    command.write(&mut writer);
    assert!(
        writer.bytes.len() <= COMMAND_BYTES_MAX,
        "{}",
        writer.bytes.len()
    );
    assert_eq!(Command::read(&mut Reader::new(&writer.bytes)), Ok(command));
}

#[test]
fn invalid_bytes_are_refused() {
    let mut test_table = TestTable::default();
    for line in [
        "init 7",
        "acquire e a1 id=r",
        "acquire e b2 wait",
        "resign f c3",
    ] {
        test_table.play(line);
    }
    let bytes = test_table.table.to_bytes();
    for end in 0..bytes.len() {
        assert!(Table::from_bytes(&bytes[..end]).is_err());
    }
    let mut longer = bytes.clone();
    longer.push(0);
    assert!(Table::from_bytes(&longer).is_err());
    let mut other = bytes;
    other[0] += 1;
    assert!(Table::from_bytes(&other).is_err(), "another format");
}
