-- Moves Celery's delayed tasks, once they are due, ahead of the jobs that were sent after them. On other brokers, such a
-- task keeps the place of its send. Claims order by run_after alone, so this statement sets it back, as little as it can.
-- The head is the oldest job of the same queue and priority that had no delay. A task that was sent after it gets the
-- time of its send. The others line up directly before the head, in the order in which they became due.
-- Parameters: $limit integer.
-- Rows: the kind of each examined job.
-- Locks: the rows, FOR NO KEY UPDATE SKIP LOCKED.
-- Index: open_jobs_delayed, open_jobs_queue_next, tries_pkey, open_jobs_pkey (for BETWEEN, see finish.sql).
WITH due AS MATERIALIZED (
    -- A retry is sent at the end of the previous run.
    SELECT o.id, o.queue, o.priority, o.run_after,
           coalesce((SELECT max(t.ended_at) FROM :"schema".tries AS t WHERE t.job_id = o.id), o.created_at) AS sent_at
    FROM :"schema".open_jobs AS o WHERE :needs_placing(now())
    ORDER BY o.run_after LIMIT $limit FOR NO KEY UPDATE SKIP LOCKED
), line AS MATERIALIZED (
    SELECT q.queue, q.priority, head.run_after AS head_at, greatest(head.run_after - interval '1 second', (
        SELECT o.run_after FROM :"schema".open_jobs AS o
        WHERE :queued_in(q.queue) AND o.priority = q.priority AND o.run_after < head.run_after
        ORDER BY o.run_after DESC LIMIT 1)) AS ends_at
    FROM (SELECT queue, priority, max(run_after) AS last_at FROM due GROUP BY queue, priority) AS q CROSS JOIN LATERAL (
        SELECT o.run_after FROM :"schema".open_jobs AS o
        WHERE :queued_in(q.queue) AND o.priority = q.priority AND o.run_after < q.last_at
          AND o.run_after = o.created_at AND o.placed_epoch IS NULL
        ORDER BY o.run_after LIMIT 1
    ) AS head
), placed AS MATERIALIZED (
    SELECT due.id, CASE WHEN due.sent_at > line.head_at THEN due.sent_at
                        ELSE least(line.ends_at + interval '1 microsecond' * row_number() OVER (ORDER BY due.run_after, due.id),
                                   line.head_at - interval '1 microsecond') END AS run_after
    FROM due LEFT JOIN line USING (queue, priority)
)
UPDATE :"schema".open_jobs AS j SET run_after = least(j.run_after, placed.run_after), placed_epoch = j.lease_epoch
FROM placed WHERE j.id BETWEEN placed.id AND placed.id
RETURNING j.kind
