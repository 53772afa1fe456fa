use std::collections::BTreeMap;

use clap::{Command, FromArgMatches};
use management::settings::Field;
use management::settings::yaml::Node;

use super::allowlist::AllowedTarget;
use super::args::Switches;
use super::*;

fn switches(words: &[&str]) -> Result<Switches, clap::Error> {
    let command = <Switches as clap::Args>::augment_args(Command::new("x").no_binary_name(true));
    let matches = command.try_get_matches_from(words)?;
    Switches::from_arg_matches(&matches)
}

#[test]
fn switches_are_turned_on_and_off_by_the_last_word() {
    let none = switches(&[]).unwrap();
    assert!(none.dogstatsd && none.signalfx && !none.lifecycle && !none.check_config);
    let off = switches(&["--no-statsd.parse-dogstatsd-tags", "--web.enable-lifecycle"]).unwrap();
    assert!(!off.dogstatsd && off.influxdb && off.lifecycle);
    let on = [
        "--no-statsd.parse-librato-tags",
        "--statsd.parse-librato-tags",
    ];
    assert!(switches(&on).unwrap().librato);
    let off = ["--web.enable-lifecycle", "--no-web.enable-lifecycle"];
    assert!(!switches(&off).unwrap().lifecycle);
    assert!(switches(&["--no-such"]).is_err());
}

#[test]
fn links_become_subcommands() {
    let table = [
        (
            &["/x/statsd_exporter", "-h"][..],
            &["/x/statsd_exporter", "statsd_exporter", "-h"][..],
        ),
        (&["jmx_exporter"], &["jmx_exporter", "jmx_exporter"]),
        (&["metrics-adapter", "check"], &["metrics-adapter", "check"]),
        (&[], &[]),
    ];
    for (argv, expected) in table {
        assert_eq!(unlinked(argv.iter().map(Into::into)), expected, "{argv:?}");
    }
}

#[test]
fn addresses_to_listen_on() {
    for good in [
        ":9102",
        "localhost:0",
        "127.0.0.1:1",
        "[::1]:9102",
        "[::]:0",
    ] {
        assert!(is_listen(good), "{good}");
    }
    for bad in ["", ":", "9102", "a:b", "::1:9102", ":65536", ":-1"] {
        assert!(!is_listen(bad), "{bad}");
    }
}

#[test]
fn targets_are_allowed_by_name_suffix_or_network() {
    let table = [
        ("a:1", "a:1", true),
        ("A:1", "a:1", true),
        ("a:1", "a:2", false),
        ("a:1", "b.a:1", false),
        ("*.a:1", "b.a:1", true),
        ("*.a:1", "a:1", false),
        ("*.a:1", ".a:1", false),
        ("*.1:1", "10.0.0.1:1", false),
        ("10.0.0.0/8:1", "10.255.0.1:1", true),
        ("10.0.0.0/8:1", "11.0.0.1:1", false),
        ("10.0.0.0/8:1", "::ffff:10.0.0.1:1", true),
        ("10.0.0.0/8:1", "ten.test:1", false),
        ("0.0.0.0/0:1", "8.8.8.8:1", true),
        ("0.0.0.0/0:1", "::1:1", false),
        ("::/0:1", "fe80::1:1", true),
        ("[fd00::]/8:1", "fd12::1:1", true),
        ("[fd00::]/8:1", "fe12::1:1", false),
        ("10.1.2.3/32:1", "10.1.2.3:1", true),
        ("10.1.2.3/32:1", "10.1.2.2:1", false),
        ("[::ffff:10.0.0.0]/104:1", "10.255.0.1:1", true),
        ("[::ffff:10.0.0.0]/104:1", "11.0.0.1:1", false),
        ("[::ffff:10.1.2.3]/128:1", "::ffff:10.1.2.3:1", true),
        ("[::ffff:10.1.2.3]/128:1", "10.1.2.2:1", false),
    ];
    for (allowed, target, expected) in table {
        let (host, port) = target.rsplit_once(':').unwrap();
        let target = (host, port.parse().unwrap());
        let found = AllowedTarget::parse(allowed)
            .unwrap()
            .allows(target.0, target.1);
        assert_eq!(found, expected, "{allowed} and {target:?}");
    }
    for bad in [
        "",
        "a",
        "a:0",
        ":1",
        "*:1",
        "*a:1",
        "*.:1",
        "a*:1",
        "*.*.a:1",
        "10.0.0.0/33:1",
    ] {
        assert_eq!(AllowedTarget::parse(bad), None, "{bad}");
    }
}

