-- Records that a replica is alive, and where other replicas and runners reach it.
-- Parameters: $1 instance text, $2 address text, $3 now timestamptz or null, $4 runner_url text or null.
-- Rows: none.
-- Locks: the row.
-- Index: gateways_pkey.
INSERT INTO :"schema".gateways AS g (instance, address, seen_at, runner_url)
VALUES ($1, $2, coalesce($3::timestamptz, now()), $4)
ON CONFLICT (instance) DO UPDATE
SET address = EXCLUDED.address, seen_at = EXCLUDED.seen_at, runner_url = EXCLUDED.runner_url
