# Prometheus rules for the failures that leave pods ready. docs/alerts.md says how to load them, and what to do
# about each alert.
#
# Processes with the same labels `namespace` and `job` are one group of leader-elector, or one work queue.
# With metrics-adapter's --pod-metrics, the processes of a pod have one `instance`, and differ in `input`.
#
# Where a rule looks for errors in the last 2 minutes, `for` is longer than that. So a short outage, such as a
# rollout, has left the range before the alert fires.
groups:
  - name: container-patterns
    rules:
      - alert: LeaderElectorNoLeader
        # Without --election, the metric has the election `default`, even if the application only uses others.
        expr: |
          max by (namespace, job, election) (leader_elector_is_leader) == 0
          unless (
            max by (namespace, job, election) (leader_elector_is_leader{election="default"})
            and on (namespace, job) leader_elector_leases_held > 0
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No instance of {{ $labels.job }} leads the election {{ $labels.election }}.
          runbook_url: docs/alerts.md#leaderelectornoleader

      - alert: LeaderElectorNoQuorum
        expr: leader_elector_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: leader-elector in {{ or $labels.pod $labels.instance }} cannot acquire or renew leases.
          runbook_url: docs/alerts.md#leaderelectornoquorum

      - alert: LeaderElectorVoterDown
        # Only the Raft leader needs a connection to every voter, and it exists only while there is a quorum.
        expr: max by (namespace, job) (leader_elector_group_voters_unreachable and leader_elector_group_leader == 1) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The Raft cluster of {{ $labels.job }} has an unreachable voter.
          runbook_url: docs/alerts.md#leaderelectorvoterdown

      - alert: LeaderElectorJobFailed
        expr: max by (namespace, job, election) (leader_elector_job_failing) == 1
        labels: {severity: warning}
        annotations:
          summary: The last run of the scheduled job {{ $labels.election }} of {{ $labels.job }} has failed.
          runbook_url: docs/alerts.md#leaderelectorjobfailed

      - alert: LeaderElectorSplitBrain
        expr: max by (namespace, job) (leader_elector_group_conflict) == 1
        labels: {severity: critical}
        annotations:
          summary: The sidecars of {{ $labels.job }} have detected a second Raft cluster.
          runbook_url: docs/alerts.md#leaderelectorsplitbrain

      - alert: AmbassadorProxyServerDown
        # By default, the proxy ejects no server and waits for a reply without a timeout.
        # A server that refuses the password does reply, and the check `servers` fails.
        expr: |
          ambassador_proxy_server_live == 0
          or increase(ambassador_proxy_server_err_total[2m]) > 0
            and on (namespace, job, instance, input) mgmt_check_passing{check="servers"} == 0
          or (
            (
              increase(ambassador_proxy_server_err_total[2m]) > 0
              or increase(ambassador_proxy_server_timedout_total[2m]) > 0
              or increase(ambassador_proxy_server_requests_total[2m]) > 0
                and increase(ambassador_proxy_server_eof_total[2m]) > 0
              or ambassador_proxy_server_out_queue > 0
            )
            unless increase(ambassador_proxy_server_responses_total[2m]) > 0
          )
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Requests to the server {{ $labels.server }} of the pool {{ $labels.pool }} fail.
          runbook_url: docs/alerts.md#ambassadorproxyserverdown

      - alert: ScatterGatherShardDown
        # The check `leaves` passes for a leaf that accepts connections and then hangs or returns errors.
        expr: |
          max by (namespace, job, pod, instance) (
            mgmt_check_passing{check="leaves"} == 0
            or increase(scatter_gather_leaf_answers_total[2m]) == 0
              and on (namespace, job, instance, input, route)
              increase(scatter_gather_shards_total{status=~"failed|timeout|rejected"}[2m]) > 0
          )
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: scatter-gather in {{ or $labels.pod $labels.instance }} gets no responses from a shard.
          runbook_url: docs/alerts.md#scattergathersharddown

      - alert: ScatterGatherMergeFails
        # The threshold of 10 % of the requests is the one at which the status shows `trouble`.
        expr: |
          (increase(scatter_gather_requests_total{outcome="merge_failed"}[2m]) > 0)
          >= ignoring (outcome) group_left
          0.1 * sum without (outcome) (increase(scatter_gather_requests_total[2m]))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: scatter-gather in {{ or $labels.pod $labels.instance }} fails to merge responses for {{ $labels.route }}.
          runbook_url: docs/alerts.md#scattergathermergefails

      - alert: MetricsAdapterInputDown
        # A replica in a crash loop keeps leaving DNS, so none of the input's series lasts for five minutes.
        expr: min without (replica) (metrics_adapter_input_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: metrics-adapter in {{ or $labels.pod $labels.instance }} cannot read the input {{ $labels.input }}.
          runbook_url: docs/alerts.md#metricsadapterinputdown

      - alert: SidecarDown
        # Without --pod-expect, the series disappears after 5 minutes, when the pod forgets the process.
        expr: metrics_adapter_sidecar_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.input }} in {{ or $labels.pod $labels.instance }} does not run or does not respond."
          runbook_url: docs/alerts.md#sidecardown

      - alert: LogSidecarLogsNotSaved
        # The check `saving` has waited for `spare.max-lag` before it fails.
        expr: mgmt_check_passing{check="saving"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: log-sidecar in {{ or $labels.pod $labels.instance }} is not saving logs.
          runbook_url: docs/alerts.md#logsidecarlogsnotsaved

      - alert: LogSidecarLinesLost
        # increase() misses a loss before the first scrape, so a new series above 0 counts too. But a process that
        # has logged no error has only read that number from its journal.
        expr: |
          increase(log_sidecar_lost_bytes_total[15m]) > 0
          or increase(log_sidecar_missed_files_total[15m]) > 0
          or (
            log_sidecar_lost_bytes_total > 0
            unless last_over_time(log_sidecar_lost_bytes_total[1h] offset 15m)
            unless on (namespace, job, instance, input) mgmt_log_events_total{level="error"} == 0
          )
        labels: {severity: warning}
        annotations:
          summary: log-sidecar in {{ or $labels.pod $labels.instance }} has lost log lines ({{ or $labels.cause "missed files" }}).
          runbook_url: docs/alerts.md#logsidecarlineslost

      - alert: WorkqueueWorkerGetsNoWork
        expr: |
          max by (namespace, job, pod, instance) (
            (increase(net_errors_total{kind="upstream"}[2m]) > 0 or mgmt_check_passing{check="token"} == 0)
            and on (namespace, job, instance, input) build_info{image="workqueue-worker"}
            # The process that serves the queue has a check `token` too.
            unless on (namespace, job, instance, input) workqueue_worker_done_total
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The queue is unreachable or rejects the worker in {{ or $labels.pod $labels.instance }}.
          runbook_url: docs/alerts.md#workqueueworkergetsnowork

      - alert: WorkqueueStalled
        # Items may wait for long while the workers are busy with others, unless their stage is paused. Short items
        # begin and end between two scrapes.
        expr: |
          max by (namespace, job, stage) (workqueue_worker_items{state="ready"}) > 0
          unless on (namespace, job, stage) (
            workqueue_worker_paused == 0
            and on (namespace, job) (
              workqueue_worker_items{state="leased"} > 0 or increase(workqueue_worker_done_total[2m]) > 0
            )
          )
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Items of the stage {{ $labels.stage }} wait in {{ $labels.job }}, and no worker takes them.
          runbook_url: docs/alerts.md#workqueuestalled

      - alert: WorkqueueItemsGivenUp
        expr: max by (namespace, job, stage) (workqueue_worker_items{state="dead"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Dead-lettered items in the stage {{ $labels.stage }} of {{ $labels.job }}: {{ $value }}."
          runbook_url: docs/alerts.md#workqueueitemsgivenup

      - alert: ConfigurationNotInUse
        # A rollout that follows the change has this time to replace the process.
        expr: mgmt_check_passing{check="configuration"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A process in {{ or $labels.pod $labels.instance }} has not applied its changed configuration.
          runbook_url: docs/alerts.md#configurationnotinuse

      - alert: ServiceInTrouble
        # A single event stays in the status for up to 5 minutes, so it cannot fire this alert.
        expr: mgmt_service_level == 2
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: A process in {{ or $labels.pod $labels.instance }} reports that its work fails or is lost.
          runbook_url: docs/alerts.md#serviceintrouble
