-- Deletes a batch of audit events whose retention has passed, oldest first.
-- Parameters: $1 retention in seconds float8 (null: keep all), $2 limit integer, $3 now timestamptz or null.
-- Rows: one: removed (the number of deleted events).
-- Locks: the deleted rows.
-- Index: runner_audit_pkey, which is in time order.
WITH removed AS (
    DELETE FROM :"schema".runner_audit AS a
    WHERE a.id = ANY (ARRAY(
        SELECT o.id FROM (SELECT n.id, n.at FROM :"schema".runner_audit AS n ORDER BY n.id LIMIT $2) AS o
        WHERE o.at < coalesce($3::timestamptz, now()) - make_interval(secs => $1)))
    RETURNING 1
)
SELECT count(*) AS removed FROM removed
