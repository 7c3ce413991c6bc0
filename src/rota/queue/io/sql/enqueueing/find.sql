-- Finds the job that holds a key in one scope. It runs on any driver's connection.
-- Parameters: $1 key text, $2 scope text, $3 now timestamptz or null.
-- Rows: id and tenant, if a job holds the key.
-- Locks: none.
-- Index: open_jobs_open_key, open_jobs_queued_key, forever_keys_pkey or throttle_keys_pkey.
SELECT holder.id, holder.tenant
FROM :"schema".find_with_tenant(CAST($1 AS text), CAST($2 AS text), CAST($3 AS timestamptz)) AS holder
