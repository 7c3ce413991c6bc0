-- Tells apart the queued jobs that are retrying, suspended or scheduled, and charts the failed tries.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN released_as text,  -- retrying, suspended or scheduled: why a run ended with the job queued again
    ADD COLUMN released_epoch bigint;  -- the lease of that run. Sweeps, gateways and Rota 0.2.0 set neither column.

ALTER TABLE :"schema".queued_counts
    ADD COLUMN retrying bigint NOT NULL DEFAULT 0,
    ADD COLUMN suspended bigint NOT NULL DEFAULT 0;

ALTER TABLE :"schema".ended_changes
    ADD COLUMN retried integer NOT NULL DEFAULT 0;  -- 1 for a failed try that did not fail its job; jobs is then 0

ALTER TABLE :"schema".ended_series
    ADD COLUMN retried bigint NOT NULL DEFAULT 0;  -- the failed tries that did not fail their job

-- Why a queued job is not due: retrying, suspended or scheduled. Null for any other job. All counts, filters and lists
-- use this definition. It reads only the job's row and is inlined, so it adds little to a scan.
CREATE FUNCTION :"schema".substate(job :"schema".open_jobs, at timestamptz)
    RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE
AS $$
    SELECT CASE WHEN job.run_after <= at OR job.state <> 'queued' THEN NULL
                WHEN job.run_after = '9999-01-01 00:00+00' THEN 'suspended'  -- NEVER of rota.queue.steps
                -- A duplicate that replaces the job clears its error.
                WHEN job.last_error IS NULL AND job.released_as = 'retrying' THEN 'scheduled'
                WHEN job.released_epoch = job.lease_epoch THEN job.released_as
                WHEN job.tries > 0 AND job.last_error IS NOT NULL THEN 'retrying'
                ELSE 'scheduled' END
$$;

-- Whether one of the steps at which a job is being suspended waits for its next try.
CREATE FUNCTION :"schema".retries_a_step(of_job uuid, names jsonb)
    RETURNS boolean LANGUAGE plpgsql STABLE
AS $$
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

CREATE OR REPLACE FUNCTION :"schema".try_failed()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off' SET jit TO 'off'
AS $$
DECLARE
    job record;
BEGIN
    FOR job IN SELECT j.kind, j.tenant FROM :"schema".jobs AS j WHERE j.id = NEW.job_id AND j.state || '' <> 'failed' LOOP
        PERFORM :"schema".count_failure(NEW.job_id, NEW.epoch, job.kind, job.tenant, NEW.fingerprint, NEW.error_class,
                                   NEW.error, NEW.ended_at, false);
        INSERT INTO :"schema".ended_changes (finished_at, jobs, charted, kind, state, tenant, retried)
        VALUES (NEW.ended_at, 0, true, job.kind, 'queued', job.tenant, 1);
    END LOOP;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".add_to_rollup(since timestamptz, upto timestamptz, rows_max integer)
    RETURNS boolean LANGUAGE plpgsql SET enable_seqscan TO 'on' SET plan_cache_mode TO 'force_custom_plan' SET jit TO
        'off' SET work_mem TO '64MB'
