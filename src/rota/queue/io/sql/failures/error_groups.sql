-- Returns error groups with their counts, summed over the selected tenants only.
-- Parameters: $1 tenants text[] ('' stands for no tenant; null: all), $2 fingerprint text (null: any), $3 kind text
--   (null: any), $4 text to find in the kind, class or sample, in any case (null: any), $5 last seen within this many
--   seconds float8 (null: any time), $6 only groups with failed jobs boolean, $7 order text (last_seen, first_seen, tries
--   or failed; always descending), $8 offset integer, $9 limit integer, $10 now timestamptz or null, $11 the
--   reader's tenant text (null: none).
-- Rows: fingerprint, kind, error_class, error, failed_tries, failed_jobs, first_seen_at, last_seen_at.
-- Locks: none.
-- Index: error_counts_pkey or error_counts_tenant for given tenants. For all, it reads error_totals, which grows only
--   with the causes, and error_counts_untotalled. Only a search for a text reads all of error_counts.
WITH counted AS NOT MATERIALIZED (
    -- One branch for each index, because one plan serves all parameters.
    SELECT * FROM :"schema".error_counts AS c WHERE c.fingerprint = $2::text AND c.tenant = ANY ($1::text[])
    UNION ALL
    SELECT * FROM :"schema".error_counts AS c WHERE $2 IS NULL AND c.tenant = ANY ($1)
), scheduled AS MATERIALIZED (
    -- Of the groups without a tenant, a tenant sees those with a run of a schedule among their newest jobs. The stored
    -- sample may be that of another job.
    SELECT g.fingerprint, run.error
    FROM (SELECT DISTINCT c.fingerprint FROM counted AS c
          WHERE $11::text IS NOT NULL AND c.tenant = '' AND c.kind IN (SELECT p.name FROM :"schema".passes AS p)) AS g
    CROSS JOIN LATERAL (
        SELECT left(coalesce((SELECT t.error FROM :"schema".tries AS t WHERE t.job_id = e.job_id AND t.epoch = e.epoch LIMIT 1),
                             j.last_error), 500) AS error
        FROM (SELECT e.job_id, e.epoch FROM :"schema".job_errors AS e
              WHERE e.fingerprint = g.fingerprint AND e.tenant BETWEEN '' AND ''
              ORDER BY e.tenant DESC, e.job_id DESC LIMIT 100) AS e
        CROSS JOIN LATERAL (:job_by_id(jobs, e.job_id)) AS j
        WHERE :shows_errors(j, $11) LIMIT 1
    ) AS run
), own AS NOT MATERIALIZED (
    SELECT c.fingerprint, c.kind, c.tenant, c.tries, c.failed, c.first_seen_at, c.last_seen_at, c.error_class,
           CASE WHEN $11 IS NULL OR c.tenant <> '' THEN c.error
                ELSE (SELECT s.error FROM scheduled AS s WHERE s.fingerprint = c.fingerprint) END AS error
    FROM counted AS c WHERE $11 IS NULL OR c.tenant <> '' OR c.fingerprint IN (SELECT fingerprint FROM scheduled)
), part AS (
    SELECT fingerprint, kind, tenant, tries, failed, first_seen_at, last_seen_at FROM own
    UNION ALL
    SELECT * FROM (
        SELECT fingerprint, kind, last_tenant, tries, failed, first_seen_at, last_seen_at FROM :"schema".error_totals
        -- Rota's connections disable sequential scans, and the planner would start parallel workers to share the penalty.
        WHERE ctid >= '(0,0)'
        UNION ALL
        SELECT fingerprint, kind, tenant, tries, failed, first_seen_at, last_seen_at FROM :"schema".error_counts
        WHERE NOT totalled
    ) AS c WHERE $1 IS NULL AND (c.fingerprint = $2 OR $2 IS NULL)
), found AS MATERIALIZED (
    SELECT DISTINCT c.fingerprint
    FROM (SELECT fingerprint, kind, error_class, error FROM own
          UNION ALL
          SELECT fingerprint, kind, error_class, error FROM :"schema".error_counts WHERE $1 IS NULL AND ctid >= '(0,0)') AS c
    WHERE strpos(lower(concat_ws(' ', c.fingerprint, c.kind, c.error_class, c.error)), lower($4::text)) > 0
), summed AS (
    SELECT c.fingerprint, sum(c.tries)::bigint AS tries, sum(c.failed)::bigint AS failed,
           min(c.first_seen_at) AS first_seen_at, max(c.last_seen_at) AS last_seen_at,
           (array_agg(c.tenant))[array_position(array_agg(c.last_seen_at), max(c.last_seen_at))] AS last_tenant
    FROM part AS c
    WHERE $4 IS NULL OR c.fingerprint IN (TABLE found)
    GROUP BY c.fingerprint
    HAVING sum(c.tries) > 0 AND (sum(c.failed) > 0 OR NOT $6::boolean)
       AND bool_or($3::text IS NULL OR c.kind = $3)
       AND max(c.last_seen_at) >= coalesce(
               coalesce($10::timestamptz, now()) - make_interval(secs => $5::double precision), '-infinity')
), page AS (
    SELECT summed.*, row_number() OVER (
        ORDER BY CASE $7::text WHEN 'tries' THEN tries WHEN 'failed' THEN failed END DESC,
                 CASE $7 WHEN 'first_seen' THEN first_seen_at ELSE last_seen_at END DESC, fingerprint) AS position
    FROM summed ORDER BY position OFFSET $8::integer LIMIT $9::integer
)
SELECT page.fingerprint, sample.kind, sample.error_class, coalesce(sample.error, '') AS error,
       page.tries AS failed_tries, page.failed AS failed_jobs, page.first_seen_at, page.last_seen_at
FROM page CROSS JOIN LATERAL (
    (SELECT c.kind, c.error_class,
            CASE WHEN $11 IS NULL OR c.tenant <> '' THEN c.error
                 ELSE (SELECT s.error FROM scheduled AS s WHERE s.fingerprint = c.fingerprint) END AS error
     FROM :"schema".error_counts AS c
     WHERE c.fingerprint = page.fingerprint AND c.tenant = page.last_tenant AND c.last_seen_at IS NOT NULL
     ORDER BY c.last_seen_at DESC LIMIT 1)
    UNION ALL
    -- Read only if the jobs of that tenant have been deleted, and its sample with them.
    (SELECT c.kind, c.error_class, c.error FROM :"schema".error_counts AS c
     WHERE $1 IS NULL AND c.fingerprint = page.fingerprint AND c.last_seen_at IS NOT NULL
     ORDER BY c.last_seen_at DESC LIMIT 1)
    LIMIT 1
) AS sample
ORDER BY page.position
