-- Finds the keys for which most jobs wait. If too many jobs have keys to read them all, a sample of the table's pages
-- finds the long backlogs among the rest.
-- Parameters: $1 the only key text (null: any), $2 most keys integer, $3 most jobs to read of each type of key integer,
--   $4 pages to sample integer, $5 most jobs to count for each key integer.
-- Rows, longest backlog first: type (order or limit), key, examined and waiting bigint, oldest_wait_s float8, first_id uuid (the
--   first job that waits), and concurrency, rate_count and rate_s of the first job in line. Also now timestamptz and
--   is_sampled boolean; without any key, one row has only these.
-- Locks: none.
-- Index: open_jobs_order_key, open_jobs_limit_key.
WITH seen AS MATERIALIZED (
    (SELECT 'order' AS type, o.order_key AS key, o.key_stage FROM :"schema".open_jobs AS o
     WHERE $1::text IS NULL AND o.order_key IS NOT NULL ORDER BY o.order_key LIMIT $3::integer)
    UNION ALL
    (SELECT 'limit', o.limit_key, o.key_stage FROM :"schema".open_jobs AS o
     WHERE $1 IS NULL AND o.limit_key IS NOT NULL ORDER BY o.limit_key LIMIT $3)
), sample AS MATERIALIZED (
    SELECT EXISTS (SELECT FROM seen GROUP BY seen.type HAVING count(*) = $3) AS is_needed,
           least(1, $4::integer * 8192.0 / greatest(pg_relation_size(':"schema".open_jobs'), 1)) AS share
), chosen AS MATERIALIZED (
    SELECT found.type, found.key, max(found.jobs) AS estimate FROM (
        SELECT seen.type, seen.key, count(*) AS jobs FROM seen WHERE seen.key_stage = seen.type GROUP BY 1, 2
        UNION ALL
        -- A single sampled job is no sign of a backlog.
        SELECT o.key_stage, CASE o.key_stage WHEN 'order' THEN o.order_key ELSE o.limit_key END,
               1 + (count(*) - 1) / (SELECT sample.share FROM sample)
        FROM :"schema".open_jobs AS o TABLESAMPLE SYSTEM ((SELECT 100 * sample.share FROM sample)) REPEATABLE (0)
        WHERE (SELECT sample.is_needed FROM sample) AND o.key_stage IN ('order', 'limit') GROUP BY 1, 2
        UNION ALL
        (SELECT 'order', o.order_key, 0 FROM :"schema".open_jobs AS o WHERE o.order_key = $1
         ORDER BY o.has_turn, o.id LIMIT 1)
        UNION ALL
        (SELECT 'limit', o.limit_key, 0 FROM :"schema".open_jobs AS o WHERE o.limit_key = $1 ORDER BY o.key_stage LIMIT 1)
    ) AS found
    GROUP BY 1, 2 ORDER BY estimate DESC, found.key, found.type LIMIT $2::integer
)
SELECT now() AS now, sample.is_needed AND sample.share < 1 AS is_sampled, chosen.type, chosen.key, line.*,
       first.key_concurrency AS concurrency, first.key_rate_count AS rate_count, first.key_rate_s AS rate_s
FROM sample LEFT JOIN chosen ON true CROSS JOIN LATERAL (
    SELECT count(*) AS examined, count(*) FILTER (WHERE job.key_stage = chosen.type) AS waiting,
           date_part('epoch', now() - min(:clamped(job.parked_at)) FILTER (WHERE job.key_stage = chosen.type))
               AS oldest_wait_s,
           (array_agg(job.id) FILTER (WHERE job.key_stage = chosen.type))[1] AS first_id
    FROM ((SELECT o.id, o.key_stage, o.parked_at FROM :"schema".open_jobs AS o
           WHERE chosen.type = 'order' AND o.order_key = chosen.key ORDER BY o.has_turn, o.id LIMIT $5::integer + 1)
          UNION ALL
          (SELECT o.id, o.key_stage, o.parked_at FROM :"schema".open_jobs AS o
           WHERE chosen.type = 'limit' AND o.limit_key = chosen.key AND o.key_stage = 'limit'
           ORDER BY o.priority DESC, o.parked_at, o.id LIMIT $5)) AS job
) AS line LEFT JOIN LATERAL (
    SELECT o.key_concurrency, o.key_rate_count, o.key_rate_s FROM :"schema".open_jobs AS o
    WHERE chosen.type = 'limit' AND o.id = coalesce(line.first_id, (
        SELECT k.id FROM :"schema".open_jobs AS k WHERE k.limit_key = chosen.key ORDER BY k.key_stage LIMIT 1))
    LIMIT 1
) AS first ON true
ORDER BY least(line.waiting, $5) DESC, chosen.estimate DESC, chosen.key, chosen.type
