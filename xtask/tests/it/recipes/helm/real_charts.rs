//! Renders what public charts contain: probes, several workloads, their own `sidecars`, and annotations of Argo CD.

use super::*;

const BINARY: &str = "/leader-exec/leader-elector";

fn error(chart: &Chart, values: &str) -> String {
    chart
        .template("one", values)
        .expect_err("a refusal")
        .to_string()
}

/// The commands of the startup, liveness and readiness probe, without the path of our binary.
fn rendered_probes(chart: &Chart, probes: [&Value; 3], settings: &str) -> [String; 3] {
    let keys = ["startupProbe", "livenessProbe", "readinessProbe"];
    let mut workload = workload("Deployment");
    let beat = &mut workload["spec"]["template"]["spec"]["containers"][1];
    beat["ports"] = json!([{"name": "web", "containerPort": 8443}]);
    for (key, probe) in keys.into_iter().zip(probes) {
        beat[key] = probe.clone();
    }
    chart
        .set_workload(&workload.to_string())
        .expect("a template");

    let objects = render(
        chart,
        "one",
        &format!("sidecars: {{leader-elector: {{exec: beat, {settings}}}}}"),
    );
    let beat = container(pod(&objects, "Deployment"), "beat");
    keys.map(|key| {
        assert!(beat[key]["httpGet"].is_null() && beat[key]["tcpSocket"].is_null());
        let words = items(&beat[key]["exec"]["command"]).filter_map(Value::as_str);
        words
            .filter(|word| *word != BINARY)
            .collect::<Vec<_>>()
            .join(" ")
    })
}

#[test]
fn probes_pass_on_followers() {
    let none = &Value::Null;
    let command = &json!({"exec": {"command": ["check"]}, "initialDelaySeconds": 5});
    let wrapped = &json!({"exec": {"command": [BINARY, "probe", "own"]}});
    let tcp = &json!({"tcpSocket": {"port": 80}, "periodSeconds": 2, "failureThreshold": 30});
    let http = &json!({"httpGet": {"port": "web", "scheme": "HTTPS", "path": "up", "httpHeaders": [{"name": "A", "value": "$(B)"}, {"name": "user-agent", "value": "own"}]}});
    for chart in charts() {
        assert_eq!(
            rendered_probes(&chart, [command; 3], ""),
            [
                "probe -- check",
                "probe --startup=40s -- check",
                "probe --ready -- check"
            ]
        );
        for settings in ["service: 80", "wrapProbes: true"] {
            assert_eq!(
                rendered_probes(&chart, [none, none, command], settings),
                ["", "", "probe --ready -- check"]
            );
        }
        let refusal = error(&chart, "sidecars: {leader-elector: {exec: beat}}");
        for choice in ["service: PORT", "keepProbes", "wrapProbes"] {
            assert!(refusal.contains(choice), "{refusal}");
        }
        assert_eq!(
            rendered_probes(&chart, [none, wrapped, command], ""),
            ["", "probe own", "probe --ready -- check"]
        );
        assert_eq!(
            rendered_probes(&chart, [tcp, command, http], ""),
            [
                "probe --timeout=1s --tcp=127.0.0.1:80",
                "probe --startup=65s -- check",
                "probe --ready --timeout=1s --url=https://127.0.0.1:8443/up#pod-ip --header=A:$$(B) --header=user-agent:own"
            ]
        );
    }
}

#[test]
fn keep_probes_leaves_all_probes_as_written() {
    let probes = [
        ("startupProbe", json!({"httpGet": {"port": 80}})),
        ("livenessProbe", json!({"exec": {"command": ["alive"]}})),
        ("readinessProbe", json!({"exec": {"command": ["ready"]}})),
    ];
    let mut workload = workload("Deployment");
    for (key, probe) in &probes {
        workload["spec"]["template"]["spec"]["containers"][1][key] = probe.clone();
    }
    let values =
        |others: &str| format!("sidecars: {{leader-elector: {{keepProbes: true, {others}}}}}");
    for chart in charts() {
        chart.set_workload(&workload.to_string()).unwrap();
        let objects = render(&chart, "one", &values("exec: beat"));
        let beat = container(pod(&objects, "Deployment"), "beat");
        assert_eq!(beat["command"][0], BINARY);
        for (key, probe) in &probes {
            assert_eq!(&beat[key], probe);
        }

        assert!(error(&chart, &values("")).contains("keepProbes needs `exec`"));
        assert!(error(&chart, &values("exec: beat, wrapProbes: true")).contains("remove one"));
    }
}

