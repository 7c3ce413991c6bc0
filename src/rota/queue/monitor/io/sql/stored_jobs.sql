-- Reads one page of the open jobs for `rota doctor APP`. Like the other stored_*.sql, it runs on the schema of the
-- previous release. It has no further condition, with which stale statistics would make each page sort all jobs.
-- Parameters: $1 kinds text[] (those whose payloads are wanted), $2 limit integer, $3 the last id of the previous page
--   uuid or null.
-- Rows: id, kind, place, payload, notes, is_pass_run, is_celery, in the order of the ids.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT o.id, o.kind, o.place, CASE WHEN o.kind = ANY ($1::text[]) THEN o.payload::text END AS payload,
       o.payload_notes AS notes, :is_pass_run(o) AS is_pass_run, o.execution_id IS NOT NULL AS is_celery
FROM :"schema".open_jobs AS o
WHERE o.id > coalesce($3::uuid, '00000000-0000-0000-0000-000000000000')
ORDER BY o.id
LIMIT $2::integer
