-- Finds the open jobs that wait for these jobs, and then those that wait for the ones that would end with them.
-- It follows start_or_cancel_dependents in schema/dependencies.sql, and also runs on an application's connection.
-- Parameters: $1 ids text[] (uuids) of open jobs, $2 limit bigint (null: none).
-- Rows: the nearest first: awaited_id, and id, kind, state and tenant of the job that waits, and is_cancelled boolean.
-- Locks: none.
-- Index: dependencies_dependents and open_jobs_pkey, one lookup per job regardless of statistics.
WITH RECURSIVE reached(awaited_id, id, kind, state, tenant, is_cancelled) AS (
    SELECT CAST(NULL AS uuid), given.id, CAST(NULL AS text), CAST(NULL AS text), CAST(NULL AS text), true
    FROM unnest(CAST(CAST($1 AS text[]) AS uuid[])) AS given(id)
    UNION
    SELECT reached.id, dependent.* FROM reached CROSS JOIN LATERAL (
        -- A duplicate has position 0, and gets the outcome of the job that does its work.
        SELECT o.id, o.kind, o.state, o.tenant,
               o.own_run_after IS NOT NULL AND (d.cancels OR d.step = '' AND d.position = 0)
        FROM :"schema".dependencies AS d CROSS JOIN LATERAL (:job_by_id(open_jobs, d.job_id)) AS o
        WHERE d.awaited_id BETWEEN reached.id AND reached.id AND :unindexed(d.state) IS NULL AND d.type <> 'spawn'
        OFFSET 0
    ) AS dependent
    WHERE reached.is_cancelled
)
SELECT reached.* FROM reached WHERE reached.awaited_id IS NOT NULL LIMIT CAST($2 AS bigint)
