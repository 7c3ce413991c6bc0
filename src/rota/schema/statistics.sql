-- Indexes and summaries, so that operators' queries do not read the whole history.
--
-- Ended jobs are summed up in the order in which they ended. A count is the sum of three parts in one snapshot:
--   ended_counts    the jobs that ended before rollup.counted_before,
--   ended_changes   later inserts and deletes among those jobs, which triggers append,
--   ended_jobs      the jobs that ended since, counted when they are read.
-- A completion therefore writes nothing here, and the count is exact however far behind the rollup is.

-- How far the rollup has got. Without this row the summaries are invalid, and roll_up rebuilds them.
CREATE TABLE :"schema".rollup (
    only_row            boolean     NOT NULL DEFAULT true CHECK (only_row),
    counted_before      timestamptz NOT NULL DEFAULT '-infinity',
    goal                timestamptz NOT NULL DEFAULT '-infinity',  -- the watermark, as roll_up last set it
    writers             text[]      NOT NULL DEFAULT '{}',         -- transactions that may not have seen that watermark
    rolled_at           timestamptz NOT NULL DEFAULT '-infinity',
    -- Among the jobs that ended before measured_before, the time in an id is at most id_skew_s from created_at. A listing
    -- by age can therefore use the primary key and miss no job. An index on created_at would slow each completion.
    measured_before     timestamptz NOT NULL DEFAULT '-infinity',
    id_skew_s           double precision NOT NULL DEFAULT 0,
    CONSTRAINT rollup_pkey PRIMARY KEY (only_row)
);

-- A time in seconds since 1970. Changes to jobs that ended before it go to ended_changes. It is a sequence because a
-- trigger's condition can read one without a query, and sees a new value at once in any transaction.
CREATE SEQUENCE :"schema".rollup_watermark;

-- In the tables below, `scope` is 'all' for all jobs, 'none' for those without a tenant, or '=' and a tenant's name.
CREATE TABLE :"schema".ended_counts (
    scope               text        COLLATE "C" NOT NULL,
    kind                text        NOT NULL,
    state               text        NOT NULL,
    jobs                bigint      NOT NULL,
    CONSTRAINT ended_counts_pkey PRIMARY KEY (scope, kind, state)
) WITH (fillfactor = 70);

-- The points of the charts. They record what happened, so deleting a job does not change them.
CREATE TABLE :"schema".ended_series (
    step_s  integer     NOT NULL,
    at      timestamptz NOT NULL,
    scope   text COLLATE "C" NOT NULL,
    kind    text COLLATE "C" NOT NULL,
    done    bigint      NOT NULL,
    failed  bigint      NOT NULL,
    started bigint      NOT NULL,
    wait_s  double precision NOT NULL,  -- the sum over the started jobs
    retried bigint      NOT NULL DEFAULT 0,  -- the failed tries that did not fail their job
    timed   bigint      NOT NULL DEFAULT 0,  -- the done jobs whose run time is known
    run_s   double precision NOT NULL DEFAULT 0,  -- the sum over those
    CONSTRAINT ended_series_pkey PRIMARY KEY (step_s, at, scope, kind)
) WITH (fillfactor = 80);

CREATE TABLE :"schema".ended_changes (
    finished_at timestamptz NOT NULL,
    jobs        integer     NOT NULL,  -- negative for deleted jobs
    charted     boolean     NOT NULL,
    wait_s      double precision,
    kind        text        NOT NULL,
    state       text        NOT NULL,
    tenant      text,
    retried     integer     NOT NULL DEFAULT 0,  -- 1 for a failed try that did not fail its job; jobs is then 0
    run_s       double precision
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);
ALTER TABLE :"schema".ended_changes REPLICA IDENTITY FULL;

-- The last count of a long queue, which all readers share. Keeping it current would cost every enqueue a write.
CREATE TABLE :"schema".queued_counts (
    scope         text COLLATE "C" NOT NULL,
    kind          text        NOT NULL,
    jobs          bigint      NOT NULL,
    due           bigint      NOT NULL,
    oldest_due_at timestamptz,
    counted_at    timestamptz NOT NULL,
    recount_at    timestamptz NOT NULL,
    retrying      bigint      NOT NULL DEFAULT 0,
    suspended     bigint      NOT NULL DEFAULT 0,
    keyed         bigint      NOT NULL DEFAULT 0,
    queues        jsonb  -- the counts for each queue option, with the names of queued_groups
);
CREATE UNIQUE INDEX queued_counts_key ON :"schema".queued_counts (scope, kind);
ALTER TABLE :"schema".queued_counts REPLICA IDENTITY USING INDEX queued_counts_key;

