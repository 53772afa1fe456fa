//! Runs all seven binaries with real servers behind them, uses them and breaks them.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use testing::redis::Redis;
use testing::{Child, Signal, child, free_address, free_port, http, wait};

use super::prometheus::Target;

pub(super) struct System {
    /// The running programs, by the names that their pods would have.
    pods: BTreeMap<String, Child>,
    targets: Vec<Target>,
    redis: [Redis; 2],
    /// The peer ports of leader-elector.
    members: [SocketAddr; 3],
    proxy: SocketAddr,
    search: SocketAddr,
    statsd: SocketAddr,
    /// The metrics port of metrics-adapter.
    page: SocketAddr,
    queue: SocketAddr,
    /// The working directory of all programs.
    dir: TempDir,
}

// === Starting ===

impl System {
    pub(super) fn start() -> Result<Self> {
        let mut system = Self {
            pods: BTreeMap::new(),
            targets: Vec::new(),
            redis: [Redis::start(&[]), Redis::start(&[])],
            members: [free_address(), free_address(), free_address()],
            proxy: free_address(),
            search: free_address(),
            statsd: free_address(),
            page: free_address(),
            queue: free_address(),
            dir: tempfile::tempdir()?,
        };
        system.start_members()?;
        system.start_scheduled_job()?;
        system.start_proxy()?;
        let leaves = system.start_leaves()?;
        system.start_search(leaves)?;
        system.start_adapter(leaves[1])?;
        system.start_log_sidecar("web", "1s")?;
        system.start_log_sidecar("audit", "1h")?;
        system.start_queue()?;
        system.start_worker();
        system.submit("good")?;
        Ok(system)
    }

    pub(super) fn targets(&self) -> &[Target] {
        &self.targets
    }

    fn start_members(&mut self) -> Result<()> {
        self.write("healthy", "")?;
        let addresses = self.members;
        let [first, second, third] = addresses;
        for (number, address) in addresses.iter().enumerate() {
            let api = free_address();
            let args = format!(
                "--id app-{number} --election jobs --http {api} --mode auto --app-health-file healthy \
                 --storage memory --insecure-peers --peer-listen {address} \
                 --peers app-0={first},app-1={second},app-2={third}"
            );
            self.run("app", number, "leader-elector", &args);
        }
        Ok(())
    }

    /// Starts a group of one at the address of `app-1`, which must have been killed.
    pub(super) fn start_second_group(&mut self) {
        let address = self.members[1];
        let api = free_address();
        let args = format!(
            "--id app-1 --http {api} --storage memory --insecure-peers --peer-listen {address} --peers app-1={address}"
        );
        self.run("app", 1, "leader-elector", &args);
    }

    /// Starts a sidecar, and a job that succeeds every other second while the file `backups` exists.
    fn start_scheduled_job(&mut self) -> Result<()> {
        self.write("backups", "")?;
        let (api, peer) = (free_address(), free_address());
        let args = format!(
            "--id backup-0 --election backup --http {api} --storage memory \
             --peer-listen {peer} --peers backup-0={peer}"
        );
        self.run("backup", 0, "leader-elector", &args);

        let args = format!("exec --http {api} --state-file backup.state");
        let mut job = self.command("leader-elector", &args);
        job.args(["--schedule", "*/2 * * * * *", "--", "test", "-e", "backups"]);
        self.pods.insert("backup-job".to_owned(), Child::start(job));
        Ok(())
    }

    fn start_proxy(&mut self) -> Result<()> {
        let listen = self.proxy;
        let [first, second] = self.redis.each_ref().map(|server| server.port);
        let pools = format!(
            "db:\n  listen: {listen}\n  redis: true\n  hash: murmur\n  servers:\n    \
             - 127.0.0.1:{first}:1 first\n    - 127.0.0.1:{second}:1 second\n"
        );
        self.write("pools.yml", &pools)?;
        let args = "--config pools.yml --stats-port 0";
        self.run("cache", 0, "ambassador-proxy", args);
        Ok(())
    }

