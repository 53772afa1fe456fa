//! Reads the access tokens, and lets the readiness of the process show when they do not work.

use std::future::ready;
use std::time::Duration;

use anyhow::Result;
use management::{Critical, Handle};

use crate::client::Client;
use crate::config::Args;
use crate::protocol::tokens::Tokens;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Reads the access tokens, if there is a file for them.
pub(super) fn read_tokens(args: &Args) -> Result<Tokens> {
    match &args.token_file {
        Some(path) => Tokens::read(path),
        None => Ok(Tokens::default()),
    }
}

/// Reports a queue as not ready while its token file cannot be used.
pub(super) fn check_token_file(handle: &Handle, args: &Args, tokens: &Tokens) {
    if args.token_file.is_none() {
        return;
    }
    let tokens = tokens.clone();
    let check = move || ready(tokens.error().map_or(Ok(()), Err));
    handle.check("token", Critical::Yes, CHECK_EVERY, CHECK_EVERY, check);
}

/// Reports a worker as not ready while the queue refuses its token.
pub(super) fn check_token_is_accepted(handle: &Handle, client: &Client) {
    let client = client.clone();
    let check = move || ready(client.token_refusal().map_or(Ok(()), Err));
    handle.check("token", Critical::Yes, CHECK_EVERY, CHECK_EVERY, check);
}