#[test]
fn each_workload_has_its_own_election_or_the_rendering_fails() {
    let values = "sidecars:\n  leader-elector: {exec: beat}";
    for chart in charts() {
        chart
            .set_workload(&format!(
                "{}\n---\n{}",
                workload("Deployment"),
                workload("CronJob")
            ))
            .unwrap();
        assert!(error(&chart, values).contains("another `name`"));
        let objects = render(
            &chart,
            "one",
            &format!("{values}\n  workloads: {{CronJob: {{name: jobs}}}}"),
        );
        for (kind, election) in [("Deployment", "one-shop"), ("CronJob", "one-jobs")] {
            assert_eq!(
                pod(&objects, kind)["metadata"]["annotations"]["container-patterns/election"],
                election
            );
        }

        chart.set_workload(&workload("Job").to_string()).unwrap();
        let job = fs::read_to_string(chart.path("templates/deployment.yaml")).unwrap();
        fs::write(
            chart.path("templates/job.yaml"),
            job.replace("shop.deployment", "shop.job"),
        )
        .unwrap();
        chart
            .set_workload(&workload("Deployment").to_string())
            .unwrap();
        assert!(error(&chart, values).contains("another `name`"));
    }
}

#[test]
fn exec_reaches_the_sidecar_or_the_rendering_fails() {
    let values = |config: &str| {
        format!("sidecars: {{leader-elector: {{exec: beat, config: {{{config}}}}}}}")
    };
    for chart in charts() {
        chart
            .set_workload(&workload("Deployment").to_string())
            .unwrap();
        let objects = render(&chart, "one", &values("http: 4050"));
        assert_eq!(
            container(pod(&objects, "Deployment"), "beat")["env"],
            json!([{"name": "LEADER_ELECTOR_HTTP", "value": "4050"}])
        );
        for config in [
            "mode: auto",
            "http-names-only: true",
            "http-token-file: /token",
        ] {
            assert!(
                error(&chart, &values(config)).contains("sidecars.leader-elector.exec"),
                "{config}"
            );
        }
    }
}

#[test]
fn a_hook_of_argo_cd_gets_earlier_objects_from_templated_values_under_any_key() {
    let mut job = workload("Job");
    job["metadata"]["annotations"] =
        json!({"argocd.argoproj.io/hook": "PreSync", "argocd.argoproj.io/sync-wave": "-2"});
    let values = json!({"sidecars": [], "job": {"patterns": {"imagePullPolicy": "Never", "ambassador-proxy": {
        "templated": true,
        "config": {"db": {"timeout": 400, "servers": ["{{ .Release.Name }}-redis:6379:1"]}},
    }}}});
    for chart in charts() {
        chart.set_workload(&job.to_string()).unwrap();
        chart
            .edit("templates/deployment.yaml", |text| {
                text.replace(".sidecars", ".job.patterns")
            })
            .unwrap();
        assert!(
            error(&chart, "job: {patterns: {log-sidecar: 1}}")
                .contains("job.patterns.log-sidecar: found")
        );

        let objects = render(&chart, "one", &values.to_string());
        assert_eq!(
            container(pod(&objects, "Job"), "ambassador-proxy")["imagePullPolicy"],
            "Never"
        );
        let map = objects.iter().find(|it| it["kind"] == "ConfigMap").unwrap();
        assert_eq!(
            map["data"]["nutcracker.yml"],
            "db:\n  servers:\n  - one-redis:6379:1\n  timeout: 400\n"
        );
        for (key, value) in [
            ("hook", "PreSync"),
            ("sync-wave", "-3"),
            ("sync-options", "PruneLast=true"),
        ] {
            assert_eq!(
                map["metadata"]["annotations"][format!("argocd.argoproj.io/{key}")],
                value
            );
        }
    }
}
