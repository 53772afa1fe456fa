//! Programs are run by the interpreters that the machine has.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;
use std::process::{Command, Stdio};

use super::fill;

/// Names that a shell would split, expand or run.
const NAMES: [&[u8]; 22] = [
    b"plain.txt",
    b"two words.txt",
    b"two  spaces ",
    b"a;touch surprise;b",
    b"$(touch surprise)",
    b"`touch surprise`",
    b"a\ntouch surprise\nb",
    b"EOF\ntouch surprise",
    b"it's",
    b"'; touch surprise; '",
    b"\"; touch surprise; \"",
    b"'\"'\"; touch surprise #",
    b"back\\slash\\",
    b"*",
    b"?[a]~{1,2}",
    b"$HOME ${x} $1",
    b"-n",
    b"&& touch surprise ||",
    b"a>surprise",
    b"\xff\xfe latin \x81\x82\x88",
    "M\u{e4}rz \u{202e}\u{1f4a9}".as_bytes(),
    b"! #x%s\\n",
];

/// Runs a filled command in a directory of its own, and gives what it prints.
fn run(dir: &Path, command: &[OsString]) -> Vec<u8> {
    let output = Command::new(&command[0])
        .args(&command[1..])
        .current_dir(dir)
        .env("WQ_IN", "unused")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    output.stdout
}

fn is_there(program: &str) -> bool {
    Command::new("sh")
        .args(["-c", "command -v \"$0\"", program])
        .output()
        .is_ok_and(|output| output.status.success())
}

fn words(command: &[&str]) -> Vec<String> {
    command.iter().map(|word| (*word).to_owned()).collect()
}

/// Fills `{in}` with a path, and `{name}` with its last part.
fn filled(command: &[&str], path: &[u8]) -> Result<Vec<OsString>, String> {
    let name = Path::new(OsStr::from_bytes(path)).file_name().unwrap();
    let value = |placeholder: &str| match placeholder {
        "in" => Some(OsString::from_vec(path.to_vec())),
        "name" => Some(name.to_owned()),
        _ => None,
    };
    fill(&words(command), &value).map_err(|error| error.to_string())
}

/// Shell texts that print the content of `{in}` and nothing else.
const TEXTS: [&str; 30] = [
    "cat {in}",
    "cat \"{in}\"",
    "cat '{in}'",
    "cat < {in} | cat",
    "cat \\{in}",
    "cat \"\\{in}\"",
    "cat ${in}",
    "cat \"${in}\"",
    "cat {in} # it's {name}",
    "printf '%s' \"$(cat {in})\"",
    "printf '%s' \"$(cat \"{in}\")\"",
    "printf '%s' \"`cat {in}`\"",
    "echo `cat {in}`",
    "printf '%s' \"$(printf '%s' \"$(cat '{in}')\")\"",
    "cat \"${none:-{in}}\"",
    "cat ${none:-{in}}",
    "f={in}; cat \"$f\"",
    "for f in {in}; do cat \"$f\"; done",
    "if test -e {in}; then cat {in}; fi",
    "(cat {in})",
    "{ cat {in}; }",
    "case {name} in {name}) cat {in};; *) echo other;; esac",
    "printf '%s' \"$(case x in x) cat {in};; esac)\"",
    "read -r f <<EOF\n{name}\nEOF\ntest -n \"$f\" && cat {in}",
    "sh -c 'cat {in}'",
    "sh -c 'cat \"{in}\"'",
    "sh -c \"cat '{in}'\"",
    "sh -c 'cat \"$0\"' {in}",
    "trap \"cat '{in}'\" EXIT",
    "eval cat {in}",
];

/// Ways to start a shell with a text.
const STARTS: [&[&str]; 12] = [
    &["sh", "-c"],
    &["/bin/sh", "-ec"],
    &["dash", "-c"],
    &["bash", "-c"],
    &["bash", "-lc"],
    &["bash", "-euo", "pipefail", "-c"],
    &["bash", "-c", "-e", "--"],
    &["env", "X=1", "sh", "-c"],
    &["env", "-i", "/bin/sh", "-c"],
    &["timeout", "9", "nice", "sh", "-c"],
    &["busybox", "sh", "-c"],
    &["zsh", "-c"],
];

