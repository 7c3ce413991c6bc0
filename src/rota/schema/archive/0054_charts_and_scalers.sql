-- A tenant's charts outlast its jobs, and an autoscaler that may call demand may also call workers_needed.
-- oldest program: 23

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
    -- Nothing renews the count of a queue that has become short. The lock is that of count_queued.
    IF EXISTS (SELECT FROM :"schema".queued_counts AS q WHERE q.scope = 'all' AND q.counted_at < now() - interval '1 hour')
    THEN
        DELETE FROM :"schema".queued_counts WHERE (SELECT pg_try_advisory_xact_lock(
            'pg_class'::regclass::oid::integer, ':"schema".queued_counts'::regclass::oid::integer));
    END IF;
    RETURN complete;
END
$$;

-- The Helm chart calls either function. This matters where PUBLIC has no EXECUTE.
DO $$
DECLARE
    role text;
BEGIN
    FOR role IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS a
        WHERE p.pronamespace = quote_ident(:'schema')::regnamespace AND p.proname = 'demand' AND a.grantee <> p.proowner
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION :"schema".workers_needed TO %s', role);
    END LOOP;
END $$;
