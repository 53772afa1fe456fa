//! Simulates the network between the proxy and the servers, and its faults.

use super::*;

impl World {
    /// Writes the output of all connections, as a turn of the worker does.
    pub(super) fn flush(&mut self) {
        loop {
            let mut clients = Vec::new();
            let mut upstreams = Vec::new();
            let mut done = 0;
            self.core.take_upstreams_to_flush(&mut upstreams);
            assert_unique(&upstreams);
            done += upstreams.len();
            for index in upstreams.drain(..) {
                self.flush_upstream(index);
            }
            self.core.take_clients_to_flush(&mut clients);
            assert_unique(&clients);
            done += clients.len();
            for index in clients.drain(..) {
                self.flush_client(index);
            }
            self.core.take_clients_to_resume(&mut clients);
            assert_unique(&clients);
            done += clients.len();
            for index in clients.drain(..) {
                if self.core.has_client(index) {
                    self.core.client_resume(index);
                    if let Some(client) = self.dedicated.clients.get_mut(&index) {
                        client.is_paused = false;
                        continue;
                    }
                    match self.transaction_clients.get_mut(&index) {
                        Some(client) => client.is_paused = false,
                        None => self.peer(index).is_paused = false,
                    }
                    self.read_client(index);
                }
            }
            self.core.take_upstreams_to_resume(&mut upstreams);
            assert_unique(&upstreams);
            done += upstreams.len();
            for index in upstreams.drain(..) {
                if let Some(connection) = self.connections.get_mut(&index) {
                    connection.is_paused = false;
                    self.read_upstream(index);
                }
            }
            if done == 0 {
                return;
            }
        }
    }

    fn flush_upstream(&mut self, index: UpstreamIndex) {
        if !self.core.has_upstream(index) {
            return;
        }
        match self.core.upstream_state(index) {
            None => {
                self.connections.remove(&index);
                self.activity += 1;
                return self.core.remove_upstream(index);
            }
            Some(ConnectionState::Down) => return self.connect(index),
            Some(ConnectionState::Connecting) => return,
            Some(ConnectionState::Up) => {}
        }
        let output = self.core.upstream_output(index);
        let Some(connection) = self.connections.get_mut(&index) else {
            panic!("up, but not connected")
        };
        let room = if self.is_ending { usize::MAX } else { 600_000 };
        let length = output
            .len()
            .min(room - connection.session.inbox.len().min(room));
        if length > 0 {
            connection
                .session
                .inbox
                .extend_from_slice(&output[..length]);
            self.activity += 1;
            self.core.upstream_sent(index, length);
        }
    }

    fn connect(&mut self, index: UpstreamIndex) {
        let label = self.core.server(index).label.clone();
        let mode = self.servers[&label].mode;
        self.activity += 1;
        if mode == Mode::Refuses && self.rng.once_in(3) {
            return self.core.upstream_failed(index, Failure::HostDown);
        }
        self.core.upstream_connecting(index);
        assert!(
            !self.connections.contains_key(&index),
            "a place is used twice"
        );
        self.connections.insert(
            index,
            ServerConnection {
                label,
                ..ServerConnection::default()
            },
        );
    }

    /// Lets a server accept or refuse a connection, or reply to some requests.
    pub(super) fn server_works(&mut self, index: UpstreamIndex) {
        let Some(connection) = self.connections.get_mut(&index) else {
            return;
        };
        let server = self
            .servers
            .get_mut(&connection.label)
            .expect("all servers are there");
        if self.core.upstream_state(index).is_none() || server.mode == Mode::Stalls {
            return;
        }
        if !connection.is_up {
            self.activity += 1;
            if server.mode == Mode::Refuses {
                return self.core.upstream_failed(index, Failure::Refused);
            }
            connection.is_up = true;
            return self.core.upstream_up(index);
        }
        let faulty = self.faults && !self.is_ending;
        for _ in 0..1 + self.rng.below(5) {
            let out_of_memory = faulty && self.rng.once_in(60);
            if !server.respond(&mut connection.session, out_of_memory) {
                break;
            }
            self.activity += 1;
        }
        let label = connection.label.clone();
        self.judge_events(&label);
        // The server has read some requests, so the proxy can write again.
        self.flush_upstream(index);
    }

