//! Answers questions about elections for which no lease is needed.

use std::sync::Arc;

use tokio::sync::watch;

use super::{Agent, ObservedElection, observer};
use crate::backend::{ClusterStatus, Consistency, Failure, View};

impl Agent {
    /// Reads an election.
    ///
    /// # Errors
    /// The backend refuses or does not answer. A local read needs no quorum.
    pub async fn read(
        &self,
        election: &Arc<str>,
        consistency: Consistency,
    ) -> Result<View, Failure> {
        self.backend.read(election, consistency).await
    }

    /// Follows an election from now on.
    ///
    /// # Errors
    /// The backend refuses or does not answer.
    pub async fn watch(
        self: &Arc<Self>,
        election: &Arc<str>,
    ) -> Result<watch::Receiver<ObservedElection>, Failure> {
        observer::watch(self, election).await
    }

    /// Reads all elections.
    ///
    /// # Errors
    /// The backend refuses or does not answer.
    pub async fn list(&self) -> Result<Vec<(Arc<str>, View)>, Failure> {
        self.backend.list().await
    }

    /// Checks whether a token belongs to the current lease. If not, the answer has the highest token so
    /// far.
    ///
    /// # Errors
    /// The backend refuses or does not answer.
    pub async fn check(
        &self,
        election: &Arc<str>,
        token: u64,
    ) -> Result<(View, Option<u64>), Failure> {
        let view = self.read(election, Consistency::Linearizable).await?;
        if view
            .lease
            .as_ref()
            .is_some_and(|lease| lease.token == token)
        {
            return Ok((view, None));
        }
        let highest = self.backend.token_highest(election).await?;
        Ok((view, Some(highest)))
    }

    /// Whether leases can be acquired and renewed.
    ///
    /// # Errors
    /// The reason why not.
    pub fn ready(&self) -> Result<(), String> {
        self.backend.ready()
    }

    /// How often the store went back to an older state, for example because a backup was restored.
    #[must_use]
    pub fn rewinds(&self) -> u64 {
        self.backend.rewinds()
    }

    /// State of the group.
    #[must_use]
    pub fn cluster(&self) -> ClusterStatus {
        self.backend.cluster()
    }

    /// Removes a member from the group for good.
    ///
    /// # Errors
    /// The backend refuses or does not answer.
    pub async fn remove_member(&self, name: &str) -> Result<(), Failure> {
        self.backend.remove_member(name).await
    }

    /// Lets this member go on alone, after the majority was lost for good.
    ///
    /// # Errors
    /// The backend refuses or does not answer.
    pub async fn recover(&self) -> Result<(), Failure> {
        self.backend.recover().await
    }
}
