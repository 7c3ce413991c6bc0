-- Creates a batch. Run it in the transaction that adds the batch's jobs.
-- Parameters: $1 id text (a uuid), $2 number of jobs integer; $3 the follow-up text (a new_job as JSON; null: none),
--   $4 its payload jsonb, $5 now timestamptz or null, $6 the job that adds it text (a uuid) or null.
-- Rows: id.
-- Locks: the new row.
-- Index: batches_pkey.
INSERT INTO :"schema".batches AS b
    (id, jobs, then_kind, then_payload, then_priority, then_tenant, then_max_tries, then_trace, then_parent_id,
     then_timeout_s, then_conditions, created_at, created_by)
SELECT CAST(CAST($1 AS text) AS uuid), CAST($2 AS integer), kind, CAST(CAST($4 AS text) AS jsonb), priority, tenant,
       max_tries, trace, parent_id, timeout_s,
       nullif(job - CAST('{kind,priority,tenant,max_tries,trace,parent_id,timeout_s,batch_id}' AS text[]), '{}'),
       coalesce(CAST($5 AS timestamptz), now()), CAST(CAST($6 AS text) AS uuid)
FROM CAST(CAST($3 AS text) AS jsonb) AS job CROSS JOIN jsonb_populate_record(CAST(NULL AS :"schema".new_job), job)
RETURNING b.id
