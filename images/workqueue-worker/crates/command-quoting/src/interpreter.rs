//! Finds the arguments of a command that are programs themselves, such as the text after `sh -c`.

use crate::code::{AWK, LANGUAGES, Language, SED};

/// Shells that read their text as POSIX describes it.
const SHELLS: [&str; 12] = [
    "sh", "bash", "dash", "ash", "ksh", "mksh", "lksh", "oksh", "zsh", "yash", "posh", "rbash",
];
/// Programs that give the text after their option `-c` to a shell.
const SHELL_STARTERS: [&str; 5] = ["su", "runuser", "script", "flock", "sg"];
/// Programs that join their arguments and give them to a shell, often on another machine.
const JOINERS: [&str; 4] = ["ssh", "watch", "parallel", "dbclient"];
/// Options whose value is split into words, as a shell does it.
const SPLIT_OPTIONS: [&str; 3] = ["--command=", "--split-string=", "-S"];
/// Programs that start others without the variables of the caller.
const ENVIRONMENT_CLEANERS: [&str; 10] = [
    "sudo", "doas", "su", "runuser", "docker", "podman", "nerdctl", "kubectl", "ssh", "env",
];
/// Programs that start the program among their arguments.
const WRAPPERS: [&str; 48] = [
    "arch",
    "builtin",
    "busybox",
    "bwrap",
    "chpst",
    "chroot",
    "chrt",
    "command",
    "conda",
    "docker",
    "doas",
    "env",
    "exec",
    "fakeroot",
    "find",
    "firejail",
    "flock",
    "gosu",
    "ionice",
    "kubectl",
    "mpirun",
    "nerdctl",
    "nice",
    "nohup",
    "nsenter",
    "numactl",
    "parallel",
    "podman",
    "prlimit",
    "runuser",
    "setarch",
    "setpriv",
    "setsid",
    "srun",
    "sshpass",
    "stdbuf",
    "strace",
    "su-exec",
    "sudo",
    "systemd-run",
    "taskset",
    "time",
    "timeout",
    "toybox",
    "unshare",
    "uv",
    "xargs",
    "xvfb-run",
];
/// Words of the shell that stand before a command.
const KEYWORDS: [&str; 10] = [
    "!", "do", "elif", "else", "if", "then", "until", "while", "{", "time",
];
/// Comparisons of numbers. In `[[ ]]`, bash evaluates both sides as arithmetic.
const COMPARISONS: [&str; 6] = ["-eq", "-ne", "-lt", "-le", "-gt", "-ge"];

