//! Continues an interrupted scan of many beans over a new connection, without the call that failed.

use std::time::Instant;

use super::pipeline::PipelineError;
use super::{Session, SessionError};

/// Maximum number of new connections within one pass over all beans. Each unreadable bean causes one, and is
/// then remembered.
const RECONNECTS_MAX: u32 = 1_000;

/// Calls per scan that are skipped after breaking the connection twice. Beyond that, the connection itself is
/// considered broken.
const SKIPS_MAX: u32 = 3;

/// State of the current pass over all beans.
#[derive(Debug, Default)]
pub(super) struct BeanScan {
    /// Connections that were made.
    reconnects: u32,
    /// Calls that were left out.
    skips: u32,
    /// The error of a call that was skipped.
    skipped_error: Option<SessionError>,
    /// The call that comes first now has failed with the connection before this one.
    retried: bool,
    /// Whether at least one call got a reply.
    pub(super) progress: bool,
}

// === impl BeanScan ===

impl BeanScan {
    /// A pass without any reply has failed, even if each single failure was tolerated.
    pub(super) fn finish(&mut self) -> Result<(), SessionError> {
        match self.skipped_error.take() {
            Some(error) if !self.progress => Err(error),
            _ => Ok(()),
        }
    }
}

// === impl Session ===

impl Session {
    /// Decides whether and how the remaining beans can be read after a pipeline has stopped early.
    /// `skip` gets the error of the call that caused the stop.
    pub(super) fn recover(
        &mut self,
        outcome: Result<(), PipelineError>,
        progress: bool,
        deadline: Instant,
        skip: impl FnOnce(SessionError),
    ) -> Result<(), SessionError> {
        use PipelineError::{Aborted, Failed, OutOfSync};

        self.scan.progress |= progress;
        let retried = std::mem::take(&mut self.scan.retried) && !progress;
        match outcome {
            Ok(()) => Ok(()),
            Err(Aborted(error)) => {
                let error = self.replace(error, deadline)?;
                skip(error);
                Ok(())
            }
            // The previous reply caused the error, and has already been delivered.
            Err(OutOfSync(error)) if progress => self.replace(error, deadline).map(drop),
            // The call failed on the old and on a new connection. Either this call is the reason, or the server is
            // gone.
            Err(Failed(error))
                if retried && error.is_connection() && self.scan.skips < SKIPS_MAX =>
            {
                self.scan.skips += 1;
                let error = self.replace(error, deadline)?;
                skip(SessionError::Protocol(format!(
                    "the JVM closes the connection when this bean is read: {error}"
                )));
                self.scan.skipped_error = Some(error);
                Ok(())
            }
            // The server has disconnected, and may have restarted. Retry once, unless it has sent nothing at all.
            Err(Failed(error))
                if !retried
                    && error.is_connection()
                    && (progress || matches!(error, SessionError::Remote { .. })) =>
            {
                self.replace(error, deadline)?;
                self.scan.retried = true;
                Ok(())
            }
            Err(OutOfSync(error) | Failed(error)) => Err(error),
        }
    }

    /// Reconnects within a pass. Returns the error that made this necessary.
    fn replace(
        &mut self,
        why: SessionError,
        deadline: Instant,
    ) -> Result<SessionError, SessionError> {
        if self.scan.reconnects == RECONNECTS_MAX {
            return Err(why);
        }
        self.scan.reconnects += 1;
        self.reconnect(deadline)?;
        Ok(why)
    }
}
