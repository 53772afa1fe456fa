//! Health checks that fail while the access tokens do not work.

use management::{Critical, Handle};

use super::add_check;
use crate::client::Client;
use crate::config::Args;
use crate::protocol::tokens::Tokens;

/// Reports a queue as not ready while its token file cannot be used.
pub(super) fn check_token_file(handle: &Handle, args: &Args, tokens: &Tokens) {
    if args.token_file.is_none() {
        return;
    }
    let tokens = tokens.clone();
    add_check(handle, "token", Critical::Yes, move || tokens.error());
}

/// Reports a worker as not ready while the queue refuses its token.
pub(super) fn check_token_is_accepted(handle: &Handle, client: &Client) {
    let client = client.clone();
    add_check(handle, "token", Critical::Yes, move || {
        client.token_refusal()
    });
}
