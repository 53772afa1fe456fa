//! Sends the wanted number of replicas to a controller of the user.

use anyhow::{Context, Result, anyhow};
use aws_lc_rs::hmac;
use reqwest::Url;
use reqwest::header::CONTENT_TYPE;
use serde_json::Value;

/// The header with the signature of the body.
const SIGNATURE: &str = "X-Signature-256";

/// A URL that accepts requests for replicas.
pub struct Webhook {
    http: reqwest::Client,
    url: String,
}

impl Webhook {
    /// Prepares requests to a URL.
    ///
    /// # Errors
    /// The URL begins with `https:`, and the system has no CA certificates.
    pub fn new(url: &str) -> Result<Self> {
        Ok(Self {
            http: http_client::build(http_client::builder(&[url]))?,
            url: url.to_owned(),
        })
    }

    /// Posts a request once. With a secret, the body is signed with HMAC-SHA256.
    ///
    /// # Errors
    /// The webhook does not respond, or its status is not 2xx.
    pub async fn post(&self, body: &Value, secret: Option<&str>) -> Result<()> {
        let body = body.to_string();
        let mut request = self.http.post(&self.url);
        if let Some(secret) = secret {
            request = request.header(SIGNATURE, signature(secret, &body));
        }
        let request = request.header(CONTENT_TYPE, "application/json").body(body);
        crate::send(request)
            .await
            .map_err(|error| self.without_path(&error))
            .map(drop)
            .with_context(|| {
                // The rest of the URL may be a secret.
                let url = Url::parse(&self.url).ok();
                match url.as_ref().and_then(Url::host_str) {
                    Some(host) => format!("calling the webhook at {host} failed"),
                    None => "calling the webhook failed".to_owned(),
                }
            })
    }

    /// Servers repeat the path in refusals such as "Cannot POST /hooks/…", and the path of a webhook is a secret.
    fn without_path(&self, error: &anyhow::Error) -> anyhow::Error {
        let mut message = format!("{error:#}");
        if let Ok(url) = Url::parse(&self.url) {
            let parts = [
                url.path().trim_matches('/'),
                url.query().unwrap_or_default(),
            ];
            for secret in parts.into_iter().filter(|part| !part.is_empty()) {
                message = message.replace(secret, "***");
            }
        }
        anyhow!(message)
    }
}

fn signature(secret: &str, body: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    format!("sha256={}", hex::encode(hmac::sign(&key, body.as_bytes())))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_signature_is_that_of_rfc_4231() {
        assert_eq!(
            super::signature("Jefe", "what do ya want for nothing?"),
            "sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
    }
}
