-- Checks whether a search may find a time range through the ids, which begin with the time of the enqueue. That only
-- pays with many jobs, and rows that were inserted by hand may have other ids.
-- Parameters: $1 least number of jobs integer, $2 tolerance in seconds float8.
-- Rows: one: follow boolean (there are that many jobs, and the ids at both ends of both tables match created_at).
-- Locks: none.
-- Index: the primary keys.
SELECT (SELECT j.id FROM :"schema".jobs AS j ORDER BY j.id DESC OFFSET $1::integer LIMIT 1) IS NOT NULL
       AND NOT EXISTS (
           SELECT FROM (
               (SELECT o.id, o.created_at FROM :"schema".open_jobs AS o ORDER BY o.id LIMIT 20)
               UNION ALL
               (SELECT o.id, o.created_at FROM :"schema".open_jobs AS o ORDER BY o.id DESC LIMIT 20)
               UNION ALL
               (SELECT e.id, e.created_at FROM :"schema".ended_jobs AS e ORDER BY e.id LIMIT 20)
               UNION ALL
               (SELECT e.id, e.created_at FROM :"schema".ended_jobs AS e ORDER BY e.id DESC LIMIT 20)) AS sample
           WHERE :id_skew_s(sample) > $2::double precision) AS follow
