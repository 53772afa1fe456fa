//! The options of a test client.

/// Which requests a client sends, and which replies it accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setting {
    /// Whether the client speaks Redis or memcached.
    pub redis: bool,
    /// Whether error replies from servers are accepted.
    pub fails: bool,
    /// Whether missing values and older values are accepted.
    pub forgets: bool,
    /// Whether some values have several 100 KB. A connection may then be closed in the middle of a reply.
    pub large: bool,
    /// Whether the servers are simulated. They repeat the key in each reply. Keys have the form
    /// `{base}number`: the value belongs to the base, and the number makes each reply unique.
    pub simulated: bool,
    /// Simulation: send only requests that twemproxy also supports.
    pub strict: bool,
    /// Simulation: switch to RESP3 now and then.
    pub resp3: bool,
    /// Simulation: send `flush_all` now and then.
    pub flush_all: bool,
    /// Simulation: the password that the client sends first.
    pub password: Option<&'static str>,
}
