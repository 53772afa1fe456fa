//! Tests how the table of network interfaces is read, and when a network counts as lost.

use super::*;

const HEADINGS: &str = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo
";
const LO: &str =
    "    lo:       0       0    0    0    0     0          0         0        0       0\n";
const TUNNEL: &str = " tunl0:       0       0    0    0    0     0          0         0        0\n";
const ETH0: &str =
    "  eth0:     286       3    0    0    0     0          0         0        0       0\n";

/// Returns whether the network is lost after these checks. Each check has the seconds since the start, and whether
/// there was an interface.
fn is_lost_after(looks: &[(u64, bool)]) -> bool {
    let start = Instant::now();
    let mut loss = NetworkLoss::default();
    let mut is_lost = false;
    for (seconds, connected) in looks {
        is_lost = loss.update(*connected, start + Duration::from_secs(*seconds));
    }
    is_lost
}

#[test]
fn built_in_interfaces_do_not_count_as_a_network() {
    for (lines, expected) in [
        (vec![LO, ETH0], true),
        (vec![ETH0, LO], true),
        (vec![LO, TUNNEL, ETH0], true),
        (vec![LO], false),
        (vec![LO, TUNNEL], false),
        (vec![], false),
    ] {
        let table = HEADINGS.to_owned() + &lines.concat();
        let found = has_interface(table.as_bytes()).unwrap();
        assert_eq!(found, expected, "{table}");
    }
}

#[test]
fn the_interfaces_of_this_process_can_be_read() {
    is_connected().unwrap();
}

#[test]
fn a_long_outage_counts_as_network_loss_until_an_interface_returns() {
    let gone = [(0, true), (2, false), (4, false), (12, false)];
    assert!(is_lost_after(&gone));
    assert!(!is_lost_after(&gone[..3]), "it may still return");

    let returned = [&gone[..], &[(14, true)]].concat();
    assert!(!is_lost_after(&returned));
    let gone_again = [&returned[..], &[(16, false), (20, false)]].concat();
    assert!(!is_lost_after(&gone_again), "the time begins again");
}

#[test]
fn a_short_outage_does_not_count_as_network_loss() {
    assert!(!is_lost_after(&[
        (0, true),
        (2, false),
        (8, true),
        (12, false)
    ]));
}

#[test]
fn a_container_that_never_had_a_network_reports_no_loss() {
    assert!(!is_lost_after(&[(0, false), (2, false), (3600, false)]));
}
