//! Tests that `--since` and `--until` select each line without a timestamp that may lie in their range.

use jiff::{SignedDuration, Timestamp};
use testing::wait;

use crate::harness::Rig;

fn cat(rig: &Rig, since: Timestamp, until: Timestamp) -> String {
    let output = rig.run(&[
        "cat",
        &format!("--since={since}"),
        &format!("--until={until}"),
    ]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns a time that is later than all earlier writes and uploads, and earlier than all following ones.
fn mark() -> Timestamp {
    let time = Timestamp::now() + SignedDuration::from_millis(50);
    let margin = SignedDuration::from_millis(50);
    wait::until("the clock has moved on", || {
        Timestamp::now() > time + margin
    });
    time
}

#[test]
fn a_line_is_found_by_the_time_at_which_it_was_written() {
    for has_banner in [true, false] {
        let rig = Rig::new("");
        let first = match has_banner {
            true => format!("{} INFO starting\n", Timestamp::now()),
            false => "starting\n".to_owned(),
        };
        rig.write("app.log", &format!("{first}early\n"));
        rig.drain();
        let since = mark();
        rig.write("app.log", "KeyError: 17\n");
        let until = mark();
        rig.drain();
        // An upload shows where the file has ended up to a second earlier.
        wait::until("a second has passed", || {
            Timestamp::now() > until + SignedDuration::from_secs(1)
        });
        rig.write("app.log", "doubtful\n");
        rig.drain();
        rig.write("app.log", "late\n");
        rig.drain();

        let found = cat(&rig, since, until).replace("doubtful\n", "");
        assert_eq!(found, "KeyError: 17\n", "banner: {has_banner}");
    }
}

#[test]
fn a_line_of_a_backlog_lies_between_its_neighbours_wherever_the_objects_end() {
    let at = |hour: usize| format!("2026-03-01T{hour:02}:00:00Z");
    let lines: Vec<String> = (1..=6)
        .flat_map(|hour| {
            [
                format!("{} INFO step\n", at(hour)),
                format!("after {hour}\n"),
            ]
        })
        .collect();
    for lines_per_object in [2, 3, lines.len()] {
        let rig = Rig::new("");
        for object in lines.chunks(lines_per_object) {
            rig.write("app.log", &object.concat());
            rig.drain();
        }

        for hour in 1..=6 {
            let start: Timestamp = at(hour).parse().unwrap();
            let [since, until] = [20, 40].map(|minutes| start + SignedDuration::from_mins(minutes));
            let expected = format!("after {hour}\n");
            assert_eq!(cat(&rig, since, until), expected, "{lines_per_object}");
        }
    }
}
