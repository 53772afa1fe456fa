//! The queue replies to each request with the type that the table of requests names.

use std::num::NonZeroU64;
use std::time::Duration;

use super::*;
use crate::ask::{Ask, FromReply};

#[track_caller]
fn typed_reply<A: Ask>(bench: &mut Bench, request: A) -> A::Reply {
    let reply = bench.ask(request.into());
    let shown = format!("{reply:?}");
    A::Reply::from_reply(reply).unwrap_or_else(|| panic!("the reply has another type: {shown}"))
}

#[test]
fn each_request_gets_its_own_type_of_reply() {
    let bench = &mut Bench::new(&[stage("a", &[])]);
    let submission = Submission {
        items: vec![submitted("x")],
        ..Submission::default()
    };
    let receipt = typed_reply(bench, ask::Submit(submission));
    typed_reply(bench, ask::SubmissionStatus(receipt.run));
    typed_reply(bench, ask::Submissions(None));
    typed_reply(bench, ask::Item("x".into()));
    typed_reply(bench, ask::Known(vec!["x".into()]));
    typed_reply(bench, ask::List(Choice::default()));

    let claim = Claim {
        max: 1,
        ..Claim::default()
    };
    let of_old_worker = Claim {
        version: "old".to_owned(),
        ..claim.clone()
    };
    assert!(matches!(
        typed_reply(bench, ask::Claim(of_old_worker)),
        Claimed::Pipeline(_)
    ));
    assert!(matches!(
        typed_reply(bench, ask::Claim(claim)),
        Claimed::Items(_)
    ));
    typed_reply(bench, ask::Beat(Vec::new()));
    typed_reply(bench, ask::Report(Vec::new()));

    typed_reply(bench, ask::Requeue(Choice::default()));
    typed_reply(bench, ask::Cancel(Choice::default()));
    typed_reply(bench, ask::Pause(Pause::default()));
    typed_reply(bench, ask::Status);
    typed_reply(
        bench,
        ask::Scale(ScaleQuery {
            stage: None,
            slots: NonZeroU64::MIN,
        }),
    );
    typed_reply(bench, ask::Causes);
    typed_reply(bench, ask::Check);
    typed_reply(bench, ask::Forget(Duration::ZERO));
    typed_reply(bench, ask::Blobs);
    typed_reply(bench, ask::Events);
    typed_reply(bench, ask::Delivered(Vec::new()));
    let pipeline = typed_reply(bench, ask::Pipeline);
    typed_reply(bench, ask::Adopt(pipeline));
}

#[test]
fn a_request_for_gc_that_bypasses_the_server_removes_no_item() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    bench.submit(&["x"]);
    let item = bench.claim(1).remove(0);
    assert!(bench.done(&item, &[]));
    bench.now += Duration::from_secs(1);

    assert!(matches!(bench.ask(Request::Collect), Reply::Refused(_)));
    assert!(bench.item("x").is_some());
}
