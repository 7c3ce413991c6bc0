-- Returns the recent runs of a job that ended in another way than by Snooze, Yield or Again. Again leaves no row.
-- Parameters: $1 job ids uuid[].
-- Rows: epoch bigint.
-- Locks: none.
-- Index: tries_pkey.
SELECT t.epoch FROM :"schema".tries AS t WHERE t.job_id = ANY($1::uuid[]) AND t.ended NOT IN ('snoozed', 'yielded')
