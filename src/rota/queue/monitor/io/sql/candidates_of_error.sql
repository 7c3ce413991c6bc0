-- Returns the ids of the newest jobs whose last failed try has a fingerprint. matches.sql checks the other conditions.
-- Parameters: $1 below this id uuid, $2 lowest id uuid, $3 limit integer, $4 fingerprint text, $5 tenants text[] (null:
--   any; '' stands for no tenant), $6 only jobs in the state failed boolean, $7 the reader's tenant text (null: none).
-- Rows: one: ids uuid[], newest first.
-- Locks: none.
-- Index: job_errors_group, job_errors_failed, job_errors_tenant; for a tenant's reader, the primary keys of the jobs.
SELECT ARRAY(
    (SELECT e.job_id FROM :"schema".job_errors AS e
     WHERE $5::text[] IS NULL AND NOT $6::boolean AND e.fingerprint = $4::text AND e.latest
       AND e.job_id < $1::uuid AND e.job_id >= $2::uuid
     ORDER BY e.job_id DESC LIMIT $3::integer)
    UNION ALL
    (SELECT e.job_id FROM :"schema".job_errors AS e
     WHERE $5 IS NULL AND $6 AND e.fingerprint = $4 AND e.failed AND e.job_id < $1 AND e.job_id >= $2
     ORDER BY e.job_id DESC LIMIT $3)
    UNION ALL
    SELECT found.job_id FROM unnest($5) AS t (tenant) CROSS JOIN LATERAL (
        SELECT e.job_id FROM :"schema".job_errors AS e
        WHERE e.fingerprint = $4 AND e.tenant = t.tenant AND CASE WHEN $6 THEN e.failed ELSE e.latest END
          AND e.job_id < $1 AND e.job_id >= $2
          AND ($7::text IS NULL OR e.tenant <> ''
               OR (SELECT :shows_errors(j, $7) FROM (:job_by_id(jobs, e.job_id)) AS j))
        ORDER BY e.job_id DESC LIMIT $3) AS found
    ORDER BY job_id DESC LIMIT $3) AS ids
