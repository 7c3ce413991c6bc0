-- Lets the recorded starts of a limit key count only for the window of its new rate.
-- Parameters: $1 key text, $2 window_s float8, $3 now timestamptz or null.
-- Rows: one, without values.
-- Locks: the advisory lock of admissions.
-- Index: open_jobs_limit_key, key_holds_key.
SELECT :"schema".shorten_key_window($1::text, $2::double precision, coalesce($3::timestamptz, now()))
