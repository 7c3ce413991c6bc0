-- Makes the workers' jobs due that have found no runner, if one is idle for them.
-- Parameters: none.
-- Rows: one, without a value.
-- Locks: those jobs and their steps, SKIP LOCKED.
-- Index: runner_jobs_unserved, open_jobs_pkey, steps_pkey, and those of the view session_callers.
SELECT :"schema".wake_session_callers()
