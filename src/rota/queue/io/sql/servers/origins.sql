-- Lists where the app and the tasks of each live worker come from.
-- Parameters: $1 live_s float8 (a worker is live if seen within this many seconds).
-- Rows: holder text, seen_at timestamptz, draining boolean, origins jsonb. The previous release stores none.
-- Locks: none.
-- Index: none; the table holds one row for each process.
SELECT s.holder, s.seen_at, s.draining, s.origins FROM :"schema".servers AS s
WHERE s.origins IS NOT NULL AND s.seen_at >= now() - make_interval(secs => $1)
