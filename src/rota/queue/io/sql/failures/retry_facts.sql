-- Reads the facts that decide a manual retry. It also runs on an application's connection, with any driver.
-- Parameters: $1 ids text[] (uuids), $2 the name of the chosen step text or null, $3 now timestamptz or null.
-- Rows: for each job that exists, facts text: rota.queue.history.retry_plan.RetryFacts as JSON. Results of steps are emptied.
-- Locks: none.
-- Index: the primary keys, the unique keys and ended_jobs_replace_key, one lookup per id regardless of statistics;
--   open_jobs_serial_key for a job with a replace key.
SELECT CAST(json_strip_nulls(json_build_object(
    'id', e.id, 'kind', e.kind, 'state', e.state, 'epoch', e.lease_epoch, 'for_runner', e.place <> 'worker',
    'now', coalesce(CAST($3 AS timestamptz), now()), 'run_after', :clamped(e.run_after),
    'ended_with_dependency', e.ended_with_dependency,
    'expires_at', e.expires_at, 'expires_s', e.expires_s,
    'progress_step', e.progress_step, 'has_progress', e.progress IS DISTINCT FROM e.again_progress,
    -- Only a run that ends with rota.Again, or never starts, leaves no row in tries.
    'may_have_run_again', e.progress_step IS NULL AND e.progress IS NOT NULL AND e.again_progress IS NULL
        AND e.lease_epoch > (SELECT count(*) FROM :"schema".tries AS t WHERE t.job_id = e.id),
    'failed_step', run.failed_step, 'undo_jobs', run.undo_jobs,
    'key', CASE WHEN e.finished_at IS NOT NULL AND e.dedupe_scope IN ('open', 'queued') AND e.dedupe_key <> 'pass:' || e.kind
                THEN e.dedupe_scope || ' ' || e.dedupe_key END,
    'order_key', e.order_key,
    'holder', (SELECT holder.id FROM (:unique_key_holder) AS holder WHERE e.finished_at IS NOT NULL),
    'newer', (
        SELECT newer.id FROM (
            (SELECT n.id FROM :"schema".ended_jobs AS n
             WHERE n.replace_key = e.replace_key AND n.id > e.id AND :unindexed(n.kind) = e.kind
               AND (n.payload <> e.payload OR bounds.has_finished_steps) AND coalesce(n.tenant = e.tenant, true)
             ORDER BY n.id DESC LIMIT 1)
            UNION ALL
            SELECT n.id FROM :"schema".open_jobs AS n
            WHERE n.serial_key = 'queued:' || e.replace_key AND n.replace_key IS NOT NULL
              AND n.id > e.id AND :unindexed(n.kind) = e.kind
              AND (n.payload <> e.payload OR bounds.has_finished_steps) AND coalesce(n.tenant = e.tenant, true)
            UNION ALL
            SELECT e.deleted_newer_id WHERE e.deleted_newer_id IS NOT NULL
        ) AS newer
        WHERE e.replace_key IS NOT NULL ORDER BY newer.id DESC LIMIT 1),
    'celery_group', substring(e.payload ->> '__sealed__' FROM '"group": "([^"]+)"'),
    'after', ARRAY(SELECT d.awaited_id FROM :"schema".dependencies AS d
                   WHERE d.job_id = e.id AND d.cancels AND d.state <> 'done'),
    'joins', joins.jobs,
    'has_finished_steps', bounds.has_finished_steps, 'step_count', bounds.step_count,
    'ready', (
        SELECT json_object_agg(s.name, coalesce((
            SELECT max(spawn.number) FROM :"schema".dependencies AS d
            JOIN :"schema".steps AS spawn ON spawn.job_id = e.id AND spawn.child_id = d.awaited_id AND spawn.result IS NULL
            WHERE s.type = 'join' AND d.job_id = e.id AND d.step = s.name), 0))
        FROM :"schema".steps AS s
        WHERE s.job_id = e.id AND bounds.wait_turns IS NOT NULL AND (s.abandoned OR s.after_turn = ANY (bounds.wait_turns))
          AND CASE s.type
              WHEN 'join' THEN NOT EXISTS (SELECT FROM :"schema".dependencies AS d
                                           WHERE d.job_id = e.id AND d.step = s.name AND d.state IS NULL)
              WHEN 'receive' THEN EXISTS (SELECT FROM :"schema".messages AS m
                                          WHERE m.job_id = e.id AND m.name = s.topic AND m.value IS NOT NULL)
                               OR EXISTS (SELECT FROM :"schema".steps AS later
                                          WHERE later.job_id = e.id AND later.topic = s.topic AND later.number >= s.number
                                            AND later.message_number IS NOT NULL) END),
    'sent_after', ARRAY(SELECT DISTINCT c.after_step FROM :"schema".recorded_calls AS c
                        WHERE c.job_id = e.id AND c.reply IS NOT NULL AND CAST($2 AS text) IS NOT NULL),
    'steps', ARRAY(
        SELECT to_json(step) FROM (
            SELECT s.name, s.type, s.state, s.number, left(s.result, 0) AS result, s.error_class, s.started_at, s.ended_at,
                   s.due_at, s.turn, s.after_turn, s.missed_turn, s.abandoned, s.follows_failure, s.rivals
            FROM :"schema".steps AS s
            WHERE s.job_id = e.id AND s.number IS NOT NULL
              AND (s.number >= bounds.first_number OR s.type = 'wait' OR s.after_turn = bounds.last_after_turn
                   OR s.after_turn = ANY (bounds.wait_turns)
                   OR s.turn > bounds.first_after_turn OR s.turn IS NULL AND s.after_turn >= bounds.first_after_turn)
            ORDER BY s.number) AS step)
)) AS text) AS facts
FROM unnest(CAST(CAST($1 AS text[]) AS uuid[])) AS given(id)
CROSS JOIN LATERAL (
    SELECT id, kind, state, place, tenant, payload, lease_epoch, run_after, progress, progress_step, again_progress,
           dedupe_key, dedupe_scope, order_key, replace_key, finished_at, ended_with_dependency, expires_at, expires_s,
           deleted_newer_id
    FROM (:job_by_id(ended_jobs, given.id)) AS j
    UNION ALL
    SELECT id, kind, state, place, tenant, payload, lease_epoch, run_after, progress, progress_step, again_progress,
           dedupe_key, dedupe_scope, order_key, NULL, NULL, false, NULL, NULL, NULL
    FROM :"schema".open_jobs AS j WHERE j.id = given.id
    LIMIT 1
) AS e
LEFT JOIN LATERAL (SELECT * FROM :"schema".tries AS t WHERE t.job_id = e.id AND t.epoch = e.lease_epoch LIMIT 1) AS run ON true
CROSS JOIN LATERAL (
    SELECT jsonb_object_agg(one.step, coalesce(one.jobs, '{}')) AS jobs FROM (
        SELECT d.step, array_agg(d.awaited_id) FILTER (WHERE NOT EXISTS (
            SELECT FROM :"schema".jobs AS j WHERE j.id = d.awaited_id AND j.state IN ('queued', 'leased', 'done') OFFSET 0)) AS jobs
        FROM :"schema".dependencies AS d WHERE d.job_id = e.id AND d.final GROUP BY d.step) AS one
) AS joins
CROSS JOIN LATERAL (
    SELECT count(*) AS step_count, count(*) FILTER (WHERE s.state = 'done') > 0 AS has_finished_steps,
           max(s.after_turn) AS last_after_turn,
           -- A call after one of these turns began together with a wait, or directly after its signal.
           array_agg(s.after_turn) FILTER (WHERE s.type = 'wait') || array_agg(s.turn) FILTER (WHERE s.type = 'wait') AS wait_turns,
           min(s.after_turn) FILTER (WHERE s.abandoned OR s.name = CAST($2 AS text)) AS first_after_turn,
           min(s.number) FILTER (WHERE s.state IN ('failed', 'waiting', 'cancelled') OR s.abandoned OR s.name = CAST($2 AS text)
                                    OR joins.jobs -> s.name IS NOT NULL) AS first_number
    FROM :"schema".steps AS s WHERE s.job_id = e.id AND s.number IS NOT NULL
) AS bounds
