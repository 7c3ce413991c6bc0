-- Counts the jobs of a rate-limited kind that started within the current window.
-- Parameters: $kind text, $window_s float8, $now timestamptz or null.
-- Rows: one: started bigint, opens_in_s float8 (until the oldest start leaves the window; null: none started).
-- Locks: none.
-- Index: starts_pkey.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, now()) AS now
)
SELECT coalesce(sum(s.jobs), 0)::bigint AS started,
       extract(epoch FROM min(s.slice_at) + make_interval(secs => $window_s * 61 / 60) - clock.now)::double precision
           AS opens_in_s
FROM clock LEFT JOIN :"schema".starts_in_window($kind, $window_s, clock.now) AS s ON true
GROUP BY clock.now
