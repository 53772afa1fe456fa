//! Health checks of the program, and checks of the services that it waits for.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use http_client::check::{Certificates, CheckClient, builder_for_application};
use management::secret::{hide_in_line, hide_in_words, redact_one};
use management::{Unhealthy, duration};
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderValue, USER_AGENT};

use crate::invalid_value::InvalidValue;
use crate::program::Program;

const EXPECTED: &str =
    "expected http://HOST:PORT/PATH, tcp://HOST:PORT, exec:COMMAND, or file:PATH:AGE";
/// The beginnings of checks.
const KINDS: [&str; 5] = ["http://", "https://", "tcp://", "exec:", "file:"];

/// A way to check whether something works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// A `GET` request gets a status from 200 to 399.
    Http(String),
    /// A connection to `HOST:PORT` is accepted.
    Tcp(String),
    /// A command exits with code 0.
    Command(String),
    /// A file exists, and was changed within this time if one is given.
    File(PathBuf, Option<Duration>),
}

impl Probe {
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidValue> {
        let (scheme, rest) = text
            .split_once(':')
            .ok_or_else(|| InvalidValue(EXPECTED.to_owned()))?;
        match scheme.to_ascii_lowercase().as_str() {
            "http" | "https" => http_url(text).map(Self::Http),
            "tcp" => {
                let address = rest.trim_start_matches("//").trim_end_matches('/');
                match address.rsplit_once(':') {
                    Some((host, port))
                        if port.parse::<u16>().is_ok() && !host.contains(['@', ',', '/', ' ']) =>
                    {
                        let host = if host.is_empty() { "localhost" } else { host };
                        Ok(Self::Tcp(format!("{host}:{port}")))
                    }
                    _ => Err(InvalidValue(
                        "expected a host and a port, as in tcp://127.0.0.1:6379".to_owned(),
                    )),
                }
            }
            "exec" if !rest.trim().is_empty() => Ok(Self::Command(rest.to_owned())),
            "file" if !rest.is_empty() => match rest.rsplit_once(':') {
                Some((path, age)) => {
                    let age = duration::parse(age)
                        .map_err(|error| InvalidValue(format!("after the last colon: {error}")))?;
                    Ok(Self::File(path.into(), Some(age)))
                }
                None => Ok(Self::File(rest.into(), None)),
            },
            _ => Err(InvalidValue(EXPECTED.to_owned())),
        }
    }

    /// Reads checks that are separated by commas. A comma that is not followed by a check is part of a command, and so
    /// is one between two URLs of the same scheme in a command.
    pub(crate) fn parse_list(text: &str) -> Result<Vec<Self>, InvalidValue> {
        let mut checks = Vec::new();
        let mut start = 0;
        for (comma, _) in text.match_indices(',') {
            let next = text[comma + 1..].trim_start().to_ascii_lowercase();
            if !KINDS.iter().any(|kind| next.starts_with(kind)) {
                continue;
            }
            let check = Self::parse(text[start..comma].trim())?;
            let is_command = matches!(check, Self::Command(_));
            if is_command && is_between_urls(&text[start..comma], &text[comma + 1..]) {
                continue;
            }
            checks.push(check);
            start = comma + 1;
        }
        checks.push(Self::parse(text[start..].trim())?);
        Ok(checks)
    }

    /// The probe as messages name it. The open probe port shows these messages, so a command has only its first word.
    pub(crate) fn short_name(&self) -> String {
        let whole = self.to_string();
        match (self, whole.split_once(' ')) {
            (Self::Command(_), Some((first_word, _))) => format!("{first_word} …"),
            _ => whole,
        }
    }
}

/// Parses and normalises an `http://` or `https://` URL.
pub(crate) fn http_url(text: &str) -> Result<String, InvalidValue> {
    match Url::parse(text) {
        Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(url.into()),
        _ => Err(InvalidValue(
            "expected a URL such as http://127.0.0.1:8080/path".to_owned(),
        )),
    }
}

/// Whether the texts before and after a comma end and begin with URLs of the same scheme, as in `http://a,http://b`.
fn is_between_urls(before: &str, after: &str) -> bool {
    let last_word = before.rsplit(' ').next().unwrap_or_default();
    after
        .split_once("://")
        .is_some_and(|(scheme, _)| last_word.contains(&format!("{scheme}://")))
}

/// The probe as it is written, without secrets.
impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http(url) => f.write_str(&hide_in_words([redact_one(url).as_str()])),
            Self::Tcp(address) => write!(f, "tcp://{address}"),
            Self::Command(line) => write!(f, "exec:{}", hide_in_line(line)),
            Self::File(path, None) => write!(f, "file:{}", path.display()),
            Self::File(path, Some(age)) => {
                write!(f, "file:{}:{}", path.display(), duration::format(*age))
            }
        }
    }
}

