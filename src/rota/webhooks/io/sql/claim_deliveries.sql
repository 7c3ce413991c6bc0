-- Claims the oldest due jobs of each given target, as the queue's claim.sql does for a kind, and returns all that is
-- needed to send them. Jobs of paused tenants are skipped. If a crash ended a job's previous try, that try is logged.
-- A delivery that waits behind others in its lane must lose nothing in a crash. So a try that a crash ended is not
-- counted, and a last try, which the sweep would fail, gets a lane to itself.
-- A target with a backoff or a rate is paced, by one claim at a time. A backoff allows one job, the probe, and then
-- lasts until the probe's try is counted or its lease has passed. A rate allows a twentieth of a second's jobs.
-- Parameters: per target, $targets text[] (as in due_targets.sql), $target_ids uuid[] (the same; null: not an id),
--   $most jobs integer[], $lanes integer[].
--   $lease_s float8, $max_tries integer, $holder text, $lost_error text (the error of a lost try).
-- Rows, unordered: the columns of claim.sql up to trace, then target text, started_at, and the delivery's id, state,
--   event id, event type, body, url, enabled, keys, header names, header values, is_paced and is_probe. Its id is
--   null unless the job is the current job of a delivery to that target.
-- Locks: the paced targets and the claimed rows, both with SKIP LOCKED.
-- Index: open_jobs_webhook to find the jobs, then primary keys (for BETWEEN, see the queue's finish.sql).
WITH asked AS MATERIALIZED (
    SELECT a.target, a.id, a.lanes, t.url, t.disabled_at IS NULL AS enabled, paced.id IS NOT NULL AS is_paced,
           paced.backoff_until IS NOT NULL AS is_probe,
           CASE WHEN paced.backoff_until IS NOT NULL THEN 0
                ELSE least(a.jobs, ceil(paced.rate_per_second / 20)::integer) END AS jobs,
           ARRAY(SELECT s.key FROM :"schema".webhook_secrets AS s
                 WHERE s.target_id = a.id AND s.expires_at > now() ORDER BY s.expires_at DESC) AS keys,
           :state_program, t.header_names,
           (SELECT h.header_values FROM :"schema".webhook_headers AS h WHERE h.target_id = a.id) AS header_values
    FROM unnest($targets::text[], $target_ids::uuid[], $most::integer[], $lanes::integer[])
         AS a(target, id, jobs, lanes)
    LEFT JOIN :"schema".webhook_targets AS t ON t.id BETWEEN a.id AND a.id
    CROSS JOIN LATERAL (
        SELECT t.disabled_at IS NULL AND greatest(t.backoff_until, t.rate_opens_at) IS NOT NULL AS needed
    ) AS pace
    LEFT JOIN LATERAL (
        SELECT p.id, p.backoff_until, p.rate_per_second FROM :"schema".webhook_targets AS p
        WHERE pace.needed AND p.id = a.id AND greatest(p.backoff_until, p.rate_opens_at, '-infinity') <= now()
        FOR NO KEY UPDATE SKIP LOCKED
    ) AS paced ON true
    WHERE (NOT pace.needed OR paced.id IS NOT NULL) AND NOT :"schema".is_queue_paused('rota.webhook', NULL, now())
), next AS MATERIALIZED (
    SELECT due.id AS job_id, asked.*
    FROM asked CROSS JOIN LATERAL (
        SELECT locked.id, row_number() OVER () AS number, bool_or(locked.is_last_try) OVER () AS has_last_try FROM (
            SELECT o.id, o.tries + 1 >= coalesce(o.max_tries, $max_tries) AS is_last_try FROM :"schema".open_jobs AS o
            WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
              AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" = asked.target
              AND :tenant_not_paused(now())
            ORDER BY o.run_after, o.id LIMIT asked.jobs
            FOR UPDATE SKIP LOCKED
        ) AS locked
    ) AS due
    WHERE due.number <= asked.lanes OR NOT due.has_last_try
    UNION ALL
    -- The probe is the job that is least likely to fail for a reason of its own: a test, or a new one without tries.
    SELECT probe.id, asked.*
    FROM asked CROSS JOIN LATERAL (
        SELECT newest.id FROM (
            SELECT o.id, o.tries, o.payload ->> 'type' = 'rota.webhook.test' AS is_test FROM :"schema".open_jobs AS o
            WHERE asked.is_probe AND o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
              AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" = asked.target
              AND :tenant_not_paused(now())
            ORDER BY o.run_after DESC, o.id DESC LIMIT 50
            FOR UPDATE SKIP LOCKED
        ) AS newest
        ORDER BY newest.is_test DESC NULLS LAST, newest.tries, newest.id DESC LIMIT 1
    ) AS probe
), claimed AS (
    UPDATE :"schema".open_jobs AS j
    SET state = 'leased', leased_by = $holder, lease_epoch = j.lease_epoch + 1,
        lease_until = now() + make_interval(secs => $lease_s), heartbeat_at = now(), started_at = now(),
        max_tries = coalesce(j.max_tries, $max_tries),
        tries = CASE WHEN j.tries > 0 AND (SELECT y.ended IN ('lost', 'fenced') FROM :"schema".tries AS y
                                           WHERE y.job_id BETWEEN j.id AND j.id AND y.epoch = j.lease_epoch)
                     THEN j.tries ELSE j.tries + 1 END
    FROM next WHERE j.id BETWEEN next.job_id AND next.job_id
    RETURNING j.*, next.target, next.id AS target_id, next.url, next.enabled, next.keys,
              next.header_names, next.header_values, next.is_paced, next.is_probe,
              :"schema".webhook_delivery_of(j.payload) AS delivery_id
), job AS MATERIALIZED (
    SELECT claimed.*, d.id AS delivery, d.state AS delivery_state, d.event_id
    FROM claimed LEFT JOIN LATERAL (
        SELECT d.* FROM :"schema".webhook_event_deliveries AS d WHERE d.id = claimed.delivery_id OFFSET 0
    ) AS d ON d.job_id = claimed.id AND d.target_id = claimed.target_id
), paced AS (
    UPDATE :"schema".webhook_targets AS t
    SET backoff_until = CASE WHEN sent.is_probe THEN now() + make_interval(secs => $lease_s) ELSE t.backoff_until END,
        probed_at = CASE WHEN sent.is_probe THEN now() END,
        -- A claim that is a moment late keeps to the schedule. Otherwise the delays would lower the rate.
        rate_opens_at = CASE WHEN t.rate_opens_at > now() - interval '50 ms' THEN t.rate_opens_at ELSE now() END
                        + make_interval(secs => sent.jobs / t.rate_per_second)
    FROM (SELECT job.target_id, job.is_probe, count(*) AS jobs FROM job
          WHERE job.is_paced AND job.delivery_state <> 'delivered' GROUP BY 1, 2) AS sent
    WHERE t.id BETWEEN sent.target_id AND sent.target_id
), lost AS (
    INSERT INTO :"schema".webhook_tries (delivery_id, target_id, started_at, error)
    SELECT job.delivery, job.target_id, y.started_at, $lost_error
    FROM job JOIN :"schema".tries AS y ON y.job_id BETWEEN job.id AND job.id
    WHERE job.lease_epoch > 1 AND job.delivery IS NOT NULL AND y.ended IN ('lost', 'fenced')
    ON CONFLICT DO NOTHING
)
SELECT job.id, job.kind, job.tenant, job.payload, job.priority, job.lease_epoch, job.tries, job.max_tries,
       date_part('epoch', :clamped(job.run_after)), date_part('epoch', :clamped(job.created_at)),
       job.dedupe_scope, job.progress, job.trace,
       job.target, job.started_at, job.delivery, job.delivery_state, job.event_id, e.type, e.body, job.url, job.enabled,
       job.keys, job.header_names, job.header_values, job.is_paced, job.is_probe
FROM job LEFT JOIN :"schema".webhook_emitted_events AS e ON e.id BETWEEN job.event_id AND job.event_id
