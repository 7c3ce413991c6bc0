-- Finds where the due jobs of a kind begin in each of its next queues, at the kind's highest priority. It goes through
-- the queues by name. Only a lookup from the first name has the kind's default queue, and has it whatever its name is.
-- Parameters: $kinds text[], their $default_queues text[], $of_all boolean (whether to include the kinds whose jobs
--   name no queue), $after text (the name after which to begin), $most integer (the most queues of a kind).
--   As in claim.sql: $queues, which must be sorted, and $guests.
--   The claim cursors, as in claim.sql: $cursors, $cursor_priorities, $cursor_run_afters, $cursor_ids and $cursor_ages.
-- Rows: kind, priority, queue, the run_after of its first job (null: none is due), and whether $most ended the lookup.
-- Locks: none.
-- Index: open_jobs_queue for the names, and those of the function. The search in a default queue steps over the kind's
--   older jobs in other queues.
WITH k AS MATERIALIZED (
    SELECT k.*, :first_priority($cursors::jsonb -> k.kind, now()) AS priority,
           (k.kind = ANY ($guests)) IS TRUE AS is_guest
    FROM unnest($kinds::text[], $default_queues::text[], :served_spans($kinds, $queues, $guests, now(), now()))
        AS k(kind, default_queue, span)
    WHERE $of_all::boolean OR EXISTS (SELECT FROM :"schema".named_queues(k.kind) OFFSET 0)
)
SELECT k.kind, k.priority, q.queue, q.run_after, q.number = $most AS ends_lookup
FROM k CROSS JOIN LATERAL (
    WITH RECURSIVE named(number, queue, run_after) AS (
        SELECT 0, $after::text COLLATE "C", NULL::timestamptz
        UNION ALL
        SELECT named.number + 1, next.* FROM named CROSS JOIN LATERAL (
            SELECT o.queue COLLATE "C", o.run_after FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = k.kind AND o.queue COLLATE "C" > named.queue
              -- A worker that names its queues skips to the next of them.
              AND o.queue COLLATE "C" >= CASE WHEN $queues IS NULL THEN ''
                                              ELSE $queues[width_bucket(named.queue, $queues) + 1] END
            ORDER BY 1, 2 LIMIT 1
        ) AS next
        WHERE named.number < $most::integer
    ), seen AS (
        SELECT number, queue, run_after, false AS is_default, queue <> k.default_queue OR k.is_guest AS is_wanted
        FROM named WHERE number > 0
        UNION ALL
        SELECT 0, k.default_queue, '-infinity', true, true WHERE $after = '' AND NOT k.is_guest
    ), turns AS (
        SELECT jsonb_agg(seen) AS turns FROM seen
        WHERE is_wanted AND run_after <= now() AND (is_default OR $queues IS NULL OR queue IN (SELECT unnest($queues)))
    )
    SELECT seen.number, seen.queue, head.run_after
    FROM seen LEFT JOIN (
        SELECT head.turn, :clamped(head.run_after) AS run_after
        FROM :"schema".queue_heads(k.kind, k.priority, (SELECT turns FROM turns), now(), $queues, $guests) AS head
        OFFSET 0
    ) AS head ON head.turn = seen.number
) AS q
WHERE k.priority IS NOT NULL
