//! Two candidates compete for one lease. The second one waits, and gets the lease with a higher
//! token.

use std::time::Duration;

use raft_leases::election::{Acquire, Command, Outcome, Session, Table};

fn acquire(holder: &str, session: Session) -> Command {
    Command::Acquire(Acquire {
        election: "jobs".into(),
        holder: holder.into(),
        session,
        ttl: Duration::from_secs(5),
        priority: 0,
        wait: true,
        metadata: None,
        request_id: None,
    })
}

#[expect(clippy::print_stdout, reason = "this example prints its results")]
fn main() {
    // All members apply the same log, so all of them have this table.
    let mut table = Table::default();
    let mut changes = Vec::new();
    let first = table.apply(1, acquire("a", Session(1)), &mut changes);
    let second = table.apply(2, acquire("b", Session(2)), &mut changes);
    println!("a: {first:?}\nb: {second:?}");
    let Outcome::Holds(lease) = first else { return };
    let resign = Command::Resign {
        election: "jobs".into(),
        session: lease.session,
        token: lease.token,
        successor: None,
    };
    table.apply(3, resign, &mut changes);
    for change in changes {
        println!("change: {change:?}");
    }
}
