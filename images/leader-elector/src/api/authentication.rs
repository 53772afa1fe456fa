//! Checks the bearer token of requests, and remembers rejections for the status.

use axum::http::HeaderMap;
use management::facts::{Facts, event_lifetime};
use management::outcomes::{Outcomes, Setback};
use management::{Secret, WatchedFile, bearer};

use super::problem::Problem;

const REMEDY: &str = "let the application read the sidecar's --http-token-file before each request, \
                      or restart it with the current token";

/// The recent results of token checks.
pub(super) struct TokenChecks(Outcomes);

impl Default for TokenChecks {
    /// A rejection stays a finding for as long as the lost lease that it may explain.
    fn default() -> Self {
        Self(Outcomes::over(event_lifetime()))
    }
}

impl TokenChecks {
    /// Passes if the request has the token that is in the file at the moment.
    pub(super) fn check(
        &self,
        headers: &HeaderMap,
        file: &WatchedFile<Secret>,
    ) -> Result<(), Problem> {
        let Some(given) = bearer(headers) else {
            // A port scanner sends no token either, so this is a finding only if nearly all requests lack one.
            return Err(self.reject(Setback::Declined, "it has no bearer token"));
        };
        let Some(token) = file.current() else {
            return Err(self.reject(Setback::Minor, "--http-token-file has no valid token"));
        };
        if !token.matches(given) {
            let reason = "its token differs from that in --http-token-file";
            return Err(self.reject(Setback::Minor, reason));
        }

        self.0.succeed();
        Ok(())
    }

    pub(super) fn report(&self, facts: &mut Facts) {
        self.0.report("rejected tokens", facts);
    }

    fn reject(&self, setback: Setback, reason: &str) -> Problem {
        self.0
            .record(setback, "an API request was rejected", reason, REMEDY);
        Problem::unauthorized()
    }
}
