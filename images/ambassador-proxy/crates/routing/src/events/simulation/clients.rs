//! Simulates clients: the requests that they send, and the replies that they must get.

use super::*;

impl World {
    pub(super) fn peer(&mut self, index: ClientIndex) -> &mut Peer {
        self.peers.get_mut(&index).expect("the peer is there")
    }

    /// Lets a client write some requests.
    pub(super) fn send_next_request(&mut self, index: ClientIndex) {
        if self.is_ending {
            return;
        }
        let requests = 1 + self.rng.below(4);
        for _ in 0..requests {
            let rng = &mut self.rng;
            let Some(peer) = self.peers.get_mut(&index) else {
                return;
            };
            if !peer.half_closes {
                peer.client.add_request(&mut |limit| rng.below(limit));
            }
        }
    }

    /// Gives the core bytes that a client has sent, unless the core does not want to read.
    pub(super) fn read_client(&mut self, index: ClientIndex) {
        let Some(peer) = self.peers.get_mut(&index) else {
            return;
        };
        if peer.is_paused || peer.eof {
            return;
        }
        if !self.core.client_wants_read(index) {
            peer.is_paused = true;
            return;
        }
        let left = peer.client.outbox.len() - peer.client.sent;
        if left == 0 {
            if peer.half_closes {
                peer.eof = true;
                self.activity += 1;
                self.core.client_eof(index);
            }
            return;
        }
        let most = [1, 10, 300, 65_536, 65_536][self.rng.below(5)];
        let length = if most == 1 {
            1
        } else {
            1 + self.rng.below(most.min(left))
        };
        let bytes = &peer.client.outbox[peer.client.sent..][..length];
        self.activity += 1;
        self.core.client_input(index, bytes);
        peer.client.sent += length;
    }

    /// Lets a client read and check its replies.
    pub(super) fn client_reads(&mut self, index: ClientIndex) {
        let Some(peer) = self.peers.get_mut(&index) else {
            return;
        };
        if peer.reads && !peer.wire.is_empty() {
            self.activity += 1;
            let length = match self.rng.below(3) {
                0 => 1 + self.rng.below(peer.wire.len()),
                _ => peer.wire.len(),
            };
            peer.client
                .take(&peer.wire[..length])
                .unwrap_or_else(|wrong| panic!("{wrong}"));
            peer.wire.drain(..length);
            // There is room again, so the proxy can write more.
            self.flush_client(index);
        }
    }

    /// Changes how a client behaves, for example whether it reads its replies.
    pub(super) fn change_client(&mut self) {
        let at = self.rng.below(self.peers.len());
        let Some(&index) = self.peers.keys().nth(at) else {
            return;
        };
        if self.peer(index).is_gone {
            return;
        }
        match self.rng.below(6) {
            0 => self.peer(index).half_closes = true,
            1 | 2 => {
                let peer = self.peer(index);
                peer.reads = !peer.reads;
                peer.was_slow = true;
            }
            _ if !self.faults => {}
            3 => {
                // The connection fails, perhaps in the middle of a request.
                self.core.client_failed(index);
                self.drop_client(index);
            }
            4 => {
                let peer = self.peer(index);
                peer.half_closes = true;
                peer.client.is_leaving = true;
                // The client closes its side in the middle of a request.
                let left = peer.client.outbox.len() - peer.client.sent;
                if left > 0 {
                    peer.client.outbox.pop();
                    peer.client.wants.clear();
                    peer.was_slow = true;
                    self.core.client_failed(index);
                    self.drop_client(index);
                }
            }
            _ => {}
        }
    }

    /// Notes that the connection of a client has failed. The client expects no more replies.
    fn drop_client(&mut self, index: ClientIndex) {
        let peer = self.peer(index);
        peer.client.wants.clear();
        peer.reads = false;
        peer.wire.clear();
        peer.eof = true;
        peer.is_gone = true;
        peer.was_slow = true;
    }

    /// Writes the output of a client, and closes the connection if the core has finished with the client.
    pub(super) fn flush_client(&mut self, index: ClientIndex) {
        if !self.core.has_client(index) {
            return;
        }
        if self.dedicated.clients.contains_key(&index) {
            return self.flush_dedicated_client(index);
        }
        let Some(peer) = self.peers.get_mut(&index) else {
            return self.flush_transaction_client(index);
        };
        loop {
            let output = self.core.client_output(index);
            let length = output
                .len()
                .min(peer.window.saturating_sub(peer.wire.len()));
            if length == 0 {
                break;
            }
            peer.wire.extend_from_slice(&output[..length]);
            self.activity += 1;
            self.core.client_sent(index, length);
        }
        if self.core.client_is_finished(index) {
            let state = self.state();
            self.core.remove_client(index);
            self.closed(index, &state);
        }
    }

    /// Whether the statistics have counted a slow client or a lack of memory that can explain a closed connection.
    /// Each count explains one connection.
    fn take_counted_cut_off(&mut self) -> bool {
        let counted = self.stats.slow_clients.get() + self.stats.over_memory.get();
        let is_counted = counted > self.cut_off;
        self.cut_off += u64::from(is_counted);
        is_counted
    }

    /// Checks that the proxy had a reason to disconnect a client.
    fn closed(&mut self, index: ClientIndex, state: &str) {
        let mut peer = self.peers.remove(&index).expect("the core had it");
        self.activity += 1;
        if peer.reads {
            peer.client
                .take(&peer.wire)
                .unwrap_or_else(|wrong| panic!("{wrong}"));
        }
        peer.client.settle();
        self.summary.good += peer.client.tally.replies;
        self.summary.failed += peer.client.tally.failures.values().sum::<u64>();
        if peer.client.wants.is_empty() && !peer.client.has_partial_reply() {
            let is_expected = peer.client.is_leaving || peer.eof || peer.pool_is_gone;
            assert!(
                is_expected || peer.was_slow || peer.strict || self.take_counted_cut_off(),
                "closed for no reason"
            );
            return;
        }
        self.summary.cut_off += 1;
        let is_allowed = peer.was_slow
            || peer.pool_is_gone
            || (self.faults && (peer.strict || peer.client.has_partial_reply()))
            || self.take_counted_cut_off();
        let wants = &peer.client.wants;
        assert!(
            is_allowed,
            "client {index} closed without its replies: {wants:?}{state}"
        );
    }
}
