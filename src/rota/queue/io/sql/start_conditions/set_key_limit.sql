-- Gives open jobs of a limit key new limits. One that is admitted and has not started must be admitted again.
-- Parameters: $1 key text, $2 concurrency integer, $3 rate_count integer, $4 rate_s float8 (each null: unchanged),
--   $5 ids uuid[], $6 now timestamptz or null.
-- Rows: id of each changed job.
-- Locks: the jobs, FOR NO KEY UPDATE SKIP LOCKED.
-- Index: open_jobs_pkey.
WITH examined AS (
    INSERT INTO :"schema".key_holds (until, type, key) VALUES (coalesce($6::timestamptz, now()), 'limit', $1::text)
)
UPDATE :"schema".open_jobs AS j
SET key_concurrency = coalesce($2::integer, j.key_concurrency), key_rate_count = coalesce($3::integer, j.key_rate_count),
    key_rate_s = coalesce($4::double precision, j.key_rate_s),
    key_stage = CASE WHEN j.state = 'queued' THEN nullif(j.key_stage, 'admitted') ELSE j.key_stage END
WHERE j.id = ANY (ARRAY(SELECT o.id FROM :"schema".open_jobs AS o
                        WHERE o.id = ANY ($5::uuid[]) AND :unindexed(o.limit_key) = $1 FOR NO KEY UPDATE SKIP LOCKED))
RETURNING j.id
