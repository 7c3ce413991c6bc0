-- Replaces the metadata of an open job, for its next run.
-- Parameters: $1 id uuid, $2 trace text.
-- Rows: none.
-- Locks: the row, which the transaction holds already.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs SET trace = $2::text WHERE id = $1::uuid
