//! The subcommands that `ctl` has in every image.

use super::lifecycle::commands as lifecycle;
use super::{
    config, locks, log, network, pod, profile, reload, replicate, state, status, support_bundle,
    threads,
};
use crate::client::{Ctl, Failure};

/// The subcommands in the order of `ctl --help`. A subcommand with arguments takes its help from their type.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ToolCommand {
    /// Show status and health
    Status,
    /// Show the pod's processes; exit with 1 unless all are ok
    Pod(pod::PodArgs),
    /// Show the effective settings and their sources, with secrets redacted
    Config,
    Logs(log::lines::LogsArgs),
    Level(log::level::LevelArgs),
    Threads(threads::ThreadsArgs),
    Profile(profile::ProfileArgs),
    /// Show lock contention
    Locks,
    /// Show connections, traffic, round-trip times and retransmissions
    Network,
    /// Fail readiness, stop accepting work and finish in-flight work, without exiting
    Drain,
    /// Accept work again after a drain
    Undrain,
    Pause(lifecycle::PauseArgs),
    /// End a pause early
    Resume,
    /// Shut down gracefully, as on SIGTERM
    Shutdown,
    Reload(reload::ReloadArgs),
    Preempt(lifecycle::PreemptArgs),
    State(state::StateArgs),
    Replicate(replicate::ReplicateArgs),
    SupportBundle(support_bundle::SupportBundleArgs),
}

impl ToolCommand {
    pub(crate) async fn run(self, ctl: &Ctl<'_>) -> Result<(), Failure> {
        match self {
            Self::Status => status::run_status(ctl).await,
            Self::Pod(args) => pod::run_pod(ctl, &args).await,
            Self::Config => config::run_config(ctl).await,
            Self::Logs(args) => log::lines::run_logs(ctl, args).await,
            Self::Level(args) => log::level::run_level(ctl, args).await,
            Self::Threads(args) => threads::run_threads(ctl, args).await,
            Self::Profile(args) => profile::run_profile(ctl, args).await,
            Self::Locks => locks::run_locks(ctl).await,
            Self::Network => network::run_network(ctl).await,
            Self::Drain => lifecycle::run_change(ctl, "drain").await,
            Self::Undrain => lifecycle::run_change(ctl, "undrain").await,
            Self::Pause(args) => lifecycle::run_pause(ctl, args).await,
            Self::Resume => lifecycle::run_resume(ctl).await,
            Self::Shutdown => lifecycle::run_change(ctl, "shutdown").await,
            Self::Reload(args) => reload::run_reload(ctl, args).await,
            Self::Preempt(args) => lifecycle::run_preempt(ctl, args).await,
            Self::State(args) => state::run_state(ctl, args).await,
            Self::Replicate(args) => replicate::run_replicate(ctl, args).await,
            Self::SupportBundle(args) => support_bundle::run_support_bundle(ctl, args).await,
        }
    }
}
