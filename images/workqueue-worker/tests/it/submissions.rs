//! Submissions are complete or say what is missing, and files are processed again when the user wants it.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Output};

use testing::{Child, child, wait};

use crate::harness::{PROGRAM, Served, program, summary};

const TOTAL: &str = "
stages:
  total: {kind: reduce, run: [sh, -c, 'cat \"$0\"/* | wc -l > \"$1\"', '{in_dir}', '{out}'], publish: totals, replace: true}
";

/// Runs a command to which file permissions apply. With its capabilities, the user `root` can read everything.
fn ask_as_user(served: &Served, args: &[&str]) -> Output {
    let url = served.url();
    let args = [args, &["--url", &url]].concat();
    let command = child::command(PROGRAM, &args);
    let is_root = user_id() == 0;
    let mut command = if is_root {
        // The queue serves no other user than its own.
        let user = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"];
        child::through(&user, &command)
    } else {
        command
    };
    command.output().unwrap()
}

fn user_id() -> u32 {
    let output = Command::new("id").arg("-u").output().unwrap();
    String::from_utf8_lossy(&output.stdout)
        .trim()
        .parse()
        .unwrap()
}

#[test]
fn a_file_that_cannot_be_read_is_named_and_can_follow_later() {
    let served = Served::new(TOTAL);
    let _queue = served.start("run", "state", &[]);
    let input = served.dir.path("in");
    let root = input.parent().unwrap();
    fs::set_permissions(root, fs::Permissions::from_mode(0o755)).unwrap();
    (0..9).for_each(|at| served.dir.write(&format!("in/{at}"), "line\n"));
    // These lead to no file, so nothing is missing without them.
    symlink("nothing", served.dir.path("in/dangling")).unwrap();
    symlink(".", served.dir.path("in/loop")).unwrap();
    let closed = served.dir.path("in/5");
    fs::set_permissions(&closed, fs::Permissions::from_mode(0o000)).unwrap();

    let path = input.to_str().unwrap();
    let output = ask_as_user(&served, &["submit", "--wait", path]);
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{error}");
    for text in [
        "in/5 cannot be read",
        "in/dangling",
        "in/loop",
        "is not complete",
    ] {
        assert!(error.contains(text), "{text}: {error}");
    }
    assert_eq!(served.items().len(), 8);
    assert_eq!(served.dir.files("totals"), [].into());

    fs::set_permissions(&closed, fs::Permissions::from_mode(0o644)).unwrap();
    let output = ask_as_user(&served, &["submit", "--wait", path]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let totals = served.dir.files("totals");
    assert_eq!(totals.values().next().unwrap().trim(), "9");
}

const SUM: &str = "
stages:
  times: {run: [sh, -c, 'read f < FACTOR; read n < \"$0\"; echo $((n * f)) > \"$1\"', '{in}', '{out}']}
  sum: {needs: [times], kind: reduce, run: [sh, -c, 'echo $(($(cat \"$0\"/* | paste -sd+))) > \"$1\"', '{in_dir}', '{out}'], publish: sums, replace: true}
";

#[test]
fn results_are_made_again_after_a_change() {
    let served = Served::new("");
    served.dir.write("factor", "1\n");
    let factor = served.dir.path("factor");
    let pipeline = SUM.replace("FACTOR", factor.to_str().unwrap());
    served.dir.write("pipeline.yaml", &pipeline);
    let mut queue = served.start("run", "state", &[]);
    (1..=4).for_each(|at| served.dir.write(&format!("in/{at}"), &format!("{at}\n")));
    let input = served.dir.path("in");
    let input = input.to_str().unwrap();
    let sum = || {
        let sums = served.dir.files("sums");
        sums.values().next().map(|sum| sum.trim().to_owned())
    };
    let submit = |flags: &[&str]| {
        let output = served.ask(&[&["submit", "--wait", input], flags].concat());
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    submit(&[]);
    assert_eq!(sum().as_deref(), Some("10"));

    // The data of the first command has changed, which the queue cannot know.
    served.dir.write("factor", "10\n");
    let explained = submit(&[]);
    assert!(
        explained.contains("not processed again: 4 files"),
        "{explained}"
    );
    assert!(explained.contains("--again"), "{explained}");
    assert_eq!(sum().as_deref(), Some("10"));
    submit(&["--again"]);
    assert_eq!(sum().as_deref(), Some("100"));

    // The command of the last stage changes, and the results of the first one stay.
    queue.kill();
    served.dir.write("factor", "1000\n");
    served
        .dir
        .write("pipeline.yaml", &pipeline.replace("-sd+", "-sd*"));
    let _queue = served.start("run", "state", &[]);
    let status = served.ask(&["status"]);
    let text = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(
        text.lines()
            .any(|line| line.starts_with("sum:") && line.ends_with("outdated=1")),
        "{text}"
    );
    submit(&[]);
    assert_eq!(sum().as_deref(), Some("240000"));
    let fsck = served.ask(&["fsck"]);
    assert_eq!(summary(&fsck).1, Some(0), "{fsck:?}");
}

const COPY: &str = "
retention: {done: 1ms}
stages:
  copy: {run: [sh, -c, 'cat \"$0\" >> RUNS', '{in}']}
";

#[test]
fn a_watched_file_is_processed_once_and_again_when_it_changes() {
    let served = Served::new("");
    let runs = served.dir.path("runs");
    let pipeline = COPY.replace("RUNS", runs.to_str().unwrap());
    served.dir.write("pipeline.yaml", &pipeline);
    let _queue = served.start("run", "state", &["-j", "1"]);
    served.dir.write("in/a", "a1 ");
    let url = served.url();
    let input = served.dir.path("in");
    let watch = || {
        let args = ["submit", "--watch", "--url", &url, input.to_str().unwrap()];
        Child::start(program(&args))
    };
    let is_done = |text: &str| {
        let what = format!("the command has read {text:?}");
        wait::until(&what, || {
            fs::read_to_string(&runs).is_ok_and(|read| read == text)
        });
    };
    let first = watch();
    is_done("a1 ");

    // A file that is still open for writing is not complete, however long its writer pauses.
    let script = "exec 3> \"$OUT\"; printf b >&3; read line; printf '1 ' >&3";
    let mut writer = Command::new("sh")
        .args(["-c", script])
        .env("OUT", served.dir.path("in/b"))
        .stdin(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    wait::until("the other file is begun", || {
        served.dir.path("in/b").exists()
    });
    served.dir.write("in/c", "c1 ");
    is_done("a1 c1 ");
    drop(writer.stdin.take());
    writer.wait().unwrap();
    is_done("a1 c1 b1 ");

    // The queue has removed the finished items, and the command is started again.
    drop(first);
    served.ask(&["gc"]);
    assert!(served.items().is_empty());
    let _second = watch();
    served.dir.write("in/a", "a2 ");
    is_done("a1 c1 b1 a2 ");
}
