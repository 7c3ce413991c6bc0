-- Returns whether a tenant's user may read the errors of a job that they see.
-- Parameters: $1 id uuid, $2 tenant text.
-- Rows: one if they may.
-- Locks: none.
-- Index: the primary keys.
SELECT j.id FROM (:job_by_id(jobs, $1::uuid)) AS j WHERE :shows_errors(j, $2::text)