    /// Starts two web servers under container-init.
    fn start_leaves(&mut self) -> Result<[SocketAddr; 2]> {
        self.write("hits.json", r#"{"count": 1}"#)?;
        let ports = [free_port(), free_port()];
        for (number, port) in ports.iter().enumerate() {
            let args = format!("-- python3 -m http.server --bind 127.0.0.1 {port}");
            self.run("leaf", number, "container-init", &args);
        }
        Ok(ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port))))
    }

    fn start_search(&mut self, [first, second]: [SocketAddr; 2]) -> Result<()> {
        let closed = free_address();
        let routes = format!(
            "routes:\n- path: /hits.json\n  shards: 2\n  timeout: 10s\n  merge: raw\n  \
             leaf: {{shard-urls: ['http://{first}', 'http://{second}']}}\n\
             - path: /unmergeable\n  timeout: 10s\n  merge: {{url: 'http://{closed}'}}\n  \
             leaf: {{url: 'http://{first}/hits.json'}}\n"
        );
        self.write("routes.yml", &routes)?;
        let args = format!("--config routes.yml --listen {}", self.search);
        self.run("search", 0, "scatter-gather", &args);
        Ok(())
    }

    fn start_adapter(&mut self, leaf: SocketAddr) -> Result<()> {
        let statsd = self.statsd;
        let inputs = format!(
            "inputs:\n- {{type: statsd, udp: '{statsd}'}}\n\
             - {{type: json, name: leaf, url: 'http://{leaf}/hits.json'}}\n"
        );
        self.write("inputs.yml", &inputs)?;
        let page = self.page;
        let args = format!("--config inputs.yml --listen {page}");
        self.run("mailer", 0, "metrics-adapter", &args);

        // The adapter reads its input only when Prometheus scrapes the application's metrics.
        self.targets.push(Target {
            job: "mailer",
            pod: "mailer-0".to_owned(),
            address: page,
        });
        Ok(())
    }

    pub(super) fn restart_adapter_with_pod_metrics(&mut self) {
        self.kill("mailer-0");
        let args = format!("--config inputs.yml --listen {} --pod-metrics", self.page);
        self.run("mailer", 0, "metrics-adapter", &args);
    }

    /// Saves the logs in the directory `job` to the directory `JOB-store`, when they have this age.
    fn start_log_sidecar(&mut self, job: &'static str, age: &str) -> Result<()> {
        let dir = self.dir.path().join(job);
        fs::create_dir(&dir)?;
        fs::write(dir.join("app.log"), "")?;

        let dir = dir.display();
        let config = format!(
            "logs: [{{stream: app, path: '{dir}/*.log'}}]\n\
             store: {{url: 'file://{dir}-store'}}\n\
             cut: {{age: {age}}}\nspare: {{max-lag: 3s}}\n"
        );
        self.write(&format!("{job}.yml"), &config)?;
        self.run(job, 0, "log-sidecar", &format!("--config {job}.yml"));
        Ok(())
    }

    fn start_queue(&mut self) -> Result<()> {
        let pipeline = "pipeline: texts\nstages:\n  \
                        check: {run: [sh, -c, 'grep good {in} || exit 65'], stdout: out, lease: 5s}\n";
        self.write("pipeline.yml", pipeline)?;
        let listen = self.queue;
        let args = format!("serve --config pipeline.yml --state queue --listen {listen}");
        let probe = self.run("queue", 0, "workqueue-worker", &args);
        wait::until("the queue is ready", || {
            http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
        });
        Ok(())
    }

    pub(super) fn start_worker(&mut self) {
        let args = format!("work --state worker --url http://{}", self.queue);
        self.run("worker", 0, "workqueue-worker", &args);
    }

    /// Starts a binary as the pod `JOB-NUMBER`, and returns the address of its probe port.
    fn run(&mut self, job: &'static str, number: usize, image: &str, args: &str) -> SocketAddr {
        let pod = format!("{job}-{number}");
        let address = self.probe_address(job, &pod);
        let prefix = image.to_uppercase().replace('-', "_");

        let mut command = self.command(image, args);
        command.env(format!("{prefix}_PROBE_ADDR"), address.to_string());
        command.env(format!("{prefix}_ADMIN_ADDR"), free_address().to_string());
        command.env(format!("{prefix}_ADMIN_SOCKET"), format!("{pod}.sock"));

        self.pods.insert(pod, Child::start(command));
        address
    }

    /// The address at which Prometheus scrapes a pod. A pod that is started again keeps its address.
    fn probe_address(&mut self, job: &'static str, pod: &str) -> SocketAddr {
        if let Some(target) = self.targets.iter().find(|target| target.pod == pod) {
            return target.address;
        }
        let address = free_address();
        let pod = pod.to_owned();
        self.targets.push(Target { job, pod, address });
        address
    }

    /// Runs a command of an image to its end.
    fn call(&self, image: &str, args: &str) -> Result<()> {
        let output = self.command(image, args).output()?;
        ensure!(output.status.success(), "{image} {args}: {output:?}");
        Ok(())
    }

    /// A command for the binary that `cargo xtask e2e` has put into an image. Spaces separate the arguments.
    fn command(&self, image: &str, args: &str) -> Command {
        let program = e2e::binaries().join(image);
        let args: Vec<&str> = args.split(' ').collect();
        let mut command = child::command(program, &args);
        command.env("PATH", "/usr/local/bin:/usr/bin:/bin");
        command.current_dir(self.dir.path());
        command
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.dir.path().join(name), text)?)
    }
}

