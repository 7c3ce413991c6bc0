-- Records a success in a handler's transaction that cannot run finish_one.sql, because the job's row is newer than its
-- snapshot. It runs with any driver. See schema/completions.sql.
-- Parameters: $1 id text (a uuid), $2 epoch bigint, $3 holder text (null: any holder), $4 result text (JSON), $5 its
--   notes text, and the follow-ups as in enqueue_many.sql: $6 jobs text, $7 payloads text[].
-- Rows: batch_id of the job; none if its lease was lost or cancellation was requested.
-- Locks: the job, FOR KEY SHARE; the follow-ups, as in enqueue_many.sql.
-- Index: open_jobs_pkey.
SELECT job.batch_id
FROM :"schema".add_pending_success(
    CAST(CAST($1 AS text) AS uuid), CAST($2 AS bigint), CAST($3 AS text), CAST(CAST($4 AS text) AS jsonb), CAST($5 AS text),
    ARRAY(SELECT jsonb_populate_record(CAST(NULL AS :"schema".new_job), CAST(line AS jsonb))
          FROM string_to_table(CAST($6 AS text), chr(10)) AS line),
    CAST(CAST($7 AS text[]) AS jsonb[])) AS job
