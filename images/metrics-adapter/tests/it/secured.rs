//! JVMs that ask for a password, speak TLS, or nothing that is known here.

use std::sync::Arc;

use jmx::session::{Session, SessionError, Target};
use keystore::{NameCheck, Store, TlsOptions};
use management::Secret;

use crate::jmx::{every_shape, target};
use crate::support::adapter::{Adapter, command};
use crate::support::jvm::{Jdk, Launch};
use crate::support::shapes::{self, soon};

/// Files of the JDK's formats, made by its own tools.
struct Files {
    dir: tempfile::TempDir,
}

impl Files {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    /// A file that only we may read, as the JDK wants it for passwords.
    fn secret(&self, name: &str, text: &str) -> String {
        use std::os::unix::fs::PermissionsExt;
        let path = self.path(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        path
    }

    /// A key that vouches for itself in a store of its own, and a store that trusts it. Kinds are
    /// `jks`, `p12`, and `old`: PKCS#12 with the ciphers of JDK 8 to 15.
    fn key(&self, jdk: &Jdk, name: &str, kind: &str) -> (String, String) {
        let store = self.path(&format!("{name}.{kind}"));
        let trust = self.path(&format!("{name}-trust.{kind}"));
        let certificate = self.path(&format!("{name}.crt"));
        let old = if kind == "old" {
            " -J-Dkeystore.pkcs12.legacy=true"
        } else {
            ""
        };
        let keytool = |args: &str| {
            let args = format!("{args}{old}");
            jdk.run("keytool", &args.split(' ').collect::<Vec<&str>>());
        };
        let pass = "-storepass changeit";
        let kind = if kind == "jks" { "JKS" } else { "PKCS12" };
        keytool(&format!(
            "-genkeypair -alias {name} -keyalg RSA -keysize 2048 -dname CN={name} -validity 30 \
             -storetype {kind} -keystore {store} {pass} -keypass changeit"
        ));
        keytool(&format!(
            "-exportcert -alias {name} -keystore {store} {pass} -file {certificate}"
        ));
        keytool(&format!(
            "-importcert -noprompt -alias {name} -file {certificate} -storetype {kind} \
             -keystore {trust} {pass}"
        ));
        (store, trust)
    }
}

fn store(path: &str) -> Store {
    let password = Some(Secret::from("changeit".to_owned()));
    Store {
        path: path.into(),
        password,
        ..Store::default()
    }
}

fn login(user: &str, password: &str) -> Option<(String, Secret)> {
    Some((user.to_owned(), Secret::from(password.to_owned())))
}

#[test]
fn passwords_are_required() {
    for jdk in Jdk::all() {
        let files = Files::new();
        let password = files.secret("password", "monitor secret\n");
        let access = files.secret("access", "monitor readonly\n");
        let jvm = Launch::new(&jdk)
            .flags(&[
                "-Dcom.sun.management.jmxremote.port=0",
                "-Dcom.sun.management.jmxremote.ssl=false",
                &format!("-Dcom.sun.management.jmxremote.password.file={password}"),
                &format!("-Dcom.sun.management.jmxremote.access.file={access}"),
            ])
            .start();
        let with = |credentials| Target {
            credentials,
            ..target(&jvm)
        };
        let mut session = Session::connect(&with(login("monitor", "secret")), soon()).unwrap();
        shapes::numbers(&mut session);
        for wrong in [login("monitor", "guess"), login("nobody", "secret"), None] {
            let error = Session::connect(&with(wrong), soon()).unwrap_err();
            let refused = matches!(&error, SessionError::Remote { class, .. }
                if class == "java.lang.SecurityException");
            assert!(refused, "{error}");
            assert!(!error.to_string().contains("guess"), "{error}");
        }
    }
}

/// TLS of the JVM's own agent, with key stores of both kinds.
#[test]
fn tls_with_and_without_the_registry() {
    for jdk in Jdk::all() {
        for (registry, kind) in [(true, "jks"), (false, "p12")] {
            let files = Files::new();
            let (key_store, trust_store) = files.key(&jdk, "jvm", kind);
            let jvm = Launch::new(&jdk)
                .flags(&[
                    "-Dcom.sun.management.jmxremote.port=0",
                    "-Dcom.sun.management.jmxremote.authenticate=false",
                    "-Dcom.sun.management.jmxremote.ssl=true",
                    &format!("-Dcom.sun.management.jmxremote.registry.ssl={registry}"),
                    &format!("-Djavax.net.ssl.keyStore={key_store}"),
                    "-Djavax.net.ssl.keyStorePassword=changeit",
                ])
                .start();
            let with = |options: &TlsOptions| Target {
                tls: Some(Arc::new(options.client(NameCheck::Never).unwrap())),
                registry_tls: registry,
                ..target(&jvm)
            };
            let trust = TlsOptions {
                trust_store: Some(store(&trust_store)),
                ..Default::default()
            };
            for protocol in ["TLSv1.2", "TLSv1.3"] {
                let options = TlsOptions {
                    protocols: vec![protocol.into()],
                    ..trust.clone()
                };
                let mut session = Session::connect(&with(&options), soon()).unwrap();
                every_shape(&mut session);
            }
            let (_, stranger) = files.key(&jdk, "stranger", kind);
            let options = TlsOptions {
                trust_store: Some(store(&stranger)),
                ..Default::default()
            };
            let error = Session::connect(&with(&options), soon()).unwrap_err();
            assert!(
                error
                    .to_string()
                    .contains("-Djavax.net.ssl.trustStore=FILE"),
                "{error}"
            );
            let without = Target {
                tls: None,
                ..with(&trust)
            };
            let error = Session::connect(&without, soon()).unwrap_err();
            assert!(error.to_string().contains("wants TLS"), "{error}");
        }
    }
}

#[test]
fn the_error_explains_that_a_port_speaks_another_protocol() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let files = Files::new();
    let (key_store, trust_store) = files.key(&jdk, "jvm", "p12");
    let secured = Launch::new(&jdk)
        .flags(&[
            "-Dcom.sun.management.jmxremote.port=0",
            "-Dcom.sun.management.jmxremote.authenticate=false",
            "-Dcom.sun.management.jmxremote.ssl=true",
            "-Dcom.sun.management.jmxremote.registry.ssl=true",
            &format!("-Djavax.net.ssl.keyStore={key_store}"),
            "-Djavax.net.ssl.keyStorePassword=changeit",
        ])
        .start();
    let plain = Launch::new(&jdk).agent().start();
    let page = Adapter::statsd(&[]);
    let http = Target::new("127.0.0.1", page.page.port());
    let trust = TlsOptions {
        trust_store: Some(store(&trust_store)),
        ..Default::default()
    };
    let tls = Some(Arc::new(trust.client(NameCheck::Never).unwrap()));
    let with_tls = |target| Target {
        tls: tls.clone(),
        registry_tls: true,
        ..target
    };
    for (target, expected) in [
        (target(&secured), "speaks TLS; turn TLS on"),
        (with_tls(target(&plain)), "does not appear to speak TLS"),
        (http, "speaks HTTP, not JMX"),
    ] {
        let error = Session::connect(&target, soon()).unwrap_err().to_string();
        assert!(
            error.contains(expected) && error.contains(&target.port.to_string()),
            "{error}"
        );
    }
}

