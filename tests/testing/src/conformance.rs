//! Tests that every image must pass. They start an image as users do, disturb it, and check how it
//! behaves.
//!
//! Each case runs where it can fail. Cases that depend on the code of an image run once for each image. Cases about
//! the crate `management` alone run only with `tests/example-image`; see [`crate::management_conformance!`].
//!
//! An image declares in its `tests/it/management.rs` how it is started, and [`crate::conformance!`] makes a
//! test of each case:
//!
//! ```text
//! testing::conformance!(Subject { program: env!("CARGO_BIN_EXE_…").into(), setup, resting: &[], misnamed: &[] });
//! ```

mod admin_access;
mod baseline_manual;
mod browser;
mod ctl;
mod drain;
mod flood;
mod health;
mod help;
mod inspect;
mod instance;
mod limits;
mod log;
mod neighbours;
mod page;
mod pages;
mod pause;
mod ports;
mod reload;
mod replicate;
mod rest;
mod secrets;
mod sending;
mod shutdown;
mod signals;
mod state;
mod url_secrets;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

pub use admin_access::{
    admin_socket_on_a_file, headers_of_the_admin_port, token_file_that_becomes_a_pipe,
};
pub use baseline_manual::manual_of_the_baseline_holds;
pub use browser::browser_on_another_machine;
pub use ctl::{
    ctl_commands_and_exit_codes, ctl_finds_the_process, support_bundle, tokens_have_scopes,
};
pub use drain::{drains_in_a_row, undrain_while_a_port_is_taken};
pub use flood::{
    connection_flood_on_every_port, more_connections_than_64_files, more_than_1024_files,
};
pub use health::{
    blocked_log_thread, blocked_thread, default_time_until_a_blocked_thread_is_noticed,
    health_check_finds_the_process, health_check_of_haproxy,
};
pub use help::help_is_readable_and_its_examples_work;
pub use inspect::{
    network_has_round_trip_times, profile_beside_a_debugger, profile_that_is_cancelled,
    profiles_under_load, threads_have_stacks,
};
use instance::Instance;
pub use limits::{
    every_route_at_the_limit_of_descriptors, every_route_at_the_limit_of_processes,
    every_route_without_optional_calls, start_under_low_limits,
};
pub use log::{log_file_at_its_size_limit, log_that_is_not_read, log_that_is_read_again};
pub use neighbours::{
    commands_stay_in_their_container, named_port_that_is_taken,
    names_are_found_without_modules_of_the_system,
};
pub use page::page_in_a_browser;
pub use pages::{
    invalid_log_filter, metrics_as_prometheus_wants_them, readme_is_fresh, version_names_the_commit,
};
pub use pause::{pause_that_ends_by_itself, preemption_shortens_the_grace};
pub use ports::default_ports_are_in_the_manual;
pub use reload::configuration_that_is_read_again;
pub use replicate::{replicas_from_a_webhook, replicas_from_kubernetes};
pub use rest::process_at_rest;
pub use secrets::{secrets_in_force_are_not_shown, secrets_refused_are_not_shown};
pub use sending::{
    stop_while_a_body_is_received, stop_while_a_response_is_not_read,
    stop_while_a_response_is_sent, stop_while_requests_are_unread, stop_while_the_log_is_followed,
};
pub use shutdown::{
    default_pre_drain_in_kubernetes, forced_shutdown, idle_shutdown_in_kubernetes,
    late_client_before_the_drain,
};
pub use signals::{
    signal_at_any_stage_of_the_start, signal_to_pid_1, signal_while_a_name_is_looked_up,
};
pub use state::{state_after_a_kill_and_after_damage, state_that_is_saved_and_restored};
pub use url_secrets::{every_url_setting_is_listed, secrets_in_urls_are_not_shown};

/// The secret that every configuration in these tests has. No output of an image may contain it.
pub const CANARY: &str = "canary-7f3a/ in a mine";

