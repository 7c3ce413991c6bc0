-- Counts, in one snapshot, the open jobs that a burst worker serves. See worker/claiming/burst.py.
-- Parameters: $1 kinds text[], as in is_claimable: $2 the worker's queues text[] and $3 its guest kinds text[] (both
--   null: any job), $4 the longest window of a key's rate limit that the worker waits for float8, $5 the webhook
--   targets that it does not wait for text[].
-- Rows: one: kinds jsonb (the fields of `Backlog` by kind), has_housekeeping boolean (a sweep, an admission or a stored
--   schedule may make jobs due).
-- Locks: none.
-- Index: none; this scans open_jobs.
WITH conditions AS MATERIALIZED (
    SELECT :conditions_due_s(now()) AS due_s
), backlog AS (
    SELECT o.kind,
           count(*) FILTER (WHERE o.state = 'leased') AS running,
           count(*) FILTER (WHERE o.state = 'queued' AND (
               o.run_after <= now() OR o.key_stage <> 'admitted' OR o.set_aside_due <= now())) AS due,
           count(*) FILTER (WHERE CASE
               WHEN o.state <> 'queued' THEN false
               WHEN o.kind = 'rota.webhook' AND o.payload ->> 'target' = ANY ($5::text[]) THEN false
               WHEN o.run_after <= now() THEN :may_claim($2, $3, now())
               -- A start counts against a rate limit for a little longer than its window.
               ELSE o.key_stage = 'limit' AND o.key_rate_s <= $4::double precision
                    AND (SELECT conditions.due_s FROM conditions) <= o.key_rate_s + 2 END) AS ready
    FROM :"schema".open_jobs AS o
    WHERE (o.state = 'leased' OR o.run_after <= now() OR o.key_stage IS NOT NULL OR o.set_aside_due IS NOT NULL)
      AND o.place = 'worker' AND o.kind = ANY ($1::text[])
      AND ($2::text[] IS NULL OR coalesce(o.queue = ANY ($2::text[]), o.kind <> ALL ($3::text[])))
    GROUP BY o.kind
)
SELECT (SELECT coalesce(jsonb_object_agg(backlog.kind, backlog), '{}') FROM backlog) AS kinds,
       :"schema".has_dependency_changes() OR (conditions.due_s <= 0) IS TRUE OR EXISTS (
           SELECT FROM :"schema".schedules AS s
           WHERE NOT s.paused AND coalesce(s.retry_at, s.due_at, s.timing_set_at) <= now()) AS has_housekeeping
FROM conditions
