//! Queries about elections, which need no lease.

use std::sync::Arc;

use raft_leases::FencingToken;

use super::Agent;
use crate::backend::{Backend, Consistency, Failure, View};

impl Agent {
    /// Reads an election.
    ///
    /// # Errors
    /// The backend refuses the request or does not respond. A local read needs no quorum.
    pub async fn read(
        &self,
        election: &Arc<str>,
        consistency: Consistency,
    ) -> Result<View, Failure> {
        self.backend.read(election, consistency).await
    }

    /// Checks whether a token belongs to the current lease. If not, also returns the highest token so far.
    ///
    /// # Errors
    /// The backend refuses the request or does not respond.
    pub async fn check(
        &self,
        election: &Arc<str>,
        token: FencingToken,
    ) -> Result<(View, Option<FencingToken>), Failure> {
        let view = self.read(election, Consistency::Linearizable).await?;
        let current_token = view.lease.as_ref().map(|lease| lease.token);
        if current_token == Some(token) {
            return Ok((view, None));
        }
        let highest = self.backend.token_highest(election).await?;
        Ok((view, Some(highest)))
    }

    /// The backend, for its status and its membership. Leases must be acquired and renewed through the agent.
    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.backend
    }
}
