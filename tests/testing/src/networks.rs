//! Runs an image's main job on networks that differ from that of a developer's machine.
//!
//! The job is the [transcript](crate::transcript) `tests/networks/main_job.txt`. Its commands run on the host `pod.test`,
//! and `peer COMMAND` runs one on `peer.test`. Both are network namespaces of the test, so all ports are free. The
//! names come from a real DNS server, and `/etc/hosts` has `localhost` for both 127.0.0.1 and `::1`.

use std::path::Path;

use crate::transcript::Session;
use crate::{needs, python, seaweed};

/// Creates the hosts, and prints the id of a process in the pod.
const SETUP: &str = include_str!("networks/setup.sh");

/// Makes a test of an image's main job for each [`Network`].
///
/// ```text
/// testing::networks!(env!("CARGO_BIN_EXE_…"));
/// ```
#[macro_export]
macro_rules! networks {
    ($program:expr) => {
        const MAIN_JOB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/networks/main_job.txt");

        #[test]
        fn the_main_job_works_with_only_ipv6() {
            $crate::networks::Network::OnlyIpv6.follow($program.as_ref(), MAIN_JOB.as_ref());
        }

        #[test]
        fn the_main_job_works_with_a_silent_first_name_server() {
            $crate::networks::Network::SilentNameServer
                .follow($program.as_ref(), MAIN_JOB.as_ref());
        }
    };
}

/// The network between the pod and its peer.
#[derive(Clone, Copy, Debug)]
pub enum Network {
    /// IPv4 exists only on loopback, as in a pod of an IPv6 cluster.
    OnlyIpv6,
    /// IPv4, and packets for the first of two name servers vanish. Every lookup of our binaries takes 5 seconds.
    SilentNameServer,
}

impl Network {
    /// Runs the commands of a transcript in the pod of a new network.
    ///
    /// # Panics
    /// A command printed something else than expected.
    pub fn follow(self, program: &Path, transcript: &Path) {
        needs::namespaces(&["--net", "--mount"]);
        for name in ["dnsmasq", "ip", "nsenter"] {
            needs::program(name);
        }
        needs::file("/proc/net/if_inet6", "IPv6");

        let mut session = Session::new(program);
        if std::fs::read_to_string(transcript)
            .unwrap()
            .contains(" weed ")
        {
            let Some(programs) = python::programs(seaweed::PACKAGE) else {
                return;
            };
            session.add_to_path(&programs);
        }
        let pod = session.prepare(&format!("network={self:?}\n{SETUP}"));
        session.enter_namespaces_of(&pod);
        if let Err(failure) = session.follow(transcript) {
            panic!("{failure}");
        }
    }
}
