//! Chooses the released tests that say something about today's binaries. Review the list after each release.

/// The old manual's generated tables and the old lists of settings with a URL cannot have today's flags.
const OF_OLD_LISTS: &str = "test(/::(readme_is_fresh|every_url_setting_is_listed)$/)";

/// Filtersets of the tests that start no binary of ours. They link the released libraries, or read the old manual.
const WITHOUT_A_BINARY: &[&str] = &[
    "test(/differences::the_manual_lists_/)",
    "package(ambassador-proxy) & test(/^(config|placement)::|^replicas::servers_mark_every_command_/)",
    "package(ambassador-proxy) & test(/^keys::(the_keys_of_valid_commands|no_command_has_a_key)_/)",
    "package(leader-elector) & test(/^(admin|api|auto|bound|compat|elsewhere|limits|lost|transfer|watch)::/) \
     - test(/^api::lease_body::/)",
    "package(leader-elector) & test(/^(raft|single)::/)",
    "package(leader-elector) & test(/^etcd::/) - test(::an_etcd_without_space_is_logged_once)",
    "package(leader-elector) & test(/^kubernetes::/) - test(/::(late_token|outages)::/) \
     - test(/::(automatic_mode_logs|leases_of_the_default_length|an_outage_and_a_stop)_/)",
    "package(metrics-adapter) & test(/^(attach|collector|hostile|jmx|rules|transcripts)::/)",
    "package(metrics-adapter) & test(/^secured::/) - test(/::(the_error_explains|key_stores_are_taken)/)",
];

/// The filterset of nextest for the tests to run.
pub(super) fn filterset() -> String {
    format!("not ({OF_OLD_LISTS} | {})", WITHOUT_A_BINARY.join(" | "))
}
