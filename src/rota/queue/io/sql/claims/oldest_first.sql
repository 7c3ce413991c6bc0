-- Sorts the kinds that have a due job by the age of the one that a claim would take next.
-- Parameters: $1 kinds text[], $2 queues text[] and $3 guest kinds text[] as in claim.sql, $4 now timestamptz or null.
-- Rows: kind, oldest first.
-- Locks: none.
-- Index: open_jobs_next.
SELECT k.kind
FROM (SELECT kind, now FROM unnest($1::text[]) AS kind, coalesce($4::timestamptz, now()) AS now) AS k CROSS JOIN LATERAL (
    SELECT o.run_after, o.id FROM :"schema".open_jobs AS o
    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.run_after <= k.now
      AND :may_claim($2, $3, k.now)
    ORDER BY o.priority DESC, o.run_after, o.id LIMIT 1
) AS head
WHERE :is_served(k.kind, $2, $3, true, k.now)
ORDER BY head.run_after, head.id
