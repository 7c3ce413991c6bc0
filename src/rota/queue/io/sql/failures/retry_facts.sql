-- Reads the facts that decide a manual retry. It also runs on an application's connection, with any driver.
-- Parameters: $1 ids text[] (uuids), $2 the name of the chosen step text or null.
-- Rows: for each job that exists, facts text: rota.queue.history.retry_plan.RetryFacts as JSON. Results of steps are emptied.
-- Locks: none.
-- Index: the primary keys and the unique keys, one lookup per id regardless of statistics.
SELECT CAST(json_strip_nulls(json_build_object(
    'id', e.id, 'kind', e.kind, 'state', e.state, 'error', coalesce(e.last_error, ''), 'for_runner', e.place <> 'worker',
    'holder', (SELECT holder.id FROM (:unique_key_holder) AS holder WHERE e.finished_at IS NOT NULL),
    'celery_group', substring(e.payload ->> '__sealed__' FROM '"group": "([^"]+)"'),
    'after', ARRAY(SELECT d.awaited_id FROM :"schema".dependencies AS d
                   WHERE d.job_id = e.id AND d.cancels AND d.state <> 'done'),
    'joins', joins.jobs,
    'steps', ARRAY(
        SELECT to_json(step) FROM (
            SELECT s.name, s.type, s.state, s.number, left(s.result, 0) AS result, s.started_at, s.ended_at, s.turn,
                   s.after_turn, s.missed_turn, s.abandoned
            FROM :"schema".steps AS s
            WHERE s.job_id = e.id AND s.number >= (
                SELECT min(f.number) FROM :"schema".steps AS f
                WHERE f.job_id = e.id AND (f.state = 'failed' OR f.name = CAST($2 AS text) OR joins.jobs -> f.name IS NOT NULL))
            ORDER BY s.number) AS step)
)) AS text) AS facts
FROM unnest(CAST(CAST($1 AS text[]) AS uuid[])) AS given(id)
CROSS JOIN LATERAL (SELECT * FROM :"schema".jobs AS j WHERE j.id = given.id LIMIT 1) AS e
CROSS JOIN LATERAL (
    SELECT jsonb_object_agg(one.step, coalesce(one.jobs, '{}')) AS jobs FROM (
        SELECT d.step, array_agg(d.awaited_id) FILTER (WHERE NOT EXISTS (
            SELECT FROM :"schema".jobs AS j WHERE j.id = d.awaited_id AND j.state IN ('queued', 'leased', 'done') OFFSET 0)) AS jobs
        FROM :"schema".dependencies AS d WHERE d.job_id = e.id AND d.final GROUP BY d.step) AS one
) AS joins
