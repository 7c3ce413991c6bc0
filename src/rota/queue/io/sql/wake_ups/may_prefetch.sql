-- Checks that no other worker has a free slot for the next job of any of these queues. If none of them has a due job,
-- that may be any job.
-- Parameters: $1 holder text, $2 its queues text[].
-- Rows: one: a boolean.
-- Locks: none.
-- Index: open_jobs_queue_next, only if an idle worker serves one of the queues.
WITH head AS MATERIALIZED (
    SELECT q.name, job.kind FROM unnest($2::text[]) AS q(name) CROSS JOIN LATERAL (
        SELECT o.kind FROM :"schema".open_jobs AS o
        WHERE :queued_in(q.name) AND o.run_after <= now() AND :may_claim(NULL, NULL, now())
        ORDER BY o.priority DESC, o.run_after, o.id LIMIT 1) AS job
)
SELECT NOT EXISTS (
    SELECT FROM :"schema".waiting AS w
    WHERE w.holder <> $1 AND w.until > now() AND coalesce(w.queues && $2, true) AND NOT w.kinds <@ w.no_slot
      AND (SELECT bool_or(coalesce(head.name = ANY (w.queues), true)
                          AND head.kind = ANY (w.kinds) AND head.kind <> ALL (w.no_slot)) FROM head) IS NOT FALSE)
