-- Finds where the due jobs of a kind begin in each of its next queues, at the kind's highest priority. It goes through
-- the queues by name. Only a lookup from the first name has the kind's default queue, and has it whatever its name is.
-- Parameters: $1 kinds text[], $2 their default queues text[], $3 whether to include the kinds whose jobs name no queue
--   boolean. The claim cursors, as in claim.sql: $4 positions jsonb, $5 priorities integer[], $6 run_afters
--   timestamptz[], $7 ids uuid[], $8 ages float8[]. As in may_claim: $9 the worker's queues, sorted, text[] and $10 its
--   guest kinds text[] (both null: any job). $11 the name after which to begin text, $12 the most queues of a kind integer.
-- Rows: kind, priority, queue, the run_after of its first job (null: none is due), and whether $12 ended the lookup there.
-- Locks: none.
-- Index: open_jobs_queue for the names, and those of the function. The search in a default queue steps over the kind's
--   older jobs in other queues.
WITH k AS MATERIALIZED (
    SELECT k.*, :first_priority($4::jsonb -> k.kind, $5, $6, $7, $8, $9, $10, now()) AS priority,
           (k.kind = ANY ($10)) IS TRUE AS is_guest
    FROM unnest($1::text[], $2::text[], :served_spans($1, $9, $10, now(), now())) AS k(kind, default_queue, span)
    WHERE $3::boolean OR EXISTS (SELECT FROM :"schema".named_queues(k.kind) OFFSET 0)
)
SELECT k.kind, k.priority, q.queue, q.run_after, q.number = $12 AS ends_lookup
FROM k CROSS JOIN LATERAL (
    WITH RECURSIVE named(number, queue, run_after) AS (
        SELECT 0, $11::text COLLATE "C", NULL::timestamptz
        UNION ALL
        SELECT named.number + 1, next.* FROM named CROSS JOIN LATERAL (
            SELECT o.queue COLLATE "C", o.run_after FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = k.kind AND o.queue COLLATE "C" > named.queue
              -- A worker that names its queues skips to the next of them.
              AND o.queue COLLATE "C" >= CASE WHEN $9 IS NULL THEN '' ELSE $9[width_bucket(named.queue, $9) + 1] END
            ORDER BY 1, 2 LIMIT 1
        ) AS next
        WHERE named.number < $12::integer
    ), seen AS (
        SELECT number, queue, run_after, false AS is_default, queue <> k.default_queue OR k.is_guest AS is_wanted
        FROM named WHERE number > 0
        UNION ALL
        SELECT 0, k.default_queue, '-infinity', true, true WHERE $11 = '' AND NOT k.is_guest
    ), turns AS (
        SELECT jsonb_agg(seen) AS turns FROM seen
        WHERE is_wanted AND run_after <= now() AND (is_default OR $9 IS NULL OR queue IN (SELECT unnest($9)))
    )
    SELECT seen.number, seen.queue, head.run_after
    FROM seen LEFT JOIN (
        SELECT head.turn, :clamped(head.run_after) AS run_after
        FROM :"schema".queue_heads(k.kind, k.priority, (SELECT turns FROM turns), now(), $9, $10) AS head OFFSET 0
    ) AS head ON head.turn = seen.number
) AS q
WHERE k.priority IS NOT NULL
