-- Makes the leases of a dead worker expire, so that the next sweep ends them. They expire now and no earlier, because a
-- poll skips the time before the previous poll. They get no grace period, even if they have expired already.
-- It also ends the worker's subscription, so that no notification names it.
-- Parameters: $1 holder text, $2 the jobs to leave alone uuid[].
-- Rows: one: expired bigint, locked bigint (the leases that were skipped; try again).
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_lease. It reads all leased rows, which is acceptable because workers rarely die.
WITH unsubscribed AS (
    DELETE FROM :"schema".waiting AS w WHERE w.holder = $1
), expired AS (
    UPDATE :"schema".open_jobs AS j SET lease_until = least(j.lease_until, now()), grace_until = now()
    WHERE j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.state = 'leased' AND o.leased_by = $1 AND o.id <> ALL ($2::uuid[])
          AND (o.grace_until BETWEEN o.lease_until AND now()) IS NOT TRUE
        FOR UPDATE SKIP LOCKED))
    RETURNING j.id
)
SELECT (SELECT count(*) FROM expired) AS expired, count(*) - (SELECT count(*) FROM expired) AS locked
FROM :"schema".open_jobs AS o
WHERE o.state = 'leased' AND o.leased_by = $1 AND o.id <> ALL ($2::uuid[])
  AND (o.grace_until BETWEEN o.lease_until AND now()) IS NOT TRUE
