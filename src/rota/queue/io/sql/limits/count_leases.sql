-- Makes the running jobs that were claimed without a concurrency limit count against one that an operator has set.
-- Parameters: $1 kinds text[].
-- Rows: kind of each job that was skipped.
-- Locks: the rows, FOR NO KEY UPDATE SKIP LOCKED.
-- Index: open_jobs_lease to find the jobs, open_jobs_pkey to update them.
WITH uncounted AS MATERIALIZED (
    SELECT o.id, o.kind FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.place = 'worker' AND NOT o.counted AND o.kind = ANY ($1::text[])
), marked AS (
    UPDATE :"schema".open_jobs AS j SET counted = true, lease_generation = NULL
    WHERE j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.id = ANY (ARRAY(SELECT uncounted.id FROM uncounted)) AND :unindexed(o.state) = 'leased'
        FOR NO KEY UPDATE SKIP LOCKED))
    RETURNING j.id
)
SELECT uncounted.kind FROM uncounted EXCEPT ALL SELECT u.kind FROM uncounted AS u JOIN marked ON marked.id = u.id
