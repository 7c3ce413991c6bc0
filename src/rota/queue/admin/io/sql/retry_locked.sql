-- Requeues ended jobs with their tries reset to 0, as retry.sql does for one. A job whose key another job holds is left
-- unchanged. Of several given jobs with the same key, the newest is requeued.
-- Parameters: $1 ids uuid[] of failed, cancelled or expired jobs that the transaction has locked (lock_jobs.sql).
-- Rows: id of each job that was requeued.
-- Locks: the keys, in key order; waits for an uncommitted job with the same key.
-- Index: ended_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql); the unique keys.
WITH again AS (
    INSERT INTO :"schema".open_jobs (run_after, tries, last_error, progress, :carried_columns)
    SELECT greatest(now(), runs_until), 0, last_error, progress, :carried_columns
    FROM (SELECT retried.* FROM unnest($1::uuid[]) AS given(job)
          JOIN :"schema".ended_jobs AS e ON e.id BETWEEN given.job AND given.job CROSS JOIN :as_retried AS retried) AS e
    ORDER BY dedupe_key COLLATE "C", dedupe_scope, e.id DESC
    ON CONFLICT DO NOTHING
    RETURNING id, kind
), gone AS (
    DELETE FROM :"schema".ended_jobs AS e USING again WHERE e.id BETWEEN again.id AND again.id
), woken AS (
    SELECT :"schema".wake(array_agg(DISTINCT again.kind)) FROM again HAVING count(*) > 0
)
SELECT again.id, (SELECT count(*) FROM woken) AS woken FROM again
