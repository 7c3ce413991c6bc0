-- Like cancel.sql, for an application's transaction. A leased job is not locked, and is cancelled at the commit.
-- Parameters: $1 ids uuid[], $2 reason text, $3 skip compensation boolean, $4 whether the commit also cancels the
--   descendants that a leased job has by then boolean.
-- Rows: those of cancel.sql.
-- Locks: the queued jobs, in id order.
-- Index: open_jobs_pkey.
SELECT c.id, c.batch_id, c.state FROM :"schema".cancel_at_commit($1::uuid[], $2::text, $3::boolean, $4::boolean) AS c