/// Prints the content of a file with this name by a shell text, and fails if the name was run.
fn check(start: &[&str], text: &str, name: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(OsStr::from_bytes(name));
    std::fs::write(&path, "content").unwrap();
    let command = filled(&[start, &[text]].concat(), path.as_os_str().as_bytes()).unwrap();
    let printed = run(dir.path(), &command);
    let printed = String::from_utf8_lossy(&printed).trim_end().to_owned();
    assert_eq!(printed, "content", "{start:?} {text}: {command:?}");
    let files = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(files, 1, "{start:?} {text}: {command:?}");
}

#[test]
fn a_name_stays_one_word_in_shell_texts() {
    // All that a shell could take for its own, in one name.
    let worst =
        b"-a  b;touch x;$(touch x)`touch x`'touch x\"\\*\n touch x\nEOF\n{1,2}\xff&touch x|#!";
    for shell in ["dash", "bash", "zsh"]
        .into_iter()
        .filter(|it| is_there(it))
    {
        for text in TEXTS {
            check(&[shell, "-c"], text, worst);
        }
    }
    for start in STARTS.iter().filter(|start| is_there(start[0])) {
        check(start, "cat {in} | cat", worst);
    }
    for name in NAMES {
        check(&["sh", "-c"], "cat {in} | cat", name);
        if is_there("bash") {
            check(&["bash", "-c"], "printf '%s' \"$(cat '{in}')\"", name);
        }
    }
}

/// Programs that print the content of `{in}`, which stands in a string.
const PROGRAMS: [&[&str]; 9] = [
    &["python3", "-c", "print(open('{in}').read())"],
    &[
        "python3",
        "-Bc",
        "# it's\nprint(open(\"\"\"{in}\"\"\").read())",
    ],
    &["perl", "-e", "open F, '<', \"{in}\"; print <F>"],
    &["perl", "-we", "open F, '<', q({in}); print <F>"],
    &[
        "awk",
        "BEGIN {while ((getline line < \"{in}\") > 0) print line}",
    ],
    &[
        "node",
        "-e",
        "console.log(require('fs').readFileSync(`{in}`, 'utf8'))",
    ],
    &["sh", "-c", "python3 -c 'print(open(\"{in}\").read())'"],
    &[
        "sh",
        "-c",
        "python3 <<EOF\nprint(open(\"{in}\").read())\nEOF",
    ],
    &["sed", "-n", "r {in}\n$p"],
];

#[test]
#[ignore = "needs interpreters; `cargo xtask test` runs it"]
fn a_name_in_another_language_changes_nothing_or_is_refused() {
    let mut refused = 0;
    // The shell programs start Python.
    let can_run = |program: &str| is_there(if program == "sh" { "python3" } else { program });
    for program in PROGRAMS.iter().filter(|program| can_run(program[0])) {
        for name in NAMES.into_iter().chain([&b"$ENV{PATH}"[..]]) {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(OsStr::from_bytes(name));
            std::fs::write(&path, "content").unwrap();
            let Ok(command) = filled(program, path.as_os_str().as_bytes()) else {
                let is_ordinary = [&b"plain.txt"[..], b"two words.txt", b"a;touch surprise;b"];
                assert!(
                    !is_ordinary.contains(&name),
                    "{program:?} {}",
                    name.escape_ascii()
                );
                refused += 1;
                continue;
            };
            if program[0] == "sed" {
                // It prints the file after a line of its input.
                continue;
            }
            let printed = run(dir.path(), &command);
            let printed = String::from_utf8_lossy(&printed).trim_end().to_owned();
            assert_eq!(printed, "content", "{program:?}: {command:?}");
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        }
    }
    assert!(refused > 0);
}

