-- Finds where each queue's due jobs begin among those of a kind, at the kind's highest priority.
-- Parameters: $1 kinds text[], $2 the queue of each kind's jobs that name none text[], $3 whether to include the kinds
--   that have only such jobs boolean. The claim cursors, as in claim.sql: $4 positions jsonb, $5 priorities integer[],
--   $6 run_afters timestamptz[], $7 ids uuid[], $8 ages float8[].
--   Last, as in may_claim: $9 the worker's queues text[] and $10 its guest kinds text[] (both null: any job).
-- Rows: kind, queue, priority and run_after of each first job, oldest first.
-- Locks: none.
-- Index: open_jobs_queue and open_jobs_queue_next. The jobs that name no queue are only in open_jobs_next, so the search
--   for them steps over the kind's older jobs.
WITH k AS MATERIALIZED (
    SELECT k.*, :first_priority($4::jsonb -> k.kind, $5, $6, $7, $8, $9, $10, now()) AS priority
    FROM unnest($1::text[], $2::text[]) AS k(kind, queue)
    WHERE $3::boolean OR EXISTS (SELECT FROM :"schema".named_queues(k.kind) OFFSET 0)
)
SELECT k.kind, head.queue, k.priority, :clamped(head.run_after) AS run_after
FROM k CROSS JOIN LATERAL (
    (SELECT k.queue, o.run_after, o.id FROM :"schema".open_jobs AS o
     WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.priority = k.priority
       AND o.run_after <= now() AND coalesce(o.queue, k.queue) = k.queue AND :may_claim($9, $10, now())
       AND (k.kind = ANY ($10)) IS NOT TRUE
     ORDER BY o.run_after, o.id LIMIT 1)
    UNION ALL
    SELECT q.queue, first.* FROM :"schema".named_queues(k.kind) AS q CROSS JOIN LATERAL (
        SELECT o.run_after, o.id FROM :"schema".open_jobs AS o
        WHERE :queued_in(q.queue) AND o.priority = k.priority AND o.run_after BETWEEN q.run_after AND now()
          AND :unindexed(o.kind) = k.kind AND :may_claim($9, $10, now())
        ORDER BY o.run_after, o.id LIMIT 1
    ) AS first
    WHERE (q.queue <> k.queue OR k.kind = ANY ($10)) AND (q.queue = ANY ($9)) IS NOT FALSE
) AS head
ORDER BY head.run_after, head.id
