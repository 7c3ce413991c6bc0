-- Finds the running jobs for whose share of a limit another job may be waiting.
-- Parameters: $1 job ids uuid[], $2 the kinds that have a fleet limit or a tenant limit text[].
-- Rows: the id of each such job.
-- Locks: none.
-- Index: open_jobs_next, one lookup per kind and priority; open_jobs_pkey; open_jobs_limit_key.
WITH RECURSIVE heads(kind, priority, run_after) AS (
    SELECT k, 2147483648, NULL::timestamptz FROM unnest($2::text[]) AS k
    UNION ALL
    SELECT h.kind, head.priority::bigint, head.run_after
    FROM heads AS h CROSS JOIN LATERAL (
        SELECT o.priority, o.run_after FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = h.kind AND o.priority < h.priority
        ORDER BY o.priority DESC, o.run_after LIMIT 1
    ) AS head
    WHERE (h.run_after <= now()) IS NOT TRUE
)
SELECT g.id
FROM unnest($1::uuid[]) AS g(id)
CROSS JOIN LATERAL (SELECT o.kind, o.limit_key FROM :"schema".open_jobs AS o WHERE o.id = g.id LIMIT 1) AS j
WHERE j.kind IN (SELECT h.kind FROM heads AS h WHERE h.run_after <= now())
   OR (SELECT true FROM :"schema".open_jobs AS o WHERE o.limit_key = j.limit_key AND o.key_stage = 'limit'
       ORDER BY o.priority DESC, o.parked_at LIMIT 1)
