-- Adds the jobs of several Celery messages, each as enqueue_celery.sql does. A repeated call adds nothing, even while the
-- first is still running: the first payload identifies the call, because it contains a unique delivery tag.
-- Parameters: $1 to $3 as in enqueue_many.sql, $4 each job's trace if it is revoked text[].
-- Rows: id and created for each job, in the order given. None for a repeated call.
-- Locks: the call's row in celery_values, then as enqueue_many.sql.
-- Index: celery_values_pkey, and those of enqueue_many.sql.
WITH first_call AS (
    INSERT INTO :"schema".celery_values (key, value, expires_at)
    VALUES ('sent:' || encode(sha256(convert_to(($2::text[])[1], 'UTF8')), 'hex'), '', now() + interval '1 day')
    ON CONFLICT DO NOTHING RETURNING key
)
SELECT job.id, job.created
FROM :"schema".add_jobs(
    ARRAY(SELECT jsonb_populate_record(CAST(NULL AS :"schema".new_job), coalesce(
              (SELECT given.job || jsonb_build_object('run_after', NULL, 'trace', given.trace)
               FROM :"schema".celery_values AS v
               WHERE v.key = 'revoked:' || (given.job ->> 'execution_id') AND coalesce(v.expires_at > now(), true)),
              given.job))
          FROM unnest(string_to_array($1::text, chr(10))::jsonb[], $4::text[]) AS given(job, trace)),
    $2::text[]::jsonb[], $3::timestamptz) AS job
WHERE EXISTS (SELECT FROM first_call)
