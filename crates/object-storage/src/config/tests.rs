//! Tests which stores a configuration file can describe.

use std::path::Path;

use settings::yaml::Node;

use super::*;
use crate::{Retention, RetentionMode};

fn read(text: &str) -> Result<StoreConfig, String> {
    let path = Path::new("store.yml");
    let node = Node::parse(path, text).unwrap();
    let environment: &[(&str, &str)] = &[("AWS_REGION", "eu-1"), ("HOME", "/srv/ann")];
    let config = StoreConfig::read(&Field::top(path, &node), &environment);
    config.map_err(|error| error.to_string())
}

#[test]
fn a_url_is_split_into_bucket_and_prefix() {
    for (url, place, prefix, root) in [
        ("s3://bucket", "bucket", "", ""),
        ("s3://bucket/logs/{pod}/a", "bucket", "logs/{pod}/a", "logs"),
        ("gs://bucket/{pod}", "bucket", "{pod}", ""),
        ("az://container/logs/", "container", "logs", "logs"),
        ("file:///srv/logs", "/srv/logs", "", ""),
        ("file://~/logs", "/srv/ann/logs", "", ""),
        ("file:///srv/logs/a-{pod}/b", "/srv/logs", "a-{pod}/b", ""),
    ] {
        let config = read(&format!("url: \"{url}\"")).unwrap();
        let found = (config.place.as_str(), config.prefix.as_str(), config.root());
        assert_eq!(found, (place, prefix, root), "{url}");
    }
    for url in ["bucket", "s3://", "http://bucket", "file://relative"] {
        let error = read(&format!("url: \"{url}\"")).unwrap_err();
        assert!(error.contains("expected s3://BUCKET/PREFIX"), "{error}");
    }
}

#[test]
fn a_path_of_the_environment_may_begin_with_the_home_directory() {
    let environment: &[(&str, &str)] = &[
        ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"),
        ("HOME", "/srv/ann"),
    ];
    let read = variables(&environment);
    assert_eq!(
        read["AWS_SHARED_CREDENTIALS_FILE"],
        "/srv/ann/.aws/credentials"
    );
}

#[test]
fn all_keys_are_read() {
    let config = read(
        "url: s3://bucket\n\
         endpoint: http://127.0.0.1:8333/\n\
         force-path-style: false\n\
         timeout: 5s\n\
         storage-class: STANDARD_IA\n\
         tags: {team: web}\n\
         metadata: {cluster: eu-1}\n\
         retention: {mode: compliance, period: 90d}\n",
    )
    .unwrap();
    assert_eq!(config.endpoint.as_deref(), Some("http://127.0.0.1:8333"));
    assert_eq!(config.force_path_style, Some(false));
    assert_eq!(config.timeout, Duration::from_secs(5));
    assert_eq!(config.environment.len(), 1, "only variables of stores");
    let expected = ObjectSettings {
        storage_class: Some("STANDARD_IA".to_owned()),
        tags: [("team".to_owned(), "web".to_owned())].into(),
        metadata: [("cluster".to_owned(), "eu-1".to_owned())].into(),
        retention: Some(Retention {
            mode: RetentionMode::Compliance,
            period: Duration::from_hours(90 * 24),
        }),
    };
    assert_eq!(config.objects, expected);
}

#[test]
fn a_wrong_setting_is_reported_with_advice() {
    for (store, setting, advice) in [
        ("s3://b", "storage-class: GLACIER", "lifecycle rule"),
        ("az://b", "storage-class: archive", "lifecycle rule"),
        ("file:///b", "storage-class: COOL", "remove this key"),
        ("gs://b", "tags: {a: b}", "use `metadata`"),
        (
            "gs://b",
            "retention: {mode: governance, period: 1d}",
            "retention policy",
        ),
        (
            "s3://b",
            "retention: {mode: forever, period: 1d}",
            "governance or compliance",
        ),
        ("s3://b", "metadata: {\"a b\": c}", "letters, digits"),
        ("s3://b", "metadata: {a: \"ü\"}", "ASCII"),
        (
            "s3://b",
            "endpoint: 127.0.0.1:8333",
            "http://127.0.0.1:8333",
        ),
        ("s3://b", "timeout: 0s", "above zero"),
        ("s3://b", "storage_class: COOL", "storage-class"),
    ] {
        let error = read(&format!("url: {store}\n{setting}\n")).unwrap_err();
        assert!(error.contains(advice), "{setting}: {error}");
    }
}

#[test]
fn a_bad_endpoint_is_an_error_unless_it_is_empty_or_unused() {
    let read = |text: &str, name: &str, value: &str| {
        let path = Path::new("store.yml");
        let node = Node::parse(path, text).unwrap();
        let environment: &[(&str, &str)] = &[(name, value)];
        StoreConfig::read(&Field::top(path, &node), &environment)
    };
    for (store, name) in [
        ("url: s3://b", "AWS_ENDPOINT_URL"),
        ("url: s3://b", "AWS_ENDPOINT_URL_S3"),
        ("url: s3://b", "AWS_REGION"),
        ("url: gs://b", "GOOGLE_BASE_URL"),
        ("url: az://b", "AZURE_STORAGE_ENDPOINT"),
    ] {
        assert!(read(store, name, "").unwrap().environment.is_empty());
        for value in [
            "localhost:9000",
            "http://",
            "http://a b",
            "http://localhost:99999",
        ] {
            let error = read(store, name, value).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
            assert!(read(&format!("{store}\nendpoint: '{value}'"), name, "").is_err());
            assert!(
                read(
                    &format!("{store}\nendpoint: http://127.0.0.1:1"),
                    name,
                    value
                )
                .is_ok()
            );
        }
    }
}
