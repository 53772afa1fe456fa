//! The parts of requests that travel in headers, because queues refuse unknown members of a body.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use queue::{Outcome, Request};
use reqwest::header::{HeaderMap, HeaderValue};

/// Header of a claim with the worker's host name.
const HOST: &str = "wq-host";
/// Header of a release with the reason why the worker cannot run commands, percent-encoded.
const WORKER_ERROR: &str = "wq-worker-error";
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Reverse proxies refuse headers of more than 8 KiB, and encoding makes a character up to 12 bytes long.
const WORKER_ERROR_CHARS_MAX: usize = 600;

/// The headers that belong to a request.
pub(crate) fn of_request(request: &Request) -> HeaderMap {
    let header = match request {
        Request::Claim(claim) => claim.host.clone().map(|host| (HOST, host)),
        Request::Report(reports) => reports
            .iter()
            .filter(|report| report.outcome == Outcome::Released)
            .find_map(|report| report.worker_error.as_deref())
            .map(|error| (WORKER_ERROR, encoded(error))),
        _ => None,
    };

    let mut headers = HeaderMap::new();
    if let Some((name, text)) = header
        && let Ok(value) = HeaderValue::try_from(text)
    {
        headers.insert(name, value);
    }
    headers
}

/// Completes a received request from its headers.
pub(crate) fn add_to_request(headers: &HeaderMap, request: &mut Request) {
    let header = |name| headers.get(name)?.to_str().ok();
    match request {
        Request::Claim(claim) => claim.host = header(HOST).map(str::to_owned),
        Request::Report(reports) => {
            let error = header(WORKER_ERROR)
                .map(|text| shortened(&percent_decode_str(text).decode_utf8_lossy()));
            for report in reports {
                report.worker_error.clone_from(&error);
            }
        }
        _ => {}
    }
}

fn encoded(error: &str) -> String {
    utf8_percent_encode(&shortened(error), ESCAPED).to_string()
}

fn shortened(error: &str) -> String {
    error.chars().take(WORKER_ERROR_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use queue::Report;

    use super::*;

    #[test]
    fn any_error_of_a_worker_arrives_as_text() {
        let release = |worker_error: Option<&str>| {
            Request::Report(vec![Report {
                worker_error: worker_error.map(str::to_owned),
                ..Report::of("a".into(), Default::default(), Outcome::Released)
            }])
        };
        for error in [None, Some("100%41 of ü\r\nwq-host: other\0")] {
            let mut received = release(None);
            add_to_request(&of_request(&release(error)), &mut received);
            let Request::Report(reports) = received else {
                panic!("{received:?}");
            };
            assert_eq!(reports[0].worker_error.as_deref(), error);
        }

        let long = of_request(&release(Some(&"🦀".repeat(10_000))));
        assert!(long[WORKER_ERROR].len() < 8000);
    }
}
