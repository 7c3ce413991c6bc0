-- Moves part of a long paused backlog out of the way of claims. See schema/queues.sql.
-- Parameters: $1 kinds text[].
-- Rows: one: jobs integer.
-- Locks: an advisory lock, the pauses and the jobs, all without waiting.
-- Index: open_jobs_next, open_jobs_pkey.
SELECT :"schema".set_aside_paused($1::text[]) AS jobs
