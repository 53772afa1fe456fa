//! Holds the requests of all clients while the proxy is paused.
//!
//! A pause sets each client's limit for requests without a reply to 0. That limit is checked for every request
//! anyway, so the code that handles requests needs no check for a pause. Held requests wait in the buffers of the
//! kernel, and their timeout begins when they are sent to a server. A large request that is being passed on is
//! read to its end. [`super::abandoned`] handles the clients that leave meanwhile.

use super::{Core, list_for_resume};
use crate::passthrough;

impl Core {
    /// Handles no further request until [`Core::release_requests`]. Replies are still delivered.
    pub fn hold_requests(&mut self) {
        self.holds_requests = true;
        for (_, client) in self.clients.iter_mut() {
            client.flow.set_proxy_paused(true);
        }
        self.check_for_abandoned_requests();
    }

    /// Ends [`Core::hold_requests`], and lists the clients that wait in [`Core::take_clients_to_resume`].
    pub fn release_requests(&mut self) {
        if !self.holds_requests {
            return;
        }
        self.holds_requests = false;
        let mut without_server = Vec::new();
        for (_, client) in self.clients.iter_mut() {
            client.flow.set_proxy_paused(false);
            list_for_resume(client, &mut self.clients_to_resume);
            if let Some(state) = &mut client.passthrough
                && std::mem::take(&mut state.awaits_resume)
            {
                without_server.push(client.id);
            }
        }
        for id in without_server {
            self.update_client(id, passthrough::open);
        }
    }
}
