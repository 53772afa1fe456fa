use super::{Need, Pipeline, Run, Stage, matches};

#[test]
fn patterns_match_whole_texts() {
    for (pattern, text, expected) in [
        ("a", "a", true),
        ("a", "ab", false),
        ("*", "", true),
        ("*.png", "x.png", true),
        ("*.png", "x.png.txt", false),
        ("a*a", "a", false),
        ("a*b*c", "a-b-b-c", true),
        ("a*b*c", "a-c-b", false),
        ("*a*", "bab", true),
    ] {
        assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
    }
}

#[test]
fn the_version_of_a_stage_depends_on_its_command_and_on_where_its_results_go() {
    let stage = |name: &str, needs: &[&str], program: &str| Stage {
        name: name.into(),
        needs: needs
            .iter()
            .map(|stage| Need {
                stage: (*stage).into(),
                port: None,
            })
            .collect(),
        run: Some(Run {
            command: vec![program.to_owned()],
            ..Run::default()
        }),
        ..Stage::default()
    };
    let versions = |stages: &[Stage]| Pipeline::new("test", stages.to_vec()).stage_versions();
    let mut stages = vec![stage("a", &[], "cat"), stage("b", &["a"], "sort")];
    let first = versions(&stages);

    stages[1].run = Some(Run {
        command: vec!["uniq".to_owned()],
        ..Run::default()
    });
    stages[0].lease_ms += 1;
    let other_command = versions(&stages);
    assert_eq!(first[0], other_command[0]);
    assert_ne!(first[1], other_command[1]);

    stages.push(stage("c", &["b"], "wc"));
    let one_more = versions(&stages);
    assert_eq!(first[0], one_more[0]);
    assert_ne!(other_command[1], one_more[1]);
}
