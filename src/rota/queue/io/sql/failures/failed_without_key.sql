-- Finds the failed jobs whose retry cannot have to wait for a duplicate.
-- Parameters: $1 ids uuid[].
-- Rows: id of each given job that has failed and has no open- or queued-scope key.
-- Locks: none.
-- Index: ended_jobs_pkey, one lookup per id regardless of statistics (for BETWEEN, see finish.sql).
SELECT e.id FROM unnest($1::uuid[]) AS given(id) JOIN :"schema".ended_jobs AS e ON e.id BETWEEN given.id AND given.id
WHERE :unindexed(e.state) = 'failed' AND e.dedupe_scope IN ('open', 'queued') IS NOT TRUE
