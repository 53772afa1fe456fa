//! Tests that the counters rise for duplicates and losses, and not for healthy rotation.

use std::ops::Range;

use tailing::tail::Incident;
use testing::file_system::{self, Property};

use super::volume::Volume;

fn lines(numbers: Range<u32>) -> String {
    numbers
        .map(|number| format!("request {number} was served\n"))
        .collect()
}

#[test]
fn lines_of_a_forgotten_log_are_counted_in_any_stream_and_position() {
    for (name, text, count) in [
        ("other.log", lines(0..200), 1),
        ("web.log", lines(0..200), 1),
        ("web.log.end", lines(100..200), 1),
        ("web.log.all", lines(500..600) + &lines(0..300), 1),
        ("web.log", lines(200..400), 0),
    ] {
        let mut volume = Volume::new("{service}.log*", "");
        volume.reconfigure("stream: web", "stream: '{service}'");
        volume.append("web.log", &lines(0..200));
        volume.run(3);
        volume.remove("web.log");
        volume.skip_days(2);
        volume.run(30);
        assert_eq!(volume.lag().files, 0);

        volume.append(name, &text);
        volume.run(15);
        assert_eq!(volume.saved().len(), 200 + text.lines().count(), "{name}");
        assert_eq!(volume.count(Incident::SavedAgain), count, "{name}");
    }
}

#[test]
fn closing_a_rotated_log_is_counted_only_if_its_writer_has_stayed() {
    if file_system::lacks(Property::Unlinking) {
        return;
    }
    for has_stayed in [false, true] {
        let mut volume = Volume::new("*.log*", "");
        let writer = volume.open("app.log", "old\n");
        volume.run(3);
        let _writer = has_stayed.then_some(writer);
        volume.compress("app.log", "app.log.1.zst");
        volume.append("app.log", "new\n");
        volume.run_until_decompressed();
        volume.run(45);
        assert_eq!(volume.lag().held_bytes, 0);
        assert_eq!(
            volume.count(Incident::ClosedWithUnknownWriters),
            u64::from(has_stayed)
        );
    }
}

#[test]
fn a_file_that_is_moved_away_unopened_is_missed_only_if_it_had_lines() {
    for (texts, count) in [(&[""][..], 0), (&["lost\n"], 1), (&["lost\n", ""], 1)] {
        let mut volume = Volume::new("*.log", "");
        volume.run(1);
        for text in texts {
            volume.append("app.log", text);
            volume.rename("app.log", "app.old");
        }
        volume.run(1);
        assert_eq!(volume.count(Incident::Missed), count, "{texts:?}");
    }
}

#[test]
fn a_recurring_stack_trace_is_no_duplicate() {
    let trace = "\tat shop.Orders.book(Orders.java:4)\n".repeat(60);
    let mut volume = Volume::new("*.log*", "");
    for number in 0..3 {
        volume.append("app.log", &(lines(number..number + 1) + &trace));
        volume.run(15);
        volume.rename("app.log", &format!("app.log.{number}"));
    }
    assert_eq!(volume.saved().len(), 3 * 61);
    assert_eq!(volume.count(Incident::SavedAgain), 0);
}
