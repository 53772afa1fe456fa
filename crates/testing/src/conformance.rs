//! Tests that every image must pass. They start an image as users do, disturb it, and check how it
//! behaves.
//!
//! An image says in its `tests/it/management.rs` how it is started, and [`crate::conformance!`] makes a
//! test of each case:
//!
//! ```text
//! testing::conformance!(Subject { program: env!("CARGO_BIN_EXE_…").into(), setup, resting: &[], misnamed: &[] });
//! ```

mod browser;
mod crowd;
mod ctl;
mod doors;
mod drain;
mod health;
mod inspect;
mod instance;
mod log;
mod offered;
mod page;
mod pages;
mod pause;
mod reload;
mod replicate;
mod rest;
mod secrets;
mod sending;
mod shutdown;
mod signals;
mod state;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

pub use browser::browser_on_another_machine;
pub use crowd::{crowd_on_every_port, more_connections_than_64_files, more_than_1024_files};
pub use ctl::{
    ctl_commands_and_exit_codes, ctl_finds_the_process, support_bundle, tokens_have_scopes,
};
pub use doors::{
    admin_socket_on_a_file, headers_of_the_admin_port, token_file_that_becomes_a_pipe,
};
pub use drain::{drains_in_a_row, undrain_while_a_port_is_taken};
pub use health::{
    health_check_finds_the_process, health_check_of_haproxy, log_that_stands_still,
    thread_that_stands_still,
};
pub use inspect::{
    network_has_round_trip_times, profile_beside_a_debugger, profile_that_is_given_up,
    profiles_under_load, threads_have_stacks,
};
use instance::Instance;
pub use log::{log_file_at_its_size_limit, log_that_is_read_again, log_that_nobody_reads};
pub use offered::interface_offered_by_released_versions;
pub use page::page_in_a_browser;
pub use pages::{log_filter_that_is_none, metrics_as_prometheus_wants_them, readme_is_fresh};
pub use pause::{pause_that_ends_by_itself, preemption_shortens_the_grace};
pub use reload::configuration_that_is_read_again;
pub use replicate::{replicas_from_a_webhook, replicas_from_kubernetes};
pub use rest::process_at_rest;
pub use secrets::{secrets_in_force_are_not_shown, secrets_refused_are_not_shown};
pub use sending::{
    stop_while_a_body_is_received, stop_while_an_answer_is_sent, stop_while_nobody_reads_an_answer,
    stop_while_requests_are_unread, stop_while_the_log_is_followed,
};
pub use shutdown::{forced_shutdown, idle_shutdown_in_kubernetes, late_client_before_the_drain};
pub use signals::{
    signal_at_any_stage_of_the_start, signal_to_process_1, signal_while_a_name_is_looked_up,
};
pub use state::{state_after_a_kill_and_after_damage, state_that_is_saved_and_restored};

/// The secret that every configuration in these tests has. No output of an image may contain it.
pub const CANARY: &str = "canary-7f3a/ in a mine";

/// Describes an image to the shared tests.
#[derive(Debug)]
pub struct Subject {
    /// The built binary.
    pub program: PathBuf,
    /// Writes the image's configuration into an empty folder, with all features switched on, and returns
    /// how the image is started. The second argument is a host where no server runs. The configuration
    /// must name it for all servers on which the image depends.
    pub setup: fn(&Path, &str) -> Setup,
    /// Threads that may be blocked without making the process unhealthy, each with the reason.
    pub resting: &'static [(&'static str, &'static str)],
    /// Metrics whose names promtool does not like, each with the reason for keeping the name.
    pub misnamed: &'static [(&'static str, &'static str)],
}

/// How an image is started.
#[derive(Debug, Default)]
pub struct Setup {
    /// Command-line arguments, separated by spaces, without those of the management interface.
    pub args: String,
    /// Environment variables.
    pub env: Vec<(String, String)>,
    /// The ports that the image serves, at addresses from [`crate::free_address`].
    pub ports: Vec<Port>,
}

/// A port that an image serves, and a request that it must answer there.
#[derive(Clone, Copy, Debug)]
pub struct Port {
    /// Name of the port in messages of tests.
    pub name: &'static str,
    /// Address of the port.
    pub at: SocketAddr,
    /// The request.
    pub ask: &'static str,
    /// Beginning of the response. If it is empty, the client closes its sending side after the request,
    /// and the image must close the connection.
    pub answer: &'static str,
    /// Whether the image stops listening on the port when it is drained.
    pub closes: bool,
}

impl Subject {
    /// Replaces the program by the binary of the same name in the folder `TEST_BINARIES`, if that variable is set. So
    /// the shared tests can run with the binaries of a release.
    #[must_use]
    pub fn or_built_in_folder(mut self) -> Self {
        if let (Some(folder), Some(name)) =
            (std::env::var_os("TEST_BINARIES"), self.program.file_name())
        {
            self.program = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../..")
                .join(folder)
                .join(name);
        }
        self
    }
}

/// Makes all shared tests for a [`Subject`].
#[macro_export]
macro_rules! conformance {
    ($subject:expr) => {
        $crate::conformance! { $subject;
            admin_socket_on_a_file
            browser_on_another_machine
            configuration_that_is_read_again
            crowd_on_every_port
            ctl_commands_and_exit_codes
            ctl_finds_the_process
            drains_in_a_row
            forced_shutdown
            headers_of_the_admin_port
            health_check_finds_the_process
            health_check_of_haproxy
            idle_shutdown_in_kubernetes
            interface_offered_by_released_versions
            late_client_before_the_drain
            log_file_at_its_size_limit
            log_filter_that_is_none
            log_that_is_read_again
            log_that_nobody_reads
            log_that_stands_still
            metrics_as_prometheus_wants_them
            more_connections_than_64_files
            more_than_1024_files
            network_has_round_trip_times
            pause_that_ends_by_itself
            preemption_shortens_the_grace
            process_at_rest
            profile_beside_a_debugger
            profile_that_is_given_up
            profiles_under_load
            readme_is_fresh
            replicas_from_a_webhook
            replicas_from_kubernetes
            secrets_in_force_are_not_shown
            secrets_refused_are_not_shown
            signal_at_any_stage_of_the_start
            signal_to_process_1
            signal_while_a_name_is_looked_up
            state_after_a_kill_and_after_damage
            state_that_is_saved_and_restored
            stop_while_a_body_is_received
            stop_while_an_answer_is_sent
            stop_while_nobody_reads_an_answer
            stop_while_requests_are_unread
            stop_while_the_log_is_followed
            support_bundle
            thread_that_stands_still
            threads_have_stacks
            token_file_that_becomes_a_pipe
            tokens_have_scopes
            undrain_while_a_port_is_taken
        }
    };
    ($subject:expr; $($case:ident)+) => {
        $(
            #[test]
            fn $case() {
                $crate::conformance::$case(&$subject.or_built_in_folder());
            }
        )+
    };
}