// === Using ===

impl System {
    /// Does what applications would do. Requests to the programs may fail, which the alerts are to show.
    pub(super) fn send_requests(&self) {
        let _ = http::get(self.search, "/hits.json");

        // Each server has some of these keys. The proxy times one in 31 requests.
        let _ = Command::new("redis-cli")
            .args(["-u", &format!("redis://{}", self.proxy)])
            .args(["-r", "31", "MGET", "apple", "banana", "cherry"])
            .output();

        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let _ = socket.send_to(b"mails:1|c", self.statsd);

        let path = self.dir.path().join("web/app.log");
        let mut log = OpenOptions::new().append(true).open(path).expect("a log");
        log.write_all(b"GET /\n").expect("room on the disk");
    }

    /// Submits a file with this word. The queue dead-letters it unless the word contains "good".
    pub(super) fn submit(&self, word: &str) -> Result<()> {
        let name = format!("{word}.txt");
        self.write(&name, word)?;
        let args = format!("submit --url http://{} {name}", self.queue);
        self.call("workqueue-worker", &args)
    }
}

// === Breaking ===

impl System {
    /// Kills a program with all its descendants.
    pub(super) fn kill(&mut self, pod: &str) {
        self.pods.remove(pod).expect("the pod runs");
    }

    pub(super) fn break_scheduled_job(&self) -> Result<()> {
        Ok(fs::remove_file(self.dir.path().join("backups"))?)
    }

    pub(super) fn kill_second_redis(&mut self) {
        self.redis[1].kill();
    }

    /// Puts a file in the place of the store's directory. Permissions would not stop a test that runs as root.
    pub(super) fn break_store(&self) {
        let store = self.dir.path().join("web-store");
        // A running upload may create the directory again between the two steps.
        wait::until("a file replaces the store", || {
            let _ = fs::remove_dir_all(&store);
            fs::write(&store, "").is_ok()
        });
    }

    /// Writes more lines than log-sidecar keeps in its memory.
    pub(super) fn fill_audit_log(&self) -> Result<()> {
        self.write("audit/app.log", &"GET /\n".repeat(3_000_000))
    }

    /// Empties the log without a copy.
    pub(super) fn empty_audit_log(&self) -> Result<()> {
        self.write("audit/app.log", "")?;

        // Without a drain, log-sidecar would wait for a copy of the file for as long as `cut.age`.
        self.call("log-sidecar", "ctl --socket audit-0.sock drain")
    }

    /// Uses the route whose merge container is down.
    pub(super) fn send_unmergeable_request(&self) {
        let _ = http::get(self.search, "/unmergeable");
    }

    /// Lets scatter-gather reload a file with a mistake.
    pub(super) fn break_routes(&self) -> Result<()> {
        self.write("routes.yml", "routes: [")?;
        self.pods["search-0"].signal(Signal::SIGHUP);
        Ok(())
    }
}
