-- Ends jobs, each in its own commit (see schema/completions.sql). It must run outside a transaction.
-- Parameters, as in finish.sql: $1 ids, $2 epochs, $3 outcomes, $4 errors, $5 results, $6 progress, $7 now, $8 values
--   for tries.ended, $9 holder.
-- Rows: one: refused integer[] (the 1-based positions of jobs whose lease was lost) and batches uuid[]; null if empty.
-- Locks: one row at a time, each until its commit.
-- Index: open_jobs_pkey, ended_jobs_pkey.
CALL :"schema".finish_each($1, $2, $3, $4, $5, $6, $7, $8, $9)
