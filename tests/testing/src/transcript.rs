//! Runs shell commands with a built program, and compares what they print with a transcript:
//!
//! ```text
//! # A comment.
//! $ a command for bash, run in a temporary directory
//! > a further line of the command
//! the lines that the command must print
//! ```
//!
//! The program is found by its name. `$P` is the first of 20 free ports in a row, and `$HERE` is the directory of the
//! transcript. Each command has a shell of its own, with the functions of `transcript/functions.sh` and of a file
//! `functions.sh` in the temporary directory. Commands may start processes in the background, which are killed at the
//! end.
//!
//! The transcripts in `images/IMAGE/tests/behaviour/` have ordinary inputs, and the outputs for them.
//! [`crate::behaviour!`] makes a test of each.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Stdio};

use anyhow::bail;
use tempfile::TempDir;

use crate::{binaries, child, free_ports, needs, script, wait};

/// How many ports the commands of a transcript may use.
const PORTS: u16 = 20;
/// How many lines from the end of each log a failure shows.
const LOG_TAIL_LINES: usize = 10;
/// Shell functions that every command has.
const FUNCTIONS: &str = include_str!("transcript/functions.sh");
/// Variables of every command.
const VARIABLES: [(&str, &str); 3] = [
    ("LC_ALL", "C"),
    // With credentials, no request goes to the metadata service of a cloud.
    ("AWS_ACCESS_KEY_ID", "any"),
    ("AWS_SECRET_ACCESS_KEY", "any"),
];

/// Makes a test of each transcript `tests/behaviour/NAME.txt` of an image, and one that fails if a transcript has no
/// test.
///
/// ```text
/// testing::behaviour!(env!("CARGO_BIN_EXE_…"); NAME, …);
/// ```
#[macro_export]
macro_rules! behaviour {
    ($program:expr; $($name:ident),+ $(,)?) => {
        const TRANSCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/behaviour");

        $(
            #[test]
            fn $name() {
                let transcript = format!("{TRANSCRIPTS}/{}.txt", stringify!($name));
                let session = $crate::transcript::Session::new($program.as_ref());
                if let Err(failure) = session.follow(transcript.as_ref()) {
                    panic!("{failure}");
                }
            }
        )+

        #[test]
        fn every_transcript_has_a_test() {
            let tested = [$(concat!(stringify!($name), ".txt")),+];
            for file in std::fs::read_dir(TRANSCRIPTS).unwrap() {
                let name = file.unwrap().file_name().into_string().unwrap();
                let is_tested = tested.contains(&name.as_str());
                assert!(is_tested || !name.ends_with(".txt"), "{name} has no test");
            }
        }
    };
}

/// A command of a transcript, and the lines that it must print.
#[derive(Debug, PartialEq, Eq)]
struct Step {
    command: String,
    expected: Vec<String>,
}

/// The output of a command.
struct Printed {
    lines: Vec<String>,
    errors: String,
}

/// A directory and the processes that commands start in it, which are killed when this is dropped.
#[derive(Debug)]
pub struct Session {
    // Dropped first: no process writes to the directory while it is removed.
    group: ProcessGroup,
    dir: TempDir,
    /// `PATH` of the commands.
    path: String,
    first_port: u16,
    /// The words of a command that runs each shell. Empty if the shells are started directly.
    wrapper: Vec<String>,
}

/// A process group of its own. It is killed when this is dropped, and also when this process dies.
#[derive(Debug)]
struct ProcessGroup(process::Child);

/// Reads the commands of a transcript.
fn steps(text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for line in text.lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Step {
                command: command.to_owned(),
                expected: Vec::new(),
            });
            continue;
        }

        let step = steps
            .last_mut()
            .expect("a transcript begins with a command");
        match line.strip_prefix("> ") {
            Some(further_line) => step.command += &format!("\n{further_line}"),
            None => step.expected.push(line.to_owned()),
        }
    }
    assert!(!steps.is_empty(), "a transcript has at least one command");
    steps
}

// === impl Session ===

impl Session {
    /// Prepares an empty directory in which commands find `program`.
    ///
    /// # Panics
    /// The directory cannot be created.
    #[must_use]
    pub fn new(program: &Path) -> Self {
        let program = binaries::program_under_test(program);
        let programs = program.parent().unwrap().display();
        let own_path = std::env::var_os("PATH").unwrap_or_default();
        let session = Self {
            group: ProcessGroup::start(),
            dir: tempfile::tempdir().unwrap(),
            path: format!(
                "{programs}:/usr/local/bin:/usr/bin:/bin:{}",
                own_path.display()
            ),
            first_port: free_ports(PORTS),
            wrapper: Vec::new(),
        };
        fs::create_dir(session.working_dir()).unwrap();
        session
    }

