//! Outputs for a bucket while the worker cannot authenticate. A server of the test plays STS, and passes all other
//! requests to a real store.

use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use testing::server::{Server, respond};
use testing::{Child, http, seaweed, wait};

use crate::harness::{Served, assert_says, program};

const STS_RESPONSE: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>any</AccessKeyId><SecretAccessKey>any</SecretAccessKey><SessionToken></SessionToken>\
    <Expiration>2099-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";

#[derive(Clone, Copy, PartialEq)]
enum Service {
    Sts,
    Store,
}

#[test]
fn items_wait_while_sts_rejects_the_token() {
    check_outage(Service::Sts, 400, "InvalidIdentityToken");
}

#[test]
fn items_wait_while_the_clock_is_wrong() {
    check_outage(Service::Store, 403, "RequestTimeTooSkewed");
}

fn check_outage(failing: Service, status: u16, code: &'static str) {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let has_outage = Arc::new(AtomicBool::new(true));
    let is_failing = Arc::clone(&has_outage);
    let server = Server::streaming(move |request, client| {
        let service = match request.path.contains("AssumeRole") {
            true => Service::Sts,
            false => Service::Store,
        };
        if service == failing && is_failing.load(Ordering::Relaxed) {
            return respond(
                client,
                status,
                "",
                format!("<Error><Code>{code}</Code></Error>"),
            );
        }
        if service == Service::Sts {
            return respond(client, 200, "", STS_RESPONSE);
        }
        request.forward(([127, 0, 0, 1], port).into(), client)?;
        client.shutdown(Shutdown::Both)
    });

    // The stage has one attempt, so any counted failure would dead-letter its item.
    let mut served = Served::new(&format!(
        "stages: {{copy: {{run: [cp, '{{in}}', '{{out}}'], publish: 's3://{}/out', retry: {{max: 1}}}}}}",
        seaweed::own_bucket()
    ));
    served.dir.write("token", "a token");
    served.dir.write("in/a", "a line");
    let url: &str = format!("http://{}", server.address).leak();
    let token_file = served.dir.path("token").display().to_string().leak();
    served.env = vec![
        ("AWS_ENDPOINT_URL", url),
        ("AWS_ENDPOINT_URL_STS", url),
        ("AWS_METADATA_ENDPOINT", url),
        ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/queue"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token_file),
    ];
    let queue = served.start("serve", "queue", &[]);
    let _worker = served.start("work", "worker", &[]);

    let input = served.dir.path("in").display().to_string();
    let submit = Child::start(program(&[
        "submit",
        "--wait",
        "--url",
        &served.url(),
        &input,
    ]));
    wait::until("`submit --wait` names the cause", || {
        submit.log().concat().contains(code)
    });
    wait::until("`status` names the cause", || {
        String::from_utf8_lossy(&served.ask(&["status"]).stderr).contains(code)
    });
    wait::until(
        "the queue's status names the cause, and advises no further worker",
        || {
            let status = http::get(queue.address("admin"), "/mgmt/v1/status")
                .unwrap()
                .text();
            status.contains(code) && !status.contains("start a worker")
        },
    );
    let log = submit.log().concat();
    for wrong_cause in ["no worker", "os error"] {
        assert!(!log.contains(wrong_cause), "{log}");
    }

    // A command that runs only once cannot wait for new credentials.
    let mut make = program(&["make", "--config", "pipeline.yaml", "in"]);
    make.current_dir(served.dir.path(""))
        .env("PATH", "/usr/bin:/bin");
    let output = make.envs(served.env.clone()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_says(&output, code);

    has_outage.store(false, Ordering::Relaxed);
    served.until_count("done", 1);
    assert!(served.get("status")["stages"][0]["postponed"].is_null());
}
