use std::path::Path;
use std::time::Duration;

use gathering::policy::Quorum;

use super::{Target, read};

fn route(text: &str) -> Result<super::Route, String> {
    let text = format!("routes:\n- {{path: /search, merge: concat, {text}}}");
    read(Path::new("r.yml"), &text)
        .map(|mut it| it.routes.remove(0))
        .map_err(|error| error.to_string())
}

#[test]
fn placeholders_tell_each_leaf_its_shard() {
    let leaf = "shards: 4, leaf: {url: 'http://leaf-{shard}:8000/search?part={shard}&of={shards}'}";
    let route = route(leaf).unwrap();
    let targets = route.leaf.targets;
    let expected = Target {
        tls: false,
        authority: "leaf-3:8000".to_owned(),
        path: "/search".to_owned(),
        query: "part=3&of=4".to_owned(),
        reserved: vec!["part".to_owned(), "of".to_owned()],
    };
    assert_eq!((targets.len(), &targets[3]), (4, &vec![expected]));
    assert_eq!(
        (route.timeout, route.policy.needs),
        (Duration::from_secs(1), Quorum::All)
    );
}

#[test]
fn replicas_are_counted_listed_or_found_by_name() {
    for (leaf, authorities) in [
        (
            "{url: 'http://a-{replica}', replicas: 2}",
            &["a-0:80", "a-1:80"][..],
        ),
        (
            "{replica-urls: ['https://a', 'http://b:1/x']}",
            &["b:1", "a:443"],
        ),
        ("{url: 'http://_http._tcp.leaf'}", &["_http._tcp.leaf"]),
        ("{url: 'http://[::1]'}", &["[::1]:80"]),
        ("{url: 'http://a:+81'}", &["a:81"]),
    ] {
        let route = route(&format!("leaf: {leaf}")).unwrap();
        let targets = &route.leaf.targets[0];
        let found: Vec<_> = targets
            .iter()
            .map(|target| target.authority.as_str())
            .collect();
        assert_eq!(found, authorities, "{leaf}");
    }
}

#[test]
fn the_key_says_whether_urls_are_shards_or_replicas() {
    for (leaf, expected) in [
        (
            "leaf: {shard-urls: [http://a, [http://b, http://c]]}",
            "a:80; b:80 c:80",
        ),
        (
            "shards: 2, leaf: {shard-urls: [http://a, http://b]}",
            "a:80; b:80",
        ),
        ("leaf: {replica-urls: [http://a, http://b]}", "a:80 b:80"),
        (
            "shards: 2, leaf: {replica-urls: [http://a, http://b]}",
            "a:80 b:80; a:80 b:80",
        ),
    ] {
        let route = route(leaf).unwrap();
        let hosts = |replicas: &Vec<Target>| {
            replicas
                .iter()
                .map(Target::host)
                .collect::<Vec<_>>()
                .join(" ")
        };
        let shards: Vec<String> = route.leaf.targets.iter().map(hosts).collect();
        assert_eq!(shards.join("; "), expected, "{leaf}");
        assert_eq!(route.shards, shards.len(), "{leaf}");
    }

    for shards in ["", "shards: 2, ", "shards: 3, "] {
        for urls in [
            "[http://a]",
            "[http://a, http://b]",
            "[[http://a], [http://b]]",
        ] {
            let error = route(&format!("{shards}leaf: {{url: {urls}}}")).unwrap_err();
            for part in ["r.yml:2", "`shard-urls`", "`replica-urls`"] {
                assert!(error.contains(part), "{error}");
            }
        }
    }
}

#[test]
fn errors_name_the_line_and_the_expected_value() {
    for (text, expected) in [
        ("leaf: {url: 'ftp://a'}", "a URL such as"),
        (
            "leaf: {url: 'http://a{chard}'}",
            "{shard}, {shards} or {replica}",
        ),
        (
            "leaf: {url: 'http://a', replica-urls: ['http://b']}",
            "`replica-urls` beside `url`",
        ),
        (
            "shards: 3, leaf: {shard-urls: ['http://a', 'http://b']}",
            "`shards` of the route is 3",
        ),
        ("leaf: {url: 'http://a'}, shard: 3", "shard"),
        (
            "leaf: {file: a.yml, replicas: 2}",
            "`file` without `replicas`",
        ),
        ("leaf: {url: 'http://a'}, policy: most", "best-effort"),
        (
            "leaf: {url: 'http://a'}, policy: {min: 3}",
            "a number from 0 to 1",
        ),
        (
            "shards: 2, leaf: {url: 'http://a'}, required: [2]",
            "from 0 to 1",
        ),
        (
            "leaf: {url: 'http://a'}, hedge: {budget: 5%}",
            "a number from 0 to 1",
        ),
    ] {
        let error = route(text).unwrap_err();
        assert!(
            error.contains("r.yml:2") && error.contains(expected),
            "{text}\n{error}"
        );
    }
}
