//! With each backend, the status leaves `ok` while the application cannot get or renew its lease.

use std::net::SocketAddr;

use testing::verdict::{self, Fault, Scene, VARIABLES};
use testing::{Child, child, http};
use tokio::runtime::Runtime;

use crate::support::apiserver::ApiServer;
use crate::support::{Group, etcd};

/// An application, its sidecar's ports, and the processes behind them.
struct Pod<B> {
    http: SocketAddr,
    admin: SocketAddr,
    backend: B,
    _sidecar: Option<Child>,
    locks: u32,
}

impl<B> Pod<B> {
    fn start(flags: &[&str], backend: B) -> Self {
        let mut command = child::command(env!("CARGO_BIN_EXE_leader-elector"), flags);
        command
            .envs(VARIABLES)
            .args([
                "--id=app-0",
                "--mode=auto",
                "--http=127.0.0.1:0",
                "--log-format=json",
            ])
            .args(["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]);
        let sidecar = Child::start(command);
        Self {
            http: sidecar.address("http"),
            admin: sidecar.address("admin"),
            backend,
            _sidecar: Some(sidecar),
            locks: 0,
        }
    }

    fn acquire(&self, body: &str) -> u16 {
        let path = format!("/v1/elections/lock-{}/acquire", self.locks);
        http::post(self.http, &path, body).map_or(0, |response| response.status)
    }
}

impl<B> Scene for Pod<B> {
    fn admin(&self) -> SocketAddr {
        self.admin
    }

    fn job_works(&mut self) -> bool {
        self.locks += 1;
        self.acquire("{}") == 200
    }

    fn disturb(&mut self) {
        assert_eq!(self.acquire("{"), 400);
    }
}

#[test]
fn the_level_follows_the_members_of_a_raft_group() {
    let start = || {
        let group = Group::start(3, &["--mode=auto"]);
        Pod {
            http: group.member(0).http,
            admin: group.member(0).admin,
            backend: group,
            _sidecar: None,
            locks: 0,
        }
    };
    let faults: &[Fault<Pod<Group>>] = &[
        Fault {
            name: "one member is down",
            stops_job: false,
            finding: "app-2",
            inject: |pod| pod.backend.kill(2),
            repair: |pod| {
                pod.backend.launch(2);
                pod.backend.introduce();
            },
        },
        Fault {
            name: "no quorum",
            stops_job: true,
            finding: "start a majority",
            inject: |pod| (1..3).for_each(|number| pod.backend.kill(number)),
            repair: |pod| {
                (1..3).for_each(|number| pod.backend.launch(number));
                pod.backend.introduce();
            },
        },
    ];
    verdict::check(start, faults);
}

#[test]
fn the_level_follows_etcd() {
    let start = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let server = runtime.block_on(etcd::Server::start());
        Pod::start(
            &["--backend=etcd", "--etcd-endpoints", &server.url()],
            (server, runtime),
        )
    };
    let fault: Fault<Pod<(etcd::Server, Runtime)>> = Fault {
        name: "etcd is down",
        stops_job: true,
        finding: "--etcd-endpoints",
        inject: |pod| pod.backend.0.kill(),
        repair: |pod| {
            let (server, runtime) = &mut pod.backend;
            runtime.block_on(server.revive());
        },
    };
    verdict::check(start, &[fault]);
}

#[test]
fn the_level_follows_the_api_server() {
    let start = || {
        let server = ApiServer::start();
        Pod::start(
            &[
                "--backend=kubernetes",
                "--election-namespace=ns",
                "--kubernetes-url",
                &server.url(),
            ],
            server,
        )
    };
    let faults: &[Fault<Pod<ApiServer>>] = &[
        Fault {
            name: "API server is down",
            stops_job: true,
            finding: "service account",
            inject: |pod| pod.backend.fault(|it| it.away = true),
            repair: |pod| pod.backend.fault(|it| it.away = false),
        },
        Fault {
            name: "missing role",
            stops_job: true,
            finding: "service account",
            inject: |pod| pod.backend.fault(|it| it.forbidden = true),
            repair: |pod| pod.backend.fault(|it| it.forbidden = false),
        },
        Fault {
            name: "role without create",
            stops_job: true,
            finding: "service account",
            inject: |pod| pod.backend.fault(|it| it.no_create = true),
            repair: |pod| pod.backend.fault(|it| it.no_create = false),
        },
        Fault {
            name: "missing namespace",
            stops_job: true,
            finding: "service account",
            inject: |pod| pod.backend.fault(|it| it.no_namespace = true),
            repair: |pod| pod.backend.fault(|it| it.no_namespace = false),
        },
    ];
    verdict::check(start, faults);
}
