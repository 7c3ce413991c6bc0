-- Like enqueue_many.sql, for jobs of which some wait for other jobs.
-- Parameters, as in enqueue_many.sql: $1 kinds, $2 payloads, $3 priorities, $4 tenants, $5 dedupe_keys,
--   $6 dedupe_scopes, $7 run_afters, $8 delays_s, $9 max_tries, $10 traces, $11 parent_ids, $12 batch_ids,
--   $13 dedupe_windows_s, $14 timeouts_s, $15 now. For each dependency, $16 the number of the job that waits (from 1)
--   integer[] and $17 the awaited job text[] (uuids). For each job, $18 if_failed text[] (cancel|run).
-- Rows: id, created for each job, in the order given.
-- Locks: as in enqueue_many.sql. The awaited jobs are locked only while the transaction commits.
-- Index: as in enqueue_many.sql; the primary keys of the job tables.
SELECT job.id, job.created
FROM :"schema".enqueue_many_after(
    CAST($16 AS integer[]), CAST(CAST($17 AS text[]) AS uuid[]), CAST($1 AS text[]),
    CAST(CAST($2 AS text[]) AS jsonb[]), CAST($18 AS text[]), CAST($3 AS integer[]), CAST($4 AS text[]),
    CAST($5 AS text[]), CAST($6 AS text[]), CAST($7 AS timestamptz[]), CAST($8 AS double precision[]),
    CAST($9 AS integer[]), CAST($10 AS text[]), CAST(CAST($11 AS text[]) AS uuid[]),
    CAST(CAST($12 AS text[]) AS uuid[]), CAST($13 AS double precision[]), CAST($14 AS double precision[]),
    CAST($15 AS timestamptz)) AS job
ORDER BY job.number