    /// Gives the core bytes that a server has sent.
    pub(super) fn read_upstream(&mut self, index: UpstreamIndex) {
        let Some(connection) = self.connections.get_mut(&index) else {
            return;
        };
        if connection.is_paused || !connection.is_up || self.core.upstream_state(index).is_none() {
            return;
        }
        if !self.core.upstream_wants_read(index) {
            connection.is_paused = true;
            return;
        }
        let left = connection.session.outbox.len();
        let mut length = match self.rng.below(4) {
            0 => 1,
            1 => 1 + self.rng.below(left.clamp(1, 500)),
            _ => left.min(65_536),
        };
        length = length.min(left);
        if let Some(bytes_left) = &mut connection.bytes_until_failure {
            length = length.min(*bytes_left);
            *bytes_left -= length;
            if length == 0 {
                let failure = [Failure::Closed, Failure::Reset][self.rng.below(2)];
                self.activity += 1;
                return self.core.upstream_failed(index, failure);
            }
        }
        if length > 0 {
            self.activity += 1;
            self.core
                .upstream_input(index, &connection.session.outbox[..length]);
            connection.session.outbox.drain(..length);
        }
    }

    /// Causes any fault, or repairs a server.
    pub(super) fn cause_fault(&mut self) {
        match self.rng.below(8) {
            0 | 1 => {
                let at = self.rng.below(self.servers.len());
                let mode = [Mode::Serves, Mode::Refuses, Mode::Stalls][self.rng.below(3)];
                if let Some((label, server)) = self.servers.iter_mut().nth(at) {
                    server.mode = mode;
                    if mode == Mode::Refuses {
                        self.connections
                            .values_mut()
                            .filter(|connection| connection.label == *label)
                            .for_each(|connection| connection.bytes_until_failure = Some(0));
                    }
                }
            }
            2 => {
                // A connection fails, perhaps in the middle of a reply.
                let limit = [3, 100, 100_000][self.rng.below(3)];
                let bytes_left = self.rng.below(limit);
                let at = self.rng.below(self.connections.len());
                if let Some(connection) = self.connections.values_mut().nth(at) {
                    connection.bytes_until_failure = Some(bytes_left);
                }
            }
            3 => self.with_connection(World::send_stray_reply),
            4 => self.with_connection(|world, index| {
                let connection = world
                    .connections
                    .get_mut(&index)
                    .expect("chosen from the list");
                if connection.is_up && world.core.upstream_state(index).is_some() {
                    world.activity += 1;
                    world.core.upstream_failed(index, Failure::BrokenPipe);
                }
            }),
            5 => {
                // In the real proxy, health checks take ejected servers back.
                for plan in &self.plans {
                    for server in plan.health.servers.indices() {
                        plan.health.restore(server);
                    }
                }
            }
            6 => {
                let pool = self.rng.below(self.plans.len());
                let servers = &self.plans[pool].health.servers;
                let server = ServerIndex::new(self.rng.below(servers.len()));
                self.core.leave_address(&servers[server], |_| true);
            }
            _ => {
                let at = self.rng.below(self.servers.len());
                if let Some(server) = self.servers.values_mut().nth(at) {
                    server.mode = Mode::Serves;
                }
            }
        }
    }

    /// Sends a reply without a request. Only on an idle connection, because the core could not notice it on others.
    fn send_stray_reply(&mut self, index: UpstreamIndex) {
        let Some(connection) = self.connections.get_mut(&index) else {
            return;
        };
        let quiet = connection.session.outbox.is_empty() && connection.session.inbox.is_empty();
        let up = &self.core.upstreams.connections[index];
        if connection.is_up
            && quiet
            && !up.link.is_closed()
            && up.pending.is_empty()
            && !up.flow.is_blocked()
        {
            self.activity += 1;
            self.core.upstream_input(index, b"+STRAY\r\n");
        }
    }

    /// Reloads the configuration, perhaps with another server, another setting, or a pool less.
    pub(super) fn reload(&mut self) {
        self.summary.reloads += 1;
        let mut pools: Vec<PoolConfig> = self
            .plans
            .iter()
            .map(|plan| PoolConfig::clone(&plan.conf))
            .collect();
        if self.faults {
            let at = self.rng.below(pools.len());
            let several = pools.len() > 1;
            let number: usize = pools[at].name[1..].parse().expect("names are numbers");
            let pool = &mut pools[at];
            match self.rng.below(6) {
                0 if pool.servers.len() > 1 => drop(pool.servers.remove(ServerIndex::FIRST)),
                1 => {
                    let new = make_server(number, 4 + self.rng.below(3));
                    if pool.servers.iter().all(|server| server.label != new.label) {
                        pool.servers.push(new);
                    }
                }
                2 => pool.server_connections = if pool.server_connections == 1 { 2 } else { 1 },
                3 => pool.timeout = Some(Duration::from_millis(60)),
                4 if several => {
                    let gone = pools.remove(at).name;
                    for peer in self.peers.values_mut().filter(|peer| peer.pool == gone) {
                        peer.pool_is_gone = true;
                    }
                }
                _ => pool.auto_eject_hosts = !pool.auto_eject_hosts,
            }
        }
        self.serve(pools);
    }
}
