-- Deletes the ended jobs of one retention rule. Triggers delete their other rows. It deletes one chunk, so locks are
-- short and two workers never contend for rows. The jobs of a batch are kept until it is closed, when they are counted,
-- and then while its follow-up may still read their results: it is open, or can be retried. A failed job is kept while
-- it blocks other jobs of its order key. A cancelled dependent is kept as long as the job whose failure has cancelled it.
-- Parameters: $1 kinds text[] (null: all except $2), $2 kinds that have another rule or none text[], $3 failed boolean
--   (failed jobs, or all others), $4 keep_s float8 (retention after the job ended), $5 since timestamptz (jobs that
--   ended earlier are already gone; null: from the beginning), $6 limit integer, $7 now timestamptz or null,
--   $8 approximate number of jobs to scan integer (including those of other rules), $9 the most other rows to delete
--   integer (null: all). prune_leftovers.sql deletes the rest.
-- Rows: one: removed bigint, before timestamptz (if fewer than $6 were removed, all that ended earlier are gone), more
--   boolean (later jobs are also old enough, but were not scanned).
-- Locks: the removed rows, FOR UPDATE SKIP LOCKED.
-- Index: batches_pkey, open_jobs_pkey, ended_jobs_pkey; ended_jobs_age to find the jobs, then their ctids.
WITH clock AS MATERIALIZED (
    SELECT coalesce($7::timestamptz, now()) - make_interval(secs => $4) AS before,
           coalesce($5, '-infinity'::timestamptz) AS since,
           set_config('rota.job_rows_max', coalesce($9::integer, 1e18::bigint)::text, true) AS rows_max,
           :state_program AS program
), piece AS MATERIALIZED (
    -- The chunk ends strictly after its start, so pruning advances even if many jobs ended at the same instant.
    SELECT coalesce((SELECT e.finished_at FROM :"schema".ended_jobs AS e
                     WHERE e.finished_at > clock.since AND e.finished_at < clock.before
                     ORDER BY e.finished_at OFFSET $8::integer LIMIT 1), clock.before) AS before
    FROM clock
), old AS (
    SELECT e.ctid AS address FROM :"schema".ended_jobs AS e
    WHERE e.finished_at < (SELECT piece.before FROM piece) AND e.finished_at >= (SELECT clock.since FROM clock)
      AND (e.state = 'failed') = $3
      AND CASE WHEN $1::text[] IS NULL THEN e.kind <> ALL ($2::text[]) ELSE e.kind = ANY ($1) END
      AND (e.batch_id IS NULL OR (
          SELECT b.ended_at IS NULL OR (SELECT j.state <> 'done' FROM (:job_by_id(jobs, b.then_id)) AS j)
          FROM :"schema".batches AS b WHERE b.id = e.batch_id) IS NOT TRUE)
      AND (e.root_cause_id IS NULL OR (SELECT true FROM (:job_by_id(jobs, e.root_cause_id)) AS root) IS NULL)
      AND (e.order_key IS NULL OR NOT $3 OR NOT :blocks_key
           OR (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.order_key = e.order_key
               ORDER BY o.has_turn, o.id LIMIT 1) IS NULL)
    ORDER BY e.finished_at LIMIT $6
    FOR UPDATE SKIP LOCKED
), removed AS (
    DELETE FROM :"schema".ended_jobs AS e WHERE e.ctid = ANY (ARRAY(SELECT old.address FROM old)) RETURNING e.id
)
SELECT (SELECT count(*) FROM removed) AS removed, piece.before, piece.before < clock.before AS more FROM piece, clock
