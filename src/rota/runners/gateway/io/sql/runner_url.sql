-- Returns the URL at which runners reach a live gateway. Any replica will do.
-- Parameters: $1 live_s float8 (a gateway is live if it registered within this time).
-- Rows: at most one: runner_url.
-- Locks: none.
-- Index: none; the table holds one row for each replica.
SELECT g.runner_url FROM :"schema".gateways AS g
WHERE g.seen_at >= now() - make_interval(secs => $1) AND g.runner_url IS NOT NULL
ORDER BY g.seen_at DESC LIMIT 1
