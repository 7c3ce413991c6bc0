-- Reads the facts that decide a cancellation or a deletion. It also runs on an application's connection, with any driver.
-- Parameters: $1 ids text[] (uuids).
-- Rows: for each job that exists, facts text: rota.queue.admin.cancel_plan.CancelFacts as JSON.
-- Locks: none.
-- Index: the primary keys, one lookup per id regardless of statistics; batches_pkey.
SELECT CAST(json_strip_nulls(json_build_object(
    'id', given.id, 'kind', job.kind, 'state', job.state, 'tenant', job.tenant, 'key', job.dedupe_key,
    'for_runner', job.place <> 'worker', 'compensates', job.compensates, 'may_still_run', job.runs_until > now(),
    'parked', job.parked,
    'batch_open', (SELECT b.ended_at IS NULL FROM :"schema".batches AS b WHERE b.id = job.batch_id)
)) AS text) AS facts
FROM unnest(CAST(CAST($1 AS text[]) AS uuid[])) AS given(id) CROSS JOIN LATERAL (
    SELECT o.kind, o.state, o.tenant, o.dedupe_key, o.place, o.batch_id, o.compensates, CAST(NULL AS timestamptz) AS runs_until,
           o.key_stage <> 'admitted' AS parked
    FROM (:job_by_id(open_jobs, given.id)) AS o
    UNION ALL
    SELECT e.kind, e.state, e.tenant, e.dedupe_key, e.place, e.batch_id, NULL, e.runs_until, NULL
    FROM (:job_by_id(ended_jobs, given.id)) AS e
    LIMIT 1
) AS job
