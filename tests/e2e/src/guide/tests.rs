use super::*;
use crate::root;

#[test]
fn every_guide_has_a_test_that_follows_it() {
    let dir = std::fs::read_dir(root().join("compose")).expect("the directory of recipes");
    let mut guides = 0;
    for entry in dir {
        let path = entry.expect("an entry").path();
        if path.extension().is_none_or(|extension| extension != "yml") {
            continue;
        }
        let readme = path.with_extension("").join("README.md");
        let readme = std::fs::read_to_string(readme).expect("the README of a recipe");
        if steps(&readme).is_empty() {
            continue;
        }
        guides += 1;

        let recipe = path.file_stem().expect("a name").to_string_lossy();
        let module = format!("tests/e2e/tests/containers/{}.rs", recipe.replace('-', "_"));
        let tests = std::fs::read_to_string(root().join(&module)).expect(&module);
        let call = format!("guide::follow(\"{recipe}\")");
        assert!(tests.contains(&call), "{module} has no {call}");
    }
    assert!(guides > 0, "no recipe has a guide");
}

#[test]
fn steps_are_the_lines_of_shell_blocks() {
    let file = "\
# Title

```sh
first --option
```

An explanation:

```sh
second
# one line
# after a few seconds: {...}
```

```yaml
not: a command
```
";
    let first = Step {
        command: "first --option".to_owned(),
        ..Step::default()
    };
    let second = Step {
        command: "second".to_owned(),
        output: vec!["one line".to_owned(), "{...}".to_owned()],
        delayed: true,
    };
    assert_eq!(steps(file), [first, second]);
}

#[test]
fn dots_stand_for_any_text() {
    for (line, pattern, expected) in [
        ("all of it", "all of it", true),
        ("all of it", "all", false),
        ("all of it", "all...", true),
        ("all of it", "...it", true),
        ("all of it", "...of", false),
        ("{\"a\": 1, \"b\": 2, \"c\": 3}", "{...\"b\": 2...}", true),
        ("{\"a\": 1, \"b\": 3}", "{...\"b\": 2...}", false),
        ("a b c", "a ... b ... c", false),
    ] {
        assert_eq!(matches(line, pattern), expected, "{line}: {pattern}");
    }
    let patterns = ["a".to_owned(), "b".to_owned()];
    assert!(has_lines("a\n\nb\n", &patterns));
    assert!(!has_lines("b\na\n", &patterns));
}
