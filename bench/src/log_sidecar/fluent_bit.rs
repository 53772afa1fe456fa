//! Does the work of log-sidecar with the `tail` input and the `s3` output of Fluent Bit.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use tempfile::TempDir;
use testing::Child;

use super::rclone;
use super::saver::Cost;
use crate::{Bench, Program, child, write_file};

pub(super) const NAME: &str = "Fluent Bit";

/// A directory with the configuration and the state of one Fluent Bit process.
pub(super) struct FluentBit {
    dir: TempDir,
    store_port: u16,
}

/// What Fluent Bit does at the end of the log.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum AtEnd {
    Exit,
    Follow,
}

/// The binary that the user has supplied, if any.
pub(super) fn program(bench: &Bench) -> Option<Program> {
    Some(Program {
        name: NAME,
        path: bench.supplied.fluent_bit.clone()?,
        is_image: false,
    })
}

/// Saves a complete log, and checks that the store has its lines.
pub(super) fn save(bench: &Bench, program: &Program, log: &Path, store_port: u16) -> Result<Cost> {
    let fluent_bit = FluentBit::new(bench, log, store_port, AtEnd::Exit)?;
    let start = Instant::now();
    let cost = Cost::at_exit(&mut fluent_bit.start(bench, program), start)?;
    fluent_bit.compare_and_prune(log)?;
    Ok(cost)
}

impl FluentBit {
    /// Objects get the default size and age of log-sidecar. With inotify, each write would wake Fluent
    /// Bit up, and `file_cache_advise` would evict the log from the page cache of all programs.
    pub(super) fn new(bench: &Bench, log: &Path, store_port: u16, at_end: AtEnd) -> Result<Self> {
        let dir = bench.new_dir()?;
        let configuration = format!(
            "[SERVICE]
    grace 60
[INPUT]
    name tail
    path {log}
    db {home}/positions.db
    db.locking true
    read_from_head true
    inotify_watcher false
    file_cache_advise false
    buffer_chunk_size 256k
    buffer_max_size 256k
    mem_buf_limit 50M
    exit_on_eof {exits}
[OUTPUT]
    name s3
    match *
    endpoint http://127.0.0.1:{store_port}
    bucket bucket
    s3_key_format /{prefix}/$UUID.zst
    store_dir {home}/buffer
    use_put_object true
    total_file_size 64M
    upload_timeout 1m
    compression zstd
    log_key log
",
            log = log.display(),
            home = dir.path().display(),
            exits = at_end == AtEnd::Exit,
            prefix = prefix(&dir),
        );
        write_file(&dir.path().join("fluent-bit.conf"), configuration)?;
        Ok(Self { dir, store_port })
    }

    pub(super) fn start(&self, bench: &Bench, program: &Program) -> Child {
        let cores = &bench.layout.tested;
        let home = self.dir.path();
        let mut command = child::command(&program.path, "-c fluent-bit.conf", cores, home);
        // Fluent Bit must neither use the user's proxy nor search for other credentials.
        command.env_clear();
        command.env("AWS_ACCESS_KEY_ID", "any");
        command.env("AWS_SECRET_ACCESS_KEY", "any");
        Child::start(command)
    }

    /// Checks that the store has exactly the lines of the log, and removes the objects. The lines are
    /// sorted, because the objects have random names.
    pub(super) fn compare_and_prune(&self, log: &Path) -> Result<()> {
        let rclone = rclone::configure(self.dir.path(), self.store_port)?;
        let objects = format!("store:bucket/{}", prefix(&self.dir));
        let compare = format!(
            "export LC_ALL=C; {rclone} cat {objects} | zstd -d | sort >saved && sort {} | cmp - saved",
            log.display()
        );
        child::run_script(self.dir.path(), &compare)
            .context("the lines that Fluent Bit uploaded differ from the log")?;
        child::run_script(self.dir.path(), &format!("{rclone} delete {objects}")).map(drop)
    }
}

/// The prefix in the store that belongs to a directory.
fn prefix(dir: &TempDir) -> String {
    let name = dir.path().file_name().unwrap_or_default();
    format!("fluent-bit{}", name.display())
}
