//! The due times of expressions. `tests/it/debian_cron.rs` compares more of them with the real cron.

use super::*;

/// The next due times after `start`, in local time.
fn due_times(text: &str, start: &str, count: usize) -> Vec<String> {
    let start: ZonedDateTime = start.parse().unwrap();
    let schedule = Schedule::parse(text, start.time_zone().clone()).unwrap();
    std::iter::successors(Some(start.timestamp()), |time| schedule.next_after(*time))
        .skip(1)
        .take(count)
        .map(|due| schedule.local(due).strftime("%a %d %T%:z").to_string())
        .collect()
}

fn days(text: &str, count: usize) -> String {
    let due_times = due_times(text, "2027-01-01T12:00[UTC]", count);
    let days: Vec<&str> = due_times.iter().map(|time| &time[..6]).collect();
    days.join(", ")
}

#[test]
fn zero_and_seven_are_sunday() {
    for weekday in ["0", "7", "sun", "SUN", "0,7"] {
        assert_eq!(days(&format!("0 3 * * {weekday}"), 2), "Sun 03, Sun 10");
    }
    assert_eq!(days("0 3 * * 1", 1), "Mon 04");
    assert_eq!(days("0 3 * * 6-7", 3), "Sat 02, Sun 03, Sat 09");
    assert_eq!(days("@weekly", 1), "Sun 03");
}

#[test]
fn two_restricted_day_fields_mean_either_unless_one_begins_with_a_star() {
    assert_eq!(days("0 3 13 * 5", 3), "Fri 08, Wed 13, Fri 15");
    assert_eq!(days("0 3 1-31/2 * 1", 3), "Sun 03, Mon 04, Tue 05");
    assert_eq!(days("0 3 */2 * 1", 2), "Mon 11, Mon 25");
    assert_eq!(days("0 3 1-7 * */7", 2), "Sun 03, Sun 07");
}

#[test]
fn a_sixth_field_comes_first_and_counts_seconds() {
    assert_eq!(
        due_times(" */20\t5 3  * * * ", "2027-01-01T03:05:19.999[UTC]", 3),
        [
            "Fri 01 03:05:20+00:00",
            "Fri 01 03:05:40+00:00",
            "Sat 02 03:05:00+00:00"
        ]
    );
}

#[test]
fn a_fixed_time_runs_once_on_the_days_when_clocks_change() {
    for text in ["30 2 * * *", "0 30 2 * * *", "30 2-2/2 * * *"] {
        assert_eq!(
            due_times(text, "2027-03-28T00:00[Europe/Berlin]", 2),
            ["Sun 28 03:00:00+02:00", "Mon 29 02:30:00+02:00"]
        );
        assert_eq!(
            due_times(text, "2027-10-31T00:00[Europe/Berlin]", 2),
            ["Sun 31 02:30:00+02:00", "Mon 01 02:30:00+01:00"]
        );
        // A leader that takes over in the repeated hour does not run the job again.
        assert_eq!(
            due_times(text, "2027-10-31T02:10+01:00[Europe/Berlin]", 1),
            ["Mon 01 02:30:00+01:00"]
        );
    }
    // In Chile, a day begins at 01:00.
    assert_eq!(
        due_times("@daily", "2027-09-04T12:00[America/Santiago]", 2),
        ["Sun 05 01:00:00-03:00", "Mon 06 00:00:00-03:00"]
    );
}

#[test]
fn an_interval_keeps_its_pace_on_the_days_when_clocks_change() {
    for text in ["@hourly", "0 * * * *", "*/60 0-23 * * *"] {
        assert_eq!(
            due_times(text, "2027-10-31T01:30[Europe/Berlin]", 3),
            [
                "Sun 31 02:00:00+02:00",
                "Sun 31 02:00:00+01:00",
                "Sun 31 03:00:00+01:00"
            ]
        );
    }
}

#[test]
fn what_cron_rejects_or_never_runs_is_an_error() {
    for (text, expected) in [
        ("", "five fields"),
        ("0", "five fields"),
        ("0 3 * *", "five fields"),
        ("0 0 3 * * * 2027", "five fields"),
        ("@reboot", "@yearly"),
        ("@every 5m", "five fields"),
        ("0 3 * * * root", "the field root"),
        ("\"0 3 * * *\"", "the field \"0"),
        ("0 0 3 * * ?", "the field ?"),
        ("0 3 L * *", "the field L"),
        ("0 3 * * 5#2", "the field 5#2"),
        ("60 3 * * *", "valid fields"),
        ("0 3 * * 8", "valid fields"),
        ("*/0 3 * * *", "valid fields"),
        ("5/10 3 * * *", "valid fields"),
        ("0 3 30 2 *", "never due"),
    ] {
        let error = Schedule::parse(text, TimeZone::UTC).unwrap_err();
        assert!(error.to_string().contains(expected), "{text}: {error}");
    }
}

#[test]
fn zones_are_described_by_their_offsets() {
    let describe = |name| {
        let schedule = Schedule::parse("0  3 * * *", TimeZone::get(name).unwrap());
        schedule.unwrap().to_string()
    };
    assert_eq!(describe("Europe/Berlin"), "0 3 * * * at UTC+01/+02");
    assert_eq!(describe("Etc/UTC"), describe("UTC"));
}
