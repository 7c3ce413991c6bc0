-- Lists the registered workers.
-- Parameters: $1 live_s float8 (a worker is live if seen within this many seconds), $2 now timestamptz or null.
-- Rows: the columns of servers, and live boolean; by host, start and holder.
-- Locks: none.
-- Index: none; the table holds one row for each process.
SELECT s.holder, s.host, s.pid, s.version, s.role, s.kinds, s.running, s.passes, s.draining, s.limits, s.facts,
       s.settings, s.uncompared_settings, s.pass_expiries, s.started_at, s.seen_at,
       s.seen_at >= coalesce($2::timestamptz, now()) - make_interval(secs => $1) AS live
FROM :"schema".servers AS s
ORDER BY s.host, s.started_at, s.holder
