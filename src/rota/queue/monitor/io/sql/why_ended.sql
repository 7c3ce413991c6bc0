-- Reads what decides the advice for a job that has ended without success.
-- Parameters: $1 id uuid.
-- Rows: one if it has ended: blocks_key boolean, duplicate uuid (the open job that has its unique key, or null).
-- Locks: none.
-- Index: ended_jobs_pkey, key_holds_key, open_jobs_open_key, open_jobs_queued_key.
SELECT :blocks_key AS blocks_key, (SELECT holder.id FROM (:unique_key_holder) AS holder) AS duplicate
FROM :"schema".ended_jobs AS e WHERE e.id = $1::uuid
