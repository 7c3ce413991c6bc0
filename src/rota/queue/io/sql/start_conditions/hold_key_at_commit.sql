-- Like hold_key.sql, for an application's transaction. The hold begins at the commit.
-- Parameters: $1 key text, $2 seconds float8, $3 the job that asks uuid or null.
-- Rows: one, to be ignored.
-- Locks: the new row.
-- Index: none.
INSERT INTO :"schema".pending_holds (key, for_s, job_id) VALUES ($1::text, $2::double precision, $3::uuid)
RETURNING true AS stored
