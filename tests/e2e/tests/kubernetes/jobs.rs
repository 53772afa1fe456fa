//! Runs Jobs that have only the labels of metrics-adapter and log-sidecar, beside Prometheus and an object store.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{self, TOOLS_IMAGE, until};
use testing::{child, free_port, python, seaweed};

use crate::cron_job::{COUNT, RESTRICTED};
use crate::prometheus::{self, Prometheus};

const JOBS: usize = 10;
const OUTAGE: Duration = Duration::from_mins(2);

const KUSTOMIZATION: &str = "
resources: [jobs.yaml]
components: [patterns/kubernetes/components/log-sidecar, patterns/kubernetes/components/metrics-adapter]
configMapGenerator:
  - {name: log-sidecar, files: [log-sidecar.yml]}
  - {name: outage, files: [log-sidecar.yml=outage.yml]}
secretGenerator:
  - {name: log-sidecar, literals: [AWS_ACCESS_KEY_ID=any, AWS_SECRET_ACCESS_KEY=any]}
  - {name: outage, literals: [AWS_ACCESS_KEY_ID=any, AWS_SECRET_ACCESS_KEY=any]}
";

#[test]
fn ten_jobs_deliver_their_metrics_and_logs_and_one_outlasts_an_outage() -> Result<()> {
    // The network of the node has no route to the packages.
    let program = prometheus::install()?;
    if python::programs(seaweed::PACKAGE).is_none() {
        return Ok(());
    }

    kubernetes::test(|namespace| {
        let prometheus = Prometheus::start(&program, namespace)?;
        let dir = tempfile::tempdir()?;
        let (_store, store_port) = seaweed::start(dir.path()).context("no object store")?;
        let [port, late_port] = [free_port(), free_port()];
        relay(port, store_port)?;

        let address = "--output=jsonpath={.items[0].status.addresses[0].address}";
        let node = namespace.kubectl(&["get", "nodes", address])?;
        let config = |port| {
            format!(
                "logs: [{{stream: report, path: /logs/*.log}}]\n\
                 store: {{url: 's3://bucket/{{pod}}', endpoint: 'http://{}:{port}'}}",
                node.trim()
            )
        };
        namespace.apply_files(&[
            ("kustomization.yaml", KUSTOMIZATION),
            ("jobs.yaml", &(0..JOBS).map(job).collect::<String>()),
            ("log-sidecar.yml", &config(port)),
            ("outage.yml", &config(late_port)),
        ])?;

        until("the end of the first program", || {
            let pods = namespace.pods("job-name=report-0")?;
            let state = &pods.first().context("no pod")?.container("report")?["state"];
            ensure!(state["terminated"]["exitCode"] == 0, "{state}");
            Ok(())
        })?;
        #[expect(clippy::disallowed_methods, reason = "the outage has this length")]
        thread::sleep(OUTAGE);
        relay(late_port, store_port)?;

        until("all Jobs to succeed", || {
            let counts = "--output=jsonpath={.items[*].status.succeeded}";
            let counts = namespace.kubectl(&["get", "jobs", counts])?;
            ensure!(counts.trim() == ["1"; JOBS].join(" "), "{counts}");
            Ok(())
        })?;
        prometheus.wait_for_failed_rows(&(7 * JOBS).to_string())?;
        let expected = String::from_iter((0..JOBS).map(|number| format!("report {number}\n")));
        let saved = saved_lines(store_port)?;
        ensure!(saved == expected, "the store has {saved}");
        Ok(())
    })
}

/// The first Job has the store that is down.
fn job(number: usize) -> String {
    let config = if number == 0 { "outage" } else { "log-sidecar" };
    format!(
        "---
apiVersion: batch/v1
kind: Job
metadata:
  name: report-{number}
  labels: {{container-patterns/log-sidecar: enabled, container-patterns/metrics-adapter: enabled}}
  annotations: {{container-patterns/log-sidecar-config: {config}}}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: report
          image: {TOOLS_IMAGE}
          command: [bash, -c, 'echo report {number} >/logs/report.log; {COUNT}']
          {RESTRICTED}
          volumeMounts: [{{name: logs, mountPath: /logs}}]
      volumes: [{{name: logs, emptyDir: {{}}}}]
"
    )
}

/// Lets pods reach a port of the node's loopback interface.
fn relay(from: u16, to: u16) -> io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", from))?;
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (client, _) = listener.accept()?;
            let server = TcpStream::connect(("127.0.0.1", to))?;
            let back = (server.try_clone()?, client.try_clone()?);
            for (mut reader, mut writer) in [(client, server), back] {
                thread::spawn(move || io::copy(&mut reader, &mut writer));
            }
        }
    });
    Ok(())
}

/// The sorted lines of all logs in the bucket.
fn saved_lines(port: u16) -> Result<String> {
    let script = format!(
        r#"get() {{ curl -sf --aws-sigv4 aws:amz:us-east-1:s3 -u any:any -H x-amz-content-sha256:UNSIGNED-PAYLOAD \
            "http://127.0.0.1:{port}/bucket$1"; }}
        for key in $(get | grep -o '<Key>[^<]*\.zst' | cut -c6-); do get "/$key" | zstd -d; done | sort"#
    );
    let output = python::checked(&mut child::command("sh", &["-c", &script]))?;
    Ok(String::from_utf8(output.stdout)?)
}
