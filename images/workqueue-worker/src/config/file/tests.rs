use std::path::Path;

use management::Environment;
use management::settings::yaml::Node;
use management::settings::{Field, ProcessEnvironment};
use queue::pipeline::{ExitMeaning, Kind, Order};

use super::Config;

fn read(text: &str) -> Result<Config, String> {
    let path = Path::new("p.yaml");
    let root = Node::parse(path, text).map_err(|error| error.to_string())?;
    Config::read(&Field::top(path, &root)).map_err(|error| error.to_string())
}

#[test]
fn only_stages_that_collect_files_have_an_order() {
    let config = read("stages: {a: {kind: join, order: bytes}, b: {kind: reduce}}").unwrap();
    let orders: Vec<Order> = config.pipeline.stages.iter().map(|it| it.order).collect();
    assert_eq!(orders, [Order::Bytes, Order::Natural]);

    let error = read("stages: {a: {kind: join, order: name}}").unwrap_err();
    assert!(
        error.contains("natural") && error.contains("bytes"),
        "{error}"
    );
    let error = read("stages: {a: {run: [x], order: bytes}}").unwrap_err();
    assert!(error.contains("order"), "{error}");
}

#[test]
fn stages_stand_in_the_order_in_which_files_flow() {
    let config = read(
        "pipeline: thumbs
stages:
  join: {kind: join, needs: [gif, frame], run: [cat, '{in}']}
  gif: {needs: kinds.video, run: [gif], exit_codes: {3: ok, 10-12: dead}}
  frame: {needs: [kinds.video], run: [frame], retry: {max: 3}, timeout: 2m}
  kinds: {kind: split, route: {video: 'name=*.mp4|*.avi', rest: 'name=*'}}
",
    )
    .unwrap();
    let stages = &config.pipeline.stages;
    let names: Vec<_> = stages.iter().map(|stage| stage.name.as_str()).collect();
    assert_eq!(names, ["kinds", "gif", "frame", "join"]);
    assert!(matches!(&stages[0].kind, Kind::Split(ports) if ports.len() == 2));
    let gif = stages[1].run.as_ref().unwrap();
    assert_eq!(gif.exit_codes[&11], ExitMeaning::Dead);
    let join = config.pipeline.position(&"join".into()).unwrap();
    assert_eq!(
        config.pipeline.gathers_after(),
        [vec![join], vec![join], vec![join], vec![]]
    );
}

#[test]
fn values_are_read_as_people_write_them() {
    let stage = |keys: &str| {
        let config = read(&format!("stages: {{a: {{run: [x], {keys}}}}}")).unwrap();
        config.pipeline.stages[0].clone()
    };
    for unlimited in [
        "timeout: 0s",
        "timeout: 0",
        "timeout: none",
        "timeout: null",
    ] {
        assert_eq!(
            stage(unlimited).run.unwrap().timeout_ms,
            None,
            "{unlimited}"
        );
    }
    for minutes in ["timeout: 5 min", "timeout: 00:05:00", "timeout: PT5M"] {
        let run = stage(minutes).run.unwrap();
        assert_eq!(run.timeout_ms, Some(300_000), "{minutes}");
    }
    assert_eq!(stage("cpu: 500m").needs_of_machine.cpu, 500);
    assert_eq!(stage("cpu: 0.5").needs_of_machine.cpu, 500);
    assert_eq!(stage("rate: 30/m").rate, Some(0.5));
    assert_eq!(stage("retry: {max: 1e+03}").retry.max, 1000);

    let home = ProcessEnvironment.get("HOME").unwrap();
    let published = |path: &str| {
        stage(&format!("publish: {path}"))
            .run
            .unwrap()
            .publish
            .unwrap()
    };
    assert_eq!(published("~/results"), format!("{home}/results"));
    assert_eq!(published("./~/results"), "./~/results");
}

#[test]
fn configuration_errors_name_their_location() {
    for (text, expected) in [
        ("stages: {}", "from 1 to 1000 stages"),
        ("stages: {a: {}}", "no `run`"),
        ("stages:\n  a: {run: [x], needs: [b]}", "p.yaml:2"),
        (
            "stages:\n  a: {run: [x], needs: [b]}\n  b: {run: [x], needs: [a]}",
            "cycle: a, b",
        ),
        (
            "stages:\n  a: {kind: filter, when: 'size=1'}",
            "a condition such as",
        ),
        ("stages:\n  a: {run: [x], tiemout: 3s}", "timeout"),
        (
            "stages:\n  a: {kind: shard, n: 2}\n  b: {run: [x], needs: [a.2]}",
            "one of its ports 0, 1",
        ),
        ("stages:\n  a: {run: [cp, {in}, x]}", "write \"{in}\""),
        (
            "stages:\n  a: {run: [sh, -c, echo: a]}",
            "write \"echo: a\"",
        ),
        (
            "stages:\n  a: {run: 'cp {in} {out}'}",
            "a list: [cp, \"{in}\", \"{out}\"]",
        ),
        ("stages:\n  a: {run: sort a | uniq}", "[sh, -c, \"…\"]"),
        (
            "stages:\n  a: {run: [split, –number=4]}",
            "column 20 has a typographic dash",
        ),
        (
            "stages:\n  a: {run: [x], timeout: 90}",
            "such as 90s or 90m",
        ),
        (
            "stages:\n  a: {run: [x], Timeout: 9s}",
            "did you mean timeout?",
        ),
        (
            "stages:\n  a: {run: [x], exit-codes: {3: ok}}",
            "did you mean exit_codes?",
        ),
        (
            "stages:\n  a: {run: [x], publish: 'ftp://b/c'}",
            "a directory, or s3://",
        ),
        (
            "stages:\n  a: {run: [x], exit_codes: {300: ok}}",
            "an exit code from 0 to 255",
        ),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(expected), "{text}\n{error}");
    }
}