#[test]
fn an_unsafe_file_name_is_refused_with_advice() {
    let path = b"/in/x[$(touch surprise)] & '";
    for (command, advice) in [
        (
            &["bash", "-c", "echo $(({name} + 1))"][..],
            "\"$NAME\" instead of {name}, and put `env NAME={name}`",
        ),
        (&["bash", "-c", "[[ {in} -eq 1 ]]"], "\"$WQ_IN\""),
        (&["bash", "-c", "let x={in}"], "\"$WQ_IN\""),
        (&["bash", "-c", "cat $'{in}'"], "\"$WQ_IN\""),
        (&["bash", "-c", "a[{in}]=1"], "\"$WQ_IN\""),
        (&["bash", "-c", "eval sh -c {in}"], "\"$WQ_IN\""),
        (&["ssh", "host", "sh", "-c", "'cat {in}'"], "\"$WQ_IN\""),
        (
            &["sh", "-c", "ssh host 'bash -s' <<E\ncat {in}\nE"],
            "\"$WQ_IN\"",
        ),
        (&["sh", "-c", "eval echo {in} | sh"], "\"$WQ_IN\""),
        (&["python3", "-c", "print({in})"], "os.environ[\"WQ_IN\"]"),
        (
            &["xargs", "python3.11", "-c", "open('{in}')"],
            "os.environ[\"WQ_IN\"]",
        ),
        (
            &["env", "X=1", "perl", "-ne", "print if /{name}/"],
            "$ENV{NAME}",
        ),
        (&["awk", "{print \"x\"} /{in}/"], "ENVIRON[\"WQ_IN\"]"),
        (&["sh", "-c", "awk '/{in}/' x"], "ENVIRON[\"WQ_IN\"]"),
        (&["fish", "-c", "cat {in}"], "\"$WQ_IN\""),
        (&["sed", "s/x/{name}/e"], "a program that can"),
    ] {
        let error = filled(command, path).unwrap_err();
        assert!(error.contains(advice), "{command:?}: {error}");
        // An ordinary name passes.
        filled(command, b"/in/a.txt").unwrap();
    }
}

