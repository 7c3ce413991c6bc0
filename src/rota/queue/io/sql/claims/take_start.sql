-- Counts one more call of a chunk task against its rate limit, if that has room.
-- Parameters: $kind text, $rate_count integer, $rate_window_s float8, $now timestamptz or null.
-- Rows: one: is_taken boolean.
-- Locks: the advisory lock of the kind's claims.
-- Index: starts_pkey.
SELECT :"schema".take_start($kind, $rate_count, $rate_window_s, $now) AS is_taken
