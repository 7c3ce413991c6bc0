# Prometheus alert rules for Rota, described in docs/operations/monitoring.md.
#
# Every worker exports the same gauges of the jobs table, so they are aggregated with max. Counters are summed. Alerts
# are grouped by the labels `namespace` and `database` where the scrape sets them.
#
# increase() misses what a new worker counted before its first scrape. So a counter that did not exist in the previous
# hour counts with its whole value.
groups:
  - name: rota-jobs
    rules:
      - alert: RotaQueueGrowing
        # rota_jobs also counts the jobs that wait for a time, a signal or other jobs, which need no capacity.
        expr: |
          max by (namespace, database, kind) (rota_jobs_due)
            > max by (namespace, database, kind) (rota_jobs_due offset 10m)
          and max by (namespace, database, kind) (rota_job_oldest_due_seconds) > 60
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The backlog of {{ $labels.kind }} keeps growing.
          description: The task has too little capacity, or is paused. `rota jobs why ID` names the cause.
      - alert: RotaQueueLatency
        # Jobs that wait for a key, such as a daily quota, wait on purpose.
        expr: |
          max by (namespace, database, queue) (rota_queue_oldest_wait_seconds{state="due"}) > 600
          unless max by (namespace, database, queue) (rota_queue_paused) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Due jobs wait for over ten minutes in the queue {{ $labels.queue }}.
          description: The queue has no workers, or too few. `rota jobs why ID` names the cause.
      - alert: RotaJobsFailing
        expr: |
          sum by (namespace, database, kind) (
            (max_over_time(rota_job_failures_total[1h]) unless last_over_time(rota_job_failures_total[1h] offset 1h))
            or increase(rota_job_failures_total[1h])
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: Jobs of {{ $labels.kind }} failed in the last hour.
          description: "`rota errors` shows the causes."
      - alert: RotaJobsStalling
        expr: |
          sum by (namespace, database, kind) (
            (max_over_time(rota_job_lease_kills_total[1h]) unless last_over_time(rota_job_lease_kills_total[1h] offset 1h))
            or increase(rota_job_lease_kills_total[1h])
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: Jobs of {{ $labels.kind }} were stopped in the last hour for making no progress.
          description: A task hangs, or a worker is overloaded. `rota errors` lists the jobs.
      - alert: RotaJobsOverlapped
        expr: |
          sum by (namespace, database) (
            (max_over_time(rota_overlap_seconds_total[1h]) unless last_over_time(rota_overlap_seconds_total[1h] offset 1h))
            or increase(rota_overlap_seconds_total[1h])
          ) > 0
        labels:
          severity: critical
        annotations:
          summary: Two workers ran the same job at once in the last hour.
          description: Check the job's effects. Report it as a bug, unless the database's clock jumped.
      - alert: RotaKindWithoutWorker
        # rota_orphan_kinds would also fire for the paused jobs and schedules of a queue that is scaled to zero.
        expr: max by (namespace, database, kind) (rota_orphan_demand) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: No worker runs the due jobs of {{ $labels.kind }}.
          description: The task is misspelled, or the workers of its queue do not start.
      - alert: RotaLeasesNotRecovered
        expr: max by (namespace, database, kind) (rota_jobs_lease_overdue) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Jobs of {{ $labels.kind }} have an expired lease that no worker recovers.
          description: Start a worker that runs this task. `rota doctor` has the details.

  - name: rota-servers
    rules:
      - alert: RotaWorkersDown
        # Workers that are scaled to zero have no targets. A scrape job counts if it had a worker in the last day.
        expr: |
          count by (namespace, job) (up == 0)
          and count by (namespace, job) (last_over_time(rota_database_up[1d]))
          unless count by (namespace, job) (rota_database_up)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No worker of {{ $labels.job }} responds.
          description: The workers crash or cannot be scraped. The alerts about queues cannot fire meanwhile.
      - alert: RotaDatabaseUnreachable
        expr: max by (namespace, database) (rota_database_up) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No worker reaches the database.
          description: The workers log the cause. The alerts about queues cannot fire meanwhile.
      - alert: RotaWorkerFenced
        expr: |
          sum by (namespace, database) (
            (max_over_time(rota_fenced_total[1h]) unless last_over_time(rota_fenced_total[1h] offset 1h))
            or increase(rota_fenced_total[1h])
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: A worker process terminated itself in the last hour, because a job outlived its lease.
          description: A task blocked the event loop, or its thread ignored `ctx.should_stop`.
      - alert: RotaEventLoopBlocked
        expr: max by (namespace, database) (rota_loop_lag_seconds) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The event loop of a worker is blocked for long periods.
          description: A task computes on the event loop. Give it isolation="process".
      - alert: RotaExecServerUnreachable
        expr: sum by (namespace, address) (rota_exec_connections) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No worker reaches the exec server {{ $labels.address }}.
          description: The workers log why they cannot connect.
      - alert: RotaExecSlotsExhausted
        expr: sum by (namespace) (increase(rota_exec_no_slot_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Commands timed out while they waited for a slot.
          description: Add slots or exec servers. `rota slots` shows what occupies them.
