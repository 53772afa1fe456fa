//! What the tests share: a root with a file of routes.

use std::net::SocketAddr;
use std::process::Command;

use tempfile::TempDir;
use testing::http::{self, Response};
use testing::server::Server;
use testing::{Child, child, free_address, wait};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_scatter-gather");

/// A running root.
pub(crate) struct Root {
    pub(crate) dir: TempDir,
    pub(crate) child: Child,
    pub(crate) at: SocketAddr,
    pub(crate) probe: SocketAddr,
    pub(crate) admin: SocketAddr,
}

impl Root {
    /// With these routes, each without its braces.
    pub(crate) fn start(routes: &[&str]) -> Self {
        Self::start_as(routes, &[], |command| command)
    }

    /// With further flags, by a command that runs the one it is given.
    pub(crate) fn start_as(
        routes: &[&str],
        flags: &[&str],
        around: impl FnOnce(Command) -> Command,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [at, probe, admin] = [free_address(), free_address(), free_address()];
        let config = dir.path().join("routes.yml");
        write(&config, routes);
        let [listen, probe_addr, admin_addr] = [at, probe, admin].map(|it| it.to_string());
        let mut command = child::command(
            PROGRAM,
            &["run", "--log-format", "json", "--listen", &listen],
        );
        command
            .args([
                "--probe-addr",
                &probe_addr,
                "--admin-addr",
                &admin_addr,
                "--config",
            ])
            .arg(config);
        command.args(flags);
        let child = Child::start(around(command));
        let root = Self {
            dir,
            child,
            at,
            probe,
            admin,
        };
        Self::wait_until_ready(probe);
        root
    }

    pub(crate) fn wait_until_ready(probe: SocketAddr) {
        wait::until("it is ready", || {
            http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
        });
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        http::get(self.at, path).unwrap()
    }

    /// Sends a request for which `hanging` leaves never respond, with a timeout that all others meet. The timeout is
    /// short at first, and doubles as long as this machine is too slow for it. The route's own must be longer.
    pub(crate) fn get_despite(&self, hanging: usize, path: &str) -> Response {
        let mut timeout_ms = 250;
        wait::until_some("only the hanging leaves are too late", || {
            timeout_ms *= 2;
            let timeout = timeout_ms.to_string();
            let headers = [("Scatter-Timeout-Ms", timeout.as_str())];
            let response = http::call(self.at, "GET", path, &headers, "").unwrap();

            let late: usize = response
                .header("scatter-coverage")?
                .split(", ")
                .find_map(|count| count.strip_prefix("timeout="))?
                .parse()
                .ok()?;
            let is_in_time = late <= hanging && !response.text().contains("merge_timeout");
            is_in_time.then_some(response)
        })
    }

    /// The value of a series, whose name is given without the prefix of the image.
    pub(crate) fn metric(&self, series: &str) -> u64 {
        let metrics = http::get(self.probe, "/metrics").unwrap().text();
        let (_, rest) = metrics
            .split_once(&format!("\nscatter_gather_{series} "))
            .unwrap();
        rest.lines().next().unwrap().parse().unwrap()
    }

    /// The member `service` of the status.
    pub(crate) fn service(&self) -> serde_json::Value {
        http::get(self.admin, "/mgmt/v1/status").unwrap().json()["service"].take()
    }

    /// The most memory that the process has had so far. The value can fall a little, because the kernel records
    /// an earlier peak from approximate counters.
    pub(crate) fn peak_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.pid())).unwrap();
        let (_, rest) = status.split_once("VmHWM:").unwrap();
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Other routes, and a reload.
    pub(crate) fn reload(&self, routes: &[&str]) {
        write(&self.dir.path().join("routes.yml"), routes);
        self.child.signal(testing::Signal::SIGHUP);
        self.child.logged("configuration reloaded");
    }
}

fn write(path: &std::path::Path, routes: &[&str]) {
    let routes: Vec<String> = routes
        .iter()
        .map(|route| {
            // The default of a second is too short for a busy machine.
            let timeout = if route.contains("timeout:") {
                ""
            } else {
                "timeout: 1m, "
            };
            format!("- {{{timeout}{route}}}\n")
        })
        .collect();
    std::fs::write(path, format!("routes:\n{}", routes.concat())).unwrap();
}

/// Waits until a server listens on a port of 127.0.0.1.
pub(crate) fn listening(port: u16) {
    wait::until("it listens", || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
}

/// Writes a self-signed certificate for localhost, `own.pem`, and its key, `own.key`.
pub(crate) fn certify(dir: &std::path::Path) {
    let own = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    std::fs::write(dir.join("own.pem"), own.cert.pem()).unwrap();
    std::fs::write(dir.join("own.key"), own.signing_key.serialize_pem()).unwrap();
}

/// The header with which a leaf declares a JSON response.
pub(crate) const JSON: &str = "Content-Type: application/json\r\n";

/// A leaf that responds with the part that was requested, as `{"part": "0/4"}`.
pub(crate) fn leaf() -> Server {
    Server::streaming(|request, stream| {
        let query = request.path.split_once('?').map_or("", |(_, query)| query);
        let value = |name: &str| {
            query
                .split('&')
                .filter_map(|pair| pair.split_once('='))
                .find(|(key, _)| *key == name)
                .map_or("", |(_, value)| value)
        };
        let body = format!("{{\"part\": [\"{}/{}\"]}}", value("part"), value("of"));
        testing::server::respond(stream, 200, JSON, &body)
    })
}
