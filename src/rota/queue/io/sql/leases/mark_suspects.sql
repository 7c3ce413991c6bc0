-- Prepares the jobs of a killed container for the sweep, which counts their crash (see queue/crashes.py). For the kinds
-- in $2 it is then at least the second crash, and for the jobs in $3 a solo one.
-- Parameters: $1 holder text, $2 kinds text[], $3 ids uuid[].
-- Rows: none.
-- Locks: the rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_lease. It reads all leased rows, like expire_leases.sql.
UPDATE :"schema".open_jobs AS j
SET crashes = coalesce(j.crashes, 1),
    solo_epoch = CASE WHEN j.id = ANY ($3::uuid[]) THEN j.lease_epoch ELSE j.solo_epoch END
WHERE j.id = ANY (ARRAY(
    SELECT o.id FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.leased_by = $1 AND (o.kind = ANY ($2::text[]) OR o.id = ANY ($3::uuid[]))
    FOR UPDATE SKIP LOCKED))
