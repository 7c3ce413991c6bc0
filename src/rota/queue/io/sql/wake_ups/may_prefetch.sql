-- Checks that no other worker has a free slot for the next job of any of these queues.
-- Parameters: $1 holder text, $2 its queues text[].
-- Rows: one: a boolean.
-- Locks: none.
-- Index: open_jobs_queue_next, only for the queues that an idle worker serves.
SELECT NOT EXISTS (
    SELECT FROM unnest($2::text[]) AS q(name)
    JOIN :"schema".waiting AS w ON coalesce(q.name = ANY (w.queues), true)
    WHERE w.holder <> $1 AND w.until > now() AND NOT w.kinds <@ w.no_slot AND (
        SELECT o.kind = ANY (w.kinds) AND o.kind <> ALL (w.no_slot) FROM :"schema".open_jobs AS o
        WHERE :queued_in(q.name) AND o.run_after <= now() AND :may_claim(NULL, NULL, now())
        ORDER BY o.priority DESC, o.run_after, o.id LIMIT 1))
