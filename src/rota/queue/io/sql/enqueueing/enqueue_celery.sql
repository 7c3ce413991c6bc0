-- Adds the job of a Celery message, with any options. Its ID can be revoked before the message exists, as for the later
-- tasks of a chain. The job is then due at once, and its run announces the revocation.
-- Parameters: $1 job text (a new_job as JSON), $2 payload jsonb, $3 Celery ID text, $4 the trace if it is revoked text,
--   $5 now timestamptz or null.
-- Rows: one: id, created.
-- Locks: as enqueue_many.sql.
-- Index: celery_values_pkey, and those of enqueue_many.sql.
SELECT job.id, job.created
FROM :"schema".add_jobs(
    ARRAY[jsonb_populate_record(CAST(NULL AS :"schema".new_job), CAST(CAST($1 AS text) AS jsonb) || coalesce(
        (SELECT jsonb_build_object('run_after', NULL, 'trace', CAST($4 AS text)) FROM :"schema".celery_values AS v
         WHERE v.key = 'revoked:' || CAST($3 AS text) AND coalesce(v.expires_at > now(), true)), '{}'))],
    ARRAY[CAST(CAST($2 AS text) AS jsonb)], CAST($5 AS timestamptz)) AS job
