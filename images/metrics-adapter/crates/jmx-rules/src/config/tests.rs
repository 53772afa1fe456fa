use super::*;
use crate::Selection;

const NONE: &[(&str, &str)] = &[];

fn parse(text: &str) -> Result<JmxConfig, ConfigError> {
    JmxConfig::parse(
        "rules.yml".as_ref(),
        text,
        &[("JMX_PW", " s3cret "), ("BLANK", "  ")].as_slice(),
    )
}

fn good(text: &str) -> JmxConfig {
    parse(text).unwrap_or_else(|error| panic!("{error:?}\n{text}"))
}

#[test]
fn an_empty_file_is_one_rule_for_everything() {
    for text in ["", "# nothing\n", "---\n", "{}", "somethingElse: 7\n"] {
        let config = good(text);
        assert_eq!(config.rules, [RuleConfig::default()], "{text}");
        assert_eq!(Selection::new(&config).queries(), [None]);
        assert!(config.auto_exclude_attributes);
    }
    assert_eq!(good("rules: []").rules, []);
}

#[test]
fn every_key_is_read() {
    let text = r#"
hostPort: "[::1]:7199"
username: ${JMX_PW}
password: ${ JMX_PW }
ssl:
  enabled: yes
  keyStore: {filename: /k.p12, type: PKCS12, password: changed}
  trustStore: {filename: /t.jks}
  protocols: TLSv1.2, TLSv1.3
  ciphers: [TLS_AES_128_GCM_SHA256]
startDelaySeconds: 3
scrapeTimeoutSeconds: 9
lowercaseOutputName: on
lowercaseOutputLabelNames: TRUE
inferCounterTypeFromName: true
whitelistObjectNames: ["a:*", "b:type=X,*"]
excludeObjectNames: ["a:type=Y"]
excludeJvmMetrics: true
includeObjectNameAttributes: {"a:type=Z": [One, Two]}
excludeObjectNameAttributes: {"a:type=W": [Three]}
autoExcludeObjectNameAttributes: no
metricCustomizers:
  - mbeanFilter: {domain: a, properties: {type: Z}}
    attributesAsLabels: [Mode]
    extraMetrics: [{name: up, value: 1, description: is up}, {name: on, value: true}]
rules:
  - {pattern: 'a<type=(\w+)>', name: x_$1, value: 1, valueFactor: 1.0E-3, help: h, type: UNTYPED,
     cache: true, attrNameSnakeCase: true, labels: {b: 2, a: $1}}
naming: jmx_0.20
jvmMetrics: true
"#;
    let config = good(text);
    let address = Address::Registry {
        host: "::1".into(),
        port: 7199,
        bound: "jmxrmi".into(),
    };
    assert_eq!(config.address, Some(address));
    assert_eq!(config.username.as_deref(), Some("s3cret"));
    assert_eq!(config.password.as_ref().map(Secret::expose), Some("s3cret"));
    assert!(config.tls.enabled && config.tls.registry);
    assert_eq!(config.tls.protocols, ["TLSv1.2", "TLSv1.3"]);
    assert_eq!(config.tls.ciphers, ["TLS_AES_128_GCM_SHA256"]);
    let store = config.tls.key_store.as_ref().unwrap();
    assert_eq!(store.kind.as_deref(), Some("PKCS12"));
    assert_eq!(store.password.as_ref().map(Secret::expose), Some("changed"));
    assert_eq!(
        (
            config.start_delay.as_secs(),
            config.scrape_timeout.unwrap().as_secs()
        ),
        (3, 9)
    );
    assert!(config.lowercase_output_name && config.lowercase_output_label_names);
    assert!(config.infer_counter_type_from_name && config.exclude_jvm_metrics);
    assert_eq!(config.include.as_ref().map(Vec::len), Some(2));
    assert_eq!(config.exclude.len(), 1);
    assert_eq!(config.include_attributes[0].attributes, ["One", "Two"]);
    assert_eq!(config.exclude_attributes[0].attributes, ["Three"]);
    assert!(!config.auto_exclude_attributes);
    let customizer = &config.customizers[0];
    assert_eq!(customizer.domain, "a");
    assert_eq!(customizer.properties, [("type".to_owned(), "Z".to_owned())]);
    assert_eq!(customizer.attributes_as_labels, ["Mode"]);
    assert_eq!(
        customizer.extra_metrics[0].1,
        jmx::Value::Number(jmx::Number::Integer(1))
    );
    assert_eq!(customizer.extra_metrics[1].1, jmx::Value::Boolean(true));
    let rule = &config.rules[0];
    assert_eq!((rule.line, rule.pattern_line), (27, 27));
    assert_eq!(rule.value.as_deref(), Some("1"));
    assert_eq!(rule.value_factor, 1e-3);
    assert_eq!(rule.kind, RuleKind::Unknown);
    assert!(rule.cache && rule.attr_name_snake_case);
    let labels = [
        ("a".to_owned(), "$1".to_owned()),
        ("b".to_owned(), "2".to_owned()),
    ];
    assert_eq!(rule.labels, labels);
    assert_eq!(config.naming, Naming::V0);
    assert!(config.jvm_metrics);
    // Whatever prints a configuration prints no secret.
    assert!(!format!("{config:?}").contains("changed"));
}

