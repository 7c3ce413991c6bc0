-- Counts the open jobs that kombu has sent, by queue. One that take_message.sql can take over counts as queued.
-- Parameters: $1 queue text (null: all).
-- Rows: queue, queued, leased, and one message as it was sent.
-- Locks: none.
-- Index: none; it reads all open jobs.
SELECT q.queue, q.queued, q.total - q.queued AS leased,
       (SELECT j.payload ->> '__sealed__' FROM :"schema".open_jobs AS j WHERE j.id = q.sample) AS message
FROM (SELECT o.queue, count(*) AS total, min(o.id::text)::uuid AS sample,
             count(*) FILTER (WHERE o.state = 'queued' OR o.lease_until < now() AND o.prefetch_epoch = o.lease_epoch) AS queued
      FROM :"schema".open_jobs AS o
      WHERE o.place = 'worker' AND o.queue = coalesce($1::text, o.queue) AND :is_kombu_message(o)
      GROUP BY o.queue) AS q
ORDER BY q.queue
