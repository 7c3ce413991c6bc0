-- Keeps a job from the workers that cannot read the manifests in its workspace's journal. See program_for.
-- Parameters: $1 job ids uuid[].
-- Rows: none.
-- Locks: the job's row, the first time.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs AS j SET needs = 'its workspace'
WHERE j.id = ANY($1::uuid[]) AND j.needs IS DISTINCT FROM 'its workspace'