/// Describes an image to the shared tests.
#[derive(Debug)]
pub struct Subject {
    /// The built binary.
    pub program: PathBuf,
    /// Writes the image's configuration into an empty directory, with all features switched on, and returns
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

/// A port that an image serves, and a request that it must respond to there.
#[derive(Clone, Copy, Debug)]
pub struct Port {
    /// Name of the port in messages of tests.
    pub name: &'static str,
    /// Address of the port.
    pub at: SocketAddr,
    /// The request.
    pub request: &'static str,
    /// Beginning of the response. If it is empty, the client closes its sending side after the request,
    /// and the image must close the connection.
    pub response: &'static str,
    /// Whether the image stops listening on the port when it is drained.
    pub closes: bool,
}

impl Subject {
    /// Replaces the binary as described in [`crate::binaries::program_under_test`].
    ///
    /// # Panics
    /// [`crate::child::command`] does not replace it alike, so other tests would silently run the debug build.
    #[must_use]
    pub fn or_built_in_dir(mut self) -> Self {
        let command = crate::child::command(&self.program, &["--version"]);
        self.program = crate::binaries::program_under_test(&self.program);
        assert_eq!(
            command.get_program(),
            self.program,
            "TEST_BINARIES needs the tests below the directory of the binaries; unset cargo's `build.build-dir`"
        );
        self
    }
}

/// Makes the tests that only depend on the crate `management`, and those that the example image must pass as any
/// image does.
#[macro_export]
macro_rules! management_conformance {
    ($subject:expr) => {
        $crate::conformance! { @every_program $subject }
        $crate::conformance! { $subject;
            admin_socket_on_a_file
            browser_on_another_machine
            commands_stay_in_their_container
            ctl_commands_and_exit_codes
            default_pre_drain_in_kubernetes
            default_time_until_a_blocked_thread_is_noticed
            headers_of_the_admin_port
            health_check_of_haproxy
            invalid_log_filter
            log_that_is_read_again
            blocked_log_thread
            profile_beside_a_debugger
            profile_that_is_cancelled
            replicas_from_a_webhook
            replicas_from_kubernetes
            stop_while_a_body_is_received
            stop_while_a_response_is_not_read
            stop_while_the_log_is_followed
            support_bundle
            token_file_that_becomes_a_pipe
            tokens_have_scopes
        }
    };
}

/// Makes the tests that every image must pass for a [`Subject`], or only the cases that follow a semicolon.
#[macro_export]
macro_rules! conformance {
    (@every_program $subject:expr) => {
        $crate::conformance! { $subject;
            configuration_that_is_read_again
            connection_flood_on_every_port
            ctl_finds_the_process
            drains_in_a_row
            every_route_at_the_limit_of_descriptors
            every_route_at_the_limit_of_processes
            every_route_without_optional_calls
            forced_shutdown
            health_check_finds_the_process
            idle_shutdown_in_kubernetes
            late_client_before_the_drain
            log_file_at_its_size_limit
            log_that_is_not_read
            metrics_as_prometheus_wants_them
            more_connections_than_64_files
            more_than_1024_files
            named_port_that_is_taken
            names_are_found_without_modules_of_the_system
            network_has_round_trip_times
            pause_that_ends_by_itself
            preemption_shortens_the_grace
            process_at_rest
            profiles_under_load
            readme_is_fresh
            secrets_in_force_are_not_shown
            secrets_refused_are_not_shown
            signal_at_any_stage_of_the_start
            signal_to_pid_1
            signal_while_a_name_is_looked_up
            start_under_low_limits
            state_after_a_kill_and_after_damage
            state_that_is_saved_and_restored
            stop_while_a_response_is_sent
            stop_while_requests_are_unread
            blocked_thread
            threads_have_stacks
            undrain_while_a_port_is_taken
        }
    };
    ($subject:expr) => {
        $crate::conformance! { @every_program $subject }
        $crate::conformance! { $subject;
            default_ports_are_in_the_manual
            every_url_setting_is_listed
            help_is_readable_and_its_examples_work
            secrets_in_urls_are_not_shown
            version_names_the_commit
        }

        #[test]
        fn manual_of_the_baseline_holds() {
            $crate::conformance::manual_of_the_baseline_holds(&$subject.program);
        }
    };
    ($subject:expr; $($case:ident)+) => {
        $(
            #[test]
            fn $case() {
                $crate::conformance::$case(&$subject.or_built_in_dir());
            }
        )+
    };
}
