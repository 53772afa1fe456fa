//! Runs the clients and the SQL that `docs/leader-elector/clients.md` prints or links to.

#![expect(clippy::print_stdout, reason = "the output names the step that failed")]

mod postgres;
mod project;

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::mpsc;

use serde_json::{Map, Value};
use testing::server::Server;
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, free_address};

use self::postgres::Postgres;
use self::project::{API_TOKEN, Client, Event, Project, printed};
use crate::support::BINARY;

#[test]
fn python() {
    check(&Client::Python);
    only_session_and_token_are_sent(&Client::Python);
}

#[test]
fn four_gunicorn_workers() {
    if let Some(programs) = testing::python::programs("gunicorn==27.0.1") {
        check(&Client::Gunicorn(programs.join("python")));
    }
}

#[test]
fn java() {
    check(&Client::Java);
    only_session_and_token_are_sent(&Client::Java);
}

#[test]
fn javascript() {
    check(&Client::JavaScript);
    only_session_and_token_are_sent(&Client::JavaScript);
}

#[test]
fn a_leader_that_pauses_in_its_transaction_neither_commits_nor_blocks_the_next() {
    let postgres = Postgres::start();
    let invoice = |token| printed("invoice.sql").replace(":token", token);
    let mut paused = Child::start(postgres.psql());
    paused.write_line(&invoice("1").replace("COMMIT;", "\\echo inserted"));
    until("the transaction is open", || {
        paused.log().iter().any(|line| line == "inserted")
    });

    postgres
        .query(&format!("SET lock_timeout = '60s'; {}", invoice("2")))
        .unwrap();
    paused.write_line("COMMIT;");
    assert!(!paused.end().success());

    assert!(postgres.query(&invoice("1")).is_err());
    assert!(postgres.query(&invoice("NULL")).is_err());
    postgres.query(&invoice("2")).unwrap();
    assert_eq!(postgres.tokens(), [2, 2]);
}

fn check(client: &Client) {
    only_the_leader_resigns_at_exit_with_a_new_api_token(client);
    no_stale_write_is_accepted(client);
}

/// The lease lasts an hour, so only a resignation can end it. That and the successor's first renewal need the new token.
fn only_the_leader_resigns_at_exit_with_a_new_api_token(client: &Client) {
    let project = Project::new();
    let address = free_address();
    let _sidecar = start_sidecar(&project, address, &["--backend=single", "--ttl=1h"]);
    let _applications = project.start(client, &[address], &[project.token_variable()]);
    let leader = project.await_nth("started", 0);
    std::fs::write(project.path("token"), "the-next-token-of-this-test\r\n").unwrap();

    let processes = project.events("running");
    let follower = processes.iter().find(|it| it.pid != leader.pid).unwrap();
    follower.signal(Signal::SIGTERM);
    follower.await_exit();
    assert_eq!(project.events("started"), [leader]);

    leader.signal(Signal::SIGTERM);
    let successor = project.await_nth("started", 1);
    assert!(successor.token > leader.token);
    assert_eq!(project.events("stopped"), [leader]);
    leader.await_exit();
}

/// The API's token comes from a variable here.
fn only_session_and_token_are_sent(client: &Client) {
    let project = Project::new();
    let address = free_address();
    let _sidecar = start_sidecar(&project, address, &["--backend=single", "--ttl=1h"]);
    let (sender, requests) = mpsc::channel();
    let recorder = Server::streaming(move |request, stream| {
        let _ = sender.send(request.clone());
        request.forward(address, stream)?;
        stream.shutdown(std::net::Shutdown::Both)
    });

    let variables = [("ELECTOR_TOKEN", API_TOKEN.to_owned())];
    let _applications = project.start(client, &[recorder.address], &variables);
    project.await_nth("started", 0).signal(Signal::SIGTERM);

    for path in ["/renewLeadership", "/resign"] {
        let request = until_some(path, || requests.try_iter().find(|it| it.path == path));
        let body: Map<String, Value> = serde_json::from_slice(&request.body).unwrap();
        assert_eq!(body.keys().collect::<Vec<_>>(), ["session", "token"]);
    }
}

/// Each fault happens while a write is on its way, which arrives after a write of the next leader.
fn no_stale_write_is_accepted(client: &Client) {
    let postgres = Postgres::start();
    let project = Project::new();
    let addresses = std::array::from_fn(|_| free_address());
    let peers = std::array::from_fn(|_| free_address());
    let mut sidecars = start_group(&project, addresses, peers);
    let mut variables = postgres.variables.to_vec();
    variables.push(project.token_variable());
    let _applications = project.start(client, &addresses, &variables);
    postgres.await_token_above(0);

    println!("pausing the leader");
    let leader = project.delay_write();
    leader.signal(Signal::SIGSTOP);
    assert_write_is_refused(&project, &postgres, leader);
    leader.signal(Signal::SIGCONT);
    project.await_event("stopped", leader);

    println!("killing the leader");
    let leader = project.delay_write();
    leader.signal(Signal::SIGKILL);
    assert_write_is_refused(&project, &postgres, leader);

    println!("pausing all sidecars");
    let leader = project.delay_write();
    sidecars.iter().for_each(Child::freeze);
    project.await_event("stopped", leader);
    for sidecar in &sidecars {
        sidecar.signal(Signal::SIGCONT);
    }
    assert_write_is_refused(&project, &postgres, leader);

    println!("killing all sidecars");
    let leader = project.delay_write();
    sidecars.iter_mut().for_each(Child::kill);
    project.await_event("stopped", leader);
    let _sidecars = start_group(&project, addresses, peers);
    assert_write_is_refused(&project, &postgres, leader);

    let tokens = postgres.tokens();
    assert!(tokens.is_sorted(), "a stale write was accepted: {tokens:?}");
    let terms = project.events("started");
    let distinct: HashSet<_> = terms.iter().map(|it| it.token).collect();
    assert_eq!(distinct.len(), terms.len(), "two leaders shared a token");
    println!(
        "{} invoices, {} terms, {} stale writes refused",
        tokens.len(),
        terms.len(),
        project.events("refused").len()
    );
}

fn assert_write_is_refused(project: &Project, postgres: &Postgres, old_leader: Event) {
    postgres.await_token_above(old_leader.token);
    project.release_write();
    project.await_event("refused", old_leader);
}

fn start_group(
    project: &Project,
    addresses: [SocketAddr; 3],
    peers: [SocketAddr; 3],
) -> [Child; 3] {
    std::array::from_fn(|index| {
        let name = format!("m{index}");
        let flags = [
            "--ttl=3s",
            "--insecure-peers",
            &format!("--id={name}"),
            &format!("--data-dir={}", project.path(&name).display()),
            &format!("--peer-listen={}", peers[index]),
            &format!("--peers=m0={},m1={},m2={}", peers[0], peers[1], peers[2]),
        ];
        start_sidecar(project, addresses[index], &flags)
    })
}

fn start_sidecar(project: &Project, address: SocketAddr, flags: &[&str]) -> Child {
    let mut command = child::image(BINARY, flags);
    command
        .args([format!("--http={address}")])
        .arg("--http-token-file")
        .arg(project.path("token"));
    Child::start(command)
}
