-- Counts the due, unclaimed jobs of these kinds above a priority, for an exec call that belongs to no job.
-- Parameters: $priority integer, $kinds text[], $most jobs to count integer, $now timestamptz or null.
-- Rows: one: unclaimed bigint.
-- Locks: none.
-- Index: open_jobs_next.
SELECT count(*) AS unclaimed
FROM (
    SELECT 1
    FROM :"schema".open_jobs AS o
    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = ANY ($kinds)
      AND o.run_after <= coalesce($now::timestamptz, now()) AND o.priority > $priority
    LIMIT $most
) AS above
