//! Tests that secrets are redacted by their type, by their name, and inside URLs.

use serde_json::json;

use super::*;

#[test]
fn a_secret_never_prints() {
    let secret = Secret::from("canary".to_owned());
    assert_eq!(format!("{secret} {secret:?}"), "*** ***");
    assert_eq!(serde_json::to_value(&secret).unwrap(), json!({"set": true}));
    assert!(secret.matches("canary"));
    for other in ["canar", "canaryc", "canarycanary", "Canary", ""] {
        assert!(!secret.matches(other), "{other}");
    }
    assert!(!Secret::default().matches(""));
}

#[test]
fn values_with_secret_names_and_passwords_in_urls_are_redacted() {
    for name in [
        "api-token",
        "redis_auth",
        "PASSWORD",
        "access-key",
        "client-secret",
    ] {
        assert!(secret_name(name), "{name}");
    }
    for name in ["admin-token-file", "key-path", "timeout", "author"] {
        assert!(!secret_name(name), "{name}");
    }
    assert_eq!(
        redact_text("a redis://u:p@h:1/x b http://h/"),
        "a redis://***@h:1/x b http://h/"
    );
    for (text, shown) in [
        ("redis://u:p@ss@h", "redis://***@h"),
        (
            "webhook:http://user:pa/ss@h/ is no URL",
            "webhook:http://***@h/ is no URL",
        ),
        ("`http://u:pa ss@h/` and a@b", "`http://***@h/` and a@b"),
        (
            "http://host:80 told admin@host",
            "http://host:80 told admin@host",
        ),
        ("http://host/mail@x", "http://host/mail@x"),
        ("http://[::1]:80/", "http://[::1]:80/"),
    ] {
        assert_eq!(redact_text(text), shown);
    }
    for value in ["http://u:1 2@h", "http://u:a'b@h", "http://u:\"`@h"] {
        assert_eq!(redact_value(json!(value)), json!("http://***@h"));
    }
    let nested = json!({"pools": [{"redis_auth": "x", "url": "a://u:p@h", "n": 1}], "key": null});
    let expected = json!({"pools": [{"redis_auth": {"set": true}, "url": "a://***@h", "n": 1}],
        "key": null});
    assert_eq!(redact_value(nested), expected);
}

#[test]
fn query_values_and_paths_of_webhooks_are_redacted() {
    for (text, shown) in [
        ("http://u:p@h/a?b=c&d=e#f", "http://***@h/a?b=***&d=***"),
        ("http://h?hush&aHVzaA==", "http://h?***&***"),
        ("http://h:1/?mail=a@b&t=hush", "http://***"),
        ("http://h/?m={a=\"b\"}&t=hush", "http://h/?m=***&t=***"),
        (
            "GET (http://h/?t=hush): why?",
            "GET (http://h/?t=***): why?",
        ),
        ("webhook:https://h:1/a/hush?b", "webhook:https://h:1/***"),
        ("is http://h/a up? a=b", "is http://h/a up? a=b"),
    ] {
        assert_eq!(redact_text(text), shown);
        assert_eq!(redact_one(text), shown);
        assert_eq!(redact_text(shown), shown);
    }
    assert_eq!(redact_one("http://h?q=a b&t=c"), "http://h?q=***&t=***");
    assert_eq!(redact_setting("A_ON_LOST", "htp://h/a"), "htp://h/***");
    assert_eq!(redact_setting("--replicate-api", "htp://h/a"), "htp://h/a");
}
