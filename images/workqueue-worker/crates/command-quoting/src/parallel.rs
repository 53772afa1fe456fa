//! Understands commands that are written as GNU parallel takes them.

/// Placeholders of GNU parallel, and those that mean the same here.
const PLACEHOLDERS: [(&str, &str); 5] = [
    ("{}", "{in}"),
    ("{.}", "{out.}"),
    ("{/}", "{name}"),
    ("{//}", "{in_dir}"),
    ("{/.}", "{name.}"),
];
/// Programs that have a placeholder `{}` of their own.
const OWNERS: [&str; 4] = ["find", "xargs", "parallel", "fd"];

/// Gives a command that is one text, such as `'cp {in} {out}'`, to a shell. The name of a program may have
/// spaces too, so `is_file` must say whether a file with this name exists.
pub fn with_shell(command: Vec<String>, is_file: impl Fn(&str) -> bool) -> Vec<String> {
    match command.as_slice() {
        [text] if text.trim().contains(char::is_whitespace) && !is_file(text) => {
            vec!["sh".to_owned(), "-c".to_owned(), text.clone()]
        }
        _ => command,
    }
}

/// A placeholder of GNU parallel in a command that has none of ours, and the one to use instead.
pub fn missing_placeholder(command: &[String]) -> Option<(&'static str, &'static str)> {
    let has = |text: &str| command.iter().any(|word| word.contains(text));
    let has_ours = ["{in", "{out", "{name", "WQ_"].into_iter().any(has);
    if has_ours || OWNERS.into_iter().any(has) {
        return None;
    }
    PLACEHOLDERS.into_iter().find(|(theirs, _)| has(theirs))
}

#[cfg(test)]
mod tests {
    use super::missing_placeholder;

    fn with_shell(command: Vec<String>) -> Vec<String> {
        super::with_shell(command, |_| false)
    }

    fn words(words: &[&str]) -> Vec<String> {
        words.iter().map(|word| (*word).to_owned()).collect()
    }

    #[test]
    fn only_a_command_that_is_one_text_runs_in_a_shell() {
        let text = "cp {in} {out}";
        assert_eq!(with_shell(words(&[text])), words(&["sh", "-c", text]));
        for command in [
            &["true"][..],
            &["cp", "{in}", "{out}"],
            &["./a program", "{in}"],
        ] {
            assert_eq!(with_shell(words(command)), words(command));
        }
    }

    #[test]
    fn placeholders_of_parallel_are_recognised() {
        for (command, expected) in [
            (&["cp", "{}", "x"][..], Some("{in}")),
            (&["sh", "-c", "convert {} {.}.png"], Some("{in}")),
            (&["echo", "{/}"], Some("{name}")),
            (&["jq", "-n", "{}", "{in}"], None),
            (&["find", ".", "-exec", "true", "{}", ";"], None),
            (&["true"], None),
        ] {
            let found = missing_placeholder(&words(command));
            assert_eq!(found.map(|(_, ours)| ours), expected, "{command:?}");
        }
    }
}
