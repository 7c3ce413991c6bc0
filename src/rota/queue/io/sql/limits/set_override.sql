-- Sets the limits of a kind in place of the code's.
-- Parameters: $kind text, $set_by text, $merge boolean (whether null keeps the stored value).
--   Otherwise each null for the code's value: $worker_limit integer, $fleet_limit integer, $rate_count integer (starts
--   per window), $rate_window_s float8.
-- Rows: none.
-- Locks: the kind's row.
-- Index: limit_overrides_pkey.
INSERT INTO :"schema".limit_overrides AS v (kind, fleet_limit, rate_count, rate_s, set_by, worker_limit)
VALUES ($kind, $fleet_limit, $rate_count, $rate_window_s, $set_by, $worker_limit)
ON CONFLICT (kind) DO UPDATE
    SET fleet_limit = coalesce(EXCLUDED.fleet_limit, CASE WHEN $merge::boolean THEN v.fleet_limit END),
        rate_count = coalesce(EXCLUDED.rate_count, CASE WHEN $merge THEN v.rate_count END),
        rate_s = coalesce(EXCLUDED.rate_s, CASE WHEN $merge THEN v.rate_s END),
        worker_limit = coalesce(EXCLUDED.worker_limit, CASE WHEN $merge THEN v.worker_limit END),
        set_by = EXCLUDED.set_by, set_at = EXCLUDED.set_at
