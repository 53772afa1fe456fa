//! Builds the client of each kind of store from the configuration and the environment.
//!
//! The environment gives credentials and options. It often belongs to the application, whose variables
//! also name the application's own bucket. So the bucket is always the configured one, and so are the
//! endpoint and the account where the configuration names them.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::{ClientConfigKey, ClientOptions, HeaderValue, ObjectStore, RetryConfig};
use reqwest::{NoProxy, Proxy, Url};

use crate::StoreConfig;
use crate::client::{Client, S3Headers};
use crate::credentials_file::CredentialsFile;
use crate::service::{Credentials, Service};
use crate::upload::Uploader;

/// Account and key of every Azure emulator, as its documentation gives them.
const EMULATOR_ACCOUNT: &str = "devstoreaccount1";
const EMULATOR_KEY: &str =
    "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";

/// The `EndpointSuffix` of Azure's public cloud, which the library uses by default.
const AZURE_PUBLIC_SUFFIX: &str = "core.windows.net";

/// Names of directory buckets, which S3 Express One Zone has, end like this.
const EXPRESS_SUFFIX: &str = "--x-s3";

/// The domains of Amazon's regions outside `amazonaws.com`, by the beginning of their names.
const PARTITIONS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// Longest time without a response of Amazon's metadata service. Its responses do not reach containers unless their
/// hop limit is raised. The services of other clouds may need longer, because they fetch a token first.
const AMAZON_METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// Ends of the host names of Amazon's servers.
const AMAZON_DOMAINS: [&str; 3] = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu"];

/// Options of the HTTP client that are used. Others have no effect, as requests are not sent by the
/// library's own client.
const CLIENT_OPTIONS: [ClientConfigKey; 4] = [
    ClientConfigKey::AllowHttp,
    ClientConfigKey::DefaultContentType,
    ClientConfigKey::ProxyExcludes,
    ClientConfigKey::ProxyUrl,
];

/// Common variables that other programs read, and this one does not.
const UNKNOWN_VARIABLES: [&str; 4] = [
    "AWS_CA_BUNDLE",
    "AWS_CONFIG_FILE",
    "AWS_USE_DUALSTACK_ENDPOINT",
    "AWS_USE_FIPS_ENDPOINT",
];

/// Where an S3 bucket is.
#[derive(Debug, Eq, PartialEq)]
struct S3Address {
    /// `None` for the server of Amazon's region.
    endpoint: Option<String>,
    /// Whether the host of the endpoint names the bucket. Otherwise the path of each URL does.
    is_virtual_hosted: bool,
}

/// Opens the configured store. No request is sent yet.
pub(crate) fn open(config: &StoreConfig, service: Service) -> Result<Arc<dyn ObjectStore>> {
    if config.scheme == "file" {
        return dir(config);
    }
    config.check_endpoints()?;
    let settings = config.objects.clone();
    let config = config.clone();
    let connect = move || match config.scheme.as_str() {
        "gs" => google(&config, service.clone()),
        "az" => azure(&with_connection_string(&config), service.clone()),
        _ => s3(&config, service.clone()),
    };
    Ok(Arc::new(Uploader::new(settings, connect)?))
}

/// How to get credentials for a kind of store.
pub(crate) fn credentials(config: &StoreConfig) -> Credentials {
    let advice = match config.scheme.as_str() {
        "gs" => {
            "check the metadata server and Workload Identity, or set GOOGLE_SERVICE_ACCOUNT to the path of a service account's key"
        }
        "az" => "set AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
        _ => "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE",
    };
    let is_turned_off = config.environment.get("AWS_EC2_METADATA_DISABLED");
    Credentials {
        advice,
        may_query_cloud: !is_turned_off.is_some_and(|value| is_true(value)),
        metadata_timeout: match config.scheme.as_str() {
            "s3" => config.timeout.min(AMAZON_METADATA_TIMEOUT),
            _ => config.timeout,
        },
        container_url: config
            .environment
            .get("AWS_CONTAINER_CREDENTIALS_FULL_URI")
            .and_then(|url| url.parse().ok()),
        container_token: container_token(config),
    }
}

/// The token for Amazon's container credentials endpoint, unless it comes from a file, which takes precedence.
fn container_token(config: &StoreConfig) -> Option<HeaderValue> {
    if config
        .environment
        .contains_key("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    {
        return None;
    }
    let token = config
        .environment
        .get("AWS_CONTAINER_AUTHORIZATION_TOKEN")?;
    let mut token = HeaderValue::from_str(token).ok()?;
    token.set_sensitive(true);
    Some(token)
}

