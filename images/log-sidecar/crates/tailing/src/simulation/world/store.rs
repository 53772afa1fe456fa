//! The object store, with its faults.

use std::sync::Arc;

use bytes::Bytes;

use super::{Bug, Crash, World};
use crate::object::Label;
use crate::store::{Failure, Store, Stored};

pub(in crate::simulation) struct SimStore(pub(in crate::simulation) Arc<World>);

// === impl SimStore ===

impl Store for SimStore {
    fn create(&self, key: &str, object: &Bytes) -> Result<(), Failure> {
        let mut state = self.0.state();
        state.print(|| {
            let end = Label::parse(object).map(|label| label.end);
            format!("create {key} to {end:?}")
        });
        let key = match state.bug {
            Some(Bug::TimeInKey) => key.replace('.', &format!("{}.", state.now_ms)),
            _ => key.to_owned(),
        };
        state
            .step()
            .map_err(|error| Failure::unavailable(error.to_string()))?;
        state.require_store()?;
        if let Some(crash) = state.upload_crash.take() {
            if crash == Crash::AfterUpload {
                state.late_uploads.push((key, object.clone()));
            }
            state.has_crashed = true;
            return Err(Failure::unavailable("crashed"));
        }
        if state.faults.one_in(4) {
            state.carry_out_late_uploads();
        }

        let fault = if state.is_calm {
            9
        } else {
            state.faults.below(10)
        };
        let exists = state.objects.contains_key(&key);
        match fault {
            0 => return Err(Failure::unavailable("refused")),
            // In a store without conditional writes, the process looks up the object first.
            _ if state.replaces_objects && exists => return Err(Failure::Exists),
            1 => {
                state.late_uploads.push((key, object.clone()));
                return Err(Failure::unavailable("no response yet"));
            }
            _ if exists => return Err(Failure::Exists),
            2 if state.bug == Some(Bug::EarlyResponse) => return Ok(()),
            _ => {}
        }
        state.objects.insert(key, object.clone());
        match fault {
            3 => Err(Failure::unavailable("the response was lost")),
            _ => Ok(()),
        }
    }

    fn keys(&self, dir: &str) -> Result<Option<Vec<String>>, Failure> {
        let state = self.0.state();
        state.require_store()?;
        let prefix = format!("{dir}/");
        let keys = state.objects.keys().filter(|key| key.starts_with(&prefix));
        Ok(Some(keys.cloned().collect()))
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        let mut state = self.0.state();
        state
            .step()
            .map_err(|error| Failure::unavailable(error.to_string()))?;
        state.require_store()?;
        if !state.is_calm && state.faults.one_in(10) {
            return Err(Failure::unavailable("refused"));
        }
        Ok(state.read_object(key)?.map(|object| Stored {
            label: Label::parse(object),
            bytes: object.len() as u64,
        }))
    }
}