AS $$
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
    ), by_tenant AS MATERIALIZED (
        SELECT CASE WHEN NOT c.charted OR c.finished_at < week_from THEN NULL
                    WHEN c.finished_at >= hour_from THEN date_bin('1 minute', c.finished_at, 'epoch')
                    WHEN c.finished_at >= day_from THEN date_bin('1 hour', c.finished_at, 'epoch')
                    ELSE date_bin('6 hours', c.finished_at, 'epoch') END AS at,
               c.tenant, c.kind, c.state, sum(c.jobs) AS jobs,
               sum(CASE WHEN c.wait_s IS NULL THEN 0 ELSE c.jobs END) AS started,
               coalesce(sum(c.jobs * c.wait_s), 0) AS wait_s, sum(c.retried) AS retried
        FROM (
            -- A change to a job that has not been counted is dropped: ended_jobs itself shows it.
            SELECT t.finished_at, t.jobs, t.charted, t.wait_s, t.kind, t.state, t.tenant, t.retried
            FROM taken AS t WHERE t.finished_at < since OR t.retried > 0
            UNION ALL
            SELECT e.finished_at, 1, true, :"schema".wait_s(e.created_at, e.run_after, e.started_at), e.kind, e.state,
                   e.tenant, 0
            FROM :"schema".ended_jobs AS e
            WHERE e.finished_at >= since AND e.finished_at < upto AND (SELECT verdict.complete FROM verdict)
        ) AS c
        GROUP BY 1, 2, 3, 4
    ), by_scope AS MATERIALIZED (
        SELECT b.at, coalesce('=' || b.tenant, 'none') COLLATE "C" AS scope, b.kind, b.state, b.jobs, b.started, b.wait_s,
               b.retried
        FROM by_tenant AS b
        UNION ALL
        SELECT b.at, 'all', b.kind, b.state, sum(b.jobs)::bigint, sum(b.started)::bigint, sum(b.wait_s),
               sum(b.retried)::bigint
        FROM by_tenant AS b GROUP BY b.at, b.kind, b.state
    ), charted AS (
        INSERT INTO :"schema".ended_series AS s
        SELECT chart.step_s, date_bin(make_interval(secs => chart.step_s), b.at, 'epoch'), b.scope, b.kind,
               sum(CASE WHEN b.state = 'done' THEN b.jobs ELSE 0 END),
               sum(CASE WHEN b.state = 'failed' THEN b.jobs ELSE 0 END), sum(b.started), sum(b.wait_s), sum(b.retried)
        FROM by_scope AS b
        JOIN (VALUES (60, hour_from), (3600, day_from), (21600, week_from)) AS chart (step_s, begins_at)
            ON b.at >= chart.begins_at
        GROUP BY 1, 2, 3, 4
        ON CONFLICT ON CONSTRAINT ended_series_pkey DO UPDATE
        SET done = s.done + excluded.done, failed = s.failed + excluded.failed, started = s.started + excluded.started,
            wait_s = s.wait_s + excluded.wait_s, retried = s.retried + excluded.retried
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
    -- A tenant's points go with its last job. A small table keeps them, for the charts of short-lived jobs.
    IF emptied <> '{}' AND EXISTS (SELECT FROM :"schema".ended_series OFFSET 20000) THEN
        DELETE FROM :"schema".ended_series AS s
        USING unnest(emptied) AS gone (scope), (
            SELECT 60, hour_from + n * interval '1 minute' FROM generate_series(0, 59) AS n
            UNION ALL
            SELECT 3600, day_from + n * interval '1 hour' FROM generate_series(0, 23) AS n
            UNION ALL
            SELECT 21600, week_from + n * interval '6 hours' FROM generate_series(0, 27) AS n) AS point (step_s, at)
        WHERE s.step_s = point.step_s AND s.at = point.at AND s.scope = gone.scope AND gone.scope LIKE '=%'
          AND NOT EXISTS (SELECT FROM :"schema".ended_counts AS n WHERE n.scope = gone.scope);
    END IF;
    -- Nothing renews the count of a queue that has become short. The lock is that of count_queued.
    IF EXISTS (SELECT FROM :"schema".queued_counts AS q WHERE q.scope = 'all' AND q.counted_at < now() - interval '1 hour')
    THEN
        DELETE FROM :"schema".queued_counts WHERE (SELECT pg_try_advisory_xact_lock(
            'pg_class'::regclass::oid::integer, ':"schema".queued_counts'::regclass::oid::integer));
    END IF;
    RETURN complete;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".count_queued()
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off' SET jit TO 'off' SET work_mem TO '64MB'
AS $$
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
    WITH by_tenant AS MATERIALIZED (
        SELECT o.tenant, o.kind, count(*) AS jobs, count(*) FILTER (WHERE o.run_after <= began) AS due,
               min(o.run_after) FILTER (WHERE o.run_after <= began) AS oldest_due_at,
               count(*) FILTER (WHERE :"schema".substate(o, began) = 'retrying') AS retrying,
               count(*) FILTER (WHERE :"schema".substate(o, began) = 'suspended') AS suspended
        FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued'
        GROUP BY o.tenant, o.kind
    )
    INSERT INTO :"schema".queued_counts
    SELECT coalesce('=' || b.tenant, 'none'), b.kind, b.jobs, b.due, b.oldest_due_at, began, began, b.retrying, b.suspended
    FROM by_tenant AS b
    UNION ALL
    SELECT 'all', b.kind, sum(b.jobs), sum(b.due), min(b.oldest_due_at), began, began, sum(b.retrying), sum(b.suspended)
    FROM by_tenant AS b GROUP BY b.kind;
    UPDATE :"schema".queued_counts
    SET recount_at = (SELECT clock_timestamp() + least(greatest(50 * (clock_timestamp() - began), '2 s'), '60 s'))
    WHERE scope = 'all';
END
$$;

-- Where new functions are private, the roles that may count jobs or release them may call these too.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_proc AS p CROSS JOIN aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) AS a
        WHERE p.pronamespace = quote_ident(:'schema')::regnamespace AND p.proname IN ('wait_s', 'suspend_at')
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION :"schema".substate, :"schema".retries_a_step TO %s', given.role);
    END LOOP;
END $$;
