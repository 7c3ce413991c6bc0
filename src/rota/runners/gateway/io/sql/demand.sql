-- Counts the queued runner jobs, grouped by their requirements. Polled in case a notification was lost. Jobs of
-- disabled organisations are excluded.
-- Parameters: $1 limit of groups integer.
-- Rows: target, org_id, job_type, runtime_digest, fontset_version, output_bytes_max, template, required_labels,
--   preferred_labels, jobs.
-- Locks: none.
-- Index: open_jobs_runner_next, runner_jobs_pkey, disabled_organisations_pkey.
SELECT o.place AS target, o.tenant AS org_id, o.kind AS job_type, r.runtime_digest, r.fontset_version,
       r.output_bytes_max, r.template, r.required_labels, r.preferred_labels, count(*) AS jobs
FROM :"schema".open_jobs AS o JOIN :"schema".runner_jobs AS r ON r.job_id = o.id
WHERE o.state = 'queued' AND o.place <> 'worker'
  AND NOT EXISTS (SELECT FROM :"schema".disabled_organisations AS d WHERE d.org_id = o.tenant)
GROUP BY 1, 2, 3, 4, 5, 6, 7, 8, 9
ORDER BY 1, 2, 3, 4, 5, 6, 7, 8, 9 LIMIT $1
