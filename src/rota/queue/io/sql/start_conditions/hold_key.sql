-- Lets no job of a limit key start for a time.
-- Parameters: $1 key text, $2 seconds float8 (0 ends the hold), $3 the job that asks uuid or null, $4 now timestamptz
--   or null.
-- Rows: one, without a value.
-- Locks: the advisory lock of admission; the key's admitted jobs, SKIP LOCKED.
-- Index: key_holds_key, open_jobs_limit_key.
SELECT :"schema".hold_key($1::text, $2::double precision, $3::uuid, $4::timestamptz)
