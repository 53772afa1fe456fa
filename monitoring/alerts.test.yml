# Run with: promtool test rules monitoring/alerts.test.yml
#
# Series have a value each minute. Most tests ask which alerts have fired at any time in the last hour, so the
# series that are missing in the answer show what must not fire.
rule_files: [alerts.yml]
evaluation_interval: 30s

tests:
  - name: a group without a leader is not hidden by another job, namespace or election
    interval: 1m
    input_series:
      - {series: 'leader_elector_is_leader{namespace="a",job="app",instance="0",election="jobs"}', values: 1x4 0x25}
      - {series: 'leader_elector_is_leader{namespace="a",job="app",instance="1",election="jobs"}', values: 0x30}
      - {series: 'leader_elector_is_leader{namespace="a",job="app",instance="1",election="mail"}', values: 1x30}
      - {series: 'leader_elector_leases_held{namespace="a",job="app",instance="1"}', values: 1x30}
      - {series: 'leader_elector_is_leader{namespace="a",job="other",instance="2",election="jobs"}', values: 1x30}
      - {series: 'leader_elector_is_leader{namespace="b",job="app",instance="3",election="jobs"}', values: 1x30}
    alert_rule_test:
      - {alertname: LeaderElectorNoLeader, eval_time: 6m}
      - alertname: LeaderElectorNoLeader
        eval_time: 7m
        exp_alerts:
          - exp_labels: {namespace: a, job: app, election: jobs, severity: critical}
            exp_annotations:
              summary: No instance of app leads the election jobs.
              runbook_url: docs/alerts.md#leaderelectornoleader

  - name: the election `default` needs no leader while the application leads another one
    interval: 1m
    input_series:
      - {series: 'leader_elector_is_leader{job="named",instance="0",election="default"}', values: 0x30}
      - {series: 'leader_elector_leases_held{job="named",instance="0"}', values: 1x30}
      - {series: 'leader_elector_is_leader{job="leaderless",instance="1",election="default"}', values: 0x30}
      - {series: 'leader_elector_leases_held{job="leaderless",instance="1"}', values: 0x30}
    promql_expr_test:
      - expr: &fired group by (alertname, namespace, job) (last_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LeaderElectorNoLeader",job="leaderless"}', value: 1}

  - name: a failed run fires at once, whichever instance leads
    interval: 1m
    input_series:
      - {series: 'leader_elector_job_failing{job="failed",instance="0",election="backup"}', values: 0x4 1 0x25}
      - {series: 'leader_elector_job_failing{job="failed",instance="1",election="backup"}', values: 0x30}
      - {series: 'leader_elector_job_failing{job="healthy",instance="2",election="backup"}', values: 0x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LeaderElectorJobFailed",job="failed"}', value: 1}

  - name: one member that has met a second group fires at once
    interval: 1m
    input_series:
      - {series: 'leader_elector_group_conflict{job="split",instance="0"}', values: 0x4 1 0x25}
      - {series: 'leader_elector_group_conflict{job="split",instance="1"}', values: 0x30}
      - {series: 'leader_elector_group_conflict{job="healthy",instance="2"}', values: 0x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LeaderElectorSplitBrain",job="split"}', value: 1}

  - name: a voter that the Raft leader cannot reach fires, unless it only restarts
    interval: 1m
    input_series:
      - {series: 'leader_elector_group_voters_unreachable{job="dead"}', values: 0x4 1x25}
      - {series: 'leader_elector_group_leader{job="dead"}', values: 1x30}
      - {series: 'leader_elector_group_voters_unreachable{job="restarts"}', values: 0x4 1x4 0x20}
      - {series: 'leader_elector_group_leader{job="restarts"}', values: 1x30}
      - {series: 'leader_elector_group_voters_unreachable{job="follower"}', values: 1x30}
      - {series: 'leader_elector_group_leader{job="follower"}', values: 0x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LeaderElectorVoterDown",job="dead"}', value: 1}

  - name: a member that stays cut off fires, and a rollout with a short gap does not
    interval: 1m
    input_series:
      - {series: 'leader_elector_ready{job="cut-off",instance="0"}', values: 1x4 0x25}
      - {series: 'leader_elector_ready{job="rollout",instance="old"}', values: 1x4 stale}
      - {series: 'leader_elector_ready{job="rollout",instance="new"}', values: _x4 0 0 1x24}
      - {series: 'leader_elector_is_leader{job="rollout",instance="old",election="jobs"}', values: 1x4 stale}
      - {series: 'leader_elector_is_leader{job="rollout",instance="new",election="jobs"}', values: _x4 0 0 1x24}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LeaderElectorNoQuorum",job="cut-off"}', value: 1}

  - name: each kind of dead server fires, and one that is idle, restarts or has some errors does not
    interval: 1m
    input_series:
      - {series: 'ambassador_proxy_server_live{job="ejected"}', values: 1x4 0x25}
      - {series: 'ambassador_proxy_server_err_total{job="refuses"}', values: 0x4 1+1x25}
      - {series: 'ambassador_proxy_server_responses_total{job="refuses"}', values: 0+9x4 36x25}
      - {series: 'ambassador_proxy_server_timedout_total{job="times-out"}', values: 0+1x30}
      - {series: 'ambassador_proxy_server_out_queue{job="hangs"}', values: 1x30}
      - {series: 'ambassador_proxy_server_eof_total{job="closes"}', values: 0+1x30}
      - {series: 'ambassador_proxy_server_requests_total{job="closes"}', values: 0+1x30}
      - {series: 'ambassador_proxy_server_err_total{job="password"}', values: 0+1x30}
      - {series: 'ambassador_proxy_server_responses_total{job="password"}', values: 0+1x30}
      - {series: 'mgmt_check_passing{job="password",check="servers"}', values: 0x30}
      - {series: 'ambassador_proxy_server_live{job="idle"}', values: 1x30}
      - {series: 'ambassador_proxy_server_eof_total{job="idle"}', values: 0+1x30}
      - {series: 'ambassador_proxy_server_requests_total{job="idle"}', values: 7x30}
      - {series: 'ambassador_proxy_server_responses_total{job="idle"}', values: 7x30}
      - {series: 'ambassador_proxy_server_err_total{job="restarts"}', values: 0x4 50x25}
      - {series: 'ambassador_proxy_server_responses_total{job="restarts"}', values: 7x30}
      - {series: 'ambassador_proxy_server_timedout_total{job="busy"}', values: 0+1x30}
      - {series: 'ambassador_proxy_server_out_queue{job="busy"}', values: 5x30}
      - {series: 'ambassador_proxy_server_responses_total{job="busy"}', values: 0+900x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="AmbassadorProxyServerDown",job="ejected"}', value: 1}
          - {labels: '{alertname="AmbassadorProxyServerDown",job="refuses"}', value: 1}
          - {labels: '{alertname="AmbassadorProxyServerDown",job="times-out"}', value: 1}
          - {labels: '{alertname="AmbassadorProxyServerDown",job="hangs"}', value: 1}
          - {labels: '{alertname="AmbassadorProxyServerDown",job="closes"}', value: 1}
          - {labels: '{alertname="AmbassadorProxyServerDown",job="password"}', value: 1}

  - name: a shard that is gone or hangs fires, and an idle route or some errors do not
    interval: 1m
    input_series:
      - {series: 'mgmt_check_passing{job="gone",check="leaves"}', values: 1x4 0x25}
      - {series: 'scatter_gather_leaf_answers_total{job="hangs",route="/a",shard="0"}', values: 0+9x30}
      - {series: 'scatter_gather_leaf_answers_total{job="hangs",route="/a",shard="1"}', values: 0x30}
      - {series: 'scatter_gather_shards_total{job="hangs",route="/a",status="timeout"}', values: 0+9x30}
      - {series: 'mgmt_check_passing{job="works",check="leaves"}', values: 1x4 0 1x24}
      - {series: 'scatter_gather_leaf_answers_total{job="works",route="/idle",shard="0"}', values: 0x30}
      - {series: 'scatter_gather_leaf_answers_total{job="works",route="/a",shard="0"}', values: 0+9x30}
      - {series: 'scatter_gather_shards_total{job="works",route="/a",status="failed"}', values: 0+1x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ScatterGatherShardDown",job="gone"}', value: 1}
          - {labels: '{alertname="ScatterGatherShardDown",job="hangs"}', value: 1}

  - name: an input that stays down fires, and an application that starts slowly does not
    interval: 1m
    input_series:
      - {series: 'metrics_adapter_input_up{job="down"}', values: 1x4 0x25}
      - {series: 'metrics_adapter_input_up{job="starts"}', values: 0x3 1x26}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MetricsAdapterInputDown",job="down"}', value: 1}

  - name: a crash loop fires although its replica keeps leaving DNS, and a replaced replica does not
    interval: 3m
    input_series:
      - {series: 'metrics_adapter_input_up{job="loop",replica="10.0.0.2"}', values: 0 stale 0 stale 0 stale}
      - {series: 'metrics_adapter_input_up{job="loop"}', values: stale 0 stale 0 stale 0 stale}
      - {series: 'metrics_adapter_input_up{job="one-of-two",replica="10.0.0.2"}', values: 0x5}
      - {series: 'metrics_adapter_input_up{job="one-of-two",replica="10.0.0.3"}', values: 1x5}
      - {series: 'metrics_adapter_input_up{job="replaced",replica="10.0.0.2"}', values: 1 0 stale}
      - {series: 'metrics_adapter_input_up{job="replaced",replica="10.0.0.3"}', values: _ _ 1x3}
    promql_expr_test:
      - expr: *fired
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MetricsAdapterInputDown",job="loop"}', value: 1}
          - {labels: '{alertname="MetricsAdapterInputDown",job="one-of-two"}', value: 1}

  - name: unsaved logs and new losses fire, and an old loss in the journal of a new pod does not
    interval: 1m
    input_series:
      - {series: 'mgmt_check_passing{job="store-down",check="saving"}', values: 1x4 0x25}
      - {series: 'mgmt_check_passing{job="starts",check="saving"}', values: 0 1x29}
      - {series: 'log_sidecar_lost_bytes_total{job="later"}', values: 0x20 1x9}
      - {series: 'log_sidecar_lost_bytes_total{job="at-start"}', values: _x20 1x10}
      - {series: 'mgmt_log_events_total{job="at-start",level="error"}', values: _x20 1x10}
      - {series: 'log_sidecar_lost_bytes_total{job="journal"}', values: _x20 500x10}
      - {series: 'mgmt_log_events_total{job="journal",level="error"}', values: _x20 0x10}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LogSidecarLogsNotSaved",job="store-down"}', value: 1}
          - {labels: '{alertname="LogSidecarLinesLost",job="later"}', value: 1}
          - {labels: '{alertname="LogSidecarLinesLost",job="at-start"}', value: 1}

  - name: a worker that is cut off or refused fires, and a restart of the queue or another process does not
    interval: 1m
    input_series:
      - {series: 'build_info{job="cut-off",image="workqueue-worker"}', values: 1x30}
      - {series: 'net_errors_total{job="cut-off",kind="upstream"}', values: 0+60x30}
      - {series: 'build_info{job="refused",image="workqueue-worker"}', values: 1x30}
      - {series: 'mgmt_check_passing{job="refused",check="token"}', values: 1x4 0x25}
      - {series: 'build_info{job="restart",image="workqueue-worker"}', values: 1x30}
      - {series: 'net_errors_total{job="restart",kind="upstream"}', values: 0x4 60 120x24}
      - {series: 'build_info{job="queue",image="workqueue-worker"}', values: 1x30}
      - {series: 'workqueue_worker_done_total{job="queue"}', values: 0x30}
      - {series: 'mgmt_check_passing{job="queue",check="token"}', values: 0x30}
      - {series: 'build_info{job="search",image="scatter-gather"}', values: 1x30}
      - {series: 'net_errors_total{job="search",kind="upstream"}', values: 0+60x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WorkqueueWorkerGetsNoWork",job="cut-off"}', value: 1}
          - {labels: '{alertname="WorkqueueWorkerGetsNoWork",job="refused"}', value: 1}

  - name: items without a worker or in a paused stage fire, and an empty or busy queue does not
    interval: 1m
    input_series:
      - {series: 'workqueue_worker_items{namespace="a",job="queue",stage="x",state="ready"}', values: 1x30}
      - {series: 'workqueue_worker_paused{namespace="a",job="queue",stage="x"}', values: 0x30}
      - {series: 'workqueue_worker_items{namespace="b",job="queue",stage="x",state="ready"}', values: 900x30}
      - {series: 'workqueue_worker_items{namespace="b",job="queue",stage="y",state="leased"}', values: 1x30}
      - {series: 'workqueue_worker_paused{namespace="b",job="queue",stage="x"}', values: 0x30}
      - {series: 'workqueue_worker_items{job="short-items",stage="x",state="ready"}', values: 900x30}
      - {series: 'workqueue_worker_paused{job="short-items",stage="x"}', values: 0x30}
      - {series: 'workqueue_worker_done_total{job="short-items"}', values: 0+60x30}
      - {series: 'workqueue_worker_items{job="paused",stage="x",state="ready"}', values: 1x30}
      - {series: 'workqueue_worker_items{job="paused",stage="y",state="leased"}', values: 1x30}
      - {series: 'workqueue_worker_paused{job="paused",stage="x"}', values: 1x30}
      - {series: 'workqueue_worker_paused{job="paused",stage="y"}', values: 0x30}
      - {series: 'workqueue_worker_items{job="empty",stage="x",state="ready"}', values: 0x30}
      - {series: 'workqueue_worker_items{job="empty",stage="x",state="dead"}', values: 0x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WorkqueueStalled",namespace="a",job="queue"}', value: 1}
          - {labels: '{alertname="WorkqueueStalled",job="paused"}', value: 1}

  - name: the first dead item fires once for a queue with two processes, until it is requeued
    interval: 1m
    input_series:
      - {series: 'workqueue_worker_items{job="queue",instance="0",stage="x",state="dead"}', values: _x5 1x4 0x5}
      - {series: 'workqueue_worker_items{job="queue",instance="1",stage="x",state="dead"}', values: _x5 1x4 0x5}
    alert_rule_test:
      - alertname: WorkqueueItemsGivenUp
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: queue, stage: x, severity: warning}
            exp_annotations:
              summary: "Dead-lettered items in the stage x of queue: 1."
              runbook_url: docs/alerts.md#workqueueitemsgivenup
      - {alertname: WorkqueueItemsGivenUp, eval_time: 10m}

  - name: a configuration that is not in use fires until it is corrected
    interval: 1m
    input_series:
      - {series: 'mgmt_check_passing{job="broken",check="configuration"}', values: _x5 0x25}
      - {series: 'mgmt_check_passing{job="corrected",check="configuration"}', values: 0x20 1x9}
    promql_expr_test:
      - expr: group by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ConfigurationNotInUse",job="broken"}', value: 1}

  - name: merges that keep failing fire, and neither a single one nor bad queries do
    interval: 1m
    input_series:
      - {series: 'scatter_gather_requests_total{job="down",outcome="merge_failed"}', values: 0+1x30}
      - {series: 'scatter_gather_requests_total{job="rare",outcome="merge_failed"}', values: 0+1x30}
      - {series: 'scatter_gather_requests_total{job="rare",outcome="ok"}', values: 0+99x30}
      - {series: 'scatter_gather_requests_total{job="once",outcome="merge_failed"}', values: 0x4 1x25}
      - {series: 'scatter_gather_requests_total{job="typos",route="/a",outcome="failed"}', values: 0+1x30}
      - {series: 'scatter_gather_shards_total{job="typos",route="/a",status="declined"}', values: 0+1x30}
      - {series: 'scatter_gather_leaf_answers_total{job="typos",route="/a",shard="0"}', values: 0x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ScatterGatherMergeFails",job="down"}', value: 1}

  - name: lasting trouble fires, and neither a warning nor a single event does
    interval: 1m
    input_series:
      - {series: 'mgmt_service_level{job="broken"}', values: 0x4 2x25}
      - {series: 'mgmt_service_level{job="quiet"}', values: 1x30}
      - {series: 'mgmt_service_level{job="once"}', values: 0x4 2x5 0x19}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ServiceInTrouble",job="broken"}', value: 1}

  - name: on the page of a whole pod, a neighbour neither hides nor causes an alert
    interval: 1m
    input_series:
      - {series: 'log_sidecar_lost_bytes_total{job="pod",input="log-sidecar"}', values: _x20 1x10}
      - {series: 'mgmt_log_events_total{job="pod",input="ambassador-proxy",level="error"}', values: 0x30}
      - {series: 'net_errors_total{job="pod",input="ambassador-proxy",kind="upstream"}', values: 0+60x30}
      - {series: 'build_info{job="pod",input="workqueue-worker",image="workqueue-worker"}', values: 1x30}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LogSidecarLinesLost",job="pod"}', value: 1}

  - name: a dead sidecar fires before the pod forgets it, and a restart does not
    interval: 1m
    input_series:
      - {series: 'metrics_adapter_sidecar_up{job="dead",input="log-sidecar"}', values: 1x4 0x3 stale}
      - {series: 'metrics_adapter_sidecar_up{job="restarted",input="log-sidecar"}', values: 1x4 0 1x24}
    promql_expr_test:
      - expr: *fired
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SidecarDown",job="dead"}', value: 1}