    /// The directory in which the commands run.
    #[must_use]
    pub fn working_dir(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    /// Lets commands find the programs of this directory too.
    pub(crate) fn add_to_path(&mut self, dir: &Path) {
        self.path += &format!(":{}", dir.display());
    }

    /// Runs a script before the transcript, and returns the one line that it prints.
    pub(crate) fn prepare(&self, script: &str) -> String {
        let Printed { mut lines, errors } = self.run(script, &self.working_dir());
        assert_eq!(lines.len(), 1, "the setup failed: {lines:?} {errors}");
        lines.remove(0)
    }

    /// Lets all further commands run in the network and mount namespaces of a process.
    pub(crate) fn enter_namespaces_of(&mut self, pid: &str) {
        // Entering a mount namespace changes the working directory.
        let chdir = format!("--chdir={}", self.working_dir().display());
        let words = [
            "nsenter", "--target", pid, "--net", "--mount", "env", &chdir,
        ];
        self.wrapper = words.map(String::from).to_vec();
    }

    /// Runs the commands of a transcript.
    ///
    /// # Errors
    /// A command printed something else than expected, or did not end.
    ///
    /// # Panics
    /// The transcript cannot be read.
    pub fn follow(self, transcript: &Path) -> anyhow::Result<()> {
        let text = fs::read_to_string(transcript)
            .unwrap_or_else(|error| panic!("{}: {error}", transcript.display()));
        script::require_programs(FUNCTIONS);
        let steps = steps(&text);
        for step in &steps {
            script::require_programs(&step.command);
        }

        for step in steps {
            let printed = self.run(&step.command, transcript.parent().unwrap());
            if printed.lines != step.expected {
                bail!(self.failure(transcript, &step, &printed));
            }
        }
        Ok(())
    }

    /// Runs a command until it ends; what it starts in the background goes on.
    fn run(&self, command: &str, here: &Path) -> Printed {
        let [output, errors] = ["output", "errors"].map(|name| self.dir.path().join(name));
        let script = format!("{FUNCTIONS}\n{command}");
        let mut words: Vec<&str> = self.wrapper.iter().map(String::as_str).collect();
        words.extend(["bash", "-c", &script]);
        let mut bash = child::command(words[0], &words[1..]);
        bash.current_dir(self.working_dir())
            .env("PATH", &self.path)
            .env("P", self.first_port.to_string())
            .env("HERE", here)
            .envs(VARIABLES)
            .stdin(Stdio::null())
            .stdout(File::create(&output).unwrap())
            .stderr(File::create(&errors).unwrap())
            .process_group(self.group.id());
        let mut bash = bash.spawn().unwrap();
        let ended = wait::came(|| bash.try_wait().unwrap().is_some());

        let read = |path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
        let mut lines: Vec<String> = read(&output).lines().map(str::to_owned).collect();
        if !ended {
            lines.push(format!("(did not end within {:?})", wait::LONGEST));
        }
        Printed {
            lines,
            errors: read(&errors),
        }
    }

    /// Describes a command that printed something else than expected.
    fn failure(&self, transcript: &Path, step: &Step, printed: &Printed) -> String {
        let mut text = format!(
            "{}: a command printed something else than expected\n$ {}\n",
            transcript.display(),
            step.command
        );
        append(&mut text, "expected", &step.expected);
        append(&mut text, "printed", &printed.lines);
        append(&mut text, "errors", tail(&printed.errors));
        for (name, log) in self.logs() {
            append(&mut text, &format!("end of {name}"), tail(&log));
        }
        text
    }

    /// The logs of processes in the background, by name.
    fn logs(&self) -> Vec<(String, String)> {
        let mut logs = Vec::new();
        for entry in fs::read_dir(self.working_dir()).unwrap().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with(".log") {
                let content = fs::read(entry.path()).unwrap_or_default();
                logs.push((name, String::from_utf8_lossy(&content).into_owned()));
            }
        }
        logs.sort();
        logs
    }
}

/// Appends lines below a title.
fn append(text: &mut String, title: &str, lines: impl IntoIterator<Item = impl AsRef<str>>) {
    *text += &format!("  {title}:\n");
    for line in lines {
        *text += &format!("    {}\n", line.as_ref());
    }
}

/// The last lines of a text.
fn tail(text: &str) -> impl Iterator<Item = &str> {
    let count = text.lines().count();
    text.lines().skip(count.saturating_sub(LOG_TAIL_LINES))
}

// === impl ProcessGroup ===

impl ProcessGroup {
    /// Starts the first process of the group. It waits for the end of its standard input, which comes
    /// when this process exits or closes it, and then kills the whole group.
    fn start() -> Self {
        let leader = needs::command("bash")
            .args(["-c", "read -r; kill -KILL 0"])
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn()
            .expect("bash is installed");
        Self(leader)
    }

    fn id(&self) -> i32 {
        i32::try_from(self.0.id()).unwrap()
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        // This fails only if the process was waited for before.
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(transcript: &str) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, transcript).unwrap();
        Session::new(Path::new("/usr/bin/true")).follow(file.path())
    }

    #[test]
    #[ignore = "needs bash and curl; `cargo xtask test` runs it"]
    fn commands_see_the_files_functions_and_processes_of_earlier_ones() {
        let transcript = "# A comment.\n$ cat > functions.sh <<END\n> greet() { echo hello; }\n> END\n\
             $ greet; echo $((P + 1 > 1))\nhello\n1\n\
             $ sleep 1000 & echo $! >pid\n$ kill -0 $(cat pid) && echo runs\nruns\n";
        follow(transcript).unwrap();
    }

    #[test]
    #[ignore = "needs bash and curl; `cargo xtask test` runs it"]
    fn a_failure_shows_the_command_both_outputs_and_the_logs() {
        let failure = follow("$ echo started >0.log\n$ echo old; echo why >&2\nnew\n")
            .unwrap_err()
            .to_string();
        for part in [
            "$ echo old; echo why >&2\n",
            "expected:\n    new\n",
            "printed:\n    old\n",
            "errors:\n    why\n",
            "end of 0.log:\n    started\n",
        ] {
            assert!(failure.contains(part), "{part:?} is missing in {failure}");
        }
    }

    #[test]
    #[ignore = "needs bash and curl; `cargo xtask test` runs it"]
    fn background_processes_are_killed_at_the_end() {
        let pid_file = tempfile::NamedTempFile::new().unwrap();
        let pid_path = pid_file.path().display();
        follow(&format!("$ sleep 1000 & echo $! >{pid_path}\n")).unwrap();

        let pid = fs::read_to_string(&pid_file).unwrap();
        let program = PathBuf::from(format!("/proc/{}/exe", pid.trim()));
        wait::until("the process is gone", || fs::read_link(&program).is_err());
    }
}