#[test]
fn keys_without_effect_give_a_warning() {
    const NO_EFFECT: &str = "has no effect, because the key is misspelled or not supported";

    let warnings = good("x: 1\nopenTelemetry: {endpoint: 'http://c:4317'}").warnings;
    assert_eq!(
        warnings,
        [
            format!("1: x: {NO_EFFECT}"),
            format!("2: openTelemetry: {NO_EFFECT}")
        ]
    );
    let text = "metricCustomizers:\n- mbeanFilter: {domain: a, propertys: {}}\n  extraMetrics: []";
    let expected = format!("2: metricCustomizers[0].mbeanFilter.propertys: {NO_EFFECT}");
    assert_eq!(good(text).warnings, [expected]);
}

#[test]
fn addresses() {
    let registry = |host: &str, port, bound: &str| {
        Ok(Address::Registry {
            host: host.into(),
            port,
            bound: bound.into(),
        })
    };
    let url = Address::from_url;
    assert_eq!(
        Address::from_host_port("kafka:5555"),
        registry("kafka", 5555, "jmxrmi")
    );
    assert_eq!(
        Address::from_host_port(":5555"),
        registry("localhost", 5555, "jmxrmi")
    );
    assert_eq!(
        Address::from_host_port("kafka"),
        registry("kafka", 1099, "jmxrmi")
    );
    for text in ["", "5555", "h:0", "h:x", "h:70000", "[::1", "a/b:1"] {
        assert_eq!(
            Address::from_host_port(text).unwrap_err().to_string(),
            "HOST:PORT",
            "{text}"
        );
    }
    assert_eq!(
        url("service:jmx:rmi:///jndi/rmi://h:9/jmxrmi"),
        registry("h", 9, "jmxrmi")
    );
    assert_eq!(
        url("service:jmx:rmi://e:8/jndi/rmi://h:9/k/x"),
        registry("h", 9, "k/x")
    );
    assert!(url("service:jmx:rmi:///jndi/rmi:///jmxrmi").is_err());
    assert_eq!(
        url("service:jmx:rmi://127.0.0.1/stub/rO0AB"),
        Ok(Address::Stub("rO0AB".into()))
    );
    for (text, expected) in [
        (
            "service:jmx:jmxmp://h:9",
            "the protocol jmxmp is not supported",
        ),
        (
            "service:jmx:remote+http://h:9990",
            "the protocol remote+http is not supported",
        ),
        ("service:jmx:rmi:///jndi/ldap://h/x", "only RMI registries"),
        ("h:9", "service:jmx:rmi:///jndi/"),
        (
            "service:jmx:rmi:///jndi/rmi://h:9",
            "service:jmx:rmi:///jndi/",
        ),
    ] {
        let error = url(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn errors_name_the_line_and_the_key() {
    let cases = [
        ("a: [", None, "not valid YAML"),
        ("- 1\n", None, "expected a mapping"),
        (
            "x: 1\nhostPort: a:1\njmxUrl: b\n",
            Some((3, "jmxUrl")),
            "only one of them",
        ),
        (
            "hostPort: a:b\n",
            Some((1, "hostPort")),
            "found `a:b`, expected HOST:PORT",
        ),
        (
            "startDelaySeconds: -1\n",
            Some((1, "startDelaySeconds")),
            "from 0 to",
        ),
        (
            "scrapeTimeoutSeconds: 0\n",
            Some((1, "scrapeTimeoutSeconds")),
            "from 1 to",
        ),
        ("ssl: maybe\n", Some((1, "ssl")), "true, false or a mapping"),
        (
            "lowercaseOutputName: 1\n",
            Some((1, "lowercaseOutputName")),
            "true or false",
        ),
        (
            "password: ${NOWHERE}\n",
            Some((1, "password")),
            "NOWHERE is not set",
        ),
        (
            "password: ${BLANK}\n",
            Some((1, "password")),
            "BLANK is empty",
        ),
        (
            "password: [x]\n",
            Some((1, "password")),
            "found a list, expected a text",
        ),
        ("rules:\n  a: 1\n", Some((2, "rules")), "expected a list"),
        ("rules:\n- 7\n", Some((2, "rules[0]")), "expected a mapping"),
        (
            "rules:\n- {}\n- name: x\n",
            Some((3, "rules[1]")),
            "without a pattern",
        ),
        (
            "rules:\n- help: x\n",
            Some((2, "rules[0]")),
            "without a name",
        ),
        (
            "rules:\n- labels: {}\n",
            Some((2, "rules[0]")),
            "without a name",
        ),
        (
            "rules:\n- valueFactor: x\n",
            Some((2, "rules[0].valueFactor")),
            "a number",
        ),
        (
            "metricCustomizers:\n",
            Some((1, "metricCustomizers")),
            "expected a list",
        ),
        (
            "metricCustomizers: [{}]\n",
            Some((1, "metricCustomizers[0]")),
            "mbeanFilter is missing",
        ),
        (
            "metricCustomizers: [{mbeanFilter: {domain: d}}]\n",
            Some((1, "metricCustomizers[0]")),
            "neither attributesAsLabels nor extraMetrics",
        ),
        ("naming: new\n", Some((1, "naming")), "jmx_1.x or jmx_0.20"),
    ];
    for (text, place, message) in cases {
        let error = parse(text)
            .err()
            .unwrap_or_else(|| panic!("accepted: {text}"));
        let error = error.to_string();
        assert!(error.contains(message), "{text}: {error}");
        let place = place.map_or("rules.yml:1: ".to_owned(), |(line, key)| {
            format!("rules.yml:{line}: {key}: ")
        });
        assert!(error.starts_with(&place), "{text}: {error}");
    }
}

#[test]
fn a_secret_is_not_shown_when_it_is_wrong() {
    let error = parse("ssl: {keyStore: {filename: /k, password: {hunter2: 1}}}").unwrap_err();
    assert!(
        error.to_string().contains("ssl.keyStore.password: "),
        "{error}"
    );
    assert!(!error.to_string().contains("hunter2"), "{error}");
}

#[test]
fn the_registry_may_be_plain_where_objects_are_not() {
    let env: &[(&str, &str)] = &[("RMI_REGISTRY_SSL_DISABLED", "True")];
    let config = JmxConfig::parse("rules.yml".as_ref(), "ssl: true", &env).unwrap();
    assert!(config.tls.enabled && !config.tls.registry);
    let config = JmxConfig::parse("rules.yml".as_ref(), "ssl: true", &NONE).unwrap();
    assert!(config.tls.registry);
}

#[test]
fn stores_that_the_file_does_not_name_are_those_of_the_jvm() {
    let options = "-Xmx1g -Djavax.net.ssl.trustStore=/t '-Djavax.net.ssl.keyStore=/k' \
                   -Djavax.net.ssl.keyStoreType=PKCS12 -Djavax.net.ssl.keyStorePassword=hush7";
    let env: &[(&str, &str)] = &[("JAVA_TOOL_OPTIONS", options)];
    let store = |path: &str, kind: Option<&str>, password: Option<&str>| {
        let password = password.map(|password| Secret::from(password.to_owned()));
        Some(StoreFile {
            path: path.into(),
            kind: kind.map(str::to_owned),
            password,
        })
    };
    let key = store("/k", Some("PKCS12"), Some("hush7"));
    for text in ["ssl: true", "ssl: {enabled: true}"] {
        let tls = JmxConfig::parse("rules.yml".as_ref(), text, &env)
            .unwrap()
            .tls;
        assert_eq!(
            (tls.key_store, tls.trust_store),
            (key.clone(), store("/t", None, None))
        );
    }
    let text = "ssl: {enabled: true, trustStore: {filename: /own}}";
    assert_eq!(
        JmxConfig::parse("rules.yml".as_ref(), text, &env)
            .unwrap()
            .tls
            .trust_store,
        store("/own", None, None)
    );
    let text = "httpServer: {ssl: {certificate: {alias: a}}}";
    assert_eq!(
        JmxConfig::parse("rules.yml".as_ref(), text, &env)
            .unwrap()
            .http
            .tls
            .map(|tls| tls.key_store),
        key
    );
}

#[test]
fn variables_stand_for_whole_texts_only() {
    for (given, expected) in [
        ("${}", "${}"),
        ("x${JMX_PW}", "x${JMX_PW}"),
        ("${JMX_PW}", "s3cret"),
    ] {
        let config = good(&format!("password: '{given}'"));
        assert_eq!(config.password.as_ref().map(Secret::expose), Some(expected));
    }
}

#[test]
fn the_http_server() {
    let defaults = good("").http;
    assert_eq!(defaults.metrics_path, "/metrics");
    let config = good(
        "
httpServer:
  metrics: {path: /m}
  threads: {minimum: 2, maximum: 4, keepAliveTime: 5}
  maximumRequestSeconds: 7
  ssl:
    mutualTLS: true
    keyStore: {filename: /k, password: a}
    trustStore: {filename: /t, password: b}
    certificate: {alias: localhost}
  authentication:
    basic: {username: Prometheus, password: '${JMX_PW}'}
",
    )
    .http;
    assert_eq!(config.metrics_path, "/m");
    let tls = config.tls.unwrap();
    assert!(tls.mutual && tls.trust_store.is_some());
    assert_eq!(tls.alias, "localhost");
    let basic = config.basic.unwrap();
    assert_eq!(basic.name, "Prometheus");
    assert_eq!(
        basic.password,
        Password::Plain(Secret::from("s3cret".to_owned()))
    );
}

#[test]
fn hashed_passwords() {
    let check = |text: &str| {
        let text = format!("httpServer: {{authentication: {{basic: {{username: u, {text}}}}}}}");
        parse(&text).map(|config| config.http.basic.unwrap().password)
    };
    let digest = check("algorithm: SHA-256, passwordHash: '0A:fF', salt: pepper").unwrap();
    assert_eq!(
        digest,
        Password::Hashed {
            algorithm: Algorithm::Sha256,
            hash: vec![10, 255],
            salt: "pepper".to_owned(),
            iterations: 1,
        }
    );
    let derived = "algorithm: PBKDF2WithHmacSHA512, salt: s";
    let hash = "00112233445566778899aabbccddeeff";
    let Password::Hashed {
        iterations,
        hash: expected,
        ..
    } = check(&format!("{derived}, passwordHash: {hash}x").replace("x", "")).unwrap()
    else {
        panic!("not derived")
    };
    assert_eq!((iterations, expected.len()), (210_000, 16));
    assert!(check(&format!("{derived}, passwordHash: '{hash}', keyLength: 16")).is_ok());
    for (text, message) in [
        (
            format!("{derived}, passwordHash: '{hash}', keyLength: 17"),
            "has 128 bits",
        ),
        (
            format!("{derived}, passwordHash: 'xyz'"),
            "hexadecimal digits",
        ),
        ("algorithm: MD5".to_owned(), "expected plaintext, SHA-1"),
        (
            "algorithm: SHA-1, passwordHash: '00'".to_owned(),
            "salt is missing",
        ),
        ("algorithm: plaintext".to_owned(), "password is missing"),
    ] {
        let error = check(&text).unwrap_err();
        assert!(error.to_string().contains(message), "{text}: {error}");
    }
    let plugin = "httpServer: {authentication: {plugin: {class: a.B}}}";
    assert!(
        parse(plugin)
            .unwrap_err()
            .to_string()
            .contains("cannot run here")
    );
}