#[test]
fn sections_and_limits_are_no_flags_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("own.yml");
    let text = "listen: \":1\"\nlimits:\n  series-max: 5\ninputs: []\nweb: {}\ntargets: []\n";
    std::fs::write(&path, text).unwrap();
    let settings = read_settings(&path).unwrap();
    let names: Vec<&str> = settings.values.keys().map(String::as_str).collect();
    assert_eq!(names, ["listen", "series-max"]);
    assert_eq!(settings.values["series-max"].line, Some(3));
}

#[test]
fn the_jmx_flags_apply_to_an_input_without_a_rules_file() {
    let command = <Args as clap::Args>::augment_args(Command::new("x").no_binary_name(true));
    let matches = command.get_matches_from(["--naming=jmx_0.20", "--jvm-metrics"]);
    let args = Args::from_arg_matches(&matches).unwrap();
    let path = Path::new("adapter.yml");
    let input = Node::parse(path, "{}").unwrap();

    let env = BTreeMap::<String, String>::new();
    let (_, rules) = inputs::rules(&Field::top(path, &input), &args, &env).unwrap();
    assert_eq!(rules.naming, jmx_rules::config::Naming::V0);
    assert!(rules.jvm_metrics);
}

#[test]
fn secrets_come_from_the_file_a_variable_or_another_file() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("word"), "from a file\n").unwrap();
    let path = dir.path().join("own.yml");
    let env = BTreeMap::from([("WORD".to_owned(), "from a variable".to_owned())]);
    let table = [
        ("word: plain", Ok("plain")),
        ("word: ${WORD}", Ok("from a variable")),
        ("word-file: word", Ok("from a file")),
        ("word: ${NONE}", Err("environment variable that is set")),
        ("word: a\nword-file: word", Err("remove one of them")),
        ("word-file: none", Err("reading")),
    ];
    for (text, expected) in table {
        let root = Node::parse(&path, text).unwrap();
        let top = Field::top(&path, &root);
        let word = top.get("word").map(|word| word.text().unwrap());
        let file = top.get("word-file").map(|file| file.path().unwrap());
        let found = top.secret("word", word, file, &env);
        match (found, expected) {
            (Ok(Some(secret)), Ok(text)) => assert_eq!(secret.expose(), text),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
            (found, expected) => panic!("{text}: {found:?}, not {expected:?}"),
        }
    }
}

#[test]
fn a_fingerprint_is_of_texts_files_and_variables_but_not_of_lines() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("own.yml");
    std::fs::write(dir.path().join("map.yml"), "mappings: []").unwrap();
    std::fs::write(dir.path().join("word"), "one").unwrap();
    let text = "mapping: map.yml\npassword: ${WORD}\nheaders: {A: b}\ntls:\n  ca-file: word\n";
    let print = |text: &str, word: &str| {
        let env = BTreeMap::from([("WORD".to_owned(), word.to_owned())]);
        let root = Node::parse(&path, text).unwrap();
        Fingerprint::of_field(&Field::top(&path, &root), None, &env)
    };
    let first = print(text, "a");
    assert!(first == print(&format!("# more\n\n{text}"), "a"));
    assert!(first != print(text, "b"));
    assert!(first != print(&text.replace("A: b", "A: c"), "a"));
    assert!(first != print(&text.replace("A: b", "Ab: ''"), "a"));
    for (name, content) in [("map.yml", "mappings: [ ]"), ("word", "two")] {
        let before = print(text, "a");
        std::fs::write(dir.path().join(name), content).unwrap();
        assert!(before != print(text, "a"), "{name}");
    }
}
