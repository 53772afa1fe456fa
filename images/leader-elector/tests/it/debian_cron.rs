//! Compares the due times of `--schedule` with the jobs that Debian's cron starts. libfaketime gives that cron a fast
//! clock, and a mount namespace gives it its own crontab.

use std::fs;

use jiff::{ToSpan, ZonedDateTime};
use leader_elector::schedule::Schedule;
use testing::wait::until;
use testing::{Child, needs, process_tree};

/// The first argument is the directory with the crontab, and the second one the time for libfaketime.
const START_CRON: &str = r#"
    mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /var/spool && mkdir -p /var/spool/cron/crontabs &&
    mount -t tmpfs tmpfs /dev/shm && mount --bind /dev/null /etc/crontab && mount --bind "$1/cron.d" /etc/cron.d &&
    exec faketime -f "$2" cron -f
"#;

/// Runs cron from `start` until `end`, and compares how often each schedule is due. None may be due soon after `end`.
fn compare(schedules: &[&str], start: &ZonedDateTime, end: &ZonedDateTime, speed: u32) {
    needs::program("cron");
    needs::program("faketime");
    needs::namespaces(&["--mount", "--pid", "--fork"]);
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().display();
    let mut crontab = format!(
        "{} {} * * * root touch {dir}/end\n",
        end.minute(),
        end.hour()
    );
    for (number, schedule) in schedules.iter().enumerate() {
        crontab += &format!("{schedule} root echo >> {dir}/{number}\n");
    }
    fs::create_dir(directory.path().join("cron.d")).unwrap();
    fs::write(directory.path().join("cron.d/jobs"), crontab).unwrap();

    let mut command = needs::command("unshare");
    command
        .args([
            "--mount",
            "--pid",
            "--kill-child",
            "sh",
            "-c",
            START_CRON,
            "sh",
        ])
        .arg(directory.path())
        .arg(format!("@{} x{speed}", start.strftime("%F %T")))
        .env("TZ", start.time_zone().iana_name().unwrap());
    let unshare = Child::start(command);
    until("cron has reached the end", || {
        directory.path().join("end").exists()
    });
    until("its jobs have exited", || {
        let faketime = process_tree::children(unshare.pid())[0];
        process_tree::children(process_tree::children(faketime)[0]).is_empty()
    });

    for (number, text) in schedules.iter().enumerate() {
        let output = fs::read(directory.path().join(number.to_string())).unwrap_or_default();
        let schedule = Schedule::parse(text, start.time_zone().clone()).unwrap();
        let first = schedule.next_after(start.timestamp());
        let due_times = std::iter::successors(first, |due| schedule.next_after(*due));
        let count = due_times.take_while(|due| *due < end.timestamp()).count();
        assert_eq!(count, output.len(), "{text} from {start}");
    }
}

#[test]
fn days_are_counted_alike() {
    let schedules = [
        "0 0 * * 0",
        "0 0 * * 7",
        "0 0 * * Sun",
        "0 0 * * 1-5",
        "0 0 * * mon-fri",
        "0 0 * * 5-7",
        "0 0 * * 0-7",
        "0 0 * * */2",
        "0 0 * * 1-7/3",
        "0 0 13 * 5",
        "0 0 1,15 * sat,sun",
        "0 0 1-31 * 5",
        "0 0 13 * 0-6",
        "0 0 */2 * 1",
        "0 0 1-31/2 * 1",
        "0 0 1-7 * */7",
        "0 0 *,5 * 3",
        "0 0 5,* * 3",
        "0 0 */10 * *",
        "0 0 */40 * *",
        "00 00 01 02 *",
        "0 0 * feb 1",
        "0 0 * */2 *",
        "*/90 */24 * * *",
        "@yearly",
        "@monthly",
        "@weekly",
        "@daily",
        "@midnight",
    ];
    let first: ZonedDateTime = "2026-12-31T23:59[Europe/Berlin]".parse().unwrap();
    for day in 0..45 {
        let start = &first + day.days();
        compare(&schedules, &start, &(&start + 2.minutes()), 60);
    }
}

#[test]
fn the_changes_of_daylight_saving_time_are_treated_alike() {
    let schedules = [
        "30 2 * * *",
        "0 2 * * *",
        "0 3 * * *",
        "30 2,14 * * *",
        "30 0-23/2 * * *",
        "30 * * * *",
        "*/30 2 * * *",
        "0 */2 * * *",
        "@hourly",
    ];
    for day in ["2027-03-28", "2027-10-31"] {
        let [start, end] = ["01:45", "03:01"].map(|time| {
            format!("{day}T{time}[Europe/Berlin]")
                .parse::<ZonedDateTime>()
                .unwrap()
        });
        compare(&schedules, &start, &end, 240);
    }
}
