//! Splits a request with several keys: each server gets a fragment with its keys. In a cluster, each
//! slot does.

use timestamps::MonotonicUs;

use crate::config::Compat;
use crate::failure::Failure;
use crate::pool::Pool;
use crate::table::{ServerIndex, TableIndex, UpstreamIndex};

/// Value of [`SplitPlan::fragment_of_group`] for groups that have no key of the request.
const NO_FRAGMENT: u16 = u16::MAX;

/// The fragments of a request, and the keys that belong to each.
#[derive(Debug, Default)]
pub(crate) struct SplitPlan {
    pub(crate) fragments: Vec<Target>,
    /// For each key the number of its fragment.
    pub(crate) order: Vec<u16>,
    /// For each [`Target::group`] the number of its fragment.
    fragment_of_group: Vec<u16>,
}

/// Where one fragment of a request goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    /// Index of the server in its pool, or why the keys have none.
    pub(crate) server: Result<ServerIndex, Failure>,
    /// The slot of the keys in a cluster. In other pools the index of their server, or the next one if they have none.
    pub(crate) group: usize,
    /// Number of keys.
    pub(crate) keys: usize,
    /// Set when the beginning of the fragment is in the output of a connection.
    pub(crate) queued: Option<QueuedFragment>,
}

/// A fragment whose beginning is in the output of a connection. Its keys are appended next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueuedFragment {
    /// Index of the connection in `Upstreams::connections`.
    pub(crate) upstream: UpstreamIndex,
    /// Length of the output before the keys are appended, in bytes.
    pub(crate) out_bytes: usize,
}

impl SplitPlan {
    /// Adds all keys to the fragments of their servers. Keys without a server share a fragment, which
    /// will fail.
    pub(crate) fn place<'a>(
        &mut self,
        pool: &mut Pool,
        keys: impl Iterator<Item = &'a [u8]>,
        now: MonotonicUs,
    ) {
        let server_count = pool.server_count();
        for key in keys {
            let server = pool.locate(key, now);
            let group = if pool.is_cluster() {
                usize::from(pool.slot(key))
            } else {
                server.map_or(server_count, ServerIndex::position)
            };
            if group >= self.fragment_of_group.len() {
                self.fragment_of_group.resize(group + 1, NO_FRAGMENT);
            }
            let fragment = &mut self.fragment_of_group[group];
            if *fragment == NO_FRAGMENT {
                *fragment = self.fragments.len() as u16;
                self.fragments.push(Target {
                    server,
                    group,
                    keys: 0,
                    queued: None,
                });
            }
            self.fragments[usize::from(*fragment)].keys += 1;
            self.order.push(*fragment);
        }
    }

    /// The only target of a request that need not be split.
    ///
    /// A strict pool also splits a request with several keys on the same server, as nutcracker
    /// does. Clients notice the difference when the server fails.
    pub(crate) fn only(&self, compat: Compat) -> Option<Target> {
        let needs_no_split = if compat == Compat::Strict {
            self.order.len() == 1
        } else {
            self.fragments.len() == 1
        };
        self.fragments.first().copied().filter(|_| needs_no_split)
    }

    /// Empties the plan for the next request, and frees the memory of unusually long lists of keys.
    pub(crate) fn clear(&mut self) {
        for target in self.fragments.drain(..) {
            self.fragment_of_group[target.group] = NO_FRAGMENT;
        }
        self.fragments.shrink_to(1024);
        self.order.clear();
        self.order.shrink_to(1024);
    }
}
