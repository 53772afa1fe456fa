//! Tests that the work for one log does not depend on the number of other logs. Work is counted in visits to logs and
//! in `stat` calls.

use super::*;
use crate::tail::indexed::VISITS;

fn at(second: u64) -> Now {
    Now {
        monotonic: MonotonicMs::new(DAY_MS + second * 1000),
        wall: WallMs::new(DAY_MS + second * 1000),
    }
}

fn work(files: &Files) -> u64 {
    VISITS.get() + files.0.lock().stat_calls as u64
}

/// The work of saving, rotating and deleting a number of logs with 10 descriptors. `log` gives the name and the text of
/// each.
fn work_of_a_life(count: usize, log: fn(usize) -> (String, String)) -> u64 {
    let files = Files::default();
    let store = Objects::default();
    files.0.lock().open_max = Some(10);
    let mut tail = tail(&files, Some(Duration::from_hours(24)));
    let work_before = work(&files);

    for (name, text) in (0..count).map(log) {
        files.write(&name, &text, 0);
    }
    (0..3).for_each(|second| save(&mut tail, &store, at(second)));

    for (name, _) in (0..count).map(log) {
        files.write(&name, "a last line\n", DAY_MS + 3000);
        files.copy_and_empty(&name, &format!("{name}.1"), DAY_MS + 3000);
    }
    (3..6).for_each(|second| save(&mut tail, &store, at(second)));
    let written_lines = log(0).1.lines().count() + 1;
    assert_eq!(lines(&store).len(), count * written_lines);

    files.0.lock().texts.clear();
    (1..7).for_each(|step| save(&mut tail, &store, at(step * 20)));
    assert_eq!(tail.lag(at(120)).files, 0);
    work(&files) - work_before
}

#[test]
fn ten_times_the_files_cost_at_most_twelve_times_the_work() {
    let logs_with_equal_lines = |number| (format!("{number}.log"), "a line\n".repeat(30));
    let logs_with_equal_names = |number| {
        let line = format!("a line of log {number}\n");
        (format!("{number}/app.log"), line.repeat(30))
    };
    for log in [logs_with_equal_lines, logs_with_equal_names] {
        let few = work_of_a_life(40, log);
        let many = work_of_a_life(400, log);
        assert!(many <= 12 * few, "{}: {few} and {many}", log(0).0);
    }
}

#[test]
fn a_new_line_costs_the_same_beside_many_quiet_files() {
    let work_of_a_line = |count: usize| {
        let files = Files::default();
        let store = Objects::default();
        let mut tail = tail(&files, None);
        for number in 0..count {
            files.write(&format!("{number}.log"), "a line\n", 0);
        }
        save(&mut tail, &store, at(0));
        files.write("0.log", "a second line\n", DAY_MS + 600_000);
        save(&mut tail, &store, at(600));

        let work_before = work(&files);
        files.write("0.log", "a third line\n", DAY_MS + 601_000);
        tail.poll(at(601));
        assert!(!tail.wants_scan(at(601)));
        upload(&mut tail, &store, at(601));
        assert_eq!(tail.lag(at(601)).unsaved_bytes, 0);
        assert_eq!(lines(&store).len(), count + 2);
        work(&files) - work_before
    };
    assert_eq!(work_of_a_line(300), work_of_a_line(1));
}
