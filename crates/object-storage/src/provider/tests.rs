//! Tests which URL leads to a bucket, and which variables have no effect.

use std::path::Path;

use super::*;

fn config(endpoint: Option<&str>, force_path_style: Option<bool>) -> StoreConfig {
    StoreConfig {
        scheme: "s3".to_owned(),
        place: "logs".to_owned(),
        endpoint: endpoint.map(str::to_owned),
        force_path_style,
        ..StoreConfig::dir(Path::new(""))
    }
}

#[test]
fn the_bucket_is_named_once() {
    const AMAZON: &str = "https://s3.eu-west-1.amazonaws.com";
    const AMAZON_WITH_BUCKET: &str = "https://logs.s3.eu-west-1.amazonaws.com";
    const ALIBABA: &str = "https://oss-cn-beijing.aliyuncs.com";
    const ALIBABA_WITH_BUCKET: &str = "https://logs.oss-cn-beijing.aliyuncs.com";
    const OWN: &str = "http://logs.example.com:9000";
    for (endpoint, force_path_style, expected, is_virtual_hosted) in [
        (AMAZON, None, AMAZON, false),
        (AMAZON_WITH_BUCKET, None, AMAZON_WITH_BUCKET, true),
        (AMAZON_WITH_BUCKET, Some(false), AMAZON_WITH_BUCKET, true),
        (ALIBABA, None, ALIBABA, false),
        (ALIBABA, Some(false), ALIBABA_WITH_BUCKET, true),
        // The server has the name of the bucket by chance.
        (OWN, None, OWN, false),
        (OWN, Some(true), OWN, false),
    ] {
        let config = config(Some(endpoint), force_path_style);
        let address = s3_address(&config, None, false).unwrap();
        let expected = S3Address {
            endpoint: Some(expected.to_owned()),
            is_virtual_hosted,
        };
        assert_eq!(address, expected, "{endpoint} {force_path_style:?}");
    }
}

#[test]
fn amazon_needs_no_endpoint() {
    for (force_path_style, of_environment, is_virtual_hosted) in [
        (None, false, false),
        (None, true, true),
        (Some(true), true, false),
        (Some(false), false, true),
    ] {
        let address = s3_address(&config(None, force_path_style), None, of_environment).unwrap();
        let expected = S3Address {
            endpoint: None,
            is_virtual_hosted,
        };
        assert_eq!(address, expected, "{force_path_style:?} {of_environment}");
    }
}

#[test]
fn variables_that_change_nothing_are_named() {
    let variables = [
        "AWS_ACCESS_KEY_ID",
        "AWS_CONFIG_FILE",
        "AWS_PROFILE",
        "AWS_PROXY_URL",
        "AWS_REGION",
        "AWS_TIMEOUT",
        "AZURE_TIMEOUT",
    ];
    let environment = variables.map(|name| (name.to_owned(), "any".to_owned()));
    for (scheme, expected) in [
        ("s3", &["AWS_CONFIG_FILE", "AWS_PROFILE", "AWS_TIMEOUT"][..]),
        ("az", &["AZURE_TIMEOUT"]),
        ("gs", &[]),
        ("file", &[]),
    ] {
        let config = StoreConfig {
            scheme: scheme.to_owned(),
            environment: environment.clone().into(),
            ..config(None, None)
        };
        assert_eq!(variables_without_effect(&config), expected, "{scheme}");
    }
}

#[test]
fn the_suffix_of_a_connection_string_chooses_the_cloud_unless_an_endpoint_is_set() {
    const CHINA: &str = "EndpointSuffix=core.chinacloudapi.cn;AccountName=ours";
    const OWN: &str = "https://blobs.example.com";
    let endpoint = |configured, variables: &[(&str, &str)]| {
        let mut config = config(configured, None);
        for (name, value) in variables {
            config
                .environment
                .insert((*name).to_owned(), (*value).to_owned());
        }
        with_connection_string(&config).endpoint
    };

    let china = ("AZURE_STORAGE_CONNECTION_STRING", CHINA);
    assert_eq!(
        endpoint(None, &[china]).as_deref(),
        Some("https://ours.blob.core.chinacloudapi.cn")
    );
    assert_eq!(endpoint(Some(OWN), &[china]).as_deref(), Some(OWN));
    assert_eq!(
        endpoint(None, &[china, ("AZURE_STORAGE_ENDPOINT", OWN)]),
        None
    );

    let text = format!("{CHINA};BlobEndpoint={OWN}");
    let with_endpoint = ("AZURE_STORAGE_CONNECTION_STRING", text.as_str());
    assert_eq!(endpoint(None, &[with_endpoint]).as_deref(), Some(OWN));
}

/// The hosts are those that boto3 uses.
#[test]
fn a_region_chooses_the_domain() {
    for (region, force_path_style, expected) in [
        (
            "cn-north-1",
            None,
            Some("https://s3.cn-north-1.amazonaws.com.cn"),
        ),
        (
            "eusc-de-east-1",
            Some(false),
            Some("https://logs.s3.eusc-de-east-1.amazonaws.eu"),
        ),
        ("eu-west-1", None, None),
    ] {
        let mut config = config(None, force_path_style);
        config
            .environment
            .insert("AWS_REGION".to_owned(), region.to_owned());
        let address = s3_address(&config, None, false).unwrap();
        assert_eq!(address.endpoint.as_deref(), expected);
    }
}
