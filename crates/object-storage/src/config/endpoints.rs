//! Validates the variables from which URLs are made. The library panics when it signs a request for an invalid URL.
//!
//! Only variables that take effect are checked, because the others may be meant for the application.

use reqwest::Url;
use settings::{ConfigError, Location};

use super::{ENDPOINT, StoreConfig};

/// The variables that name the server of S3, by precedence.
const S3_ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];
const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";

impl StoreConfig {
    pub(crate) fn check_endpoints(&self) -> Result<(), ConfigError> {
        if self.scheme == "s3" {
            self.check_url(self.identity_variable().as_slice())?;
        }
        match self.scheme.as_str() {
            _ if self.endpoint.is_some() => Ok(()),
            "s3" if self.first_of(&S3_ENDPOINTS).is_none() => self.check_region(),
            "s3" => self.check_url(&S3_ENDPOINTS),
            "gs" => self.check_url(&["GOOGLE_BASE_URL"]),
            "az" => self.check_azure(),
            _ => Ok(()),
        }
    }

    /// The region of Amazon that the environment names.
    pub(crate) fn region(&self) -> Option<&str> {
        self.first_of(&REGIONS).map(|(_, region)| region)
    }

    /// The variable with the URL of the service that gives credentials for S3.
    fn identity_variable(&self) -> Option<&'static str> {
        let has = |name: &str| self.environment.contains_key(name);
        if has("AWS_ACCESS_KEY_ID") || has("AWS_SKIP_SIGNATURE") {
            return None;
        }
        if has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN") {
            return Some("AWS_ENDPOINT_URL_STS");
        }
        if has("AWS_SHARED_CREDENTIALS_FILE") || has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            return None;
        }
        if has("AWS_CONTAINER_AUTHORIZATION_TOKEN") || has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        {
            return Some("AWS_CONTAINER_CREDENTIALS_FULL_URI");
        }
        Some("AWS_METADATA_ENDPOINT")
    }

    fn check_azure(&self) -> Result<(), ConfigError> {
        let (_, text) = self.first_of(&[CONNECTION_STRING]).unwrap_or_default();
        match text
            .split(';')
            .find_map(|part| part.strip_prefix("BlobEndpoint="))
        {
            Some(url) if is_url(url) => Ok(()),
            Some(_) => Err(invalid(
                CONNECTION_STRING,
                &format!("BlobEndpoint to be {ENDPOINT}"),
            )),
            None => self.check_url(&["AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"]),
        }
    }

    fn check_region(&self) -> Result<(), ConfigError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        match self.first_of(&REGIONS) {
            Some((name, region)) if !region.bytes().all(is_allowed) => {
                Err(invalid(name, "a region such as eu-west-1"))
            }
            _ => Ok(()),
        }
    }

    fn check_url(&self, names: &[&str]) -> Result<(), ConfigError> {
        match self.first_of(names) {
            Some((name, url)) if !is_url(url) => Err(invalid(name, ENDPOINT)),
            _ => Ok(()),
        }
    }

    /// The name and the value of the first of these variables that is set.
    fn first_of(&self, names: &[&str]) -> Option<(&str, &str)> {
        let (name, value) = names
            .iter()
            .find_map(|name| self.environment.get_key_value(*name))?;
        Some((name, value))
    }
}

/// Whether both URL parsers of the library accept a text as the address of an HTTP server.
pub(super) fn is_url(text: &str) -> bool {
    let uri = text.parse::<http::Uri>();
    uri.is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        && Url::parse(text).is_ok()
}

/// The value is not repeated, because it may have a password.
fn invalid(name: &str, expected: &str) -> ConfigError {
    ConfigError::message(
        Location::Variable(name.to_owned()),
        format!("invalid value, expected {expected}"),
    )
}
