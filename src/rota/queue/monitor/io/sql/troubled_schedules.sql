-- Counts the active schedules that cannot run, by cause and kind.
-- Parameters: $1 seconds for which a worker counts as live float8, $2 seconds after which a schedule is late float8.
-- Rows: at most 20: cause text (broken, gone or late), kind, count, and the tenant, name and error of one of them.
-- Locks: none.
-- Index: none; it reads all schedules.
WITH known AS MATERIALIZED (
    -- A worker also declares the kinds of other roles, whose workers may be scaled to zero.
    SELECT DISTINCT jsonb_object_keys(w.kinds || coalesce(w.declared, '{}')) AS kind FROM :"schema".servers AS w
    WHERE w.seen_at >= now() - make_interval(secs => $1)
)
SELECT cause, kind, count, one[1] AS tenant, one[2] AS name, one[3] AS error
FROM (SELECT found.cause, s.kind, count(*), min(ARRAY[s.tenant, s.name, s.error]) AS one
      FROM :"schema".schedules AS s CROSS JOIN LATERAL (
          SELECT CASE WHEN s.error IS NOT NULL THEN 'broken'
                      WHEN EXISTS (SELECT FROM known) AND s.kind NOT IN (SELECT kind FROM known) THEN 'gone'
                      WHEN coalesce(s.due_at, s.timing_set_at) < now() - make_interval(secs => $2)
                           AND s.kind IN (SELECT kind FROM :"schema".due_schedules()) THEN 'late' END
      ) AS found(cause)
      WHERE NOT s.paused AND found.cause IS NOT NULL GROUP BY found.cause, s.kind) AS counted
ORDER BY cause, kind LIMIT 20
