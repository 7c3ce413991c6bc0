-- Finds out, in one snapshot, which ids the jobs of a time range can have. See id_skew_s in schema/statistics.sql.
-- Parameters: $1 created since timestamptz and $2 until timestamptz (null: any), $3 include open jobs boolean, $4 most
--   ended jobs to read that the rollup has not measured integer.
-- Rows: one, or none if there are more such jobs: skew_s float8 (of the measured jobs), lowest uuid and highest uuid
--   (of the other jobs since $1 and until $2; null: there is none, or no such time).
-- Locks: none.
-- Index: ended_jobs_age; open_jobs_pkey, in which it reads the open jobs before $1 and after $2.
WITH measured AS MATERIALIZED (
    SELECT r.id_skew_s,
           least(r.measured_before,
                 (SELECT min(c.finished_at) FROM :"schema".ended_changes AS c WHERE c.jobs > 0)) AS ended_before
    FROM :"schema".rollup AS r WHERE r.only_row
), unmeasured AS MATERIALIZED (
    SELECT e.id, e.created_at FROM :"schema".ended_jobs AS e
    WHERE e.finished_at >= coalesce((SELECT measured.ended_before FROM measured), '-infinity')
    ORDER BY e.finished_at LIMIT $4::integer
), other AS MATERIALIZED (
    SELECT u.id, u.created_at FROM unmeasured AS u
    UNION ALL
    (SELECT o.id, o.created_at FROM :"schema".open_jobs AS o
     WHERE $3::boolean AND $1::timestamptz IS NOT NULL AND o.created_at >= $1 ORDER BY o.id LIMIT 1)
    UNION ALL
    (SELECT o.id, o.created_at FROM :"schema".open_jobs AS o
     WHERE $3 AND $2::timestamptz IS NOT NULL AND o.created_at <= $2 ORDER BY o.id DESC LIMIT 1)
)
SELECT coalesce((SELECT measured.id_skew_s FROM measured), 0) AS skew_s,
       (SELECT j.id FROM other AS j WHERE j.created_at >= $1 ORDER BY j.id LIMIT 1) AS lowest,
       (SELECT j.id FROM other AS j WHERE j.created_at <= $2 ORDER BY j.id DESC LIMIT 1) AS highest
WHERE (SELECT count(*) FROM unmeasured) < $4
