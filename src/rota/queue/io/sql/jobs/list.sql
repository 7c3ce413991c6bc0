-- Returns one page of jobs, newest first. The next page starts below this page's last id (keyset pagination).
-- Parameters: the filters, each null for any: $1 kinds text[], $2 states text[], $3 tenant text, $4 older_s float8 and
--   $5 newer_s float8 (seconds since created_at), $6 below this id uuid. Then $7 limit integer, $8 now timestamptz or
--   null.
-- Rows: the columns of the view jobs, without payload and result.
-- Locks: none.
-- Index: the primary keys and ended_jobs_not_done. One plan serves all parameters, so each group of states has its own
--   branch, and listing open or failed jobs reads no successful ones. IS FALSE excludes the open jobs without leading
--   the planner to ended_jobs_age, as IS NOT NULL might.
WITH wanted AS NOT MATERIALIZED (
    SELECT :listed_columns, :each_private(j.{name}),
       j.progress, coalesce($8::timestamptz, now()) AS now
    FROM :"schema".jobs AS j
    WHERE ($1::text[] IS NULL OR j.kind = ANY ($1))
      AND ($3::text IS NULL OR j.tenant = $3)
      AND ($4::double precision IS NULL
           OR j.created_at <= coalesce($8::timestamptz, now()) - make_interval(secs => $4))
      AND ($5::double precision IS NULL
           OR j.created_at >= coalesce($8::timestamptz, now()) - make_interval(secs => $5))
      AND j.id < coalesce($6::uuid, 'ffffffff-ffff-ffff-ffff-ffffffffffff')
)
(SELECT * FROM wanted AS w
 WHERE w.finished_at IS NULL AND w.state <> 'done' AND ($2::text[] IS NULL OR w.state = ANY ($2))
 ORDER BY w.id DESC LIMIT $7)
UNION ALL
(SELECT page.* FROM unnest(ARRAY['failed', 'cancelled', 'expired']) AS asked (state) CROSS JOIN LATERAL (
     SELECT * FROM wanted AS w
     WHERE (w.finished_at IS NULL) IS FALSE AND w.state <> 'done' AND w.state = asked.state
     ORDER BY w.id DESC LIMIT $7) AS page
 WHERE $2 IS NULL OR asked.state = ANY ($2))
UNION ALL
(SELECT * FROM wanted AS w
 WHERE (w.finished_at IS NULL) IS FALSE AND w.state = 'done' AND ($2 IS NULL OR 'done' = ANY ($2))
 ORDER BY w.id DESC LIMIT $7)
ORDER BY id DESC
LIMIT $7