-- How long a job waited for its last try, or null if it never started. Times set by hand may be infinite.
CREATE FUNCTION :"schema".wait_s(created_at timestamptz, run_after timestamptz, started_at timestamptz)
    RETURNS double precision
    LANGUAGE sql STABLE PARALLEL SAFE AS $function$
    SELECT CASE WHEN started_at <= greatest(created_at, run_after) THEN 0
                WHEN started_at IS NOT NULL THEN least(
                    date_part('epoch', started_at) - date_part('epoch', greatest(created_at, run_after)), 1e9) END
$function$;

CREATE FUNCTION :"schema".note_changed_job() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
BEGIN
    IF TG_OP = 'UPDATE' THEN
        INSERT INTO :"schema".ended_changes
        VALUES (OLD.finished_at, -1, true, :"schema".wait_s(OLD.created_at, OLD.run_after, OLD.started_at),
                OLD.kind, OLD.state, OLD.tenant, 0, :run_s(OLD));
    END IF;
    INSERT INTO :"schema".ended_changes
    VALUES (NEW.finished_at, 1, true, :"schema".wait_s(NEW.created_at, NEW.run_after, NEW.started_at),
            NEW.kind, NEW.state, NEW.tenant, 0, :run_s(NEW));
    RETURN NULL;
END
$function$;
CREATE TRIGGER rollup_insert AFTER INSERT ON :"schema".ended_jobs FOR EACH ROW
    WHEN (NEW.finished_at < to_timestamp(pg_sequence_last_value(':"schema".rollup_watermark')))
    EXECUTE FUNCTION :"schema".note_changed_job();
-- Only versions_follow and updates by hand get here.
CREATE TRIGGER rollup_update AFTER UPDATE ON :"schema".ended_jobs FOR EACH ROW
    WHEN (least(OLD.finished_at, NEW.finished_at) < to_timestamp(pg_sequence_last_value(':"schema".rollup_watermark')))
    EXECUTE FUNCTION :"schema".note_changed_job();

CREATE FUNCTION :"schema".note_deleted_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $function$
DECLARE
    watermark   timestamptz := to_timestamp(pg_sequence_last_value(':"schema".rollup_watermark'));
    counted timestamptz := (SELECT r.counted_before FROM :"schema".rollup AS r WHERE r.only_row);
BEGIN
    -- The time only decides whether a job has been counted, so those that have been can share a row.
    INSERT INTO :"schema".ended_changes
    SELECT CASE WHEN d.finished_at < counted THEN '-infinity' ELSE d.finished_at END, -count(*), false, NULL,
           d.kind, d.state, d.tenant
    FROM deleted AS d
    WHERE d.finished_at < watermark
    GROUP BY 1, d.kind, d.state, d.tenant;
    RETURN NULL;
END
$function$;
CREATE TRIGGER rollup_delete AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT
    EXECUTE FUNCTION :"schema".note_deleted_jobs();

CREATE FUNCTION :"schema".invalidate_rollup() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
BEGIN
    DELETE FROM :"schema".rollup;
    RETURN NULL;
END
$function$;
CREATE TRIGGER rollup_truncate AFTER TRUNCATE ON :"schema".ended_jobs FOR EACH STATEMENT
    EXECUTE FUNCTION :"schema".invalidate_rollup();

-- The other transactions that are writing to ended_jobs. A prepared one has no stable id.
CREATE FUNCTION :"schema".ended_jobs_writers() RETURNS text[]
    LANGUAGE sql VOLATILE AS $function$
    SELECT ARRAY(
        SELECT CASE WHEN l.pid IS NULL THEN 'prepared' ELSE l.virtualtransaction END
        FROM pg_locks AS l
        WHERE l.relation = ':"schema".ended_jobs'::regclass AND l.mode = 'RowExclusiveLock'
          AND l.database = (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database())
          AND l.pid IS DISTINCT FROM pg_backend_pid())
$function$;

-- Applies up to `rows_max` changes and, if these were all, adds the jobs that ended from `since` until before `upto`.
-- Returns whether they were all. One statement does both, so that the changes and the jobs are of one snapshot.
CREATE FUNCTION :"schema".add_to_rollup(since timestamptz, upto timestamptz, rows_max integer) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = on SET plan_cache_mode = force_custom_plan SET jit = off
    SET work_mem = '64MB' AS $$
DECLARE
    -- Where each chart begins: 60 minutes, 24 hours and 28 quarter days, including the current one.
    hour_from timestamptz := date_bin('1 minute', now(), 'epoch') - interval '59 minutes';
    day_from  timestamptz := date_bin('1 hour', now(), 'epoch') - interval '23 hours';
    week_from timestamptz := date_bin('6 hours', now(), 'epoch') - interval '162 hours';
    complete  boolean;
    emptied   text[];