/// As with the original, which is started with these options.
#[test]
fn key_stores_are_taken_from_the_jvm_options_of_the_replaced_exporter() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let files = Files::new();
    let (server, trust_server) = files.key(&jdk, "server", "jks");
    let (client, trust_client) = files.key(&jdk, "client", "p12");
    let jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--storepass", "changeit"])
        .args(&["--keystore", &server, "--truststore", &trust_client])
        .start();
    let ciphers = "[TLS_RSA_WITH_AES_128_CBC_SHA, TLS_AES_128_GCM_SHA256]";
    let text = format!(
        "hostPort: 127.0.0.1:{}\nssl: {{enabled: true, ciphers: {ciphers}}}",
        jvm.port()
    );
    let rules = files.secret("rules.yml", &text);
    let options = format!(
        "-Djavax.net.ssl.trustStore={trust_server} -Djavax.net.ssl.trustStorePassword=changeit \
         -Djavax.net.ssl.keyStore={client} -Djavax.net.ssl.keyStorePassword=changeit"
    );
    let mut started = command(&["jmx_exporter", "127.0.0.1:0", &rules]);
    started.env("JAVA_TOOL_OPTIONS", options);
    let adapter = Adapter::start(started);
    assert!(
        adapter
            .metrics()
            .contains("java_lang_Threading_ThreadCount ")
    );
    let warning = adapter
        .child
        .logged("the configuration is valid, but may not do what you expect")
        .to_string();
    assert!(
        warning.contains("TLS_RSA_WITH_AES_128_CBC_SHA is left out"),
        "{warning}"
    );
}

#[test]
fn clients_show_certificates() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let files = Files::new();
    let (server, trust_server) = files.key(&jdk, "server", "old");
    let (client, trust_client) = files.key(&jdk, "client", "jks");
    let jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--storepass", "changeit"])
        .args(&["--keystore", &server, "--truststore", &trust_client])
        .start();
    let with = |options: &TlsOptions| Target {
        tls: Some(Arc::new(options.client(NameCheck::Never).unwrap())),
        registry_tls: true,
        ..target(&jvm)
    };
    let mut options = TlsOptions {
        trust_store: Some(store(&trust_server)),
        ..TlsOptions::default()
    };
    assert!(Session::connect(&with(&options), soon()).is_err());
    options.key_store = Some(store(&client));
    shapes::numbers(&mut Session::connect(&with(&options), soon()).unwrap());
}
