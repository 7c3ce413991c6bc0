-- Returns the most recently failed jobs.
-- Parameters: $1 tenant text (selects its jobs and those without a tenant; null: all), $2 limit integer, $3 maximum
--   length of an error integer, $4 how many of the last failures to search for the tenant's integer.
-- Rows, newest first: id, kind, tenant, tries, finished_at, error.
-- Locks: none.
-- Index: ended_jobs_failed for the last $4 failures. If too few of these are the tenant's, it has few failures, and
--   ended_jobs_tenant and ended_jobs_kind find all of them. Each inner ORDER BY is there to choose its index.
WITH RECURSIVE newest AS MATERIALIZED (
    SELECT f.id, f.finished_at
    FROM (SELECT e.id, e.finished_at, e.tenant FROM :"schema".ended_jobs AS e WHERE e.state = 'failed'
          ORDER BY e.finished_at DESC, e.id DESC LIMIT greatest($2::integer, $4::integer)) AS f
    WHERE $1::text IS NULL OR f.tenant IS NULL OR f.tenant = $1
    LIMIT $2
), kinds (kind) AS (
    (SELECT e.kind COLLATE "C" FROM :"schema".ended_jobs AS e ORDER BY 1 LIMIT 1)
    UNION ALL
    SELECT (SELECT e.kind COLLATE "C" FROM :"schema".ended_jobs AS e WHERE e.kind COLLATE "C" > kinds.kind
            ORDER BY 1 LIMIT 1)
    FROM kinds WHERE kinds.kind IS NOT NULL
), last AS (
    SELECT newest.id, newest.finished_at FROM newest
    UNION
    SELECT own.id, own.finished_at FROM kinds CROSS JOIN LATERAL (
        (SELECT e.id, e.finished_at FROM :"schema".ended_jobs AS e
         WHERE e.tenant IS NOT NULL AND e.tenant COLLATE "C" = ANY (ARRAY[$1]) AND e.kind COLLATE "C" = kinds.kind
           AND e.state COLLATE "C" = 'failed'
         ORDER BY e.tenant COLLATE "C")
        UNION ALL
        (SELECT e.id, e.finished_at FROM :"schema".ended_jobs AS e
         WHERE e.tenant IS NULL AND e.kind COLLATE "C" = ANY (ARRAY[kinds.kind]) AND e.state COLLATE "C" = 'failed'
         ORDER BY e.kind COLLATE "C")) AS own
    WHERE $1 IS NOT NULL AND (SELECT count(*) FROM newest) < $2
    ORDER BY finished_at DESC, id DESC
    LIMIT $2
)
SELECT e.id, e.kind, e.tenant, e.tries, e.finished_at,
       left(coalesce(:shown_error(e, $1, e.last_error), ''), $3) AS error
FROM last CROSS JOIN LATERAL (:job_by_id(ended_jobs, last.id)) AS e
ORDER BY e.finished_at DESC, e.id DESC