BEGIN
    WITH taken AS (
        DELETE FROM :"schema".ended_changes AS c
        WHERE c.ctid = ANY (ARRAY(SELECT some_of.ctid FROM :"schema".ended_changes AS some_of LIMIT rows_max))
        RETURNING c.*
    ), verdict AS MATERIALIZED (
        SELECT count(*) < rows_max AS complete FROM taken
    ), to_measure_again AS (
        UPDATE :"schema".rollup AS r
        SET measured_before = least(r.measured_before, (SELECT min(t.finished_at) FROM taken AS t WHERE t.jobs > 0))
        WHERE r.only_row
    ), by_tenant AS MATERIALIZED (
        SELECT CASE WHEN NOT c.charted OR c.finished_at < week_from THEN NULL
                    WHEN c.finished_at >= hour_from THEN date_bin('1 minute', c.finished_at, 'epoch')
                    WHEN c.finished_at >= day_from THEN date_bin('1 hour', c.finished_at, 'epoch')
                    ELSE date_bin('6 hours', c.finished_at, 'epoch') END AS at,
               :short_tenant(c.tenant) AS tenant, c.kind, c.state, sum(c.jobs) AS jobs,
               sum(CASE WHEN c.wait_s IS NULL THEN 0 ELSE c.jobs END) AS started,
               coalesce(sum(c.jobs * c.wait_s), 0) AS wait_s, sum(c.retried) AS retried,
               sum(CASE WHEN c.run_s IS NULL THEN 0 ELSE c.jobs END) AS timed, coalesce(sum(c.jobs * c.run_s), 0) AS run_s
        FROM (
            -- A change to a job that has not been counted is dropped: ended_jobs itself shows it.
            SELECT t.finished_at, t.jobs, t.charted, t.wait_s, t.kind, t.state, t.tenant, t.retried, t.run_s
            FROM taken AS t WHERE t.finished_at < since OR t.retried > 0
            UNION ALL
            SELECT e.finished_at, 1, true, :"schema".wait_s(e.created_at, e.run_after, e.started_at), e.kind, e.state,
                   e.tenant, 0, :run_s(e)
            FROM :"schema".ended_jobs AS e
            WHERE e.finished_at >= since AND e.finished_at < upto AND (SELECT verdict.complete FROM verdict)
        ) AS c
        GROUP BY 1, 2, 3, 4
    ), by_scope AS MATERIALIZED (
        SELECT b.at, coalesce('=' || b.tenant, 'none') COLLATE "C" AS scope, b.kind, b.state, b.jobs, b.started, b.wait_s,
               b.retried, b.timed, b.run_s
        FROM by_tenant AS b
        UNION ALL
        SELECT b.at, 'all', b.kind, b.state, sum(b.jobs)::bigint, sum(b.started)::bigint, sum(b.wait_s),
               sum(b.retried)::bigint, sum(b.timed)::bigint, sum(b.run_s)
        FROM by_tenant AS b GROUP BY b.at, b.kind, b.state
    ), charted AS (
        INSERT INTO :"schema".ended_series AS s
        SELECT chart.step_s, date_bin(make_interval(secs => chart.step_s), b.at, 'epoch'), b.scope, b.kind,
               sum(CASE WHEN b.state = 'done' THEN b.jobs ELSE 0 END),
               sum(CASE WHEN b.state = 'failed' THEN b.jobs ELSE 0 END), sum(b.started), sum(b.wait_s), sum(b.retried),
               sum(b.timed), sum(b.run_s)
        FROM by_scope AS b
        JOIN (VALUES (60, hour_from), (3600, day_from), (21600, week_from)) AS chart (step_s, begins_at)
            ON b.at >= chart.begins_at
        GROUP BY 1, 2, 3, 4
        ON CONFLICT ON CONSTRAINT ended_series_pkey DO UPDATE
        SET done = s.done + excluded.done, failed = s.failed + excluded.failed, started = s.started + excluded.started,
            wait_s = s.wait_s + excluded.wait_s, retried = s.retried + excluded.retried,
            timed = s.timed + excluded.timed, run_s = s.run_s + excluded.run_s
    ), counted AS (
        INSERT INTO :"schema".ended_counts AS n
        SELECT b.scope, b.kind, b.state, sum(b.jobs) FROM by_scope AS b WHERE b.state <> 'queued' GROUP BY 1, 2, 3
        ON CONFLICT ON CONSTRAINT ended_counts_pkey DO UPDATE SET jobs = n.jobs + excluded.jobs
        RETURNING n.scope, n.jobs
    )
    SELECT verdict.complete, ARRAY(SELECT DISTINCT counted.scope FROM counted WHERE counted.jobs = 0)
    FROM verdict INTO complete, emptied;

    DELETE FROM :"schema".ended_counts AS n WHERE n.scope = ANY (emptied) AND n.jobs = 0;
    DELETE FROM :"schema".ended_series AS s
    WHERE s.step_s = 60 AND s.at < hour_from OR s.step_s = 3600 AND s.at < day_from
       OR s.step_s = 21600 AND s.at < week_from;
    -- Nothing renews the count of a queue that has become short. The lock is that of count_queued.
    IF EXISTS (SELECT FROM :"schema".queued_counts AS q WHERE q.scope = 'all' AND q.counted_at < now() - interval '1 hour')
    THEN
        DELETE FROM :"schema".queued_counts WHERE (SELECT pg_try_advisory_xact_lock(
            'pg_class'::regclass::oid::integer, ':"schema".queued_counts'::regclass::oid::integer));
    END IF;
    RETURN complete;
