-- Frees the order keys that these failed jobs block. The jobs stay as they are.
-- Parameters: $1 ids uuid[], $2 now timestamptz or null.
-- Rows: id of each job that blocked its key.
-- Locks: the jobs, FOR UPDATE in the order of their ids, and then their rows of key_holds.
-- Index: ended_jobs_pkey, key_holds_key.
WITH failed AS MATERIALIZED (
    SELECT e.id, e.order_key FROM :"schema".ended_jobs AS e WHERE e.id = ANY ($1::uuid[]) ORDER BY e.id FOR UPDATE
), freed AS (
    DELETE FROM :"schema".key_holds AS h USING failed
    WHERE h.key = failed.order_key AND h.type = 'order' AND h.reason = 'failed' AND h.job_id = failed.id
    RETURNING h.key, h.job_id
)
INSERT INTO :"schema".key_holds (until, type, key, job_id)
SELECT coalesce($2::timestamptz, now()), 'order', freed.key, freed.job_id FROM freed
RETURNING job_id AS id
