//! Finds the admin interface of the running process, and sends requests to it.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use settings::secret::redact_text;
use settings::{Image, Secret};

use super::Failure;
use super::options::Options;
use super::output::print;
use crate::published;

/// Time limit for an ordinary request. The admin interface itself times out after 30 seconds.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// Time limit for a request for replicas, which times out in the admin interface after 2 minutes.
const REPLICATE_TIMEOUT: Duration = Duration::from_secs(130);
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A client of one admin interface.
pub(crate) struct Client {
    http: reqwest::Client,
    /// The URL without a final slash, to which `/mgmt/v1` is added.
    base: String,
    /// The address or the socket, for messages.
    place: String,
    token: Option<Secret>,
    /// Whether the body of a refusal is printed.
    prints_problems: bool,
}

/// Where the admin interface is.
enum Target {
    Url(String),
    Socket(PathBuf),
}

impl Client {
    pub(crate) fn new(image: &Image, options: &Options) -> Result<Self, Failure> {
        let (target, token_file) = find(image, options)?;
        let token = token_file.as_deref().map(read_token).transpose()?;
        let (base, place, builder) = match target {
            Target::Url(text) => {
                let base = base_url(&text)?;
                let builder = http_client::builder(&[&base]);
                let place = redact_text(&base);
                (base, place, builder)
            }
            Target::Socket(path) => {
                let base = "http://localhost".to_owned();
                let builder = http_client::builder(&[&base]).unix_socket(&*path);
                (base, path.display().to_string(), builder)
            }
        };
        let http = http_client::build(builder.connect_timeout(CONNECT_WITHIN));
        Ok(Self {
            http: http.map_err(|error| Failure::Usage(error.to_string()))?,
            base,
            place,
            token,
            prints_problems: options.args.json,
        })
    }

    /// A request without a time limit. A path that does not begin with a slash is below `/mgmt/v1`.
    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let prefix = if path.starts_with('/') {
            ""
        } else {
            "/mgmt/v1/"
        };
        let request = self
            .http
            .request(method, format!("{}{prefix}{path}", self.base));
        let request = request.header("X-Mgmt", "1");
        match &self.token {
            Some(token) => request.bearer_auth(token.expose()),
            None => request,
        }
    }

    /// Sends a request, and returns its response if that is a success.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, Failure> {
        let response = request
            .send()
            .await
            .map_err(|error| self.unreachable(error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }

        let problem = self.read_json(response).await.unwrap_or_default();
        if self.prints_problems && !problem.is_null() {
            // The exit code must report the refusal, even if the output is closed.
            let _ = print(&problem.to_string());
        }
        let detail = problem["detail"].as_str();
        Err(match (status, detail) {
            (StatusCode::UNAUTHORIZED, _) if self.token.is_none() => Failure::Forbidden(format!(
                "{} needs a token; name its file with --token-file",
                self.place
            )),
            (StatusCode::UNAUTHORIZED, _) => Failure::Forbidden(format!(
                "{} does not accept the token; check --token-file",
                self.place
            )),
            (StatusCode::FORBIDDEN, detail) => {
                Failure::Forbidden(detail.unwrap_or("the request is forbidden").to_owned())
            }
            (StatusCode::NOT_FOUND, Some(_)) => Failure::Refused(format!(
                "{} has no such endpoint; it may be the probe port instead of the admin port, or the image or its version cannot do this",
                self.place
            )),
            (_, Some(detail)) => Failure::Refused(detail.to_owned()),
            (_, None) => self.unexpected_response(&format!("status {status}")),
        })
    }

    /// Sends a request with the usual time limit, and returns its response in JSON.
    pub(crate) async fn json(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, Failure> {
        let limit = if path == "replicate" {
            REPLICATE_TIMEOUT
        } else {
            REQUEST_TIMEOUT
        };
        let mut request = self.request(method, path).timeout(limit);
        if let Some(body) = body {
            request = request.json(&body);
        }
        self.read_json(self.send(request).await?).await
    }

    pub(crate) async fn read(&self, response: Response) -> Result<Vec<u8>, Failure> {
        http_client::body(response, RESPONSE_BYTES_MAX)
            .await
            .map_err(|error| self.unreachable(error))
    }

    pub(crate) async fn read_json(&self, response: Response) -> Result<Value, Failure> {
        let body = self.read(response).await?;
        serde_json::from_slice(&body)
            .map_err(|_| self.unexpected_response("something other than JSON"))
    }

    pub(crate) fn unreachable(&self, error: impl Into<http_client::Error>) -> Failure {
        Failure::Unreachable(format!(
            "no response from the admin interface at {}: {}; check that the process is running and that this user may \
             connect, or set --url or --socket",
            self.place,
            error.into()
        ))
    }

    pub(crate) fn unexpected_response(&self, found: &str) -> Failure {
        Failure::Unreachable(format!(
            "{} responded with {found}, so it does not seem to be the admin interface; check --url",
            self.place
        ))
    }
}