/// Who reads an argument of a command.
#[derive(Clone, Copy)]
pub(crate) enum Reader {
    /// The program itself, which takes the argument as it is.
    Program,
    /// A shell, for which the argument is the whole program.
    Shell,
    /// A shell that gets the whole program, but not the exported variables of the process that starts it.
    ShellWithoutVariables,
    /// A shell, for which the argument is one of several parts of its program.
    ShellPart,
    /// A shell that evaluates the argument as arithmetic, or several interpreters, one after the other.
    Unclear,
    /// An interpreter of another language.
    Code(&'static Language),
}

/// The first argument of a shell that is not an option.
struct ShellOperand {
    position: usize,
    /// Whether the argument is shell text. Otherwise it is the name of a file.
    is_text: bool,
    /// Whether the shell reads its standard input as a program, although it has this argument.
    reads_input: bool,
}

/// Says of each argument of a command who reads it.
///
/// The interpreter may stand anywhere, because other programs often start it: `env X=1 sh -c`, `xargs sh -c`.
pub(crate) fn readers(words: &[&str]) -> Vec<Reader> {
    let mut readers = vec![Reader::Program; words.len()];
    for position in 0..words.len() {
        let mut read_by_word = Vec::new();
        if let Some((programs, reader)) = programs_of(words, position) {
            read_by_word.extend(programs.iter().map(|at| (position + 1 + at, reader)));
        }
        read_by_word.extend(split_arguments(words, position));

        for (argument, reader) in read_by_word {
            // The interpreter that comes first also reads the arguments of the next one.
            if let Some(known @ Reader::Program) = readers.get_mut(argument) {
                *known = reader;
            }
        }
    }
    readers
}

/// If a word is the name of an interpreter: the positions of its programs among the words after it, and their reader.
fn programs_of(words: &[&str], position: usize) -> Option<(Vec<usize>, Reader)> {
    let arguments = &words[position + 1..];
    let name = program_name(words[position]);
    let is_command = is_command(words, position);

    if SHELLS.contains(&name) {
        let text = shell_operand(arguments).filter(|operand| operand.is_text)?;
        return Some((vec![text.position], shell_reader(words)));
    }

    if SHELL_STARTERS.contains(&name) {
        let is_option =
            |word: &&str| *word == "--command" || is_short_options(word) && word.ends_with('c');
        let option = arguments.iter().position(is_option)?;
        return Some((vec![option + 1], Reader::ShellWithoutVariables));
    }

    let all_arguments = 0..arguments.len();
    if JOINERS.contains(&name) && is_command {
        let reader = if starts_interpreter(arguments) {
            Reader::Unclear
        } else {
            Reader::ShellPart
        };
        // GNU parallel quotes the arguments after `:::` itself.
        let end = arguments.iter().position(|word| word.starts_with(":::"));
        let joined = 0..end.unwrap_or(arguments.len());
        return Some((joined.collect(), reader));
    }
    if name == "eval" && is_command {
        let reader = if starts_interpreter(arguments) {
            Reader::Unclear
        } else {
            Reader::Shell
        };
        return Some((all_arguments.collect(), reader));
    }
    if name == "trap" && is_command {
        let text = arguments.iter().position(|word| *word != "--")?;
        return Some((vec![text], Reader::Shell));
    }
    let compares_numbers = || name == "[[" && words.iter().any(|word| COMPARISONS.contains(word));
    if is_command && (name == "let" || compares_numbers()) {
        return Some((all_arguments.collect(), Reader::Unclear));
    }

    let language = language(name)?;
    // `awk`, `sed` and `jq` need no option before the program, so `grep awk FILE` looks the same.
    if language.has_program_operand(arguments) && !is_command {
        return None;
    }
    let programs = language.program_arguments(arguments);
    Some((programs, Reader::Code(language)))
}

/// If a word is a program such as `env -S`: the positions of the arguments that it splits as a shell does it.
fn split_arguments(words: &[&str], position: usize) -> Vec<(usize, Reader)> {
    let name = program_name(words[position]);
    if !["env", "su", "runuser", "script", "flock"].contains(&name) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (argument, word) in words.iter().enumerate().skip(position + 1) {
        if *word == "-S" {
            found.push((argument + 1, Reader::ShellPart));
        } else if SPLIT_OPTIONS.iter().any(|option| word.starts_with(option)) {
            found.push((argument, Reader::ShellPart));
        }
    }
    found
}

/// Says who reads the standard input of a command as a program, as in `echo 'cat x' | sh`.
pub(crate) fn reader_of_input(words: &[&str]) -> Option<Reader> {
    let commands: Vec<usize> = (0..words.len())
        .filter(|position| is_command(words, *position))
        .collect();
    if commands.iter().any(|at| starts_reader_of_input(words, *at)) {
        return Some(Reader::Unclear);
    }
    commands
        .into_iter()
        .find_map(|position| input_reader_at(words, position))
}

/// Says who reads the standard input of the program with this position, if it is the program of an interpreter.
fn input_reader_at(words: &[&str], position: usize) -> Option<Reader> {
    let name = program_name(words[position]);
    let arguments = &words[position + 1..];
    let operand_count = arguments
        .iter()
        .filter(|word| !word.starts_with('-'))
        .count();

    if SHELLS.contains(&name) {
        let reads_input = shell_operand(arguments).is_none_or(|operand| operand.reads_input);
        return reads_input.then(|| shell_reader(words));
    }
    if name == "ssh" {
        // The only operand is the name of the machine, so there is no command.
        return (operand_count == 1).then_some(Reader::ShellWithoutVariables);
    }
    language(name)
        .filter(|language| language.reads_program(arguments))
        .map(Reader::Code)
}

/// The reader for a shell in this command. Programs such as `sudo` do not pass the exported variables on.
fn shell_reader(words: &[&str]) -> Reader {
    let cleans = |word: &&str| ENVIRONMENT_CLEANERS.contains(&program_name(word));
    if words.iter().any(cleans) {
        Reader::ShellWithoutVariables
    } else {
        Reader::Shell
    }
}

/// Whether a shell is told to start another interpreter, as in `ssh HOST 'bash -s'`. That interpreter may read
/// the standard input.
fn starts_reader_of_input(words: &[&str], position: usize) -> bool {
    let name = program_name(words[position]);
    let shells = [&SHELLS[..], &SHELL_STARTERS, &JOINERS].concat();
    if !shells.contains(&name) {
        return false;
    }
    let separators = [' ', '\n', ';', '|', '&', '(', '\'', '"'];
    let inner_words: Vec<&str> = words[position + 1..]
        .iter()
        .flat_map(|text| text.split(separators))
        .collect();
    starts_interpreter(&inner_words)
}

/// Whether one of these arguments is the name of an interpreter.
fn starts_interpreter(arguments: &[&str]) -> bool {
    let shells = [&SHELLS[..], &SHELL_STARTERS, &JOINERS, &["eval", "trap"]].concat();
    arguments.iter().any(|argument| {
        let name = program_name(argument);
        shells.contains(&name) || language(name).is_some()
    })
}

/// Name of a program without its directory and its version: `/usr/bin/python3.11` is `python`.
fn program_name(word: &str) -> &str {
    let name = word.rsplit('/').next().unwrap_or(word);
    name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.' || c == '-')
}

fn language(name: &str) -> Option<&'static Language> {
    LANGUAGES
        .iter()
        .chain([&AWK, &SED])
        .find(|language| language.programs.contains(&name))
}

