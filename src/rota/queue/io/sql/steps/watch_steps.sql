-- Asks for a notification when a step of an idle run changes (see announce_step), and finds those that can continue.
-- Parameters, per step: $1 job ids uuid[], $2 epochs bigint[], $3 names text[]. Then $4 boolean: whether a job that was
--   asked to compensate can continue.
-- Rows: the id of each job that may be able to continue. That includes one whose step was lost in a failover.
-- Locks: the steps that are not watched yet. A locked step is about to change, so it is skipped and can continue.
-- Index: steps_pkey and open_jobs_pkey, one lookup per step regardless of statistics (for BETWEEN, see finish.sql).
WITH given AS MATERIALIZED (
    SELECT g.*, s.watched_epoch IS NOT DISTINCT FROM g.epoch AS is_watched,
           s.state <> 'waiting' OR s.due_at <= now() AS is_ready
    FROM unnest($1::uuid[], $2::bigint[], $3::text[]) AS g(id, epoch, name)
    LEFT JOIN LATERAL (SELECT * FROM :"schema".steps AS s WHERE s.job_id = g.id AND s.name = g.name LIMIT 1) AS s ON true
), locked AS MATERIALIZED (
    SELECT g.*, s.waits
    FROM given AS g LEFT JOIN LATERAL (
        SELECT true AS waits FROM :"schema".steps AS s
        WHERE s.job_id = g.id AND s.name = g.name AND s.state = 'waiting' AND (s.due_at <= now()) IS NOT TRUE
        FOR NO KEY UPDATE SKIP LOCKED
    ) AS s ON true
    WHERE NOT g.is_watched
), marked AS (
    UPDATE :"schema".steps AS s SET watched_epoch = l.epoch
    FROM locked AS l WHERE s.job_id BETWEEN l.id AND l.id AND s.name BETWEEN l.name AND l.name AND l.waits
)
SELECT l.id FROM locked AS l WHERE l.waits IS NULL
UNION
SELECT g.id FROM given AS g
WHERE g.is_ready
   OR $4::boolean AND (SELECT o.compensation_reason IS NOT NULL FROM :"schema".open_jobs AS o WHERE o.id = g.id)