/// The host of one of Amazon's services, if the region is outside the only domain that the library knows.
fn partition_host(config: &StoreConfig, service: &str) -> Option<String> {
    let region = config.region()?;
    let (_, domain) = PARTITIONS
        .iter()
        .find(|(prefix, _)| region.starts_with(prefix))?;
    Some(format!("{service}.{region}.{domain}"))
}

/// The HTTP proxy that the environment sets for this kind of store. Others have no effect, because they
/// are meant for the application.
pub(crate) fn proxy(config: &StoreConfig) -> Result<Option<Proxy>> {
    if config.scheme == "file" {
        return Ok(None);
    }
    let prefix = config.variable_prefix();
    let variable = |name: &str| config.environment.get(&format!("{prefix}_{name}"));
    let Some(url) = variable("PROXY_URL") else {
        return Ok(None);
    };
    // The library's error is left out, because it may repeat a URL that has a password.
    let proxy = Proxy::all(url).ok().with_context(|| {
        format!("{prefix}_PROXY_URL is not a URL; expected one like http://proxy:3128")
    })?;
    let excluded = variable("PROXY_EXCLUDES").and_then(|hosts| NoProxy::from_string(hosts));
    Ok(Some(proxy.no_proxy(excluded)))
}

/// Variables of the environment that look as if they changed how the store is reached, and do not.
pub(crate) fn variables_without_effect(config: &StoreConfig) -> Vec<&str> {
    let has_effect = |key: &ClientConfigKey| CLIENT_OPTIONS.contains(key);
    let has_file = config
        .environment
        .contains_key("AWS_SHARED_CREDENTIALS_FILE");
    let is_without_effect = |name: &str| {
        let key = name.to_ascii_lowercase();
        match config.scheme.as_str() {
            "s3" => match key.parse() {
                Ok(AmazonS3ConfigKey::Client(key)) => !has_effect(&key),
                Ok(_) => false,
                Err(_) if name == "AWS_PROFILE" => !has_file,
                Err(_) => UNKNOWN_VARIABLES.contains(&name),
            },
            "gs" => matches!(key.parse(), Ok(GoogleConfigKey::Client(key)) if !has_effect(&key)),
            "az" => matches!(key.parse(), Ok(AzureConfigKey::Client(key)) if !has_effect(&key)),
            _ => false,
        }
    };
    config
        .environment
        .keys()
        .map(String::as_str)
        .filter(|name| is_without_effect(name))
        .collect()
}

/// Each request is sent once. If the library repeated it, a response that was lost would look like
/// an object of another program.
fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        retry_timeout: Duration::ZERO,
        ..RetryConfig::default()
    }
}

/// The options that the environment sets for a kind of store.
fn options<K: FromStr>(config: &StoreConfig) -> impl Iterator<Item = (K, String)> {
    config.environment.iter().filter_map(|(name, value)| {
        let key = name.to_ascii_lowercase().parse().ok()?;
        Some((key, value.clone()))
    })
}

fn dir(config: &StoreConfig) -> Result<Arc<dyn ObjectStore>> {
    std::fs::create_dir_all(&config.place)
        .context("cannot create the directory in which the objects are stored")?;
    let dir = LocalFileSystem::new_with_prefix(&config.place)?;
    Ok(Arc::new(dir.with_fsync(true).with_automatic_cleanup(true)))
}

