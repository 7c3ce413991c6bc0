-- Requeues one failed, cancelled or expired job with its tries reset to 0, or makes a queued job due now.
-- If a cancelled job's worker never responded and may still be running it, the job waits until that lease would have
-- expired. A job is left unchanged if another job holds its key, or if it is a runner job, whose final state is
-- permanent. A step that waits for its next try becomes due with a queued job. For the steps of an ended job, see the
-- function continue_steps.
-- Parameters: $1 id uuid, $2 now timestamptz or null.
-- Rows: one if the job exists: id, outcome (queued, held, leased, done or runner), holder uuid (for held, the job that
--   has the key; null if that job committed after the statement began). There is also no row if the job was claimed or
--   retried after the statement began; running it again then finds the job.
-- Locks: the row; waits for an uncommitted job with the same key.
-- Index: the primary keys and the unique keys.
WITH clock AS MATERIALIZED (
    SELECT coalesce($2::timestamptz, now()) AS now
), old AS MATERIALIZED (
    SELECT job.* FROM :"schema".ended_jobs AS e CROSS JOIN :as_retried AS job WHERE e.id = $1 FOR UPDATE OF e
), holder AS MATERIALIZED (
    SELECT holder.id FROM old AS e CROSS JOIN LATERAL (:unique_key_holder) AS holder WHERE e.state <> 'done'
), again AS (
    INSERT INTO :"schema".open_jobs (run_after, tries, last_error, progress, :carried_columns)
    SELECT greatest(clock.now, old.runs_until), 0, last_error, progress, :carried_columns
    FROM old CROSS JOIN clock
    WHERE old.state <> 'done' AND old.place = 'worker' AND NOT EXISTS (SELECT FROM holder)
    ON CONFLICT DO NOTHING
    RETURNING id, kind
), gone AS (
    DELETE FROM :"schema".ended_jobs AS e USING again WHERE e.id = again.id
), sooner AS (
    UPDATE :"schema".open_jobs AS j
    SET run_after = least(j.run_after, j.parked_at, clock.now)
    FROM clock
    WHERE j.id = $1 AND j.state = 'queued'
    RETURNING j.id, j.kind
), steps_sooner AS (
    UPDATE :"schema".steps AS s
    SET due_at = least(s.due_at, clock.now)
    FROM sooner CROSS JOIN clock
    WHERE s.job_id = $1 AND s.type = 'step' AND s.state = 'waiting'
), woken AS (
    SELECT :"schema".wake(array_agg(woken.kind))
    FROM (SELECT kind FROM again UNION ALL SELECT kind FROM sooner) AS woken
    HAVING count(*) > 0
)
SELECT again.id, 'queued' AS outcome, NULL::uuid AS holder, (SELECT count(*) FROM woken) AS woken FROM again
UNION ALL
SELECT sooner.id, 'queued', NULL, (SELECT count(*) FROM woken) FROM sooner
UNION ALL
SELECT old.id, CASE WHEN old.place <> 'worker' THEN 'runner' WHEN old.state = 'done' THEN 'done' ELSE 'held' END,
       (SELECT holder.id FROM holder), 0
FROM old WHERE NOT EXISTS (SELECT FROM again)
UNION ALL
SELECT o.id, 'leased', NULL, 0 FROM :"schema".open_jobs AS o WHERE o.id = $1 AND :unindexed(o.state) = 'leased'
