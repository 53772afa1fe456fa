//! A PostgreSQL server with the manual's fence and a table of invoices.

use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use testing::python::checked;
use testing::wait::until;
use testing::{Child, child, free_port, needs};

use super::project::printed;

const VERSIONS: &str = "/usr/lib/postgresql";

pub(super) struct Postgres {
    _server: Child,
    _dir: TempDir,
    programs: PathBuf,
    /// The environment in which `psql` reaches this server.
    pub(super) variables: [(&'static str, String); 4],
}

impl Postgres {
    pub(super) fn start() -> Self {
        needs::file(VERSIONS, "postgresql");
        needs::namespaces(&["--map-user=1000", "--ipc"]);
        let version = std::fs::read_dir(VERSIONS).unwrap().next().unwrap();
        let programs = version.unwrap().path().join("bin");
        let variables = [
            ("PATH", format!("{}:/usr/bin:/bin", programs.display())),
            ("PGHOST", "127.0.0.1".to_owned()),
            ("PGPORT", free_port().to_string()),
            ("PGUSER", "postgres".to_owned()),
        ];

        // PostgreSQL refuses to run as root. The IPC namespace frees its shared memory after the kill.
        let script = "initdb -D data -U postgres --no-sync &&
                      exec postgres -D data -F -k '' -h 127.0.0.1 -c dynamic_shared_memory_type=mmap";
        let dir = tempfile::tempdir().unwrap();
        let mut command =
            child::command("unshare", &["--map-user=1000", "--ipc", "sh", "-c", script]);
        command.envs(variables.clone()).current_dir(&dir);
        let postgres = Self {
            _server: Child::start(command),
            _dir: dir,
            programs,
            variables,
        };

        until("PostgreSQL accepts connections", || {
            postgres.query("SELECT 1").is_ok()
        });
        postgres.query(&printed("fence.sql")).unwrap();
        // The table has no constraints, so that only the fence protects it.
        postgres
            .query("CREATE TABLE invoices (number bigint, token bigint)")
            .unwrap();
        postgres
    }

    pub(super) fn psql(&self) -> Command {
        let mut command =
            child::command(self.programs.join("psql"), &["-XAtq", "-vON_ERROR_STOP=1"]);
        command.envs(self.variables.clone());
        command
    }

    pub(super) fn query(&self, sql: &str) -> anyhow::Result<String> {
        let output = checked(self.psql().args(["-c", sql]))?;
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The token of each invoice, by number. Panics if a number is missing or repeated.
    pub(super) fn tokens(&self) -> Vec<u64> {
        let rows = self
            .query("SELECT number, token FROM invoices ORDER BY number")
            .unwrap();
        let mut tokens = Vec::new();
        for row in rows.lines() {
            let (number, token) = row.split_once('|').unwrap();
            tokens.push(token.parse().unwrap());
            assert_eq!(number.parse(), Ok(tokens.len()), "{rows}");
        }
        tokens
    }

    pub(super) fn await_token_above(&self, token: u64) {
        until("a new leader writes", || {
            self.tokens().iter().any(|it| *it > token)
        });
    }
}
