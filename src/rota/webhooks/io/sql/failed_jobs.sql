-- Returns the jobs of deliveries that have failed.
-- Parameters: $1 delivery ids uuid[].
-- Rows: job_id.
-- Locks: none.
-- Index: the primary keys. OFFSET 0 makes each join a lookup, regardless of statistics.
SELECT d.job_id FROM unnest($1::uuid[]) AS given(id)
CROSS JOIN LATERAL (SELECT job_id FROM :"schema".webhook_event_deliveries WHERE id = given.id OFFSET 0) AS d
CROSS JOIN LATERAL (SELECT state FROM :"schema".ended_jobs WHERE id = d.job_id OFFSET 0) AS job
WHERE job.state = 'failed'