END
$$;

-- Extends id_skew_s to about `rows_max` more of the counted jobs. Returns whether any are left.
CREATE FUNCTION :"schema".measure_id_skew(rows_max integer) RETURNS boolean
    LANGUAGE plpgsql SET plan_cache_mode = force_custom_plan SET jit = off AS $$
DECLARE
    r      :"schema".rollup;
    upto   timestamptz;
    skew_s double precision;
BEGIN
    SELECT * FROM :"schema".rollup WHERE only_row INTO r;
    upto := coalesce((
        SELECT e.finished_at FROM :"schema".ended_jobs AS e
        WHERE e.finished_at > r.measured_before AND e.finished_at < r.counted_before
        ORDER BY e.finished_at OFFSET rows_max LIMIT 1), r.counted_before);
    SELECT max(:id_skew_s(e)) FROM :"schema".ended_jobs AS e
    WHERE e.finished_at >= r.measured_before AND e.finished_at < upto INTO skew_s;
    UPDATE :"schema".rollup SET measured_before = upto, id_skew_s = greatest(id_skew_s, skew_s) WHERE only_row;
    RETURN upto < r.counted_before;
END
$$;

-- Advances the rollup by about `rows_max` jobs or changes, unless another session is doing so. Returns whether there
-- is more to do at once. Call it in a transaction of its own.
CREATE FUNCTION :"schema".roll_up(rows_max integer DEFAULT 200000) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
DECLARE
    watermark  regclass := ':"schema".rollup_watermark';
    now_s  bigint := floor(date_part('epoch', clock_timestamp()));
    r      :"schema".rollup;
    upto   timestamptz;
    more   boolean;
BEGIN
    -- A stricter isolation level would hide what the writers that it waits for have committed.
    IF current_setting('transaction_isolation') <> 'read committed' OR (rows_max > 0) IS NOT TRUE
       OR NOT pg_try_advisory_xact_lock('pg_class'::regclass::oid::integer, watermark::oid::integer) THEN
        RETURN false;
    END IF;
    -- TRUNCATE locks the two tables in this order.
    LOCK TABLE :"schema".ended_jobs IN ACCESS SHARE MODE;
    -- After the clock was set far back, every completion would be behind the watermark.
    DELETE FROM :"schema".rollup WHERE goal > to_timestamp(now_s + 3600);
    SELECT * FROM :"schema".rollup WHERE only_row FOR UPDATE INTO r;
    IF NOT FOUND THEN
        INSERT INTO :"schema".rollup DEFAULT VALUES RETURNING * INTO r;
        DELETE FROM :"schema".ended_counts;
        DELETE FROM :"schema".ended_series;
    END IF;

    IF r.counted_before >= r.goal THEN
        -- A second in the past, so that completions in flight seldom meet it.
        r.goal := greatest(r.goal, to_timestamp(now_s - 1));
        PERFORM setval(watermark, date_part('epoch', r.goal)::bigint);
        r.writers := :"schema".ended_jobs_writers();
    END IF;
    -- A job behind the watermark that these transactions add has no row in ended_changes, so they must end first. Most
    -- take milliseconds. For a longer one the rollup stays where it is, and a later call looks again.
    FOR attempt IN 1 .. 10 LOOP
        EXIT WHEN r.writers = '{}';
        PERFORM pg_sleep(0.005);
        r.writers := ARRAY(SELECT w FROM unnest(:"schema".ended_jobs_writers()) AS w
                           WHERE w = ANY (r.writers) OR w = 'prepared');
    END LOOP;

    upto := CASE WHEN r.writers <> '{}' THEN r.counted_before ELSE coalesce((
        SELECT e.finished_at FROM :"schema".ended_jobs AS e
        WHERE e.finished_at > r.counted_before AND e.finished_at < r.goal
        ORDER BY e.finished_at OFFSET rows_max LIMIT 1), r.goal) END;
    IF :"schema".add_to_rollup(r.counted_before, upto, rows_max) THEN
        r.counted_before := upto;
        more := r.writers = '{}' AND upto < r.goal;
    ELSE
        more := true;
    END IF;
    UPDATE :"schema".rollup
    SET counted_before = r.counted_before, goal = r.goal, writers = r.writers,
        rolled_at = CASE WHEN more THEN '-infinity' ELSE clock_timestamp() END
    WHERE only_row;
    more := :"schema".measure_id_skew(rows_max) OR more;
    -- Updating a row of error_counts costs about ten times as much as counting a job.
    RETURN :"schema".total_errors(rows_max / 10 + 1) OR more;
