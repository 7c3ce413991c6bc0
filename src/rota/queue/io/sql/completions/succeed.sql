-- The fast path of finish.sql, for jobs that succeeded at epoch 1 with no result, error or progress. It takes two
-- thirds of the time (see the function in schema/completions.sql), and is fenced by that epoch.
-- Parameters: $1 ids uuid[], $2 holder text (null: any holder), $3 now timestamptz or null.
-- Rows: one: refused uuid[] (jobs whose lease was lost) and batches uuid[] (of the other jobs); null if empty.
-- Locks: the rows, in id order.
-- Index: open_jobs_pkey, regardless of statistics.
SELECT refused, batches FROM :"schema".succeed($1, $2, $3)
