//! The status leaves `ok` for each broken dependency or setting, and returns after the repair.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use tempfile::TempDir;
use testing::server::{Server, respond};
use testing::verdict::{self, Fault, Scene};
use testing::{free_address, http};

use crate::harness::{JSON, Root};

/// A server whose status can be changed. It refuses the query `bad`.
struct Dependency {
    server: Server,
    status: Arc<AtomicU16>,
}

/// A route with a built-in merger, and one with a merge container and a file of leaves.
struct Search {
    root: Root,
    leaf: Dependency,
    container: Dependency,
    collector: Dependency,
    dir: TempDir,
    routes: String,
}

impl Dependency {
    fn start() -> Self {
        let status = Arc::new(AtomicU16::new(200));
        let current = Arc::clone(&status);
        let server = Server::streaming(move |request, stream| {
            let status = if request.path.contains("bad") {
                400
            } else {
                current.load(Relaxed)
            };
            respond(stream, status, JSON, r#"{"hits":[{"score":1}]}"#)
        });
        Self { server, status }
    }

    fn url(&self) -> String {
        format!("http://{}/", self.server.address)
    }
}

impl Search {
    fn start() -> Self {
        let [leaf, container, collector] = [(); 3].map(|()| Dependency::start());
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("leaves");
        fs::write(&file, format!("0: {}", leaf.url())).unwrap();
        // With a timeout above the shortened lifetime of events, a finding would expire between two requests.
        let builtin = format!(
            "path: /builtin, shards: 2, timeout: 2s, leaf: {{url: '{}'}}, \
             merge: {{topk: {{at: /hits, by: /score, n: 1}}}}",
            leaf.url()
        );
        let remote = format!(
            "path: /remote, timeout: 2s, leaf: {{file: {}}}, merge: {{url: '{}'}}",
            file.display(),
            container.url()
        );
        let root = Root::start_as(
            &[&builtin, &remote],
            &["--otlp", &collector.url()],
            |mut command| {
                command.envs(verdict::VARIABLES);
                command
            },
        );
        let routes = fs::read_to_string(root.dir.path().join("routes.yml")).unwrap();
        Self {
            root,
            leaf,
            container,
            collector,
            dir,
            routes,
        }
    }

    fn load(&self, routes: &str) {
        fs::write(self.root.dir.path().join("routes.yml"), routes).unwrap();
        http::call(
            self.root.admin,
            "POST",
            "/mgmt/v1/reload",
            &[("X-Mgmt", "1")],
            "",
        )
        .unwrap();
    }

    fn edit(&self, right: &str, wrong: &str) {
        self.load(&self.routes.replace(right, wrong));
    }

    fn disconnect(&self, dependency: &Dependency) {
        self.edit(&dependency.url(), &format!("http://{}/", free_address()));
    }

    fn repair(&mut self) {
        for dependency in [&self.leaf, &self.container, &self.collector] {
            dependency.status.store(200, Relaxed);
            dependency.server.set_open(true);
        }
        fs::write(
            self.dir.path().join("leaves"),
            format!("0: {}", self.leaf.url()),
        )
        .unwrap();
        self.load(&self.routes);
    }
}

impl Scene for Search {
    fn admin(&self) -> SocketAddr {
        self.root.admin
    }

    fn job_works(&mut self) -> bool {
        ["/builtin", "/remote"]
            .iter()
            .all(|path| self.root.get(path).status == 200)
    }

    fn disturb(&mut self) {
        assert_eq!(self.root.get("/builtin?bad").status, 400);
        assert_eq!(self.root.get("/remote?bad").status, 400);
        assert_eq!(self.root.get("/nowhere").status, 404);
        self.container.status.store(400, Relaxed);
        assert_eq!(self.root.get("/remote").status, 400);
        self.container.status.store(200, Relaxed);
        self.load(&self.routes);
    }
}

fn outage(name: &'static str, finding: &'static str, inject: fn(&mut Search)) -> Fault<Search> {
    Fault {
        name,
        stops_job: true,
        finding,
        inject,
        repair: Search::repair,
    }
}

fn flaw(name: &'static str, finding: &'static str, inject: fn(&mut Search)) -> Fault<Search> {
    Fault {
        stops_job: false,
        ..outage(name, finding, inject)
    }
}

#[test]
fn green_means_working() {
    let faults = [
        outage("leaf is down", "refused", |it| it.disconnect(&it.leaf)),
        outage("leaf fails", "status 500", |it| {
            it.leaf.status.store(500, Relaxed)
        }),
        outage("all data is gone", "decline nearly all", |it| {
            it.leaf.status.store(404, Relaxed)
        }),
        outage("leaf hangs", "timed out", |it| {
            it.leaf.server.set_open(false)
        }),
        outage("wrong leaf path", "`leaf`", |it| {
            it.edit(&it.leaf.url(), &format!("{}bad", it.leaf.url()))
        }),
        outage("merger is down", "a merge failed", |it| {
            it.disconnect(&it.container)
        }),
        outage("merger fails", "status 500", |it| {
            it.container.status.store(500, Relaxed)
        }),
        outage("merger hangs", "while merging", |it| {
            it.container.server.set_open(false)
        }),
        outage("wrong merger path", "a merge was refused", |it| {
            it.edit(&it.container.url(), &format!("{}bad", it.container.url()))
        }),
        outage("wrong at", "no list at /rows", |it| {
            it.edit("/hits", "/rows")
        }),
        outage("wrong by", "sort by at /rank", |it| {
            it.edit("/score", "/rank")
        }),
        outage("low limit", "leaf-max", |it| {
            it.edit("shards: 2", "leaf-max: 1")
        }),
        flaw("invalid routes", "routes.yml", |it| it.load("routes: [")),
        flaw("no file of leaves", "known leaves", |it| {
            fs::remove_file(it.dir.path().join("leaves")).unwrap()
        }),
        flaw("collector refuses", "--otlp", |it| {
            it.collector.status.store(404, Relaxed)
        }),
    ];
    verdict::check(Search::start, &faults);
}

#[test]
fn a_rare_failure_is_a_warning_and_a_shard_without_its_data_is_trouble() {
    let leaf = Server::streaming(|request, stream| match request.header("scatter-shard") {
        Some("1") if request.path.contains("lost") => respond(stream, 404, JSON, "{}"),
        _ if request.path.contains("scalar") => respond(stream, 200, JSON, "2"),
        _ => respond(stream, 200, JSON, "[1]"),
    });
    let start = |merge| {
        Root::start(&[&format!(
            "path: /, shards: 3, timeout: 20s, policy: best-effort, leaf: {{url: 'http://{}'}}, merge: {merge}",
            leaf.address
        )])
    };
    let send = |root: &Root, path, count| (0..count).for_each(|_| drop(root.get(path)));

    let root = start("concat");
    send(&root, "/", 50);
    send(&root, "/scalar", 1);
    send(&root, "/", 50);
    assert_eq!(root.service()["level"], "warning");
    send(&root, "/lost", 10);
    let finding = &root.service()["findings"][0];
    assert_eq!(finding["level"], "trouble");
    for text in ["shard 1", "404", "this shard's data"] {
        assert!(finding.to_string().contains(text), "{finding}");
    }

    let lookup = start("first");
    send(&lookup, "/lost", 20);
    assert_ne!(lookup.service()["level"], "trouble");
}
