-- Returns the points of a chart: the rollup, plus the jobs and changes that it does not include yet.
-- Parameters: $1 scopes to add up text[] ('all', 'none', or '=' and a tenant), $2 kind text (null: all), $3 step in
--   seconds integer, $4 number of points integer.
-- Rows, oldest first and without gaps: at timestamptz (the start of the step), done bigint, failed bigint, wait_s float8
--   (the mean; null: none of the jobs started), retried bigint (failed tries that did not fail their job),
--   run_s float8 (the mean of the done jobs; null: none is known).
-- Locks: none.
-- Index: ended_series_pkey, one lookup for each point and scope; ended_jobs_age.
WITH chart AS MATERIALIZED (
    SELECT step, date_bin(step, now(), 'epoch') - ($4::integer - 1) * step AS begins_at,
           date_bin(step, now(), 'epoch') + step AS ends_at,
           coalesce((SELECT r.counted_before FROM :"schema".rollup AS r WHERE r.only_row), '-infinity') AS counted_before
    FROM make_interval(secs => $3::integer) AS step
), point AS MATERIALIZED (
    SELECT chart.begins_at + n * chart.step AS at FROM chart CROSS JOIN generate_series(0, $4 - 1) AS n
), uncounted AS NOT MATERIALIZED (
    SELECT c.finished_at, c.kind, c.state, c.tenant, c.jobs, c.wait_s, c.retried, c.run_s FROM :"schema".ended_changes AS c
    WHERE c.charted AND c.finished_at >= (SELECT chart.begins_at FROM chart)
      AND c.finished_at < (SELECT chart.ends_at FROM chart)
      AND (c.retried > 0 OR c.finished_at < (SELECT chart.counted_before FROM chart))
    UNION ALL
    SELECT e.finished_at, e.kind, e.state, e.tenant, 1, :"schema".wait_s(e.created_at, e.run_after, e.started_at), 0,
           :run_s(e)
    FROM :"schema".ended_jobs AS e
    WHERE e.finished_at >= (SELECT greatest(chart.counted_before, chart.begins_at) FROM chart)
      AND e.finished_at < (SELECT chart.ends_at FROM chart)
), part AS (
    SELECT point.at, 0 AS done, 0 AS failed, 0 AS started, 0 AS wait_s, 0 AS retried, 0 AS timed, 0 AS run_s FROM point
    UNION ALL
    SELECT point.at, s.done, s.failed, s.started, s.wait_s, s.retried, s.timed, s.run_s
    FROM point CROSS JOIN unnest($1::text[]) AS asked (scope) CROSS JOIN LATERAL (
        SELECT * FROM :"schema".ended_series AS s
        WHERE s.step_s = $3 AND s.at = point.at AND s.scope = asked.scope AND ($2::text IS NULL OR s.kind = $2)
        OFFSET 0) AS s
    WHERE (SELECT chart.counted_before > '-infinity' FROM chart)
    UNION ALL
    SELECT date_bin((SELECT chart.step FROM chart), u.finished_at, 'epoch'),
           sum(u.jobs) FILTER (WHERE u.state = 'done'), sum(u.jobs) FILTER (WHERE u.state = 'failed'),
           sum(u.jobs) FILTER (WHERE u.wait_s IS NOT NULL), sum(u.jobs * u.wait_s), sum(u.retried),
           sum(u.jobs) FILTER (WHERE u.run_s IS NOT NULL), sum(u.jobs * u.run_s)
    FROM uncounted AS u
    WHERE ('all' = ANY ($1) OR coalesce('=' || u.tenant, 'none') = ANY ($1)) AND ($2 IS NULL OR u.kind = $2)
    GROUP BY 1
)
SELECT part.at, sum(part.done)::bigint AS done, sum(part.failed)::bigint AS failed,
       sum(part.wait_s) / nullif(sum(part.started), 0)::double precision AS wait_s, sum(part.retried)::bigint AS retried,
       sum(part.run_s) / nullif(sum(part.timed), 0)::double precision AS run_s
FROM part
GROUP BY part.at
ORDER BY part.at