/// Chooses the admin interface and the token file: from the flags, from the running process, or from the configuration.
fn find(image: &Image, options: &Options) -> Result<(Target, Option<PathBuf>), Failure> {
    let args = &options.args;
    let typed_token = args.token_file.clone();
    match (&args.url, &args.socket) {
        (Some(_), Some(_)) => {
            return Err(Failure::Usage(
                "--url and --socket exclude each other; leave one out".to_owned(),
            ));
        }
        // With --url, only the token of --token-file is sent, so that the local token never goes to another host.
        (Some(url), None) => return Ok((Target::Url(url.clone()), typed_token)),
        (None, Some(socket)) => return Ok((Target::Socket(socket.clone()), None)),
        (None, None) => {}
    }

    Ok(match choose(published::candidates(image), options)? {
        // The socket needs no token, so it would ignore one that was named.
        Some(published::Admin {
            socket: Some(socket),
            ..
        }) if typed_token.is_none() && socket.exists() => (Target::Socket(socket), None),
        Some(admin) => (
            Target::Url(admin.address.to_string()),
            typed_token.or(admin.token_file),
        ),
        None => {
            let token_file = typed_token.or_else(|| options.configured_token_file.clone());
            (Target::Url(options.configured_address.clone()), token_file)
        }
    })
}

/// Chooses the process that the command means. `None` if the configured address must be used.
fn choose(
    processes: Vec<published::Process>,
    options: &Options,
) -> Result<Option<published::Admin>, Failure> {
    if !options.names_process && published::lack_interface(&processes) {
        return Err(Failure::Unreachable(published::INTERFACE_IS_OFF.to_owned()));
    }
    let is_this_container = processes.iter().any(|it| it.is_in_this_container);
    let mut running: Vec<_> = processes.into_iter().filter_map(|it| it.admin).collect();
    if !options.names_process && running.len() <= 1 {
        return Ok(running.pop());
    }

    let addresses: Vec<String> = running.iter().map(|it| it.address.to_string()).collect();
    running.retain(|admin| options.configured_address.parse() == Ok(admin.address));
    if options.names_process {
        // If that process has exited, the command must not act on another one.
        return Ok(running.pop());
    }
    // The default port only shows which process started first. Among several containers, that does not make it the
    // right one.
    match running.pop() {
        Some(admin) if is_this_container || !options.is_default_address => Ok(Some(admin)),
        _ => Err(Failure::Unreachable(format!(
            "several processes of this image are running, at {}; choose one with --url",
            addresses.join(" and ")
        ))),
    }
}

/// Parses an address as users write it: with or without `http://`, and with or without `/mgmt/v1`.
fn base_url(text: &str) -> Result<String, Failure> {
    let with_scheme = match text.parse::<SocketAddr>() {
        // A listener at every address is reached on this machine.
        Ok(address)
            if address.ip() == Ipv4Addr::UNSPECIFIED || address.ip() == Ipv6Addr::UNSPECIFIED =>
        {
            format!("http://127.0.0.1:{}", address.port())
        }
        // A URL parser would take a port alone for an IPv4 address.
        _ if let Ok(port) = text.trim_start_matches(':').parse::<u16>() => {
            format!("http://127.0.0.1:{port}")
        }
        _ if text.contains("://") => text.to_owned(),
        _ => format!("http://{text}"),
    };
    let url = Url::parse(&with_scheme).ok();
    let url = url.filter(|url| ["http", "https"].contains(&url.scheme()) && url.query().is_none());
    let url = url.ok_or_else(|| {
        let found = redact_text(text);
        Failure::Usage(format!(
            "--url: found {found:?}, expected an address such as http://127.0.0.1:9612"
        ))
    })?;
    let base = url.as_str().split("/mgmt/v1").next().unwrap_or_default();
    Ok(base.trim_end_matches('/').to_owned())
}

fn read_token(path: &Path) -> Result<Secret, Failure> {
    Secret::read_token(path).map_err(|error| {
        let path = path.display();
        Failure::Usage(format!("reading the token in {path} failed: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_be_written_in_the_usual_ways() {
        for (text, expected) in [
            ("localhost:9612", "http://localhost:9612"),
            ("9612", "http://127.0.0.1:9612"),
            (":9612", "http://127.0.0.1:9612"),
            ("0.0.0.0:9612", "http://127.0.0.1:9612"),
            ("[::1]:9612", "http://[::1]:9612"),
            ("HTTP://pod:9612/", "http://pod:9612"),
            ("https://proxy/pods/a/mgmt/v1/ui/", "https://proxy/pods/a"),
        ] {
            assert_eq!(base_url(text).unwrap(), expected);
        }
        assert!(base_url("ftp://host").is_err());
    }
}