fn s3(config: &StoreConfig, service: Service) -> Result<Client> {
    let bucket = &config.place;
    let mut builder = AmazonS3Builder::new();
    if let Some(host) = partition_host(config, "sts") {
        builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, format!("https://{host}"));
    }
    if container_token(config).is_some() {
        // The library uses the endpoint only with a token file. `Service` replaces the empty token of this one.
        builder = builder.with_config(
            AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
            "/dev/null",
        );
    }

    let mut client_options = ClientOptions::new();
    let mut general_endpoint = None;
    let mut s3_endpoint = None;
    let mut virtual_hosted = false;
    let mut is_express = false;
    let mut has_checksum = false;
    for (key, value) in options::<AmazonS3ConfigKey>(config) {
        match key {
            AmazonS3ConfigKey::Bucket => {}
            // The library refuses every other bucket with this option.
            AmazonS3ConfigKey::S3Express if !bucket.ends_with(EXPRESS_SUFFIX) => {}
            AmazonS3ConfigKey::S3Express => {
                is_express = is_true(&value);
                builder = builder.with_config(key, value);
            }
            AmazonS3ConfigKey::Checksum => {
                has_checksum = true;
                builder = builder.with_config(key, value);
            }
            AmazonS3ConfigKey::Endpoint => general_endpoint = Some(value),
            AmazonS3ConfigKey::S3Endpoint => s3_endpoint = Some(value),
            AmazonS3ConfigKey::VirtualHostedStyleRequest => virtual_hosted = is_true(&value),
            AmazonS3ConfigKey::Client(key) if CLIENT_OPTIONS.contains(&key) => {
                client_options = client_options.with_config(key, value);
            }
            AmazonS3ConfigKey::Client(_) => {}
            _ => builder = builder.with_config(key, value),
        }
    }

    if let Some(file) = credentials_file(config) {
        builder = builder.with_credentials(Arc::new(file));
    }

    let of_environment = s3_endpoint.or(general_endpoint);
    let address = s3_address(config, of_environment, virtual_hosted)?;
    if let Some(endpoint) = address.endpoint {
        builder = builder.with_endpoint(endpoint);
    }
    let builder = builder
        .with_bucket_name(bucket)
        .with_virtual_hosted_style_request(address.is_virtual_hosted)
        // Some stores cannot delete several objects with one request, so a single object is deleted in the plain way.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries())
        .with_http_connector(service);
    let store = builder
        .clone()
        .with_client_options(client_options.clone())
        .build()?;
    // Directory buckets have neither `Content-MD5` nor Object Lock.
    let s3 = (!is_express).then(|| S3Headers {
        // All clients share the credentials that a cloud gives.
        builder: builder.with_credentials(Arc::clone(store.credentials())),
        options: client_options,
        has_checksum,
    });
    Ok(Client::new(store, s3))
}

/// The file with credentials that the environment names, unless the environment has credentials itself.
fn credentials_file(config: &StoreConfig) -> Option<CredentialsFile> {
    let variable = |name: &str| config.environment.get(name);
    let has_others = ["AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE"];
    if has_others.iter().any(|name| variable(name).is_some()) {
        return None;
    }
    let profile = variable("AWS_PROFILE").map_or("default", String::as_str);
    Some(CredentialsFile {
        path: variable("AWS_SHARED_CREDENTIALS_FILE")?.into(),
        profile: profile.to_owned(),
    })
}

/// Where the bucket is. `of_environment` is the endpoint that the environment names, and
/// `virtual_hosted` whether the environment selects URLs with the bucket in the host.
fn s3_address(
    config: &StoreConfig,
    of_environment: Option<String>,
    virtual_hosted: bool,
) -> Result<S3Address> {
    let is_configured = config.endpoint.is_some();
    let Some(endpoint) = config.endpoint.clone().or(of_environment) else {
        let is_virtual_hosted = !config.force_path_style.unwrap_or(!virtual_hosted);
        let endpoint = partition_host(config, "s3").map(|host| match is_virtual_hosted {
            true => format!("https://{}.{host}", config.place),
            false => format!("https://{host}"),
        });
        return Ok(S3Address {
            endpoint,
            is_virtual_hosted,
        });
    };

    let bucket = &config.place;
    let host = host(&endpoint).unwrap_or_default();
    let names_bucket = is_below(&host, bucket);
    if let Some(force_path_style) = config.force_path_style {
        let endpoint = match force_path_style || names_bucket {
            true => endpoint,
            false => endpoint.replacen("://", &format!("://{bucket}."), 1),
        };
        return Ok(S3Address {
            endpoint: Some(endpoint),
            is_virtual_hosted: !force_path_style,
        });
    }

    // Without the bucket in the path, only the host would identify the bucket.
    if virtual_hosted && !is_configured {
        ensure!(
            names_bucket,
            "the endpoint {endpoint} of the environment is for another bucket than {bucket}: set \
             `endpoint` beside `url` in the configuration"
        );
    }
    // The name of another server may begin like the bucket by chance.
    let is_amazon = AMAZON_DOMAINS.iter().any(|domain| host.ends_with(domain));
    Ok(S3Address {
        endpoint: Some(endpoint),
        is_virtual_hosted: names_bucket && (virtual_hosted || is_amazon),
    })
}

fn google(config: &StoreConfig, service: Service) -> Result<Client> {
    let mut builder = GoogleCloudStorageBuilder::new();
    for (key, value) in options::<GoogleConfigKey>(config) {
        if !matches!(key, GoogleConfigKey::Bucket) {
            builder = builder.with_config(key, value);
        }
    }
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    let store = builder
        .with_bucket_name(&config.place)
        .with_retry(no_retries())
        .with_http_connector(service)
        .build()?;
    Ok(Client::new(store, None))
}

