//! `run --each`: a directory through one command.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use testing::file_system::{self, Property};
use testing::{Child, Signal, wait};

use crate::harness::{Dir, summary};

const UPPER: [&str; 5] = [
    "sh",
    "-c",
    "tr a-z A-Z < \"$0\" > \"$1\"",
    "{in}",
    "{out.}.up",
];

#[test]
fn a_directory_goes_through_a_command_and_a_second_call_has_nothing_to_do() {
    let dir = Dir::new();
    for at in 0..30 {
        dir.write(&format!("in/{}/{at}.txt", at % 3), &format!("text {at}"));
    }
    let output = dir.each(&["-j", "4"], &UPPER).output().unwrap();
    assert_eq!(
        summary(&output),
        ("done=30 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    let files = dir.files("out");
    assert_eq!((files.len(), files["1/4.up"].as_str()), (30, "TEXT 4"));
    let mode = fs::metadata(dir.path("out")).unwrap().permissions().mode();
    assert_eq!(mode & 0o055, 0o055, "others may see what was made");

    // Another command makes other files.
    let other = ["sh", "-c", "echo other > \"$0\"", "{out.}.up"];
    let output = dir.each(&[], &other).output().unwrap();
    assert_eq!(
        summary(&output),
        ("done=30 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    assert_eq!(dir.files("out")["1/4.up"], "other\n");
    dir.each(&[], &UPPER).output().unwrap();

    // Only what is new, has changed or has gone.
    dir.write("in/0/0.txt", "another");
    dir.write("in/new.txt", "new");
    fs::remove_file(dir.path("out/1/4.up")).unwrap();
    let output = dir.each(&["--joblog", dir.path("log").to_str().unwrap()], &UPPER);
    let output = { output }.output().unwrap();
    assert_eq!(
        summary(&output),
        ("done=31 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    let log = fs::read_to_string(dir.path("log")).unwrap();
    assert_eq!(log.lines().count(), 4, "{log}");
    let files = dir.files("out");
    let texts = ["0/0.up", "new.up", "1/4.up"].map(|name| files[name].as_str());
    assert_eq!(texts, ["ANOTHER", "NEW", "TEXT 4"]);
}

#[test]
fn file_names_of_any_bytes_reach_the_command_unchanged() {
    const NAMES: [&[u8]; 12] = [
        b"-rf",
        b"a b",
        b"$(touch x)",
        b"`id`;true",
        b"line\nbreak",
        b"quote'\"",
        b"\xff\xfe latin",
        b"%41%",
        b"{in}{out}",
        "\u{202e}\u{0301}\u{1f4a9}".as_bytes(),
        b"con.txt ",
        b"*",
    ];
    let dir = Dir::new();
    for name in NAMES {
        fs::write(dir.path("in").join(OsStr::from_bytes(name)), name).unwrap();
    }
    let output = dir
        .each(&[], &["cp", "--", "{in}", "{out}"])
        .output()
        .unwrap();
    let count = NAMES.len();
    assert_eq!(
        summary(&output),
        (format!("done={count} dead=0 cancelled=0 left=0"), Some(0))
    );
    for name in NAMES {
        let made = fs::read(dir.path("out").join(OsStr::from_bytes(name)));
        assert_eq!(made.unwrap(), name, "{}", name.escape_ascii());
    }
}

#[test]
fn an_impossible_run_is_refused_before_any_command_starts() {
    let dir = Dir::new();
    dir.write("in/a.png", "");
    dir.write("in/a.gif", "");
    let output = dir
        .each(&[], &["cp", "{in}", "{out.}.jpg"])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(error.contains("would both become"), "{error}");
    assert_eq!(dir.files("out").len(), 0);

    let output = dir
        .each(&["--dry-run"], &["cp", "{in}", "{out}"])
        .output()
        .unwrap();
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(shown.lines().count(), 2);
    assert!(
        shown.lines().all(|line| line.starts_with("cp /")),
        "{shown}"
    );
    assert_eq!(dir.files("out").len(), 0);

    let output = dir
        .each(&[], &["no-such-program", "{in}"])
        .output()
        .unwrap();
    assert_eq!(
        summary(&output),
        ("done=0 dead=0 cancelled=0 left=2".to_owned(), Some(2))
    );
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(error.contains("no-such-program"), "{error}");
    let output = dir.each(&[], &["cp", "{in}", "{out}"]).output().unwrap();
    assert_eq!(
        summary(&output),
        ("done=2 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );

    let mut command = dir.each(&[], &["true"]);
    fs::remove_dir_all(dir.path("in")).unwrap();
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        output.status.code() == Some(2) && error.contains("/in"),
        "{error}"
    );
}

/// Runs a command where outputs are on a disk of their own, and then says what else is to be seen there.
fn on_a_disk(dir: &Dir, options: &str, command: &Command, then: &str) -> (Option<i32>, String) {
    testing::needs::namespaces(&["--map-root-user", "--mount"]);
    fs::create_dir(dir.path("out")).unwrap();
    // The mount is private to the process, and disappears when it exits.
    let script =
        format!("mount -t tmpfs -o {options} none . && \"$@\"; code=$?; {then}; exit $code");
    let mut inside = testing::needs::command("unshare");
    inside.args([
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        "cd \"$0\" && . ../script",
    ]);
    dir.write("script", &script);
    inside
        .arg(dir.path("out"))
        .arg(command.get_program())
        .args(command.get_args());
    let output = inside.output().unwrap();
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
    )
}

#[test]
fn the_output_directory_may_be_mounted_with_noexec() {
    let dir = Dir::new();
    dir.write("in/a", "x");
    let command = dir.each(&[], &["cp", "{in}", "{out}"]);
    let (code, said) = on_a_disk(&dir, "noexec", &command, "cat \"$0/a\"");
    assert!(
        code == Some(0) && said.ends_with("done=1 dead=0 cancelled=0 left=0\nx"),
        "{said}"
    );
}

#[test]
fn commands_that_fill_the_disk_do_not_stop_the_queue() {
    let dir = Dir::new();
    (0..20).for_each(|at| dir.write(&format!("in/{at}"), "x"));
    let fill = ["sh", "-c", "head -c 64M /dev/zero > \"$0\"", "{out}"];
    let command = dir.each(&["-j", "1", "--max-attempts", "1"], &fill);
    let (code, said) = on_a_disk(&dir, "size=16m", &command, ":");
    assert!(
        code == Some(1) && said.ends_with("done=0 dead=20 cancelled=0 left=0\n"),
        "{said}"
    );
}

#[test]
fn the_next_call_retries_dead_files() {
    let dir = Dir::new();
    dir.write("in/a", "x");
    dir.write("in/b", "y");
    let command = [
        "sh",
        "-c",
        "test -e \"$2\" || grep x \"$0\" > \"$1\"",
        "{in}",
        "{out}",
    ];
    let fixed = dir.path("fixed");
    let command = [&command[..], &[fixed.to_str().unwrap()]].concat();
    let output = dir
        .each(&["--max-attempts", "2"], &command)
        .output()
        .unwrap();
    assert_eq!(
        summary(&output),
        ("done=1 dead=1 cancelled=0 left=0".to_owned(), Some(1))
    );
    dir.write("fixed", "");
    let output = dir.each(&[], &command).output().unwrap();
    assert_eq!(
        summary(&output),
        ("done=2 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
}

#[test]
fn a_call_that_is_killed_or_ended_loses_nothing() {
    let dir = Dir::new();
    (0..6).for_each(|at| dir.write(&format!("in/{at}"), "x"));
    dir.write("go", "");
    let script = "while ! test -e \"$2\"; do sleep 0.01; done; cp \"$0\" \"$1\"";
    let late = dir.path("late");
    let command = ["sh", "-c", script, "{in}", "{out}", late.to_str().unwrap()];
    let attempts = dir.path("out/.workqueue/attempts");
    // The leases under way, by what is written of them.
    let under_way = || {
        fs::read_dir(&attempts)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|it| fs::read_to_string(it.path().join("item.json")).ok())
            .collect::<BTreeSet<_>>()
    };

    let mut child = Child::start(dir.each(&["-j", "2"], &command));
    wait::until("two are under way", || under_way().len() == 2);
    child.kill();
    let before = under_way();
    let mut child = Child::start(dir.each(&["-j", "2", "--grace", "1s"], &command));
    wait::until("two others are", || {
        under_way().difference(&before).count() == 2
    });
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(3));
    let last = child
        .log()
        .into_iter()
        .rfind(|line| line.starts_with("done="))
        .unwrap();
    assert_eq!(last, "done=0 dead=0 cancelled=0 left=6");

    dir.write("late", "");
    let output = dir.each(&["-j", "2"], &command).output().unwrap();
    assert_eq!(
        summary(&output),
        ("done=6 dead=0 cancelled=0 left=0".to_owned(), Some(0))
    );
    assert_eq!(dir.files("out").len(), 6);
}

#[test]
fn a_file_is_processed_only_when_it_is_completely_written() {
    let dir = Dir::new();
    dir.write("in/upload", "");
    let child = Child::start(dir.each(&[], &["cp", "{in}", "{out}"]));
    // As slow as an upload that is seen while it has no bytes.
    for part in 0..10 {
        #[expect(clippy::disallowed_methods, reason = "paces the writer")]
        std::thread::sleep(Duration::from_millis(150));
        let mut file = fs::File::options()
            .append(true)
            .open(dir.path("in/upload"))
            .unwrap();
        std::io::Write::write_all(&mut file, format!("{part}").as_bytes()).unwrap();
    }
    let mut child = child;
    assert_eq!(child.end().code(), Some(0));
    assert_eq!(dir.files("out")["upload"], "0123456789");
}

#[test]
fn file_names_never_become_shell_code() {
    let dir = Dir::new();
    let names: [&[u8]; 6] = [
        b"a;touch surprise;b.txt",
        b"$(touch surprise).txt",
        b"two words.txt",
        b"it's `touch surprise`\n.txt",
        b"\xff\".txt",
        b"plain.txt",
    ];
    for name in names {
        fs::write(dir.path("in").join(OsStr::from_bytes(name)), name).unwrap();
    }
    for text in [
        "cat {in} | cat > {out}.copy",
        "cat \"{in}\" > '{out}.copy'",
        "printf %s \"$(cat {in}; echo x)\" | head -c -1 > \"$WQ_OUT\".copy",
    ] {
        let mut command = dir.each(&["--max-attempts", "1"], &["sh", "-c", text]);
        let output = command.current_dir(dir.path("")).output().unwrap();
        let expected = ("done=6 dead=0 cancelled=0 left=0".to_owned(), Some(0));
        assert_eq!(summary(&output), expected, "{text}: {output:?}");
        for name in names {
            let copy = [name, b".copy"].concat();
            let copy = fs::read(dir.path("out").join(OsStr::from_bytes(&copy))).unwrap();
            assert_eq!(copy.trim_ascii_end(), name.trim_ascii_end(), "{text}");
        }
        let found = fs::read_dir(dir.path("")).unwrap().count();
        assert_eq!(found, 2, "{text} made more than the directory of outputs");
    }

    // The name would close the string, and no quotes help in all cases.
    let program = "open('{out}', 'w').write(open('{in}').read())";
    let output = dir.each(&[], &["python3", "-c", program]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("use os.environ[\"WQ_"), "{error}");
}

#[test]
fn two_inputs_with_the_same_output_are_reported() {
    let dir = Dir::new();
    dir.write("in/a.png", "from png");
    dir.write("in/a.jpg", "from jpg");
    let refused: [&[&str]; 3] = [
        &["cp", "{in}", "--target={out.}.webp"],
        &["sh", "-c", "cat {in} > {out.}.webp"],
        &["sh", "-c", "cat \"$WQ_IN\" > \"${WQ_OUT%.*}.webp\""],
    ];
    for command in refused {
        let output = dir.each(&[], command).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(error.contains("would both become"), "{command:?}: {error}");
        assert_eq!(output.status.code(), Some(2));
    }

    // Here only the command knows what it makes.
    let command = ["sh", "-c", "cat \"$0\" > \"${1%.*}.webp\"", "{in}", "{out}"];
    for _ in 0..2 {
        let output = dir.each(&[], &command).output().unwrap();
        let expected = ("done=1 dead=1 cancelled=0 left=0".to_owned(), Some(1));
        assert_eq!(summary(&output), expected, "{output:?}");
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        let names_both = error.contains("a.png") && error.contains("a.jpg");
        assert!(names_both && error.contains("a.webp"), "{error}");
    }
    let text = dir.files("out")["a.webp"].clone();
    let (owner, other) = match text.as_str() {
        "from png" => ("in/a.png", "from jpg"),
        _ => ("in/a.jpg", "from png"),
    };

    // An input that is gone has no outputs any more.
    fs::remove_file(dir.path(owner)).unwrap();
    let output = dir.each(&[], &command).output().unwrap();
    assert_eq!(summary(&output).1, Some(0), "{output:?}");
    assert_eq!(dir.files("out")["a.webp"], other);
}

#[test]
fn a_file_that_is_the_same_for_all_inputs_may_stand_beside_their_outputs() {
    let dir = Dir::new();
    (0..20).for_each(|at| dir.write(&format!("in/{at}"), "x"));
    let text = "cp \"$0\" \"$1\"; echo style > \"$WQ_OUT_DIR/style.css\"";
    let output = dir
        .each(&["-j", "4"], &["sh", "-c", text, "{in}", "{out}"])
        .output()
        .unwrap();
    let expected = ("done=20 dead=0 cancelled=0 left=0".to_owned(), Some(0));
    assert_eq!(summary(&output), expected, "{output:?}");
    assert_eq!(dir.files("out").len(), 21);
}

/// Copies files when `go` is there, and waits for it before.
const COPY_LATER: [&str; 6] = [
    "sh",
    "-c",
    "until test -e \"$2\"; do sleep 0.01; done; cp \"$0\" \"$1\"",
    "{in}",
    "{out}",
    "go",
];

#[test]
fn a_directory_that_was_moved_is_continued() {
    let dir = Dir::new();
    let names: [&[u8]; 5] = [b"a", b"two words", b"sub/x", b"\xff", b"%41"];
    dir.write("in/sub/x", "");
    for name in names {
        fs::write(dir.path("in").join(OsStr::from_bytes(name)), name).unwrap();
    }
    let mut command = dir.each(&["-j", "2"], &COPY_LATER);
    let mut child = Child::start({
        command.current_dir(dir.path(""));
        command
    });
    let attempts = dir.path("out/.workqueue/attempts");
    let is_begun = |entry: &fs::DirEntry| entry.path().join("item.json").exists();
    wait::until("two are under way", || {
        let attempts = fs::read_dir(&attempts).into_iter().flatten().flatten();
        attempts.filter(is_begun).count() == 2
    });
    child.kill();

    let moved = Dir::new();
    fs::remove_dir(moved.path("in")).unwrap();
    for part in ["in", "out"] {
        fs::rename(dir.path(part), moved.path(part)).unwrap();
    }
    moved.write("go", "");
    let mut command = moved.each(&["-j", "2"], &COPY_LATER);
    let output = command.current_dir(moved.path("")).output().unwrap();
    let expected = ("done=5 dead=0 cancelled=0 left=0".to_owned(), Some(0));
    assert_eq!(summary(&output), expected, "{output:?}");
    assert_eq!(moved.files("out"), moved.files("in"));
}

#[test]
fn files_of_an_earlier_call_are_left_alone_until_they_are_named_again() {
    let dir = Dir::new();
    (0..9).for_each(|at| dir.write(&format!("in/monday{at}"), "x"));
    let start = || {
        let mut command = dir.each(&["-j", "2"], &COPY_LATER);
        command.current_dir(dir.path(""));
        command
    };
    let mut child = Child::start(start());
    let attempts = dir.path("out/.workqueue/attempts");
    wait::until("some are under way", || {
        fs::read_dir(&attempts).is_ok_and(|entries| entries.count() > 0)
    });
    child.kill();
    dir.write("go", "");

    fs::rename(dir.path("in"), dir.path("monday")).unwrap();
    dir.write("in/tuesday", "x");
    let output = start().output().unwrap();
    let expected = ("done=1 dead=0 cancelled=0 left=0".to_owned(), Some(0));
    assert_eq!(summary(&output), expected, "{output:?}");
    assert_eq!(dir.files("out").len(), 1);

    fs::remove_dir_all(dir.path("in")).unwrap();
    fs::rename(dir.path("monday"), dir.path("in")).unwrap();
    let output = start().output().unwrap();
    let expected = ("done=9 dead=0 cancelled=0 left=0".to_owned(), Some(0));
    assert_eq!(summary(&output), expected, "{output:?}");
    assert_eq!(dir.files("out").len(), 10);
}

#[test]
fn patterns_choose_the_files() {
    let dir = Dir::new();
    let names = [
        "a.jpg",
        "B.JPG",
        "sub/c.jpg",
        "d.txt",
        "skip/e.jpg",
        ".DS_Store",
        "._a.jpg",
    ];
    for name in names {
        dir.write(&format!("in/{name}"), "x");
    }
    let flags = [
        "--include",
        "*.jpg",
        "--include",
        "d.*",
        "--exclude",
        "skip",
    ];
    let output = dir.each(&flags, &["cp", "{in}", "{out}"]).output().unwrap();
    let expected = ("done=3 dead=0 cancelled=0 left=0".to_owned(), Some(0));
    assert_eq!(summary(&output), expected, "{output:?}");
    let found: Vec<String> = dir.files("out").into_keys().collect();
    assert_eq!(found, ["a.jpg", "d.txt", "sub/c.jpg"]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        error.contains("in/B.JPG differs from --include only in case"),
        "{error}"
    );

    let output = dir
        .each(&["--include", "*.gif"], &["true"])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("in matches --include"), "{error}");

    let output = dir.each(&["--include", "[a"], &["true"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}

#[test]
fn an_entry_that_dangles_or_loops_is_named_and_the_others_are_processed() {
    let dir = Dir::new();
    dir.write("in/a", "x");
    dir.write("in/sub/b", "x");
    symlink(".", dir.path("in/self")).unwrap();
    symlink("nowhere", dir.path("in/dangling")).unwrap();
    symlink("round", dir.path("in/round")).unwrap();
    let output = dir.each(&[], &["cp", "{in}", "{out}"]).output().unwrap();
    assert!(summary(&output).0.starts_with("done=2 "), "{output:?}");
    assert_eq!(dir.files("out").len(), 2);
    let error = String::from_utf8_lossy(&output.stderr);
    for name in ["in/self", "in/dangling", "in/round"] {
        assert!(error.contains(name), "{name}: {error}");
    }
}

#[test]
fn the_whole_output_of_a_command_is_passed_on() {
    let dir = Dir::new();
    dir.write("in/log", "");
    let script = "seq 1 200000; seq 1 100000 >&2";
    let output = dir.each(&[], &["sh", "-c", script]).output().unwrap();
    let lines = |bytes: &[u8]| String::from_utf8_lossy(bytes).lines().count();
    assert_eq!(lines(&output.stdout), 200_001, "with the line of `done=`");
    assert_eq!(lines(&output.stderr), 100_001, "with the summary");
    assert_eq!(output.stdout[..4], *b"1\n2\n");
}

#[test]
fn only_the_last_attempt_prints_its_results() {
    let dir = Dir::new();
    dir.write("in/a", "");
    let script = "echo result; test $WQ_ATTEMPT = 2";
    let output = dir.each(&[], &["sh", "-c", script]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(text, "result\ndone=1 dead=0 cancelled=0 left=0\n");
}

#[test]
fn output_that_cannot_be_written_is_not_lost() {
    let dir = Dir::new();
    (0..3).for_each(|at| dir.write(&format!("in/{at}"), "text\n"));
    let mut command = dir.each(&["-j", "1"], &["cat", "{in}"]);
    let full = fs::File::options().write(true).open("/dev/full").unwrap();
    let output = command.stdout(full).output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("No space left on device"), "{error}");

    let output = dir.each(&[], &["cat", "{in}"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(text.matches("text\n").count(), 3, "{output:?}");
}

#[test]
fn programs_may_add_to_the_name_of_an_output() {
    let dir = Dir::new();
    for name in ["page1.png", "page10.png", "page2.png"] {
        dir.write(&format!("in/{name}"), name);
    }
    dir.write("ocr", "#!/bin/sh\necho x >> \"$3\"; cp \"$1\" \"$2.txt\"\n");
    fs::set_permissions(dir.path("ocr"), fs::Permissions::from_mode(0o755)).unwrap();
    let path = |name: &str| dir.path(name).to_str().unwrap().to_owned();
    let (program, calls) = (path("ocr"), path("calls"));
    let command = [&program, "{in}", "{out.}", &calls];
    let run = |flags: &[&str]| {
        let output = dir.each(flags, &command).output().unwrap();
        assert_eq!(summary(&output).1, Some(0), "{output:?}");
        let messages = String::from_utf8_lossy(&output.stderr);
        assert_eq!(messages.lines().count(), 1, "only the summary: {messages}");
        fs::read_to_string(dir.path("calls"))
            .unwrap()
            .lines()
            .count()
    };
    assert_eq!(run(&[]), 3);
    assert_eq!(run(&[]), 3, "the second call has nothing to do");
    assert_eq!(run(&["--only-missing"]), 3);
    fs::remove_file(dir.path("out/page1.txt")).unwrap();
    assert_eq!(
        run(&["--only-missing"]),
        4,
        "page10.txt is not the result of page1"
    );
    fs::remove_file(dir.path("out/page2.txt")).unwrap();
    assert_eq!(run(&[]), 5);
}

#[test]
fn an_output_that_was_not_written_is_named() {
    let dir = Dir::new();
    dir.write("in/a.png", "x");
    for command in [
        &["true", "{in}", "{out.}.jpg"][..],
        &["true", "--output={out.}.webp"],
        &["sh", "-c", "false && cat {in} > {out}.gz; true"],
        &["sh", "-c", "exit 0", "{in}", "{out}"],
    ] {
        for _ in 0..2 {
            let output = dir.each(&[], command).output().unwrap();
            assert_eq!(summary(&output).1, Some(0), "{output:?}");
            let error = String::from_utf8_lossy(&output.stderr);
            let expected = "a.png: the command has succeeded, but did not write";
            assert!(error.contains(expected), "{command:?}: {error}");
        }
    }
    // The name of a file for a while, and a result with another extension.
    for text in [
        "cp {in} {out}.tmp; mv {out}.tmp {out}.jpg",
        "cat {in} > /dev/null",
    ] {
        let output = dir.each(&[], &["sh", "-c", text]).output().unwrap();
        assert_eq!(output.stderr, b"1 ran, 0 skipped\n", "{text}: {output:?}");
    }
}

#[test]
fn names_may_be_as_long_as_file_systems_allow() {
    file_system::require(Property::LongNames);
    let dir = Dir::new();
    let chinese = "\u{5b8c}".repeat(85);
    let deep = [chinese.as_str(); 5].join("/");
    let names = [
        chinese.clone(),
        "x".repeat(255),
        format!("{}.mp4", "y".repeat(251)),
        deep + "/z",
    ];
    for name in names
        .iter()
        .filter(|name| !name.starts_with(&format!("{chinese}/")))
    {
        dir.write(&format!("in/{name}"), name);
    }
    dir.write(&format!("in/deep/{}", names[3]), "z");
    let bytes = vec![0xff; 255];
    fs::write(dir.path("in").join(OsStr::from_bytes(&bytes)), "\u{ff}").unwrap();
    for _ in 0..2 {
        let output = dir.each(&[], &["cp", "{in}", "{out}"]).output().unwrap();
        let expected = ("done=5 dead=0 cancelled=0 left=0".to_owned(), Some(0));
        assert_eq!(summary(&output), expected, "{output:?}");
    }
    assert_eq!(dir.files("out"), dir.files("in"));
}

#[test]
fn a_file_that_never_stops_growing_does_not_hold_up_the_run() {
    let dir = Dir::new();
    dir.write("in/a", "x");
    dir.write("in/live.log", "first line\n");
    let mut child = Child::start(dir.each(&[], &["cp", "{in}", "{out}"]));

    let append_and_look = |is_reached: &dyn Fn() -> bool| {
        let log = dir.path("in/live.log");
        let mut log = fs::File::options().append(true).open(log).unwrap();
        std::io::Write::write_all(&mut log, b"line\n").unwrap();
        is_reached()
    };
    wait::until("the complete file is processed at once", || {
        append_and_look(&|| dir.files("out").contains_key("a"))
    });
    assert!(!dir.files("out").contains_key("live.log"));
    wait::until("the growing file is processed as it is", || {
        append_and_look(&|| dir.files("out").contains_key("live.log"))
    });

    assert_eq!(child.end().code(), Some(0));
    let copy = &dir.files("out")["live.log"];
    assert!(copy.starts_with("first line\nline\n"), "{copy}");
    let warnings = child.log();
    let warning = warnings.iter().find(|line| line.contains("live.log"));
    let warning = warning.expect("a warning names the growing file");
    assert!(warning.contains("is still being written"), "{warning}");

    // The file has changed since then, so the next call processes it again.
    let output = dir.each(&[], &["cp", "{in}", "{out}"]).output().unwrap();
    assert_eq!(summary(&output).1, Some(0), "{output:?}");
    assert_eq!(dir.files("out"), dir.files("in"));
}

#[test]
fn the_job_log_continues_and_has_the_numbers_of_parallel() {
    let dir = Dir::new();
    for (name, script) in [
        ("1", "exit 3"),
        ("2", "kill -9 $$"),
        ("3", "sh -c 'kill -15 $$'; exit $?"),
        ("4", "exit 137"),
        ("5", "true"),
    ] {
        dir.write(&format!("in/{name}"), script);
    }
    let log = dir.path("log").to_str().unwrap().to_owned();
    let flags = ["-j", "1", "--max-attempts", "1", "--joblog", &log];
    dir.each(&flags, &["sh", "{in}"]).output().unwrap();
    let read = || -> Vec<Vec<String>> {
        let text = fs::read_to_string(&log).unwrap();
        let columns = |line: &str| line.split('\t').map(str::to_owned).collect();
        text.lines().skip(1).map(columns).collect()
    };
    let exits = |lines: &[Vec<String>]| -> BTreeSet<(String, String)> {
        lines
            .iter()
            .map(|it| (it[6].clone(), it[7].clone()))
            .collect()
    };
    let expected = [
        ("3", "0"),
        ("0", "9"),
        ("143", "0"),
        ("137", "0"),
        ("0", "0"),
    ];
    let expected = expected.map(|(code, signal)| (code.to_owned(), signal.to_owned()));
    let first = read();
    assert_eq!(exits(&first), BTreeSet::from(expected));
    assert!(first.iter().all(|line| line.len() == 12), "{first:?}");

    // The process was killed while it wrote a line.
    let mut text = fs::read(&log).unwrap();
    text.extend(b"6\t:\t17");
    fs::write(&log, text).unwrap();
    dir.write("in/6", "i=0; while test $i -lt 100000; do i=$((i+1)); done");
    dir.each(&flags, &["sh", "{in}"]).output().unwrap();
    let second = read();
    assert_eq!(second[..5], first[..]);
    assert_eq!(
        second.len(),
        5 + 1 + 5,
        "four failures again, and the new file"
    );
    let numbers: BTreeSet<&str> = second.iter().map(|line| line[0].as_str()).collect();
    assert_eq!(numbers.len(), 6, "a command keeps its number");
    let busy = second
        .iter()
        .find(|line| line.len() == 12 && line[8].ends_with("in/6"))
        .unwrap();
    assert!(busy[10].parse::<f64>().unwrap() > 0.0, "CPU time: {busy:?}");
    assert!(
        busy[11].parse::<u64>().unwrap() > 100_000,
        "memory: {busy:?}"
    );
}

#[test]
fn commands_may_be_written_as_for_parallel() {
    let dir = Dir::new();
    dir.write("in/two words", "x");
    let output = dir.each(&[], &["cp {in} {out}"]).output().unwrap();
    assert_eq!(summary(&output).1, Some(0), "{output:?}");
    assert_eq!(dir.files("out")["two words"], "x");

    let output = dir
        .each(&["--dry-run"], &["cp", "{}", "x"])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("write {in} instead"), "{error}");

    dir.write("in/GFDL-1.2", "");
    dir.write("in/GFDL-1.3", "");
    let output = dir
        .each(&[], &["cp", "{in}", "{out.}.count"])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        error.contains("write {out}.count instead of {out.}.count"),
        "{error}"
    );
}

#[test]
fn an_interruption_on_a_terminal_costs_no_attempt() {
    let dir = Dir::new();
    (0..4).for_each(|at| dir.write(&format!("in/{at}"), "x"));
    let script = "touch \"$2/begun$WQ_ITEM_ID\"; exec sleep 100";
    let mark = dir.path("marks");
    fs::create_dir(&mark).unwrap();
    let command = ["sh", "-c", script, "{in}", "{out}", mark.to_str().unwrap()];
    let mut command = dir.each(
        &["-j", "2", "--max-attempts", "1", "--grace", "5s"],
        &command,
    );
    command.process_group(0);
    let mut child = Child::start(command);
    wait::until("two are under way", || {
        fs::read_dir(&mark).unwrap().count() == 2
    });
    // A terminal sends the signal to all processes of the group.
    let group = format!("-{}", child.pid());
    let kill = testing::needs::command("kill")
        .args(["-INT", "--", &group])
        .status();
    assert!(kill.unwrap().success());
    assert_eq!(child.end().code(), Some(3));
    let summary = child
        .log()
        .into_iter()
        .rfind(|line| line.starts_with("done="));
    assert_eq!(summary.unwrap(), "done=0 dead=0 cancelled=0 left=4");
}
