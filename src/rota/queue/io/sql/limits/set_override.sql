-- Sets the limits of a kind in place of the code's.
-- Parameters: $kind text, $set_by text.
--   Each null for the code's value: $worker_limit integer, $fleet_limit integer, $rate_count integer (starts
--   per window), $rate_window_s float8.
-- Rows: none.
-- Locks: the kind's row.
-- Index: limit_overrides_pkey.
INSERT INTO :"schema".limit_overrides AS v (kind, fleet_limit, rate_count, rate_s, set_by, worker_limit)
VALUES ($kind, $fleet_limit, $rate_count, $rate_window_s, $set_by, $worker_limit)
ON CONFLICT (kind) DO UPDATE
    SET fleet_limit = EXCLUDED.fleet_limit, rate_count = EXCLUDED.rate_count, rate_s = EXCLUDED.rate_s,
        worker_limit = EXCLUDED.worker_limit,
        set_by = EXCLUDED.set_by, set_at = EXCLUDED.set_at
