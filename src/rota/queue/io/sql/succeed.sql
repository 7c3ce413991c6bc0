-- Writes what finish.sql would of jobs that went well under their first lease and have nothing to say, in two thirds
-- of its time; see the function in 0012_successes.sql. Fenced by that epoch (I3).
-- Parameters: $1 ids uuid[], $2 holder text (null: whoever holds them), $3 now timestamptz or null.
-- Rows: one: refused uuid[], those whose leases are lost; batches uuid[], those of the others. Null stands for none.
-- Locks: the rows, in the order of the ids.
-- Index: open_jobs_pkey, whatever the statistics say.
SELECT refused, batches FROM :"schema".succeed($1, $2, $3)
