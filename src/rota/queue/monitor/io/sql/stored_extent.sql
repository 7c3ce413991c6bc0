-- Finds where `rota doctor APP` stops, so that it ends although jobs keep arriving.
-- Parameters: none.
-- Rows: one: last_id (null without open jobs), jobs.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT (SELECT o.id FROM :"schema".open_jobs AS o ORDER BY o.id DESC LIMIT 1) AS last_id,
       (SELECT count(*) FROM :"schema".open_jobs AS o WHERE o.place = 'worker') AS jobs
