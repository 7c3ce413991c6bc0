-- Describes the queues. A job whose kind has several roles counts in each, and one whose role is unknown in default.
-- Parameters: $1 scopes to add up text[], $2 take the queued jobs from the shared count boolean, $3 live_s float8,
--   $4 most ended jobs to read for the rates integer, $5 most queues integer, $6 only this queue text (null: all).
-- Rows: the fields of QueueSummary, and total bigint. Queues that are paused or that a worker names come first, then
--   the longest waits. Without the scope 'all', only queues with jobs are listed, and workers is null.
-- Locks: none.
-- Index: queued_counts_key, open_jobs_lease, ended_jobs_age. Without $2, it reads every queued job.
WITH recent AS MATERIALIZED (
    SELECT e.tenant, e.kind, e.queue, e.place, e.state, e.finished_at FROM :"schema".ended_jobs AS e
    WHERE e.finished_at > now() - interval '1 minute' ORDER BY e.finished_at DESC LIMIT $4::integer
), sample AS MATERIALIZED (
    SELECT CASE WHEN count(*) < $4 THEN 1
                ELSE 60 / greatest(date_part('epoch', now() - min(recent.finished_at)), 0.5) END AS factor
    FROM recent
), current AS (
    SELECT g.tenant, g.kind, g.queue, g.jobs, g.due, g.keyed, :age_s(now(), g.oldest_due_at) AS due_s,
           :age_s(now(), g.oldest_keyed_at) AS keyed_s, 0 AS running, 0 AS done, 0 AS failed, 0 AS prefetched
    FROM :"schema".queued_groups(now()) AS g WHERE NOT $2::boolean AND g.for_worker
    UNION ALL
    SELECT o.tenant, o.kind, o.queue, 0, 0, 0, NULL, NULL, 1, 0, 0,
           (o.id IN (SELECT p.id FROM (:prefetched_jobs) AS p))::integer
    FROM :"schema".open_jobs AS o WHERE o.state = 'leased' AND o.place = 'worker'
    UNION ALL
    SELECT r.tenant, r.kind, r.queue, 0, 0, 0, NULL, NULL, 0, (r.state = 'done')::integer, (r.state = 'failed')::integer, 0
    FROM recent AS r WHERE r.place = 'worker'
), part AS MATERIALIZED (
    SELECT kind, queue, sum(jobs) AS jobs, sum(due) AS due, sum(keyed) AS keyed, max(due_s) AS due_s,
           max(keyed_s) AS keyed_s, sum(running) AS running, sum(done) AS done, sum(failed) AS failed,
           sum(prefetched) AS prefetched
    FROM current WHERE 'all' = ANY ($1::text[]) OR coalesce('=' || tenant, 'none') = ANY ($1)
    GROUP BY kind, queue
    UNION ALL
    SELECT q.kind, g.queue, g.jobs, g.due, g.keyed, :age_s(q.counted_at, g.oldest_due_at),
           :age_s(q.counted_at, g.oldest_keyed_at), 0, 0, 0, 0
    FROM :"schema".queued_counts AS q CROSS JOIN jsonb_to_recordset(q.queues)
        AS g(queue text, jobs bigint, due bigint, keyed bigint, oldest_due_at timestamptz, oldest_keyed_at timestamptz)
    WHERE $2 AND q.scope = ANY ($1)
), counted AS (
    SELECT coalesce(p.queue, d.queue, 'default') AS queue, sum(p.running) AS running, sum(p.due) AS due,
           sum(p.keyed) AS keyed, sum(p.jobs - p.due - p.keyed) AS later, max(p.due_s) AS due_s, max(p.keyed_s) AS keyed_s,
           sum(p.done) AS done, sum(p.failed) AS failed, sum(p.prefetched) AS prefetched
    FROM part AS p LEFT JOIN :"schema".default_queues() AS d ON p.queue IS NULL AND d.kind = p.kind
    GROUP BY 1
), worker AS MATERIALIZED (
    SELECT sum(s.workers) AS workers, string_to_array(s.role, ', ') || ARRAY(
        SELECT DISTINCT d.queue FROM :"schema".default_queues() AS d WHERE :claims_from(s, d.kind, NULL)) AS queues
    FROM (SELECT count(*) AS workers, s.role, s.kinds, jsonb_build_object('guest_kinds', s.facts -> 'guest_kinds') AS facts
          FROM :"schema".servers AS s WHERE s.seen_at >= now() - make_interval(secs => $3) AND NOT s.draining
          GROUP BY 2, 3, 4) AS s
    GROUP BY 2
), paused AS MATERIALIZED (
    SELECT p.name AS queue FROM :"schema".active_pauses(now()) AS p WHERE p.scope = 'queue'
), named AS (
    SELECT queue FROM (SELECT unnest(worker.queues) AS queue FROM worker UNION SELECT queue FROM paused) AS n
    WHERE queue <> 'all' AND 'all' = ANY ($1)
)
SELECT queue, coalesce(c.running, 0)::bigint AS running, coalesce(c.due, 0)::bigint AS due, c.due_s AS oldest_due_s,
       coalesce(c.keyed, 0)::bigint AS waiting_for_key, c.keyed_s AS oldest_key_wait_s,
       coalesce(c.later, 0)::bigint AS later, coalesce(c.done * (SELECT factor FROM sample), 0)::bigint AS done,
       coalesce(c.failed * (SELECT factor FROM sample), 0)::bigint AS failed,
       CASE WHEN 'all' = ANY ($1) THEN (
           SELECT coalesce(sum(w.workers), 0)::bigint FROM worker AS w WHERE w.queues && ARRAY[queue, 'all']) END AS workers,
       queue IN (SELECT paused.queue FROM paused) AS paused, coalesce(c.prefetched, 0)::bigint AS prefetched,
       count(*) OVER () AS total
FROM counted AS c FULL JOIN named USING (queue)
WHERE $6::text IS NULL OR queue = $6
ORDER BY named.queue IS NULL, c.due_s DESC NULLS LAST, c.keyed_s DESC NULLS LAST, queue
LIMIT $5::integer