/// Adds the settings of an Azure connection string, unless the configuration or another variable overrides them.
fn with_connection_string(config: &StoreConfig) -> StoreConfig {
    let mut config = config.clone();
    let text = config
        .environment
        .get("AZURE_STORAGE_CONNECTION_STRING")
        .cloned()
        .unwrap_or_default();
    let mut protocol = "https";
    let mut suffix = None;
    for part in text.split(';') {
        let (name, value) = part.split_once('=').unwrap_or_default();
        let mut set_default = |variable: &str| {
            let variable = config.environment.entry(variable.to_owned());
            variable.or_insert_with(|| value.to_owned());
        };
        match name {
            "AccountName" => set_default("AZURE_STORAGE_ACCOUNT_NAME"),
            "AccountKey" => set_default("AZURE_STORAGE_ACCOUNT_KEY"),
            "SharedAccessSignature" => set_default("AZURE_STORAGE_SAS_KEY"),
            "BlobEndpoint" if config.endpoint.is_none() => {
                config.endpoint = Some(value.trim_end_matches('/').to_owned());
            }
            "DefaultEndpointsProtocol" => protocol = value,
            "EndpointSuffix" => suffix = Some(value),
            _ => {}
        }
    }

    // Azure China and Azure Government have their own domains.
    let has_endpoint = config.endpoint.is_some()
        || options(&config).any(|(key, _)| matches!(key, AzureConfigKey::Endpoint));
    if let Some(suffix) = suffix.filter(|suffix| !["", AZURE_PUBLIC_SUFFIX].contains(suffix))
        && let Some(account) = config.environment.get("AZURE_STORAGE_ACCOUNT_NAME")
        && !has_endpoint
    {
        config.endpoint = Some(format!("{protocol}://{account}.blob.{suffix}"));
    }
    config
}

fn azure(config: &StoreConfig, service: Service) -> Result<Client> {
    let mut builder = MicrosoftAzureBuilder::new();
    let mut account = None;
    let mut has_key = false;
    let mut emulator = false;
    for (key, value) in options::<AzureConfigKey>(config) {
        match key {
            AzureConfigKey::ContainerName => continue,
            AzureConfigKey::AccountName => account = Some(value.clone()),
            AzureConfigKey::AccessKey => has_key = true,
            // The library would connect to the emulator on this machine, whatever the endpoint is.
            AzureConfigKey::UseEmulator if config.endpoint.is_some() => {
                emulator = is_true(&value);
                continue;
            }
            _ => {}
        }
        builder = builder.with_config(key, value);
    }

    if let Some(endpoint) = &config.endpoint {
        let mut endpoint = endpoint.clone();
        let mut named = account_of(&endpoint);
        if emulator {
            if named.is_none() {
                let account = account.as_deref().unwrap_or(EMULATOR_ACCOUNT);
                endpoint = format!("{endpoint}/{account}");
                named = Some(account.to_owned());
            }
            if !has_key {
                builder = builder.with_access_key(EMULATOR_KEY);
            }
        }
        if let Some(account) = named.or(account) {
            builder = builder.with_account(account);
        }
        let plain = endpoint.starts_with("http:");
        builder = builder.with_endpoint(endpoint).with_allow_http(plain);
    }
    let option = |key| builder.get_config_value(&key);
    ensure!(
        option(AzureConfigKey::AccountName).is_some()
            || option(AzureConfigKey::UseEmulator).is_some_and(|value| is_true(&value)),
        "the storage account is not known: set AZURE_STORAGE_ACCOUNT_NAME"
    );
    let store = builder
        .with_container_name(&config.place)
        .with_retry(no_retries())
        .with_http_connector(service)
        .build()?;
    Ok(Client::new(store, None))
}

/// The account that an endpoint of Azure names: `https://ACCOUNT.blob.core.windows.net`, or
/// `http://127.0.0.1:10000/ACCOUNT` of an emulator. A gateway with a domain may have any path.
fn account_of(endpoint: &str) -> Option<String> {
    let url: Url = endpoint.parse().ok()?;
    let host = url.host_str()?;
    if host.contains(".blob.") || host.contains(".dfs.") {
        return host.split('.').next().map(str::to_owned);
    }
    if url.domain().is_some_and(|domain| domain.contains('.')) {
        return None;
    }
    let first = url.path_segments()?.next()?;
    (!first.is_empty()).then(|| first.to_owned())
}

fn host(endpoint: &str) -> Option<String> {
    let url: Url = endpoint.parse().ok()?;
    url.host_str().map(str::to_owned)
}

/// Whether a host is `BUCKET.` and more.
fn is_below(host: &str, bucket: &str) -> bool {
    host.strip_prefix(bucket)
        .is_some_and(|rest| rest.starts_with('.'))
}

/// Reads a variable as the library reads its own.
fn is_true(value: &str) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&value.to_ascii_lowercase().as_str())
}

#[cfg(test)]
mod tests;
