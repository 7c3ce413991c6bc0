-- Starts, wakes or cancels the jobs that a transaction could not when it committed. See schema/dependencies.sql.
-- It also ends the jobs whose successes are pending (defer_success.sql).
-- Parameters: none.
-- Rows: one, to be ignored.
-- Locks: the changes, FOR UPDATE SKIP LOCKED; their jobs and steps, for which it waits a few milliseconds.
-- Index: dependency_changes_pkey.
SELECT :"schema".apply_left_dependency_changes()