END
$function$;

-- Counts the queued jobs into queued_counts, unless the last count is recent or another session is counting. A count
-- is reused for 50 times as long as it took, from 2 to 60 seconds, which keeps counting near 2% of one core.
CREATE FUNCTION :"schema".count_queued() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET work_mem = '64MB' AS $$
DECLARE
    began timestamptz := clock_timestamp();
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' OR NOT pg_try_advisory_xact_lock(
        'pg_class'::regclass::oid::integer, ':"schema".queued_counts'::regclass::oid::integer) THEN
        RETURN;
    END IF;
    IF EXISTS (SELECT FROM :"schema".queued_counts AS q
               WHERE q.scope = 'all' AND began BETWEEN q.counted_at AND q.recount_at) THEN
        RETURN;
    END IF;
    SET LOCAL enable_seqscan = on;
    DELETE FROM :"schema".queued_counts;
    INSERT INTO :"schema".queued_counts
        (scope, kind, jobs, due, oldest_due_at, counted_at, recount_at, retrying, suspended, keyed, queues)
    SELECT b.scope, b.kind, sum(b.jobs), sum(b.due), min(b.oldest_due_at), began, began, sum(b.retrying), sum(b.suspended),
           sum(b.keyed),
           jsonb_agg(jsonb_build_object('queue', b.queue, 'jobs', b.jobs, 'due', b.due, 'oldest_due_at', b.oldest_due_at,
                                        'keyed', b.keyed, 'oldest_keyed_at', b.oldest_keyed_at)) FILTER (WHERE b.for_worker)
    FROM (SELECT s.scope, g.kind, g.queue, g.for_worker, sum(g.jobs) AS jobs, sum(g.due) AS due,
                 min(g.oldest_due_at) AS oldest_due_at, sum(g.retrying) AS retrying, sum(g.suspended) AS suspended,
                 sum(g.keyed) AS keyed, min(g.oldest_keyed_at) AS oldest_keyed_at
          FROM :"schema".queued_groups(began) AS g
          CROSS JOIN LATERAL (VALUES ('all'), (coalesce('=' || :short_tenant(g.tenant), 'none'))) AS s(scope)
          GROUP BY 1, 2, 3, 4) AS b
    GROUP BY b.scope, b.kind;
    UPDATE :"schema".queued_counts
    SET recount_at = (SELECT clock_timestamp() + least(greatest(50 * (clock_timestamp() - began), '2 s'), '60 s'))
    WHERE scope = 'all';
END
$$;

-- Why a queued job is not due: retrying, suspended or scheduled. Null for any other job. All counts, filters and lists
-- use this definition. It reads only the job's row and is inlined, so it adds little to a scan.
CREATE FUNCTION :"schema".substate(job :"schema".open_jobs, at timestamptz)
    RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN job.run_after <= at OR job.state <> 'queued' THEN NULL
                WHEN job.run_after = :never THEN 'suspended'
                -- A duplicate that replaces the job clears its error.
                WHEN job.last_error IS NULL AND job.released_as = 'retrying' THEN 'scheduled'
                WHEN job.released_epoch = job.lease_epoch THEN job.released_as
                WHEN job.tries > 0 AND job.last_error IS NOT NULL THEN 'retrying'
                ELSE 'scheduled' END
$$;

-- Whether one of the steps at which a job is being suspended waits for its next try.
CREATE FUNCTION :"schema".retries_a_step(of_job uuid, names jsonb)
    RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    of_name text;
BEGIN
    FOR of_name IN SELECT jsonb_array_elements_text(names) LOOP
        IF (SELECT s.type = 'step' FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name) THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END
$$;
