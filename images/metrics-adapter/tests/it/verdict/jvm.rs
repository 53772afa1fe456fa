//! The same for a real JVM.

use std::net::SocketAddr;

use tempfile::TempDir;
use testing::verdict::{self, Fault, Scene};

use crate::support::adapter::Adapter;
use crate::support::jvm::{Jdk, Jvm, Launch};

struct Pod {
    adapter: Adapter,
    jvm: Jvm,
    uptime: Option<String>,
    _dir: TempDir,
}

fn start() -> Pod {
    let jvm = Launch::new(&Jdk::any().unwrap()).agent().start();
    let (adapter, _dir) = super::start(&format!(
        "{{type: jmx, name: shop, target: '127.0.0.1:{}'}}",
        jvm.port()
    ));
    Pod {
        adapter,
        jvm,
        uptime: None,
        _dir,
    }
}

impl Scene for Pod {
    fn admin(&self) -> SocketAddr {
        self.adapter.admin
    }

    fn job_works(&mut self) -> bool {
        // The last values of a JVM that hangs stay on the page.
        let page = self.adapter.get("/metrics").text();
        let uptime = page
            .lines()
            .find(|line| line.starts_with("java_lang_Runtime_Uptime"))
            .map(str::to_owned);
        uptime.is_some() && std::mem::replace(&mut self.uptime, uptime.clone()) != uptime
    }

    fn disturb(&mut self) {
        assert_eq!(self.adapter.get("/probe").status / 100, 4);
    }
}

#[test]
fn the_level_follows_the_faults() {
    if Jdk::any().is_none() {
        return;
    }
    let faults: &[Fault<Pod>] = &[Fault {
        name: "the JVM hangs",
        stops_job: true,
        finding: "shop: down",
        inject: |pod| pod.jvm.freeze(true),
        repair: |pod| pod.jvm.freeze(false),
    }];
    verdict::check(start, faults);
}
