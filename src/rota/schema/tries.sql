-- What is kept of jobs beside their rows: the tries of those that did not simply succeed, the lines that handlers
-- logged, and how long the jobs of a kind stay. A job that succeeds at first and says nothing has no row in any.

-- One row for each run that ended in another way than in a first success. `ended_at` is when the lease ended for the
-- database: at the holder's own word or, of a lease that ran out, at its end. `stopped_at` is when its holder really
-- stopped, which it says when it learns that the lease was lost (null: before ended_at).
CREATE TABLE :"schema".tries (
    job_id      uuid        NOT NULL,
    epoch       bigint      NOT NULL,
    started_at  timestamptz NOT NULL,
    progress_at timestamptz,
    ended_at    timestamptz NOT NULL,
    stopped_at  timestamptz,
    holder      text        NOT NULL,
    ended       text        NOT NULL,
    error       text,
    error_class text,
    fingerprint text,
    traceback   text,
    end_reason  text,  -- an EndReason of rota.queue.history.tries. Null means `other`.
    failed_step text,  -- the step whose failure has ended the job
    undo_jobs   uuid[],  -- the jobs that may undo its work: those that it enqueued after a failure, and its on_failure job
    CONSTRAINT tries_pkey PRIMARY KEY (job_id, epoch)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);
-- NOT VALID matches an upgraded table.
ALTER TABLE :"schema".tries
    ADD CONSTRAINT tries_ended CHECK (ended IN ('done', 'failed', 'cancelled', 'retry', 'stopped', 'killed', 'fenced',
                                                'lost', 'given_back', 'snoozed', 'yielded', 'suspended')) NOT VALID;
-- The few whose holder spoke up after its lease was lost: only they can have run beside another.
CREATE INDEX tries_stopped ON :"schema".tries (job_id) WHERE stopped_at IS NOT NULL;
-- Finds the other jobs that a worker was running when it died.
CREATE INDEX tries_lost ON :"schema".tries (holder, ended_at) WHERE ended IN ('lost', 'fenced');

CREATE TABLE :"schema".job_logs (
    job_id              uuid        NOT NULL,
    epoch               bigint      NOT NULL,
    number              integer     NOT NULL,
    logged_at           timestamptz NOT NULL,
    level               text        NOT NULL,
    event               text        NOT NULL,
    fields              jsonb,
    CONSTRAINT job_logs_pkey PRIMARY KEY (job_id, epoch, number)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);

-- The tasks' own periods, as the workers of the previous release store them: see previous_release.sql.
CREATE TABLE :"schema".retention (
    kind                text             NOT NULL,
    keep_s              double precision,
    keep_failed_s       double precision,
    CONSTRAINT retention_pkey PRIMARY KEY (kind)
);

-- How long a run that stopped at `stopped_at` ran beside later runs of its job by other holders, in seconds. Runs
-- cannot overlap in another way: a later epoch exists only after the earlier lease has ended in the database, and a
-- worker that ends its own lease has already stopped the run.
CREATE FUNCTION :"schema".overlap_s(job_id uuid, epoch bigint, holder text, stopped_at timestamptz, at timestamptz)
    RETURNS double precision
    LANGUAGE sql STABLE PARALLEL SAFE AS $function$
    SELECT coalesce(sum(greatest(0, extract(epoch FROM
               least($4, later.stopped_at) - later.started_at)::double precision)), 0)
    FROM (
        SELECT t.started_at, coalesce(t.stopped_at, t.ended_at) AS stopped_at
        FROM :"schema".tries AS t
        WHERE t.job_id = $1 AND t.epoch > $2 AND t.holder <> $3
        UNION ALL
        -- The view, because every role that reads jobs may read it.
        SELECT j.started_at, coalesce($5, now())
        FROM :"schema".jobs AS j
        WHERE j.id = $1 AND j.lease_epoch > $2 AND :unindexed(j.state) = 'leased' AND j.leased_by <> $3
    ) AS later
    WHERE $4 IS NOT NULL
$function$;
