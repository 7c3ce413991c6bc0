-- Follows the waits of jobs in one snapshot, to search for cycles. See Waiter in rota.queue.monitor.cycles.
-- Without a job, it starts at the jobs of which every cycle has one: a running job that waits, a job with an order key
-- or a serial key, or an awaited job that waits for a newer one.
-- Parameters: $1 id uuid or null, $2 most jobs integer, $3 now timestamptz or null.
-- Rows, the nearest first: waiter jsonb.
-- Locks: none.
-- Index: dependencies_open (all of it, without a job), dependencies_dependents, open_jobs_pkey, open_jobs_order_key,
--   open_jobs_batch, steps_pkey.
WITH RECURSIVE handlers AS MATERIALIZED (
    SELECT jsonb_object_agg(o.id, wait) AS waits
    FROM :"schema".servers AS s CROSS JOIN jsonb_array_elements(s.handler_waits) AS wait CROSS JOIN LATERAL (
        SELECT o.id, o.leased_by, o.lease_epoch, o.lease_until FROM :"schema".open_jobs AS o
        WHERE o.id = (wait ->> 'id')::uuid LIMIT 1
    ) AS o
    WHERE o.leased_by = s.holder AND o.lease_epoch = (wait ->> 'epoch')::bigint
      AND o.lease_until > coalesce($3::timestamptz, now())
), edge AS NOT MATERIALIZED (
    -- The dependencies on jobs that may themselves be waiting.
    SELECT d.job_id, d.step, d.awaited_id FROM :"schema".dependencies AS d
    WHERE d.state IS NULL AND d.type <> 'spawn'
      AND (SELECT o.lease_epoch > 0 OR o.own_run_after IS NOT NULL OR o.order_key IS NOT NULL OR o.serial_key IS NOT NULL
                  OR o.key_stage = 'limit' AND (SELECT handlers.waits IS NOT NULL FROM handlers)
           FROM :"schema".open_jobs AS o WHERE o.id = d.awaited_id)
), reached(id, waiter) AS (
    -- A job appears first without its waits, so that they are read once however many jobs wait for it.
    SELECT first.id, NULL::jsonb FROM (
        SELECT $1::uuid
        UNION ALL
        SELECT jsonb_object_keys(handlers.waits)::uuid FROM handlers
        UNION ALL
        (SELECT edge.job_id FROM edge WHERE $1 IS NULL GROUP BY edge.job_id
         HAVING (SELECT coalesce(o.order_key, o.serial_key) IS NOT NULL FROM :"schema".open_jobs AS o WHERE o.id = edge.job_id)
                OR bool_or(edge.awaited_id >= edge.job_id) AND (
                    SELECT true FROM :"schema".dependencies AS d
                    WHERE d.awaited_id = edge.job_id AND d.type <> 'spawn' LIMIT 1)
         ORDER BY edge.job_id LIMIT $2::integer / 2)
    ) AS first(id)
    UNION
    SELECT next.* FROM reached CROSS JOIN LATERAL (
        SELECT (awaited #>> '{}')::uuid, NULL::jsonb FROM jsonb_path_query(reached.waiter, '$.waits[*][*]') AS awaited
        UNION ALL
        SELECT o.id, jsonb_strip_nulls(jsonb_build_object(
            'id', o.id, 'order_key', o.order_key, 'behind', head.id, 'limit_key', o.limit_key,
            'is_running', o.state = 'leased', 'is_compensating', o.compensation_asked_at IS NOT NULL,
            'concurrency', CASE WHEN o.key_stage = 'limit' THEN least(o.key_concurrency, (
                SELECT first.key_concurrency FROM (:first_parked(o.limit_key, coalesce($3, now()))) AS first)) END,
            'may_end', (handler.wait -> 'may_end')::boolean OR suspended.has_other_waits
                       OR o.expires_at IS NOT NULL AND o.started_at IS NULL,
            'waits', CASE
                WHEN o.state = 'leased' THEN (
                    SELECT jsonb_agg(given.id::uuid || ARRAY(
                        SELECT b.id FROM :"schema".open_jobs AS b WHERE b.batch_id = given.id::uuid LIMIT $2))
                    FROM jsonb_array_elements_text(handler.wait -> 'awaited') AS given(id))
                WHEN coalesce(head.id, ahead.id) IS NOT NULL OR o.own_run_after IS NOT NULL THEN jsonb_build_array(array_remove(
                    ARRAY[head.id, ahead.id] || ARRAY(
                        SELECT edge.awaited_id FROM edge
                        WHERE edge.job_id = o.id AND edge.step = '' AND o.own_run_after IS NOT NULL), NULL))
                ELSE suspended.joins END))
        FROM (SELECT o.* FROM :"schema".open_jobs AS o WHERE o.id = reached.id AND reached.waiter IS NULL OFFSET 0) AS o
        CROSS JOIN LATERAL (SELECT handlers.waits -> o.id::text AS wait FROM handlers) AS handler
        LEFT JOIN LATERAL (
            SELECT nullif(k.id, o.id) AS id FROM :"schema".open_jobs AS k WHERE k.order_key = o.order_key
              AND o.has_turn IS NOT FALSE AND k.has_turn IS NOT FALSE
            ORDER BY k.has_turn, k.id LIMIT 1
        ) AS head ON true
        CROSS JOIN LATERAL (SELECT :job_ahead(o, coalesce($3, now())) AS id OFFSET 0) AS ahead
        CROSS JOIN LATERAL (
            SELECT bool_or(s.type <> 'join') AS has_other_waits,
                   jsonb_agg(ARRAY(SELECT edge.awaited_id FROM edge WHERE edge.job_id = o.id AND edge.step = s.name))
                       FILTER (WHERE s.type = 'join') AS joins
            FROM :"schema".steps AS s
            WHERE s.job_id = o.id AND s.suspended_epoch = o.lease_epoch AND o.state = 'queued' AND o.key_stage IS NULL
              AND o.run_after > coalesce($3, now()) AND o.set_aside_due IS NULL
        ) AS suspended
    ) AS next
)
SELECT reached.waiter FROM reached WHERE reached.waiter IS NOT NULL LIMIT $2
