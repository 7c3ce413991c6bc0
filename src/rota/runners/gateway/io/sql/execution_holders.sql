-- Returns the open runner jobs of an execution. A job is abandoned if the try of the queue job that created it has
-- ended, or if its engine has not renewed its lease, and nobody has cancelled it yet.
-- Parameters: $1 execution_id text, $2 now timestamptz or null.
-- Rows: id, abandoned; oldest first.
-- Locks: none.
-- Index: runner_jobs_execution, open_jobs_pkey.
SELECT o.id,
       o.cancel_asked_at IS NULL
       AND (coalesce(r.engine_until < coalesce($2::timestamptz, now()), false)
            OR r.execution_job IS NOT NULL
               AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS e
                               WHERE e.id = r.execution_job AND :unindexed(e.state) = 'leased'
                                 AND e.lease_epoch = r.execution_epoch)) AS abandoned
FROM :"schema".runner_jobs AS r JOIN :"schema".open_jobs AS o ON o.id = r.job_id
WHERE r.execution_id = $1
ORDER BY o.id