impl Program {
    /// Runs a probe once. An error names the probe and describes the failure.
    pub(crate) async fn check(&self, probe: &Probe, timeout: Duration) -> Result<(), Unhealthy> {
        let reason = match tokio::time::timeout(timeout, self.run_probe(probe)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {}", duration::format(timeout)),
        };
        Err(Unhealthy::new(format!("{}: {reason}", probe.short_name())))
    }

    async fn run_probe(&self, probe: &Probe) -> Result<(), Unhealthy> {
        match probe {
            Probe::Http(url) => {
                let client =
                    CheckClient::new(url, certificates_for_check(url)).map_err(Unhealthy::new)?;
                let headers = HeaderMap::from_iter([(
                    USER_AGENT,
                    HeaderValue::from_static(crate::IMAGE.name),
                )]);
                let response = client.get(url, headers).await.map_err(Unhealthy::new)?;
                if response.is_success_or_redirection() {
                    Ok(())
                } else {
                    Err(Unhealthy::new(format!("status {}", response.status)))
                }
            }
            Probe::Tcp(address) => {
                let addresses = resolver::look_up_for_connection(address)
                    .await
                    .map_err(Unhealthy::new)?;
                tokio::net::TcpStream::connect(addresses.as_slice())
                    .await
                    .map_err(Unhealthy::new)?;
                Ok(())
            }
            Probe::Command(line) => self.commands.run_check(line).await.map_err(Unhealthy::new),
            Probe::File(path, age_max) => {
                let changed = tokio::fs::metadata(path)
                    .await
                    .and_then(|it| it.modified())
                    .map_err(Unhealthy::new)?;
                // A time in the future counts as fresh.
                let age = changed.elapsed().unwrap_or_default();
                match age_max.filter(|max| age > *max).map(duration::format) {
                    Some(max) => Err(Unhealthy::new(format!(
                        "the file has not been changed for more than {max}"
                    ))),
                    None => Ok(()),
                }
            }
        }
    }
}

/// A client for a hook or for the program's metrics.
pub(crate) fn client(url: &str) -> anyhow::Result<reqwest::Client> {
    let builder = builder_for_application(url, certificates_for_data(url));
    Ok(http_client::build(builder.user_agent(crate::IMAGE.name))?)
}

/// A certificate seldom names a loopback address, where no other machine can respond.
fn certificates_for_data(url: &str) -> Certificates {
    if is_loopback(url) {
        Certificates::Any
    } else {
        Certificates::Verified
    }
}

/// Like the kubelet, a check accepts every certificate, unless it sends a password to another machine.
fn certificates_for_check(url: &str) -> Certificates {
    let has_password =
        Url::parse(url).is_ok_and(|url| !url.username().is_empty() || url.password().is_some());
    if has_password {
        certificates_for_data(url)
    } else {
        Certificates::Any
    }
}

fn is_loopback(url: &str) -> bool {
    let Ok(url) = Url::parse(url) else {
        return false;
    };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

pub(crate) async fn send(
    request: reqwest::RequestBuilder,
) -> Result<reqwest::Response, http_client::Error> {
    Ok(request.send().await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_urls_in_a_command_is_not_split() {
        let command = "exec:etcdctl --endpoints=http://a:2379,http://b:2379 endpoint health";
        let checks =
            Probe::parse_list(&format!("tcp://a:1,tcp://b:2,{command},tcp://c:3")).unwrap();
        let shown: Vec<String> = checks.iter().map(Probe::to_string).collect();
        assert_eq!(shown, ["tcp://a:1", "tcp://b:2", command, "tcp://c:3"]);

        for two in [
            "exec:curl http://a/,tcp://b:1",
            "exec:curl http://a/, http://b/",
        ] {
            assert_eq!(Probe::parse_list(two).unwrap().len(), 2, "{two}");
        }
    }

    #[test]
    fn only_this_machine_counts_as_loopback() {
        for url in [
            "https://127.0.0.1:1/",
            "https://LOCALHOST/",
            "https://u:p@[::1]/",
        ] {
            assert!(is_loopback(url), "{url}");
        }
        for url in [
            "https://localhost.example/",
            "https://localhost@app.example/",
            "https://192.0.2.1/",
        ] {
            assert!(!is_loopback(url), "{url}");
        }
    }

    #[test]
    fn each_kind_of_probe_is_read_and_shown() {
        for (text, shown) in [
            ("HTTP://user:pw@app:80/health", "http://***@app/health"),
            ("tcp://[::1]:6379/", "tcp://[::1]:6379"),
            ("tcp://:6379", "tcp://localhost:6379"),
            ("exec:redis-cli -a pw ping", "exec:redis-cli -a *** ping"),
            ("file:/run/a:b:30s", "file:/run/a:b:30s"),
        ] {
            assert_eq!(Probe::parse(text).unwrap().to_string(), shown);
        }
        for wrong in [
            "6379",
            "tcp://db",
            "exec: ",
            "file:/run/alive:30",
            "localhost:80",
        ] {
            assert!(Probe::parse(wrong).is_err(), "{wrong}");
        }
    }
}
