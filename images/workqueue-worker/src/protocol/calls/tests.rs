use std::num::NonZeroU64;

use queue::{File, ScaleQuery};

use serde_json::json;

use super::*;

/// The server reads a request as the client meant it.
#[test]
fn the_server_reads_each_request_as_the_client_meant_it() {
    let choice = Choice {
        ids: vec!["a/b".into(), "c&d".into()],
        ..Choice::default()
    };
    let failure = Failure {
        cause: "exit 1".to_owned(),
        ..Failure::default()
    };
    let report = |outcome| {
        Request::Report(vec![Report::of(
            "x".into(),
            queue::Epoch::default().next(),
            outcome,
        )])
    };
    for request in [
        Request::List(choice.clone()),
        Request::List(Choice {
            stage: Some("s".into()),
            name: Some("a&b=c".to_owned()),
            limit: Some(7),
            brief: Some(true),
            ..Choice::default()
        }),
        Request::Cancel(choice.clone()),
        Request::Requeue(choice),
        Request::SubmissionStatus("a b".into()),
        Request::Submissions(None),
        Request::Collect,
        Request::AdoptBlobs(Adoption { force: true }),
        Request::LeftoversIfAdopted(Adoption { force: true }),
        Request::Leftovers,
        Request::Item("photos/a b>c".into()),
        Request::Known(vec!["photos/a b>c".into()]),
        Request::Pause(Pause::default()),
        Request::Pause(Pause {
            stage: None,
            reason: Some("tired".to_owned()),
        }),
        report(Outcome::Done(vec![File::default()])),
        report(Outcome::Failed(failure)),
        report(Outcome::Released),
        Request::Report(vec![
            Report::of(
                "x".into(),
                queue::Epoch::default().next(),
                Outcome::Released
            );
            2
        ]),
        Request::Scale(ScaleQuery {
            stage: Some("s".into()),
            slots: NonZeroU64::MAX,
        }),
    ] {
        let expected = format!("{request:?}");
        let (method, path, value) = sent(request).unwrap();
        let fits = |call: &&Endpoint| {
            let parts: Vec<_> = call.path.split('/').skip(1).collect();
            let is_same = |(part, sent): (&&str, &String)| part == sent || part.starts_with('{');
            call.method.eq_ignore_ascii_case(method)
                && parts.len() == path.len()
                && parts.iter().zip(&path).all(is_same)
        };
        let call = ENDPOINTS.iter().find(fits).unwrap();
        let received = Received {
            name: path.last().cloned().unwrap_or_default(),
            query: if method == "get" {
                pairs(&value)
            } else {
                Vec::new()
            },
            body: value.to_string().into(),
        };
        assert_eq!(
            format!("{:?}", (call.handler)(&received).unwrap()),
            expected
        );
    }
}

/// An item must not be finished without its outputs because of a misspelt name.
#[test]
fn unknown_fields_are_refused() {
    let tells = [
        ("complete", "output"),
        ("fail", "reason"),
        ("release", "outputs"),
    ];
    for (path, field) in tells {
        let call = ENDPOINTS.iter().find(|it| it.path.ends_with(path)).unwrap();
        let ended = json!([{"id": "x", "epoch": 1, field: []}]);
        let received = Received {
            name: String::new(),
            query: Vec::new(),
            body: ended.to_string().into(),
        };
        let error = (call.handler)(&received).unwrap_err().to_string();
        assert!(error.contains("unknown field"), "{path}: {error}");
    }
}
