//! Runs the commands that the manual shows, and compares what they print.

use testing::free_ports;
use testing::readme::{Example, run_in_one_shell, sessions};

const BINARY: &str = env!("CARGO_BIN_EXE_leader-elector");

/// The examples of each page.
fn pages() -> Vec<Vec<Example>> {
    sessions(BINARY)
        .concat()
        .chunk_by(|one, next| one.page == next.page)
        .map(<[Example]>::to_vec)
        .collect()
}

#[test]
fn commands_that_start_the_binary() {
    for mut page in pages().into_iter().filter(|page| starts_binary(page)) {
        use_free_ports(&mut page);
        // The processes that a page starts must end with the test, also when a command has failed. After
        // SIGTERM, a sidecar would wait for the end of its lease.
        let end_processes =
            "trap 'kill -9 $MEMBER_0 $MEMBER_1 $MEMBER_2 $SIDECAR 2>/dev/null || true' EXIT\n";
        page[0].commands.insert_str(0, end_processes);

        let directory = tempfile::tempdir().unwrap();
        run_in_one_shell(&page, BINARY, directory.path()).unwrap();
    }
}

/// Replaces the ports of up to three members by free ones, and also the default ports of a single sidecar.
fn use_free_ports(page: &mut [Example]) {
    let first = free_ports(12);
    let mut replacements = Vec::new();
    for (begin, offset) in [("404", 0), ("414", 3), ("961", 6), ("971", 9)] {
        let first = first + offset;
        replacements.push((format!("{begin}$i"), format!("$(({first} + i))")));
        for number in 0..3 {
            replacements.push((format!("{begin}{number}"), (first + number).to_string()));
        }
    }
    let replacements: Vec<(&str, String)> = replacements
        .iter()
        .map(|(text, replacement)| (text.as_str(), replacement.clone()))
        .collect();

    let defaults = "export LEADER_ELECTOR_HTTP=127.0.0.1:4040\n\
                    export LEADER_ELECTOR_PROBE_ADDR=127.0.0.1:9610\n\
                    export LEADER_ELECTOR_ADMIN_ADDR=127.0.0.1:9710\n";
    page[0].commands.insert_str(0, defaults);
    for example in page {
        example.replace(&replacements);
    }
}

fn starts_binary(page: &[Example]) -> bool {
    page.iter()
        .any(|example| example.commands.contains("leader-elector --"))
}
