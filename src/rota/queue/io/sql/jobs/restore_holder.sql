-- Sets the worker of an ended job that Django's loaddata has inserted without it.
-- Parameters: $1 id text (a uuid), $2 holder text.
-- Rows: id.
-- Locks: the job.
-- Index: ended_jobs_pkey.
UPDATE :"schema".ended_jobs SET leased_by = CAST($2 AS text) WHERE id = CAST(CAST($1 AS text) AS uuid) RETURNING id