/// Whether a word has one or more short options, such as `-euc`.
fn is_short_options(word: &str) -> bool {
    word.len() > 1 && word.starts_with('-') && !word.starts_with("--")
}

/// Whether a word is the name of a program that is started. In `grep ssh FILE`, `ssh` is not.
fn is_command(words: &[&str], position: usize) -> bool {
    let words_before = &words[..position];
    let is_wrapper = |word: &&str| WRAPPERS.contains(&program_name(word));
    let may_precede_command = |word: &&str| KEYWORDS.contains(word) || is_assignment(word);
    words_before.iter().all(may_precede_command) || words_before.iter().any(is_wrapper)
}

/// Whether a word sets a variable for the command after it, as `LANG=C` does.
fn is_assignment(word: &str) -> bool {
    let Some((name, _)) = word.split_once('=') else {
        return false;
    };
    let is_part_of_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    !name.is_empty() && name.chars().all(is_part_of_name)
}

fn shell_operand(arguments: &[&str]) -> Option<ShellOperand> {
    let mut is_text = false;
    let mut reads_input = false;
    let mut position = 0;
    while let Some(word) = arguments.get(position) {
        let is_set_option = word.len() > 1 && word.starts_with('+');
        if ["--", "-"].contains(word) {
            position += 1;
            break;
        } else if ["--rcfile", "--init-file"].contains(word) {
            // The next argument is the value of this option.
            position += 2;
        } else if word.starts_with("--") {
            position += 1;
        } else if is_short_options(word) || is_set_option {
            is_text |= !is_set_option && word.contains('c');
            reads_input |= !is_set_option && word.contains('s');
            // Each `o` has a value, as in `-o pipefail` and `-euo pipefail`.
            let values = word.matches(['o', 'O']).count();
            position += 1 + values;
        } else {
            break;
        }
    }
    (position < arguments.len()).then_some(ShellOperand {
        position,
        is_text,
        reads_input: reads_input && !is_text,
    })
}
