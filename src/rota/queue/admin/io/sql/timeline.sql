-- Returns some steps of a job, and its signals that no wait has received. Of too many steps, it returns those that are
-- not done and then the latest, or else a page.
-- Parameters: $1 id uuid, $2 most steps, and most signals integer, $3 start the page after this number integer (null: no
--   page), $4 whether to read results boolean, $5 most characters of a result integer, $6 tenant text (hides the id of
--   another tenant's child; null: none).
-- Rows, steps in order and then signals: the fields of TimelineStep, and total bigint (all steps of the job).
-- Locks: none.
-- Index: steps_pkey, dependencies_pkey, the primary keys of the jobs.
WITH chosen AS MATERIALIZED (
    (SELECT s.name FROM :"schema".steps AS s WHERE s.job_id = $1::uuid AND s.number > coalesce($3::integer, 0)
     ORDER BY CASE WHEN $3 IS NOT NULL THEN s.number END, s.state IN ('done', 'timed_out'), s.number DESC
     LIMIT $2::integer)
    UNION ALL
    (SELECT s.name FROM :"schema".steps AS s WHERE s.job_id = $1 AND s.number IS NULL ORDER BY s.ended_at DESC LIMIT $2)
)
SELECT s.name, s.type, s.state, s.number, CASE WHEN $4::boolean THEN left(s.result, $5::integer) END AS result, s.tries,
       s.error_class, s.error, s.epoch, s.started_at, s.ended_at,
       CASE WHEN s.state = 'waiting' AND s.type <> 'join' AND NOT s.abandoned
            THEN nullif(CASE s.type WHEN 'receive' THEN s.timeout_at ELSE s.due_at END, :never)
            END AS due_at,
       CASE WHEN $6::text IS NULL OR s.child_id IS NULL
                 OR (SELECT coalesce(j.tenant, $6) = $6 FROM (:job_by_id(jobs, s.child_id)) AS j)
            THEN s.child_id END AS child_id,
       joined.jobs, joined.jobs_open, s.abandoned, s.topic,
       (SELECT count(every.number) FROM :"schema".steps AS every WHERE every.job_id = $1) AS total
FROM chosen CROSS JOIN LATERAL (
    SELECT s.* FROM :"schema".steps AS s WHERE s.job_id = $1 AND s.name = chosen.name LIMIT 1
) AS s CROSS JOIN LATERAL (
    SELECT count(*) AS jobs, count(*) FILTER (WHERE d.state IS NULL) AS jobs_open FROM :"schema".dependencies AS d
    WHERE s.type = 'join' AND d.job_id = $1 AND d.step = s.name
) AS joined
ORDER BY s.number, s.ended_at, s.name
