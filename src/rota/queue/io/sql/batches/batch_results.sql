-- Returns what became of some jobs of a batch.
-- Parameters: $1 ids uuid[].
-- Rows: id, kind, state, result (JSON text), result_notes and last_error of each job that exists, in the order of the ids.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey (for BETWEEN, see finish.sql).
SELECT j.id, j.kind, j.state, j.result::text AS result, j.result_notes, j.last_error
FROM unnest($1::uuid[]) AS given(id) JOIN :"schema".jobs AS j ON j.id BETWEEN given.id AND given.id
ORDER BY given.id
