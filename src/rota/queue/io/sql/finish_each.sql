-- Writes the ends of jobs, each in a commit of its own; see 0014_successes_alone.sql. Outside transactions.
-- Parameters: those of finish.sql: $1 ids, $2 epochs, $3 outcomes, $4 errors, $5 results, $6 progress, $7 now,
--   $8 how the tries ended, $9 holder.
-- Rows: one: refused integer[], the places of those whose leases are lost, from 1; batches uuid[]. Null for none.
-- Locks: one row after the other, each until its commit.
-- Index: open_jobs_pkey, ended_jobs_pkey.
CALL :"schema".finish_each($1, $2, $3, $4, $5, $6, $7, $8, $9)
