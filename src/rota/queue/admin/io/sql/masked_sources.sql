-- Returns the jobs whose errors a job may quote: those that it has waited for, and its children, if they have failed a try.
-- Parameters: $1 ids uuid[], $2 most dependencies and children of one job to examine integer (null: all).
-- Rows, one for each job that exists: id, sources uuid[] or null, complete boolean (false if the job exceeds the limit).
-- Locks: none.
-- Index: dependencies_pkey, open_jobs_parent, ended_jobs_parent and the primary keys of the jobs.
SELECT j.id, found.sources, found.complete
FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (:job_by_id(jobs, given.id)) AS j
CROSS JOIN LATERAL (
    -- A tenant's job gets no error of another tenant, and its mask must not confirm a guess of that tenant's values.
    SELECT array_agg(DISTINCT related.id) FILTER (WHERE related.has_error AND (j.tenant IS NULL OR related.is_own)) AS sources,
           (count(*) > $2::integer) IS NOT TRUE AS complete
    FROM (
        SELECT d.awaited_id AS id, NOT d.other_tenant AS is_own,
               coalesce(d.error, (SELECT a.last_error FROM (:job_by_id(jobs, d.awaited_id)) AS a)) IS NOT NULL AS has_error
        FROM :"schema".dependencies AS d WHERE d.job_id = j.id
        UNION ALL
        SELECT child.id, child.tenant = j.tenant, child.last_error IS NOT NULL
        FROM :"schema".jobs AS child WHERE child.parent_id = j.id
        LIMIT $2 + 1
    ) AS related
) AS found
