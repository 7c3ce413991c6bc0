# Cases for `promtool test rules`. Each alert fires in one case and stays silent in a similar one. They query the series
# ALERTS, so a case also fails if any other alert fires.
rule_files:
  - ../../deploy/helm/rota/files/alerts.yaml
evaluation_interval: 1m
tests:
  - name: a queue grows in one of two databases, and two workers report it
    interval: 1m
    input_series:
      - {series: 'rota_jobs_due{database="eu", instance="a", kind="mail"}', values: 0+10x60}
      - {series: 'rota_jobs_due{database="eu", instance="b", kind="mail"}', values: 0+10x20 stale}
      - {series: 'rota_job_oldest_due_seconds{database="eu", instance="a", kind="mail"}', values: 0+30x60}
      - {series: 'rota_jobs_due{database="us", instance="c", kind="mail"}', values: 9000-100x60}
      - {series: 'rota_job_oldest_due_seconds{database="us", instance="c", kind="mail"}', values: 600+0x60}
    promql_expr_test:
      - {expr: &firing 'count without (alertstate) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RotaQueueGrowing", severity="warning", database="eu", kind="mail"}', value: 1}
    alert_rule_test:
      - alertname: RotaQueueGrowing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, database: eu, kind: mail}
            exp_annotations:
              summary: The backlog of mail keeps growing.
              description: The task has too little capacity, or is paused. `rota jobs why ID` names the cause.

  - name: jobs that are not due, and more workers that report the same queue, are no growth
    interval: 1m
    input_series:
      - {series: 'rota_jobs{instance="a", kind="mail", state="queued"}', values: 500+10x60}
      - {series: 'rota_jobs_due{instance="a", kind="mail"}', values: 500+0x60}
      - {series: 'rota_jobs_due{instance="b", kind="mail"}', values: _x12 500+0x48}
      - {series: 'rota_jobs_due{instance="c", kind="mail"}', values: _x20 500+0x40}
      - {series: 'rota_job_oldest_due_seconds{instance="a", kind="mail"}', values: 600+0x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 29m, exp_samples: []}

  - name: due jobs wait in one queue, while others are quick, paused or wait for a key
    interval: 1m
    input_series:
      - {series: 'rota_queue_oldest_wait_seconds{queue="urgent", state="due"}', values: 0+60x30}
      - {series: 'rota_queue_paused{queue="urgent"}', values: 0+0x30}
      - {series: 'rota_queue_oldest_wait_seconds{queue="bulk", state="due"}', values: 0+60x30}
      - {series: 'rota_queue_paused{queue="bulk"}', values: 1+0x30}
      - {series: 'rota_queue_oldest_wait_seconds{queue="mail", state="due"}', values: 5+0x30}
      - {series: 'rota_queue_oldest_wait_seconds{queue="mail", state="waiting_for_key"}', values: 0+60x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="RotaQueueLatency", severity="warning", queue="urgent"}', value: 1}

  - name: counters rise once, and the alerts end an hour later
    interval: 1m
    input_series:
      - {series: 'rota_job_failures_total{instance="a", kind="mail"}', values: 0+0x70 1+0x80}
      - {series: 'rota_job_failures_total{instance="a", kind="good"}', values: 0+0x150}
      - {series: 'rota_job_lease_kills_total{instance="a", kind="mail"}', values: 0+0x70 1+0x80}
      - {series: 'rota_overlap_seconds_total{instance="a"}', values: 0+0x70 0.2+0x80}
      - {series: 'rota_fenced_total{instance="a"}', values: 0+0x70 1+0x80}
    promql_expr_test:
      - {expr: *firing, eval_time: 69m, exp_samples: []}
      - expr: *firing
        eval_time: 75m
        exp_samples: &counted
          - {labels: '{alertname="RotaJobsFailing", severity="warning", kind="mail"}', value: 1}
          - {labels: '{alertname="RotaJobsStalling", severity="warning", kind="mail"}', value: 1}
          - {labels: '{alertname="RotaJobsOverlapped", severity="critical"}', value: 1}
          - {labels: '{alertname="RotaWorkerFenced", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 140m, exp_samples: []}

  - name: a worker counts before its first scrape, and is then scaled to zero
    interval: 1m
    input_series:
      - {series: 'rota_job_failures_total{instance="a", kind="mail"}', values: _x10 1+0x5 stale}
      - {series: 'rota_job_lease_kills_total{instance="a", kind="mail"}', values: _x10 1+0x5 stale}
      - {series: 'rota_overlap_seconds_total{instance="a"}', values: _x10 0.2+0x5 stale}
      - {series: 'rota_fenced_total{instance="a"}', values: _x10 1+0x5 stale}
      - {series: 'rota_database_up{instance="a"}', values: _x10 1+0x5 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 40m, exp_samples: *counted}
      - {expr: *firing, eval_time: 80m, exp_samples: []}

  - name: a restart resets the counters
    interval: 1m
    input_series:
      - {series: 'rota_job_failures_total{instance="a", kind="mail"}', values: 7+0x70 0+0x20}
      - {series: 'rota_overlap_seconds_total{instance="a"}', values: 3+0x70 0+0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 80m, exp_samples: []}

  - name: due jobs have no worker, unlike the paused jobs of a role that is scaled to zero
    interval: 1m
    input_series:
      - {series: 'rota_orphan_demand{instance="a", kind="mial"}', values: 1+0x20}
      - {series: 'rota_orphan_kinds{instance="a", kind="render"}', values: 1+0x20}
      - {series: 'rota_job_oldest_due_seconds{instance="a", kind="render"}', values: 0+60x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="RotaKindWithoutWorker", severity="warning", kind="mial"}', value: 1}

  - name: an expired lease stays, and another is recovered
    interval: 1m
    input_series:
      - {series: 'rota_jobs_lease_overdue{instance="a", kind="build"}', values: 1+0x10}
      - {series: 'rota_jobs_lease_overdue{instance="a", kind="mail"}', values: 3 3 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RotaLeasesNotRecovered", severity="warning", kind="build"}', value: 1}

  - name: the workers of a new release crash, unlike those that are scaled to zero, restart or have a peer
    interval: 1m
    input_series:
      - {series: 'rota_database_up{job="crashes", instance="old"}', values: 1+0x5 stale}
      - {series: 'up{job="crashes", instance="new"}', values: _x10 0+0x20}
      - {series: 'rota_database_up{job="zero", instance="a"}', values: 1+0x5 stale}
      - {series: 'up{job="zero", instance="a"}', values: 1+0x5 0 stale}
      - {series: 'rota_database_up{job="restarts", instance="a"}', values: 1+0x16 stale _x2 1+0x10}
      - {series: 'up{job="restarts", instance="a"}', values: 1+0x16 0 0 0 1+0x10}
      - {series: 'rota_database_up{job="peer", instance="a"}', values: 1+0x30}
      - {series: 'up{job="peer", instance="b"}', values: 0+0x30}
      - {series: 'up{job="another program", instance="a"}', values: 0+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="RotaWorkersDown", severity="critical", job="crashes"}', value: 1}

  - name: no worker reaches one database, and one worker reaches the other
    interval: 1m
    input_series:
      - {series: 'rota_database_up{database="eu", instance="a"}', values: 0+0x10}
      - {series: 'rota_database_up{database="eu", instance="b"}', values: 0+0x10}
      - {series: 'rota_database_up{database="us", instance="c"}', values: 0+0x10}
      - {series: 'rota_database_up{database="us", instance="d"}', values: 1+0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RotaDatabaseUnreachable", severity="critical", database="eu"}', value: 1}

  - name: an event loop lags for long, and another briefly
    interval: 1m
    input_series:
      - {series: 'rota_loop_lag_seconds{namespace="shop", instance="a"}', values: 2+0x15}
      - {series: 'rota_loop_lag_seconds{namespace="test", instance="b"}', values: 0.01+0x9 3 3 0.01+0x4}
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="RotaEventLoopBlocked", severity="warning", namespace="shop"}', value: 1}

  - name: no worker reaches one exec server, and one worker reaches the other
    interval: 1m
    input_series:
      - {series: 'rota_exec_connections{instance="a", address="one"}', values: 0+0x10}
      - {series: 'rota_exec_connections{instance="a", address="two"}', values: 0+0x10}
      - {series: 'rota_exec_connections{instance="b", address="two"}', values: 1+0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RotaExecServerUnreachable", severity="warning", address="one"}', value: 1}

  - name: a command finds no slot
    interval: 1m
    input_series:
      - {series: 'rota_exec_no_slot_total{instance="a"}', values: 0+0x5 1+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RotaExecSlotsExhausted", severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 30m, exp_samples: []}
