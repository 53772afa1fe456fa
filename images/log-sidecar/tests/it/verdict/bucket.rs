//! The same for an S3 server.

use std::net::SocketAddr;
use std::sync::OnceLock;

use testing::proxy::{self, FaultProxy};
use testing::verdict::{self, Fault, Scene, VARIABLES};
use testing::{free_address, seaweed};

use super::{CONFIG, Pod};
use crate::harness::Rig;

static STORE: OnceLock<SocketAddr> = OnceLock::new();

struct PodWithBucket {
    pod: Pod,
    /// Only the sidecar reaches the store through this proxy.
    network: FaultProxy,
}

fn start() -> PodWithBucket {
    let store = *STORE.get().unwrap();
    let network = FaultProxy::start(store, |_, _| proxy::Fault::Close);
    network.set_bad(false);
    let bucket = format!("{}/{}", seaweed::own_bucket(), network.address.port());
    let mut rig = Rig::s3(&format!("http://{}", network.address), &bucket, CONFIG);
    for (name, value) in VARIABLES {
        rig = rig.with_variable(name, value);
    }
    rig.configure("*.log*");
    let admin = free_address();
    let sidecar = rig.start_with_ports(free_address(), admin);

    let config = std::fs::read_to_string(rig.config()).unwrap();
    std::fs::write(
        rig.config(),
        config.replace(&network.address.to_string(), &store.to_string()),
    )
    .unwrap();
    let mut pod = Pod {
        sidecar,
        rig,
        admin,
        file: "a.log",
        lines: 0,
    };
    pod.write_line();
    PodWithBucket { pod, network }
}

impl Scene for PodWithBucket {
    fn admin(&self) -> SocketAddr {
        self.pod.admin
    }

    fn job_works(&mut self) -> bool {
        self.pod.job_works()
    }

    fn disturb(&mut self) {
        self.pod.disturb();
    }
}

#[test]
fn the_level_follows_the_faults() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    STORE.set(([127, 0, 0, 1], port).into()).unwrap();
    let faults: &[Fault<PodWithBucket>] = &[Fault {
        name: "the store is unreachable",
        stops_job: true,
        finding: "fails: ",
        inject: |scene| scene.network.set_bad(true),
        repair: |scene| scene.network.set_bad(false),
    }];
    verdict::check(start, faults);
}
