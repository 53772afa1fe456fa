//! The response of `POST /v1/renew`, which mixes leases and errors.

use serde::Serialize;

use super::problem::Problem;
use super::response::Held;

/// The response to several renewals, in their order.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RenewalResults<'s> {
    /// A lease or an error for each renewal.
    pub(super) results: Vec<RenewalResult<'s>>,
}

/// The result of one of several renewals.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub(super) enum RenewalResult<'s> {
    /// The lease was renewed.
    Held(Held<'s>),
    /// The lease was not renewed, or the result is unknown.
    Problem(#[cfg_attr(test, schemars(with = "super::problem::Shape"))] Problem),
}
