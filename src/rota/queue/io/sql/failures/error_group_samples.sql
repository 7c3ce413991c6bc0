-- Returns the error of the newest job of each error group. Unlike the stored sample, it can be masked with its job.
-- Parameters: $1 fingerprints text[], $2 tenants text[] ('' stands for no tenant; null: all), $3 how many jobs of a group
--   to examine integer, $4 the reader's tenant text (null: none).
-- Rows: fingerprint, id, error; none for a group without a job whose error the reader may see.
-- Locks: none.
-- Index: job_errors_group, or job_errors_tenant for each tenant; then the primary keys of the jobs and of tries.
SELECT wanted.fingerprint, sample.id, sample.error
FROM unnest($1::text[]) AS wanted(fingerprint) CROSS JOIN LATERAL (
    SELECT j.id, coalesce((SELECT t.error FROM :"schema".tries AS t WHERE t.job_id = j.id AND t.epoch = newest.epoch LIMIT 1),
                          j.last_error, '') AS error
    FROM (:newest_of_group(wanted.fingerprint, $2::text[], $3::integer)) AS newest
    CROSS JOIN LATERAL (:job_by_id(jobs, newest.job_id)) AS j
    WHERE :shows_errors(j, $4::text) ORDER BY newest.job_id DESC LIMIT 1
) AS sample
