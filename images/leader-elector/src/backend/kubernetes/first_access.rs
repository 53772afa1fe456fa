//! Keeps a new pod unready while the API server refuses it, so that a rollout with a wrong Role fails.
//!
//! An outage makes no pod unready, and neither does a refusal after a success: the application may have other work.

/// How far a process has come with one kind of request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum FirstAccess {
    /// No request has had a result.
    #[default]
    Untried,
    /// The API server has not responded so far.
    Unavailable,
    /// The API server has refused the process for this reason.
    Denied(String),
    Granted,
}

impl FirstAccess {
    pub(crate) fn note(&mut self, result: Self) {
        match (&*self, &result) {
            (Self::Granted, _) | (Self::Denied(_), Self::Unavailable) => {}
            _ => *self = result,
        }
    }

    /// Why the pod must wait, for a request that every process sends at its start.
    pub(crate) fn obstacle(&self) -> Option<String> {
        match self {
            Self::Untried => {
                Some("the first request to the Kubernetes API server has no result yet".to_owned())
            }
            _ => self.denial(),
        }
    }

    /// Why the pod must wait, for a request that a follower may never send.
    pub(crate) fn denial(&self) -> Option<String> {
        match self {
            Self::Denied(reason) => Some(format!(
                "{reason}; this pod stays unready until the Role of its ServiceAccount allows that"
            )),
            _ => None,
        }
    }
}
