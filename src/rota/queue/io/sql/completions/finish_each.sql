-- Ends jobs, each in its own commit (see schema/completions.sql). It must run outside a transaction.
-- Parameters: as in finish.sql, $ids, $epochs, $outcomes, $errors, $results, $progress, $how, $holder and $now.
-- Rows: one: refused integer[] (the 1-based positions of jobs whose lease was lost) and batches uuid[]; null if empty.
-- Locks: one row at a time, each until its commit.
-- Index: open_jobs_pkey, ended_jobs_pkey.
CALL :"schema".finish_each($ids, $epochs, $outcomes, $errors, $results, $progress, $now, $how, $holder)
