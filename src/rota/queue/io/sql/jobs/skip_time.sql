-- Brings the due times of queued jobs and of their steps forward, for rota.testing. A job that waits without a timeout
-- keeps waiting. Its messages and signals move too, so that they stay in time and keep their order in a retry.
-- Parameters: $1 kinds text[], $2 seconds float8.
-- Rows: none.
-- Locks: the jobs with those steps and messages.
-- Index: none needed; a test database is small.
WITH moved AS (
    UPDATE :"schema".open_jobs AS j
    SET run_after = CASE WHEN j.run_after < :never THEN j.run_after - make_interval(secs => $2)
                         ELSE j.run_after END,
        own_run_after = j.own_run_after - make_interval(secs => $2), expires_at = j.expires_at - make_interval(secs => $2),
        unknown_since = j.unknown_since - make_interval(secs => $2)
    WHERE j.kind = ANY ($1::text[]) AND j.state = 'queued'
    RETURNING j.id
), held AS (
    UPDATE :"schema".key_holds AS h SET until = h.until - make_interval(secs => $2)
), sent AS (
    UPDATE :"schema".messages AS m SET sent_at = m.sent_at - make_interval(secs => $2)
    FROM moved WHERE m.job_id = moved.id AND m.value IS NOT NULL
), signalled AS (
    UPDATE :"schema".steps AS s SET ended_at = s.ended_at - make_interval(secs => $2)
    FROM moved WHERE s.job_id = moved.id AND s.type IN ('wait', 'receive') AND s.state = 'done'
)
UPDATE :"schema".steps AS s
SET due_at = s.due_at - make_interval(secs => $2), timeout_at = s.timeout_at - make_interval(secs => $2)
FROM moved
WHERE s.job_id = moved.id AND s.state = 'waiting' AND s.due_at IS NOT NULL
