-- Checks whether the caller's transaction has added or changed an open job, for `rota.testing.drain`.
-- Parameters: none.
-- Rows: one, if it has.
-- Locks: none.
-- Index: none; a test's table is small.
SELECT true AS found FROM :"schema".open_jobs AS o WHERE :"schema".is_own_write(o.xmin) LIMIT 1