#[test]
fn programs_that_start_shells_are_recognised() {
    let path = b"/in/a b'c";
    for (command, expected) in [
        (&["ssh", "host", "cat {in}"][..], r"cat '/in/a b'\''c'"),
        (&["ssh", "host", "cat", "{in}"], r"'/in/a b'\''c'"),
        (&["ssh", "host", "cat \"{in}\""], r#"cat "/in/a b'c""#),
        (&["su", "-c", "cat {in}", "user"], r#"cat "${wq1}""#),
        (&["flock", "x", "-c", "cat {in}"], r#"cat "${wq1}""#),
        (&["script", "-qc", "cat {in}"], r#"cat "${wq1}""#),
        (&["env", "-S", "cat {in}"], r"cat '/in/a b'\''c'"),
        (
            &["find", ".", "-exec", "sh", "-c", "cat {in}", ";"],
            r#"cat "${wq1}""#,
        ),
        (
            &["sshpass", "-p", "x", "ssh", "host", "cat {in}"],
            r"cat '/in/a b'\''c'",
        ),
        (
            &["sh", "-c", "if true; then eval cat {in}; fi"],
            r#"eval cat '"${wq1?}"'; fi"#,
        ),
        // These take their arguments as they are.
        (&["rsync", "-e", "ssh", "{in}", "host:"], "/in/a b'c"),
        (&["grep", "ssh", "{in}"], "/in/a b'c"),
        (&["grep", "awk", "{in}"], "/in/a b'c"),
        (&["grep", "-c", "eval", "{in}"], "/in/a b'c"),
        (
            &["sh", "-c", "echo {in} | grep bash"],
            r#"echo "${wq1}" | grep bash"#,
        ),
        (&["sh", "-c", "grep sed {in}"], r#"grep sed "${wq1}""#),
        (&["parallel", "gzip", ":::", "{in}"], "/in/a b'c"),
        (&["sh", "x.sh", "-c", "{in}"], "/in/a b'c"),
        (&["sh", "-c", "cat \"$0\"", "{in}"], "/in/a b'c"),
        (&["python3", "x.py", "{in}"], "/in/a b'c"),
        (&["awk", "-f", "x.awk", "{in}"], "/in/a b'c"),
        (&["sed", "s/a/b/", "{in}"], "/in/a b'c"),
    ] {
        let at = command
            .iter()
            .position(|word| word.contains("{in}"))
            .unwrap();
        let filled = filled(command, path).unwrap()[at]
            .to_string_lossy()
            .into_owned();
        assert!(filled.ends_with(expected), "{command:?}: {filled}");
    }
}

/// Random texts of what shells know end, and with an ordinary path they are what they were.
#[test]
fn random_shell_text_is_parsed_and_keeps_ordinary_paths() {
    const PARTS: [&str; 34] = [
        "{in}",
        "{name}",
        "'",
        "\"",
        "\\",
        "`",
        "$(",
        ")",
        "$((",
        "))",
        "${",
        "}",
        "{",
        "(",
        "<<EOF\n",
        "\nEOF\n",
        "<<'E'\n",
        "<<<",
        "\n",
        ";",
        "|",
        "&",
        "#",
        " ",
        "$",
        "$'",
        "case ",
        "esac",
        "sh -c ",
        "eval ",
        "[[",
        "python3 -c ",
        "<<",
        "é",
    ];
    // The `$` and the last name are two parts of a word, with another name between them.
    let split_word = "sh -c \\$(({name})){name}";
    assert!(filled(&["sh", "-c", split_word], b"/in/a.b").is_ok());

    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut state = seed;
    for _ in 0..20_000 {
        let mut text = String::new();
        for _ in 0..12 {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            text.push_str(PARTS[(state >> 33) as usize % PARTS.len()]);
        }
        // Both refuse or fill, and come to an end.
        let _ = filled(&["sh", "-c", &text], b"/in/a b;c");
        let plain = filled(&["sh", "-c", &text], b"/in/a.b");
        assert!(plain.is_ok(), "{text:?}: {plain:?}");
    }
}

#[test]
fn outputs_are_known_from_the_command_or_not_at_all() {
    let value = |name: &str| match name {
        "in" => Some("/i/a.png".into()),
        "out" => Some("/o/a.png".into()),
        "out." => Some("/o/a".into()),
        "out_dir" => Some("/o".into()),
        "name" => Some("a.png".into()),
        _ => None,
    };
    for (command, expected) in [
        (&["x", "--output={out.}.webp"][..], Some(&["/o/a.webp"][..])),
        (&["x", "{in}", "{out}"], Some(&["/o/a.png"])),
        (
            &["sh", "-c", "x {in} > \"{out.}.webp\""],
            Some(&["/o/a.webp"]),
        ),
        (
            &["sh", "-c", "x > \"${WQ_OUT%.*}.webp\""],
            Some(&["/o/a.webp"]),
        ),
        (
            &["sh", "-c", "x > {out.}.tmp; mv {out.}.tmp {out}"],
            Some(&["/o/a.tmp", "/o/a.tmp", "/o/a.png"]),
        ),
        (
            &["sh", "-c", "x > {out_dir}/{name}.webp"],
            Some(&["/o/a.png.webp"]),
        ),
        // The program or the text decides.
        (&["tesseract", "{in}", "{out.}"], None),
        (&["x", "{in}", "{out_dir}"], None),
        (&["sh", "-c", "x > {out.}.$WQ_ITEM_ID"], None),
        (&["sh", "-c", "mkdir {out.}.d; cp {in} {out.}.d"], None),
        (&["sh", "-c", "cp {in} \"$WQ_OUT_DIR\""], None),
        (&["python3", "-c", "open('{out}')"], None),
        (&["true"], None),
    ] {
        let found = super::outputs(&words(command), &value);
        let expected = expected.map(|paths| paths.iter().map(Into::into).collect::<Vec<_>>());
        assert_eq!(found, expected, "{command:?}");
    }
}
