-- Finds the open jobs that hold the keys of ended jobs, and so prevent their retry.
-- Parameters: $1 ids of ended jobs uuid[], $2 tenant text (leaves out the jobs of other tenants; null: none).
-- Rows: id and holder uuid.
-- Locks: none.
-- Index: ended_jobs_pkey, open_jobs_open_key, open_jobs_queued_key.
SELECT e.id, holder.id AS holder
FROM unnest($1::uuid[]) AS given(id)
     JOIN :"schema".ended_jobs AS e ON e.id BETWEEN given.id AND given.id
     CROSS JOIN LATERAL (:unique_key_holder) AS holder
WHERE $2::text IS NULL OR holder.tenant IS NULL OR holder.tenant = $2
