//! Tests that users can use the admin interface in a browser if other machines reach its port, as with
//! `docker run -p`.

use std::net::{Ipv4Addr, SocketAddr};

use super::Subject;
use crate::http::{self, Response};
use crate::{Child, wait};

/// The host of the admin port as a browser names it.
const HOST: (&str, &str) = ("Host", "pod.example:9602");
/// Header of a browser that opens a page.
const ACCEPT: (&str, &str) = ("Accept", "text/html,application/xhtml+xml,*/*;q=0.8");
/// Headers of a browser that sends a form of the admin interface.
const OWN: (&str, &str) = ("Origin", "http://pod.example:9602");
const FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");
const INTENT: (&str, &str) = ("X-Mgmt", "1");

/// The page that the user wants to open. Every image has this address.
const PAGE: &str = "/mgmt/v1/info";
const LOGIN: &str = "/mgmt/v1/login";

/// The right token, and a page with characters that HTML and forms encode.
const RIGHT: &str = "token=a+%26+b&page=%2Fmgmt%2Fv1%2Flogs%3Ftail%3D1%26filter%3Dinfo";

/// If other machines reach the admin port, a browser gets a login form, and then a cookie that
/// opens all pages. The form and the cookie are useless for other sites. Programs still get errors in JSON.
///
/// # Panics
/// The image does not behave like this.
pub fn browser_on_another_machine(subject: &Subject) {
    let mut instance = subject.instance();
    let file = instance.dir.path().join("token");
    std::fs::write(&file, "a & b\n").unwrap();
    instance.admin = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let flag = format!("--admin-token-file={}", file.display());
    let child = Child::start(instance.command_with(&[&flag]));
    instance.until_ready();
    let line = child.logged("the management interface is listening");
    let admin: SocketAddr = line["admin"].as_str().unwrap().parse().unwrap();
    let admin = SocketAddr::from((Ipv4Addr::LOCALHOST, admin.port()));
    let send = |method: &str, path: &str, headers: &[(&str, &str)], body: &str| -> Response {
        http::call(admin, method, path, headers, body).expect("the admin port responds")
    };

    let form = send("GET", PAGE, &[HOST, ACCEPT], "");
    assert_form(&form);
    assert!(form.text().contains(&format!("value=\"{PAGE}\"")));
    let for_programs = send("GET", PAGE, &[HOST], "");
    assert_eq!(for_programs.status, 401);
    assert_eq!(for_programs.json()["status"], 401);

    let wrong = send("POST", LOGIN, &[HOST, OWN, FORM], "token=a&page=/mgmt/v1");
    assert_form(&wrong);
    assert!(wrong.text().contains("This token is not valid"));

    let right = send("POST", LOGIN, &[HOST, OWN, FORM], RIGHT);
    assert_eq!(right.status, 303, "{right:?}");
    let page = right.header("location").unwrap();
    assert_eq!(page, "/mgmt/v1/logs?tail=1&filter=info");
    let (cookie, limits) = right
        .header("set-cookie")
        .unwrap()
        .split_once("; ")
        .unwrap();
    assert_eq!(limits, "Path=/mgmt/v1; HttpOnly; SameSite=Strict");
    let cookie = ("Cookie", format!("theme=dark; {cookie}"));
    let cookie = (cookie.0, cookie.1.as_str());
    assert_eq!(send("GET", page, &[HOST, ACCEPT, cookie], "").status, 200);

    let encrypted = ("Origin", "https://pod.example:9602");
    let encrypted = send("POST", LOGIN, &[HOST, encrypted, FORM], RIGHT);
    assert!(
        encrypted
            .header("set-cookie")
            .unwrap()
            .ends_with("; Secure")
    );

    // A page of another site has neither the cookie nor the right origin.
    let foreign = ("Origin", "http://pod.example:8080");
    assert_eq!(
        send("POST", LOGIN, &[HOST, foreign, FORM], RIGHT).status,
        403
    );
    let elsewhere = RIGHT.replace("page=", "page=%2F%2Fsite.example");
    let elsewhere = send("POST", LOGIN, &[HOST, OWN, FORM], &elsewhere);
    assert_eq!(elsewhere.status, 400);

    let change = |headers: &[(&str, &str)]| {
        let headers = [&[HOST, cookie], headers].concat();
        send("PUT", "/mgmt/v1/log-level", &headers, "info").status
    };
    assert_eq!(change(&[foreign, INTENT]), 403);
    assert_eq!(change(&[OWN]), 415);
    assert_eq!(change(&[OWN, INTENT]), 200);

    std::fs::write(&file, "another").unwrap();
    wait::until(
        "the cookie is not valid after a change of the token",
        || send("GET", PAGE, &[HOST, cookie], "").status == 401,
    );
}

fn assert_form(response: &Response) {
    assert_eq!(response.status, 401, "{response:?}");
    let kind = response.header("content-type");
    assert_eq!(kind, Some("text/html; charset=utf-8"));
    assert_eq!(response.header("set-cookie"), None);
    let text = response.text();
    let form = "<form method=\"post\" action=\"/mgmt/v1/login\">";
    assert!(text.contains(form), "{text}");
}
