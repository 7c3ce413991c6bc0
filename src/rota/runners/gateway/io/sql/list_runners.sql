-- Adds or replaces rows of runner_connections.
-- Parameters: $1 the rows jsonb (an array of objects, with distinct runner ids).
-- Rows: none.
-- Locks: the rows, in id order.
-- Index: runner_connections_pkey.
INSERT INTO :"schema".runner_connections AS c
SELECT * FROM jsonb_populate_recordset(CAST(NULL AS :"schema".runner_connections), $1::jsonb) ORDER BY runner_id
ON CONFLICT (runner_id) DO UPDATE
SET gateway_instance = EXCLUDED.gateway_instance, job_types = EXCLUDED.job_types, labels = EXCLUDED.labels,
    runtime_digest = EXCLUDED.runtime_digest, fontset_key = EXCLUDED.fontset_key, templates = EXCLUDED.templates,
    output_bytes_max = EXCLUDED.output_bytes_max, takes_work = EXCLUDED.takes_work, slots = EXCLUDED.slots,
    org_cap = EXCLUDED.org_cap, declined = EXCLUDED.declined, build = EXCLUDED.build,
    stopped_at = CASE WHEN NOT EXCLUDED.takes_work THEN CASE WHEN c.takes_work THEN now() ELSE c.stopped_at END END
