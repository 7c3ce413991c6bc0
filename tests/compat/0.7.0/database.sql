--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: rota; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA rota;


--
-- Name: admission; Type: TYPE; Schema: rota; Owner: -
--

CREATE TYPE rota.admission AS (
	clock timestamp with time zone,
	cursors_at timestamp with time zone,
	keeps_places boolean,
	paused text[],
	pausers uuid[],
	stalled text[]
);


--
-- Name: new_job; Type: TYPE; Schema: rota; Owner: -
--

CREATE TYPE rota.new_job AS (
	kind text,
	priority integer,
	tenant text,
	dedupe_key text,
	dedupe_scope text,
	dedupe_window_s double precision,
	run_after timestamp with time zone,
	delay_s double precision,
	max_tries integer,
	trace text,
	place text,
	execution_id text,
	parent_id uuid,
	batch_id uuid,
	timeout_s double precision,
	after uuid[],
	if_failed text,
	needs text,
	tenant_from uuid,
	baggage text,
	expires_at timestamp with time zone,
	expires_s double precision,
	queue text,
	order_key text,
	limit_key text,
	key_concurrency integer,
	key_rate_count integer,
	key_rate_s double precision
);


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: pauses; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pauses (
    scope text NOT NULL,
    name text NOT NULL,
    note text,
    paused_by text NOT NULL,
    paused_at timestamp with time zone NOT NULL,
    until timestamp with time zone,
    job_ids uuid[],
    CONSTRAINT pauses_scope CHECK (((scope = ANY (ARRAY['kind'::text, 'tenant'::text, 'all'::text])) AND ((scope = 'all'::text) = (name = ''::text))))
);


--
-- Name: active_pauses(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.active_pauses(at timestamp with time zone) RETURNS SETOF rota.pauses
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".pauses AS p WHERE p.until IS NULL OR p.until > at
    UNION ALL
    -- Unlike a list of columns, this stays valid when `pauses` gets another one.
    SELECT p.* FROM "rota".queue_pauses AS q
    CROSS JOIN jsonb_populate_record(CAST(NULL AS "rota".pauses), to_jsonb(q) || '{"scope": "queue"}') AS p
    WHERE q.until IS NULL OR q.until > at
$$;


--
-- Name: steps; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.steps (
    job_id uuid NOT NULL,
    epoch bigint,
    suspended_epoch bigint,
    started_at timestamp with time zone,
    ended_at timestamp with time zone,
    due_at timestamp with time zone,
    number integer,
    tries integer DEFAULT 0 NOT NULL,
    child_id uuid,
    name text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL,
    state text NOT NULL,
    error_class text,
    error text,
    result text,
    turn bigint,
    after_turn bigint,
    abandoned boolean DEFAULT false NOT NULL,
    topic text COLLATE pg_catalog."C",
    timeout_at timestamp with time zone,
    message_number bigint,
    xact_id xid8,
    result_notes text,
    watched_epoch bigint,
    missed_turn bigint,
    end_reason text,
    follows_failure boolean DEFAULT false NOT NULL
)
WITH (fillfactor='90', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='20000');


--
-- Name: add_child(uuid, bigint, text, integer, jsonb, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_child(of_job uuid, of_epoch bigint, of_name text, of_number integer, options jsonb, payload jsonb, at timestamp with time zone) RETURNS rota.steps
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    clock  timestamptz := coalesce(at, now());
    child  record;
    stored "rota".steps;
BEGIN
    IF options ? 'order_key' THEN
        IF (SELECT o.order_key FROM "rota".open_jobs AS o WHERE o.id = of_job) = options ->> 'order_key' THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
                MESSAGE = 'rota: a child with the order_key of its parent could not start before the parent has ended';
        END IF;
    END IF;
    IF NOT "rota".begin_step(of_job, of_epoch, of_name, of_number, 'spawn', clock) THEN
        SELECT s.* INTO stored FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
        RETURN stored;
    END IF;
    child := "rota".add_job(options || jsonb_build_object('parent_id', of_job), payload, at);
    INSERT INTO "rota".dependencies (job_id, awaited_id, position, type, step)
    VALUES (of_job, child.id, 1, 'spawn', of_name);
    UPDATE "rota".steps AS s
    SET state = 'done', ended_at = clock, child_id = child.id, result = CASE WHEN NOT child.created THEN 'false' END
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO stored;
    RETURN stored;
END
$$;


--
-- Name: add_job(jsonb, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_job(options jsonb, payload jsonb, at timestamp with time zone, OUT id uuid, OUT created boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    job "rota".new_job := jsonb_populate_record(NULL::"rota".new_job, options);
BEGIN
    IF jsonb_strip_nulls(options) - '{kind,priority,tenant,max_tries,trace,parent_id,timeout_s}'::text[] = '{}' THEN
        SELECT e.id, e.created INTO id, created FROM "rota".enqueue(
            job.kind, payload, job.priority, job.tenant, max_tries => job.max_tries, trace => job.trace,
            parent_id => job.parent_id, timeout_s => job.timeout_s, at => at) AS e;
    ELSE
        SELECT e.id, e.created INTO id, created FROM "rota".add_jobs(ARRAY[job], ARRAY[payload], at) AS e;
    END IF;
END
$$;


--
-- Name: add_jobs(rota.new_job[], jsonb[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_jobs(jobs rota.new_job[], payloads jsonb[], at timestamp with time zone) RETURNS TABLE(number integer, id uuid, created boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
#variable_conflict use_column
DECLARE
    clock         timestamptz := coalesce(at, now());
    us            bigint := extract(epoch FROM coalesce(at, clock_timestamp())) * 1000000;
    tail          text := "rota".uuid_v7_tail();
    new_ids       uuid[];
    holders       uuid[];
    given         "rota".new_job;
    due_kinds     text[];
    routed_kinds  text[];     -- of the due jobs that name a queue
    routed_queues text[];
    awaited       uuid;
    after_numbers integer[];
    after_ids     uuid[];
    if_failed     text[];
    unkeyed       bigint := 0;
    job           record;
    holder        uuid;
    outcome       text;
    passed        uuid;       -- the job that has given up its key to this one
    previous      integer[];  -- for each job, the one before it with its order key
BEGIN
    FOR n IN 1 .. cardinality(jobs) LOOP
        given := jobs[n];
        -- uuid_v7_head, inlined.
        new_ids[n] := lpad(to_hex(((us + n) / 1000) << 16 | 28672 | ((us + n) % 1000) * 4096 / 1000), 16, '0') || tail;
        IF (given.run_after IS NULL OR given.run_after <= clock) AND coalesce(given.delay_s, 0) = 0 THEN
            IF given.queue IS NULL THEN
                due_kinds := array_append(due_kinds, given.kind);
            ELSE
                routed_kinds := array_append(routed_kinds, given.kind);
                routed_queues := array_append(routed_queues, given.queue);
            END IF;
        END IF;
        CONTINUE WHEN num_nonnulls(
            given.timeout_s, given.after, given.expires_at, given.expires_s, given.queue, given.order_key,
            given.limit_key, given.key_concurrency, given.key_rate_count, given.key_rate_s) = 0;
        PERFORM "rota".check_timeout(n, given.timeout_s), "rota".check_options(given);
        IF given.after IS NOT NULL THEN
            IF if_failed IS NULL THEN
                if_failed := ARRAY(SELECT j.if_failed FROM unnest(jobs) AS j);
            END IF;
            FOREACH awaited IN ARRAY given.after LOOP
                after_numbers := array_append(after_numbers, n);
                after_ids := array_append(after_ids, awaited);
            END LOOP;
        END IF;
    END LOOP;
    holders := new_ids;
    IF if_failed IS NOT NULL THEN
        PERFORM "rota".check_after(after_numbers, after_ids, if_failed, cardinality(jobs));
    END IF;

    -- Jobs without a key wait for no lock, so they are added in one statement.
    IF cardinality(jobs) > 1 OR given.dedupe_key IS NULL THEN
        INSERT INTO "rota".open_jobs
            (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
             execution_id, parent_id, batch_id, created_at, timeout_s, tenant_from, expires_at, expires_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, baggage, payload_notes)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant, j.dedupe_key,
               NULL, due, j.max_tries, j.trace, coalesce(j.place, 'worker'),
               j.execution_id, j.parent_id, j.batch_id, clock, j.timeout_s,
               j.tenant_from, "rota".deadline(j.expires_at, j.expires_s, due, at), j.expires_s,
               j.queue, j.order_key, j.limit_key, j.key_concurrency, j.key_rate_count,
               j.key_rate_s, j.baggage, CASE WHEN starts_with(j.needs, '{') THEN j.needs END
        FROM unnest(new_ids, payloads, jobs) AS j(id, payload)
        CROSS JOIN LATERAL (SELECT coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0)))) AS start(due)
        WHERE j.dedupe_key IS NULL AND "rota".job_ok(
            j.kind, j.payload, j.dedupe_key, j.dedupe_scope, j.run_after, j.delay_s, j.max_tries, j.place, j.dedupe_window_s);
        GET DIAGNOSTICS unkeyed = ROW_COUNT;
    END IF;

    IF unkeyed < cardinality(jobs) THEN
        -- The first invalid job, if there is one, sorts before all others and ends the call.
        FOR job IN
            SELECT j.*, checked.*
            FROM unnest(new_ids, payloads, jobs) WITH ORDINALITY AS j(id, payload)
            CROSS JOIN LATERAL (
                SELECT "rota".job_ok(j.kind, j.payload, j.dedupe_key, j.dedupe_scope, j.run_after, j.delay_s,
                                        j.max_tries, j.place, j.dedupe_window_s) IS TRUE AS valid,
                       CASE WHEN j.dedupe_scope IN ('replace', 'merge', 'debounce') THEN 'queued' ELSE j.dedupe_scope END
                           AS stored_scope
            ) AS checked
            WHERE j.id IS NOT NULL AND (j.dedupe_key IS NOT NULL OR NOT checked.valid)
            ORDER BY CASE WHEN NOT checked.valid THEN j.ordinality END NULLS LAST,
                     j.dedupe_key COLLATE "C", checked.stored_scope COLLATE "C", j.ordinality
        LOOP
            IF NOT job.valid THEN
                PERFORM "rota".refuse_job(job.ordinality, job.kind, job.payload, job.dedupe_key, job.dedupe_scope, job.run_after,
                                             job.delay_s, job.max_tries, job.place, job.dedupe_window_s);
            END IF;
            job.run_after := coalesce(job.run_after, clock + make_interval(secs => coalesce(job.delay_s, 0)));
            passed := NULL;

            -- A holder may end between the conflict and the lookup. The same key is then tried again, before any later
            -- key is taken.
            LOOP
                IF job.dedupe_scope = 'forever' THEN
                    INSERT INTO "rota".forever_keys (dedupe_key, job_id, created_at)
                    VALUES (job.dedupe_key, job.id, clock)
                    ON CONFLICT DO NOTHING;
                ELSIF job.dedupe_scope = 'throttle' THEN
                    INSERT INTO "rota".throttle_keys AS t (dedupe_key, job_id, until)
                    VALUES (job.dedupe_key, job.id, clock + make_interval(secs => job.dedupe_window_s))
                    ON CONFLICT (dedupe_key) DO UPDATE SET job_id = EXCLUDED.job_id, until = EXCLUDED.until
                    WHERE t.until <= clock;
                END IF;
                IF job.stored_scope = 'open' AND current_setting('transaction_isolation') <> 'read committed' THEN
                    EXIT WHEN "rota".insert_despite_snapshot(job, clock, at);
                ELSIF job.stored_scope IN ('open', 'queued') OR FOUND THEN
                    EXIT WHEN "rota".insert_keyed_job(job, clock, at);
                END IF;
                holder := "rota".key_holder(job.dedupe_key, job.stored_scope);
                CONTINUE WHEN holder IS NULL;
                IF job.order_key IS NOT NULL AND previous IS NULL THEN
                    previous := ARRAY(SELECT lag(j.ordinality) OVER (PARTITION BY j.order_key ORDER BY j.ordinality)
                                      FROM unnest(jobs) WITH ORDINALITY AS j ORDER BY j.ordinality);
                END IF;
                outcome := "rota".apply_duplicate(holder, jobs[job.ordinality], job.id, job.payload, job.ordinality,
                                                holders[previous[job.ordinality]], at);
                IF outcome = 'joined' THEN
                    holders[job.ordinality] := holder;
                    EXIT;
                ELSIF outcome = 'follows' THEN
                    passed := holder;
                END IF;
            END LOOP;

            -- The next job may be its duplicate, so its dependencies are stored at once.
            IF holders[job.ordinality] = job.id AND (job.after <> '{}' OR passed IS NOT NULL) THEN
                PERFORM "rota".hold_job(job.id, job.after, job.if_failed, passed);
            END IF;
        END LOOP;
    END IF;

    IF after_ids IS NOT NULL THEN
        PERFORM "rota".hold_after(after_numbers, after_ids, if_failed, holders,
                                ARRAY(SELECT j.dedupe_key IS NULL FROM unnest(jobs) AS j));
    END IF;
    IF due_kinds IS NOT NULL THEN
        PERFORM "rota".wake(due_kinds, clock);
    END IF;
    -- A worker that has muted a kind polls only its own queues, so these jobs are offered in any case.
    IF routed_kinds IS NOT NULL THEN
        PERFORM "rota".offer_jobs(j.kind, j.queue, count(*), clock)
        FROM unnest(routed_kinds, routed_queues) AS j(kind, queue) GROUP BY j.kind, j.queue;
    END IF;
    FOR n IN 1 .. cardinality(jobs) LOOP
        number := n;
        id := holders[n];
        created := id = new_ids[n];
        RETURN NEXT;
    END LOOP;
END
$$;


--
-- Name: schedules; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.schedules (
    tenant text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL,
    payload jsonb NOT NULL,
    cron text,
    tz text,
    every_s double precision,
    priority integer NOT NULL,
    max_tries integer,
    timeout_s double precision,
    queue text,
    expires_s double precision,
    metadata jsonb NOT NULL,
    paused boolean NOT NULL,
    created_at timestamp with time zone NOT NULL,
    timing_set_at timestamp with time zone NOT NULL,
    due_at timestamp with time zone,
    last_due_at timestamp with time zone,
    last_job_id uuid,
    error text,
    retry_at timestamp with time zone,
    order_key text,
    limit_key text,
    key_concurrency integer,
    key_rate_count integer,
    key_rate_s double precision,
    replaced_timings jsonb DEFAULT '[]'::jsonb NOT NULL,
    manual_run_at timestamp with time zone,
    payload_notes text,
    CONSTRAINT schedules_check CHECK (((cron IS NULL) <> (every_s IS NULL)))
);


--
-- Name: add_manual_run(rota.schedules, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_manual_run(s rota.schedules, at timestamp with time zone, OUT id uuid, OUT created boolean) RETURNS record
    LANGUAGE sql
    SET "TimeZone" TO 'UTC'
    AS $$
    SELECT * FROM "rota".add_job(
        to_jsonb(s) || jsonb_build_object(
            'tenant', nullif(s.tenant, ''), 'dedupe_key', "rota".schedule_key(s), 'dedupe_scope', 'open',
            'needs', s.payload_notes,  -- see the fragment notes_of
            'trace', chr(10) || (s.metadata || jsonb_build_object(
                'schedule', jsonb_build_object('name', s.name, 'due_at', coalesce(at, now()))))::text),
        s.payload, at)
$$;


--
-- Name: add_pending_success(uuid, bigint, text, jsonb, text, rota.new_job[], jsonb[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_pending_success(of_job uuid, of_epoch bigint, held_by text, result jsonb, notes text, jobs rota.new_job[], payloads jsonb[]) RETURNS TABLE(batch_id uuid)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    job   record;
    split record;
BEGIN
    SELECT o.started_at, o.heartbeat_at, o.leased_by, o.batch_id, o.dedupe_key, o.dedupe_scope INTO job
    FROM "rota".open_jobs AS o
    WHERE o.id = of_job AND o.lease_epoch = of_epoch AND o.state || '' = 'leased'
      AND o.leased_by = coalesce(held_by, o.leased_by) AND o.cancel_asked_at IS NULL
    FOR KEY SHARE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    INSERT INTO "rota".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended)
    VALUES (of_job, of_epoch, job.started_at, job.heartbeat_at, clock_timestamp(), job.leased_by, 'done');
    -- A follow-up with the job's own key would be its duplicate. It waits, with those behind it in its order key.
    SELECT array_agg(jobs[n] ORDER BY n) FILTER (WHERE NOT waits) AS jobs,
           array_agg(payloads[n] ORDER BY n) FILTER (WHERE NOT waits) AS payloads,
           array_agg(to_jsonb(jobs[n]) ORDER BY n) FILTER (WHERE waits) AS later_jobs,
           array_agg(payloads[n] ORDER BY n) FILTER (WHERE waits) AS later_payloads
    INTO split FROM (
        SELECT f.ordinality AS n,
               bool_or(job.dedupe_scope = 'open' AND f.dedupe_scope = 'open' AND f.dedupe_key = job.dedupe_key)
                   OVER (PARTITION BY f.order_key, CASE WHEN f.order_key IS NULL THEN f.ordinality END
                         ORDER BY f.ordinality) IS TRUE AS waits
        FROM unnest(jobs) WITH ORDINALITY AS f
    ) AS given;
    INSERT INTO "rota".pending_successes VALUES (of_job, of_epoch, result, split.later_jobs, split.later_payloads, notes);
    IF split.payloads IS NOT NULL THEN
        PERFORM FROM "rota".add_jobs(split.jobs, split.payloads, NULL);
    END IF;
    IF split.later_payloads IS NOT NULL THEN
        -- An invalid follow-up must fail this transaction, so they are added without their keys and rolled back.
        BEGIN
            PERFORM FROM "rota".add_jobs(
                ARRAY(SELECT jsonb_populate_record(NULL:: "rota".new_job, f - '{dedupe_key,dedupe_scope,dedupe_window_s}'::text[])
                      FROM unnest(split.later_jobs) AS f),
                split.later_payloads, NULL);
            RAISE SQLSTATE 'RT000';
        EXCEPTION WHEN SQLSTATE 'RT000' THEN
        END;
    END IF;
    RETURN QUERY SELECT job.batch_id;
END
$$;


--
-- Name: add_starts(text, double precision, timestamp with time zone, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_starts(of_kind text, window_s double precision, at timestamp with time zone, added bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    slice timestamptz := "rota".slice_at(at, window_s);
    total bigint;
BEGIN
    INSERT INTO "rota".starts AS s (kind, slice_at, jobs) VALUES (of_kind, slice, added)
    ON CONFLICT ON CONSTRAINT starts_pkey DO UPDATE SET jobs = s.jobs + EXCLUDED.jobs
    RETURNING s.jobs INTO total;
    IF total = added THEN
        DELETE FROM "rota".starts AS s WHERE s.kind = of_kind AND s.slice_at < slice - make_interval(secs => window_s * 2);
    END IF;
END
$$;


--
-- Name: add_to_rollup(timestamp with time zone, timestamp with time zone, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_to_rollup(since timestamp with time zone, upto timestamp with time zone, rows_max integer) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'on'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    SET work_mem TO '64MB'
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
        DELETE FROM "rota".ended_changes AS c
        WHERE c.ctid = ANY (ARRAY(SELECT some_of.ctid FROM "rota".ended_changes AS some_of LIMIT rows_max))
        RETURNING c.*
    ), verdict AS MATERIALIZED (
        SELECT count(*) < rows_max AS complete FROM taken
    ), to_measure_again AS (
        UPDATE "rota".rollup AS r
        SET measured_before = least(r.measured_before, (SELECT min(t.finished_at) FROM taken AS t WHERE t.jobs > 0))
        WHERE r.only_row
    ), by_tenant AS MATERIALIZED (
        SELECT CASE WHEN NOT c.charted OR c.finished_at < week_from THEN NULL
                    WHEN c.finished_at >= hour_from THEN date_bin('1 minute', c.finished_at, 'epoch')
                    WHEN c.finished_at >= day_from THEN date_bin('1 hour', c.finished_at, 'epoch')
                    ELSE date_bin('6 hours', c.finished_at, 'epoch') END AS at,
               c.tenant, c.kind, c.state, sum(c.jobs) AS jobs,
               sum(CASE WHEN c.wait_s IS NULL THEN 0 ELSE c.jobs END) AS started,
               coalesce(sum(c.jobs * c.wait_s), 0) AS wait_s, sum(c.retried) AS retried,
               sum(CASE WHEN c.run_s IS NULL THEN 0 ELSE c.jobs END) AS timed, coalesce(sum(c.jobs * c.run_s), 0) AS run_s
        FROM (
            -- A change to a job that has not been counted is dropped: ended_jobs itself shows it.
            SELECT t.finished_at, t.jobs, t.charted, t.wait_s, t.kind, t.state, t.tenant, t.retried, t.run_s
            FROM taken AS t WHERE t.finished_at < since OR t.retried > 0
            UNION ALL
            SELECT e.finished_at, 1, true, "rota".wait_s(e.created_at, e.run_after, e.started_at), e.kind, e.state,
                   e.tenant, 0, CASE WHEN e.state = 'done' AND isfinite(e.started_at) AND isfinite(e.finished_at)
         THEN greatest(date_part('epoch', e.finished_at - e.started_at), 0) END
            FROM "rota".ended_jobs AS e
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
        INSERT INTO "rota".ended_series AS s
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
        INSERT INTO "rota".ended_counts AS n
        SELECT b.scope, b.kind, b.state, sum(b.jobs) FROM by_scope AS b WHERE b.state <> 'queued' GROUP BY 1, 2, 3
        ON CONFLICT ON CONSTRAINT ended_counts_pkey DO UPDATE SET jobs = n.jobs + excluded.jobs
        RETURNING n.scope, n.jobs
    )
    SELECT verdict.complete, ARRAY(SELECT DISTINCT counted.scope FROM counted WHERE counted.jobs = 0)
    FROM verdict INTO complete, emptied;

    DELETE FROM "rota".ended_counts AS n WHERE n.scope = ANY (emptied) AND n.jobs = 0;
    DELETE FROM "rota".ended_series AS s
    WHERE s.step_s = 60 AND s.at < hour_from OR s.step_s = 3600 AND s.at < day_from
       OR s.step_s = 21600 AND s.at < week_from;
    -- Nothing renews the count of a queue that has become short. The lock is that of count_queued.
    IF EXISTS (SELECT FROM "rota".queued_counts AS q WHERE q.scope = 'all' AND q.counted_at < now() - interval '1 hour')
    THEN
        DELETE FROM "rota".queued_counts WHERE (SELECT pg_try_advisory_xact_lock(
            'pg_class'::regclass::oid::integer, '"rota".queued_counts'::regclass::oid::integer));
    END IF;
    RETURN complete;
END
$$;


--
-- Name: add_webhook_target(text, text[], text, text, text, text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.add_webhook_target(url text, event_types text[] DEFAULT '{*}'::text[], tenant text DEFAULT NULL::text, INOUT secret text DEFAULT NULL::text, description text DEFAULT ''::text, owners text[] DEFAULT '{}'::text[], OUT id uuid) RETURNS record
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_variable
DECLARE
    encoded text := regexp_replace(btrim(secret, E' \t\r\n'), '^whsec_', '');
    key     bytea := sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()));
    problem text;
BEGIN
    url := btrim(url, E' \t\r\n');
    IF secret IS NOT NULL THEN
        key := CASE WHEN encoded ~ '^[A-Za-z0-9+/]+={0,2}$' AND length(encoded) % 4 = 0
                    THEN decode(encoded, 'base64') ELSE '' END;
    END IF;
    problem := CASE
        WHEN url IS NULL OR length(url) > 2000 OR url !~* '^https?://[^\s/?#@]+([/?#]\S*)?$'
            THEN 'url: use http:// or https://, no user name or password, and at most 2,000 characters'
        WHEN coalesce(cardinality(event_types), 0) NOT BETWEEN 1 AND 100 OR array_ndims(event_types) > 1
             OR EXISTS (SELECT FROM unnest(event_types) AS pattern
                        WHERE pattern IS NULL OR length(pattern) > 200
                           OR pattern !~ '^([A-Za-z0-9_:/-]+\.)*([A-Za-z0-9_:/-]+|\*)$')
            THEN 'event_types: use 1 to 100 patterns such as order.paid, order.* or *'
        WHEN length(tenant) NOT BETWEEN 1 AND 200
            THEN 'tenant: use 1 to 200 characters, or null for the events of all tenants'
        WHEN length(key) NOT BETWEEN 24 AND 64
            THEN 'secret: use whsec_ followed by 24 to 64 bytes in base64, or null to generate one'
        WHEN length(description) > 500
            THEN 'description: use at most 500 characters'
        WHEN cardinality(owners) > 20 OR array_ndims(owners) > 1
             OR EXISTS (SELECT FROM unnest(owners) AS owner WHERE coalesce(length(owner), 0) NOT BETWEEN 1 AND 200)
            THEN 'owners: use at most 20 names of 1 to 200 characters'
    END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: invalid ' || problem;
    END IF;
    id := "rota".uuid_v7_head(clock_timestamp(), 0) || "rota".uuid_v7_tail();
    INSERT INTO "rota".webhook_targets (id, url, tenant, event_types, description, owners)
    VALUES (id, url, tenant, event_types, coalesce(description, ''), coalesce(owners, '{}'));
    INSERT INTO "rota".webhook_secrets (target_id, key) VALUES (id, key);
    secret := 'whsec_' || replace(encode(key, 'base64'), E'\n', '');
END
$_$;


--
-- Name: admit(timestamp with time zone, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.admit(at timestamp with time zone, keeps_places boolean, OUT kinds text[], OUT due_at timestamp with time zone, OUT work_at timestamp with time zone, OUT expires boolean) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    most CONSTANT integer := 1000;
    a          "rota".admission;
    since      timestamptz;
    scan_time  interval;  -- set if a scan without cursors has met many dead rows
    pages      bigint := "rota".pages_read();
    changes    bigint;
    order_keys text[];
    limit_keys text[];
    ended      text[];
BEGIN
    a.clock := coalesce(at, now());
    work_at := "rota".conditions_due_at();
    IF (work_at <= a.clock) IS NOT TRUE THEN
        kinds := '{}';
        RETURN;
    ELSIF NOT pg_try_advisory_xact_lock(hashtextextended('rota' || ' admission', 0)) THEN
        RETURN;
    END IF;
    since := (SELECT c.due_at FROM "rota".key_cursor('', 'all', a.clock) AS c);
    IF since IS NULL AND at IS NULL AND "rota".pages_read() - pages > 8 THEN
        -- The first scan has marked the dead index entries, unless an old snapshot still needs them.
        pages := "rota".pages_read();
        PERFORM "rota".conditions_due_at();
        scan_time := CASE WHEN "rota".pages_read() - pages > 8 THEN clock_timestamp() - statement_timestamp() END;
    END IF;
    a.cursors_at := CASE WHEN since IS NOT NULL OR scan_time IS NOT NULL THEN a.clock END;
    a.keeps_places := keeps_places AND a.cursors_at IS NULL;
    since := coalesce(since, '-infinity');

    WITH parked AS (
        UPDATE "rota".open_jobs AS j
        SET key_stage = CASE WHEN j.order_key IS NULL THEN 'limit' ELSE 'order' END,
            key_xact = CASE WHEN j.order_key IS NULL THEN pg_current_xact_id() ELSE j.key_xact END,
            parked_at = coalesce(j.parked_at, j.run_after), run_after = '9999-01-01 00:00+00'
        WHERE j.ctid = ANY (ARRAY(
            SELECT o.ctid FROM "rota".open_jobs AS o
            WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL
              AND o.run_after BETWEEN since AND a.clock AND o.state || '' = 'queued'
            ORDER BY o.run_after, o.id LIMIT most FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING j.key_stage AS type, coalesce(j.order_key, j.limit_key) AS key, false AS is_end
    ), over AS (
        DELETE FROM "rota".key_holds AS h
        WHERE h.ctid = ANY (ARRAY(SELECT d.ctid FROM "rota".key_holds AS d WHERE d.until BETWEEN since AND a.clock
                                  ORDER BY d.until LIMIT most))
        RETURNING CASE h.type WHEN 'contest' THEN 'limit' ELSE h.type END, h.key, h.reason IS NULL AND h.job_id IS NOT NULL
    )
    SELECT array_agg(k.key) FILTER (WHERE k.type = 'order'), array_agg(k.key) FILTER (WHERE k.type = 'limit'),
           array_agg(k.key) FILTER (WHERE k.type = 'limit' AND k.has_only_ends), sum(k.count),
           (SELECT true FROM "rota".open_jobs AS o WHERE o.started_at IS NULL AND o.expires_at BETWEEN since AND a.clock
            ORDER BY o.expires_at LIMIT 1)
    INTO order_keys, limit_keys, ended, changes, expires
    FROM (SELECT one.type, one.key, bool_and(one.is_end) AS has_only_ends, count(*)
          FROM (SELECT * FROM parked UNION ALL SELECT * FROM over) AS one GROUP BY one.type, one.key) AS k;

    IF array_position(limit_keys, NULL) IS NOT NULL THEN
        INSERT INTO "rota".key_holds (until, type, key)
        SELECT DISTINCT a.clock, 'limit', o.limit_key FROM "rota".open_jobs AS o
        WHERE o.limit_key IS NOT NULL AND o.key_stage = 'limit';
        limit_keys := array_remove(limit_keys, NULL);
    END IF;
    pages := "rota".pages_read();
    IF order_keys <> '{}' THEN
        SELECT first.kinds, first.due_at, limit_keys || first.more_keys, CASE WHEN first.more_keys IS NULL THEN ended END
        INTO kinds, due_at, limit_keys, ended FROM "rota".give_turns(order_keys, a) AS first(kinds, due_at, more_keys);
    END IF;
    IF limit_keys <> '{}' THEN
        SELECT admit.kinds || more.kinds, least(admit.due_at, more.due_at) INTO kinds, due_at
        FROM "rota".assign_places(limit_keys, ended, a) AS more;
    END IF;
    kinds := coalesce(kinds, '{}');

    IF a.cursors_at IS NOT NULL
       AND "rota".pages_read() - pages > 50 * cardinality(order_keys || limit_keys) + 10 * cardinality(kinds) THEN
        PERFORM "rota".save_key_cursors(order_keys, limit_keys, a.clock);
    END IF;
    IF scan_time IS NOT NULL AND changes < most AND order_keys || limit_keys <> '{}' THEN
        INSERT INTO "rota".key_holds (until, type, key, reason, due_at, server_start)
        VALUES (a.clock + least(greatest(20 * scan_time, '0.25 s'), '10 s'), 'cursor', '', 'all',
                a.clock - interval '0.1 s', pg_postmaster_start_time());
    END IF;
    IF kinds <> '{}' THEN
        PERFORM "rota".wake(ARRAY(SELECT DISTINCT unnest(kinds)), at);
    END IF;
END
$$;


--
-- Name: key_holds; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.key_holds (
    id bigint NOT NULL,
    until timestamp with time zone NOT NULL,
    type text NOT NULL,
    key text COLLATE pg_catalog."C",
    reason text,
    job_id uuid,
    starts integer,
    priority integer,
    due_at timestamp with time zone,
    admitted uuid[],
    open_xacts xid8[],
    next_xact xid8,
    server_start timestamp with time zone
)
WITH (autovacuum_vacuum_threshold='2000', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_cost_delay='0');


--
-- Name: open_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.open_jobs (
    id uuid NOT NULL,
    run_after timestamp with time zone DEFAULT now() NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    started_at timestamp with time zone,
    heartbeat_at timestamp with time zone,
    lease_until timestamp with time zone,
    cancel_asked_at timestamp with time zone,
    lease_epoch bigint DEFAULT 0 NOT NULL,
    priority integer DEFAULT 0 NOT NULL,
    tries integer DEFAULT 0 NOT NULL,
    max_tries integer,
    kind text NOT NULL,
    state text DEFAULT 'queued'::text NOT NULL,
    place text DEFAULT 'worker'::text NOT NULL,
    tenant text,
    dedupe_key text,
    dedupe_scope text,
    leased_by text,
    last_error text,
    execution_id text,
    trace text,
    payload jsonb NOT NULL,
    progress jsonb,
    parent_id uuid,
    batch_id uuid,
    counted boolean DEFAULT false NOT NULL,
    timeout_s double precision,
    awaited boolean,
    own_run_after timestamp with time zone,
    crashes integer,
    solo_crashes integer,
    solo_epoch bigint,
    once_epoch bigint,
    again_epoch bigint,
    compensates boolean,
    compensation_asked_at timestamp with time zone,
    compensation_epoch bigint,
    compensation_reason text,
    lease_generation bigint,
    queue text,
    order_key text COLLATE pg_catalog."C",
    limit_key text COLLATE pg_catalog."C",
    key_concurrency integer,
    key_rate_count integer,
    key_rate_s double precision,
    expires_at timestamp with time zone,
    key_stage text,
    parked_at timestamp with time zone,
    has_turn boolean,
    released_as text,
    released_epoch bigint,
    needs text,
    set_aside_for integer,
    set_aside_due timestamp with time zone,
    tenant_from uuid,
    baggage text,
    awaited_results uuid[],
    expires_s double precision,
    on_duplicate text,
    replaced_as uuid,
    key_xact xid8 DEFAULT pg_current_xact_id(),
    redeliveries integer,
    payload_notes text,
    received_notes text,
    start_claim bigint,
    prefetch_epoch bigint,
    grace_until timestamp with time zone,
    placed_epoch bigint,
    interrupted_epoch bigint,
    progress_step integer,
    replace_key text,
    again_progress jsonb,
    CONSTRAINT open_jobs_state CHECK ((state = ANY (ARRAY['queued'::text, 'leased'::text])))
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='2000', autovacuum_analyze_scale_factor='0.05', autovacuum_analyze_threshold='2000', autovacuum_vacuum_cost_delay='0');


--
-- Name: admitted_jobs(text, rota.key_holds); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.admitted_jobs(of_key text, c rota.key_holds) RETURNS SETOF rota.open_jobs
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".open_jobs AS o WHERE c.admitted IS NULL AND o.limit_key = of_key AND o.key_stage = 'admitted'
    UNION ALL
    SELECT * FROM "rota".open_jobs AS o
    WHERE o.id = ANY (c.admitted) AND concat(o.key_stage, ' ', o.limit_key) = 'admitted ' || of_key
$$;


--
-- Name: alert_job_failed(text, text, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.alert_job_failed(tenant text, kind text, data jsonb, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF kind <> 'rota.webhook' THEN
        PERFORM "rota".webhook_alert('rota.job.failed', kind, data, tenant);
        RETURN;
    END IF;
    -- A delivery is still pending here only if a crash ended its last try, which no later claim would log.
    WITH failed AS (
        UPDATE "rota".webhook_event_deliveries AS d SET state = 'failed', changed_at = now()
        WHERE d.id = (SELECT own.id FROM "rota".webhook_event_deliveries AS own
                      WHERE own.id = (SELECT "rota".webhook_delivery_of(e.payload) FROM "rota".ended_jobs AS e
                                      WHERE e.id = (data ->> 'job_id')::uuid)
                        AND own.job_id = (data ->> 'job_id')::uuid AND own.state || '' = 'pending'
                      FOR NO KEY UPDATE SKIP LOCKED)
        RETURNING d.id, d.target_id, d.job_id
    )
    INSERT INTO "rota".webhook_tries (delivery_id, target_id, started_at, error)
    SELECT failed.id, failed.target_id, y.started_at,
           'The worker stopped during this try; the target may have received the request'
    FROM failed JOIN "rota".tries AS y ON y.job_id BETWEEN failed.job_id AND failed.job_id
    WHERE y.ended IN ('lost', 'fenced')
    ON CONFLICT DO NOTHING;
END
$$;


--
-- Name: alert_new_error_group(text, text, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.alert_new_error_group(tenant text, kind text, data jsonb, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF kind <> 'rota.webhook' THEN
        PERFORM "rota".webhook_alert('rota.error_group.created', kind, data, tenant);
    END IF;
END
$$;


--
-- Name: announce_step(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.announce_step() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM pg_notify('rota_wake', '?' || NEW.job_id) WHERE "rota".may_notify();
    RETURN NULL;
END
$$;


--
-- Name: append_to_stream(uuid, bigint, text, bigint, jsonb, bigint, bigint, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.append_to_stream(of_job uuid, of_epoch bigint, holder text, of_sequence bigint, given jsonb, items_max bigint, bytes_max bigint, clock timestamp with time zone) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
    stream "rota".streams;
BEGIN
    PERFORM FROM "rota".open_jobs AS o
    WHERE o.id = of_job AND o.lease_epoch = of_epoch AND o.state || '' = 'leased'
      AND o.leased_by = coalesce(holder, o.leased_by)
    FOR KEY SHARE SKIP LOCKED;
    IF NOT FOUND THEN
        PERFORM FROM "rota".open_jobs AS o
        WHERE o.id = of_job AND o.lease_epoch = of_epoch AND o.state || '' = 'leased'
          AND o.leased_by = coalesce(holder, o.leased_by);
        RETURN CASE WHEN FOUND THEN 'busy' ELSE 'lost' END;
    END IF;
    SELECT s.* INTO stream FROM "rota".streams AS s WHERE s.job_id = of_job FOR NO KEY UPDATE;
    IF NOT FOUND THEN
        INSERT INTO "rota".streams (job_id) VALUES (of_job) ON CONFLICT DO NOTHING;
        SELECT s.* INTO stream FROM "rota".streams AS s WHERE s.job_id = of_job FOR NO KEY UPDATE;
    END IF;
    IF (stream.epoch, stream.sequence) < (of_epoch, of_sequence) THEN
        WITH emitted AS MATERIALIZED (
            SELECT * FROM ROWS FROM (jsonb_to_recordset(given)
                AS (value text, step text, tries integer, after_step text, place integer, calls integer)) WITH ORDINALITY
        ), fresh AS MATERIALIZED (
            SELECT e.*, stream.items + row_number() OVER so_far AS items,
                   stream.bytes + sum(octet_length(e.value)) OVER so_far AS bytes
            FROM emitted AS e
            WHERE e.value IS NOT NULL AND CASE WHEN e.place IS NULL OR NOT stream.has_steps THEN true ELSE (
                SELECT true FROM "rota".stream_items AS i
                WHERE i.job_id = of_job AND i.after_step = e.after_step AND i.place = e.place
                  AND (i.value = e.value OR i.number + 0 >= stream.retried_at AND e.calls < (
                      SELECT count(s.number) FROM "rota".steps AS s WHERE s.job_id = of_job))
                LIMIT 1) IS NULL END
            WINDOW so_far AS (ORDER BY e.ordinality)
        ), added AS (
            INSERT INTO "rota".stream_items
                (job_id, number, epoch, emitted_at, tries, place, after_step, step, value)
            SELECT of_job, f.items - 1, of_epoch, clock, f.tries, f.place, f.after_step, f.step, f.value
            FROM fresh AS f WHERE f.items <= items_max AND f.bytes <= bytes_max
            RETURNING octet_length(value) AS bytes
        )
        UPDATE "rota".streams AS s
        SET items = s.items + total.items, bytes = s.bytes + total.bytes, epoch = of_epoch, sequence = of_sequence,
            is_full = total.items < (SELECT count(*) FROM fresh),
            has_steps = s.has_steps OR EXISTS (SELECT FROM emitted AS e WHERE e.calls > 0)
        FROM (SELECT count(*) AS items, coalesce(sum(added.bytes), 0) AS bytes FROM added) AS total
        WHERE s.job_id = of_job
        RETURNING s.is_full INTO stream.is_full;
        -- A connection that listens shares this lock. If there is none, the next one waits for this commit.
        IF NOT pg_try_advisory_xact_lock(hashtextextended('rota' || '_streams', 0)) THEN
            PERFORM pg_notify('rota' || '_streams', of_job::text);
        END IF;
    END IF;
    RETURN CASE WHEN stream.is_full THEN 'full' ELSE 'stored' END;
END
$$;


--
-- Name: apply_dependency_changes(xid8[], bigint[], text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_dependency_changes(xacts xid8[], change_ids bigint[], timeout text) RETURNS boolean
    LANGUAGE plpgsql
    SET lock_timeout TO '0'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    own        xid8 := pg_current_xact_id();
    newest     bigint := coalesce((SELECT max(c.id) FROM "rota".dependency_changes AS c WHERE c.xact = own), 0);
    awaited    uuid[];
    dependents uuid[];
    epochs     bigint[];
    ended_ids  uuid[];
    test_time  timestamptz;
    clock      timestamptz;
BEGIN
    PERFORM set_config('lock_timeout', timeout, true);
    -- The number of rounds bounds the duration of a commit.
    FOR round IN 1 .. 1000 LOOP
        WITH taken AS (
            DELETE FROM "rota".dependency_changes AS c USING unnest(xacts, change_ids) AS given(xact, id)
            WHERE c.xact = given.xact AND c.id BETWEEN given.id AND given.id
            RETURNING c.*
        )
        SELECT array_agg(taken.job_id) FILTER (WHERE NOT taken.is_dependent),
               array_agg(taken.job_id) FILTER (WHERE taken.is_dependent),
               array_agg(taken.suspended_epoch) FILTER (WHERE taken.is_dependent), max(taken.at)
        INTO awaited, dependents, epochs, test_time FROM taken;
        clock := coalesce(test_time, clock_timestamp());
        IF dependents IS NOT NULL THEN
            PERFORM "rota".wake_suspended(d.id, d.epoch, clock) FROM unnest(dependents, epochs) AS d(id, epoch) ORDER BY d.id;
        END IF;
        ended_ids := CASE WHEN awaited IS NOT NULL THEN "rota".copy_outcomes(awaited, test_time) END;
        IF ended_ids <> '{}' THEN
            PERFORM "rota".hand_over(e.job_id, NULL, test_time)
            FROM (SELECT DISTINCT e.job_id FROM "rota".standby_enqueues AS e WHERE e.job_id = ANY (ended_ids) ORDER BY 1) AS e;
            PERFORM "rota".wake_joins(ended_ids, clock);
            dependents := dependents || ARRAY(SELECT d.job_id FROM "rota".dependencies AS d
                                              WHERE d.awaited_id = ANY (ended_ids) AND d.type IN ('after', 'duplicate'));
        END IF;
        IF dependents <> '{}' THEN
            PERFORM "rota".start_or_cancel_dependents(dependents, clock, test_time);
        END IF;
        SELECT array_agg(c.xact), array_agg(c.id), max(c.id) INTO xacts, change_ids, newest
        FROM "rota".dependency_changes AS c WHERE c.xact = own AND c.id > newest;
        EXIT WHEN change_ids IS NULL;
    END LOOP;
    RETURN true;
-- PostgreSQL reports a lock timeout as a cancellation if the lock is granted at that very moment.
EXCEPTION WHEN lock_not_available OR deadlock_detected OR query_canceled THEN
    RETURN false;
END
$$;


--
-- Name: apply_duplicate(uuid, rota.new_job, uuid, jsonb, bigint, uuid, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_duplicate(job_id uuid, duplicate rota.new_job, new_id uuid, new_payload jsonb, number bigint, previous uuid, at timestamp with time zone) RETURNS text
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    way     text := duplicate.dedupe_scope;
    changes boolean := way IN ('replace', 'merge', 'debounce');
    notes   text := CASE WHEN starts_with(duplicate.needs, '{') THEN duplicate.needs END;
    added   jsonb := new_payload;
    due     timestamptz;
    job     "rota".open_jobs;
BEGIN
    IF changes THEN
        SELECT * INTO job FROM "rota".open_jobs AS o WHERE o.id = job_id AND o.state || o.dedupe_scope = 'queuedqueued'
        FOR NO KEY UPDATE;
    ELSE
        SELECT * INTO job FROM "rota".open_jobs AS o WHERE o.id = job_id;
    END IF;
    IF NOT FOUND THEN
        RETURN CASE WHEN way IN ('forever', 'throttle') THEN 'joined' END;
    END IF;
    IF (changes OR way = 'queued') AND NOT "rota".can_stand_in(job, duplicate, new_id, previous) THEN
        UPDATE "rota".open_jobs AS j SET dedupe_key = NULL, dedupe_scope = NULL
        WHERE j.id = job_id AND j.state || '' = 'queued';
        RETURN CASE WHEN way IN ('replace', 'debounce') AND job.kind = duplicate.kind
                     AND (job.order_key = duplicate.order_key) IS NOT TRUE THEN 'follows' END;
    END IF;

    IF changes THEN
        due := coalesce(duplicate.run_after, coalesce(at, now()) + make_interval(secs => coalesce(duplicate.delay_s, 0)));
        IF way = 'merge' THEN
            new_payload := "rota".merged_by_rules(job.payload, added, notes::jsonb -> 'merge_rules');
            notes := "rota".merged_notes(job.payload_notes, notes, added, new_payload);
            IF pg_column_size(new_payload) > 33554432 THEN
                PERFORM "rota".refuse_job(number, duplicate.kind, new_payload, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
            END IF;
        END IF;
        UPDATE "rota".open_jobs AS j
        SET payload = new_payload, payload_notes = notes, received_notes = NULL,
            on_duplicate = way, replaced_as = new_id, tries = 0, last_error = NULL,
            -- The progress is a position in the old payload, to which a merge only appends.
            progress = CASE WHEN way = 'merge' OR j.payload = new_payload THEN j.progress END,
            again_progress = CASE WHEN way = 'merge' OR j.payload = new_payload THEN j.again_progress END,
            replace_key = CASE WHEN way <> 'merge' THEN j.dedupe_key END,
            -- The users of a tenant can read and cancel its jobs, so a job with another's data has none.
            tenant = CASE WHEN j.tenant = duplicate.tenant THEN j.tenant END,
            priority = greatest(j.priority, coalesce(duplicate.priority, 0)),
            -- least() ignores a null: a debounce without a bound. A job that is parked or set aside is already due.
            run_after = CASE WHEN way = 'debounce'
                                 THEN least(due, j.created_at + make_interval(secs => duplicate.dedupe_window_s))
                             WHEN j.key_stage IN ('order', 'limit') OR j.set_aside_due IS NOT NULL THEN j.run_after
                             ELSE least(j.run_after, due) END,
            queue = coalesce(duplicate.queue, j.queue),
            timeout_s = coalesce(duplicate.timeout_s, j.timeout_s),
            trace = CASE WHEN strpos(duplicate.trace, chr(10)) > 0 THEN duplicate.trace ELSE j.trace END,
            limit_key = coalesce(duplicate.limit_key, j.limit_key),
            key_concurrency = CASE WHEN duplicate.limit_key IS NULL THEN j.key_concurrency ELSE duplicate.key_concurrency END,
            key_rate_count = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_count ELSE duplicate.key_rate_count END,
            key_rate_s = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_s ELSE duplicate.key_rate_s END
        WHERE j.id = job_id;
    ELSIF job.tenant <> duplicate.tenant THEN
        PERFORM "rota".share_job(job_id, duplicate.tenant);
    END IF;
    IF num_nonnulls(job.expires_at, job.expires_s) > 0 THEN
        PERFORM "rota".extend_job(job_id, duplicate, at);
        -- It may have expired while this waited for its lock.
        IF way IN ('open', 'queued') AND NOT EXISTS (SELECT FROM "rota".open_jobs AS o WHERE o.id = job_id) THEN
            RETURN NULL;
        END IF;
    END IF;
    IF way IN ('open', 'forever') AND (job.key_xact = pg_current_xact_id_if_assigned()) IS NOT TRUE
       AND "rota".noted_duplicate(duplicate.dedupe_key, way) IS NULL THEN
        PERFORM "rota".note_duplicate(duplicate.dedupe_key, way, CASE way WHEN 'forever' THEN '{}' ELSE jsonb_build_object(
            'id', new_id, 'options', jsonb_strip_nulls(to_jsonb(duplicate)), 'payload', new_payload) END);
    END IF;
    RETURN 'joined';
END
$$;


--
-- Name: apply_grant_rules(integer, name); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_grant_rules(release integer, to_role name) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    exempt name[];
    rule record;
    missing record;
BEGIN
    -- Of two concurrent grants on one object, the second would fail.
    PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' grants', 0));
    exempt := ARRAY(
        -- `rota migrate grants` covers all rules up to 75. Unlike a grant on all functions, it names only the first.
        SELECT g.role FROM "rota".grants_on('complete_grants', 'EXECUTE') AS g WHERE release <= 75 AND g.role <> 'public'
        EXCEPT
        SELECT g.role FROM "rota".grants_on('grants_requested', 'EXECUTE') AS g
        UNION
        SELECT p.rolname FROM "rota".migrations AS m JOIN pg_roles AS p ON p.oid = ANY (m.checked_roles)
        WHERE m.number = release
        UNION
        -- Grants that name one table of the release withhold the others. A worker's SELECT may be one on all tables.
        SELECT g.role FROM "rota".grant_rules() AS r, unnest(r.targets) AS target, "rota".grants_on(target, NULL) AS g
        WHERE r.since = release AND g.role = to_role
          AND (g.privilege <> 'SELECT' OR NOT has_table_privilege(to_role, '"rota".servers', 'INSERT')));
    FOR rule IN SELECT * FROM "rota".grant_rules() AS r WHERE r.since = release LOOP
        FOR missing IN
            SELECT g.role, coalesce(rule.given, g.privilege) AS privilege, target
            FROM "rota".grants_on(rule.source, rule.held) AS g CROSS JOIN unnest(rule.targets) AS target
            WHERE g.role = coalesce(to_role, g.role) AND g.role <> ALL (exempt)
        LOOP
            EXECUTE format('GRANT %s ON %s "rota".%I TO %I', missing.privilege,
                           CASE missing.privilege WHEN 'EXECUTE' THEN 'FUNCTION' END, missing.target, missing.role);
        END LOOP;
    END LOOP;
    UPDATE "rota".migrations AS m SET checked_roles = ARRAY(
        SELECT p.oid FROM pg_roles AS p
        WHERE p.oid = ANY (m.checked_roles)
           OR p.rolname = coalesce(to_role, p.rolname) AND p.rolname IN (SELECT "rota".unchecked_roles(release)))
    WHERE m.number = release;
END
$$;


--
-- Name: apply_left_dependency_changes(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_left_dependency_changes() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    xacts    xid8[];
    ids      bigint[];
    deadline timestamptz;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'rota: dependency changes can only be applied at the isolation level READ COMMITTED';
    END IF;
    -- Here, because the workers of every release call this function before they sweep.
    PERFORM "rota".apply_successes();
    SELECT array_agg(c.xact), array_agg(c.id) INTO xacts, ids
    FROM (SELECT c.xact, c.id FROM "rota".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 10000
          FOR UPDATE SKIP LOCKED) AS c;
    IF ids IS NULL OR "rota".apply_dependency_changes(xacts, ids, '20ms') THEN
        RETURN;
    END IF;
    -- One of them is blocked. With a random order, it cannot keep the others waiting for ever.
    deadline := clock_timestamp() + interval '200ms';
    PERFORM "rota".apply_dependency_changes(ARRAY[c.xact], ARRAY[c.id], '1ms')
    FROM (SELECT * FROM unnest(xacts, ids) AS c(xact, id) ORDER BY random() OFFSET 0) AS c
    WHERE (SELECT clock_timestamp() < deadline WHERE c.id IS NOT NULL);
END
$$;


--
-- Name: apply_own_dependency_changes(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_own_dependency_changes() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'read committed' THEN
        PERFORM "rota".apply_dependency_changes(array_agg(c.xact), array_agg(c.id), '200ms')
        FROM "rota".dependency_changes AS c WHERE c.xact = NEW.xact AND c.id >= NEW.id;
    END IF;
    -- After SET CONSTRAINTS IMMEDIATE, the transaction continues and may record more.
    PERFORM set_config('rota.dependency_changes_in_' || 'rota', '', true);
    RETURN NULL;
END
$$;


--
-- Name: apply_retries(jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_retries(plans jsonb, at timestamp with time zone) RETURNS SETOF uuid
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    clock   timestamptz := coalesce(at, now());
    ended   uuid[];
    retried uuid[];
    kinds   text[];
    planned record;
    due     timestamptz;
BEGIN
    ended := ARRAY(
        SELECT job.id FROM (SELECT * FROM jsonb_to_recordset(plans) AS p(id uuid, state text, epoch bigint) ORDER BY p.id) AS p
        CROSS JOIN LATERAL (SELECT e.id FROM "rota".ended_jobs AS e
                            WHERE e.id = p.id AND e.state || '' = p.state AND e.lease_epoch = p.epoch FOR UPDATE) AS job);
    PERFORM set_config('rota.retry_is_planned', 'on', true);
    WITH again AS (
        INSERT INTO "rota".open_jobs (run_after, tries, last_error, progress, progress_step, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates, baggage, received_notes, again_progress)
        SELECT greatest(clock, runs_until), 0, last_error, progress, progress_step, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates, baggage, received_notes, again_progress
        FROM (SELECT job.* FROM "rota".ended_jobs AS e CROSS JOIN jsonb_populate_record(e, CASE
        WHEN e.dedupe_key = 'pass:' || e.kind
        THEN jsonb_build_object('dedupe_key', NULL, 'dedupe_scope', NULL, 'order_key', e.dedupe_key)
        WHEN e.order_key IS NOT NULL AND e.order_key = (SELECT other.order_key FROM (SELECT o.id, o.tenant, o.order_key FROM "rota".open_jobs AS o
    WHERE e.dedupe_scope = 'open' AND o.dedupe_scope = 'open' AND o.dedupe_key = e.dedupe_key
    UNION ALL
    SELECT o.id, o.tenant, o.order_key FROM "rota".open_jobs AS o
    WHERE e.dedupe_scope = 'queued' AND o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = e.dedupe_key) AS other)
        THEN jsonb_build_object('dedupe_key', NULL, 'dedupe_scope', NULL)
        ELSE '{}' END) AS job WHERE e.id = ANY (ended)) AS e
        ORDER BY dedupe_key COLLATE "C", dedupe_scope, e.id DESC
        ON CONFLICT DO NOTHING
        RETURNING id
    ), gone AS (
        DELETE FROM "rota".ended_jobs AS e USING again WHERE e.id BETWEEN again.id AND again.id
    )
    SELECT array_agg(again.id) INTO retried FROM again;
    PERFORM set_config('rota.retry_is_planned', '', true);

    FOR planned IN
        SELECT * FROM jsonb_to_recordset(plans) AS p(id uuid, state text, epoch bigint, steps jsonb, clears_progress boolean,
                                                     run_after timestamptz, expires_at timestamptz, expires_s double precision)
        ORDER BY p.id
    LOOP
        IF planned.state = 'queued' THEN
            UPDATE "rota".open_jobs AS j SET run_after = least(j.run_after, j.parked_at, clock)
            WHERE j.id = planned.id AND j.state || '' = 'queued' AND j.lease_epoch = planned.epoch;
            CONTINUE WHEN NOT FOUND;
            UPDATE "rota".steps AS s SET due_at = least(s.due_at, clock)
            WHERE s.job_id = planned.id AND s.type = 'step' AND s.state = 'waiting';
            retried := retried || planned.id;
        ELSIF (planned.id = ANY (retried)) IS NOT TRUE THEN
            CONTINUE;
        END IF;
        IF planned.run_after IS NOT NULL THEN
            -- The trigger dependent_moved keeps the job waiting for its `after`.
            UPDATE "rota".open_jobs AS j
            SET run_after = greatest(planned.run_after, clock), expires_at = planned.expires_at, expires_s = planned.expires_s
            WHERE j.id = planned.id;
        END IF;
        IF planned.clears_progress THEN
            UPDATE "rota".open_jobs AS j SET progress = j.again_progress WHERE j.id = planned.id;
        END IF;
        IF planned.steps IS NOT NULL THEN
            SELECT j.run_after INTO due FROM "rota".open_jobs AS j WHERE j.id = planned.id;
            PERFORM "rota".apply_step_changes(planned.id, planned.steps, due);
        END IF;
    END LOOP;

    SELECT array_agg(DISTINCT j.kind) INTO kinds FROM "rota".open_jobs AS j WHERE j.id = ANY (retried);
    IF kinds IS NOT NULL THEN
        PERFORM "rota".wake(kinds, at);
    END IF;
    RETURN QUERY SELECT unnest(retried);
END
$$;


--
-- Name: apply_step_changes(uuid, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_step_changes(of_job uuid, changes jsonb, due timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    AS $$
DECLARE
    planned record;
    signals "rota".steps[];
BEGIN
    SELECT * INTO planned FROM jsonb_to_record(changes)
        AS c(reopened text[], deleted text[], restored text[], joins text[], clears_from integer, keeps_signals boolean);
    IF planned.keeps_signals THEN
        -- The lock keeps a signal from arriving in a row that is about to be deleted.
        signals := ARRAY(SELECT s FROM "rota".steps AS s
                         WHERE s.job_id = of_job AND s.type = 'wait' AND s.number >= planned.clears_from FOR UPDATE);
    END IF;
    UPDATE "rota".steps AS s SET state = 'waiting', result = NULL, tries = 0, ended_at = NULL, due_at = due
    WHERE s.job_id = of_job AND s.name = ANY (planned.reopened);
    DELETE FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = ANY (planned.deleted);
    UPDATE "rota".steps AS s SET abandoned = false, turn = NULL
    WHERE s.job_id = of_job AND s.name = ANY (planned.restored);
    PERFORM "rota".reopen_join(of_job, name) FROM unnest(planned.joins) AS name;
    IF planned.clears_from IS NOT NULL THEN
        PERFORM "rota".repeat_steps(of_job, planned.clears_from);
    END IF;
    INSERT INTO "rota".steps (job_id, name, type, state, result, result_notes, ended_at)
    SELECT of_job, k.name, k.type, k.state, k.result, k.result_notes, k.ended_at FROM unnest(signals) AS k
    WHERE k.state = 'done';
END
$$;


--
-- Name: apply_successes(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.apply_successes() RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '20ms'
    AS $$
DECLARE
    success "rota".pending_successes;
BEGIN
    FOR success IN SELECT * FROM "rota".pending_successes AS p ORDER BY p.job_id LIMIT 1000 FOR UPDATE SKIP LOCKED LOOP
        BEGIN
            WITH ended AS (
                DELETE FROM "rota".open_jobs AS j WHERE j.id = success.job_id AND j.lease_epoch = success.epoch
                RETURNING j
            )
            INSERT INTO "rota".ended_jobs
            SELECT kept.* FROM ended CROSS JOIN LATERAL jsonb_populate_record(
                "rota".as_done(ended.j, success.result), jsonb_build_object('result_notes', success.result_notes)) AS kept;
            IF FOUND AND success.payloads IS NOT NULL THEN
                PERFORM FROM "rota".add_jobs(
                    ARRAY(SELECT jsonb_populate_record(NULL:: "rota".new_job, f) FROM unnest(success.follow_ups) AS f),
                    success.payloads, NULL);
            END IF;
            DELETE FROM "rota".tries AS t WHERE t.job_id = success.job_id AND t.epoch = 1 AND success.epoch = 1;
            DELETE FROM "rota".pending_successes AS p WHERE p.job_id = success.job_id;
        EXCEPTION WHEN OTHERS THEN
            -- The next poll tries again. Until then the sweep must leave the job alone, or it would fail for all jobs.
            UPDATE "rota".open_jobs AS j
            SET lease_until = clock_timestamp() + interval '1 minute', cancel_asked_at = NULL,
                last_error = CASE SQLSTATE WHEN '55P03' THEN j.last_error
                                           ELSE 'The job has succeeded, but cannot be ended yet: ' || SQLERRM END
            WHERE j.id = (SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = success.job_id FOR NO KEY UPDATE SKIP LOCKED);
        END;
    END LOOP;
END
$$;


--
-- Name: arrivals(double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.arrivals(age_s double precision, OUT priority integer, OUT kinds json) RETURNS record
    LANGUAGE plpgsql STABLE STRICT
    AS $$
DECLARE
    since uuid := rpad(lpad(to_hex(((date_part('epoch', now()) - age_s) * 1000)::bigint), 12, '0'), 32, '0');
BEGIN
    SELECT max(o.priority), json_object_agg(o.kind, o.priority ORDER BY o.priority) INTO priority, kinds
    FROM (SELECT o.kind, o.priority, o.state = 'queued' AND o.place = 'worker' AND o.run_after <= now() AS is_due
          FROM "rota".open_jobs AS o WHERE o.id >= since ORDER BY o.id DESC LIMIT 100) AS o
    WHERE o.is_due;
END
$$;


--
-- Name: ended_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.ended_jobs (
    id uuid NOT NULL,
    run_after timestamp with time zone NOT NULL,
    created_at timestamp with time zone NOT NULL,
    started_at timestamp with time zone,
    heartbeat_at timestamp with time zone,
    finished_at timestamp with time zone NOT NULL,
    lease_epoch bigint NOT NULL,
    priority integer NOT NULL,
    tries integer NOT NULL,
    max_tries integer,
    kind text NOT NULL,
    state text NOT NULL,
    place text NOT NULL,
    tenant text,
    dedupe_key text,
    dedupe_scope text,
    leased_by text,
    last_error text,
    execution_id text,
    trace text,
    payload jsonb NOT NULL,
    progress jsonb,
    result jsonb,
    parent_id uuid,
    batch_id uuid,
    runs_until timestamp with time zone,
    timeout_s double precision,
    compensates boolean,
    queue text,
    order_key text COLLATE pg_catalog."C",
    limit_key text COLLATE pg_catalog."C",
    key_concurrency integer,
    key_rate_count integer,
    key_rate_s double precision,
    needs text,
    tenant_from uuid,
    baggage text,
    payload_notes text,
    received_notes text,
    result_notes text,
    progress_step integer,
    replace_key text,
    ended_with_dependency boolean DEFAULT false,
    expires_at timestamp with time zone,
    expires_s double precision,
    again_progress jsonb
)
WITH (fillfactor='100', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='50000', autovacuum_vacuum_insert_scale_factor='0', autovacuum_vacuum_insert_threshold='500000');


--
-- Name: as_done(rota.open_jobs, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.as_done(job rota.open_jobs, result jsonb) RETURNS rota.ended_jobs
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    ended "rota".ended_jobs := jsonb_populate_record(NULL:: "rota".ended_jobs, to_jsonb(job));
BEGIN
    ended.state := 'done';
    ended.finished_at := now();
    ended.result := result;
    -- The conversion turns JSON's null into SQL's.
    ended.payload := job.payload;
    ended.progress := job.progress;
    RETURN ended;
END
$$;


--
-- Name: declared_kinds; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.declared_kinds (
    kind text NOT NULL,
    roles text[] NOT NULL,
    limits jsonb NOT NULL
);


--
-- Name: assess_kind(text, text[], rota.declared_kinds, jsonb, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.assess_kind(of_kind text, wanted text[], stored rota.declared_kinds, workers jsonb, declared jsonb, OUT limits jsonb, OUT is_foreign boolean, OUT in_doubt boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    worker jsonb := (SELECT w FROM jsonb_array_elements(workers) AS w WHERE w -> 'kinds' ? of_kind LIMIT 1);
    roles  text[];
BEGIN
    -- The limits of a live worker are the ones in force.
    limits := CASE WHEN worker IS NULL THEN coalesce(declared -> of_kind -> 'limits', stored.limits)
                   ELSE worker -> 'limits' -> of_kind END;
    limits := coalesce(limits, '{}') || coalesce(
        (SELECT jsonb_strip_nulls(
                    jsonb_build_object('fleet', v.fleet_limit, 'rate_count', v.rate_count, 'rate_s', v.rate_s))
         FROM "rota".limit_overrides AS v WHERE v.kind = of_kind), '{}');
    roles := coalesce(
        (SELECT array_agg(name) FROM jsonb_array_elements_text(declared -> of_kind -> 'roles') AS name),
        stored.roles, (SELECT array_agg(name) FROM jsonb_array_elements_text(worker -> 'roles') AS name));
    is_foreign := coalesce(NOT roles && (wanted || 'all'::text), false) AND wanted IS NOT NULL;
    -- More workers may not help a kind whose role is unknown, or which a live worker of its role does not run.
    in_doubt := worker IS NULL AND (
        is_foreign OR (roles IS NULL AND wanted IS NOT NULL)
        OR EXISTS (SELECT FROM jsonb_array_elements(workers) AS w
                   WHERE roles IS NULL OR w -> 'roles' ?| (roles || 'all'::text)));
END
$$;


--
-- Name: assign_places(text[], text[], rota.admission); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.assign_places(keys text[], ended text[], a rota.admission, OUT kinds text[], OUT due_at timestamp with time zone) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    taken record;
BEGIN
    a.paused := ARRAY(SELECT p.scope || ':' || p.name FROM "rota".active_pauses(a.clock) AS p WHERE p.scope <> 'all');
    IF a.paused <> '{}' THEN
        a.paused := a.paused || ARRAY(SELECT 'queue:' || unnest("rota".paused_queues(a.clock)));
        a.pausers := "rota".pausing_jobs();
        PERFORM "rota".park_again(array_agg(job.id))
        FROM (SELECT key, "rota".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key
              WHERE (key = ANY (ended)) IS NOT TRUE GROUP BY key) AS k
        CROSS JOIN "rota".admitted_jobs(k.key, k.c) AS job
        WHERE "rota".is_held_back(job.id, job.kind, job.tenant, job.tenant_from, job.queue, a);
    END IF;
    SELECT * INTO kinds, due_at, keys FROM "rota".fill_places(keys, ended, a);
    keys := CASE WHEN keys <> '{}' THEN "rota".contested_keys(keys, a) ELSE keys END;
    IF keys = '{}' THEN
        RETURN;
    END IF;

    -- No event says that a job has become unable to start. Keys that are due in the same second are examined together,
    -- and the more there are, the longer they wait.
    INSERT INTO "rota".key_holds (until, type, key, reason)
    SELECT date_trunc('second', a.clock + make_interval(secs => 1.5 + 0.01 * cardinality(keys))), 'contest', k.key, 'limit'
    FROM unnest(keys) AS k(key)
    WHERE (SELECT true FROM "rota".holds_of(k.key, 'contest', 'limit', a.clock) LIMIT 1) IS NULL;

    taken := "rota".take_places_back(keys, a);
    FOR round IN 1 .. CASE WHEN taken.freed IS NULL THEN 0 ELSE 2 END LOOP
        a.stalled := CASE WHEN round = 1 THEN taken.stalled END;
        SELECT assign_places.kinds || more.kinds, least(assign_places.due_at, more.due_at) INTO kinds, due_at
        FROM "rota".fill_places(taken.freed, NULL, a) AS more;
    END LOOP;
END
$$;


--
-- Name: awaited_beyond_limit(text, integer, text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.awaited_beyond_limit(of_kind text, tenant_limit integer, paused text[]) RETURNS uuid[]
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
BEGIN
    RETURN ARRAY(
        SELECT (array_agg(child.id ORDER BY child.state DESC, child.run_after))[1]
        FROM "rota".open_jobs AS o LEFT JOIN LATERAL (
            SELECT c.id, c.state, c.run_after FROM "rota".open_jobs AS c
            WHERE c.id = ANY (o.awaited_results) AND c.tenant_from IS NOT NULL
              AND (c.kind = o.kind AND c.tenant = o.tenant) IS TRUE
            ORDER BY c.state DESC, c.run_after LIMIT 1
        ) AS child ON true
        WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind AND o.tenant <> ALL (paused)
        GROUP BY o.tenant HAVING count(child.id) = count(*) AND count(*) >= tenant_limit);
END
$$;


--
-- Name: awaited_job_ended(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.awaited_job_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    INSERT INTO "rota".dependency_changes (job_id, at)
    VALUES (OLD.id, (SELECT nullif(e.finished_at, now()) FROM "rota".ended_jobs AS e WHERE e.id = OLD.id));
    RETURN NULL;
END
$$;


--
-- Name: begin_generation(text, bigint, bigint[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.begin_generation(of_kind text, previous bigint, in_use bigint[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    in_use := ARRAY(SELECT DISTINCT g FROM unnest(in_use || previous) AS g WHERE g > 0 ORDER BY g);
    INSERT INTO "rota".lease_generations VALUES (of_kind, coalesce(in_use[cardinality(in_use)], 0) + 1, in_use);
    DELETE FROM "rota".lease_generations AS g WHERE (g.kind, g.generation) = (of_kind, previous);
END
$$;


--
-- Name: begin_machine_trial(text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.begin_machine_trial(of_pool text, of_service text, of_machine text, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE "rota".failing_machines SET trials = trials + 1, trial_at = at + interval '10 minutes'
    WHERE (pool, service, machine) = (of_pool, of_service, of_machine)
      AND CASE WHEN trial_at <= at THEN pg_try_advisory_xact_lock(hashtextextended('rota' || ' machines', 0)) END;
    RETURN FOUND;
END
$$;


--
-- Name: begin_step(uuid, bigint, text, integer, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.begin_step(of_job uuid, of_epoch bigint, of_name text, of_number integer, of_type text, clock timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".steps AS s (job_id, name, number, type, state, epoch, started_at)
    VALUES (of_job, of_name, of_number, of_type, 'waiting', of_epoch, clock)
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = of_number, type = of_type, state = 'waiting', epoch = of_epoch, started_at = clock, ended_at = NULL,
        result = NULL, result_notes = NULL
    WHERE s.number IS NULL;
    RETURN FOUND;
END
$$;


--
-- Name: blocking_job_removed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.blocking_job_removed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    DELETE FROM "rota".key_holds AS h
    WHERE h.key = OLD.order_key AND h.type = 'order' AND h.reason = 'failed' AND h.job_id = OLD.id;
    INSERT INTO "rota".key_holds (until, type, key) VALUES (OLD.finished_at, 'order', OLD.order_key);
    RETURN NULL;
END
$$;


--
-- Name: builds_after_refusal(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.builds_after_refusal(of_job uuid) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN (SELECT array_agg(DISTINCT refusing.build) FROM "rota".runner_jobs AS r
            LEFT JOIN "rota".runner_connections AS c ON c.runner_id = r.runner_id
            CROSS JOIN unnest(r.refusing_builds || c.build) AS refusing (build)
            WHERE r.job_id = of_job AND refusing.build IS NOT NULL);
END
$$;


--
-- Name: builds_to_avoid(text, bigint, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.builds_to_avoid(execution text, run bigint, of_work text) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    previous record;
BEGIN
    SELECT r.work_key, r.refusing_builds, r.failure_class, r.rerun, r.execution_job, r.execution_epoch
    INTO previous FROM "rota".runner_jobs AS r
    WHERE r.execution_id = execution ORDER BY (r.work_key = of_work) IS TRUE DESC, r.created_at DESC LIMIT 1;
    IF previous.refusing_builds IS NULL OR previous.failure_class = 'input' AND previous.rerun IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    IF (previous.work_key = of_work OR previous.rerun AND previous.execution_epoch < run) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM "rota".open_jobs WHERE id = previous.execution_job AND again_epoch >= previous.execution_epoch) THEN
        RETURN NULL;
    END IF;
    RETURN previous.refusing_builds;
END
$$;


--
-- Name: can_move_job(uuid, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.can_move_job(of_job uuid, of_epoch bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        BEGIN
            PERFORM FROM "rota".open_jobs AS o WHERE o.id = of_job AND o.lease_epoch = of_epoch FOR UPDATE;
        EXCEPTION WHEN serialization_failure THEN
            RETURN false;
        END;
    END IF;
    RETURN true;
END
$$;


--
-- Name: can_stand_in(rota.open_jobs, rota.new_job, uuid, uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.can_stand_in(job rota.open_jobs, duplicate rota.new_job, new_id uuid, previous uuid) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF duplicate.after <> '{}' THEN
        IF NOT "rota".runs_after(job.id, duplicate.after, duplicate.if_failed) THEN
            RETURN false;
        END IF;
    END IF;
    RETURN CASE WHEN duplicate.dedupe_scope <> 'queued' AND job.kind <> duplicate.kind THEN false
                WHEN duplicate.dedupe_scope = 'merge' AND job.limit_key <> duplicate.limit_key THEN false
                WHEN duplicate.order_key IS NULL THEN true
                WHEN job.order_key IS DISTINCT FROM duplicate.order_key OR job.kind <> duplicate.kind
                  OR previous <> job.id THEN false
                ELSE NOT "rota".has_job_between(job.order_key, job.id, new_id) END;
END
$$;


--
-- Name: celery_job_ended(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.celery_job_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    -- A job whose end Celery has seen has a result.
    IF NEW.result IS NULL AND NEW.payload -> '__sealed__' IS NOT NULL THEN
        INSERT INTO "rota".celery_unreported (job_id) VALUES (NEW.id) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: check_after(integer[], uuid[], text[], integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_after(after_numbers integer[], after_ids uuid[], if_failed text[], job_count integer) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    problem text;
BEGIN
    SELECT format('job %s of this enqueue %s', p.number, p.text) INTO problem
    FROM (
        SELECT f.number, format('has if_failed %L: use cancel or run', f.rule) AS text
        FROM unnest(if_failed) WITH ORDINALITY AS f(rule, number) WHERE f.rule NOT IN ('cancel', 'run')
        UNION ALL
        -- The limit is AFTER_MAX of rota.queue.arguments.after.
        SELECT a.number, CASE WHEN count(*) > 10000 THEN 'is to run after more than 10000 jobs'
                              WHEN count(a.id) < count(*) THEN 'has a null among the jobs to run after'
                              WHEN (a.number BETWEEN 1 AND job_count) IS NOT TRUE
                                  THEN 'is in after_numbers, but there is no such job' END
        FROM unnest(after_numbers, after_ids) AS a(number, id) GROUP BY a.number
        UNION ALL
        SELECT a.number, format('is to run after the job %s, which does not exist in this database', a.id)
        FROM unnest(after_numbers, after_ids) AS a(number, id) WHERE NOT "rota".job_exists(a.id) AND a.id IS NOT NULL
    ) AS p
    WHERE p.text IS NOT NULL ORDER BY p.number LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: ' || problem;
    END IF;
END
$$;


--
-- Name: check_claim(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_claim() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF OLD.state = 'queued' AND NEW.state = 'leased' AND OLD.place = 'worker' THEN
        RETURN NULL;
    END IF;
    RETURN NEW;
END
$$;


--
-- Name: check_message(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_message() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    job     record;
    problem text;
    invalid text := "rota".value_problem(NEW.value);
    held    record;
BEGIN
    NEW.sender := pg_current_xact_id();
    NEW.previous := nullif(current_setting('rota.last_message_in_' || 'rota', true), '');
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF length(NEW.key) NOT BETWEEN 1 AND 200 THEN
        problem := 'its key must have 1 to 200 characters';
    ELSIF invalid IS NOT NULL THEN
        problem := invalid;
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSE
        IF NEW.key IS NOT NULL THEN
            -- This locks the key, as lock_signal locks a name.
            INSERT INTO "rota".pending_messages AS p (job_id, name, key) VALUES (NEW.job_id, NEW.name, NEW.key)
            ON CONFLICT DO NOTHING RETURNING p.ctid AS place, p.number INTO held;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
            DELETE FROM "rota".pending_messages AS p WHERE p.ctid = held.place;
            IF "rota".has_message(NEW.job_id, NEW.name, NEW.key, -held.number) THEN
                RETURN NULL;
            END IF;
        END IF;
        SELECT j.state, j.place INTO job FROM "rota".jobs AS j WHERE j.id = NEW.job_id;
        IF NOT FOUND THEN
            RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format(
                'rota: there is no job %s. It may have ended longer ago than its retention', NEW.job_id);
        ELSIF job.state NOT IN ('queued', 'leased') THEN
            problem := format('the job has ended (%s)', job.state);
        ELSIF job.place <> 'worker' THEN
            problem := 'the job is a runner''s session, which has no steps';
        ELSIF "rota".counts_unread(NEW.job_id, octet_length(NEW.value)) THEN
            SELECT p.unread, p.bytes INTO NEW.unread, NEW.bytes FROM "rota".pending_messages AS p
            WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id AND p.value IS NOT NULL
            ORDER BY p.number DESC LIMIT 1;
            IF NEW.unread IS NULL THEN
                SELECT count(*), coalesce(sum(octet_length(m.value)), 0) INTO NEW.unread, NEW.bytes
                FROM (SELECT m.value FROM "rota".messages AS m WHERE m.job_id = NEW.job_id AND m.value IS NOT NULL
                      UNION ALL
                      SELECT p.value FROM "rota".pending_messages AS p
                      WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id) AS m;
            END IF;
            NEW.unread := NEW.unread + 1;
            NEW.bytes := NEW.bytes + octet_length(NEW.value);
            problem := "rota".check_unread(NEW.job_id, 'unread messages', NEW.unread, NEW.bytes);
        END IF;
        IF problem IS NULL THEN
            RETURN NEW;
        END IF;
    END IF;
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
        'rota: the message %L to job %s was not stored: %s', left(NEW.name, 200), NEW.job_id, problem);
END
$$;


--
-- Name: check_options(rota.new_job); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_options(c rota.new_job) RETURNS void
    LANGUAGE plpgsql
    AS $_$
DECLARE
    problem text;
BEGIN
    problem := CASE
        WHEN c.queue !~ '^[a-z0-9_.:@/-]{1,100}$' OR c.queue = 'all'
            THEN 'has an invalid queue: use 1 to 100 lowercase letters, digits and _ - . : @ /, but not all'
        WHEN c.expires_at IS NOT NULL AND c.expires_s IS NOT NULL THEN 'has both expires_at and expires_s: give one'
        WHEN c.expires_at NOT BETWEEN '0002-01-01 00:00+00' AND '9998-12-31 00:00+00'
            THEN 'has an expires_at outside the years 2 to 9998'
        WHEN c.expires_s NOT BETWEEN 0.001 AND 3155760000
            THEN 'has an expires_s outside 0.001 to 3155760000 (a hundred years)'
        WHEN length(c.order_key) NOT BETWEEN 1 AND 500 THEN 'needs an order_key of 1 to 500 characters'
        WHEN length(c.limit_key) NOT BETWEEN 1 AND 500 THEN 'needs a limit_key of 1 to 500 characters'
        WHEN (c.limit_key IS NULL) <> (coalesce(c.key_concurrency, c.key_rate_count) IS NULL)
            THEN 'needs a limit_key together with key_concurrency or key_rate_count'
        WHEN c.key_concurrency NOT BETWEEN 1 AND 100000 THEN 'has a key_concurrency outside 1 to 100000'
        WHEN (c.key_rate_count IS NULL) <> (c.key_rate_s IS NULL)
          OR c.key_rate_count NOT BETWEEN 1 AND 100000 OR c.key_rate_s NOT BETWEEN 1 AND 86400
            THEN 'needs a key_rate_count of 1 to 100000 together with a key_rate_s of 1 to 86400' END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: a job of this enqueue ' || problem;
    END IF;
END
$_$;


--
-- Name: check_remote_control(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_remote_control() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF has_table_privilege('"rota".open_jobs', 'DELETE') THEN
        RETURN NULL;
    ELSIF TG_TABLE_NAME = 'celery_messages' THEN
        IF NOT EXISTS (SELECT FROM "rota".celery_subscriptions AS s WHERE s.address = NEW.address AND s.node IS NOT NULL) THEN
            RETURN NULL;
        END IF;
    END IF;
    RAISE insufficient_privilege USING MESSAGE = 'Celery''s remote control needs the grants of a worker';
END
$$;


--
-- Name: check_schedule_keys(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_schedule_keys() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM "rota".check_options(jsonb_populate_record(NULL::"rota".new_job, to_jsonb(NEW)));
    RETURN NEW;
END
$$;


--
-- Name: check_signal(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_signal() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    job     record;
    problem text;
    invalid text := "rota".value_problem(NEW.value);
BEGIN
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF invalid IS NOT NULL THEN
        problem := invalid;
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSIF NOT "rota".lock_signal(NEW.job_id, NEW.name) THEN
        RETURN NULL;
    ELSE
        SELECT j.state, j.place, s.type AS step_type, s.state AS step_state INTO job
        FROM "rota".jobs AS j
        CROSS JOIN "rota".peek_step(NEW.job_id, NEW.name, coalesce(NEW.at, clock_timestamp())) AS s
        WHERE j.id = NEW.job_id;
        IF NOT FOUND THEN
            RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format(
                'rota: there is no job %s. It may have ended longer ago than its retention', NEW.job_id);
        END IF;
        problem := CASE
            WHEN job.state NOT IN ('queued', 'leased') THEN format('the job has ended (%s)', job.state)
            WHEN job.place <> 'worker' THEN 'the job is a runner''s session, which has no steps'
            WHEN job.step_type <> 'wait' THEN format('the job''s step of that name is a %s, not a wait', job.step_type)
            WHEN job.step_state = 'timed_out' THEN 'the wait for it has timed out'
            WHEN job.step_state = 'cancelled' THEN 'the job was cancelled while it waited for it'
        END;
        IF problem IS NULL AND job.step_type IS NULL AND "rota".counts_unread(NEW.job_id, octet_length(NEW.value)) THEN
            SELECT "rota".check_unread(NEW.job_id, 'unreceived signals', count(*) + 1,
                                            coalesce(sum(unread.bytes), 0) + octet_length(NEW.value)) INTO problem
            FROM (SELECT octet_length(s.result) AS bytes FROM "rota".steps AS s
                  WHERE s.job_id = NEW.job_id AND s.number IS NULL
                  UNION ALL
                  SELECT octet_length(p.value) FROM "rota".pending_signals AS p WHERE p.job_id = NEW.job_id) AS unread;
        END IF;
        IF problem IS NULL THEN
            RETURN CASE WHEN job.step_state IS DISTINCT FROM 'done' THEN NEW END;
        END IF;
    END IF;
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
        'rota: the signal %L to job %s was not stored: %s', left(NEW.name, 200), NEW.job_id, problem);
END
$$;


--
-- Name: check_timeout(bigint, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_timeout(number bigint, timeout_s double precision) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF timeout_s NOT BETWEEN 0.001 AND 31536000 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: job %s of this enqueue has a timeout_s outside 0.001 to 31536000 (a year)', number);
    END IF;
END
$$;


--
-- Name: check_unread(uuid, text, bigint, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_unread(of_job uuid, what text, unread bigint, bytes bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF "rota".unread_problem(what, 2 * unread, 2 * bytes) IS NULL THEN
        RETURN NULL;
    END IF;
    INSERT INTO "rota".crowded_jobs (job_id)
    SELECT of_job WHERE NOT EXISTS (SELECT FROM "rota".crowded_jobs AS c WHERE c.job_id = of_job);
    -- Refusing a sample would roll that row back.
    RETURN CASE WHEN NOT (FOUND AND "rota".is_serializable()) THEN "rota".unread_problem(what, unread, bytes) END;
END
$$;


--
-- Name: check_wake(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_wake() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    job_state text := (SELECT j.state FROM "rota".jobs AS j WHERE j.id = NEW.job_id);
BEGIN
    IF job_state IS NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format('rota: there is no job %s', NEW.job_id);
    END IF;
    NEW.names := ARRAY(SELECT s.name FROM "rota".steps AS s
                       WHERE s.job_id = NEW.job_id AND s.type = 'sleep' AND s.state = 'waiting' AND NOT s.abandoned
                         AND s.due_at > coalesce(NEW.at, clock_timestamp())
                         AND coalesce(s.name = ANY (NEW.names), s.name !~ ' [(]asyncio timeout( [0-9]+)?[)]$'));
    RETURN CASE WHEN job_state IN ('queued', 'leased') AND cardinality(NEW.names) > 0 THEN NEW END;
END
$_$;


--
-- Name: claim_turns_within_limits(text, integer, double precision, integer, integer, integer, integer, boolean, text, integer, double precision, text, timestamp with time zone, text[], integer[], timestamp with time zone[], uuid[], text[], text[], jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.claim_turns_within_limits(kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text, at timestamp with time zone, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamp with time zone[], cursor_ids uuid[], queues text[], guests text[], turns jsonb) RETURNS SETOF rota.open_jobs
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    sample CONSTANT integer := 100;  -- the jobs that are read to see whether a queue has only one tenant
    priority integer := cursor_priorities[1];
    clock    timestamptz := coalesce(at, now());
    step     jsonb;                  -- the turns that are claimed together
    first    record;                 -- their first jobs
    leased   integer;
BEGIN
    IF turns IS NOT NULL AND priority >= lowest THEN
        -- The lock of claim_within_limits. While this claim waits for it, others may take the first jobs.
        IF coalesce(fleet_limit, tenant_limit, rate_jobs) IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' claims ' || kind, 0));
        END IF;
        -- A job of a higher priority comes before any turn.
        IF priority < 2147483647 AND "rota".lock_in_order(
            kind, 1, false, "rota".paused_tenants(clock), NULL, priority + 1, clock, NULL, NULL, NULL, NULL, queues, guests
        ) IS NOT NULL THEN
            turns := '[]';
        END IF;
        FOR step IN SELECT turns WHERE NOT by_turns
                    UNION ALL
                    SELECT jsonb_build_array(turn) FROM jsonb_array_elements(turns) AS turn WHERE by_turns
        LOOP
            SELECT array_agg(job.id) AS ids, min(job.run_after) AS run_after,
                   by_turns AND (count(*) = sample OR min(coalesce(job.tenant, '')) <> max(job.tenant)) AS has_tenants
            INTO first
            FROM "rota".jobs_in_turn(kind, priority, step, CASE WHEN by_turns THEN sample ELSE free END,
                                        clock, queues, guests) AS job;
            CONTINUE WHEN first.ids IS NULL;
            IF first.has_tenants THEN
                -- The tenants take turns within this queue. As a guest, the kind has only the jobs that name it.
                RETURN QUERY SELECT * FROM "rota".claim_within_limits(
                    kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, true, step -> 0 ->> 'last_tenant',
                    rate_jobs, rate_s, holder, at, '{""}', ARRAY[priority], ARRAY[first.run_after], NULL,
                    ARRAY(SELECT name FROM jsonb_extract_path_text(step, '0', 'queue') AS name
                          WHERE queues IS NULL OR name = ANY (queues)),
                    CASE WHEN step -> 0 -> 'is_default' = 'true' THEN guests ELSE ARRAY[kind] END);
            ELSE
                RETURN QUERY SELECT * FROM "rota".claim_within_limits(
                    kind, free, lease_s, kind_tries, priority, fleet_limit, tenant_limit, NULL, NULL,
                    rate_jobs, rate_s, holder, at, NULL, NULL, NULL, first.ids, queues, guests);
            END IF;
            GET DIAGNOSTICS leased = ROW_COUNT;
            free := free - leased;
            -- Without turns of tenants, a job that was left shows that a limit is full.
            IF free = 0 OR (NOT by_turns AND leased < cardinality(first.ids)) THEN
                RETURN;
            END IF;
        END LOOP;
    END IF;
    RETURN QUERY SELECT * FROM "rota".claim_within_limits(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
END
$$;


--
-- Name: claim_within_limits(text, integer, double precision, integer, integer, integer, integer, boolean, text, integer, double precision, text, timestamp with time zone, text[], integer[], timestamp with time zone[], uuid[], text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.claim_within_limits(kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text, at timestamp with time zone, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamp with time zone[], cursor_ids uuid[], queues text[], guests text[]) RETURNS SETOF rota.open_jobs
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    counts     boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    chosen     uuid[] := CASE WHEN by_turns IS NULL THEN cursor_ids END;
    room       bigint := free;      -- how many more jobs may be locked
    clock      timestamptz;
    paused     text[];
    running    record;
    by_tenant  jsonb;
    generation bigint;
    awaited    uuid[];
    tour       integer := 1;        -- 1: tenants behind the last turn, 2: none, 3: tenants before it, 4: equal shares
    last       text := coalesce(turn_after, '');
    whose      text := last;
    tenants    text[];              -- those to visit next; '' stands for the jobs without a tenant
    waiting    text[] := '{}';      -- those left in this round of equal shares
    more       text[] := '{}';      -- those that gave all they were asked for
    share      bigint := 1;
    each       bigint := 0;         -- jobs taken of each of `tenants` so far
    visit      record;
    locked     uuid[];
    ids        uuid[] := '{}';      -- locked, and not yet leased
    started    bigint;
    leased     bigint := 0;         -- fewer than were locked if check_claim refuses them
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    by_turns := coalesce(by_turns, false);
    lowest := coalesce(lowest, -2147483648);
    paused := "rota".paused_tenants(clock);
    IF counts THEN
        running := "rota".count_running(kind, tenant_limit IS NOT NULL, clock);
        room := least(room, fleet_limit - running.jobs);
        by_tenant := running.by_tenant;
        generation := running.generation;
        awaited := CASE WHEN running.awaits THEN "rota".awaited_beyond_limit(kind, tenant_limit, paused) END;
    END IF;
    IF rate_jobs IS NOT NULL THEN
        SELECT least(room, rate_jobs - coalesce(sum(s.jobs), 0)) INTO room
        FROM "rota".starts_in_window(kind, rate_s, clock) AS s;
    END IF;

    -- By turns: one job of each tenant from the one behind the last turn on, once around; then equal shares of what is
    -- left, of those that gave all they were asked for.
    WHILE room > 0 LOOP
        IF NOT by_turns THEN
            tenants := '{""}';
            share := room;
        ELSIF tour = 2 THEN
            tenants := '{""}';
            whose := '';
            tour := 3;
        ELSIF tour < 4 THEN
            tenants := "rota".next_tenants(
                kind, whose, CASE WHEN tour = 3 THEN last END, greatest(room, 8), clock, cursor_tenants);
            whose := tenants[cardinality(tenants)];
            IF cardinality(tenants) < greatest(room, 8) THEN
                tour := tour + 1;
            END IF;
        ELSE
            IF waiting = '{}' THEN
                EXIT WHEN more = '{}';
                each := each + share;
                waiting := more;
                more := '{}';
                share := greatest(1, room / cardinality(waiting));
            END IF;
            tenants := waiting[:greatest(1, coalesce(array_position(waiting, '') - 1, cardinality(waiting)))];
            waiting := waiting[cardinality(tenants) + 1:];
        END IF;

        locked := NULL;
        IF chosen IS NOT NULL THEN
            locked := ARRAY(
                SELECT job.id
                FROM (SELECT o.*, c.number, row_number() OVER (PARTITION BY o.tenant ORDER BY c.number) AS of_tenant
                      FROM unnest(chosen) WITH ORDINALITY AS c(id, number) CROSS JOIN LATERAL (
                          SELECT o.id, o.tenant FROM "rota".open_jobs AS o
                          WHERE o.id = c.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
                            AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
                          FOR UPDATE SKIP LOCKED
                      ) AS o) AS job
                WHERE tenant_limit IS NULL OR job.tenant IS NULL
                   OR job.of_tenant + coalesce((by_tenant ->> job.tenant)::bigint, 0) <= tenant_limit
                ORDER BY job.number LIMIT room);
        ELSIF tenants = '{""}' THEN
            locked := "rota".lock_in_order(
                kind, least(share, room), by_turns, paused, awaited, lowest, clock,
                cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
            more := more || CASE WHEN cardinality(locked) = share THEN tenants END;
        ELSIF tenants <> '{}' THEN
            visit := "rota".lock_of_tenants(
                kind, room, tenants, share, tenant_limit - each, by_tenant, paused, lowest, clock,
                cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
            locked := visit.ids;
            more := more || visit.more;
        END IF;
        ids := ids || locked;
        room := room - coalesce(cardinality(locked), 0);

        -- The jobs are leased before their tenants are visited again.
        IF ids <> '{}' AND (NOT by_turns OR room <= 0 OR (tour = 4 AND waiting = '{}')) THEN
            RETURN QUERY
            UPDATE "rota".open_jobs AS j
            SET state = 'leased', leased_by = holder, lease_epoch = j.lease_epoch + 1, started_at = clock,
    lease_until = clock + make_interval(secs => lease_s), heartbeat_at = clock, tries = j.tries + 1,
                max_tries = coalesce(j.max_tries, kind_tries), counted = counts, lease_generation = generation
            WHERE j.id = ANY (ids)
            RETURNING j.*;
            GET DIAGNOSTICS started = ROW_COUNT;
            leased := leased + started;
            ids := '{}';
        END IF;
        EXIT WHEN NOT by_turns;
    END LOOP;

    -- At random, because a counter would leave a dead row version for each claim.
    IF counts AND leased > 0 AND (generation IS NULL OR random() * 100 < leased) THEN
        PERFORM "rota".begin_generation(kind, generation, running.in_use);
    END IF;
    IF rate_jobs IS NOT NULL AND leased > 0 THEN
        PERFORM "rota".add_starts(kind, rate_s, clock, leased);
    END IF;
END
$$;


--
-- Name: classify_error(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.classify_error(kind text, error text, OUT error_class text, OUT fingerprint text) RETURNS record
    LANGUAGE plpgsql STABLE PARALLEL SAFE
    AS $$
DECLARE
    cause text := '';
BEGIN
    IF error LIKE 'The lease ran out%' THEN
        error_class := 'LeaseExpired';
    ELSE
        IF error LIKE '%:%)' THEN
            error_class := substring(left(error, 200) FROM '^[A-Z][A-Za-z0-9_]*(?=: | \()');
        END IF;
        cause := regexp_replace(left(error, 1000), ' ''[^'']*''|"[^"]*"', ' #', 'g');
        cause := left(regexp_replace(cause, '([ ,]*[!-~]*[0-9@/#][!-~]*)+', ' #', 'g'), 200);
    END IF;
    fingerprint := "rota".fingerprint(kind, error_class, cause);
END
$$;


--
-- Name: clear_steps(uuid, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.clear_steps(of_job uuid, from_number integer) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    AS $$
BEGIN
    DELETE FROM "rota".steps AS s WHERE s.job_id = of_job AND s.number >= from_number;
    IF FOUND THEN
        INSERT INTO "rota".step_generations AS g VALUES (of_job, 1)
        ON CONFLICT (job_id) DO UPDATE SET generation = g.generation + 1;
    END IF;
END
$$;


--
-- Name: clear_steps_for_again(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.clear_steps_for_again(of_job uuid) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    AS $$
DECLARE
    kept "rota".steps[];
BEGIN
    -- The lock keeps a signal from arriving in a row that is about to be deleted.
    kept := ARRAY(SELECT s FROM "rota".steps AS s
                  WHERE s.job_id = of_job AND s.type = 'wait' AND s.number IS NOT NULL FOR UPDATE);
    PERFORM "rota".clear_steps(of_job, 0);
    INSERT INTO "rota".steps (job_id, name, type, state, result, result_notes, ended_at)
    SELECT of_job, k.name, k.type, k.state, k.result, k.result_notes, k.ended_at FROM unnest(kept) AS k
    WHERE k.state = 'done' AND k.after_turn IS NOT NULL AND (k.turn IS NULL OR k.abandoned);
END
$$;


--
-- Name: complete_grants(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.complete_grants() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    IF NOT pg_has_role(caller, current_user, 'USAGE') THEN
        PERFORM "rota".apply_grant_rules(r.since, role)
        FROM (SELECT DISTINCT since FROM "rota".grant_rules()) AS r CROSS JOIN "rota".unchecked_roles(r.since) AS role
        WHERE pg_has_role(caller, role, 'USAGE') ORDER BY r.since;
    END IF;
END
$$;


--
-- Name: conditions_due_at(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.conditions_due_at() RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    RETURN (
        SELECT nullif(least(
            (SELECT h.until FROM "rota".key_holds AS h WHERE h.until >= span.since ORDER BY h.until LIMIT 1),
            (SELECT o.run_after FROM "rota".open_jobs AS o
             WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.state || '' = 'queued'
               AND o.run_after >= span.since AND o.run_after < span.until
             ORDER BY o.run_after LIMIT 1),
            (SELECT o.expires_at FROM "rota".open_jobs AS o
             WHERE o.expires_at BETWEEN span.since AND span.until AND o.started_at IS NULL AND o.state || '' = 'queued'
             ORDER BY o.expires_at LIMIT 1),
            span.until), '9999-01-01 00:00+00')
        FROM (SELECT coalesce(min(c.due_at), '-infinity') AS since, coalesce(min(c.until), '9999-01-01 00:00+00') AS until
              FROM "rota".key_cursor('', 'all', now()) AS c) AS span);
END
$$;


--
-- Name: contested_keys(text[], rota.admission); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.contested_keys(keys text[], a rota.admission) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN ARRAY(
        SELECT k.key FROM (SELECT key, "rota".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key OFFSET 0) AS k
        CROSS JOIN LATERAL (
            SELECT p.*, hashtextextended(coalesce(p.queue, '') || ' ' || p.kind, 0) AS route,
                   hashtextextended(coalesce(p.tenant, ''), 0) AS tenant_hash
            FROM "rota".parked_jobs(k.key, k.c, a, 1) AS p
        ) AS first
        WHERE CASE (SELECT bool_or(job.priority < first.priority OR (job.kind, job.queue, job.tenant)
                                   IS DISTINCT FROM (first.kind, first.queue, first.tenant))
                    FROM "rota".admitted_jobs(k.key, k.c) AS job WHERE job.state || '' = 'queued')
            WHEN true THEN true
            WHEN false THEN coalesce(
                (SELECT true FROM "rota".parked_routes(k.key) AS p WHERE (p.route, p.tenant) > (first.route, first.tenant_hash)
                 ORDER BY p.route, p.tenant LIMIT 1),
                (SELECT true FROM "rota".parked_routes(k.key) AS p WHERE (p.route, p.tenant) < (first.route, first.tenant_hash)
                 ORDER BY p.route DESC, p.tenant DESC LIMIT 1)) END);
END
$$;


--
-- Name: continue_steps(uuid, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.continue_steps(of_job uuid, job_error text, due timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    failed_step text := "rota".older_failed_step(of_job, job_error);
    since       bigint;
BEGIN
    WITH reopened AS (
        UPDATE "rota".steps AS s SET state = 'waiting', result = NULL, tries = 0, ended_at = NULL, due_at = due
        WHERE s.job_id = of_job AND s.type = 'step' AND NOT s.abandoned
          AND (s.state = 'waiting' OR s.state = 'failed' AND (
              s.name = failed_step
              OR s.result IS NULL AND
                 NOT EXISTS (SELECT FROM "rota".steps AS later
                             WHERE later.job_id = of_job AND later.number > s.number
                               AND later.started_at >= s.ended_at AND NOT later.abandoned)))
        RETURNING s.turn
    )
    SELECT least(min(reopened.turn), (SELECT max(s.after_turn) FROM "rota".steps AS s WHERE s.job_id = of_job))
    INTO since FROM reopened;
    DELETE FROM "rota".steps AS s
    WHERE s.job_id = of_job AND s.abandoned AND s.turn > since AND (s.state <> 'done' OR s.type = 'join');
    UPDATE "rota".steps AS s SET abandoned = false, turn = NULL
    WHERE s.job_id = of_job AND s.abandoned AND s.turn > since;
END
$$;


--
-- Name: continuing_job(uuid, boolean, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.continuing_job(of_job uuid, was_seen boolean, repeats boolean) RETURNS uuid
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    job        "rota".open_jobs;
    twin       "rota".open_jobs;
    way        text;
    takes_over boolean;
BEGIN
    SELECT * INTO job FROM "rota".open_jobs AS o WHERE o.id = of_job;
    SELECT * INTO twin FROM "rota".open_jobs AS o
    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = job.dedupe_key;
    IF NOT FOUND AND NOT was_seen THEN
        RETURN NULL;
    ELSIF NOT FOUND THEN
        SELECT * INTO twin FROM "rota".open_jobs AS o
        WHERE o.state = 'leased' AND o.dedupe_scope = 'queued' AND o.dedupe_key = job.dedupe_key AND o.id > job.id;
    END IF;
    way := coalesce(twin.on_duplicate, job.on_duplicate);
    takes_over := CASE
        WHEN job.kind IS DISTINCT FROM twin.kind OR 'merge' IN (way, job.on_duplicate) THEN false
        WHEN (twin.own_run_after IS NOT NULL OR twin.order_key IS NOT NULL) AND "rota".depends_on(twin.id, job.id)
            THEN false
        WHEN repeats THEN true
        WHEN way IS NULL AND job.payload <> twin.payload THEN false
        WHEN job.order_key = twin.order_key
             AND (twin.id < job.id OR "rota".has_job_between(job.order_key, job.id, twin.id)) THEN false
        WHEN way IN ('replace', 'debounce') THEN coalesce(twin.replaced_as, twin.id) > coalesce(job.replaced_as, job.id)
        WHEN job.order_key IS NOT NULL AND job.order_key IS DISTINCT FROM twin.order_key THEN false
        -- The duplicate must be sure to run, and must not delay other jobs.
        ELSE twin.expires_at IS NULL AND twin.own_run_after IS NULL AND job.batch_id IS NULL AND NOT EXISTS (
            SELECT FROM "rota".dependencies AS d WHERE d.awaited_id = job.id AND d.type <> 'duplicate') END;
    RETURN CASE WHEN takes_over THEN twin.id ELSE job.id END;
END
$$;


--
-- Name: copy_outcomes(uuid[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.copy_outcomes(ids uuid[], at timestamp with time zone) RETURNS uuid[]
    LANGUAGE plpgsql
    AS $$
DECLARE
    open_ids  uuid[];
    ended_ids uuid[];
BEGIN
    -- The lock keeps a job from ending until new dependencies are visible to the transaction that ends it.
    open_ids := ARRAY(SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = ANY (ids) ORDER BY o.id FOR KEY SHARE);
    IF open_ids <> '{}' THEN
        UPDATE "rota".open_jobs AS o SET awaited = true WHERE o.id = ANY (open_ids) AND o.awaited IS NULL;
    END IF;
    ended_ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(open_ids));
    IF ended_ids = '{}' THEN
        RETURN ended_ids;
    END IF;
    WITH outcome AS MATERIALIZED (
        SELECT given.id, coalesce(j.state, 'cancelled') AS state, j.result, j.result_notes,
               CASE WHEN j.state IS NULL THEN 'The job was deleted'
                    WHEN j.state <> 'done' THEN j.last_error END AS error
        FROM unnest(ended_ids) AS given(id) LEFT JOIN LATERAL (
            SELECT j.state, j.result, j.result_notes, j.last_error FROM "rota".jobs AS j WHERE j.id = given.id LIMIT 1
        ) AS j ON true
    ), copied AS (
        UPDATE "rota".dependencies AS d
        SET state = outcome.state, error = outcome.error, result = CASE WHEN d.type <> 'after' THEN outcome.result END,
            result_notes = CASE WHEN d.type <> 'after' THEN outcome.result_notes END
        FROM outcome
        WHERE d.awaited_id BETWEEN outcome.id AND outcome.id AND d.state IS NULL
          AND outcome.state NOT IN ('queued', 'leased')
    )
    -- A job that was retried between the two statements is left to the next round.
    INSERT INTO "rota".dependency_changes (job_id, at)
    SELECT outcome.id, at FROM outcome WHERE outcome.state IN ('queued', 'leased');
    RETURN ended_ids;
END
$$;


--
-- Name: count_demand(text[], text[], integer, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_demand(kinds text[], wanted text[], cap integer, clock timestamp with time zone) RETURNS integer
    LANGUAGE plpgsql STABLE
    AS $$
#variable_conflict use_variable
DECLARE
    fleet          record := "rota".live_fleet(clock);
    paused_tenants jsonb;
    paused_queues  text[] := "rota".paused_queues(clock);
    hides_jobs     boolean;
    new_role       boolean;
    this           record;
    assessed       record;
    limits         jsonb;
    counts_own     boolean;  -- whether the jobs that name no queue count
    routed         bigint;
    allowed        jsonb;
    room           bigint;
    jobs           bigint;
    total          bigint := 0;
    wakes          boolean := false;
BEGIN
    new_role := EXISTS (SELECT FROM unnest(wanted) AS name
                        WHERE NOT EXISTS (SELECT FROM "rota".declared_kinds AS d WHERE name = ANY (d.roles))
                          AND NOT EXISTS (SELECT FROM "rota".role_capacities AS c WHERE name = ANY (c.roles)));
    SELECT coalesce(jsonb_object_agg(name, 0), '{}') INTO paused_tenants FROM unnest("rota".paused_tenants(clock)) AS name;
    hides_jobs := EXISTS (SELECT FROM "rota".pauses AS p WHERE p.job_ids IS NOT NULL);

    FOR this IN
        SELECT k.*, d AS stored, EXISTS (SELECT FROM "rota".pauses_of(k.kind, NULL, clock)) AS paused
        FROM "rota".kinds_to_count(kinds, wanted) AS k LEFT JOIN "rota".declared_kinds AS d ON d.kind = k.kind
    LOOP
        assessed := "rota".assess_kind(this.kind, wanted, this.stored, fleet.workers, fleet.declared);
        limits := assessed.limits;
        -- A role that no worker has declared may have taken over any kind.
        counts_own := NOT (assessed.is_foreign AND NOT (assessed.in_doubt AND new_role)) AND NOT (assessed.in_doubt AND wakes);

        jobs := CASE WHEN counts_own THEN this.own ELSE 0 END;
        total := total + this.routed;
        room := least(cap - total - CASE WHEN assessed.in_doubt THEN 0 ELSE jobs END,
                      (limits ->> 'fleet')::bigint - this.running);
        IF limits ? 'rate_count' THEN
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM "rota".starts_in_window(this.kind, (limits ->> 'rate_s')::double precision, clock) AS s;
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest((limits ->> 'tenant')::bigint - t.value::bigint, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            allowed := allowed || paused_tenants;
            routed := "rota".count_in_queues(this.kind, wanted, room, allowed, (limits ->> 'tenant')::bigint);
            total := total + routed;
            room := least(room - routed, CASE WHEN assessed.in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 AND NOT "rota".in_paused_queue(this.kind, NULL, paused_queues) THEN
                jobs := jobs + "rota".count_startable(
                    this.kind, room, allowed, (limits ->> 'tenant')::bigint, coalesce(limits ?| '{tenant,fair}', false));
            END IF;
            -- Those functions miss the jobs that pass their tenant's pause.
            IF hides_jobs THEN
                SELECT jobs + count(*) - count(hidden.queue), total + count(hidden.queue) INTO jobs, total
                FROM (SELECT o.queue FROM "rota".jobs_passing_pauses(this.kind, clock) AS o
                      WHERE CASE WHEN o.queue IS NULL THEN counts_own ELSE wanted IS NULL OR o.queue = ANY (wanted) END
                        AND NOT "rota".in_paused_queue(this.kind, o.queue, paused_queues)
                      LIMIT greatest(room - jobs, 0)) AS hidden;
            END IF;
        END IF;

        IF assessed.in_doubt THEN
            wakes := wakes OR jobs > 0;
        ELSE
            total := total + jobs;
        END IF;
        EXIT WHEN total >= cap;
    END LOOP;
    RETURN least(greatest(total, wakes::integer), cap);
END
$$;


--
-- Name: count_due_of_tenant(text, text, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_due_of_tenant(of_kind text, of_tenant text, most bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    level bigint := 2147483648;
    first timestamptz;
    jobs  bigint := 0;
BEGIN
    WHILE jobs < most LOOP
        SELECT o.priority, o.run_after INTO level, first FROM "rota".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
          AND o.tenant COLLATE "C" BETWEEN of_tenant AND of_tenant AND o.priority <= level - 1
        ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT 1;
        EXIT WHEN NOT FOUND;
        CONTINUE WHEN first > statement_timestamp();
        SELECT jobs + count(*) INTO jobs
        FROM (SELECT o.priority, o.run_after FROM "rota".open_jobs AS o
              WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                AND o.tenant COLLATE "C" BETWEEN of_tenant AND of_tenant AND o.priority <= level
                AND "rota".may_claim(o, statement_timestamp(), '{}', '{}', '{}')
              ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT most - jobs) AS next
        WHERE next.priority = level AND next.run_after <= statement_timestamp();
    END LOOP;
    RETURN jobs;
END
$$;


--
-- Name: count_failure(uuid, bigint, text, text, text, text, text, timestamp with time zone, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_failure(job_id uuid, epoch bigint, kind text, tenant text, fingerprint text, error_class text, error text, at timestamp with time zone, final boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    whose  text := coalesce(tenant, '');
    sample text := left(error, 500);
    now_s  bigint := floor(date_part('epoch', clock_timestamp()));
    taken  uuid;
    known  boolean;
BEGIN
    IF epoch > 1 THEN
        UPDATE "rota".job_errors AS e SET latest = false
        WHERE e.job_id = job_id AND e.latest AND e.fingerprint <> fingerprint;
    END IF;
    INSERT INTO "rota".job_errors AS e (job_id, epoch, tries, latest, failed, fingerprint, tenant)
    VALUES (job_id, epoch, 1, true, final, fingerprint, whose)
    ON CONFLICT ON CONSTRAINT job_errors_pkey
    DO UPDATE SET epoch = EXCLUDED.epoch, tries = e.tries + 1, latest = true, failed = EXCLUDED.failed;

    UPDATE "rota".error_counts AS c
    SET tries = c.tries + 1, failed = c.failed + final::integer, first_seen_at = least(c.first_seen_at, at),
        last_seen_at = greatest(c.last_seen_at, at), kind = kind, error_class = error_class, error = sample
    WHERE c.ctid = (SELECT free.ctid FROM "rota".error_counts AS free
                    WHERE free.fingerprint = fingerprint AND free.tenant = whose AND free.written_s = now_s
                    LIMIT 1 FOR UPDATE SKIP LOCKED)
    RETURNING c.id, c.announced INTO taken, known;
    IF NOT FOUND THEN
        INSERT INTO "rota".error_counts
            (tries, failed, first_seen_at, last_seen_at, fingerprint, tenant, kind, error_class, error)
        VALUES (1, final::integer, at, at, fingerprint, whose, kind, error_class, sample);
        SELECT c.id, c.announced INTO taken, known FROM "rota".merge_error_counts(fingerprint, whose) AS c;
    END IF;

    IF known OR NOT "rota".may_announce(fingerprint, whose) THEN
        RETURN;
    END IF;
    IF NOT EXISTS (SELECT FROM "rota".error_counts AS c
                   WHERE c.fingerprint = fingerprint AND c.tenant = whose AND c.announced) THEN
        PERFORM "rota".alert_new_error_group(tenant, kind, jsonb_build_object(
            'job_id', job_id, 'kind', kind, 'tenant', tenant, 'error', error, 'error_class', error_class,
            'fingerprint', fingerprint, 'first_seen_at', at), at);
    END IF;
    UPDATE "rota".error_counts AS c SET announced = true
    WHERE c.fingerprint = fingerprint AND c.tenant = whose AND c.id = taken;
END
$$;


--
-- Name: count_in_queues(text, text[], bigint, jsonb, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_in_queues(of_kind text, queues text[], room bigint, allowed jsonb, tenant_limit bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    queues := ARRAY(SELECT name
                    FROM unnest(coalesce(queues, ARRAY(SELECT q.queue FROM "rota".named_queues(of_kind) AS q))) AS name
                    WHERE NOT "rota".is_queue_paused(of_kind, name, statement_timestamp()));
    RETURN least(room, (
        SELECT coalesce(sum(head.jobs), 0) FROM (
            SELECT least(count(*), CASE WHEN due.tenant <> ''
                                        THEN coalesce((allowed ->> due.tenant)::bigint, tenant_limit) END) AS jobs
            FROM (SELECT o.tenant FROM unnest(queues) AS q(name) CROSS JOIN LATERAL (
                      SELECT o.tenant FROM "rota".open_jobs AS o
                      WHERE o.state = 'queued' AND o.kind = of_kind AND o.queue IS NOT NULL
                        AND o.queue COLLATE "C" BETWEEN q.name AND q.name
                        AND o.run_after <= statement_timestamp()
                        AND "rota".may_claim(o, statement_timestamp(), NULL, NULL, '{}')
                        AND (allowed ->> o.tenant) IS DISTINCT FROM '0' OFFSET 0) AS o
                  LIMIT room + CASE WHEN tenant_limit IS NULL THEN 0 ELSE 1000 END) AS due
            GROUP BY due.tenant) AS head));
END
$$;


--
-- Name: count_queued(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_queued() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET work_mem TO '64MB'
    AS $$
DECLARE
    began timestamptz := clock_timestamp();
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' OR NOT pg_try_advisory_xact_lock(
        'pg_class'::regclass::oid::integer, '"rota".queued_counts'::regclass::oid::integer) THEN
        RETURN;
    END IF;
    IF EXISTS (SELECT FROM "rota".queued_counts AS q
               WHERE q.scope = 'all' AND began BETWEEN q.counted_at AND q.recount_at) THEN
        RETURN;
    END IF;
    SET LOCAL enable_seqscan = on;
    DELETE FROM "rota".queued_counts;
    INSERT INTO "rota".queued_counts
        (scope, kind, jobs, due, oldest_due_at, counted_at, recount_at, retrying, suspended, keyed, queues)
    SELECT b.scope, b.kind, sum(b.jobs), sum(b.due), min(b.oldest_due_at), began, began, sum(b.retrying), sum(b.suspended),
           sum(b.keyed),
           jsonb_agg(jsonb_build_object('queue', b.queue, 'jobs', b.jobs, 'due', b.due, 'oldest_due_at', b.oldest_due_at,
                                        'keyed', b.keyed, 'oldest_keyed_at', b.oldest_keyed_at)) FILTER (WHERE b.for_worker)
    FROM (SELECT s.scope, g.kind, g.queue, g.for_worker, sum(g.jobs) AS jobs, sum(g.due) AS due,
                 min(g.oldest_due_at) AS oldest_due_at, sum(g.retrying) AS retrying, sum(g.suspended) AS suspended,
                 sum(g.keyed) AS keyed, min(g.oldest_keyed_at) AS oldest_keyed_at
          FROM "rota".queued_groups(began) AS g
          CROSS JOIN LATERAL (VALUES ('all'), (coalesce('=' || g.tenant, 'none'))) AS s(scope)
          GROUP BY 1, 2, 3, 4) AS b
    GROUP BY b.scope, b.kind;
    UPDATE "rota".queued_counts
    SET recount_at = (SELECT clock_timestamp() + least(greatest(50 * (clock_timestamp() - began), '2 s'), '60 s'))
    WHERE scope = 'all';
END
$$;


--
-- Name: count_running(text, boolean, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_running(of_kind text, per_tenant boolean, clock timestamp with time zone, OUT jobs bigint, OUT by_tenant jsonb, OUT generation bigint, OUT in_use bigint[], OUT awaits boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    lows  bigint[];  -- the generations to count are these, and `span` more after each
    span  bigint;
    freed uuid[];    -- leases that ran out and cannot be renewed any more
BEGIN
    SELECT g.generation, g.earlier || g.generation INTO generation, lows FROM "rota".lease_generations AS g
    WHERE g.kind = of_kind ORDER BY g.generation DESC LIMIT 1;
    -- A kind without a row counts all generations, and its leases get generation 0.
    lows := 0::bigint || lows;
    span := CASE WHEN generation IS NULL THEN 9223372036854775807 ELSE 0 END;
    -- A lease that ran out does not count. It is written, as it is, so that a renewal that is under way looks at
    -- the clock again and is refused. Where the row is locked, that may be such a renewal: it counts.
    WITH over AS MATERIALIZED (
        SELECT one.id FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind
              AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
              AND (o.lease_until <= clock) IS TRUE
            ORDER BY coalesce(o.lease_generation, 0)
            FOR UPDATE SKIP LOCKED
        ) AS one
    ), written AS (
        UPDATE "rota".open_jobs AS j SET lease_until = j.lease_until
        WHERE j.id = ANY (ARRAY(SELECT over.id FROM over))
        RETURNING j.id
    )
    SELECT coalesce(array_agg(written.id), '{}') INTO freed FROM written;
    WITH held AS MATERIALIZED (
        SELECT one.* FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
            SELECT o.id <> ALL (freed) AS live, o.tenant, o.lease_generation, o.awaited_results
            FROM "rota".open_jobs AS o
            WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind
              AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
            ORDER BY coalesce(o.lease_generation, 0) OFFSET 0
        ) AS one
    )
    SELECT count(*) FILTER (WHERE held.live),
           (SELECT jsonb_object_agg(one.tenant, one.jobs)
            FROM (SELECT held.tenant, count(*) AS jobs FROM held
                  WHERE per_tenant AND held.live AND held.tenant <> '' GROUP BY held.tenant) AS one),
           array_agg(DISTINCT held.lease_generation), bool_or(held.awaited_results <> '{}')
    INTO jobs, by_tenant, in_use, awaits FROM held;
END
$$;


--
-- Name: count_sendable(bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_sendable(room bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    due     record;
    targets integer := 0;
    jobs    bigint := 0;
BEGIN
    FOR due IN SELECT * FROM "rota".webhook_due_targets(NULL, 1000) LOOP
        targets := targets + 1;
        CONTINUE WHEN due.wait_s > 60;
        jobs := jobs + (
            SELECT count(*) FROM (
                SELECT FROM "rota".open_jobs AS o
                WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
                  AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" = due.target
                ORDER BY o.run_after, o.id
                LIMIT least(room - jobs, CASE WHEN due.backs_off THEN 1 ELSE ceil(due.rate_per_second)::bigint END)
            ) AS found);
        EXIT WHEN jobs >= room;
    END LOOP;
    -- The targets that were not read may have any number.
    RETURN CASE WHEN targets = 1000 THEN room ELSE jobs END;
END
$$;


--
-- Name: count_startable(text, bigint, jsonb, bigint, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.count_startable(of_kind text, room bigint, allowed jsonb, tenant_limit bigint, by_turns boolean) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    -- How many jobs, and how many tenants, are read in vain before the search changes its method or ends.
    misses_max CONSTANT integer := 1000;
    misses     integer := 0;
    seen       bigint;
    jobs       bigint;
    added      bigint;
    quota      bigint;
    whose      text := '';
BEGIN
    IF of_kind = 'rota.webhook' THEN
        room := "rota".count_sendable(room);
    END IF;
    IF tenant_limit IS NULL AND allowed = '{}' THEN
        RETURN (SELECT count(*) FROM "rota".first_due(of_kind, room));
    END IF;

    -- The head of the queue usually has either all due jobs or enough that can start.
    SELECT coalesce(sum(head.jobs), 0),
           coalesce(sum(least(head.jobs, CASE WHEN head.tenant IS NOT NULL
                                              THEN coalesce((allowed ->> head.tenant)::bigint, tenant_limit) END)), 0)
    INTO seen, jobs
    FROM (SELECT due.tenant, count(*) AS jobs FROM "rota".first_due(of_kind, room + misses_max) AS due
          GROUP BY due.tenant) AS head;
    IF seen < room + misses_max OR jobs >= room THEN
        RETURN least(jobs, room);
    END IF;

    -- It is filled by tenants that are paused or at their limit. Jobs without a tenant have no index of their own, so
    -- they are taken from the head and from the end of each priority. A claim by turns looks past only paused jobs.
    SELECT count(DISTINCT ends.id) INTO jobs
    FROM (SELECT due.id, due.tenant FROM "rota".first_due(of_kind, room + misses_max) AS due
          UNION ALL
          (SELECT last.id, nullif(last.tenant, '')
           FROM "rota".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
               SELECT o.id, o.tenant FROM "rota".open_jobs AS o
               WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                 AND o.run_after <= statement_timestamp()
               ORDER BY o.run_after DESC, o.id DESC LIMIT misses_max
           ) AS last
           WHERE NOT by_turns OR "rota".paused_tenants(statement_timestamp()) <> '{}'
           LIMIT 10 * misses_max)) AS ends
    WHERE ends.tenant IS NULL;

    -- The other jobs are counted tenant by tenant, which skips a backlog of any length in one step.
    WHILE jobs < room LOOP
        SELECT o.tenant INTO whose FROM "rota".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.tenant COLLATE "C" > whose
        ORDER BY o.tenant COLLATE "C" LIMIT 1;
        EXIT WHEN NOT FOUND;
        quota := least(room - jobs, coalesce((allowed ->> whose)::bigint, tenant_limit));
        CONTINUE WHEN quota = 0;
        added := "rota".count_due_of_tenant(of_kind, whose, quota);
        jobs := jobs + added;
        misses := misses + (added = 0)::integer;
        IF misses > misses_max THEN
            -- One of the remaining tenants may have a due job, so a worker must keep running.
            RETURN least(greatest(jobs, 1), room);
        END IF;
    END LOOP;
    RETURN least(jobs, room);
END
$$;


--
-- Name: counts_unread(uuid, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.counts_unread(of_job uuid, bytes integer) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF NOT "rota".is_serializable() THEN
        RETURN true;
    END IF;
    -- random() would advance the session's seeded sequence.
    RETURN (uuid_hash(gen_random_uuid()) & 65535) / 65536.0 < 25 * greatest(1 / 5000.0, bytes / 16777216.0)
        OR EXISTS (SELECT FROM "rota".crowded_jobs AS c WHERE c.job_id = of_job);
END
$$;


--
-- Name: cron_ok(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.cron_ok(line text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
    -- One value of second, minute, hour, day, month and weekday.
    one CONSTANT text[] := ARRAY[
        '0*[1-5]?[0-9]', '0*[1-5]?[0-9]', '0*(1?[0-9]|2[0-3])', '0*([1-9]|[12][0-9]|3[01])',
        '0*([1-9]|1[0-2])|jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?'
            || '|oct(ober)?|nov(ember)?|dec(ember)?',
        '0*[0-7]|(sun|mon|fri)(day)?|tue(s|sday)?|wed(nesday)?|thu(rs?|rsday)?|sat(urday)?'];
    fields text[] := string_to_array(
        regexp_replace(btrim(regexp_replace(lower(line COLLATE "C"), '\s+', ' ', 'g')), ' ?, ?', ',', 'g'), ' ');
BEGIN
    IF cardinality(fields) = 1 THEN
        RETURN fields[1] ~ '^@(hourly|daily|midnight|weekly|monthly|yearly|annually)$';
    ELSIF cardinality(fields) = 5 THEN
        fields := '0'::text || fields;
    ELSIF cardinality(fields) <> 6 OR fields[4] = '?' AND fields[6] ~ '(?<![#/])[0-9]' THEN
        RETURN false;  -- Quartz numbers the weekdays differently.
    END IF;
    FOR n IN 1..6 LOOP
        CONTINUE WHEN n IN (4, 6) AND fields[n] = '?';
        IF fields[n] || ',' !~ format('^((([*]|(%1$s)(-(%1$s))?)(/0*[1-9][0-9]*)?%2$s),)+$', one[n],
                                      CASE n WHEN 4 THEN '|lw?' WHEN 6 THEN '|[0-7]l|(' || one[n] || ')#[1-5]' END) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN NOT (fields[6] ~ '^[*?]' AND (
        fields[4] ~ '^(3[01],?|30-31)+$' AND fields[5] ~ '^(0?2|feb[a-z]*)$'
        OR fields[4] = '31' AND fields[5] || ',' ~ '^((0?[2469]|11|(feb|apr|jun|sep|nov)[a-z]*),)+$'));
END
$_$;


--
-- Name: cursor_time(timestamp with time zone, double precision, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.cursor_time(run_after timestamp with time zone, age_s double precision, at timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT least(run_after, at - make_interval(secs => 1 + coalesce(age_s, 0)))
$$;


--
-- Name: deadline(timestamp with time zone, double precision, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.deadline(expires_at timestamp with time zone, expires_s double precision, due timestamp with time zone, at timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE sql
    AS $$
    SELECT CASE WHEN expires_s IS NULL THEN expires_at ELSE least(
        greatest(nullif(due, '9999-01-01 00:00+00'), coalesce(at, clock_timestamp())) + make_interval(secs => expires_s),
        '9998-12-31 00:00+00') END
$$;


--
-- Name: default_queues(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.default_queues() RETURNS TABLE(kind text, queue text)
    LANGUAGE sql STABLE
    AS $$
    SELECT d.kind, role FROM "rota".declared_kinds AS d CROSS JOIN unnest(d.roles) AS role
    WHERE (d.kind, role) <> ('rota.webhook', 'default')
$$;


--
-- Name: defer_success(uuid, bigint, text, jsonb, rota.new_job[], jsonb[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.defer_success(of_job uuid, of_epoch bigint, held_by text, result jsonb, jobs rota.new_job[], payloads jsonb[]) RETURNS TABLE(batch_id uuid)
    LANGUAGE sql
    AS $$ SELECT "rota".add_pending_success(of_job, of_epoch, held_by, result, NULL, jobs, payloads) $$;


--
-- Name: delete_dependencies_of_step(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.delete_dependencies_of_step() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    DELETE FROM "rota".dependencies AS d WHERE d.job_id = OLD.job_id AND d.step = OLD.name;
    RETURN NULL;
END
$$;


--
-- Name: delete_job_rows(uuid[], bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.delete_job_rows(ids uuid[], rows_max bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    room bigint := rows_max;
    part tid[];
BEGIN
    part := ARRAY(SELECT ctid FROM "rota".stream_items WHERE job_id = ANY (ids) LIMIT room);
    DELETE FROM "rota".stream_items WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM "rota".job_logs WHERE job_id = ANY (ids) LIMIT room);
    DELETE FROM "rota".job_logs WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM "rota".tries WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM "rota".tries WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM "rota".messages WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM "rota".messages WHERE ctid = ANY (part);
    room := room - cardinality(part);

    -- Before the steps, because a join would take all of its dependencies with it.
    part := ARRAY(SELECT ctid FROM "rota".dependencies WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM "rota".dependencies WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM "rota".steps WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM "rota".steps WHERE ctid = ANY (part);
    room := room - cardinality(part);

    RETURN rows_max - room;
END
$$;


--
-- Name: delete_leftovers(integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.delete_leftovers(rows_max integer) RETURNS integer
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    room    integer := rows_max;
    next_id uuid;
BEGIN
    FOR next_id IN SELECT d.job_id FROM "rota".deleted_jobs AS d ORDER BY d.job_id FOR UPDATE SKIP LOCKED LOOP
        room := room - "rota".delete_leftovers_of(next_id, room) - 1;
        IF room <= 0 THEN
            RETURN rows_max;
        END IF;
    END LOOP;
    RETURN rows_max - room;
END
$$;


--
-- Name: delete_leftovers_of(uuid, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.delete_leftovers_of(of_job uuid, rows_max bigint DEFAULT '1000000000000000000'::numeric) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    removed bigint := 0;
BEGIN
    PERFORM FROM "rota".deleted_jobs AS d WHERE d.job_id = of_job FOR UPDATE;
    IF NOT FOUND THEN
        RETURN 0;
    END IF;
    IF NOT "rota".job_exists(of_job) THEN
        removed := "rota".delete_job_rows(ARRAY[of_job], rows_max);
    END IF;
    IF removed < rows_max THEN
        DELETE FROM "rota".deleted_jobs AS d WHERE d.job_id = of_job;
    END IF;
    RETURN removed;
END
$$;


--
-- Name: delete_messages(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.delete_messages() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    gone uuid[];
BEGIN
    WITH closed AS (
        DELETE FROM "rota".mailboxes AS b
        WHERE b.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d))
          AND (SELECT true FROM "rota".open_jobs AS o WHERE o.id = b.job_id) IS NULL
        RETURNING b.job_id
    )
    SELECT array_agg(closed.job_id) INTO gone FROM closed;
    DELETE FROM "rota".standby_enqueues AS e WHERE e.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d))
      AND (SELECT true FROM "rota".open_jobs AS o WHERE o.id = e.job_id) IS NULL;
    DELETE FROM "rota".crowded_jobs AS c WHERE c.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    -- A sender that has locked the row is giving it to another job.
    DELETE FROM "rota".last_recipients AS r
    WHERE r.dedupe_key = ANY (ARRAY(SELECT l.dedupe_key FROM "rota".last_recipients AS l WHERE l.job_id = ANY (gone)
                                    FOR UPDATE SKIP LOCKED));
    RETURN NULL;
END
$$;


--
-- Name: delete_streams(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.delete_streams() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    with_stream uuid[] := ARRAY(SELECT s.job_id FROM "rota".streams AS s
                                WHERE s.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d)));
    gone        uuid[];
BEGIN
    IF cardinality(with_stream) > 0 THEN
        gone := ARRAY(SELECT given.id FROM unnest(with_stream) AS given(id)
                      WHERE (SELECT true FROM "rota".open_jobs AS o WHERE o.id = given.id) IS NULL);
        DELETE FROM "rota".streams AS s WHERE s.job_id = ANY (gone);
        UPDATE "rota".streams AS s SET retried_at = s.items WHERE s.job_id = ANY (with_stream);
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: deliver_messages(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.deliver_messages() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    place   tid := nullif(current_setting('rota.last_message_in_' || 'rota', true), '');
    places  tid[];
    sent    record;
    job     "rota".jobs;
    last    bigint;
    numbers bigint[];
    clock   timestamptz;
BEGIN
    IF NOT EXISTS (SELECT FROM "rota".pending_messages AS p WHERE p.ctid = NEW.ctid) THEN
        RETURN NULL;
    END IF;
    -- Reading a transaction's own rows by their addresses takes no predicate lock.
    WHILE place IS NOT NULL LOOP
        places := array_append(places, place);
        SELECT p.previous, p.number INTO place, last FROM "rota".pending_messages AS p
        WHERE p.ctid = place AND (p.number < last) IS NOT FALSE;
    END LOOP;
    IF (NEW.ctid = ANY (places)) IS NOT TRUE THEN
        -- RESET ALL has cleared the setting.
        places := ARRAY(SELECT p.ctid FROM "rota".pending_messages AS p WHERE p.sender = NEW.sender);
    END IF;
    FOR sent IN
        SELECT p.job_id, array_agg(p.ctid) AS places, array_agg(DISTINCT p.name) AS topics
        FROM "rota".pending_messages AS p WHERE p.ctid = ANY (places) GROUP BY p.job_id ORDER BY p.job_id
    LOOP
        SELECT j.* INTO job FROM "rota".jobs AS j WHERE j.id = sent.job_id;
        CONTINUE WHEN NOT FOUND;
        IF job.dedupe_scope = 'open' THEN
            PERFORM "rota".take_over(job.id, job.dedupe_key, NEW.at);
        END IF;
        last := "rota".reserve_numbers(job.id, cardinality(sent.places));
        -- Not the start of the transaction: see deliver_signal.
        clock := coalesce(NEW.at, clock_timestamp());
        -- A handover may have brought a message with the same key.
        WITH stored AS (
            INSERT INTO "rota".messages AS m (job_id, number, sent_at, name, key, value, notes)
            SELECT p.job_id, last + row_number() OVER (ORDER BY p.number), clock, p.name, p.key, p.value, p.notes
            FROM "rota".pending_messages AS p WHERE p.ctid = ANY (sent.places)
            ON CONFLICT (job_id, name, key) WHERE key IS NOT NULL DO NOTHING RETURNING m.number
        )
        SELECT array_agg(stored.number ORDER BY stored.number) INTO numbers FROM stored;
        PERFORM "rota".wake_recipient(job.id, "rota".wake_receives(job.id, sent.topics, clock), clock);
        IF job.dedupe_key IS NOT NULL AND numbers IS NOT NULL THEN
            PERFORM "rota".keep_enqueue(job, numbers, '{}', NEW.at);
        END IF;
    END LOOP;
    DELETE FROM "rota".pending_messages AS p WHERE p.ctid = ANY (places);
    RETURN NULL;
END
$$;


--
-- Name: deliver_signal(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.deliver_signal() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    job "rota".jobs;
BEGIN
    DELETE FROM "rota".pending_signals AS p WHERE p.ctid = NEW.ctid;
    SELECT j.* INTO job FROM "rota".jobs AS j WHERE j.id = NEW.job_id;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    -- Not the start of the transaction: a job that is due since long ago would be behind the workers' claim cursors.
    IF "rota".put_signal(job.id, NEW.name, NEW.value, NEW.notes, coalesce(NEW.at, clock_timestamp())) THEN
        PERFORM "rota".keep_enqueue(job, '{}', ARRAY[NEW.name], NEW.at);
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: deliver_wake(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.deliver_wake() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    clock     timestamptz := coalesce(NEW.at, clock_timestamp());
    suspended bigint;
BEGIN
    DELETE FROM "rota".pending_wakes AS p WHERE p.id = NEW.id;
    WITH due AS (
        UPDATE "rota".steps AS s SET due_at = least(s.due_at, clock)
        WHERE s.job_id = NEW.job_id AND s.name = ANY (NEW.names) AND s.type = 'sleep' AND s.state = 'waiting'
        RETURNING s.suspended_epoch
    )
    SELECT max(due.suspended_epoch) INTO suspended FROM due;
    -- This needs a statement of its own, because the one above may have waited for the suspension of the job.
    PERFORM "rota".wake_suspended(NEW.job_id, suspended, clock);
    RETURN NULL;
END
$$;


--
-- Name: demand(text[], text, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.demand(kinds text[] DEFAULT NULL::text[], role text DEFAULT NULL::text, cap integer DEFAULT NULL::integer) RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
#variable_conflict use_variable
DECLARE
    clock  timestamptz := statement_timestamp();
    wanted text[] := regexp_split_to_array(btrim(role), '\s*,\s*');  -- null: every role
    jobs   integer;
BEGIN
    cap := coalesce(cap, 10000);
    IF cap < 1 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: invalid cap %s: use 1 or more, or null for 10000', cap);
    END IF;
    IF EXISTS (SELECT FROM unnest(wanted) AS name WHERE name !~ '^[a-z0-9_.:@/-]{1,100}$') THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: invalid role %L: use names of lower-case letters, digits and _-.:@/, separated by commas', role);
    END IF;
    IF 'all' = ANY (wanted) THEN
        wanted := NULL;
    END IF;

    jobs := "rota".count_demand(kinds, wanted, cap, clock);
    IF jobs > 0 THEN
        RETURN jobs;
    END IF;

    -- Any worker can admit the jobs of a key or expire a job, and each of these jobs asks for one that could run it.
    IF "rota".conditions_due_at() <= clock AND EXISTS (
        SELECT FROM "rota".jobs_to_examine(clock) AS job LEFT JOIN "rota".declared_kinds AS d ON d.kind = job.kind
        WHERE (kinds IS NULL OR job.kind = ANY (kinds)) AND coalesce(job.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    IF EXISTS (
        SELECT FROM (SELECT * FROM "rota".due_schedules()
                     UNION ALL
                     SELECT job.kind, job.queue FROM "rota".passed_over_jobs(clock) AS job) AS s
        LEFT JOIN "rota".declared_kinds AS d ON d.kind = s.kind
        WHERE (kinds IS NULL OR s.kind = ANY (kinds)) AND coalesce(s.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    RETURN (EXISTS (
        SELECT FROM "rota".kinds_to_continue(clock) AS missing
        LEFT JOIN "rota".declared_kinds AS d ON d.kind = missing.kind
        WHERE missing.kind IS NOT NULL AND (kinds IS NULL OR missing.kind = ANY (kinds))
          AND coalesce(d.roles && wanted, true)))::integer;
END
$_$;


--
-- Name: dependencies_added(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.dependencies_added() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    INSERT INTO "rota".dependency_changes (job_id, is_dependent, at)
    SELECT a.awaited_id, false, NULL FROM added AS a WHERE a.state IS NULL
    UNION
    SELECT a.job_id, true, (SELECT nullif(o.created_at, now()) FROM "rota".open_jobs AS o WHERE o.id = a.job_id)
    FROM added AS a WHERE a.type IN ('after', 'duplicate') AND a.state IS NOT NULL;
    RETURN NULL;
END
$$;


--
-- Name: dependent_moved(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.dependent_moved() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    UPDATE "rota".open_jobs AS o SET own_run_after = NEW.run_after, run_after = '9999-01-01 00:00+00'
    WHERE o.id = NEW.id;
    RETURN NULL;
END
$$;


--
-- Name: depends_on(uuid, uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.depends_on(dependent uuid, of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN dependent IN (
        WITH RECURSIVE waiting(id) AS (
            SELECT d.job_id FROM "rota".dependencies AS d WHERE d.awaited_id = of_job
            UNION
            SELECT behind.job_id FROM waiting JOIN "rota".open_jobs AS w ON w.id BETWEEN waiting.id AND waiting.id
            CROSS JOIN LATERAL (
                SELECT d.job_id FROM "rota".dependencies AS d WHERE d.awaited_id = w.id
                UNION ALL
                (SELECT o.id FROM "rota".open_jobs AS o
                 WHERE w.has_turn IS NOT FALSE AND o.order_key = w.order_key AND o.has_turn IS NULL
                   AND o.id > CASE WHEN w.has_turn THEN '00000000-0000-0000-0000-000000000000' ELSE w.id END
                 ORDER BY o.has_turn, o.id LIMIT 1)) AS behind)
        SELECT id FROM waiting);
END
$$;


--
-- Name: discard_value(uuid, text, integer, text, interval, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.discard_value(of_job uuid, of_name text, of_tries integer, reason text, timeout interval, clock timestamp with time zone) RETURNS rota.steps
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    AS $$
DECLARE
    step "rota".steps;
BEGIN
    SELECT s.* INTO step FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name FOR NO KEY UPDATE;
    IF step.type NOT IN ('wait', 'receive') OR step.state <> 'done' OR step.tries >= of_tries OR step.abandoned THEN
        RETURN step;
    END IF;
    IF step.message_number IS NOT NULL THEN
        DELETE FROM "rota".messages AS m WHERE m.job_id = of_job AND m.number = step.message_number;
    END IF;
    UPDATE "rota".steps AS s
    SET state = 'waiting', result = NULL, ended_at = NULL, message_number = NULL, turn = NULL, tries = of_tries,
        error = reason,
        -- A receive is due, because other messages may be unread.
        due_at = CASE s.type WHEN 'receive' THEN clock ELSE coalesce(s.due_at, s.started_at + timeout) END
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO step;
    RETURN step;
END
$$;


--
-- Name: drop_served_enqueues(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.drop_served_enqueues(of_job uuid) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM "rota".standby_enqueues AS e
    WHERE e.job_id = of_job AND greatest(cardinality(e.numbers) + cardinality(e.signals), 1) >
          (SELECT count(m.value) FROM "rota".messages AS m WHERE m.job_id = of_job AND m.number = ANY (e.numbers))
          + (SELECT count(*) FROM "rota".steps AS s
             WHERE s.job_id = of_job AND s.name = ANY (e.signals) AND s.type = 'wait' AND s.state = 'done'
               AND (s.number IS NULL OR s.abandoned));
END
$$;


--
-- Name: due_priorities(text, bigint, timestamp with time zone, integer[], integer, integer, boolean, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.due_priorities(of_kind text, lowest bigint, due_by timestamp with time zone, cursors integer[], first integer, last integer, by_tenant boolean DEFAULT false, of_tenant text DEFAULT NULL::text) RETURNS TABLE(priority integer, mark integer)
    LANGUAGE sql STABLE
    AS $$
    WITH RECURSIVE level(priority, own, skipped, steps) AS (
        SELECT 2147483648, cursors[first:last], first - 1, 0
        UNION ALL
        SELECT coalesce((SELECT o.priority FROM "rota".open_jobs AS o
                         WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                           AND (NOT by_tenant OR o.tenant COLLATE "C" = of_tenant)
                           AND o.priority < level.priority AND o.priority > greatest(level.next_cursor, lowest - 1)
                           AND o.run_after <= CASE WHEN level.steps < 8 THEN 'infinity'
         WHEN level.steps < (SELECT pg_relation_size(format('%I.open_jobs_next', 'rota')) / (4 * 8192)) THEN 'infinity'
         ELSE due_by END
                         ORDER BY o.priority DESC LIMIT 1), level.next_cursor)::bigint,
               level.own, level.skipped, level.steps + 1
        FROM (SELECT *, own[width_bucket((priority - 1)::integer, own)] AS next_cursor FROM level) AS level
        WHERE level.priority > lowest
    )
    SELECT level.priority::integer, level.skipped + array_position(level.own, level.priority::integer)
    FROM level WHERE level.priority BETWEEN lowest AND 2147483647
$$;


--
-- Name: due_schedules(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.due_schedules() RETURNS TABLE(kind text, queue text)
    LANGUAGE sql STABLE
    AS $$
    SELECT s.kind, s.queue FROM "rota".schedules AS s
    WHERE NOT s.paused AND coalesce(s.retry_at, s.due_at, s.timing_set_at) <= statement_timestamp()
      AND (s.error IS NULL OR s.retry_at <= statement_timestamp() - interval '1 hour')
      AND (SELECT true FROM "rota".open_jobs AS o
           WHERE o.dedupe_scope = 'open' AND o.dedupe_key = "rota".schedule_key(s)) IS NULL
      AND NOT EXISTS (SELECT FROM "rota".pauses_of_job(s.kind, s.tenant, s.queue, statement_timestamp()))
$$;


--
-- Name: duplicate_takes_over(uuid, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.duplicate_takes_over(job_id uuid, was_seen boolean) RETURNS boolean
    LANGUAGE sql
    SET enable_seqscan TO 'off'
    AS $$
    SELECT continuing <> o.id AND o.batch_id IS NULL AND o.awaited IS NOT TRUE
    FROM "rota".open_jobs AS o CROSS JOIN "rota".continuing_job(job_id, was_seen, false) AS continuing
    WHERE o.id = job_id AND continuing IS NOT NULL
$$;


--
-- Name: duplicates_setting(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.duplicates_setting(key text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
    SELECT 'rota.duplicates_' || (hashtext(key) & 63)::text || '_in_' || 'rota'
$$;


--
-- Name: emit_event(text, jsonb, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.emit_event(type text, data jsonb DEFAULT '{}'::jsonb, tenant text DEFAULT NULL::text, OUT id uuid, OUT deliveries integer) RETURNS record
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_variable
DECLARE
    problem text := CASE
        WHEN type IS NULL OR length(type) > 200 OR type !~ '^([A-Za-z0-9_:/-]+\.)*[A-Za-z0-9_:/-]+$'
            THEN 'event type: use up to 200 letters, digits and the characters _ - : / with dots between the parts'
        WHEN starts_with(lower(type), 'rota.')
            THEN 'event type: types that start with rota. are reserved for Rota''s alerts'
        WHEN length(tenant) NOT BETWEEN 1 AND 200
            THEN 'tenant: use 1 to 200 characters, or null'
        WHEN octet_length(data::text) > 1048576
            THEN 'event data: use at most 1 MiB of JSON'
    END;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: invalid ' || problem;
    END IF;
    SELECT event.id, event.deliveries INTO id, deliveries
    FROM "rota".webhook_fan_out(type, coalesce(data, '{}'), tenant, "rota".webhook_subscribers(type, tenant))
         AS event;
END
$_$;


--
-- Name: end_sleeps(uuid, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.end_sleeps(of_job uuid, of_name text, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".pending_wakes (job_id, names, at)
    VALUES (of_job, CASE WHEN of_name IS NOT NULL THEN ARRAY[of_name] END, at);
    RETURN FOUND;
EXCEPTION WHEN no_data_found THEN
    RETURN NULL;
END
$$;


--
-- Name: end_with_duplicates(uuid[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.end_with_duplicates(ids uuid[], at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    outcome "rota".dependencies;
    twin    "rota".ended_jobs;
    batch   uuid;
BEGIN
    FOR outcome IN
        SELECT * FROM "rota".dependencies AS d
        WHERE d.job_id = ANY (ids) AND d.step = '' AND d.position = 0 AND d.state IS NOT NULL
    LOOP
        SELECT * INTO twin FROM "rota".ended_jobs AS e WHERE e.id = outcome.awaited_id;
        UPDATE "rota".open_jobs AS o
        SET tenant = CASE WHEN o.tenant = twin.tenant THEN o.tenant END,
            started_at = coalesce(twin.started_at, o.started_at)
        WHERE o.id = outcome.job_id;
        UPDATE "rota".open_jobs AS o
        SET payload = twin.payload, payload_notes = twin.payload_notes, received_notes = NULL,
            progress = CASE WHEN o.payload = twin.payload THEN o.progress END,
            again_progress = CASE WHEN o.payload = twin.payload THEN o.again_progress END
        WHERE o.id = outcome.job_id AND twin.state <> 'done' AND o.on_duplicate IS DISTINCT FROM 'queued';
        WITH ended AS (DELETE FROM "rota".open_jobs AS o WHERE o.id = outcome.job_id RETURNING o.*)
        INSERT INTO "rota".ended_jobs
            (state, finished_at, run_after, tries, last_error, progress, result, result_notes, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates, baggage, received_notes, again_progress)
        SELECT outcome.state, coalesce(at, greatest(now(), own_run_after)), own_run_after, tries,
               CASE WHEN outcome.state = 'done' THEN last_error
                    WHEN outcome.other_tenant THEN 'Its duplicate, a job of another tenant, ended as ' || outcome.state
                    ELSE outcome.error END,
               progress, outcome.result, outcome.result_notes, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates, baggage, received_notes, again_progress
        FROM ended;
        UPDATE "rota".ended_jobs AS e SET dedupe_key = twin.dedupe_key, dedupe_scope = twin.dedupe_scope
        WHERE e.id = outcome.job_id RETURNING e.batch_id INTO batch;
        IF batch IS NOT NULL THEN
            WITH over AS MATERIALIZED (
        SELECT b.* FROM "rota".batches AS b
        WHERE b.ended_at IS NULL AND (ARRAY[batch]::uuid[] IS NULL OR b.id = ANY (ARRAY[batch]))
          AND NOT EXISTS (SELECT FROM "rota".open_jobs AS o WHERE o.batch_id = b.id)
        ORDER BY b.id LIMIT 1
        FOR UPDATE SKIP LOCKED
    ), counted AS MATERIALIZED (
        SELECT over.id, ended.*
        FROM over CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE e.state = 'done')::integer AS done,
                   count(*) FILTER (WHERE e.state = 'failed')::integer AS failed,
                   count(*) FILTER (WHERE e.state = 'cancelled')::integer AS cancelled,
                   count(*) FILTER (WHERE e.state = 'expired')::integer AS expired
            FROM "rota".ended_jobs AS e WHERE e.batch_id = over.id
        ) AS ended
    ), followed AS MATERIALIZED (
        SELECT over.id, added.id AS then_id
        FROM over JOIN counted ON counted.id = over.id CROSS JOIN LATERAL "rota".add_job(
            jsonb_build_object('kind', then_kind, 'priority', then_priority, 'tenant', then_tenant, 'trace', then_trace,
                               'max_tries', then_max_tries, 'parent_id', then_parent_id, 'timeout_s', then_timeout_s)
            || coalesce(then_conditions, jsonb_build_object()),
            CASE jsonb_typeof(over.then_payload) WHEN 'object' THEN over.then_payload || jsonb_build_object(
                'batch', jsonb_build_object('id', over.id, 'jobs', over.jobs, 'done', counted.done,
                                            'failed', counted.failed, 'cancelled', counted.cancelled,
                                            'expired', counted.expired))
            ELSE over.then_payload END, at::timestamptz) AS added
        WHERE over.then_kind IS NOT NULL
    )
    UPDATE "rota".batches AS b
    SET ended_at = coalesce(at::timestamptz, now()), done = counted.done, failed = counted.failed,
        cancelled = counted.cancelled, expired = counted.expired, then_id = followed.then_id
    FROM counted LEFT JOIN followed ON followed.id = counted.id
    WHERE b.id = counted.id;
        END IF;
    END LOOP;
END
$$;


--
-- Name: ended_jobs_writers(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.ended_jobs_writers() RETURNS text[]
    LANGUAGE sql
    AS $$
    SELECT ARRAY(
        SELECT CASE WHEN l.pid IS NULL THEN 'prepared' ELSE l.virtualtransaction END
        FROM pg_locks AS l
        WHERE l.relation = '"rota".ended_jobs'::regclass AND l.mode = 'RowExclusiveLock'
          AND l.database = (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database())
          AND l.pid IS DISTINCT FROM pg_backend_pid())
$$;


--
-- Name: enqueue(text, jsonb, integer, text, text, text, timestamp with time zone, double precision, integer, text, text, text, uuid, uuid, double precision, timestamp with time zone, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue(kind text, payload jsonb DEFAULT '{}'::jsonb, priority integer DEFAULT NULL::integer, tenant text DEFAULT NULL::text, dedupe_key text DEFAULT NULL::text, dedupe_scope text DEFAULT NULL::text, run_after timestamp with time zone DEFAULT NULL::timestamp with time zone, delay_s double precision DEFAULT NULL::double precision, max_tries integer DEFAULT NULL::integer, trace text DEFAULT NULL::text, place text DEFAULT NULL::text, execution_id text DEFAULT NULL::text, parent_id uuid DEFAULT NULL::uuid, batch_id uuid DEFAULT NULL::uuid, dedupe_window_s double precision DEFAULT NULL::double precision, at timestamp with time zone DEFAULT NULL::timestamp with time zone, timeout_s double precision DEFAULT NULL::double precision, OUT id uuid, OUT created boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    clock timestamptz := coalesce(at, now());
    due   timestamptz;
    us    bigint;
BEGIN
    IF dedupe_key IS NOT NULL OR dedupe_scope IS NOT NULL THEN
        SELECT job.id, job.created
        FROM "rota".enqueue_many(
            ARRAY[kind], ARRAY[payload], ARRAY[priority], ARRAY[tenant], ARRAY[dedupe_key],
            ARRAY[coalesce(dedupe_scope, 'open')], ARRAY[run_after], ARRAY[delay_s], ARRAY[max_tries], ARRAY[trace],
            ARRAY[place], ARRAY[execution_id], ARRAY[parent_id], ARRAY[batch_id],
            ARRAY[dedupe_window_s], at, CASE WHEN timeout_s IS NOT NULL THEN ARRAY[timeout_s] END) AS job
        INTO id, created;
        RETURN;
    END IF;
    IF NOT "rota".job_ok(kind, payload, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, place,
                            dedupe_window_s) THEN
        PERFORM "rota".refuse_job(1, kind, payload, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, place,
                                     dedupe_window_s);
    END IF;
    IF timeout_s IS NOT NULL THEN
        PERFORM "rota".check_timeout(1, timeout_s);
    END IF;
    due := coalesce(run_after, clock + make_interval(secs => coalesce(delay_s, 0)));
    -- uuid_v7_head and uuid_v7_tail, inlined. A float8 of Unix seconds is precise to the microsecond.
    us := date_part('epoch', coalesce(at, clock_timestamp())) * 1000000;
    id := lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
          || right(replace(gen_random_uuid()::text, '-', ''), 16);
    created := true;
    INSERT INTO "rota".open_jobs
        (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id, batch_id,
         created_at, timeout_s)
    VALUES (id, kind, payload, coalesce(priority, 0), tenant, due, max_tries, trace, coalesce(place, 'worker'),
            execution_id, parent_id, batch_id, clock, timeout_s);
    -- Checked after the insert, so that a worker which starts to wait in the meantime is woken too.
    IF due <= clock AND EXISTS (SELECT FROM "rota".waiting AS w WHERE w.until > clock AND kind = ANY (w.kinds)) THEN
        PERFORM "rota".wake(ARRAY[kind], clock);
    END IF;
END
$$;


--
-- Name: enqueue_after(uuid[], text, jsonb, text, integer, text, text, text, timestamp with time zone, double precision, integer, text, uuid, uuid, double precision, double precision, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue_after(after uuid[], kind text, payload jsonb DEFAULT '{}'::jsonb, if_failed text DEFAULT 'cancel'::text, priority integer DEFAULT NULL::integer, tenant text DEFAULT NULL::text, dedupe_key text DEFAULT NULL::text, dedupe_scope text DEFAULT NULL::text, run_after timestamp with time zone DEFAULT NULL::timestamp with time zone, delay_s double precision DEFAULT NULL::double precision, max_tries integer DEFAULT NULL::integer, trace text DEFAULT NULL::text, parent_id uuid DEFAULT NULL::uuid, batch_id uuid DEFAULT NULL::uuid, dedupe_window_s double precision DEFAULT NULL::double precision, timeout_s double precision DEFAULT NULL::double precision, at timestamp with time zone DEFAULT NULL::timestamp with time zone, OUT id uuid, OUT created boolean) RETURNS record
    LANGUAGE sql
    AS $$
    SELECT job.id, job.created
    FROM "rota".enqueue_many_after(
        ARRAY(SELECT 1 FROM unnest(after)), after, ARRAY[kind], ARRAY[payload], ARRAY[if_failed], ARRAY[priority],
        ARRAY[tenant], ARRAY[dedupe_key],
        ARRAY[CASE WHEN dedupe_key IS NULL THEN dedupe_scope ELSE coalesce(dedupe_scope, 'open') END],
        ARRAY[run_after], ARRAY[delay_s], ARRAY[max_tries], ARRAY[trace], ARRAY[parent_id], ARRAY[batch_id],
        ARRAY[dedupe_window_s], ARRAY[timeout_s], at) AS job
$$;


--
-- Name: enqueue_many(text[], jsonb[], integer[], text[], text[], text[], timestamp with time zone[], double precision[], integer[], text[], text[], text[], uuid[], uuid[], double precision[], timestamp with time zone, double precision[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue_many(kinds text[], payloads jsonb[], priorities integer[] DEFAULT NULL::integer[], tenants text[] DEFAULT NULL::text[], dedupe_keys text[] DEFAULT NULL::text[], dedupe_scopes text[] DEFAULT NULL::text[], run_afters timestamp with time zone[] DEFAULT NULL::timestamp with time zone[], delays_s double precision[] DEFAULT NULL::double precision[], max_tries integer[] DEFAULT NULL::integer[], traces text[] DEFAULT NULL::text[], places text[] DEFAULT NULL::text[], execution_ids text[] DEFAULT NULL::text[], parent_ids uuid[] DEFAULT NULL::uuid[], batch_ids uuid[] DEFAULT NULL::uuid[], dedupe_windows_s double precision[] DEFAULT NULL::double precision[], at timestamp with time zone DEFAULT NULL::timestamp with time zone, timeouts_s double precision[] DEFAULT NULL::double precision[]) RETURNS TABLE(number integer, id uuid, created boolean)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM "rota".add_jobs(ARRAY(
        -- The nulls are the attributes from after to key_rate_s.
        SELECT ROW(j.*, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)::"rota".new_job
        FROM unnest(kinds, priorities, tenants, dedupe_keys, dedupe_scopes, dedupe_windows_s, run_afters, delays_s,
                    max_tries, traces, places, execution_ids, parent_ids, batch_ids, timeouts_s) AS j
        LIMIT coalesce(cardinality(kinds), 0)), payloads, at);
END
$$;


--
-- Name: enqueue_many_after(integer[], uuid[], text[], jsonb[], text[], integer[], text[], text[], text[], timestamp with time zone[], double precision[], integer[], text[], uuid[], uuid[], double precision[], double precision[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue_many_after(after_numbers integer[], after_ids uuid[], kinds text[], payloads jsonb[], if_failed text[] DEFAULT NULL::text[], priorities integer[] DEFAULT NULL::integer[], tenants text[] DEFAULT NULL::text[], dedupe_keys text[] DEFAULT NULL::text[], dedupe_scopes text[] DEFAULT NULL::text[], run_afters timestamp with time zone[] DEFAULT NULL::timestamp with time zone[], delays_s double precision[] DEFAULT NULL::double precision[], max_tries integer[] DEFAULT NULL::integer[], traces text[] DEFAULT NULL::text[], parent_ids uuid[] DEFAULT NULL::uuid[], batch_ids uuid[] DEFAULT NULL::uuid[], dedupe_windows_s double precision[] DEFAULT NULL::double precision[], timeouts_s double precision[] DEFAULT NULL::double precision[], at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS TABLE(number integer, id uuid, created boolean)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
BEGIN
    PERFORM "rota".check_after(after_numbers, after_ids, if_failed, cardinality(kinds));
    RETURN QUERY SELECT * FROM "rota".add_jobs(ARRAY(
        SELECT jsonb_populate_record(NULL::"rota".new_job, to_jsonb(j) || jsonb_build_object('after', a.after))
        FROM unnest(kinds, priorities, tenants, dedupe_keys, dedupe_scopes, dedupe_windows_s, run_afters, delays_s,
                    max_tries, traces, parent_ids, batch_ids, timeouts_s, if_failed) WITH ORDINALITY
             AS j(kind, priority, tenant, dedupe_key, dedupe_scope, dedupe_window_s, run_after, delay_s, max_tries,
                  trace, parent_id, batch_id, timeout_s, if_failed, number)
        LEFT JOIN (SELECT one.number, array_agg(one.id ORDER BY one.n) AS after
                   FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS one(number, id, n) GROUP BY 1) AS a USING (number)
        ORDER BY j.number LIMIT coalesce(cardinality(kinds), 0)), payloads, at);
END
$$;


--
-- Name: enqueue_with(text, jsonb, text, timestamp with time zone, double precision, text, text, integer, integer, double precision, integer, text, text, text, timestamp with time zone, double precision, integer, text, uuid, double precision, double precision, uuid[], text, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.enqueue_with(kind text, payload jsonb DEFAULT '{}'::jsonb, queue text DEFAULT NULL::text, expires_at timestamp with time zone DEFAULT NULL::timestamp with time zone, expires_s double precision DEFAULT NULL::double precision, order_key text DEFAULT NULL::text, limit_key text DEFAULT NULL::text, key_concurrency integer DEFAULT NULL::integer, key_rate_count integer DEFAULT NULL::integer, key_rate_s double precision DEFAULT NULL::double precision, priority integer DEFAULT NULL::integer, tenant text DEFAULT NULL::text, dedupe_key text DEFAULT NULL::text, dedupe_scope text DEFAULT NULL::text, run_after timestamp with time zone DEFAULT NULL::timestamp with time zone, delay_s double precision DEFAULT NULL::double precision, max_tries integer DEFAULT NULL::integer, trace text DEFAULT NULL::text, parent_id uuid DEFAULT NULL::uuid, dedupe_window_s double precision DEFAULT NULL::double precision, timeout_s double precision DEFAULT NULL::double precision, after uuid[] DEFAULT NULL::uuid[], if_failed text DEFAULT 'cancel'::text, metadata jsonb DEFAULT NULL::jsonb, OUT id uuid, OUT created boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF jsonb_typeof(metadata) <> 'object' OR octet_length(metadata::text) > 8192 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: a job of this enqueue has invalid metadata: give a JSON object of at most 8 KiB';
    ELSIF metadata <> '{}' THEN
        trace := concat(trace, chr(10), metadata);
    END IF;
    IF dedupe_key IS NOT NULL THEN
        dedupe_scope := coalesce(dedupe_scope, 'open');
    END IF;
    SELECT e.id, e.created INTO id, created
    FROM (SELECT kind, queue, expires_at, expires_s, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s,
                 priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, trace, parent_id,
                 dedupe_window_s, timeout_s, after, if_failed) AS job
    CROSS JOIN "rota".add_job(to_jsonb(job), payload, NULL) AS e;
END
$$;


--
-- Name: extend_job(uuid, rota.new_job, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.extend_job(job_id uuid, duplicate rota.new_job, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    clock timestamptz := coalesce(at, clock_timestamp());
    due   timestamptz := coalesce(duplicate.run_after, clock + make_interval(secs => duplicate.delay_s));
    job   "rota".open_jobs;
BEGIN
    SELECT * INTO job FROM "rota".open_jobs AS o WHERE o.id = job_id AND o.state || '' = 'queued';
    -- A worker enqueues the run of a pass again to make sure that it exists.
    IF job.started_at IS NOT NULL OR num_nonnulls(job.expires_at, job.expires_s) = 0 OR job.dedupe_key = 'pass:' || job.kind
       OR duplicate.expires_at <= job.expires_at THEN
        RETURN;
    ELSIF duplicate.expires_at IS NULL AND duplicate.expires_s IS NULL THEN
        -- For set_conditions, with which Rota 0.3.0 states a deadline only after the enqueue.
        PERFORM set_config('rota.lifted_deadlines', concat(current_setting('rota.lifted_deadlines', true), job.id,
                                                           jsonb_build_array(job.expires_at, job.expires_s), ';'), true);
        UPDATE "rota".open_jobs AS j SET expires_at = NULL, expires_s = NULL WHERE j.id = job_id AND j.state || '' = 'queued';
        RETURN;
    ELSIF job.expires_at < clock + interval '1 second' THEN
        PERFORM FROM "rota".open_jobs AS o WHERE o.id = job_id FOR NO KEY UPDATE;
    END IF;
    UPDATE "rota".open_jobs AS j
    SET (expires_at, expires_s) = (
        -- While the job waits for others, a duration stands for both deadlines.
        SELECT CASE WHEN NOT waits THEN later END,
               greatest(j.expires_s, duplicate.expires_s, CASE WHEN waits THEN date_part('epoch', later - start) END)
        FROM (SELECT j.own_run_after IS NOT NULL AND coalesce(j.expires_s, duplicate.expires_s) IS NOT NULL AS waits,
                     greatest(coalesce(j.own_run_after, nullif(j.run_after, '9999-01-01 00:00+00')), clock) AS start) AS own
        CROSS JOIN LATERAL (SELECT greatest(j.expires_at, "rota".deadline(
            duplicate.expires_at, duplicate.expires_s, greatest(start, due), at)) AS later) AS both_jobs)
    WHERE j.id = (SELECT o.id FROM "rota".open_jobs AS o
                  WHERE o.id = job_id AND o.started_at IS NULL AND num_nonnulls(o.expires_at, o.expires_s) > 0
                  FOR NO KEY UPDATE SKIP LOCKED);
END
$$;


--
-- Name: fill_dependency(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.fill_dependency() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    awaited record;
BEGIN
    SELECT j.kind, CASE WHEN j.finished_at IS NOT NULL THEN j.state END AS state, j.last_error AS error, j.result,
           j.result_notes, j.tenant IS NOT NULL AND j.tenant IS DISTINCT FROM
               (SELECT o.tenant FROM "rota".open_jobs AS o WHERE o.id = NEW.job_id) AS other_tenant
    INTO awaited FROM "rota".jobs AS j WHERE j.id = NEW.awaited_id;
    IF NOT FOUND THEN
        SELECT d.kind, d.state, d.error, d.result, d.result_notes, d.other_tenant INTO awaited FROM "rota".dependencies AS d
        WHERE d.awaited_id = NEW.awaited_id AND uuid_send(d.job_id) = uuid_send(NEW.job_id) AND d.type <> 'after'
        ORDER BY d.final LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        -- The forever key of a deleted job can give a spawn its id. Only a join of that job is an error.
        IF NEW.type = 'spawn' THEN
            RETURN NULL;
        ELSIF NEW.state IS NOT NULL THEN
            RETURN NEW;
        END IF;
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: there is no job %s', NEW.awaited_id);
    END IF;
    NEW.kind := awaited.kind;
    NEW.other_tenant := awaited.other_tenant;
    NEW.state := awaited.state;
    NEW.error := CASE WHEN awaited.state <> 'done' THEN awaited.error END;
    NEW.result := CASE WHEN NEW.type <> 'after' THEN awaited.result END;
    NEW.result_notes := CASE WHEN NEW.type <> 'after' THEN awaited.result_notes END;
    RETURN NEW;
END
$$;


--
-- Name: fill_places(text[], text[], rota.admission); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.fill_places(keys text[], ended text[], a rota.admission, OUT kinds text[], OUT due_at timestamp with time zone, OUT examined text[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    most CONSTANT integer := 1000;  -- the jobs that one call admits
    windows jsonb;                  -- of the keys with many starts to count
BEGIN
    WITH used AS MATERIALIZED (
        SELECT k.key, k.c, first.key_concurrency, first.key_rate_count, first.key_rate_s, holds.single_starts,
               jobs.places + holds.places AS places, jobs.starts + holds.starts AS starts
        FROM (SELECT key, "rota".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key GROUP BY key) AS k
        CROSS JOIN LATERAL (
            SELECT * FROM "rota".parked_jobs(k.key, k.c, a, 1) AS p
            WHERE p.key_concurrency IS NOT NULL OR (k.key = ANY (ended)) IS NOT TRUE OFFSET 0
        ) AS first CROSS JOIN LATERAL (
            SELECT count(*) AS places, count(*) FILTER (WHERE job.state = 'queued') AS starts
            FROM "rota".admitted_jobs(k.key, k.c) AS job WHERE first.id IS NOT NULL
        ) AS jobs CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE h.reason = 'stopping') AS places, bool_or(h.reason = 'backoff') AS backs_off,
                   coalesce(sum(coalesce(h.starts, 1)) FILTER (WHERE h.reason = 'started'), 0) AS starts,
                   count(*) FILTER (WHERE h.starts IS NULL) AS single_starts
            FROM unnest('{backoff,started,stopping}'::text[]) AS one(reason)
            CROSS JOIN "rota".holds_of(k.key, 'limit', one.reason, a.clock) AS h WHERE first.id IS NOT NULL
        ) AS holds
        WHERE holds.backs_off IS NOT TRUE
    ), fitting AS MATERIALIZED (
        SELECT used.key, (SELECT o.id FROM "rota".open_jobs AS o
                          WHERE o.id = next.id AND concat(o.key_stage, ' ', o.limit_key) = 'limit ' || used.key
                          FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM used CROSS JOIN LATERAL (
            SELECT p.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number,
                   min(least(p.key_concurrency - used.places, p.key_rate_count - used.starts))
                       OVER (ROWS UNBOUNDED PRECEDING) AS room
            FROM "rota".parked_jobs(used.key, used.c, a, greatest(
                least(used.key_concurrency - used.places, used.key_rate_count - used.starts), 0)) AS p
        ) AS next
        WHERE next.number <= next.room
        LIMIT most
    ), unfinished AS (
        INSERT INTO "rota".key_holds (until, type, key)
        SELECT a.clock + interval '0.2 s', 'limit', f.key FROM fitting AS f WHERE f.id IS NULL
        UNION
        SELECT a.clock, 'limit', unnest(keys) WHERE (SELECT count(*) FROM fitting) = most
    ), admitted AS (
        UPDATE "rota".open_jobs AS j
        SET key_stage = 'admitted', run_after = least(CASE WHEN a.keeps_places THEN j.parked_at END, a.clock),
            parked_at = NULL, key_xact = DEFAULT
        WHERE j.id = ANY (ARRAY(SELECT f.id FROM fitting AS f))
        RETURNING j.kind, j.run_after
    )
    SELECT array_agg(admitted.kind), min(admitted.run_after), ARRAY(SELECT used.key FROM used),
           (SELECT jsonb_object_agg(used.key, used.key_rate_s) FROM used
            WHERE used.single_starts > 32 AND used.key_rate_count > 100)
    INTO kinds, due_at, examined, windows FROM admitted;
    IF windows IS NOT NULL THEN
        PERFORM "rota".merge_starts(w.key, w.value::double precision, a.clock) FROM jsonb_each_text(windows) AS w;
    END IF;
END
$$;


--
-- Name: find(text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.find(dedupe_key text, dedupe_scope text DEFAULT 'open'::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS uuid
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    CASE
        WHEN dedupe_scope IN ('open', 'forever') THEN
            RETURN "rota".key_holder(dedupe_key, dedupe_scope);
        WHEN dedupe_scope IN ('queued', 'replace', 'merge', 'debounce') THEN
            RETURN "rota".key_holder(dedupe_key, 'queued');
        WHEN dedupe_scope = 'throttle' THEN
            RETURN (SELECT t.job_id FROM "rota".throttle_keys AS t
                    WHERE t.dedupe_key = find.dedupe_key AND t.until > coalesce(at, now()));
        ELSE
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
                'rota: invalid dedupe_scope %L: use open, queued, replace, merge, debounce, throttle or forever',
                left(dedupe_scope, 50));
    END CASE;
END
$$;


--
-- Name: fingerprint(text, text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.fingerprint(kind text, error_class text, cause text) RETURNS text
    LANGUAGE plpgsql STABLE PARALLEL SAFE
    AS $$
BEGIN
    RETURN left(encode(sha256(convert_to(concat(kind, E'\n', error_class, E'\n', cause), 'UTF8')), 'hex'), 16);
END
$$;


--
-- Name: finish_each(uuid[], bigint[], text[], text[], jsonb[], jsonb[], timestamp with time zone, text[], text, integer[], uuid[]); Type: PROCEDURE; Schema: rota; Owner: -
--

CREATE PROCEDURE rota.finish_each(IN ids uuid[], IN epochs bigint[], IN outcomes text[], IN errors text[], IN results jsonb[], IN moved jsonb[], IN over_at timestamp with time zone, IN hows text[], IN held_by text, INOUT refused integer[] DEFAULT NULL::integer[], INOUT batches uuid[] DEFAULT NULL::uuid[])
    LANGUAGE plpgsql
    AS $$
DECLARE
    bare  boolean := 1 = ALL (epochs) AND num_nonnulls(outcomes, errors, results, moved) = 0;
    usual boolean;
BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        IF bare THEN
            WITH ended AS (
                DELETE FROM "rota".open_jobs AS j
                WHERE j.id = ids[n] AND j.lease_epoch = 1 AND j.state || '' = 'leased'
                  AND j.leased_by = coalesce(held_by, j.leased_by) AND j.batch_id IS NULL
                RETURNING run_after, tries, last_error, progress, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
            )
            INSERT INTO "rota".ended_jobs (run_after, tries, last_error, progress, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, finished_at, state)
            SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended;
            -- A job that belongs to a batch, or whose lease does not match, takes the general path below.
            IF FOUND THEN
                COMMIT;
                CONTINUE;
            END IF;
        END IF;
        WITH ended AS (
            DELETE FROM "rota".open_jobs AS j
            WHERE j.id = ids[n] AND j.lease_epoch = epochs[n] AND j.state || '' = 'leased'
              AND j.leased_by = coalesce(held_by, j.leased_by)
            RETURNING j.*
        )
        INSERT INTO "rota".ended_jobs AS e
            (state, finished_at, run_after, tries, last_error, progress, result, compensates, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
        SELECT coalesce(outcomes[n], 'done'), coalesce(over_at, now()), run_after, tries, coalesce(errors[n], last_error),
               coalesce(moved[n], progress), results[n], compensates, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
        FROM ended
        RETURNING e.lease_epoch = 1 AND e.state = 'done' AND e.batch_id IS NULL INTO usual;
        IF usual IS NOT TRUE THEN
            IF FOUND THEN
                INSERT INTO "rota".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error)
                SELECT e.id, e.lease_epoch, e.started_at, e.heartbeat_at, e.finished_at, e.leased_by,
                       coalesce(hows[n], e.state), errors[n]
                FROM "rota".ended_jobs AS e
                WHERE e.id = ids[n] AND e.started_at IS NOT NULL AND (e.lease_epoch > 1 OR e.state <> 'done');
                SELECT array_remove(batches || e.batch_id, NULL) INTO batches
                FROM "rota".ended_jobs AS e WHERE e.id = ids[n];
            ELSE
                refused := refused || n;
            END IF;
        END IF;
        COMMIT;
    END LOOP;
END $$;


--
-- Name: first_due(text, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.first_due(of_kind text, most bigint) RETURNS TABLE(id uuid, tenant text)
    LANGUAGE sql STABLE
    AS $$
    SELECT due.id, nullif(due.tenant, '')
    FROM "rota".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
        SELECT o.id, o.tenant FROM "rota".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
          AND o.run_after <= statement_timestamp() AND "rota".may_claim(o, statement_timestamp(), '{}', '{}', '{}')
        ORDER BY o.run_after, o.id LIMIT most
    ) AS due
    LIMIT most
$$;


--
-- Name: first_in_order(text, uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.first_in_order(of_key text, floor uuid) RETURNS TABLE(row_id tid, id uuid, key_stage text)
    LANGUAGE sql STABLE
    AS $$
    (SELECT o.ctid, o.id, o.key_stage FROM "rota".open_jobs AS o
     WHERE o.order_key = of_key AND o.has_turn >= true AND o.id >= coalesce(floor, '00000000-0000-0000-0000-000000000000')
     ORDER BY o.has_turn, o.id LIMIT 1)
    UNION ALL
    (SELECT o.ctid, o.id, o.key_stage FROM "rota".open_jobs AS o
     WHERE o.order_key = of_key AND o.has_turn IS NULL AND o.id >= coalesce(floor, '00000000-0000-0000-0000-000000000000')
     ORDER BY o.has_turn, o.id LIMIT 1)
$$;


--
-- Name: follow_deleted_jobs(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.follow_deleted_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    gone uuid[] := ARRAY(SELECT d.id FROM deleted AS d
                         WHERE d.state = 'done' OR (SELECT true FROM "rota".open_jobs AS o WHERE o.id = d.id) IS NULL);
BEGIN
    DELETE FROM "rota".steps AS s
    WHERE s.job_id = ANY (ARRAY(SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = ANY (gone)));
    DELETE FROM "rota".step_generations AS g WHERE g.job_id = ANY (gone);
    IF current_setting('rota.retry_is_planned', true) IS DISTINCT FROM 'on' THEN
        PERFORM "rota".continue_steps(d.id, d.last_error, o.run_after), "rota".reopen_last_joins(d.id)
        FROM deleted AS d JOIN "rota".open_jobs AS o ON o.id BETWEEN d.id AND d.id
        WHERE d.state <> 'done';
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: forget_job_errors(uuid[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.forget_job_errors(ids uuid[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH listed AS MATERIALIZED (
        SELECT e.*, EXISTS (SELECT FROM "rota".open_jobs AS o WHERE o.id BETWEEN e.job_id AND e.job_id) AS retried
        FROM "rota".job_errors AS e WHERE e.job_id = ANY (ids)
    ), deleted AS (
        DELETE FROM "rota".job_errors AS e
        WHERE e.job_id = ANY (ARRAY(SELECT job_id FROM listed WHERE NOT retried))
    ), reopened AS (
        UPDATE "rota".job_errors AS e SET failed = false
        WHERE e.job_id = ANY (ARRAY(SELECT job_id FROM listed WHERE retried AND failed))
    )
    INSERT INTO "rota".error_counts (tries, failed, fingerprint, tenant)
    SELECT -sum(CASE WHEN retried THEN 0 ELSE tries END), -sum(failed::integer), fingerprint, tenant
    FROM listed GROUP BY fingerprint, tenant;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    -- This includes subtractions that an earlier call could not merge, because rows were locked.
    PERFORM "rota".merge_error_counts(reduced.fingerprint, reduced.tenant)
    FROM (SELECT DISTINCT fingerprint, tenant FROM "rota".error_counts WHERE tries <= 0) AS reduced;
END
$$;


--
-- Name: forget_stream_places(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.forget_stream_places() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    steps_left boolean;
BEGIN
    UPDATE "rota".streams AS t
    SET has_steps = EXISTS (SELECT FROM "rota".steps AS s WHERE s.job_id = NEW.job_id AND s.number IS NOT NULL)
    WHERE t.job_id = NEW.job_id
    RETURNING t.has_steps INTO steps_left;
    IF FOUND THEN
        UPDATE "rota".stream_items AS i SET place = NULL, after_step = NULL
        WHERE i.job_id = NEW.job_id AND i.place IS NOT NULL AND NOT (i.after_step = '' AND steps_left)
          AND (SELECT s.number FROM "rota".steps AS s WHERE s.job_id = NEW.job_id AND s.name = i.after_step) IS NULL;
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: give_turns(text[], rota.admission); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.give_turns(keys text[], a rota.admission, OUT kinds text[], OUT due_at timestamp with time zone, OUT limit_keys text[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH first AS MATERIALIZED (
        SELECT k.key, (SELECT o.ctid FROM "rota".open_jobs AS o WHERE o.ctid = head.row_id AND o.key_stage = 'order'
                       FOR NO KEY UPDATE SKIP LOCKED) AS locked
        FROM (SELECT key, "rota".order_floor(key, a.cursors_at) AS floor FROM unnest(keys) AS key GROUP BY key) AS k
        CROSS JOIN LATERAL (SELECT * FROM "rota".first_in_order(k.key, k.floor) LIMIT 1) AS head
        WHERE head.key_stage = 'order'
          AND (SELECT true FROM "rota".key_holds AS h
               WHERE h.key = k.key AND h.type = 'order' AND h.reason IS NOT NULL LIMIT 1) IS NULL
    ), turned AS (
        UPDATE "rota".open_jobs AS j
        SET has_turn = true,
            key_stage = CASE WHEN j.limit_key IS NULL THEN 'admitted' ELSE 'limit' END,
            run_after = CASE WHEN j.limit_key IS NOT NULL THEN j.run_after
                             WHEN a.keeps_places THEN least(j.parked_at, a.clock) ELSE a.clock END,
            key_xact = CASE WHEN j.limit_key IS NULL THEN j.key_xact ELSE pg_current_xact_id() END,
            parked_at = CASE WHEN j.limit_key IS NOT NULL THEN j.parked_at END
        WHERE j.ctid = ANY (ARRAY(SELECT first.locked FROM first))
        RETURNING j.kind, j.order_key, j.limit_key, j.run_after
    ), missed AS (
        -- Another transaction has locked the job, or has changed it since this statement began.
        INSERT INTO "rota".key_holds (until, type, key)
        SELECT a.clock + interval '0.2 s', 'order', first.key FROM first
        WHERE first.key NOT IN (SELECT t.order_key FROM turned AS t)
    )
    SELECT array_agg(t.kind) FILTER (WHERE t.limit_key IS NULL), min(t.run_after),
           array_agg(t.limit_key) FILTER (WHERE t.limit_key IS NOT NULL)
    INTO kinds, due_at, limit_keys FROM turned AS t;
END
$$;


--
-- Name: gone_messages(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.gone_messages(of_job uuid) RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
    SELECT coalesce((SELECT b.last_number FROM "rota".mailboxes AS b WHERE b.job_id = of_job), 0) - count(*)
    FROM "rota".messages AS m WHERE m.job_id = of_job AND m.value IS NOT NULL
$$;


--
-- Name: grant_rules(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.grant_rules() RETURNS TABLE(since integer, is_marker boolean, held text, source text, given text, targets text[])
    LANGUAGE sql IMMUTABLE
    AS $$
    VALUES (15, true,  'INSERT',  'servers',         NULL,      '{steps}'::text[]),
           (15, false, 'SELECT',  'tries',           NULL,      '{job_errors, error_counts, steps, step_generations}'),
           (15, false, 'SELECT',  'ended_jobs',      NULL,      '{steps, step_generations}'),
           (15, true,  'SELECT',  'usage_records',   NULL,      '{runner_credits}'),
           (15, false, 'INSERT',  'tries',           'SELECT, INSERT, UPDATE, DELETE',
                                                     '{failure_handlers, steps, step_generations, pending_signals}'),
           (15, false, 'INSERT',  'forever_keys',    NULL,      '{pending_signals, dependencies}'),
           (15, false, NULL,      'steps',           NULL,      '{dependencies}'),
           (27, true,  NULL,      'starts',          NULL,      '{key_holds}'),
           (27, false, NULL,      'starts',          NULL,      '{lease_generations}'),
           (27, false, NULL,      'steps',           NULL,      '{messages, mailboxes}'),
           (27, false, NULL,      'pending_signals', NULL,      '{pending_messages}'),
           (27, false, 'INSERT',  'pending_signals', NULL,      '{pending_wakes}'),
           (27, false, NULL,      'job_logs',        NULL,      '{streams, stream_items}'),
           (27, false, 'SELECT',  'error_counts',    NULL,      '{error_totals}'),
           (27, false, NULL,      'pauses',          NULL,      '{limit_overrides}'),
           (27, false, NULL,      'webhook_secrets', NULL,      '{webhook_headers}'),
           (27, false, NULL,      'passes',          NULL,      '{schedules}'),
           (51, true,  NULL,      'pauses',          NULL,      '{queue_pauses}'),
           (51, false, NULL,      'pauses',          NULL,      '{paused_jobs}'),
           (51, false, NULL,      'pauses',          'SELECT',  '{declared_kinds}'),
           (51, true,  NULL,      'bulk_actions',    NULL,      '{all_bulk_actions}'),
           (51, false, NULL,      'mailboxes',       NULL,      '{standby_enqueues}'),
           (51, false, 'INSERT',  'tries',           NULL,      '{pending_successes}'),
           (51, false, 'SELECT',  'servers',         'EXECUTE', '{unmet_needs}'),
           (51, false, 'EXECUTE', 'demand',          NULL,      '{workers_needed}'),
           (51, false, 'EXECUTE', 'job_exists',      NULL,      '{runs_after}'),
           (75, true,  NULL,      'celery_values',   NULL,      '{celery_messages}'),
           (75, false, NULL,      'celery_values',   NULL,      '{celery_subscriptions}'),
           (86, true,  NULL,      'servers',         NULL,      '{machine_failures, failing_machines}'),
           (86, false, NULL,      'celery_values',   NULL,      '{celery_bindings, celery_old_brokers}'),
           (86, false, NULL,      'gateways',        NULL,      '{runner_connections}'),
           (86, false, 'SELECT',  'gateways',        NULL,      '{connected_runners}'),
           (86, false, 'INSERT',  'servers',         'SELECT',  '{connected_runners, session_callers}'),
           (86, false, 'SELECT',  'runner_jobs',     NULL,      '{session_callers}'),
           (86, true,  NULL,      'runner_jobs',     NULL,      '{machine_failures, failing_machines}')
$$;


--
-- Name: grants_on(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.grants_on(object text, of_privilege text) RETURNS TABLE(role name, privilege text)
    LANGUAGE sql STABLE
    AS $$
    SELECT CASE a.grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(a.grantee) END, a.privilege_type
    FROM (SELECT relacl, relowner, relnamespace FROM pg_class WHERE relname = object::name
          UNION ALL
          SELECT proacl, proowner, pronamespace FROM pg_proc WHERE proname = object::name) AS o(acl, owner, namespace)
    CROSS JOIN aclexplode(o.acl) AS a
    WHERE o.namespace = quote_ident('rota')::regnamespace AND a.grantee <> o.owner
      AND coalesce(a.privilege_type = of_privilege, a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE'))
$$;


--
-- Name: grants_requested(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.grants_requested() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM "rota".complete_grants();
    RETURN NULL;
END
$$;


--
-- Name: hand_over(uuid, uuid, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.hand_over(of_job uuid, successor uuid, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    clock    timestamptz := coalesce(at, clock_timestamp());
    last     bigint := "rota".reserve_numbers(of_job, 0);
    ended_as text := (SELECT j.state FROM "rota".ended_jobs AS j WHERE j.id = of_job);
    first    "rota".standby_enqueues;
    job      "rota".new_job;
    is_new   boolean := false;
    shift    bigint;
    topics   text[];
    signal   record;
    moved    text[] := '{}';
BEGIN
    IF ended_as IS NULL THEN
        RETURN;
    END IF;
    PERFORM "rota".drop_served_enqueues(of_job);
    -- A cancellation covers what was sent before it. If a successor has received no message, neither would the next.
    DELETE FROM "rota".standby_enqueues AS e
    WHERE e.job_id = of_job AND (ended_as IN ('cancelled', 'expired') AND NOT e.after_cancel
                                 OR e.gone = (SELECT "rota".gone_messages(of_job)));
    SELECT e.* INTO first FROM "rota".standby_enqueues AS e
    WHERE e.job_id = of_job ORDER BY e.last_number, e.sent_at, e.id LIMIT 1;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    IF successor IS NULL THEN
        BEGIN
            job := jsonb_populate_record(job, first.options - 'batch_id');
            job.after := (SELECT array_agg(id) FROM unnest(job.after) AS id WHERE "rota".job_exists(id));
            SELECT a.id, a.created INTO successor, is_new FROM "rota".add_jobs(ARRAY[job], ARRAY[first.payload], clock) AS a;
        -- An enqueue that an application's constraint or trigger refuses must not keep jobs from ending.
        EXCEPTION WHEN data_exception OR integrity_constraint_violation OR raise_exception THEN
            RAISE WARNING 'rota: job % keeps its unread messages, because its successor was refused: %', of_job, SQLERRM;
            DELETE FROM "rota".standby_enqueues AS e WHERE e.job_id = of_job;
            RETURN;
        END;
    END IF;

    shift := "rota".reserve_numbers(successor, last - first.last_number) - first.last_number;
    WITH taken AS (
        DELETE FROM "rota".messages AS m WHERE m.job_id = of_job AND m.number > first.last_number AND m.value IS NOT NULL
        RETURNING m.*
    ), keys AS (
        INSERT INTO "rota".messages (job_id, number, sent_at, name, key)
        SELECT of_job, t.number, t.sent_at, t.name, t.key FROM taken AS t WHERE t.key IS NOT NULL
    ), given AS (
        INSERT INTO "rota".messages (job_id, number, sent_at, name, key, value, notes)
        SELECT successor, t.number + shift, t.sent_at, t.name, t.key, t.value, t.notes FROM taken AS t ON CONFLICT DO NOTHING
    )
    SELECT array_agg(DISTINCT t.name) INTO topics FROM taken AS t;
    PERFORM "rota".wake_recipient(successor, "rota".wake_receives(successor, topics, clock), clock);
    FOR signal IN
        SELECT s.name, s.result, s.result_notes FROM "rota".steps AS s
        WHERE s.job_id = of_job
          AND s.name = ANY (ARRAY(SELECT unnest(e.signals) FROM "rota".standby_enqueues AS e WHERE e.job_id = of_job))
    LOOP
        IF "rota".put_signal(successor, signal.name, signal.result, signal.result_notes, clock) THEN
            moved := moved || signal.name;
        END IF;
    END LOOP;
    DELETE FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = ANY (moved) AND s.number IS NULL;
    UPDATE "rota".steps AS s SET state = 'waiting', result = NULL, ended_at = NULL
    WHERE s.job_id = of_job AND s.name = ANY (moved);

    WITH taken AS (DELETE FROM "rota".standby_enqueues AS e WHERE e.job_id = of_job RETURNING e.*)
    INSERT INTO "rota".standby_enqueues
    SELECT successor, t.id, t.sent_at, t.last_number + shift, (SELECT "rota".gone_messages(successor) WHERE is_new), false,
           t.dedupe_key,
           ARRAY(SELECT m.number FROM "rota".messages AS m
                 WHERE m.job_id = successor AND m.number = ANY (ARRAY(SELECT unnest(t.numbers) + shift))),
           ARRAY(SELECT unnest(t.signals) INTERSECT SELECT unnest(moved)), t.options, t.payload
    FROM taken AS t WHERE NOT (is_new AND t.id = first.id) ON CONFLICT DO NOTHING;
    IF FOUND THEN
        INSERT INTO "rota".dependency_changes (job_id, at) VALUES (successor, at);
    END IF;
END
$$;


--
-- Name: has_dependency_changes(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_dependency_changes() RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM FROM "rota".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 1;
    IF NOT FOUND THEN
        PERFORM FROM "rota".pending_successes AS p ORDER BY p.job_id LIMIT 1;
    END IF;
    RETURN FOUND;
END
$$;


--
-- Name: has_job_between(text, uuid, uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_job_between(key text, first uuid, last uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    RETURN (SELECT true FROM "rota".open_jobs AS o
            WHERE o.order_key = key AND o.has_turn IS NULL AND o.id > first AND o.id < last
            ORDER BY o.has_turn, o.id LIMIT 1) IS NOT NULL;
END
$$;


--
-- Name: has_message(uuid, text, text, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_message(of_job uuid, of_name text, of_key text, spare bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
    is_stored boolean;
BEGIN
    IF "rota".is_serializable() THEN
        BEGIN
            INSERT INTO "rota".messages (job_id, number, sent_at, name, key)
            VALUES (of_job, spare, now(), of_name, of_key) ON CONFLICT DO NOTHING;
            is_stored := NOT FOUND;
            RAISE EXCEPTION 'undo';
        EXCEPTION
            WHEN raise_exception THEN RETURN is_stored;
            WHEN serialization_failure THEN NULL;  -- The row has changed since the snapshot.
        END;
    END IF;
    RETURN EXISTS (SELECT FROM "rota".messages AS m WHERE m.job_id = of_job AND m.name = of_name AND m.key = of_key);
END
$$;


--
-- Name: has_open_dependency(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_open_dependency(job_id uuid, step text) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM FROM "rota".dependencies AS d
    WHERE d.job_id = has_open_dependency.job_id AND d.step = has_open_dependency.step
      AND d.state IS NULL AND d.type <> 'spawn'
    ORDER BY d.position DESC LIMIT 1;
    RETURN FOUND;
END
$$;


--
-- Name: has_progressed(uuid, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_progressed(of_job uuid, of_epoch bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".steps AS s
                   WHERE s.job_id = of_job AND s.epoch = of_epoch AND (s.state <> 'waiting' OR s.type <> 'step')
                     AND (s.xact_id IS NULL OR "rota".xact_status(s.xact_id) = 'committed'));
END
$$;


--
-- Name: has_session_since(text, uuid, text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_session_since(task text, session uuid, runner_ids text[]) RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT EXISTS (
        SELECT FROM (SELECT execution_job, runner_id, accepted_at FROM "rota".runner_jobs
                     WHERE job_id > session ORDER BY job_id DESC LIMIT 1000) AS r
        WHERE CASE WHEN r.accepted_at IS NOT NULL AND r.runner_id = ANY (runner_ids)
                   THEN task IN (SELECT kind FROM "rota".open_jobs WHERE id = r.execution_job
                                 UNION ALL
                                 SELECT kind FROM "rota".ended_jobs WHERE id = r.execution_job) END)
$$;


--
-- Name: has_steps(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_steps(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".steps AS s WHERE s.job_id = of_job AND s.number IS NOT NULL);
END
$$;


--
-- Name: has_timed_out(uuid, bigint, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_timed_out(caller uuid, run bigint, since timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    timeouts CONSTANT text[] := '{rota.errors.JobTimeout, TimeoutError, Stalled}';
BEGIN
    RETURN EXISTS (SELECT FROM "rota".tries AS t WHERE t.job_id = caller AND t.epoch = run AND t.error_class = ANY (timeouts))
        OR EXISTS (SELECT FROM "rota".steps AS s
                   WHERE s.job_id = caller AND s.state = 'waiting' AND s.due_at >= since AND s.error_class = ANY (timeouts));
END
$$;


--
-- Name: hold_after(integer[], uuid[], text[], uuid[], boolean[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.hold_after(after_numbers integer[], after_ids uuid[], if_failed text[], ids uuid[], are_new boolean[]) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    UPDATE "rota".open_jobs AS o
    SET own_run_after = o.run_after, run_after = '9999-01-01 00:00+00',
        expires_at = CASE WHEN o.expires_s IS NULL THEN o.expires_at END
    WHERE o.id = ANY (ARRAY(SELECT DISTINCT ids[n] FROM unnest(after_numbers) AS n WHERE are_new[n]));

    INSERT INTO "rota".dependencies (job_id, awaited_id, position, type, cancels)
    SELECT ids[a.number], a.id, row_number() OVER (PARTITION BY a.number ORDER BY min(a.n)), 'after',
           if_failed[a.number] IS DISTINCT FROM 'run'
    FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS a(number, id, n)
    WHERE are_new[a.number] GROUP BY a.number, a.id;
END
$$;


--
-- Name: hold_job(uuid, uuid[], text, uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.hold_job(job_id uuid, after uuid[], if_failed text, passed uuid) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF coalesce(after, '{}') = '{}' THEN
        after := ARRAY[passed];
        if_failed := 'run';
    END IF;
    PERFORM "rota".hold_after(array_fill(1, ARRAY[cardinality(after)]), after, ARRAY[if_failed], ARRAY[job_id], '{t}');
    IF passed <> ALL (after) THEN
        INSERT INTO "rota".dependencies (job_id, awaited_id, position, type)
        VALUES (hold_job.job_id, passed, cardinality(after) + 1, 'after');
    END IF;
END
$$;


--
-- Name: hold_key(text, double precision, uuid, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.hold_key(of_key text, for_s double precision, by_job uuid, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' admission', 0));
    WITH earlier AS (
        DELETE FROM "rota".key_holds AS h WHERE h.key = of_key AND h.type = 'limit' AND h.reason = 'backoff' RETURNING h.until
    )
    INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
    SELECT greatest(coalesce(at, now()) + make_interval(secs => for_s), max(earlier.until) FILTER (WHERE for_s > 0)),
           'limit', of_key, 'backoff', by_job
    FROM earlier;
    PERFORM "rota".park_again(array_agg(job.id)) FROM "rota".admitted_jobs(of_key, NULL) AS job;
END
$$;


--
-- Name: holds_of(text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.holds_of(of_key text, of_type text, of_reason text, at timestamp with time zone) RETURNS SETOF rota.key_holds
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".key_holds AS h
    WHERE h.key = of_key AND h.type = of_type AND h.reason <= of_reason AND (h.reason, h.until) > (of_reason, at)
    ORDER BY h.reason DESC, h.until DESC
$$;


--
-- Name: in_paused_queue(text, text, text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.in_paused_queue(kind text, queue text, paused text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT coalesce(queue, ' ' || kind) = ANY (paused)
$$;


--
-- Name: inherit_grants(integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.inherit_grants(up_to integer) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    AS $$
BEGIN
    IF EXISTS (SELECT FROM "rota".migrations AS m WHERE m.number <= up_to AND m.grants_pending) THEN
        PERFORM "rota".apply_grant_rules(m.number, NULL) FROM "rota".migrations AS m
        WHERE m.number <= up_to AND m.grants_pending AND m.number IN (SELECT since FROM "rota".grant_rules())
        ORDER BY m.number;
        UPDATE "rota".migrations AS m SET grants_pending = NULL WHERE m.number <= up_to AND m.grants_pending;
    END IF;
END
$$;


--
-- Name: insert_despite_snapshot(record, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.insert_despite_snapshot(job record, clock timestamp with time zone, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    -- A new key needs no subtransaction. But serializable transactions that look up new keys conflict with each other.
    IF current_setting('transaction_isolation') <> 'serializable' THEN
        IF "rota".key_holder(job.dedupe_key, 'open') IS NULL THEN
            RETURN "rota".insert_keyed_job(job, clock, at);
        END IF;
    END IF;
    BEGIN
        RETURN "rota".insert_keyed_job(job, clock, at);
    EXCEPTION WHEN serialization_failure THEN
        IF "rota".is_still_running("rota".key_holder(job.dedupe_key, 'open')) THEN
            RETURN false;
        END IF;
    END;
    -- This fails again, unless the holder has just ended.
    RETURN "rota".insert_keyed_job(job, clock, at);
END
$$;


--
-- Name: insert_keyed_job(record, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.insert_keyed_job(job record, clock timestamp with time zone, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".open_jobs
        (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
         execution_id, parent_id, batch_id, created_at, timeout_s, tenant_from, expires_at, expires_s,
         queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, baggage, on_duplicate,
         payload_notes, replace_key)
    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.dedupe_key,
            job.stored_scope, job.run_after, job.max_tries, job.trace, coalesce(job.place, 'worker'),
            job.execution_id, job.parent_id, job.batch_id, clock, job.timeout_s,
            job.tenant_from, "rota".deadline(job.expires_at, job.expires_s, job.run_after, at), job.expires_s,
            job.queue, job.order_key, job.limit_key, job.key_concurrency, job.key_rate_count,
            job.key_rate_s, job.baggage, CASE WHEN job.stored_scope = 'queued' THEN job.dedupe_scope END,
            CASE WHEN starts_with(job.needs, '{') THEN job.needs END, CASE WHEN job.dedupe_scope IN ('replace', 'debounce') THEN job.dedupe_key END)
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END
$$;


--
-- Name: invalidate_rollup(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.invalidate_rollup() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    DELETE FROM "rota".rollup;
    RETURN NULL;
END
$$;


--
-- Name: is_held_back(uuid, text, text, uuid, text, rota.admission); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_held_back(job_id uuid, kind text, tenant text, tenant_from uuid, queue text, a rota.admission) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN a.paused = '{}' AND a.stalled IS NULL THEN false ELSE (a.paused || a.stalled) && "rota".job_labels(
        kind, CASE WHEN NOT "rota".passes_pause(job_id, tenant_from, a.pausers) THEN tenant END, queue) END
$$;


--
-- Name: is_held_by(rota.open_jobs, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_held_by(job rota.open_jobs, pause text, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM "rota".pauses_of_job(job.kind, job.tenant, job.queue, at) AS p
        WHERE p.scope || ':' || p.name = pause
          AND (p.until IS NULL AND "rota".passes_pause(job.id, job.tenant_from, p.job_ids)) IS NOT TRUE);
END
$$;


--
-- Name: is_outcome_needed(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_outcome_needed(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE waiting(id, type) AS (
            SELECT of_job, 'duplicate'
            UNION
            SELECT d.job_id, d.type FROM waiting JOIN "rota".dependencies AS d ON d.awaited_id BETWEEN waiting.id AND waiting.id)
        SELECT FROM waiting JOIN "rota".open_jobs AS o ON o.id BETWEEN waiting.id AND waiting.id
        WHERE waiting.type <> 'duplicate' OR o.batch_id IS NOT NULL);
END
$$;


--
-- Name: is_paused(text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_paused(kind text, tenant text, queue text, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".pauses_of_job(kind, tenant, queue, at));
END
$$;


--
-- Name: is_queue_paused(text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_queue_paused(kind text, queue text, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".pauses_of_job(kind, NULL, queue, at) AS p WHERE p.scope = 'queue');
END
$$;


--
-- Name: is_serializable(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_serializable() RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT current_setting('transaction_isolation') = 'serializable'
$$;


--
-- Name: is_still_running(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.is_still_running(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STRICT
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    is_running boolean;
BEGIN
    PERFORM FROM "rota".open_jobs AS o WHERE o.id = of_job AND o.state || '' = 'leased' FOR KEY SHARE;
    is_running := FOUND;
    -- finish_with may have left the row unchanged, also in this transaction. Its role cannot read this table.
    IF is_running AND has_table_privilege('"rota".pending_successes', 'INSERT') THEN
        INSERT INTO "rota".pending_successes (job_id, epoch) VALUES (of_job, 0) ON CONFLICT DO NOTHING;
        is_running := FOUND;
    END IF;
    RAISE SQLSTATE 'RT000';
EXCEPTION
    WHEN SQLSTATE 'RT000' THEN RETURN is_running;
    WHEN serialization_failure OR insufficient_privilege THEN RETURN false;
END
$$;


--
-- Name: job_exists(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_exists(job_id uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".jobs AS j WHERE j.id = job_id);
END
$$;


--
-- Name: job_failed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_failed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET "TimeZone" TO 'UTC'
    AS $$
DECLARE
    cause   record;
    failure jsonb;
    handler text;
    omitted boolean;
    added   uuid;
BEGIN
    -- The failure of the duplicate that did its work has been reported.
    IF EXISTS (SELECT FROM "rota".dependencies AS d WHERE d.job_id = NEW.id AND d.step = '' AND d.position = 0) THEN
        RETURN NULL;
    END IF;
    SELECT t.error_class, t.fingerprint INTO cause FROM "rota".tries AS t
    WHERE t.job_id = NEW.id AND t.epoch = NEW.lease_epoch AND t.fingerprint IS NOT NULL;
    IF NOT FOUND THEN
        SELECT c.error_class, c.fingerprint INTO cause FROM "rota".classify_error(NEW.kind, NEW.last_error) AS c;
    END IF;
    PERFORM "rota".count_failure(NEW.id, NEW.lease_epoch, NEW.kind, NEW.tenant, cause.fingerprint,
                                    cause.error_class, NEW.last_error, NEW.finished_at, true);
    failure := jsonb_build_object(
        'job_id', NEW.id, 'kind', NEW.kind, 'tenant', NEW.tenant, 'error', coalesce(NEW.last_error, ''),
        'error_class', cause.error_class, 'fingerprint', cause.fingerprint, 'tries', NEW.tries,
        'failed_at', NEW.finished_at);
    PERFORM "rota".alert_job_failed(NEW.tenant, NEW.kind, failure, NEW.finished_at);

    SELECT h.kinds ->> NEW.kind INTO handler FROM "rota".failure_handlers AS h WHERE h.holder = NEW.leased_by;
    -- The limits are CHAIN_MAX and PAYLOAD_BYTES_MAX of rota.queue.failures.
    IF handler IS NOT NULL AND NEW.payload #> '{payload,payload,failed_at}' IS NULL THEN
        omitted := octet_length(NEW.payload::text) > 1048576;
        SELECT e.id INTO added FROM "rota".enqueue(
            handler,
            failure || jsonb_build_object('payload', CASE WHEN NOT omitted THEN NEW.payload END,
                                          'payload_omitted', omitted),
            priority => NEW.priority, tenant => NEW.tenant, trace => NEW.trace, parent_id => NEW.id,
            -- A time that a test has set is passed on. Otherwise, ids follow the clock and not the transaction's start.
            at => nullif(NEW.finished_at, now())) AS e;
        UPDATE "rota".open_jobs AS o SET tenant_from = NEW.tenant_from, baggage = NEW.baggage
        WHERE o.id = added AND num_nonnulls(NEW.tenant_from, NEW.baggage) > 0;
        UPDATE "rota".tries AS t SET undo_jobs = t.undo_jobs || added WHERE t.job_id = NEW.id AND t.epoch = NEW.lease_epoch;
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: job_labels(text, text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_labels(kind text, tenant text, queue text) RETURNS text[]
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT ARRAY['kind:' || kind, 'tenant:' || tenant, 'queue:' || coalesce(queue, ' ' || kind),
                 'route:' || coalesce(queue, '') || ' ' || kind, 'share:' || tenant || ' ' || kind]
$$;


--
-- Name: job_needs(rota.open_jobs); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_needs(job rota.open_jobs) RETURNS text
    LANGUAGE sql STABLE
    AS $$ SELECT NULL $$;


--
-- Name: job_ok(text, jsonb, text, text, timestamp with time zone, double precision, integer, text, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_ok(kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamp with time zone, delay_s double precision, max_tries integer, place text, dedupe_window_s double precision) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT kind IS NOT NULL AND length(kind) BETWEEN 1 AND 200
       AND payload IS NOT NULL AND pg_column_size(payload) <= 33554432
       -- Workers read the text, in which numbers have no exponents. 2,000 bytes of jsonb cannot grow to the limit.
       AND (pg_column_size(payload) <= 2000 AND pg_column_compression(payload) IS NULL
            OR octet_length(payload::text) <= 33554432)
       AND (dedupe_key IS NULL) = (dedupe_scope IS NULL)
       AND (dedupe_key IS NULL
            OR length(dedupe_key) BETWEEN 1 AND 500
               AND dedupe_scope IN ('open', 'queued', 'forever', 'throttle', 'replace', 'merge', 'debounce'))
       -- Python cannot read a time outside this range.
       AND (run_after IS NULL OR run_after >= '0001-01-01 00:00+00' AND run_after < '10000-01-01 00:00+00')
       AND (delay_s IS NULL OR delay_s BETWEEN 0 AND 3155760000)
       AND (max_tries IS NULL OR max_tries BETWEEN 1 AND 1000)
       AND (place IS NULL OR place IN ('worker', 'CloudPool', 'OrgRunner'))
       AND CASE WHEN dedupe_window_s IS NULL THEN dedupe_scope IS DISTINCT FROM 'throttle'
                ELSE coalesce(dedupe_scope IN ('throttle', 'debounce'), false)
                     AND dedupe_window_s > 0 AND dedupe_window_s <= 3155760000 END
$$;


--
-- Name: job_rows_follow(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.job_rows_follow() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    unlimited CONSTANT bigint := 1e18;
    rows_max  bigint := coalesce(nullif(current_setting('rota.job_rows_max', true), '')::bigint, unlimited);
    gone      uuid[] := ARRAY(SELECT d.id FROM deleted AS d
                              WHERE (SELECT true FROM "rota".open_jobs AS o WHERE o.id = d.id) IS NULL);
BEGIN
    IF gone = '{}' THEN
        RETURN NULL;
    END IF;
    IF "rota".delete_job_rows(gone, rows_max) = rows_max THEN
        INSERT INTO "rota".deleted_jobs (job_id) SELECT unnest(gone) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: jobs_deleted(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.jobs_deleted() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
BEGIN
    -- A job that succeeded at its first try is in no group.
    PERFORM "rota".forget_job_errors(array_agg(d.id)) FROM deleted AS d
    WHERE d.state <> 'done' OR d.lease_epoch > 1 OR d.last_error IS NOT NULL HAVING count(*) > 0;
    RETURN NULL;
END
$$;


--
-- Name: jobs_in_turn(text, integer, jsonb, bigint, timestamp with time zone, text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.jobs_in_turn(of_kind text, of_priority integer, turns jsonb, most bigint, clock timestamp with time zone, queues text[], guests text[]) RETURNS TABLE(turn integer, queue text, run_after timestamp with time zone, id uuid, tenant text)
    LANGUAGE plpgsql STABLE
    SET enable_sort TO 'off'
    AS $$
BEGIN
    RETURN QUERY SELECT job.*
    FROM (SELECT t.number, t.queue, t.is_default AND (of_kind = ANY (guests)) IS NOT TRUE AS is_default,
                 "rota".cursor_time(t.run_after, t.age_s, clock) AS run_after,
                 coalesce(t.job_id, '00000000-0000-0000-0000-000000000000') AS id
          FROM jsonb_to_recordset(turns)
              AS t(number integer, queue text, is_default boolean, run_after timestamptz, job_id uuid, age_s float8)
          OFFSET 0) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM (
            SELECT t.number, o.queue, o.run_after, o.id, o.tenant FROM "rota".open_jobs AS o
            WHERE t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id) AND o.run_after <= clock
              AND coalesce(o.queue, t.queue) = t.queue AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
            ORDER BY o.run_after, o.id LIMIT most OFFSET 0) AS of_default_queue
        UNION ALL
        SELECT * FROM (
            SELECT t.number, o.queue, o.run_after, o.id, o.tenant FROM "rota".open_jobs AS o
            WHERE NOT t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.queue IS NOT NULL AND o.queue COLLATE "C" = t.queue AND o.kind || '' = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id)
              AND o.run_after <= (SELECT last.run_after FROM "rota".open_jobs AS last
                                  WHERE last.state = 'queued' AND last.queue IS NOT NULL AND last.kind = of_kind
                                    AND last.queue COLLATE "C" = t.queue AND last.run_after <= clock
                                  ORDER BY last.run_after DESC LIMIT 1)
              AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
            ORDER BY o.run_after, o.id LIMIT most OFFSET 0) AS of_named_queue
    ) AS job LIMIT most;
END
$$;


--
-- Name: jobs_passing_pauses(text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.jobs_passing_pauses(of_kind text, clock timestamp with time zone) RETURNS TABLE(queue text)
    LANGUAGE sql STABLE
    AS $$
    SELECT o.queue FROM "rota".pauses AS p JOIN "rota".open_jobs AS o ON o.tenant COLLATE "C" = p.name
    WHERE p.job_ids IS NOT NULL AND p.until IS NULL AND o.state = 'queued' AND o.place = 'worker'
      AND o.kind = of_kind AND o.run_after <= clock AND "rota".passes_pause(o.id, o.tenant_from, p.job_ids)
$$;


--
-- Name: jobs_set_aside(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.jobs_set_aside(of_kind text) RETURNS SETOF rota.open_jobs
    LANGUAGE plpgsql STABLE
    AS $$ BEGIN END $$;


--
-- Name: jobs_to_examine(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.jobs_to_examine(clock timestamp with time zone) RETURNS TABLE(kind text, queue text)
    LANGUAGE sql STABLE
    AS $$
    (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
     WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
     ORDER BY o.run_after LIMIT 1000)
    UNION ALL
    (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
     WHERE o.expires_at <= clock AND o.started_at IS NULL ORDER BY o.expires_at LIMIT 1000)
    UNION ALL
    SELECT parked.* FROM "rota".key_holds AS h CROSS JOIN LATERAL (
        (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
         WHERE h.type = 'order' AND o.order_key = h.key AND o.has_turn IS NOT FALSE ORDER BY o.has_turn, o.id LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
         WHERE h.type = 'limit' AND o.limit_key = h.key AND o.key_stage = 'limit' LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
         WHERE h.key IS NULL AND o.limit_key IS NOT NULL AND o.key_stage = 'limit' LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM "rota".paused_jobs AS a JOIN "rota".open_jobs AS o ON o.id = a.job_id
         WHERE h.type = 'pause' AND h.reason IS DISTINCT FROM 'replaced' AND a.pause = h.key LIMIT 1000)
    ) AS parked WHERE h.until <= clock
$$;


--
-- Name: keep_capacity(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.keep_capacity() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO "rota".role_capacities AS c SELECT * FROM "rota".reported_capacity(NEW.role, NEW.kinds, NEW.facts)
    ON CONFLICT (roles) DO UPDATE
        SET kinds = EXCLUDED.kinds, concurrency = EXCLUDED.concurrency, concurrency_kinds = EXCLUDED.concurrency_kinds,
            cpus = EXCLUDED.cpus, cpu_kinds = EXCLUDED.cpu_kinds
        WHERE c IS DISTINCT FROM EXCLUDED;
    RETURN NULL;
EXCEPTION WHEN program_limit_exceeded THEN
    -- The names of hundreds of queues do not fit into the primary key. Such a worker's capacity is known while it runs.
    RETURN NULL;
END
$$;


--
-- Name: jobs; Type: VIEW; Schema: rota; Owner: -
--

CREATE VIEW rota.jobs AS
 SELECT open_jobs.id,
    open_jobs.kind,
    open_jobs.tenant,
    open_jobs.payload,
    open_jobs.priority,
    open_jobs.dedupe_key,
    open_jobs.dedupe_scope,
    COALESCE(open_jobs.set_aside_due, open_jobs.run_after) AS run_after,
    open_jobs.state,
    open_jobs.leased_by,
    open_jobs.lease_epoch,
    open_jobs.lease_until,
    open_jobs.heartbeat_at,
    open_jobs.tries,
    open_jobs.max_tries,
    open_jobs.last_error,
    open_jobs.created_at,
    open_jobs.started_at,
    NULL::timestamp with time zone AS finished_at,
    NULL::jsonb AS result,
    open_jobs.progress,
    open_jobs.trace,
    open_jobs.place,
    open_jobs.execution_id,
    open_jobs.cancel_asked_at,
    open_jobs.parent_id,
    open_jobs.batch_id,
    open_jobs.timeout_s,
    open_jobs.compensation_asked_at,
    open_jobs.queue,
    open_jobs.order_key,
    open_jobs.limit_key,
    open_jobs.key_concurrency,
    open_jobs.key_rate_count,
    open_jobs.key_rate_s,
    open_jobs.expires_at,
    open_jobs.key_stage,
    open_jobs.payload_notes,
    NULL::text AS result_notes
   FROM rota.open_jobs
UNION ALL
 SELECT ended_jobs.id,
    ended_jobs.kind,
    ended_jobs.tenant,
    ended_jobs.payload,
    ended_jobs.priority,
    ended_jobs.dedupe_key,
    ended_jobs.dedupe_scope,
    ended_jobs.run_after,
    ended_jobs.state,
    ended_jobs.leased_by,
    ended_jobs.lease_epoch,
    NULL::timestamp with time zone AS lease_until,
    ended_jobs.heartbeat_at,
    ended_jobs.tries,
    ended_jobs.max_tries,
    ended_jobs.last_error,
    ended_jobs.created_at,
    ended_jobs.started_at,
    ended_jobs.finished_at,
    ended_jobs.result,
    ended_jobs.progress,
    ended_jobs.trace,
    ended_jobs.place,
    ended_jobs.execution_id,
    NULL::timestamp with time zone AS cancel_asked_at,
    ended_jobs.parent_id,
    ended_jobs.batch_id,
    ended_jobs.timeout_s,
    NULL::timestamp with time zone AS compensation_asked_at,
    ended_jobs.queue,
    ended_jobs.order_key,
    ended_jobs.limit_key,
    ended_jobs.key_concurrency,
    ended_jobs.key_rate_count,
    ended_jobs.key_rate_s,
    NULL::timestamp with time zone AS expires_at,
    NULL::text AS key_stage,
    ended_jobs.payload_notes,
    ended_jobs.result_notes
   FROM rota.ended_jobs;


--
-- Name: keep_enqueue(rota.jobs, bigint[], text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.keep_enqueue(job rota.jobs, numbers bigint[], signals text[], at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    note jsonb := "rota".noted_duplicate(job.dedupe_key, job.dedupe_scope);
BEGIN
    IF note IS NULL THEN
        RETURN;
    ELSIF current_setting('transaction_isolation') <> 'read committed' THEN
        -- This raises a serialization failure if the job has ended since the snapshot.
        PERFORM FROM "rota".open_jobs AS o WHERE o.id = job.id FOR KEY SHARE SKIP LOCKED;
    END IF;
    IF job.dedupe_scope <> 'open' THEN
        IF job.finished_at IS NOT NULL THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
                'rota: a message or signal to job %s was not stored: the job has ended (%s)', job.id, job.state);
        END IF;
        RETURN;
    END IF;
    -- Any role can change a setting, so one that may not enqueue only gets a copy of the job.
    IF NOT has_table_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user), '"rota".open_jobs', 'INSERT')
    THEN
        note := note || jsonb_build_object('options', to_jsonb(job) - '{payload,run_after,expires_at}'::text[]
                                                      || jsonb_build_object('needs', job.payload_notes),  -- see the fragment notes_of
                                           'payload', job.payload);
    END IF;
    INSERT INTO "rota".standby_enqueues AS e
    VALUES (job.id, (note ->> 'id')::uuid, coalesce(at, clock_timestamp()),
            coalesce(numbers[1] - 1, (SELECT b.last_number FROM "rota".mailboxes AS b WHERE b.job_id = job.id), 0), NULL,
            num_nonnulls(job.finished_at, job.cancel_asked_at, job.compensation_asked_at) > 0, job.dedupe_key,
            numbers, signals, note -> 'options', note -> 'payload')
    ON CONFLICT (job_id, id) DO UPDATE SET numbers = e.numbers || excluded.numbers, signals = e.signals || excluded.signals;
    INSERT INTO "rota".dependency_changes (job_id, at) VALUES (job.id, at);
END
$$;


--
-- Name: key_cursor(text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.key_cursor(of_key text, of_type text, at timestamp with time zone) RETURNS SETOF rota.key_holds
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".holds_of(of_key, 'cursor', of_type, at) AS h
    WHERE h.server_start = pg_postmaster_start_time() LIMIT 1
$$;


--
-- Name: key_holder(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.key_holder(key text, scope text) RETURNS uuid
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    CASE scope
        WHEN 'open' THEN
            RETURN (SELECT o.id FROM "rota".open_jobs AS o WHERE o.dedupe_scope = 'open' AND o.dedupe_key = key);
        WHEN 'queued' THEN
            RETURN (SELECT o.id FROM "rota".open_jobs AS o
                    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = key);
        WHEN 'forever' THEN
            RETURN (SELECT f.job_id FROM "rota".forever_keys AS f WHERE f.dedupe_key = key);
        WHEN 'throttle' THEN
            RETURN (SELECT t.job_id FROM "rota".throttle_keys AS t WHERE t.dedupe_key = key);
    END CASE;
END
$$;


--
-- Name: keyed_job_changed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.keyed_job_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    IF NEW.state = 'leased' THEN
        IF OLD.state = 'queued' AND NEW.key_rate_s IS NOT NULL THEN
            INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
            VALUES (NEW.started_at + make_interval(secs => NEW.key_rate_s), 'limit', NEW.limit_key, 'started', NEW.id);
        END IF;
        RETURN NULL;
    ELSIF OLD.state = 'leased' OR OLD.run_after <> NEW.run_after THEN
        UPDATE "rota".open_jobs AS o SET key_stage = NULL, parked_at = NULL WHERE o.id = NEW.id;
    ELSIF NEW.limit_key IS NOT NULL
          AND (NEW.priority, NEW.queue, NEW.tenant, NEW.limit_key, NEW.key_concurrency, NEW.key_rate_count) IS DISTINCT FROM
              (OLD.priority, OLD.queue, OLD.tenant, OLD.limit_key, OLD.key_concurrency, OLD.key_rate_count) THEN
        UPDATE "rota".open_jobs AS o SET key_stage = nullif(o.key_stage, 'admitted'), key_xact = DEFAULT WHERE o.id = NEW.id;
    ELSE
        RETURN NULL;
    END IF;
    INSERT INTO "rota".key_holds (until, type, key)
    SELECT least(coalesce(OLD.parked_at, OLD.started_at, OLD.run_after), now()), 'limit', key
    FROM unnest(ARRAY[OLD.limit_key, nullif(NEW.limit_key, OLD.limit_key)]) AS key WHERE key IS NOT NULL;
    RETURN NULL;
END
$$;


--
-- Name: keyed_job_ended(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.keyed_job_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    blocks   boolean;
    stopping text;
    free_at  timestamptz;
BEGIN
    -- Starting these plain statements takes less time than starting one with a join.
    SELECT e.state = 'failed' AND e.order_key <> 'pass:' || e.kind,
           CASE WHEN e.runs_until IS NOT NULL THEN 'stopping' END, coalesce(e.runs_until, e.finished_at)
    INTO blocks, stopping, free_at FROM "rota".ended_jobs AS e WHERE e.id = OLD.id;
    free_at := coalesce(free_at, now());
    IF OLD.limit_key IS NOT NULL THEN
        INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
        VALUES (free_at, 'limit', OLD.limit_key, stopping, CASE WHEN OLD.state = 'leased' THEN OLD.id END);
    END IF;
    IF blocks AND OLD.has_turn IS NOT FALSE THEN
        INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
        VALUES ('infinity', 'order', OLD.order_key, 'failed', OLD.id);
    ELSIF OLD.order_key IS NOT NULL THEN
        INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
        VALUES (free_at, 'order', OLD.order_key, stopping, OLD.id);
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: kind_resumed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.kind_resumed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    DELETE FROM "rota".queue_pauses AS q WHERE q.name = OLD.name AND q.guessed;
    RETURN NULL;
END
$$;


--
-- Name: kinds_in_queues(text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.kinds_in_queues(queues text[]) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN ARRAY(SELECT d.kind FROM "rota".default_queues() AS d WHERE queues IS NULL OR d.queue = ANY (queues));
END
$$;


--
-- Name: kinds_to_continue(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.kinds_to_continue(clock timestamp with time zone) RETURNS TABLE(kind text)
    LANGUAGE sql STABLE
    AS $$
    SELECT p.name AS kind FROM "rota".passes AS p
    WHERE p.removed_at IS NULL AND p.due_at <= clock
      AND (SELECT true FROM "rota".open_jobs AS o
           WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || p.name) IS NULL
    UNION ALL
    SELECT newest.then_kind
    FROM (SELECT b.id, b.then_kind FROM "rota".batches AS b WHERE b.ended_at IS NULL
          ORDER BY b.id DESC LIMIT 1000) AS newest
    WHERE newest.then_kind IS NOT NULL
      AND (SELECT true FROM "rota".open_jobs AS o WHERE o.batch_id = newest.id LIMIT 1) IS NULL
    UNION ALL
    SELECT (SELECT o.kind FROM "rota".open_jobs AS o WHERE o.id = dependent.id)
    FROM (SELECT c.job_id, c.is_dependent FROM "rota".dependency_changes AS c
          ORDER BY c.xact, c.id LIMIT 1000) AS c
    CROSS JOIN LATERAL (
        SELECT c.job_id WHERE c.is_dependent
        UNION ALL
        (SELECT d.job_id FROM "rota".dependencies AS d
         WHERE d.awaited_id = c.job_id AND d.type <> 'spawn' AND NOT c.is_dependent LIMIT 100)
    ) AS dependent(id)
    UNION ALL
    SELECT (SELECT e.options ->> 'kind' FROM "rota".standby_enqueues AS e WHERE e.job_id = c.job_id LIMIT 1)
    FROM (SELECT c.job_id FROM "rota".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 1000) AS c
$$;


--
-- Name: kinds_to_count(text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.kinds_to_count(kinds text[], wanted text[]) RETURNS TABLE(kind text, running numeric, own numeric, routed numeric, by_tenant jsonb)
    LANGUAGE sql STABLE
    AS $$
    WITH RECURSIVE queued(kind) AS (
        SELECT '' WHERE kinds IS NULL
        UNION ALL
        SELECT (SELECT o.kind FROM "rota".open_jobs AS o
                WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > queued.kind ORDER BY o.kind LIMIT 1)
        FROM queued WHERE queued.kind IS NOT NULL
    ), running AS (
        -- An expired lease counts too: only a worker can recover its job.
        SELECT t.kind, sum(t.jobs) AS jobs, sum(t.own) AS own, sum(t.routed) AS routed,
               jsonb_object_agg(t.tenant, t.jobs) FILTER (WHERE t.tenant <> '') AS by_tenant
        FROM (SELECT o.kind, o.tenant, count(*) AS jobs, count(*) - count(o.queue) AS own,
                     count(o.queue) FILTER (WHERE wanted IS NULL OR o.queue = ANY (wanted)) AS routed
              FROM "rota".open_jobs AS o
              WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind, o.tenant) AS t
        GROUP BY t.kind
    )
    SELECT k.kind, coalesce(running.jobs, 0), coalesce(running.own, 0), coalesce(running.routed, 0), running.by_tenant
    FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
          UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
    LEFT JOIN running ON running.kind = k.kind
    WHERE kinds IS NULL OR k.kind = ANY (kinds)
$$;


--
-- Name: left_to_other_runners(uuid[], text, text, text, text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.left_to_other_runners(ids uuid[], own_id text, own_target text, own_org text, own_labels text[], at timestamp with time zone, OUT jobs uuid[], OUT trials uuid[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF ids = '{}' THEN
        RETURN;
    END IF;
    WITH idle AS MATERIALIZED (
        SELECT c.* FROM "rota".connected_runners AS c
        WHERE c.target = own_target AND c.org_id IS NOT DISTINCT FROM own_org AND c.runner_id <> own_id
          AND c.free_slots > 0 AND NOT c.labels <@ own_labels
    )
    SELECT array_agg(o.id), array_agg(o.id) FILTER (
               WHERE o.kind IN (SELECT m.service FROM "rota".failing_machines AS m
                                WHERE m.pool = 'runner' AND m.machine = own_id AND m.trial_at <= at)
                 AND CASE WHEN NOT (runner.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR r.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = r.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', o.kind, runner.runner_id, r.execution_id, o.tenant, r.last_try)
              + CASE WHEN runner.build = ANY (r.refusing_builds) THEN 4 ELSE 0 END END = 1
                 AND NOT EXISTS (SELECT FROM "rota".machine_failures AS x WHERE x.work = r.execution_id))
    INTO jobs, trials
    FROM (SELECT own_id AS runner_id, own_labels AS labels,
                 (SELECT c.build FROM "rota".runner_connections AS c WHERE c.runner_id = own_id) AS build) AS runner
    CROSS JOIN "rota".open_jobs AS o
    CROSS JOIN LATERAL (SELECT * FROM "rota".runner_jobs WHERE job_id = o.id OFFSET 0) AS r
    WHERE o.id = ANY (ids) AND (
        (SELECT own.rank > 0 AND EXISTS (SELECT FROM "rota".connected_runners AS other
                                     WHERE (other.takes_work AND r.job_id <> ALL (other.declined) AND (o.place = other.target AND (other.org_id IS NULL OR o.tenant = other.org_id) AND o.kind = ANY (other.job_types)
     AND (r.runtime_digest IS NULL OR r.runtime_digest = other.runtime_digest)
     AND CASE WHEN cardinality(r.required_labels) = 0 THEN r.fontset_key IS NULL OR r.fontset_key <= other.fontset_key
              ELSE r.fontset_version IS NULL OR r.fontset_key[2:] <= other.fontset_key END
     AND (r.template IS NULL OR other.templates IS NULL
          OR r.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(other.templates) AS tag))
     AND r.output_bytes_max <= other.output_bytes_max AND r.required_labels <@ other.labels)) AND CASE WHEN NOT (other.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR r.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = r.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', o.kind, other.runner_id, r.execution_id, o.tenant, r.last_try)
              + CASE WHEN other.build = ANY (r.refusing_builds) THEN 4 ELSE 0 END END < own.rank)
     FROM (SELECT CASE WHEN NOT (runner.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR r.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = r.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', o.kind, runner.runner_id, r.execution_id, o.tenant, r.last_try)
              + CASE WHEN runner.build = ANY (r.refusing_builds) THEN 4 ELSE 0 END END AS rank OFFSET 0) AS own)
        OR runner.build = ANY (r.refusing_builds) AND EXISTS (SELECT FROM "rota".runner_connections AS away
            WHERE (away.stopped_at > at - interval '30 seconds') AND away.build <> ALL (r.refusing_builds) AND (o.place = away.target AND (away.org_id IS NULL OR o.tenant = away.org_id) AND o.kind = ANY (away.job_types)
     AND (r.runtime_digest IS NULL OR r.runtime_digest = away.runtime_digest)
     AND CASE WHEN cardinality(r.required_labels) = 0 THEN r.fontset_key IS NULL OR r.fontset_key <= away.fontset_key
              ELSE r.fontset_version IS NULL OR r.fontset_key[2:] <= away.fontset_key END
     AND (r.template IS NULL OR away.templates IS NULL
          OR r.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(away.templates) AS tag))
     AND r.output_bytes_max <= away.output_bytes_max AND r.required_labels <@ away.labels))
        OR NOT r.preferred_labels <@ own_labels AND EXISTS (
            SELECT FROM idle
            WHERE idle.labels && r.preferred_labels AND (idle.takes_work AND r.job_id <> ALL (idle.declined) AND (o.place = idle.target AND (idle.org_id IS NULL OR o.tenant = idle.org_id) AND o.kind = ANY (idle.job_types)
     AND (r.runtime_digest IS NULL OR r.runtime_digest = idle.runtime_digest)
     AND CASE WHEN cardinality(r.required_labels) = 0 THEN r.fontset_key IS NULL OR r.fontset_key <= idle.fontset_key
              ELSE r.fontset_version IS NULL OR r.fontset_key[2:] <= idle.fontset_key END
     AND (r.template IS NULL OR idle.templates IS NULL
          OR r.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(idle.templates) AS tag))
     AND r.output_bytes_max <= idle.output_bytes_max AND r.required_labels <@ idle.labels))
              AND (SELECT count(*) FROM unnest(r.preferred_labels) AS label WHERE label = ANY (idle.labels)) > (SELECT count(*) FROM unnest(r.preferred_labels) AS label WHERE label = ANY (runner.labels))
              AND CASE WHEN NOT (idle.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR r.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = r.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', o.kind, idle.runner_id, r.execution_id, o.tenant, r.last_try)
              + CASE WHEN idle.build = ANY (r.refusing_builds) THEN 4 ELSE 0 END END <= CASE WHEN NOT (runner.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR r.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = r.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', o.kind, runner.runner_id, r.execution_id, o.tenant, r.last_try)
              + CASE WHEN runner.build = ANY (r.refusing_builds) THEN 4 ELSE 0 END END));
END
$$;


--
-- Name: limit_floor(text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.limit_floor(of_key text, at timestamp with time zone) RETURNS rota.key_holds
    LANGUAGE plpgsql STABLE STRICT
    AS $$
DECLARE
    c   "rota".key_holds;
    job record;
BEGIN
    SELECT * INTO c FROM "rota".key_cursor(of_key, 'limit', at);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    FOR job IN
        SELECT new.* FROM "rota".unseen_xacts(c) AS x CROSS JOIN LATERAL (
            SELECT o.id, o.key_stage, o.priority, o.parked_at FROM "rota".open_jobs AS o
            WHERE o.limit_key IS NOT NULL AND hashtextextended(o.limit_key, 0) = hashtextextended(of_key, 0)
              AND o.key_stage IS NOT NULL AND o.key_xact BETWEEN x.low AND x.high
            ORDER BY o.key_xact OFFSET 0) AS new
    LOOP
        IF job.key_stage = 'admitted' THEN
            c.admitted := c.admitted || job.id;
        ELSIF job.key_stage = 'limit' AND (c.priority, job.parked_at, job.id) < (job.priority, c.due_at, c.job_id) THEN
            c.priority := job.priority;
            c.due_at := job.parked_at;
            c.job_id := job.id;
        END IF;
    END LOOP;
    RETURN c;
END
$$;


--
-- Name: line_needs(rota.open_jobs); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.line_needs(job rota.open_jobs) RETURNS text
    LANGUAGE sql STABLE
    AS $$ SELECT NULL $$;


--
-- Name: live_fleet(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.live_fleet(clock timestamp with time zone, OUT workers jsonb, OUT declared jsonb) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    workers := '[]';
    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.fleet.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT coalesce(jsonb_agg(jsonb_build_object('roles', string_to_array(s.role, ', '), 'kinds', s.kinds,
                                                     'limits', s.limits) ORDER BY s.started_at DESC), '[]')
        INTO workers
        FROM "rota".servers AS s WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining;
        -- During a rollout, a worker of the old release may be the last to write declared_kinds.
        SELECT s.declared INTO declared FROM "rota".servers AS s
        WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining AND s.declared IS NOT NULL
        ORDER BY s.started_at DESC LIMIT 1;
    END IF;
END
$$;


--
-- Name: live_programs(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.live_programs(kind text, queue text) RETURNS TABLE(holder text, program integer)
    LANGUAGE sql STABLE
    AS $$
    SELECT s.holder, s.program FROM "rota".servers AS s
    WHERE s.seen_at >= now() - interval '60 seconds' AND NOT s.draining AND (s.kinds ? kind AND CASE WHEN queue IS NULL THEN (s.facts -> 'guest_kinds' ? kind) IS NOT TRUE
                                 ELSE string_to_array(s.role, ', ') && ARRAY[queue, 'all'] END)
$$;


--
-- Name: local_xact_id(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.local_xact_id(xact text) RETURNS xid8
    LANGUAGE plpgsql STABLE STRICT
    AS $$
BEGIN
    RETURN CASE WHEN split_part(xact, '/', 1) = extract(epoch FROM pg_postmaster_start_time())::text
                THEN split_part(xact, '/', 2)::xid8 END;
END
$$;


--
-- Name: lock_in_order(text, bigint, boolean, text[], uuid[], integer, timestamp with time zone, text[], integer[], timestamp with time zone[], uuid[], text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.lock_in_order(of_kind text, most bigint, by_turns boolean, paused text[], awaited uuid[], lowest integer, clock timestamp with time zone, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamp with time zone[], cursor_ids uuid[], queues text[], guests text[]) RETURNS uuid[]
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    pausers uuid[] := CASE WHEN paused <> '{}' THEN "rota".pausing_jobs() END;
    paused_queues text[] := "rota".paused_queues(clock);
    span tstzrange := ("rota".served_spans(ARRAY[of_kind], queues, guests, paused_queues, clock))[1];
BEGIN
    IF span IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN nullif(ARRAY(
        SELECT locked.id
        FROM (SELECT due.*
              FROM "rota".due_priorities(of_kind, lowest, clock, cursor_priorities, 1,
                                            width_bucket(''::text COLLATE "C", cursor_tenants)) AS level
              CROSS JOIN LATERAL (
                  SELECT o.id, CASE WHEN "rota".passes_pause(o.id, o.tenant_from, pausers) OR o.id = ANY (awaited) THEN NULL
                                    ELSE o.tenant END AS tenant
                  FROM "rota".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.run_after <= upper(span) AND "rota".may_claim(o, clock, queues, guests, paused_queues)
                    AND CASE WHEN o.tenant = ANY (paused) THEN "rota".passes_pause(o.id, o.tenant_from, pausers)
                             ELSE true END
                    AND (o.run_after, o.id) > (greatest(cursor_times[level.mark], lower(span) - interval '1 microsecond'),
                                               coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                  ORDER BY o.run_after, o.id
                  LIMIT CASE WHEN by_turns THEN 1000 END
              ) AS due
              LIMIT CASE WHEN by_turns THEN 1000 END) AS due
        CROSS JOIN LATERAL (
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
              AND "rota".may_claim(o, clock, queues, guests, paused_queues)
            FOR UPDATE SKIP LOCKED
        ) AS locked
        WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = '' ELSE true END
        LIMIT most), '{}');
END
$$;


--
-- Name: lock_in_turn(text, integer, jsonb, bigint, timestamp with time zone, text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.lock_in_turn(of_kind text, of_priority integer, turns jsonb, most bigint, clock timestamp with time zone, queues text[], guests text[]) RETURNS SETOF rota.open_jobs
    LANGUAGE plpgsql
    SET enable_sort TO 'off'
    AS $$
BEGIN
    RETURN QUERY SELECT job.*
    FROM (SELECT t.number, t.queue, t.is_default AND (of_kind = ANY (guests)) IS NOT TRUE AS is_default,
                 "rota".cursor_time(t.run_after, t.age_s, clock) AS run_after,
                 coalesce(t.job_id, '00000000-0000-0000-0000-000000000000') AS id
          FROM jsonb_to_recordset(turns)
              AS t(number integer, queue text, is_default boolean, run_after timestamptz, job_id uuid, age_s float8)
          OFFSET 0) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM (
            SELECT o.* FROM "rota".open_jobs AS o
            WHERE t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id) AND o.run_after <= clock
              AND coalesce(o.queue, t.queue) = t.queue AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
            ORDER BY o.run_after, o.id LIMIT most FOR UPDATE SKIP LOCKED) AS of_default_queue
        UNION ALL
        SELECT * FROM (
            SELECT o.* FROM "rota".open_jobs AS o
            WHERE NOT t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.queue IS NOT NULL AND o.queue COLLATE "C" = t.queue AND o.kind || '' = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id)
              AND o.run_after <= (SELECT last.run_after FROM "rota".open_jobs AS last
                                  WHERE last.state = 'queued' AND last.queue IS NOT NULL AND last.kind = of_kind
                                    AND last.queue COLLATE "C" = t.queue AND last.run_after <= clock
                                  ORDER BY last.run_after DESC LIMIT 1)
              AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
            ORDER BY o.run_after, o.id LIMIT most FOR UPDATE SKIP LOCKED) AS of_named_queue
    ) AS job LIMIT most;
END
$$;


--
-- Name: lock_of_tenants(text, bigint, text[], bigint, bigint, jsonb, text[], integer, timestamp with time zone, text[], integer[], timestamp with time zone[], uuid[], text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.lock_of_tenants(of_kind text, most bigint, tenants text[], share bigint, allowed bigint, running jsonb, paused text[], lowest integer, clock timestamp with time zone, cursor_tenants text[], cursor_priorities integer[], cursor_times timestamp with time zone[], cursor_ids uuid[], queues text[], guests text[], OUT ids uuid[], OUT more text[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    paused_queues text[] := "rota".paused_queues(clock);
BEGIN
    SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share) INTO ids, more
    FROM (SELECT t.tenant, job.id, job.number
          FROM (SELECT t.tenant, greatest(least(share, allowed - coalesce((running ->> t.tenant)::bigint, 0)), 0) AS quota,
                       array_position(cursor_tenants, t.tenant) AS first,
                       width_bucket(t.tenant COLLATE "C", cursor_tenants) AS last
                FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
          CROSS JOIN LATERAL (
              SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
              FROM "rota".due_priorities(of_kind, lowest, clock, cursor_priorities, t.first, t.last, true, t.tenant)
                  AS level
              CROSS JOIN LATERAL (
                  SELECT o.id FROM "rota".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.tenant COLLATE "C" = t.tenant
                    AND o.run_after <= clock AND "rota".may_claim(o, clock, queues, guests, paused_queues)
                    AND (o.run_after, o.id) > (coalesce(cursor_times[level.mark], '-infinity'),
                                               coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                  ORDER BY o.run_after, o.id
                  LIMIT t.quota
                  FOR UPDATE SKIP LOCKED
              ) AS due
              LIMIT t.quota
          ) AS job
          LIMIT most) AS next;
END
$$;


--
-- Name: lock_signal(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.lock_signal(of_job uuid, of_name text) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    held tid;
BEGIN
    INSERT INTO "rota".pending_signals AS p (job_id, name) VALUES (of_job, of_name)
    ON CONFLICT DO NOTHING RETURNING p.ctid INTO held;
    DELETE FROM "rota".pending_signals AS p WHERE p.ctid = held;
    RETURN held IS NOT NULL;
END
$$;


--
-- Name: machine_failed(text, text, text, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.machine_failed(of_pool text, of_service text, of_machine text, of_work text, of_call text, error text, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' machines', 0));
    INSERT INTO "rota".machine_failures AS f (work, pool, service, machine, call, failed_at, blamed)
    VALUES (of_work, of_pool, of_service, of_machine, of_call, at, error IS DISTINCT FROM '')
    ON CONFLICT ON CONSTRAINT machine_failures_pkey DO UPDATE SET failed_at = at, blamed = excluded.blamed
    WHERE excluded.blamed OR NOT f.blamed;
    IF error = '' THEN
        RETURN;
    END IF;
    INSERT INTO "rota".failing_machines AS m (pool, service, machine, failing_since, failed_at, last_error)
    VALUES (of_pool, of_service, of_machine, at, at, left(coalesce(error, ''), 500))
    ON CONFLICT ON CONSTRAINT failing_machines_pkey DO UPDATE
    SET failed_at = at, last_error = excluded.last_error,
        failing_since = least(m.failing_since, at),  -- simultaneous failures get the lock in any order
        trial_at = CASE WHEN m.resting_since IS NOT NULL
                        THEN at + make_interval(secs => least(600, 30 << least(m.trials, 5))) END;
END
$$;


--
-- Name: machine_has_left(text, text, timestamp with time zone, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.machine_has_left(of_pool text, of_machine text, failed_at timestamp with time zone, live_s double precision) RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT CASE of_pool
        WHEN 'runner' THEN NOT EXISTS (SELECT FROM "rota".connected_runners WHERE runner_id = of_machine)
        ELSE (SELECT max(seen_at) > failed_at AND bool_and((facts -> 'exec_machines' ? of_machine) IS FALSE)
              FROM "rota".servers WHERE seen_at >= now() - make_interval(secs => live_s)) IS TRUE END
$$;


--
-- Name: machine_rank(text, text, text, text, text, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.machine_rank(of_pool text, of_service text, of_machine text, of_work text, tenant text, last_try boolean) RETURNS integer
    LANGUAGE sql STABLE
    AS $$
    SELECT CASE WHEN resting AND failed THEN 4 WHEN resting AND last_try THEN 3 WHEN failed THEN 2 ELSE resting::integer END
    FROM (SELECT EXISTS (SELECT FROM "rota".failing_machines
                         WHERE (pool, service, machine) = (of_pool, of_service, of_machine)
                           AND resting_since IS NOT NULL AND (only_tenant IS NULL OR only_tenant = tenant)) AS resting,
                 EXISTS (SELECT FROM "rota".machine_failures
                         WHERE (work, pool, service, machine) = (of_work, of_pool, of_service, of_machine)) AS failed
          OFFSET 0) AS facts
$$;


--
-- Name: machine_refused(text, text, text, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.machine_refused(of_pool text, of_service text, of_machine text, of_work text, of_call text, error text, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM "rota".machine_failed(of_pool, of_service, of_machine, of_work, of_call, error, at);
    UPDATE "rota".failing_machines SET refused_at = at WHERE (pool, service, machine) = (of_pool, of_service, of_machine);
END
$$;


--
-- Name: machine_succeeded(text, text, text, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.machine_succeeded(of_pool text, of_service text, of_machine text, of_work text, of_call text, tenant text, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM "rota".machine_failures WHERE work = of_work) AND NOT EXISTS (
        SELECT FROM "rota".failing_machines WHERE (pool, service, machine) = (of_pool, of_service, of_machine)
    ) THEN
        RETURN;
    END IF;
    IF of_pool = 'runner' THEN
        tenant := nullif(tenant, 'default');  -- the organisation of the sessions that have no tenant
    END IF;
    PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' machines', 0));
    DELETE FROM "rota".failing_machines WHERE (pool, service, machine) = (of_pool, of_service, of_machine);
    UPDATE "rota".failing_machines AS m
    SET strikes = (m.strikes || of_work)[:3],
        only_tenant = CASE WHEN m.strikes = '{}' OR m.only_tenant = tenant THEN tenant END,
        resting_since = CASE cardinality(m.strikes) WHEN 2 THEN at ELSE m.resting_since END,
        trial_at = CASE cardinality(m.strikes) WHEN 2 THEN at + interval '30 seconds' ELSE m.trial_at END
    FROM "rota".machine_failures AS f
    WHERE (f.work, f.pool, f.service, f.call) = (of_work, of_pool, of_service, of_call)
      AND (m.pool, m.service, m.machine) = (f.pool, f.service, f.machine)
      AND f.blamed AND f.failed_at >= m.failing_since AND of_work <> ALL (m.strikes);
END
$$;


--
-- Name: may_announce(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.may_announce(fingerprint text, tenant text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
    locks integer := coalesce(nullif(current_setting('rota.error_group_locks', true), ''), '0');
BEGIN
    PERFORM set_config('rota.error_group_locks', (locks + 1)::text, true);
    RETURN locks >= 50
        OR pg_try_advisory_xact_lock(hashtextextended('rota' || ' errors ' || fingerprint || tenant, 0));
END
$$;


--
-- Name: may_claim(rota.open_jobs, timestamp with time zone, text[], text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.may_claim(job rota.open_jobs, at timestamp with time zone, queues text[], guests text[], paused text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN job.expires_at <= at AND job.started_at IS NULL THEN false
                WHEN job.key_stage IS NULL AND coalesce(job.order_key, job.limit_key) IS NOT NULL THEN false
                WHEN "rota".in_paused_queue(job.kind, job.queue, paused) THEN false
                WHEN queues IS NULL THEN true
                WHEN job.queue IS NULL THEN job.kind <> ALL (guests)
                ELSE job.queue = ANY (queues) END
$$;


--
-- Name: may_notify(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.may_notify() RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN lower(coalesce(current_setting('rota.notify', true), '')) NOT IN ('off', 'false', 'no', '0');
END
$$;


--
-- Name: may_rerun(uuid, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.may_rerun(of_job uuid, is_refusal boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    refusing text[] := "rota".builds_after_refusal(of_job);
BEGIN
    IF is_refusal AND NOT EXISTS (
        SELECT FROM "rota".open_jobs AS o JOIN "rota".runner_jobs AS r ON r.job_id = o.id
        WHERE o.id = of_job AND (EXISTS (SELECT FROM "rota".runner_connections AS away
            WHERE (away.stopped_at > now() - interval '30 seconds') AND away.build <> ALL (refusing) AND (o.place = away.target AND (away.org_id IS NULL OR o.tenant = away.org_id) AND o.kind = ANY (away.job_types)
     AND (r.runtime_digest IS NULL OR r.runtime_digest = away.runtime_digest)
     AND CASE WHEN cardinality(r.required_labels) = 0 THEN r.fontset_key IS NULL OR r.fontset_key <= away.fontset_key
              ELSE r.fontset_version IS NULL OR r.fontset_key[2:] <= away.fontset_key END
     AND (r.template IS NULL OR away.templates IS NULL
          OR r.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(away.templates) AS tag))
     AND r.output_bytes_max <= away.output_bytes_max AND r.required_labels <@ away.labels)) OR EXISTS (
            SELECT FROM "rota".connected_runners AS c
            WHERE c.build <> ALL (refusing) AND (c.takes_work AND r.job_id <> ALL (c.declined) AND (o.place = c.target AND (c.org_id IS NULL OR o.tenant = c.org_id) AND o.kind = ANY (c.job_types)
     AND (r.runtime_digest IS NULL OR r.runtime_digest = c.runtime_digest)
     AND CASE WHEN cardinality(r.required_labels) = 0 THEN r.fontset_key IS NULL OR r.fontset_key <= c.fontset_key
              ELSE r.fontset_version IS NULL OR r.fontset_key[2:] <= c.fontset_key END
     AND (r.template IS NULL OR c.templates IS NULL
          OR r.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(c.templates) AS tag))
     AND r.output_bytes_max <= c.output_bytes_max AND r.required_labels <@ c.labels)) AND CASE WHEN NOT (c.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR r.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = r.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', o.kind, c.runner_id, r.execution_id, o.tenant, r.last_try)
              + CASE WHEN c.build = ANY (r.refusing_builds) THEN 4 ELSE 0 END END < 4)))
    THEN
        RETURN false;
    END IF;
    RETURN (SELECT count(DISTINCT coalesce(r.execution_epoch::text, r.job_id::text)) < 20
            FROM "rota".runner_jobs AS r
            WHERE r.execution_id = (SELECT execution_id FROM "rota".runner_jobs WHERE job_id = of_job) AND r.rerun
              AND NOT EXISTS (SELECT FROM "rota".runner_jobs AS later JOIN "rota".ended_jobs AS e ON e.id = later.job_id
                              WHERE (later.execution_id, later.work_key) = (r.execution_id, r.work_key)
                                AND later.created_at > r.created_at AND e.state = 'done'));
END
$$;


--
-- Name: measure_id_skew(integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.measure_id_skew(rows_max integer) RETURNS boolean
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
DECLARE
    r      "rota".rollup;
    upto   timestamptz;
    skew_s double precision;
BEGIN
    SELECT * FROM "rota".rollup WHERE only_row INTO r;
    upto := coalesce((
        SELECT e.finished_at FROM "rota".ended_jobs AS e
        WHERE e.finished_at > r.measured_before AND e.finished_at < r.counted_before
        ORDER BY e.finished_at OFFSET rows_max LIMIT 1), r.counted_before);
    SELECT max(least(abs(('x' || encode(substr(uuid_send(e.id), 1, 6), 'hex'))::bit(48)::bigint::double precision / 1000
              - date_part('epoch', e.created_at)), 1e12)) FROM "rota".ended_jobs AS e
    WHERE e.finished_at >= r.measured_before AND e.finished_at < upto INTO skew_s;
    UPDATE "rota".rollup SET measured_before = upto, id_skew_s = greatest(id_skew_s, skew_s) WHERE only_row;
    RETURN upto < r.counted_before;
END
$$;


--
-- Name: error_counts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.error_counts (
    tries bigint NOT NULL,
    failed bigint NOT NULL,
    first_seen_at timestamp with time zone,
    last_seen_at timestamp with time zone,
    written_s bigint DEFAULT floor(date_part('epoch'::text, clock_timestamp())) NOT NULL,
    announced boolean DEFAULT false NOT NULL,
    fingerprint text NOT NULL,
    tenant text NOT NULL,
    kind text,
    error_class text,
    error text,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    totalled boolean DEFAULT false NOT NULL
)
WITH (fillfactor='70', autovacuum_vacuum_threshold='500', autovacuum_vacuum_scale_factor='0.02');


--
-- Name: merge_error_counts(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.merge_error_counts(of_fingerprint text, of_tenant text) RETURNS SETOF rota.error_counts
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    RETURN QUERY
    WITH merged AS (
        DELETE FROM "rota".error_counts AS c WHERE c.ctid = ANY (ARRAY(
            SELECT free.ctid FROM "rota".error_counts AS free
            WHERE free.fingerprint = of_fingerprint AND free.tenant = of_tenant FOR UPDATE SKIP LOCKED))
        RETURNING c.*
    ), subtracted AS (
        INSERT INTO "rota".error_totals (tries, failed, fingerprint)
        SELECT -tries, -failed, fingerprint FROM merged WHERE totalled
    )
    INSERT INTO "rota".error_counts
        (tries, failed, first_seen_at, last_seen_at, announced, fingerprint, tenant, kind, error_class, error)
    SELECT sum(tries), sum(failed), min(first_seen_at), max(last_seen_at), bool_or(announced), of_fingerprint, of_tenant,
           max(kind), max(error_class), (array_agg(error ORDER BY last_seen_at DESC NULLS LAST))[1]
    FROM merged HAVING sum(tries) <> 0 OR sum(failed) <> 0
    RETURNING *;
END
$$;


--
-- Name: merge_starts(text, double precision, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.merge_starts(of_key text, window_s double precision, clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH slice AS MATERIALIZED (
        SELECT array_agg(h.ctid) AS row_ids, max(h.until) AS until, sum(coalesce(h.starts, 1)) AS starts,
               (array_agg(h.job_id))[1] AS job_id
        FROM "rota".key_holds AS h
        WHERE h.key = of_key AND h.type = 'limit' AND h.reason = 'started' AND (h.reason, h.until) > ('started', clock)
        GROUP BY "rota".slice_at(h.until, window_s) HAVING bool_or(h.starts IS NULL)
    ), merged AS (
        DELETE FROM "rota".key_holds AS h WHERE h.ctid = ANY (ARRAY(SELECT unnest(slice.row_ids) FROM slice))
    )
    INSERT INTO "rota".key_holds (until, type, key, reason, job_id, starts)
    SELECT slice.until, 'limit', of_key, 'started', slice.job_id, slice.starts FROM slice;
END
$$;


--
-- Name: merged(jsonb, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.merged(old jsonb, new jsonb) RETURNS jsonb
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE
        WHEN jsonb_typeof(old) = 'array' AND jsonb_typeof(new) = 'array' THEN old || new
        WHEN jsonb_typeof(old) = 'object' AND jsonb_typeof(new) = 'object' THEN old || new || coalesce((
            SELECT jsonb_object_agg(later.key, sooner.value || later.value)
            FROM jsonb_each(old) AS sooner JOIN jsonb_each(new) AS later ON later.key = sooner.key
            WHERE jsonb_typeof(sooner.value) = 'array' AND jsonb_typeof(later.value) = 'array'), '{}')
        ELSE new END
$$;


--
-- Name: merged_by_rules(jsonb, jsonb, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.merged_by_rules(earlier jsonb, later jsonb, rules jsonb) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
    IF rules = '"replace"' THEN
        RETURN later;
    ELSIF rules IS NULL OR jsonb_typeof(later) <> 'object' THEN
        RETURN "rota".merged(earlier, later);
    END IF;
    RETURN "rota".merged(earlier, later) || coalesce((
        SELECT jsonb_object_agg(r.key, "rota".merged_by_rules(earlier -> r.key, later -> r.key, r.value))
        FROM jsonb_each(rules) AS r WHERE later -> r.key IS NOT NULL), '{}');
END
$$;


--
-- Name: merged_notes(text, text, jsonb, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.merged_notes(earlier text, later text, added jsonb, merged jsonb) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
    starts jsonb := '0';
BEGIN
    IF earlier IS NULL AND later IS NULL THEN
        RETURN NULL;
    ELSIF jsonb_typeof(added) = 'array' THEN
        starts := to_jsonb(jsonb_array_length(merged) - jsonb_array_length(added));
    ELSIF jsonb_typeof(added) = 'object' THEN
        SELECT coalesce(jsonb_object_agg(f.key, CASE jsonb_typeof(f.value)
            WHEN 'array' THEN jsonb_array_length(merged -> f.key) - jsonb_array_length(f.value) ELSE 0 END), '{}')
        INTO starts FROM jsonb_each(added) AS f;
    END IF;
    RETURN concat(earlier, chr(10), '[', starts, ',', coalesce(later, '{}'), ']');
END
$$;


--
-- Name: named_queues(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.named_queues(of_kind text) RETURNS TABLE(queue text, run_after timestamp with time zone)
    LANGUAGE sql STABLE
    AS $$
    WITH RECURSIVE step(queue, run_after) AS (
        SELECT '' COLLATE "C", NULL::timestamptz
        UNION ALL
        SELECT next.* FROM step CROSS JOIN LATERAL (
            SELECT o.queue COLLATE "C", o.run_after FROM "rota".open_jobs AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = of_kind AND o.queue COLLATE "C" > step.queue
            ORDER BY 1, 2 LIMIT 1
        ) AS next
    )
    SELECT * FROM step WHERE step.queue <> ''
$$;


--
-- Name: names_unpaused_queue(text, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.names_unpaused_queue(of_kind text, due_by timestamp with time zone, at timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".named_queues(of_kind) AS q
                   WHERE q.run_after <= due_by AND NOT "rota".is_queue_paused(of_kind, q.queue, at));
END
$$;


--
-- Name: next_tenants(text, text, text, bigint, timestamp with time zone, text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.next_tenants(of_kind text, whose text, last text, most bigint, clock timestamp with time zone, cursor_tenants text[]) RETURNS text[]
    LANGUAGE plpgsql
    SET enable_sort TO 'off'
    AS $$
#variable_conflict use_variable
BEGIN
    RETURN ARRAY(
        WITH RECURSIVE step(tenant, stride) AS (
            SELECT whose COLLATE "C", 1
            UNION ALL
            SELECT coalesce(seen.due, seen.entries[step.stride], known.tenant),
                   CASE WHEN seen.due IS NOT NULL OR seen.entries[step.stride] IS NULL THEN 1
                        WHEN step.stride = 1 OR seen.entries[1] = seen.entries[16] THEN 16
                        ELSE least(step.stride * 4, 1024) END
            FROM step CROSS JOIN LATERAL (
                SELECT cursor_tenants[width_bucket(step.tenant, cursor_tenants) + 1] COLLATE "C" AS tenant,
                       step.stride > 16
                       AND pg_relation_size(format('%I.open_jobs_turn', 'rota')) <= 8388608 AS leaps
                OFFSET 0
            ) AS known CROSS JOIN LATERAL (
                SELECT min(entry.tenant) FILTER (WHERE entry.run_after <= clock) AS due, array_agg(entry.tenant) AS entries
                FROM ((SELECT o.tenant COLLATE "C" AS tenant, o.run_after FROM "rota".open_jobs AS o
                       WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                         AND o.tenant COLLATE "C" > step.tenant AND known.tenant IS NULL
                         AND o.run_after <= CASE WHEN known.leaps THEN clock ELSE 'infinity' END
                       ORDER BY 1 LIMIT CASE WHEN known.leaps THEN 1 ELSE step.stride END)
                      UNION ALL
                      (SELECT o.tenant COLLATE "C", o.run_after FROM "rota".open_jobs AS o
                       WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                         AND o.tenant COLLATE "C" > step.tenant AND o.tenant COLLATE "C" < known.tenant
                         AND known.tenant IS NOT NULL
                         AND o.run_after <= CASE WHEN known.leaps THEN clock ELSE 'infinity' END
                       ORDER BY 1 LIMIT CASE WHEN known.leaps THEN 1 ELSE step.stride END)) AS entry
            ) AS seen
            WHERE step.tenant IS NOT NULL AND (last IS NULL OR step.tenant < last)
        )
        SELECT step.tenant FROM step WHERE step.tenant > whose AND (last IS NULL OR step.tenant <= last) LIMIT most);
END
$$;


--
-- Name: note_changed_job(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.note_changed_job() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF TG_OP = 'UPDATE' THEN
        INSERT INTO "rota".ended_changes
        VALUES (OLD.finished_at, -1, true, "rota".wait_s(OLD.created_at, OLD.run_after, OLD.started_at),
                OLD.kind, OLD.state, OLD.tenant, 0, CASE WHEN OLD.state = 'done' AND isfinite(OLD.started_at) AND isfinite(OLD.finished_at)
         THEN greatest(date_part('epoch', OLD.finished_at - OLD.started_at), 0) END);
    END IF;
    INSERT INTO "rota".ended_changes
    VALUES (NEW.finished_at, 1, true, "rota".wait_s(NEW.created_at, NEW.run_after, NEW.started_at),
            NEW.kind, NEW.state, NEW.tenant, 0, CASE WHEN NEW.state = 'done' AND isfinite(NEW.started_at) AND isfinite(NEW.finished_at)
         THEN greatest(date_part('epoch', NEW.finished_at - NEW.started_at), 0) END);
    RETURN NULL;
END
$$;


--
-- Name: note_deleted_jobs(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.note_deleted_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
DECLARE
    watermark   timestamptz := to_timestamp(pg_sequence_last_value('"rota".rollup_watermark'));
    counted timestamptz := (SELECT r.counted_before FROM "rota".rollup AS r WHERE r.only_row);
BEGIN
    -- The time only decides whether a job has been counted, so those that have been can share a row.
    INSERT INTO "rota".ended_changes
    SELECT CASE WHEN d.finished_at < counted THEN '-infinity' ELSE d.finished_at END, -count(*), false, NULL,
           d.kind, d.state, d.tenant
    FROM deleted AS d
    WHERE d.finished_at < watermark
    GROUP BY 1, d.kind, d.state, d.tenant;
    RETURN NULL;
END
$$;


--
-- Name: note_duplicate(text, text, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.note_duplicate(key text, scope text, note jsonb) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
DECLARE
    notes text := current_setting("rota".duplicates_setting(key), true);
BEGIN
    IF octet_length(notes) > 524288 THEN
        notes := left(notes, length(notes) / 2);
        notes := left(notes, -strpos(reverse(notes), chr(10)));
    END IF;
    notes := set_config("rota".duplicates_setting(key), concat(chr(10), scope, to_json(key), chr(9), note, notes), true);
END
$$;


--
-- Name: noted_duplicate(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.noted_duplicate(key text, scope text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
    SELECT nullif(split_part(split_part(current_setting("rota".duplicates_setting(key), true),
                                        chr(10) || scope || to_json(key)::text || chr(9), 2), chr(10), 1), '')
$$;


--
-- Name: offer_jobs(text, text, bigint, timestamp with time zone, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.offer_jobs(kind text, queue text, jobs bigint, at timestamp with time zone, sender text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    worker   record;
    previous text[];
    place    integer := 0;
    named    text[] := '{}';
    standbys text[] := '{}';
    workers  integer := 0;
    has_old  boolean := false;
    payload  text;
BEGIN
    FOR worker IN
        SELECT w.holder, CASE WHEN queue IS NULL THEN w.queues END AS peers, kind = ANY (w.no_slot) AS is_full
        FROM "rota".waiting AS w
        WHERE w.until > at AND w.listens AND w.holder IS DISTINCT FROM sender
          AND coalesce(queue = ANY (w.queues), true) AND kind = ANY (w.kinds)
        ORDER BY 2, w.has_jobs, random()
    LOOP
        workers := workers + 1;
        has_old := worker.is_full IS NULL;
        EXIT WHEN has_old;
        CONTINUE WHEN worker.is_full;
        place := CASE WHEN worker.peers IS DISTINCT FROM previous THEN 1 ELSE place + 1 END;
        previous := worker.peers;
        IF place <= jobs THEN
            named := named || worker.holder;
        ELSIF place = jobs + 1 AND sender IS NULL THEN
            standbys := standbys || worker.holder;
        END IF;
    END LOOP;
    IF workers > 0 AND "rota".may_notify() THEN
        payload := json_build_array(kind, named, standbys);
        IF has_old OR (workers = 1 AND queue IS NULL) OR octet_length(payload) >= 8000 THEN
            payload := kind;
        END IF;
        PERFORM pg_notify('rota_wake', payload);
    END IF;
END
$$;


--
-- Name: offer_message(uuid, text, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.offer_message(job_id uuid, name text, value text, notes text, key text, at timestamp with time zone, OUT stored boolean, OUT job_exists boolean, OUT refusal text) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO "rota".pending_messages (job_id, name, key, value, notes, at) VALUES (job_id, name, key, value, notes, at);
    stored := FOUND;
EXCEPTION
    WHEN no_data_found THEN
        job_exists := false;
    WHEN data_exception THEN
        refusal := SQLERRM;
END
$$;


--
-- Name: offer_signal(uuid, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.offer_signal(job_id uuid, name text, value text, notes text, at timestamp with time zone, OUT stored boolean, OUT job_exists boolean, OUT refusal text) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO "rota".pending_signals VALUES (job_id, name, value, at, notes);
    stored := FOUND;
EXCEPTION
    WHEN no_data_found THEN
        job_exists := false;
    WHEN data_exception THEN
        refusal := SQLERRM;
END
$$;


--
-- Name: older_end_reason(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.older_end_reason(error text) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $_$
    SELECT CASE WHEN error LIKE 'No runner%took this%' THEN 'no_runner'
                WHEN starts_with(error, 'It was to run after ') THEN 'dependency'
                WHEN error ~ $$^Step ["']$$ THEN 'step_failed'
                ELSE 'other' END
$_$;


--
-- Name: older_failed_step(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.older_failed_step(of_job uuid, error text) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
    escapes constant text := $$(\\[nrt]|[\\\s'])+$$;
    named   constant text := regexp_replace(substring(error, $$[Ss]tep ["'](.*?)["'] failed$$), escapes, ' ', 'g');
BEGIN
    RETURN (SELECT s.name FROM "rota".steps AS s
            WHERE named IS NOT NULL AND s.job_id = of_job AND regexp_replace(s.name, escapes, ' ', 'g') = named
            ORDER BY s.state = 'failed' DESC, s.number LIMIT 1);
END
$_$;


--
-- Name: order_floor(text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.order_floor(of_key text, at timestamp with time zone) RETURNS uuid
    LANGUAGE plpgsql STABLE STRICT
    AS $$
DECLARE
    c "rota".key_holds;
BEGIN
    SELECT * INTO c FROM "rota".key_cursor(of_key, 'order', at);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RETURN least(c.job_id, (
        SELECT min(new.id::text COLLATE "C")::uuid FROM "rota".unseen_xacts(c) AS x CROSS JOIN LATERAL (
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.order_key IS NOT NULL AND hashtextextended(o.order_key, 0) = hashtextextended(of_key, 0)
              AND o.key_xact BETWEEN x.low AND x.high
            ORDER BY o.key_xact OFFSET 0) AS new));
END
$$;


--
-- Name: order_open_run(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.order_open_run() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    UPDATE "rota".open_jobs AS o
    SET order_key = o.dedupe_key, key_xact = DEFAULT, has_turn = CASE WHEN o.lease_epoch > 0 THEN true END,
        key_stage = CASE WHEN o.state = 'leased' THEN 'admitted' END
    WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || NEW.name AND o.order_key IS NULL
      AND EXISTS (SELECT FROM "rota".open_jobs AS retried WHERE retried.order_key = 'pass:' || NEW.name);
    RETURN NULL;
END
$$;


--
-- Name: order_step(rota.steps, bigint, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.order_step(step rota.steps, of_turn bigint, of_after_turn bigint) RETURNS rota.steps
    LANGUAGE plpgsql
    AS $$
BEGIN
    of_turn := CASE WHEN step.state <> 'waiting' THEN coalesce(step.turn, of_turn) END;
    of_after_turn := coalesce(step.after_turn, of_after_turn);
    IF NOT step.abandoned AND (step.turn, step.after_turn) IS DISTINCT FROM (of_turn, of_after_turn) THEN
        UPDATE "rota".steps AS s SET turn = of_turn, after_turn = of_after_turn
        WHERE s.job_id = step.job_id AND s.name = step.name;
        step.turn := of_turn;
        step.after_turn := of_after_turn;
    END IF;
    RETURN step;
END
$$;


--
-- Name: overlap_s(uuid, bigint, text, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.overlap_s(job_id uuid, epoch bigint, holder text, stopped_at timestamp with time zone, at timestamp with time zone) RETURNS double precision
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $_$
    SELECT coalesce(sum(greatest(0, extract(epoch FROM
               least($4, later.stopped_at) - later.started_at)::double precision)), 0)
    FROM (
        SELECT t.started_at, coalesce(t.stopped_at, t.ended_at) AS stopped_at
        FROM "rota".tries AS t
        WHERE t.job_id = $1 AND t.epoch > $2 AND t.holder <> $3
        UNION ALL
        -- The view, because every role that reads jobs may read it.
        SELECT j.started_at, coalesce($5, now())
        FROM "rota".jobs AS j
        WHERE j.id = $1 AND j.lease_epoch > $2 AND j.state || '' = 'leased' AND j.leased_by <> $3
    ) AS later
    WHERE $4 IS NOT NULL
$_$;


--
-- Name: pages_read(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pages_read() RETURNS bigint
    LANGUAGE sql
    AS $$
    SELECT pg_stat_get_xact_blocks_fetched('"rota".open_jobs'::regclass)
           + pg_stat_get_xact_blocks_fetched('"rota".key_holds'::regclass)
$$;


--
-- Name: park_again(uuid[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.park_again(ids uuid[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE "rota".open_jobs AS j
    SET key_stage = 'limit', parked_at = j.run_after, run_after = '9999-01-01 00:00+00', key_xact = DEFAULT
    WHERE j.id = ANY (ARRAY(SELECT o.id FROM "rota".open_jobs AS o
                            WHERE o.id = ANY (ids) AND concat(o.state, o.key_stage) = 'queuedadmitted'
                            FOR NO KEY UPDATE SKIP LOCKED));
END
$$;


--
-- Name: parked_jobs(text, rota.key_holds, rota.admission, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.parked_jobs(of_key text, c rota.key_holds, a rota.admission, most bigint) RETURNS TABLE(id uuid, kind text, tenant text, queue text, priority integer, parked_at timestamp with time zone, key_concurrency integer, key_rate_count integer, key_rate_s double precision)
    LANGUAGE sql STABLE
    AS $$
    SELECT job.* FROM (
        VALUES (c.priority::bigint, c.priority, c.due_at, c.job_id),
               (coalesce(c.priority, 2147483648) - 1, -2147483648, '-infinity', '00000000-0000-0000-0000-000000000000')
    ) AS part(highest, lowest, parked_at, id) CROSS JOIN LATERAL (
        SELECT o.id, o.kind, o.tenant, o.queue, o.priority, o.parked_at, o.key_concurrency, o.key_rate_count, o.key_rate_s
        FROM "rota".open_jobs AS o
        WHERE o.limit_key = of_key AND o.key_stage = 'limit' AND o.priority BETWEEN part.lowest AND part.highest
          AND (o.parked_at, o.id) >= (part.parked_at, part.id)
          AND NOT "rota".is_held_back(o.id, o.kind, o.tenant, o.tenant_from, o.queue, a)
        ORDER BY o.priority DESC, o.parked_at, o.id LIMIT most
    ) AS job
    LIMIT most
$$;


--
-- Name: parked_routes(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.parked_routes(of_key text) RETURNS TABLE(kind text, queue text, route bigint, tenant bigint)
    LANGUAGE sql STABLE
    AS $$
    SELECT o.kind, o.queue, hashtextextended(coalesce(o.queue, '') || ' ' || o.kind, 0),
           hashtextextended(coalesce(o.tenant, ''), 0)
    FROM "rota".open_jobs AS o
    WHERE o.key_stage || '' = 'limit' AND hashtextextended(o.limit_key, 0) = hashtextextended(of_key, 0)
$$;


--
-- Name: pass_run_removed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pass_run_removed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    UPDATE "rota".passes AS p SET extra = p.extra
    WHERE p.name = OLD.kind AND EXISTS (SELECT FROM "rota".open_jobs AS o WHERE o.id = OLD.id);
    RETURN NULL;
END
$$;


--
-- Name: passed_over_jobs(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.passed_over_jobs(at timestamp with time zone) RETURNS SETOF rota.open_jobs
    LANGUAGE sql STABLE
    AS $$
    SELECT o.* FROM "rota".key_holds AS h
    CROSS JOIN LATERAL (SELECT * FROM "rota".open_jobs AS o WHERE o.id = h.job_id OFFSET 0) AS o
    WHERE h.key = '' AND h.type = 'unserved' AND h.reason IS NOT NULL AND o.key_stage = 'limit'
      AND NOT "rota".is_paused(o.kind, o.tenant, o.queue, at)
$$;


--
-- Name: passes_pause(uuid, uuid, uuid[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.passes_pause(job_id uuid, tenant_from uuid, pausers uuid[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT tenant_from IS NOT NULL AND ARRAY[job_id, tenant_from] && pausers
$$;


--
-- Name: pause_changed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pause_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    INSERT INTO "rota".key_holds (until, type)
    SELECT at, 'limit' FROM unnest(ARRAY[coalesce(NEW.paused_at, OLD.paused_at), NEW.until]) AS at WHERE isfinite(at);
    RETURN NULL;
END
$$;


--
-- Name: paused_queues(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.paused_queues(at timestamp with time zone) RETURNS text[]
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'on'
    AS $$
DECLARE
    names text[];
BEGIN
    -- Every claim calls this, and the plan of active_pauses would be a tenth of its time.
    IF NOT EXISTS (SELECT FROM "rota".queue_pauses) THEN
        RETURN '{}';
    END IF;
    names := ARRAY(SELECT p.name FROM "rota".active_pauses(at) AS p WHERE p.scope = 'queue');
    IF names = '{}' THEN
        RETURN names;
    END IF;
    RETURN names || ARRAY(SELECT coalesce(NULL, ' ' || d.kind) FROM "rota".default_queues() AS d WHERE d.queue = ANY (names));
END
$$;


--
-- Name: paused_tenants(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.paused_tenants(at timestamp with time zone) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN ARRAY(SELECT p.name FROM "rota".active_pauses(at) AS p WHERE p.scope = 'tenant');
END
$$;


--
-- Name: pauses_of(text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pauses_of(of_kind text, of_tenant text, at timestamp with time zone) RETURNS SETOF rota.pauses
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".active_pauses(at) AS p
    WHERE p.scope = 'all' OR p.scope = 'kind' AND p.name = of_kind OR p.scope = 'tenant' AND p.name = of_tenant
$$;


--
-- Name: pauses_of_job(text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pauses_of_job(of_kind text, of_tenant text, of_queue text, at timestamp with time zone) RETURNS SETOF rota.pauses
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".pauses_of(of_kind, of_tenant, at)
    UNION ALL
    SELECT * FROM "rota".active_pauses(at) AS p
    WHERE p.scope = 'queue' AND coalesce(
        p.name = of_queue, p.name IN (SELECT d.queue FROM "rota".default_queues() AS d WHERE d.kind = of_kind))
$$;


--
-- Name: pausing_job(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pausing_job(tenant_from uuid) RETURNS uuid
    LANGUAGE plpgsql STABLE STRICT
    AS $$
BEGIN
    RETURN (SELECT tenant_from FROM "rota".pauses AS p WHERE tenant_from = ANY (p.job_ids) LIMIT 1);
END
$$;


--
-- Name: pausing_jobs(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.pausing_jobs() RETURNS uuid[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN ARRAY(SELECT unnest(p.job_ids) FROM "rota".pauses AS p WHERE p.until IS NULL);
END
$$;


--
-- Name: peek_step(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.peek_step(of_job uuid, of_name text, OUT type text, OUT state text) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    SELECT s.type, s.state INTO type, state FROM "rota".peek_step(of_job, of_name, NULL) AS s;
END
$$;


--
-- Name: peek_step(uuid, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.peek_step(of_job uuid, of_name text, clock timestamp with time zone, OUT type text, OUT state text) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    is_read    boolean := false;
    is_overdue boolean;
BEGIN
    IF "rota".is_serializable() THEN
        BEGIN
            INSERT INTO "rota".steps AS s (job_id, name, type, state) VALUES (of_job, of_name, '', '')
            ON CONFLICT (job_id, name) DO UPDATE SET tries = s.tries
            RETURNING nullif(s.type, ''), nullif(s.state, ''), s.due_at < clock AND NOT s.abandoned
            INTO type, state, is_overdue;
            RAISE EXCEPTION 'undo';
        EXCEPTION
            WHEN raise_exception THEN is_read := true;
            WHEN serialization_failure THEN NULL;
        END;
    END IF;
    IF NOT is_read THEN
        SELECT s.type, s.state, s.due_at < clock AND NOT s.abandoned INTO type, state, is_overdue
        FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    END IF;
    IF type = 'wait' AND state = 'waiting' AND is_overdue THEN
        state := 'timed_out';
    END IF;
END
$$;


--
-- Name: priority_levels(text, bigint, integer[], integer, integer, boolean, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.priority_levels(of_kind text, lowest bigint, cursors integer[], first integer, last integer, by_tenant boolean DEFAULT false, of_tenant text DEFAULT NULL::text) RETURNS TABLE(priority integer, mark integer)
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".due_priorities(of_kind, lowest, 'infinity', cursors, first, last, by_tenant, of_tenant)
$$;


--
-- Name: program_for(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.program_for(feature text) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$ SELECT 0 $$;


--
-- Name: put_back_paused(text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.put_back_paused(of_pause text, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    most CONSTANT integer := 2000;
    in_force boolean := EXISTS (SELECT FROM "rota".active_pauses(at) AS p WHERE p.scope || ':' || p.name = of_pause);
    seen     bigint;
    handled  bigint;
    kinds    text[];
BEGIN
    WITH first AS MATERIALIZED (
        SELECT a.ctid, a.job_id FROM "rota".paused_jobs AS a
        WHERE a.pause = of_pause AND (in_force AND (
            SELECT "rota".is_held_by(o, of_pause, at) FROM "rota".open_jobs AS o WHERE o.id = a.job_id)) IS NOT TRUE
        ORDER BY a.urgency, a.due_at, a.job_id LIMIT most
    ), back AS (
        UPDATE "rota".open_jobs AS j SET run_after = j.set_aside_due
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.id = ANY (ARRAY(SELECT first.job_id FROM first)) AND o.set_aside_due IS NOT NULL
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING j.id, j.kind
    ), removed AS (
        DELETE FROM "rota".paused_jobs AS a WHERE a.ctid = ANY (ARRAY(
            SELECT first.ctid FROM first
            WHERE first.job_id IN (SELECT back.id FROM back)
               OR (SELECT o.set_aside_due FROM "rota".open_jobs AS o WHERE o.id = first.job_id) IS NULL))
        RETURNING 1
    )
    SELECT (SELECT count(*) FROM first), (SELECT count(*) FROM removed), ARRAY(SELECT DISTINCT back.kind FROM back)
    INTO seen, handled, kinds;
    IF seen = most OR handled < seen THEN
        INSERT INTO "rota".key_holds (until, type, key)
        VALUES (at + CASE WHEN handled > 0 THEN interval '0 s' ELSE '0.2 s' END, 'pause', of_pause);
    END IF;
    PERFORM "rota".wake(kinds);
END
$$;


--
-- Name: put_schedule(rota.schedules, jsonb, timestamp with time zone, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.put_schedule(given rota.schedules, payload jsonb, at timestamp with time zone, sets_keys boolean) RETURNS rota.schedules
    LANGUAGE sql
    AS $$
    INSERT INTO "rota".schedules AS s
        (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata,
         order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, paused, created_at, timing_set_at, payload_notes)
    VALUES (given.tenant, given.name, given.kind, payload, given.cron, given.tz, given.every_s, given.priority,
            given.max_tries, given.timeout_s, given.queue, given.expires_s, given.metadata, given.order_key,
            given.limit_key, given.key_concurrency, given.key_rate_count, given.key_rate_s,
            coalesce(given.paused, false), at, at, given.payload_notes)
    ON CONFLICT (tenant, name) DO UPDATE
    SET kind = given.kind, payload = EXCLUDED.payload, cron = given.cron, tz = given.tz, every_s = given.every_s,
        priority = given.priority, max_tries = given.max_tries, timeout_s = given.timeout_s, queue = given.queue,
        expires_s = given.expires_s, metadata = given.metadata, paused = coalesce(given.paused, s.paused),
        payload_notes = given.payload_notes, error = NULL, retry_at = NULL,
        (order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) = (
            SELECT (k).order_key, (k).limit_key, (k).key_concurrency, (k).key_rate_count, (k).key_rate_s
            FROM (SELECT CASE WHEN sets_keys THEN given ELSE s END) AS keys(k)),
        (timing_set_at, due_at, replaced_timings) = (
            SELECT CASE WHEN same AND NOT s.paused THEN s.timing_set_at ELSE at END,
                   CASE WHEN same OR s.due_at BETWEEN '0002-01-01 00:00+00' AND at THEN s.due_at END,
                   CASE WHEN s.due_at IS NOT NULL THEN '[]' WHEN same THEN s.replaced_timings
                        ELSE (s.replaced_timings - (-50)) || jsonb_build_object(
                            'cron', s.cron, 'tz', s.tz, 'every_s', s.every_s, 'since', s.timing_set_at, 'until', at) END
            FROM (SELECT (s.cron, s.tz, s.every_s) IS NOT DISTINCT FROM (given.cron, given.tz, given.every_s))
                 AS timing(same))
    RETURNING s
$$;


--
-- Name: put_signal(uuid, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.put_signal(of_job uuid, of_name text, value text, notes text, clock timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
    suspended bigint;
BEGIN
    INSERT INTO "rota".steps AS s (job_id, name, type, state, result, result_notes, ended_at)
    VALUES (of_job, of_name, 'wait', 'done', value, notes, clock)
    ON CONFLICT (job_id, name) DO UPDATE
    SET state = 'done', result = excluded.result, result_notes = excluded.result_notes, ended_at = excluded.ended_at
    WHERE s.type = 'wait' AND s.state = 'waiting'
    RETURNING s.suspended_epoch INTO suspended;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM "rota".wake_recipient(of_job, suspended, clock);
    RETURN true;
END
$$;


--
-- Name: queue_heads(text, integer, jsonb, timestamp with time zone, text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.queue_heads(of_kind text, of_priority integer, turns jsonb, clock timestamp with time zone, queues text[], guests text[]) RETURNS TABLE(turn integer, run_after timestamp with time zone)
    LANGUAGE plpgsql STABLE
    SET enable_sort TO 'off'
    AS $$
DECLARE
    most CONSTANT integer := 1;
BEGIN
    RETURN QUERY SELECT job.*
    FROM (SELECT t.number, t.queue, t.is_default AND (of_kind = ANY (guests)) IS NOT TRUE AS is_default,
                 "rota".cursor_time(t.run_after, t.age_s, clock) AS run_after,
                 coalesce(t.job_id, '00000000-0000-0000-0000-000000000000') AS id
          FROM jsonb_to_recordset(turns)
              AS t(number integer, queue text, is_default boolean, run_after timestamptz, job_id uuid, age_s float8)
          OFFSET 0) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM (
            SELECT t.number, o.run_after FROM "rota".open_jobs AS o
            WHERE t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id) AND o.run_after <= clock
              AND coalesce(o.queue, t.queue) = t.queue AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
            ORDER BY o.run_after, o.id LIMIT most OFFSET 0) AS of_default_queue
        UNION ALL
        SELECT * FROM (
            SELECT t.number, o.run_after FROM "rota".open_jobs AS o
            WHERE NOT t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.queue IS NOT NULL AND o.queue COLLATE "C" = t.queue AND o.kind || '' = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id)
              AND o.run_after <= (SELECT last.run_after FROM "rota".open_jobs AS last
                                  WHERE last.state = 'queued' AND last.queue IS NOT NULL AND last.kind = of_kind
                                    AND last.queue COLLATE "C" = t.queue AND last.run_after <= clock
                                  ORDER BY last.run_after DESC LIMIT 1)
              AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(clock))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, clock, queues::text[], guests::text[], (SELECT "rota".paused_queues(clock)))
            ORDER BY o.run_after, o.id LIMIT most OFFSET 0) AS of_named_queue
    ) AS job;
END
$$;


--
-- Name: queued_groups(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.queued_groups(at timestamp with time zone) RETURNS TABLE(tenant text, kind text, queue text, for_worker boolean, jobs bigint, due bigint, oldest_due_at timestamp with time zone, retrying bigint, suspended bigint, keyed bigint, oldest_keyed_at timestamp with time zone)
    LANGUAGE sql STABLE
    AS $$
    SELECT o.tenant, o.kind, o.queue, o.place = 'worker', count(*),
           count(*) FILTER (WHERE coalesce(o.set_aside_due, o.run_after) <= at),
           min(coalesce(o.set_aside_due, o.run_after)) FILTER (WHERE coalesce(o.set_aside_due, o.run_after) <= at),
           count(*) FILTER (WHERE "rota".substate(o, at) = 'retrying'),
           count(*) FILTER (WHERE "rota".substate(o, at) = 'suspended' AND o.set_aside_due IS NULL
                              AND (o.key_stage <> 'admitted') IS NOT TRUE),
           count(*) FILTER (WHERE o.key_stage <> 'admitted'), min(o.parked_at) FILTER (WHERE o.key_stage <> 'admitted')
    FROM "rota".open_jobs AS o
    WHERE o.state = 'queued'
    GROUP BY 1, 2, 3, 4
$$;


--
-- Name: queued_priorities(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.queued_priorities(of_kind text) RETURNS SETOF integer
    LANGUAGE sql STABLE
    AS $$
    SELECT level.priority FROM "rota".due_priorities(of_kind, -2147483648, 'infinity', NULL, NULL, NULL) AS level
$$;


--
-- Name: refill(text[], text[], text[], integer[], double precision[], integer[], boolean[], text[], integer[], integer[], integer, text, bigint, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.refill(queues text[], guests text[], kinds text[], groups integer[], leases_s double precision[], kind_tries integer[], once boolean[], requested text[], most integer[], lowest integer[], places integer, holder text, number bigint, arrived integer) RETURNS SETOF rota.open_jobs
    LANGUAGE plpgsql
    AS $$
DECLARE
    ids uuid[];
BEGIN
    IF requested && guests THEN
        -- The single scan of the next branch would read the backlog of other queues.
        ids := ARRAY(SELECT id FROM (
            SELECT job.id, sum(job.bytes) OVER (ROWS UNBOUNDED PRECEDING) - job.bytes < 33554432 AS fits FROM (
                SELECT job.*
                FROM unnest(requested, "rota".served_spans(requested::text[], queues::text[], guests::text[], "rota".paused_queues(now()), now()), most, lowest)
                    AS k(kind, span, free, lowest_priority)
                CROSS JOIN LATERAL (
                    SELECT due.* FROM "rota".due_priorities(k.kind, greatest(k.lowest_priority, arrived), upper(k.span), NULL::integer[],
                             (NULL::jsonb -> 0)::integer, (NULL::jsonb -> 1)::integer) AS level
                    CROSS JOIN LATERAL (
                        SELECT o.id, pg_column_size(CASE WHEN pg_column_compression(o.payload) IS NULL THEN o.payload ELSE o.payload #> '{}' END) AS bytes FROM "rota".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.priority = level.priority
    AND o.run_after <= upper(k.span)
    AND (o.run_after, o.id) > (
        greatest(lower(k.span) - interval '1 microsecond', CASE WHEN level.mark IS NOT NULL THEN "rota".cursor_time(
            (NULL::timestamptz[])[level.mark], (NULL::double precision[])[level.mark], now()) END),
        coalesce((NULL::uuid[])[level.mark], '00000000-0000-0000-0000-000000000000')) AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(now()))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, now(), queues::text[], guests::text[], (SELECT "rota".paused_queues(now())))
                        ORDER BY o.run_after, o.id LIMIT k.free
                        FOR UPDATE SKIP LOCKED
                    ) AS due LIMIT k.free
                ) AS job WHERE k.span IS NOT NULL LIMIT places
            ) AS job) AS job WHERE fits);
    ELSIF requested <> '{}' THEN
        ids := ARRAY(SELECT id FROM (
            SELECT job.id, sum(job.bytes) OVER (ROWS UNBOUNDED PRECEDING) - job.bytes < 33554432 AS fits FROM (
                SELECT job.* FROM generate_subscripts(requested, 1) AS n CROSS JOIN LATERAL (
                    SELECT o.id, pg_column_size(CASE WHEN pg_column_compression(o.payload) IS NULL THEN o.payload ELSE o.payload #> '{}' END) AS bytes FROM "rota".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = requested[n] AND o.run_after <= now()
                      AND o.priority >= greatest(lowest[n], arrived) AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(now()))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, now(), queues::text[], guests::text[], (SELECT "rota".paused_queues(now())))
                    ORDER BY o.priority DESC, o.run_after, o.id LIMIT most[n]
                    FOR UPDATE SKIP LOCKED
                ) AS job LIMIT places
            ) AS job) AS job WHERE fits);
    ELSE
        ids := ARRAY(SELECT id FROM (
            WITH RECURSIVE level(priority, steps) AS (
                SELECT 2147483648, 0
                UNION ALL
                SELECT (SELECT max((SELECT o.priority FROM "rota".open_jobs AS o
                                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.queue IS NOT NULL AND o.queue COLLATE "C" = name AND o.priority < level.priority
                                      AND o.run_after <= CASE WHEN level.steps < 8 THEN 'infinity'
         WHEN level.steps < (SELECT pg_relation_size(format('%I.open_jobs_queue_next', 'rota')) / (4 * 8192)) THEN 'infinity'
         ELSE now() END
                                    ORDER BY 1 DESC LIMIT 1))
                        FROM unnest(queues) AS name),
                       level.steps + 1
                FROM level WHERE level.priority IS NOT NULL
            )
            SELECT job.id, sum(job.bytes) OVER (ROWS UNBOUNDED PRECEDING) - job.bytes < 33554432 AS fits FROM (
                SELECT job.* FROM (SELECT priority, unnest(queues) AS name FROM level WHERE priority < 2147483648) AS q
                CROSS JOIN LATERAL (
                    SELECT o.id, pg_column_size(CASE WHEN pg_column_compression(o.payload) IS NULL THEN o.payload ELSE o.payload #> '{}' END) AS bytes FROM "rota".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.queue IS NOT NULL AND o.queue COLLATE "C" = q.name AND o.priority = q.priority AND o.run_after <= now()
                      AND array_position(kinds, o.kind) IS NOT NULL AND (o.tenant IS NULL OR o.tenant <> ALL ((SELECT "rota".paused_tenants(now()))::text[])
     OR "rota".passes_pause(o.id, o.tenant_from, (SELECT "rota".pausing_jobs())))
    AND "rota".may_claim(o, now(), NULL::text[], NULL::text[], (SELECT "rota".paused_queues(now())))
                    ORDER BY o.run_after, o.id LIMIT places
                    FOR UPDATE SKIP LOCKED
                ) AS job LIMIT places
            ) AS job) AS job WHERE fits);
    END IF;
    IF ids <> '{}' AND set_config('rota.program', '0080', true) IS NOT NULL THEN
        RETURN QUERY
        UPDATE "rota".open_jobs AS j
        SET state = 'leased', leased_by = holder, lease_epoch = j.lease_epoch + 1, started_at = now(),
    lease_until = now() + make_interval(secs => leases_s[(width_bucket(array_position(kinds, j.kind), groups))]), heartbeat_at = now(), counted = false,
            (once_epoch, start_claim, tries, max_tries) = (
                SELECT CASE WHEN starts THEN j.lease_epoch + 1 ELSE j.once_epoch END, CASE WHEN starts THEN number END,
                       CASE WHEN starts THEN 1 + coalesce(j.redeliveries, 0) ELSE j.tries + 1 END,
                       CASE WHEN starts THEN 1 + coalesce(j.redeliveries, 0) ELSE coalesce(j.max_tries, kind_tries[(width_bucket(array_position(kinds, j.kind), groups))]) END
                FROM (SELECT once[(width_bucket(array_position(kinds, j.kind), groups))] AND requested = '{}' AND j.crashes IS NULL AND j.once_epoch IS NULL
                      OFFSET 0) AS job(starts))
        WHERE j.id = ANY (ids)
        RETURNING j.*;
    END IF;
END
$$;


--
-- Name: refuse_job(bigint, text, jsonb, text, text, timestamp with time zone, double precision, integer, text, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.refuse_job(number bigint, kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamp with time zone, delay_s double precision, max_tries integer, place text, dedupe_window_s double precision) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format('rota: job %s of this enqueue %s',
        number, CASE
            WHEN kind IS NULL OR length(kind) NOT BETWEEN 1 AND 200
                THEN 'has no usable kind: give a name of 1 to 200 characters'
            WHEN payload IS NULL
                THEN 'has no payload: give JSON, such as ''{}'''
            WHEN pg_column_size(payload) > 33554432 OR octet_length(payload::text) > 33554432
                THEN 'has a payload over 32 MiB: store the bytes elsewhere and enqueue their address'
            WHEN max_tries NOT BETWEEN 1 AND 1000
                THEN 'has a max_tries outside 1 to 1000'
            WHEN place NOT IN ('worker', 'CloudPool', 'OrgRunner')
                THEN 'has an unknown place: give worker, CloudPool or OrgRunner'
            WHEN run_after < '0001-01-01 00:00+00' OR run_after >= '10000-01-01 00:00+00'
                THEN 'has a run_after outside the years 1 to 9999'
            WHEN delay_s NOT BETWEEN 0 AND 3155760000
                THEN 'has a delay_s outside 0 to 3155760000 (a hundred years)'
            WHEN dedupe_scope NOT IN ('open', 'queued', 'forever', 'throttle', 'replace', 'merge', 'debounce')
                THEN 'has an unknown dedupe_scope: give open, queued, forever, throttle, replace, merge or debounce'
            WHEN dedupe_key IS NULL OR dedupe_scope IS NULL OR length(dedupe_key) NOT BETWEEN 1 AND 500
                THEN 'needs a dedupe_key of 1 to 500 characters together with a dedupe_scope'
            WHEN dedupe_window_s IS NULL
                THEN 'needs a dedupe_window_s: throttle adds at most one job in so many seconds'
            WHEN dedupe_scope NOT IN ('throttle', 'debounce')
                THEN 'has a dedupe_window_s, which only throttle and debounce know'
            ELSE 'has a dedupe_window_s outside 0 to 3155760000 (a hundred years)'
        END);
END
$$;


--
-- Name: reopen_join(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.reopen_join(of_job uuid, of_name text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE "rota".steps AS s SET state = 'waiting', ended_at = NULL, due_at = NULL
    WHERE s.job_id = of_job AND s.name = of_name;
    WITH outdated AS (
        DELETE FROM "rota".dependencies AS d WHERE d.job_id = of_job AND d.step = of_name AND d.final
        RETURNING d.*
    )
    INSERT INTO "rota".dependencies (job_id, awaited_id, position, type, step, kind, state, error, other_tenant)
    SELECT job_id, awaited_id, position, type, step, kind, state, error, other_tenant FROM outdated;
END
$$;


--
-- Name: reopen_last_joins(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.reopen_last_joins(of_job uuid) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM "rota".reopen_join(of_job, s.name) FROM "rota".steps AS s
    WHERE s.job_id = of_job AND s.state = 'done'
      AND s.name = ANY (ARRAY(SELECT d.step FROM "rota".dependencies AS d WHERE d.job_id = of_job AND d.final))
      AND NOT EXISTS (SELECT FROM "rota".steps AS later
                      WHERE later.job_id = of_job AND later.number > s.number AND later.started_at >= s.ended_at);
END
$$;


--
-- Name: repeat_steps(uuid, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.repeat_steps(of_job uuid, from_number integer) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    finished text[] := ARRAY(
        SELECT s.epoch || ':' || s.name FROM "rota".steps AS s
        WHERE s.job_id = of_job AND s.number >= from_number AND s.type = 'step' AND s.state = 'done');
BEGIN
    UPDATE "rota".steps AS s SET turn = NULL
    WHERE s.job_id = of_job AND s.number >= from_number AND s.message_number IS NOT NULL;
    PERFORM "rota".clear_steps(of_job, from_number);
    UPDATE "rota".step_generations AS g SET repeated = g.repeated || finished
    WHERE g.job_id = of_job AND cardinality(finished) > 0;
END
$$;


--
-- Name: role_capacities; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.role_capacities (
    roles text[] NOT NULL,
    kinds jsonb NOT NULL,
    concurrency integer NOT NULL,
    concurrency_kinds text[] NOT NULL,
    cpus integer NOT NULL,
    cpu_kinds text[] NOT NULL
);


--
-- Name: reported_capacity(text, jsonb, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.reported_capacity(role text, kinds jsonb, facts jsonb) RETURNS rota.role_capacities
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT "rota".role_names(role), kinds,
           coalesce((facts ->> 'concurrency')::integer, 0),
           ARRAY(SELECT kind FROM jsonb_object_keys(kinds) AS kind WHERE facts -> 'concurrency_kinds' ? kind),
           coalesce((facts ->> 'cpus')::integer, 0),
           ARRAY(SELECT kind FROM jsonb_object_keys(kinds) AS kind WHERE facts -> 'cpu_kinds' ? kind)
$$;


--
-- Name: reserve_numbers(uuid, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.reserve_numbers(of_job uuid, wanted bigint, OUT last bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".mailboxes AS b VALUES (of_job, wanted)
    ON CONFLICT (job_id) DO UPDATE SET last_number = b.last_number + wanted
    RETURNING b.last_number - wanted INTO last;
END
$$;


--
-- Name: retries_a_step(uuid, jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.retries_a_step(of_job uuid, names jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    of_name text;
BEGIN
    FOR of_name IN SELECT jsonb_array_elements_text(names) LOOP
        IF (SELECT s.type = 'step' FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name) THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END
$$;


--
-- Name: return_message(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.return_message() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '500ms'
    AS $$
BEGIN
    UPDATE "rota".mailboxes AS b SET last_number = b.last_number
    WHERE b.job_id = OLD.job_id AND EXISTS (SELECT FROM "rota".jobs AS j WHERE j.id = OLD.job_id);
    IF FOUND THEN
        INSERT INTO "rota".messages (job_id, number, sent_at, name, value, notes)
        VALUES (OLD.job_id, OLD.message_number, OLD.ended_at, OLD.topic, OLD.result, OLD.result_notes)
        ON CONFLICT (job_id, number) DO UPDATE SET value = excluded.value, notes = excluded.notes;
        UPDATE "rota".steps AS s SET state = 'waiting', result = NULL, ended_at = NULL, message_number = NULL
        WHERE s.job_id = OLD.job_id AND s.name = OLD.name;
        -- The job is running or due, so it needs no wake-up.
        PERFORM "rota".wake_receives(OLD.job_id, ARRAY[OLD.topic], greatest(OLD.started_at, OLD.ended_at));
    END IF;
    RETURN NULL;
END
$$;


--
-- Name: review_paused_jobs(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.review_paused_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    of_pause text;
BEGIN
    IF TG_TABLE_NAME = 'key_holds' THEN
        PERFORM "rota".put_back_paused(OLD.key, greatest(OLD.until, now()));
        RETURN NULL;
    END IF;
    of_pause := TG_ARGV[0] || ':' || OLD.name;
    -- A stricter isolation level may hide jobs that were just set aside.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        INSERT INTO "rota".key_holds (until, type, key) VALUES (now(), 'pause', of_pause);
    ELSIF NOT EXISTS (SELECT FROM "rota".paused_jobs AS a WHERE a.pause = of_pause) THEN
        RETURN NULL;
    ELSIF TG_OP = 'DELETE' OR NEW.until IS NULL AND to_jsonb(NEW) ->> 'job_ids' IS NOT NULL THEN
        PERFORM "rota".put_back_paused(of_pause, now());
    END IF;
    -- The hold of the previous end is disarmed, because deleting it would fire this trigger.
    UPDATE "rota".key_holds AS h SET reason = 'replaced' WHERE h.ctid = ANY (ARRAY(
        SELECT d.ctid FROM "rota".key_holds AS d WHERE d.key = of_pause AND d.type = 'pause' AND d.reason = 'ends'
        FOR UPDATE SKIP LOCKED));
    INSERT INTO "rota".key_holds (until, type, key, reason)
    SELECT greatest(NEW.until, now()), 'pause', of_pause, 'ends' WHERE isfinite(NEW.until);
    RETURN NULL;
END
$$;


--
-- Name: role_names(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.role_names(role text) RETURNS text[]
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN bool_and(name <> 'all') THEN array_agg(DISTINCT name COLLATE "C" ORDER BY name COLLATE "C")
                ELSE '{all}' END
    FROM regexp_split_to_table(btrim(role), '\s*,\s*') AS name
$$;


--
-- Name: roles_changed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.roles_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'on'
    AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM "rota".queue_pauses) THEN
        RETURN NULL;
    END IF;
    DELETE FROM "rota".queue_pauses AS q WHERE q.name = NEW.kind AND q.guessed;
    INSERT INTO "rota".key_holds (until, type, key)
    SELECT now(), hold.type, hold.key
    FROM "rota".queue_pauses AS q CROSS JOIN LATERAL (VALUES ('limit', NULL), ('pause', 'queue:' || q.name)) AS hold(type, key)
    WHERE q.name = ANY (NEW.roles) <> (q.name = ANY (coalesce(OLD.roles, '{}')))
      AND (hold.type = 'limit' OR q.name <> ALL (NEW.roles));
    RETURN NULL;
END
$$;


--
-- Name: roll_up(integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.roll_up(rows_max integer DEFAULT 200000) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    watermark  regclass := '"rota".rollup_watermark';
    now_s  bigint := floor(date_part('epoch', clock_timestamp()));
    r      "rota".rollup;
    upto   timestamptz;
    more   boolean;
BEGIN
    -- A stricter isolation level would hide what the writers that it waits for have committed.
    IF current_setting('transaction_isolation') <> 'read committed' OR (rows_max > 0) IS NOT TRUE
       OR NOT pg_try_advisory_xact_lock('pg_class'::regclass::oid::integer, watermark::oid::integer) THEN
        RETURN false;
    END IF;
    -- TRUNCATE locks the two tables in this order.
    LOCK TABLE "rota".ended_jobs IN ACCESS SHARE MODE;
    -- After the clock was set far back, every completion would be behind the watermark.
    DELETE FROM "rota".rollup WHERE goal > to_timestamp(now_s + 3600);
    SELECT * FROM "rota".rollup WHERE only_row FOR UPDATE INTO r;
    IF NOT FOUND THEN
        INSERT INTO "rota".rollup DEFAULT VALUES RETURNING * INTO r;
        DELETE FROM "rota".ended_counts;
        DELETE FROM "rota".ended_series;
    END IF;

    IF r.counted_before >= r.goal THEN
        -- A second in the past, so that completions in flight seldom meet it.
        r.goal := greatest(r.goal, to_timestamp(now_s - 1));
        PERFORM setval(watermark, date_part('epoch', r.goal)::bigint);
        r.writers := "rota".ended_jobs_writers();
    END IF;
    -- A job behind the watermark that these transactions add has no row in ended_changes, so they must end first. Most
    -- take milliseconds. For a longer one the rollup stays where it is, and a later call looks again.
    FOR attempt IN 1 .. 10 LOOP
        EXIT WHEN r.writers = '{}';
        PERFORM pg_sleep(0.005);
        r.writers := ARRAY(SELECT w FROM unnest("rota".ended_jobs_writers()) AS w
                           WHERE w = ANY (r.writers) OR w = 'prepared');
    END LOOP;

    upto := CASE WHEN r.writers <> '{}' THEN r.counted_before ELSE coalesce((
        SELECT e.finished_at FROM "rota".ended_jobs AS e
        WHERE e.finished_at > r.counted_before AND e.finished_at < r.goal
        ORDER BY e.finished_at OFFSET rows_max LIMIT 1), r.goal) END;
    IF "rota".add_to_rollup(r.counted_before, upto, rows_max) THEN
        r.counted_before := upto;
        more := r.writers = '{}' AND upto < r.goal;
    ELSE
        more := true;
    END IF;
    UPDATE "rota".rollup
    SET counted_before = r.counted_before, goal = r.goal, writers = r.writers,
        rolled_at = CASE WHEN more THEN '-infinity' ELSE clock_timestamp() END
    WHERE only_row;
    more := "rota".measure_id_skew(rows_max) OR more;
    -- Updating a row of error_counts costs about ten times as much as counting a job.
    RETURN "rota".total_errors(rows_max / 10 + 1) OR more;
END
$$;


--
-- Name: round_ended(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.round_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM "rota".drop_served_enqueues(NEW.job_id);
    RETURN NULL;
END
$$;


--
-- Name: runs_after(uuid, uuid[], text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.runs_after(of_job uuid, after uuid[], if_failed text) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM (SELECT unnest(after)
                     EXCEPT
                     SELECT d.awaited_id FROM "rota".dependencies AS d
                     WHERE d.job_id = of_job AND d.step = '' AND d.cancels = (if_failed IS DISTINCT FROM 'run')) AS other(id)
        WHERE (SELECT e.state = 'done' OR if_failed = 'run' FROM "rota".ended_jobs AS e WHERE e.id = other.id) IS NOT TRUE);
END
$$;


--
-- Name: save_key_cursors(text[], text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.save_key_cursors(order_keys text[], limit_keys text[], clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    any_job "rota".admission;
BEGIN
    any_job.paused := '{}';
    INSERT INTO "rota".key_holds (until, type, key, reason, job_id, priority, due_at, admitted, open_xacts, next_xact,
                                server_start)
    SELECT clock + interval '5 minutes', 'cursor', k.key, k.type, coalesce(k.id, 'ffffffff-ffff-ffff-ffff-ffffffffffff'),
           k.priority, k.due_at, k.admitted, ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())) || pg_current_xact_id(),
           pg_snapshot_xmax(pg_current_snapshot()), pg_postmaster_start_time()
    FROM (SELECT k.key, 'limit' AS type, first.id, coalesce(first.priority, -2147483648) AS priority,
                 coalesce(first.parked_at, 'infinity') AS due_at,
                 ARRAY(SELECT job.id FROM "rota".admitted_jobs(k.key, k.c) AS job) AS admitted
          FROM (SELECT key, "rota".limit_floor(key, clock) AS c FROM unnest(limit_keys) AS key GROUP BY key) AS k
          LEFT JOIN "rota".parked_jobs(k.key, k.c, any_job, 1) AS first ON true
          UNION ALL
          SELECT k.key, 'order', (SELECT min(job.id::text COLLATE "C")::uuid FROM "rota".first_in_order(k.key, k.floor) AS job),
                 NULL, NULL, NULL
          FROM (SELECT key, "rota".order_floor(key, clock) AS floor FROM unnest(order_keys) AS key GROUP BY key) AS k) AS k;
END
$$;


--
-- Name: schedule_key(rota.schedules); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.schedule_key(s rota.schedules) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT ('schedule:' || length(s.tenant)::text || ':' || s.tenant || ':' || s.name) COLLATE "default"
$$;


--
-- Name: schedule_resumed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.schedule_resumed() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    NEW.timing_set_at := coalesce(nullif(NEW.timing_set_at, OLD.timing_set_at), statement_timestamp());
    NEW.due_at := CASE WHEN NEW.due_at > NEW.timing_set_at THEN NEW.due_at END;
    NEW.replaced_timings := '[]';
    RETURN NEW;
END
$$;


--
-- Name: send(uuid, text, jsonb, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.send(job_id uuid, name text, value jsonb, key text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".pending_messages (job_id, name, key, value, at)
    VALUES (job_id, name, key, coalesce(value::text, 'null'), at);
    RETURN FOUND;
END
$$;


--
-- Name: served_spans(text[], text[], text[], text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.served_spans(kinds text[], queues text[], guests text[], paused text[], due_by timestamp with time zone) RETURNS tstzrange[]
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    whole tstzrange := tstzrange('-infinity', due_by, '[]');
BEGIN
    IF paused = '{}' AND (kinds && guests) IS NOT TRUE THEN
        RETURN array_fill(whole, ARRAY[cardinality(kinds)]);
    END IF;
    RETURN ARRAY(
        SELECT CASE
            -- The subquery is hashed, which `<> ALL (guests)` is not.
            WHEN k.kind NOT IN (SELECT unnest(guests)) AND NOT "rota".in_paused_queue(k.kind, NULL, paused) THEN whole
            -- The range of a worker with many queues would take two probes for each.
            WHEN queues IS NULL OR cardinality(queues) > 16 THEN (
                SELECT whole FROM "rota".named_queues(k.kind) AS q
                WHERE q.run_after <= due_by AND q.queue <> ALL (paused) AND (q.queue = ANY (queues)) IS NOT FALSE LIMIT 1)
            -- Most kinds have no such job, which one probe shows however many queues the worker has.
            WHEN (SELECT true FROM "rota".open_jobs AS o
                  WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = k.kind
                    AND o.queue COLLATE "C" >= (SELECT min(name COLLATE "C") FROM unnest(queues) AS name)
                    AND o.queue COLLATE "C" <= (SELECT max(name COLLATE "C") FROM unnest(queues) AS name)
                  ORDER BY o.queue COLLATE "C" DESC, o.run_after DESC LIMIT 1) THEN (
                -- On older PostgreSQL versions, a sorted scan with `= ANY (queues)` would read the jobs of all queues.
                SELECT tstzrange(min(oldest.run_after), max(newest.run_after), '[]')
                FROM unnest(queues) AS name CROSS JOIN LATERAL (
                    SELECT o.run_after FROM "rota".open_jobs AS o
                    WHERE o.state = 'queued' AND o.kind = k.kind AND o.queue COLLATE "C" = name AND o.run_after <= due_by
                    ORDER BY o.run_after LIMIT 1
                ) AS oldest CROSS JOIN LATERAL (
                    SELECT o.run_after FROM "rota".open_jobs AS o
                    WHERE o.state = 'queued' AND o.kind = k.kind AND o.queue COLLATE "C" = name
                      AND o.run_after BETWEEN oldest.run_after AND due_by
                    ORDER BY o.run_after DESC LIMIT 1
                ) AS newest
                WHERE name <> ALL (paused) HAVING count(*) > 0) END
        FROM unnest(kinds) WITH ORDINALITY AS k(kind, number) ORDER BY k.number);
END
$$;


--
-- Name: set_aside_job_moved(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.set_aside_job_moved() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF (NEW.run_after, NEW.queue, NEW.tenant) IS DISTINCT FROM (OLD.run_after, OLD.queue, OLD.tenant) THEN
        NEW.run_after := coalesce(nullif(NEW.run_after, OLD.run_after), OLD.set_aside_due);
        NEW.set_aside_due := NULL;
    END IF;
    RETURN NEW;
END
$$;


--
-- Name: set_aside_paused(text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.set_aside_paused(kinds text[]) RETURNS integer
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    most CONSTANT integer := 2000;
    tenants text[] := "rota".paused_tenants(now());
    queues  text[] := "rota".paused_queues(now());
    pausers uuid[] := "rota".pausing_jobs();
    of_kind text;
    held    record;
    ends_at timestamptz;
    added   integer;
    total   integer := 0;
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('rota' || ' set aside paused', 0)) THEN
        RETURN 0;
    END IF;
    FOREACH of_kind IN ARRAY kinds LOOP
        -- Claims skip a kind that is paused as a whole, and one whose role is paused unless it also runs in other queues.
        CONTINUE WHEN EXISTS (SELECT FROM "rota".pauses_of(of_kind, NULL, now()))
            OR "rota".in_paused_queue(of_kind, NULL, queues)
               AND NOT "rota".names_unpaused_queue(of_kind, 'infinity', now())
               AND NOT EXISTS (
                   SELECT FROM unnest('{true,false}'::boolean[]) AS t(absent) CROSS JOIN LATERAL (
                       SELECT e.queue FROM "rota".ended_jobs AS e
                       WHERE e.kind COLLATE "C" = ANY (ARRAY[of_kind]) AND e.state COLLATE "C" = 'done'
                         AND (e.tenant IS NULL) = t.absent
                       ORDER BY e.kind COLLATE "C" DESC, e.id DESC LIMIT 1
                   ) AS last WHERE last.queue <> ALL (queues));
        FOR held IN
            SELECT head.pause, array_agg(head.id) AS ids, sum(count(*)) OVER () AS in_kind
            FROM (SELECT due.* FROM "rota".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
                      SELECT o.id, CASE
                          -- The admission parks these jobs.
                          WHEN o.limit_key IS NOT NULL OR o.order_key IS NOT NULL AND o.key_stage IS NULL THEN NULL
                          WHEN o.tenant = ANY (tenants) AND NOT "rota".passes_pause(o.id, o.tenant_from, pausers)
                          THEN 'tenant:' || o.tenant
                          WHEN "rota".in_paused_queue(o.kind, o.queue, queues) THEN 'queue:' || coalesce(o.queue, (
                              SELECT min(d.queue) FROM "rota".default_queues() AS d
                              WHERE d.kind = of_kind AND d.queue = ANY (queues))) END COLLATE "C" AS pause
                      FROM "rota".open_jobs AS o
                      WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                        AND o.run_after <= now()
                      ORDER BY o.run_after, o.id LIMIT most
                  ) AS due LIMIT most) AS head
            WHERE head.pause IS NOT NULL GROUP BY head.pause
        LOOP
            CONTINUE WHEN held.in_kind < 500
                      AND NOT EXISTS (SELECT FROM "rota".paused_jobs AS a WHERE a.pause = held.pause);
            -- A resume waits for this lock, and so finds these jobs.
            IF held.pause LIKE 'tenant:%' THEN
                SELECT p.until INTO ends_at FROM "rota".pauses AS p
                WHERE p.scope = 'tenant' AND p.name = substr(held.pause, 8) COLLATE "default"
                  AND (p.job_ids IS NULL OR p.until IS NOT NULL OR p.job_ids <@ pausers)
                FOR SHARE SKIP LOCKED;
            ELSE
                SELECT p.until INTO ends_at FROM "rota".queue_pauses AS p
                WHERE p.name = substr(held.pause, 7) COLLATE "default" FOR SHARE SKIP LOCKED;
            END IF;
            CONTINUE WHEN NOT FOUND OR ends_at < now() + interval '1 minute';
            WITH aside AS (
                UPDATE "rota".open_jobs AS j SET set_aside_due = j.run_after, run_after = '9999-01-01 00:00+00'
                WHERE j.id = ANY (ARRAY(
                    SELECT o.id FROM "rota".open_jobs AS o
                    WHERE o.id = ANY (held.ids) AND o.state || '' = 'queued' AND o.run_after <= now()
                      AND "rota".is_held_by(o, held.pause, now())
                    FOR NO KEY UPDATE SKIP LOCKED))
                RETURNING j.priority, j.set_aside_due, j.id
            ), noted AS (
                INSERT INTO "rota".paused_jobs SELECT held.pause, -a.priority::bigint, a.set_aside_due, a.id FROM aside AS a
                ON CONFLICT DO NOTHING
            )
            SELECT count(*) INTO added FROM aside;
            total := total + added;
            INSERT INTO "rota".key_holds (until, type, key, reason)
            SELECT ends_at, 'pause', held.pause, 'ends' WHERE isfinite(ends_at) AND NOT EXISTS (
                SELECT FROM "rota".key_holds AS h
                WHERE h.key = held.pause AND h.type = 'pause' AND h.reason = 'ends' AND h.until = ends_at);
        END LOOP;
        EXIT WHEN total > 0;
    END LOOP;
    RETURN total;
END
$$;


--
-- Name: set_conditions(uuid, boolean, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    c       "rota".new_job := jsonb_populate_record(NULL::"rota".new_job, conditions);
    of_kind text;
    lifted  jsonb;
BEGIN
    PERFORM "rota".check_options(c);
    IF created IS NOT TRUE THEN
        lifted := nullif(split_part(split_part(current_setting('rota.lifted_deadlines', true), job_id::text, -1), ';', 1), '')
                  WHERE strpos(current_setting('rota.lifted_deadlines', true), job_id::text) > 0;
        UPDATE "rota".open_jobs AS o SET expires_at = (lifted ->> 0)::timestamptz, expires_s = (lifted ->> 1)::float8
        WHERE o.id = job_id AND lifted IS NOT NULL AND num_nonnulls(o.expires_at, o.expires_s) = 0;
        PERFORM "rota".extend_job(job_id, c, at);
        PERFORM "rota".note_duplicate(o.dedupe_key, 'open', jsonb_set(note, '{options}', conditions || (note -> 'options')))
        FROM "rota".open_jobs AS o CROSS JOIN CAST("rota".noted_duplicate(o.dedupe_key, 'open') AS jsonb) AS note
        WHERE o.id = job_id AND o.dedupe_scope = 'open';
        RETURN;
    END IF;
    UPDATE "rota".open_jobs AS o
    SET tenant_from = coalesce(c.tenant_from, o.tenant_from),
        expires_at = "rota".deadline(c.expires_at, CASE WHEN o.own_run_after IS NULL THEN c.expires_s END, o.run_after, at),
        expires_s = c.expires_s,
        queue = c.queue, order_key = c.order_key, limit_key = c.limit_key, key_concurrency = c.key_concurrency,
        key_rate_count = c.key_rate_count, key_rate_s = c.key_rate_s
    WHERE o.id = job_id
    RETURNING o.kind INTO of_kind;
    IF c.queue IS NOT NULL THEN
        PERFORM "rota".wake_queues(ARRAY[of_kind]);
    END IF;
END
$$;


--
-- Name: set_schedule(text, text, jsonb, text, text, double precision, text, integer, integer, double precision, text, double precision, jsonb, boolean); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.set_schedule(name text, kind text, payload jsonb DEFAULT '{}'::jsonb, cron text DEFAULT NULL::text, tz text DEFAULT NULL::text, every_s double precision DEFAULT NULL::double precision, tenant text DEFAULT NULL::text, priority integer DEFAULT NULL::integer, max_tries integer DEFAULT NULL::integer, timeout_s double precision DEFAULT NULL::double precision, queue text DEFAULT NULL::text, expires_s double precision DEFAULT NULL::double precision, metadata jsonb DEFAULT NULL::jsonb, paused boolean DEFAULT NULL::boolean) RETURNS void
    LANGUAGE plpgsql
    AS $_$
DECLARE
    fault text := CASE
        WHEN name IS NULL OR length(name) NOT BETWEEN 1 AND 200 OR name ~ '^ | $|[\x01-\x1f\x7f]'
            THEN 'has an invalid name: use 1 to 200 characters, without control characters or surrounding spaces'
        WHEN kind IS NULL OR length(kind) NOT BETWEEN 1 AND 200 OR starts_with(kind, 'rota.')
            THEN 'has no usable kind: give a name of 1 to 200 characters that does not begin with rota.'
        WHEN payload IS NULL OR octet_length(payload::text) > 262144 THEN 'needs a payload of at most 256 KiB'
        WHEN (cron IS NULL) = (every_s IS NULL) THEN 'needs exactly one of cron and every_s'
        WHEN every_s NOT BETWEEN 1 AND 315576000 THEN 'has an every_s outside 1 to 315576000 (ten years)'
        WHEN cron IS NULL AND tz IS NOT NULL THEN 'has an interval, which is elapsed time: leave out tz'
        WHEN cron IS NOT NULL AND (length(cron) > 1000 OR NOT "rota".cron_ok(cron))
            THEN format('has the invalid cron line %L: give minute, hour, day, month and weekday', left(cron, 100))
        WHEN tz IS NOT NULL AND "rota".time_zone_ok(tz) IS NOT TRUE
            THEN format('has the unknown time zone %L: use a name from pg_timezone_names', left(tz, 100))
        WHEN length(tenant) > 200 THEN 'has a tenant of more than 200 characters'
        WHEN priority < -2147483647 THEN 'has a priority below -2147483647'
        WHEN max_tries NOT BETWEEN 1 AND 1000 THEN 'has a max_tries outside 1 to 1000'
        WHEN timeout_s NOT BETWEEN 0.001 AND 31536000 THEN 'has a timeout_s outside 0.001 to 31536000 (a year)'
        WHEN queue !~ '^[a-z0-9_.:@/-]{1,100}$' OR queue = 'all'
            THEN 'has an invalid queue: use 1 to 100 lowercase letters, digits and _ - . : @ /, but not all'
        WHEN expires_s NOT BETWEEN 1 AND 315576000 THEN 'has an expires_s outside 1 to 315576000 (ten years)'
        WHEN jsonb_typeof(metadata) <> 'object' OR octet_length(metadata::text) > 7168 OR metadata ? 'schedule'
            THEN 'needs metadata that is an object of at most 7 KiB, without the key schedule'
    END;
BEGIN
    IF fault IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: the schedule %L %s', left(name, 200), fault);
    END IF;
    PERFORM "rota".store_schedule(
        jsonb_populate_record(CAST(NULL AS "rota".schedules), jsonb_build_object(
            'tenant', coalesce(tenant, ''), 'name', name, 'kind', kind, 'cron', cron, 'every_s', every_s,
            'tz', CASE WHEN cron IS NOT NULL THEN coalesce(tz, 'UTC') END, 'priority', coalesce(priority, 0),
            'max_tries', max_tries, 'timeout_s', timeout_s, 'queue', queue, 'expires_s', expires_s,
            'metadata', coalesce(metadata, '{}'), 'paused', paused)),
        payload, statement_timestamp());
END
$_$;


--
-- Name: share_job(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.share_job(job_id uuid, with_tenant text) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    IF (SELECT o.tenant <> with_tenant AND o.tenant_from IS NOT NULL FROM "rota".open_jobs AS o WHERE o.id = job_id) THEN
        UPDATE "rota".open_jobs AS j SET tenant = NULL
        WHERE j.id = (SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = job_id AND o.state || '' = 'queued'
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END
$$;


--
-- Name: shorten_key_window(text, double precision, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.shorten_key_window(of_key text, window_s double precision, clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    shift interval := (SELECT make_interval(secs => min(o.key_rate_s) - window_s)
                       FROM "rota".open_jobs AS o WHERE o.limit_key = of_key);
BEGIN
    -- An admission merges and deletes these rows.
    PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' admission', 0));
    UPDATE "rota".key_holds AS h
    SET until = greatest(least(h.until - shift, clock + make_interval(secs => window_s)), clock)
    WHERE h.key = of_key AND h.type = 'limit' AND h.reason = 'started' AND shift IS NOT NULL
      AND h.until > clock + make_interval(secs => CASE WHEN shift > '0' THEN 0 ELSE window_s END);
END
$$;


--
-- Name: signal(uuid, text, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.signal(job_id uuid, name text, value jsonb DEFAULT 'true'::jsonb, at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".pending_signals VALUES (job_id, name, coalesce(value::text, 'null'), at);
    RETURN FOUND;
END
$$;


--
-- Name: slice_at(timestamp with time zone, double precision); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.slice_at(at timestamp with time zone, window_s double precision) RETURNS timestamp with time zone
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT to_timestamp(floor(extract(epoch FROM at)::double precision * 60 / window_s) * window_s / 60)
$$;


--
-- Name: stalled_labels(text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.stalled_labels(of_kind text, of_queue text, clock timestamp with time zone) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    labels text[] := "rota".job_labels(of_kind, NULL, of_queue);
    kind   record;
BEGIN
    SELECT coalesce(v.fleet_limit, l.fleet) AS fleet, l.tenant, coalesce(v.rate_count, l.rate_count) AS rate_count,
           coalesce(v.rate_s, l.rate_s) AS rate_s
    INTO kind
    -- The 60 seconds are LIVE_S of rota.queue.fleet.servers.
    FROM (SELECT w.limits FROM "rota".servers AS w
          WHERE w.seen_at >= now() - interval '60 seconds' AND NOT w.draining AND (w.kinds ? of_kind AND CASE WHEN of_queue IS NULL THEN (w.facts -> 'guest_kinds' ? of_kind) IS NOT TRUE
                                 ELSE string_to_array(w.role, ', ') && ARRAY[of_queue, 'all'] END)
          LIMIT 1) AS s
    CROSS JOIN jsonb_to_record(coalesce(s.limits -> of_kind, '{}'))
        AS l(fleet integer, tenant integer, rate_count integer, rate_s double precision)
    LEFT JOIN "rota".limit_overrides AS v ON v.kind = of_kind;
    IF NOT FOUND THEN
        RETURN labels[4:4];
    ELSIF num_nonnulls(kind.fleet, kind.tenant, kind.rate_count) = 0 THEN
        RETURN NULL;
    ELSIF kind.rate_count <= (SELECT sum(s.jobs) FROM "rota".starts_in_window(of_kind, kind.rate_s, clock) AS s) THEN
        RETURN labels[1:1];
    END IF;
    RETURN (SELECT CASE WHEN sum(one.jobs) >= kind.fleet THEN labels[1:1]
                        ELSE array_agg(("rota".job_labels(of_kind, one.tenant, of_queue))[5])
                                 FILTER (WHERE one.jobs >= kind.tenant AND one.tenant IS NOT NULL) END
            FROM (SELECT o.tenant, count(*) AS jobs FROM "rota".open_jobs AS o
                  WHERE o.state = 'leased' AND o.counted AND o.kind = of_kind AND (o.lease_until > clock) IS TRUE
                  GROUP BY o.tenant) AS one);
END
$$;


--
-- Name: start_or_cancel_dependents(uuid[], timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.start_or_cancel_dependents(ids uuid[], clock timestamp with time zone, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    held  uuid[];
    kinds text[];
BEGIN
    held := ARRAY(SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = ANY (ids) AND o.own_run_after IS NOT NULL
                  ORDER BY o.id FOR NO KEY UPDATE);
    IF held = '{}' THEN
        RETURN;
    END IF;
    PERFORM "rota".end_with_duplicates(held, at);
    WITH failed AS MATERIALIZED (
        SELECT given.id, format('It was to run after %s, which ended as %s',
                                CASE WHEN d.other_tenant THEN 'a job of another tenant'
                                     ELSE format('job %s (%s)', d.awaited_id, d.kind) END, d.state) AS reason
        FROM unnest(held) AS given(id) CROSS JOIN LATERAL (
            SELECT d.awaited_id, d.kind, d.state, d.other_tenant FROM "rota".dependencies AS d
            WHERE d.job_id = given.id AND d.cancels AND d.state <> 'done' ORDER BY d.position LIMIT 1
        ) AS d
    ), ended AS (
        DELETE FROM "rota".open_jobs AS o USING failed WHERE o.id BETWEEN failed.id AND failed.id
        RETURNING o.*, failed.reason
    ), kept AS (
        INSERT INTO "rota".ended_jobs
            (state, finished_at, run_after, last_error, ended_with_dependency, expires_at, expires_s, payload_notes, replace_key,
             id, created_at, lease_epoch, tries, kind, place, payload, batch_id, tenant_from, baggage, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
        SELECT 'cancelled', coalesce(at, greatest(now(), created_at)), own_run_after, reason, true, expires_at, expires_s,
               payload_notes, replace_key,
               id, created_at, lease_epoch, tries, kind, place, payload, batch_id, tenant_from, baggage, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
        FROM ended
    ), started AS (
        UPDATE "rota".open_jobs AS o
        SET run_after = greatest(o.own_run_after, clock), own_run_after = NULL,
            expires_at = "rota".deadline(o.expires_at, o.expires_s, o.own_run_after, at)
        -- A job that waits for its duplicate never starts.
        WHERE o.has_turn IS NOT FALSE AND o.id = ANY (ARRAY(
            SELECT ready.id FROM (SELECT unnest(held) EXCEPT SELECT failed.id FROM failed) AS ready(id)
            WHERE NOT "rota".has_open_dependency(ready.id, '')))
        RETURNING o.kind, o.run_after
    )
    SELECT array_agg(DISTINCT started.kind) INTO kinds FROM started WHERE started.run_after <= clock;
    IF kinds IS NOT NULL THEN
        PERFORM "rota".wake(kinds, clock);
    END IF;
END
$$;


--
-- Name: starts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.starts (
    kind text NOT NULL,
    slice_at timestamp with time zone NOT NULL,
    jobs integer NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='500', autovacuum_vacuum_scale_factor='0');


--
-- Name: starts_in_window(text, double precision, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.starts_in_window(of_kind text, window_s double precision, at timestamp with time zone) RETURNS SETOF rota.starts
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rota".starts AS s
    WHERE s.kind = of_kind AND s.slice_at > "rota".slice_at(at, window_s) - make_interval(secs => window_s * 60.5 / 60)
$$;


--
-- Name: store_schedule(rota.schedules, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.store_schedule(given rota.schedules, payload jsonb, at timestamp with time zone) RETURNS rota.schedules
    LANGUAGE sql
    AS $$
    SELECT * FROM "rota".put_schedule(given, payload, at, false)
$$;


--
-- Name: store_signal(uuid, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.store_signal(of_job uuid, of_name text, value text, clock timestamp with time zone) RETURNS boolean
    LANGUAGE sql
    AS $$ SELECT "rota".put_signal(of_job, of_name, value, NULL, clock) $$;


--
-- Name: substate(rota.open_jobs, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.substate(job rota.open_jobs, at timestamp with time zone) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN job.run_after <= at OR job.state <> 'queued' THEN NULL
                WHEN job.run_after = '9999-01-01 00:00+00' THEN 'suspended'
                -- A duplicate that replaces the job clears its error.
                WHEN job.last_error IS NULL AND job.released_as = 'retrying' THEN 'scheduled'
                WHEN job.released_epoch = job.lease_epoch THEN job.released_as
                WHEN job.tries > 0 AND job.last_error IS NOT NULL THEN 'retrying'
                ELSE 'scheduled' END
$$;


--
-- Name: succeed(uuid[], text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.succeed(ids uuid[], holder text, over_at timestamp with time zone, OUT refused uuid[], OUT batches uuid[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_bitmapscan TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    written uuid[];
BEGIN
    WITH ended AS (
        DELETE FROM "rota".open_jobs AS j
        WHERE j.id = ANY (ids) AND j.lease_epoch = 1 AND j.state || '' = 'leased'
          AND j.leased_by = coalesce(holder, j.leased_by)
        RETURNING run_after, tries, last_error, progress, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
    ), kept AS (
        INSERT INTO "rota".ended_jobs (run_after, tries, last_error, progress, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $$;


--
-- Name: succeed_with_claim(uuid[], jsonb[], text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.succeed_with_claim(ids uuid[], results jsonb[], holder text, OUT written uuid[]) RETURNS uuid[]
    LANGUAGE plpgsql STRICT
    AS $$
BEGIN
    WITH ended AS (
        DELETE FROM "rota".open_jobs AS j
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.id = ANY (ids) AND o.lease_epoch = 1 AND o.state || '' = 'leased' AND o.leased_by = holder
              AND o.awaited IS NOT TRUE AND num_nonnulls(o.batch_id, o.order_key, o.limit_key) = 0
            FOR UPDATE SKIP LOCKED))
        RETURNING run_after, tries, last_error, progress, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates, baggage, received_notes, again_progress
    ), kept AS (
        INSERT INTO "rota".ended_jobs (run_after, tries, last_error, progress, id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, priority, tenant, dedupe_key, dedupe_scope, max_tries, timeout_s, parent_id, trace, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates, baggage, received_notes, again_progress, finished_at, state, result)
        SELECT ended.*, now(), 'done', results[array_position(ids, ended.id)] FROM ended
        RETURNING id
    )
    SELECT array_agg(id) INTO written FROM kept;
END $$;


--
-- Name: supersede_sessions(uuid, integer, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.supersede_sessions(caller uuid, caller_tries integer, job_type text, of_work text, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    previous record;
BEGIN
    UPDATE "rota".runner_jobs SET unserved_at = NULL WHERE execution_id = caller::text AND (unserved_at IS NULL) IS FALSE;
    -- The new session was created `at`, and has no runner yet.
    SELECT r.* INTO previous FROM "rota".runner_jobs AS r
    WHERE r.execution_id = caller::text AND r.work_key = of_work AND (r.runner_id IS NOT NULL OR r.created_at < at)
    ORDER BY r.created_at DESC LIMIT 1;
    IF previous.accepted_at IS NULL OR previous.cancel_reason IS NULL THEN
        RETURN;
    END IF;
    IF previous.interrupted_op IS NOT NULL AND "rota".has_timed_out(caller, previous.execution_epoch, previous.accepted_at)
    THEN
        PERFORM "rota".machine_failed('runner', job_type, previous.runner_id, caller::text, of_work,
                                         format('The job timed out during the %s op.', previous.interrupted_op), at);
    ELSIF caller_tries > 1
        OR EXISTS (SELECT FROM "rota".steps AS s WHERE s.job_id = caller AND s.state = 'waiting' AND s.tries > 0)
    THEN
        PERFORM "rota".machine_failed('runner', job_type, previous.runner_id, caller::text, 'interrupted', '', at);
    END IF;
END
$$;


--
-- Name: suspend_at(uuid, bigint, text, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.suspend_at(of_job uuid, of_epoch bigint, of_kind text, names jsonb, clock timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE plpgsql
    AS $$
DECLARE
    earliest timestamptz := '9999-01-01 00:00+00';
    due      timestamptz;
    of_name  text;
BEGIN
    FOR of_name IN SELECT jsonb_array_elements_text(names) LOOP
        SELECT s.due_at INTO due FROM "rota".steps AS s
        WHERE s.job_id = of_job AND s.name = of_name AND s.state = 'waiting' FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE "rota".steps AS s SET suspended_epoch = of_epoch WHERE s.job_id = of_job AND s.name = of_name;
        END IF;
        earliest := least(earliest, CASE WHEN FOUND THEN due ELSE clock END);
    END LOOP;
    IF earliest > clock THEN
        RETURN earliest;
    END IF;
    PERFORM "rota".wake(ARRAY[of_kind], clock);
    RETURN clock;
END
$$;


--
-- Name: take_over(uuid, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.take_over(of_job uuid, key text, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    has_snapshot boolean := current_setting('transaction_isolation') <> 'read committed';
    has_moved    boolean;
    earlier      uuid;
BEGIN
    IF has_snapshot THEN
        INSERT INTO "rota".last_recipients AS r (job_id, dedupe_key) VALUES (of_job, key)
        ON CONFLICT (dedupe_key) DO UPDATE SET job_id = of_job, is_changed = r.job_id <> of_job
        RETURNING r.is_changed INTO has_moved;
    END IF;
    PERFORM FROM "rota".open_jobs AS o
    WHERE o.id = of_job AND (NOT "rota".is_serializable() OR has_moved OR o.key_xact = pg_current_xact_id());
    IF NOT FOUND THEN
        RETURN;
    END IF;
    FOR earlier IN
        SELECT DISTINCT e.job_id FROM "rota".standby_enqueues AS e WHERE e.dedupe_key = key AND e.job_id < of_job ORDER BY 1
    LOOP
        -- This raises a serialization failure if that job has ended since the snapshot, which hand_over would miss.
        PERFORM FROM "rota".open_jobs AS o WHERE has_snapshot AND o.id = earlier FOR KEY SHARE SKIP LOCKED;
        PERFORM "rota".hand_over(earlier, of_job, at);
    END LOOP;
END
$$;


--
-- Name: take_places_back(text[], rota.admission); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.take_places_back(keys text[], a rota.admission, OUT freed text[], OUT stalled text[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    ids uuid[];
BEGIN
    WITH RECURSIVE parked AS (
        SELECT key, NULL::text AS kind, NULL::text AS queue, (-9223372036854775808)::bigint AS route FROM unnest(keys) AS key
        UNION ALL
        SELECT parked.key, next.* FROM parked CROSS JOIN LATERAL (
            SELECT p.kind, p.queue, p.route FROM "rota".parked_routes(parked.key) AS p WHERE p.route > parked.route
            ORDER BY p.route LIMIT 1) AS next
    ), found AS MATERIALIZED (
        SELECT ARRAY(
            SELECT unnest("rota".stalled_labels(route.kind, route.queue, a.clock))
            FROM (SELECT parked.kind, parked.queue FROM parked WHERE parked.kind IS NOT NULL
                  UNION
                  SELECT job.kind, job.queue
                  FROM (SELECT key, "rota".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key OFFSET 0) AS k
                  CROSS JOIN "rota".admitted_jobs(k.key, k.c) AS job) AS route) AS labels
    )
    SELECT found.labels, ARRAY(SELECT DISTINCT parked.key FROM parked WHERE parked.kind IS NOT NULL
                               AND NOT "rota".job_labels(parked.kind, NULL, parked.queue) && (found.labels || a.paused))
    INTO stalled, keys FROM found;
    a.stalled := stalled;

    SELECT array_agg(loser.id), array_agg(k.key) INTO ids, freed
    FROM (SELECT key, "rota".limit_floor(key, a.cursors_at) AS c FROM unnest(keys) AS key OFFSET 0) AS k
    CROSS JOIN "rota".parked_jobs(k.key, k.c, a, 1) AS best CROSS JOIN LATERAL (
        SELECT job.id FROM "rota".admitted_jobs(k.key, k.c) AS job
        WHERE job.state || '' = 'queued' AND (job.priority < best.priority
              OR "rota".is_held_back(job.id, job.kind, job.tenant, job.tenant_from, job.queue, a))
        LIMIT 100
    ) AS loser;
    IF ids IS NOT NULL THEN
        PERFORM "rota".park_again(ids);
        -- For passed_over_jobs, so that an autoscaler starts a worker although the key is never idle.
        WITH lacking AS MATERIALIZED (
            SELECT route, (array_agg(o.id))[1] AS id
            FROM "rota".open_jobs AS o CROSS JOIN unnest(("rota".job_labels(o.kind, NULL, o.queue))[4:4]) AS route
            WHERE o.id = ANY (ids) AND route = ANY (a.stalled) AND NOT EXISTS (
                SELECT FROM "rota".passed_over_jobs(a.clock) AS p WHERE p.kind = o.kind AND p.queue IS NOT DISTINCT FROM o.queue)
            GROUP BY route
        ), outdated AS (
            DELETE FROM "rota".key_holds AS h
            WHERE h.key = '' AND h.type = 'unserved' AND h.reason IS NOT NULL
              AND h.job_id NOT IN (SELECT p.id FROM "rota".passed_over_jobs(a.clock) AS p)
        )
        INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
        SELECT 'infinity', 'unserved', '', lacking.route, lacking.id FROM lacking;
    END IF;
END
$$;


--
-- Name: time_zone_ok(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.time_zone_ok(tz text) RETURNS boolean
    LANGUAGE sql
    AS $$
    SELECT CASE WHEN tz = 'UTC' THEN true ELSE tz = ANY (string_to_array(coalesce(
        nullif(current_setting('rota_cache.time_zones', true), ''),
        set_config('rota_cache.time_zones',
                   (SELECT string_agg(z.name, ' ') FROM pg_timezone_names AS z WHERE z.name !~ '^(posix|localtime)'),
                   true)), ' ')) END
$$;


--
-- Name: total_errors(integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.total_errors(rows_max integer) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    more boolean;
BEGIN
    WITH added AS (
        UPDATE "rota".error_counts AS c SET totalled = true, written_s = 0 WHERE c.ctid = ANY (ARRAY(
            SELECT free.ctid FROM "rota".error_counts AS free WHERE NOT free.totalled
            LIMIT rows_max FOR UPDATE SKIP LOCKED))
        RETURNING c.tries, c.failed, c.first_seen_at, c.last_seen_at, c.tenant, c.kind, c.fingerprint
    ), replaced AS (
        DELETE FROM "rota".error_totals AS t WHERE t.fingerprint = ANY (ARRAY(
            SELECT fingerprint FROM added
            UNION SELECT fingerprint FROM "rota".error_totals WHERE last_seen_at IS NULL))
        RETURNING t.tries, t.failed, t.first_seen_at, t.last_seen_at, t.last_tenant, t.kind, t.fingerprint
    ), summed AS (
        INSERT INTO "rota".error_totals (tries, failed, first_seen_at, last_seen_at, last_tenant, kind, fingerprint)
        SELECT sum(tries), sum(failed), min(first_seen_at), max(last_seen_at),
               (array_agg(tenant ORDER BY last_seen_at DESC NULLS LAST))[1], max(kind), fingerprint
        FROM (TABLE added UNION ALL TABLE replaced) AS part
        GROUP BY fingerprint HAVING sum(tries) <> 0 OR sum(failed) <> 0
    )
    SELECT count(*) = rows_max INTO more FROM added;
    RETURN more;
END
$$;


--
-- Name: try_failed(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.try_failed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    job record;
BEGIN
    FOR job IN SELECT j.kind, j.tenant FROM "rota".jobs AS j WHERE j.id = NEW.job_id AND j.state || '' <> 'failed' LOOP
        PERFORM "rota".count_failure(NEW.job_id, NEW.epoch, job.kind, job.tenant, NEW.fingerprint, NEW.error_class,
                                   NEW.error, NEW.ended_at, false);
        INSERT INTO "rota".ended_changes (finished_at, jobs, charted, kind, state, tenant, retried)
        VALUES (NEW.ended_at, 0, true, job.kind, 'queued', job.tenant, 1);
    END LOOP;
    RETURN NULL;
END
$$;


--
-- Name: try_lock_signal(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.try_lock_signal(of_job uuid, of_name text) RETURNS boolean
    LANGUAGE plpgsql
    SET lock_timeout TO '1ms'
    AS $$
BEGIN
    RETURN "rota".lock_signal(of_job, of_name);
-- PostgreSQL reports a lock timeout as a cancellation if the lock is granted at that very moment.
EXCEPTION WHEN lock_not_available OR query_canceled THEN
    RETURN false;
END
$$;


--
-- Name: try_send(uuid, text, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.try_send(job_id uuid, name text, value text, key text, at timestamp with time zone, OUT stored boolean, OUT job_exists boolean, OUT refusal text) RETURNS record
    LANGUAGE sql
    AS $$ SELECT * FROM "rota".offer_message(job_id, name, value, NULL, key, at) $$;


--
-- Name: try_signal(uuid, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.try_signal(job_id uuid, name text, value text, at timestamp with time zone, OUT stored boolean, OUT job_exists boolean, OUT refusal text) RETURNS record
    LANGUAGE sql
    AS $$ SELECT * FROM "rota".offer_signal(job_id, name, value, NULL, at) $$;


--
-- Name: unchecked_roles(integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.unchecked_roles(release integer) RETURNS SETOF name
    LANGUAGE sql STABLE
    AS $$
    SELECT DISTINCT g.role
    FROM "rota".grant_rules() AS r CROSS JOIN "rota".grants_on(r.source, r.held) AS g
    JOIN pg_roles AS p ON p.rolname = g.role
    JOIN "rota".migrations AS m ON m.number = r.since
    WHERE r.since = release AND r.is_marker AND p.oid <> ALL (coalesce(m.checked_roles, '{}'))
      AND has_table_privilege(p.oid, '"rota".open_jobs', 'UPDATE')
      AND has_table_privilege(p.oid, '"rota".open_jobs', 'DELETE')
$$;


--
-- Name: unknown_tasks(text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.unknown_tasks(of_kinds text[], live_since timestamp with time zone) RETURNS TABLE(kind text, queue text, run_after timestamp with time zone)
    LANGUAGE plpgsql STABLE
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH worker AS MATERIALIZED (
        SELECT s.draining, s.kinds || coalesce(s.declared, '{}') AS tasks, jsonb_object(names, names) AS queues,
               cardinality(names) <= 20 AS has_few_queues,
               jsonb_path_query_array(s.declared, '$.*.roles[*]') AS programs_queues
        FROM (SELECT DISTINCT s.draining, s.role, s.kinds, s.declared FROM "rota".servers AS s
              WHERE s.seen_at >= live_since) AS s
        CROSS JOIN string_to_array(s.role, ', ') AS names
    ), lacking AS MATERIALIZED (
        -- A worker is responsible for the queues that it names. Beyond those, the kind may be another program's: if a
        -- live worker has it, or if it was declared for queues in which this program has no task.
        SELECT task.kind, w.queues, w.has_few_queues,
               NOT EXISTS (SELECT FROM worker AS other WHERE other.tasks ? task.kind)
               AND NOT EXISTS (SELECT FROM "rota".declared_kinds AS d
                               WHERE d.kind = task.kind AND NOT w.programs_queues ?| d.roles) AS is_responsible
        FROM unnest(of_kinds) AS task(kind) JOIN worker AS w ON NOT w.draining AND NOT w.tasks ? task.kind
        WHERE task.kind <> 'kombu.message'
    )
    SELECT lacking.kind, NULL::text, NULL::timestamptz FROM lacking WHERE lacking.is_responsible
    UNION
    SELECT lacking.kind, named.queue, named.run_after
    FROM lacking CROSS JOIN LATERAL (
        -- Looking up a few queues is cheaper than listing the thousands that another program may have.
        SELECT own.queue, first.run_after FROM jsonb_object_keys(lacking.queues) AS own(queue) CROSS JOIN LATERAL (
            SELECT o.run_after FROM "rota".open_jobs AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = lacking.kind
              AND o.queue COLLATE "C" BETWEEN own.queue AND own.queue
            ORDER BY o.queue COLLATE "C", o.run_after LIMIT 1
        ) AS first
        WHERE lacking.has_few_queues
        UNION ALL
        SELECT * FROM "rota".named_queues(lacking.kind) AS q WHERE NOT lacking.has_few_queues AND lacking.queues ? q.queue
        UNION ALL
        SELECT * FROM "rota".named_queues(lacking.kind) WHERE lacking.is_responsible AND lacking.queues ? 'all'
    ) AS named
    WHERE NOT EXISTS (SELECT FROM worker AS other
                      WHERE other.tasks ? lacking.kind AND other.queues ?| ARRAY[named.queue, 'all']);
END
$_$;


--
-- Name: unmet_needs(uuid[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.unmet_needs(ids uuid[]) RETURNS TABLE(kind text, feature text, program integer, too_old text[], is_served boolean, set_aside_due timestamp with time zone)
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ BEGIN END $$;


--
-- Name: unread_problem(text, bigint, bigint); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.unread_problem(what text, unread bigint, bytes bigint) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN unread > 10000 THEN 'the job already has 10,000 ' || what || ', which is the limit'
                WHEN bytes > 33554432 THEN 'with it, the job''s ' || what || ' would exceed the limit of 32 MiB' END
$$;


--
-- Name: unseen_xacts(rota.key_holds); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.unseen_xacts(c rota.key_holds) RETURNS TABLE(low xid8, high xid8)
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT * FROM unnest(c.open_xacts || c.next_xact, c.open_xacts || '9223372036854775807'::xid8)
$$;


--
-- Name: update_dependencies_of_removed_jobs(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.update_dependencies_of_removed_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    retried uuid[];
    marked  uuid[];
BEGIN
    retried := ARRAY(SELECT o.id FROM "rota".open_jobs AS o
                     WHERE o.id = ANY (ARRAY(SELECT r.id FROM removed AS r WHERE r.state <> 'done')));
    -- A job that was done starts over. job_rows.sql deletes the dependencies of a deleted job.
    DELETE FROM "rota".dependencies AS d
    WHERE d.job_id = ANY (ARRAY(SELECT o.id FROM "rota".open_jobs AS o
                                WHERE o.id = ANY (ARRAY(SELECT r.id FROM removed AS r WHERE r.state = 'done'))));

    IF "rota".has_dependency_changes() THEN
        -- The outcome of a deleted job may not have been copied yet.
        UPDATE "rota".dependencies AS d
        SET state = r.state, error = CASE WHEN r.state <> 'done' THEN r.last_error END,
            result = CASE WHEN d.type <> 'after' THEN r.result END,
            result_notes = CASE WHEN d.type <> 'after' THEN r.result_notes END
        FROM removed AS r WHERE d.awaited_id BETWEEN r.id AND r.id AND d.state IS NULL;
    END IF;
    IF retried = '{}' THEN
        RETURN NULL;
    END IF;

    -- A retried job does its own work.
    DELETE FROM "rota".dependencies AS d WHERE d.job_id = ANY (retried) AND d.step = '' AND d.position = 0;

    -- The next outcome of a retried job replaces the last one, unless a dependent has already acted on that.
    WITH reopened AS (
        UPDATE "rota".dependencies AS d SET state = NULL, error = NULL, result = NULL
        WHERE d.awaited_id = ANY (retried) AND NOT d.final
          AND (d.type <> 'after' OR (SELECT j.lease_epoch = 0 FROM "rota".jobs AS j WHERE j.id = d.job_id))
        RETURNING d.awaited_id
    )
    SELECT array_agg(DISTINCT reopened.awaited_id) INTO marked FROM reopened;
    UPDATE "rota".open_jobs AS o SET awaited = true WHERE o.id = ANY (marked);

    -- The rules of `after` apply again to a retried job that has never started.
    WITH held AS (
        UPDATE "rota".open_jobs AS o SET own_run_after = o.run_after, run_after = '9999-01-01 00:00+00'
        WHERE o.id = ANY (retried) AND o.lease_epoch = 0
          AND (SELECT true FROM "rota".dependencies AS d WHERE d.job_id = o.id AND d.step = '' LIMIT 1)
        RETURNING o.id, o.own_run_after
    )
    INSERT INTO "rota".dependency_changes (job_id, is_dependent, at)
    SELECT held.id, true, nullif(held.own_run_after, now()) FROM held
    UNION
    -- A transaction that is ending one of these jobs cannot see that its dependent is open again.
    SELECT d.awaited_id, false, NULL
    FROM held JOIN "rota".dependencies AS d ON d.job_id BETWEEN held.id AND held.id WHERE d.state IS NULL;
    RETURN NULL;
END
$$;


--
-- Name: uuid_v7_head(timestamp with time zone, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.uuid_v7_head(at timestamp with time zone, step integer) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
    FROM (SELECT (extract(epoch FROM at) * 1000000)::bigint + step AS us) AS clock
$$;


--
-- Name: uuid_v7_tail(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.uuid_v7_tail() RETURNS text
    LANGUAGE sql PARALLEL SAFE
    AS $$
    SELECT right(replace(gen_random_uuid()::text, '-', ''), 16)
$$;


--
-- Name: value_problem(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.value_problem(value text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
    parsed jsonb;
BEGIN
    IF octet_length(value) > 1048576 THEN
        RETURN 'its value is larger than 1048576 bytes';
    ELSIF octet_length(value) < 309 THEN
        RETURN NULL;
    END IF;
    parsed := value::jsonb;
    IF parsed @? 'strict $.**{1000} ? (@.type() == "array" || @.type() == "object")' THEN
        RETURN 'its value is nested over 1000 levels deep';
    ELSIF EXISTS (SELECT FROM jsonb_path_query(parsed, 'strict $.** ? (@.type() == "number") ? (@.abs() > 1e308)') AS n
                  WHERE CASE scale(n::numeric) WHEN 0 THEN length(n::text) > 4300
                                               ELSE abs(n::numeric) >= 2::numeric ^ 1024 - 2::numeric ^ 970 END) THEN
        RETURN 'its value has a number with too many digits, which must be sent as a string';
    END IF;
    RETURN NULL;
END
$_$;


--
-- Name: wait_for_duplicate(rota.open_jobs, uuid, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wait_for_duplicate(job rota.open_jobs, twin_id uuid, clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    UPDATE "rota".open_jobs AS o
    SET own_run_after = clock, run_after = '9999-01-01 00:00+00', expires_at = NULL, has_turn = false
    WHERE o.id = job.id;
    INSERT INTO "rota".key_holds (until, type, key, job_id)
    SELECT clock, 'order', job.order_key, job.id WHERE job.order_key IS NOT NULL;
    INSERT INTO "rota".dependencies (job_id, awaited_id, position, type) VALUES (job.id, twin_id, 0, 'duplicate');
END
$$;


--
-- Name: wait_s(timestamp with time zone, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wait_s(created_at timestamp with time zone, run_after timestamp with time zone, started_at timestamp with time zone) RETURNS double precision
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN started_at <= greatest(created_at, run_after) THEN 0
                WHEN started_at IS NOT NULL THEN least(
                    date_part('epoch', started_at) - date_part('epoch', greatest(created_at, run_after)), 1e9) END
$$;


--
-- Name: wake(text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake(kinds text[], at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    skipped text[];
BEGIN
    -- The wall clock, because the transaction and its snapshot may be older than the end of the muting.
    FOR skipped IN
        SELECT w.muted FROM "rota".waiting AS w WHERE w.muted && wake.kinds AND w.muted_until > clock_timestamp()
    LOOP
        EXIT WHEN NOT pg_try_advisory_xact_lock_shared(hashtextextended('rota' || ' muted', 0));
        IF kinds <@ skipped THEN
            RETURN;
        END IF;
        kinds := ARRAY(SELECT unnest(kinds) EXCEPT SELECT unnest(skipped));
    END LOOP;
    IF cardinality(kinds) = 1 THEN
        PERFORM "rota".offer_jobs(kinds[1], NULL, 1, coalesce(at, now()));
    ELSIF EXISTS (SELECT FROM "rota".waiting AS w WHERE w.until > coalesce(at, now()) AND w.kinds && wake.kinds) THEN
        PERFORM "rota".offer_jobs(kind, NULL, count(*), coalesce(at, now())) FROM unnest(kinds) AS kind GROUP BY kind;
    END IF;
END
$$;


--
-- Name: wake_joins(uuid[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake_joins(ended_ids uuid[], clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    job_ids uuid[];
    names   text[];
    epochs  bigint[];
    kinds   text[];
BEGIN
    SELECT array_agg(j.job_id), array_agg(j.step) INTO job_ids, names
    FROM (SELECT DISTINCT d.job_id, d.step
          -- OFFSET keeps the planner from reading the whole primary key for its order.
          FROM (SELECT d.job_id, d.step FROM "rota".dependencies AS d
                WHERE d.awaited_id = ANY (ended_ids) AND d.type = 'join' AND NOT d.final OFFSET 0) AS d
          ORDER BY d.job_id, d.step) AS j;
    IF job_ids IS NULL THEN
        RETURN;
    END IF;
    -- Of the transactions that end the last jobs of a join, the last to get this lock sees the others. Locking the step
    -- instead would make suspend_at resume its job for nothing. Advisory locks are limited, so jobs share 256 of them.
    PERFORM pg_advisory_xact_lock(hashtext('rota' || '.joins'), shared.number)
    FROM (SELECT DISTINCT uuid_hash(id) & 255 AS number FROM unnest(job_ids) AS id ORDER BY 1) AS shared;
    WITH due AS (
        UPDATE "rota".steps AS s SET due_at = coalesce(s.due_at, clock)
        FROM (SELECT * FROM unnest(job_ids, names) AS j(id, name)
              WHERE NOT "rota".has_open_dependency(j.id, j.name) OFFSET 0) AS j
        WHERE s.job_id BETWEEN j.id AND j.id AND s.name = j.name AND s.state = 'waiting'
        RETURNING s.job_id, s.suspended_epoch
    )
    SELECT array_agg(due.job_id), array_agg(due.suspended_epoch) INTO job_ids, epochs FROM due;
    IF job_ids IS NULL THEN
        RETURN;
    END IF;
    -- This needs a statement of its own, because the one above may have waited for the suspension of the job.
    WITH woken AS (
        UPDATE "rota".open_jobs AS o SET run_after = clock
        FROM unnest(job_ids, epochs) AS j(id, epoch)
        WHERE o.id BETWEEN j.id AND j.id AND o.state || '' = 'queued' AND o.lease_epoch = j.epoch
          AND o.run_after > clock
        RETURNING o.kind
    )
    SELECT array_agg(DISTINCT woken.kind) INTO kinds FROM woken;
    IF kinds IS NOT NULL THEN
        PERFORM "rota".wake(kinds, clock);
    END IF;
END
$$;


--
-- Name: wake_queues(text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake_queues(kinds text[]) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
BEGIN
    PERFORM "rota".offer_jobs(kind, NULL, 1, now()) FROM "rota".waiting AS w CROSS JOIN unnest(w.muted) AS kind
    WHERE kind = ANY (wake_queues.kinds) AND w.muted_until > clock_timestamp();
END
$$;


--
-- Name: wake_receives(uuid, text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake_receives(of_job uuid, topics text[], clock timestamp with time zone, OUT suspended bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH due AS (
        UPDATE "rota".steps AS s SET due_at = least(s.due_at, clock)
        WHERE s.job_id = of_job AND s.type = 'receive' AND s.state = 'waiting' AND NOT s.abandoned
          AND s.topic = ANY (topics)
        RETURNING s.suspended_epoch
    )
    SELECT max(due.suspended_epoch) INTO suspended FROM due;
END
$$;


--
-- Name: wake_recipient(uuid, bigint, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake_recipient(of_job uuid, suspended bigint, clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
BEGIN
    IF "rota".is_serializable() THEN
        INSERT INTO "rota".dependency_changes (job_id, is_dependent, suspended_epoch) VALUES (of_job, true, suspended);
    ELSE
        PERFORM "rota".wake_suspended(of_job, suspended, clock);
    END IF;
END
$$;


--
-- Name: wake_session_callers(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake_session_callers() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET jit TO 'off'
    AS $$
DECLARE
    job record;
BEGIN
    IF NOT EXISTS (SELECT FROM "rota".runner_jobs WHERE unserved_at > now() - interval '60 seconds') THEN
        RETURN;
    END IF;
    FOR job IN
        WITH idle AS MATERIALIZED (WITH queued AS MATERIALIZED (SELECT * FROM "rota".session_callers WHERE state = 'queued')
    SELECT c.* FROM "rota".connected_runners AS c
    WHERE c.takes_work AND c.free_slots > 0 AND NOT EXISTS (SELECT FROM queued AS q WHERE CASE WHEN (c.takes_work AND q.job_id <> ALL (c.declined) AND (q.place = c.target AND (c.org_id IS NULL OR q.tenant = c.org_id) AND q.kind = ANY (c.job_types)
     AND (q.runtime_digest IS NULL OR q.runtime_digest = c.runtime_digest)
     AND CASE WHEN cardinality(q.required_labels) = 0 THEN q.fontset_key IS NULL OR q.fontset_key <= c.fontset_key
              ELSE q.fontset_version IS NULL OR q.fontset_key[2:] <= c.fontset_key END
     AND (q.template IS NULL OR c.templates IS NULL
          OR q.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(c.templates) AS tag))
     AND q.output_bytes_max <= c.output_bytes_max AND q.required_labels <@ c.labels)) AND NOT q.is_disabled
         THEN (q.place <> 'CloudPool' OR c.org_cap IS NULL OR q.pool_slots < c.org_cap)
              AND NOT EXISTS (SELECT FROM "rota".pauses_of(q.kind, q.tenant, now()))
              AND NOT (SELECT own.rank > 0 AND EXISTS (SELECT FROM "rota".connected_runners AS other
                                     WHERE (other.takes_work AND q.job_id <> ALL (other.declined) AND (q.place = other.target AND (other.org_id IS NULL OR q.tenant = other.org_id) AND q.kind = ANY (other.job_types)
     AND (q.runtime_digest IS NULL OR q.runtime_digest = other.runtime_digest)
     AND CASE WHEN cardinality(q.required_labels) = 0 THEN q.fontset_key IS NULL OR q.fontset_key <= other.fontset_key
              ELSE q.fontset_version IS NULL OR q.fontset_key[2:] <= other.fontset_key END
     AND (q.template IS NULL OR other.templates IS NULL
          OR q.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(other.templates) AS tag))
     AND q.output_bytes_max <= other.output_bytes_max AND q.required_labels <@ other.labels)) AND CASE WHEN NOT (other.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR q.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = q.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', q.kind, other.runner_id, q.execution_id, q.tenant, q.last_try)
              + CASE WHEN other.build = ANY (q.refusing_builds) THEN 4 ELSE 0 END END < own.rank)
     FROM (SELECT CASE WHEN NOT (c.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR q.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = q.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', q.kind, c.runner_id, q.execution_id, q.tenant, q.last_try)
              + CASE WHEN c.build = ANY (q.refusing_builds) THEN 4 ELSE 0 END END AS rank OFFSET 0) AS own) END)
      AND NOT c.runner_id IN (SELECT machine FROM "rota".failing_machines
                      WHERE pool = 'runner' AND resting_since IS NOT NULL AND only_tenant IS NULL))
        SELECT o.* FROM "rota".session_callers AS j CROSS JOIN LATERAL (
            -- An older release has not stored whether the program chose the delay.
            SELECT o.id, o.lease_epoch, o.run_after,
                   o.run_after - j.unserved_at BETWEEN interval '55 seconds' AND interval '65 seconds' AS has_usual_delay
            FROM "rota".open_jobs AS o
            WHERE o.id = j.caller_id AND o.state || '' = 'queued' AND o.run_after > now()
              AND EXISTS (SELECT FROM idle AS c WHERE CASE WHEN (c.takes_work AND j.job_id <> ALL (c.declined) AND (j.place = c.target AND (c.org_id IS NULL OR j.tenant = c.org_id) AND j.kind = ANY (c.job_types)
     AND (j.runtime_digest IS NULL OR j.runtime_digest = c.runtime_digest)
     AND CASE WHEN cardinality(j.required_labels) = 0 THEN j.fontset_key IS NULL OR j.fontset_key <= c.fontset_key
              ELSE j.fontset_version IS NULL OR j.fontset_key[2:] <= c.fontset_key END
     AND (j.template IS NULL OR c.templates IS NULL
          OR j.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(c.templates) AS tag))
     AND j.output_bytes_max <= c.output_bytes_max AND j.required_labels <@ c.labels)) AND NOT j.is_disabled
         THEN (j.place <> 'CloudPool' OR c.org_cap IS NULL OR j.pool_slots < c.org_cap)
              AND NOT EXISTS (SELECT FROM "rota".pauses_of(j.kind, j.tenant, now()))
              AND NOT (SELECT own.rank > 0 AND EXISTS (SELECT FROM "rota".connected_runners AS other
                                     WHERE (other.takes_work AND j.job_id <> ALL (other.declined) AND (j.place = other.target AND (other.org_id IS NULL OR j.tenant = other.org_id) AND j.kind = ANY (other.job_types)
     AND (j.runtime_digest IS NULL OR j.runtime_digest = other.runtime_digest)
     AND CASE WHEN cardinality(j.required_labels) = 0 THEN j.fontset_key IS NULL OR j.fontset_key <= other.fontset_key
              ELSE j.fontset_version IS NULL OR j.fontset_key[2:] <= other.fontset_key END
     AND (j.template IS NULL OR other.templates IS NULL
          OR j.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest(other.templates) AS tag))
     AND j.output_bytes_max <= other.output_bytes_max AND j.required_labels <@ other.labels)) AND CASE WHEN NOT (other.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR j.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = j.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', j.kind, other.runner_id, j.execution_id, j.tenant, j.last_try)
              + CASE WHEN other.build = ANY (j.refusing_builds) THEN 4 ELSE 0 END END < own.rank)
     FROM (SELECT CASE WHEN NOT (c.runner_id IN (SELECT machine FROM "rota".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR j.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM "rota".machine_failures WHERE work = j.execution_id)) THEN 0
         ELSE "rota".machine_rank('runner', j.kind, c.runner_id, j.execution_id, j.tenant, j.last_try)
              + CASE WHEN c.build = ANY (j.refusing_builds) THEN 4 ELSE 0 END END AS rank OFFSET 0) AS own) END)
            FOR UPDATE SKIP LOCKED
        ) AS o
        WHERE j.unserved_at > now() - interval '60 seconds'
    LOOP
        UPDATE "rota".steps SET due_at = now() WHERE job_id = job.id AND name IN (
            SELECT s.name FROM "rota".steps AS s
            WHERE s.job_id = job.id AND s.state = 'waiting' AND s.due_at = job.run_after
              AND coalesce(s.end_reason, CASE WHEN job.has_usual_delay THEN "rota".older_end_reason(s.error) END) = 'no_runner'
            FOR NO KEY UPDATE SKIP LOCKED);
        IF FOUND OR EXISTS (
            SELECT FROM "rota".tries AS t
            WHERE t.job_id = job.id AND t.epoch = job.lease_epoch AND t.ended = 'given_back'
              AND coalesce(t.end_reason, CASE WHEN job.has_usual_delay THEN "rota".older_end_reason(t.error) END) = 'no_runner')
        THEN
            UPDATE "rota".open_jobs SET run_after = now() WHERE id = job.id;
        END IF;
    END LOOP;
END
$$;


--
-- Name: wake_suspended(uuid, bigint, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.wake_suspended(of_job uuid, suspended bigint, clock timestamp with time zone) RETURNS void
    LANGUAGE plpgsql STRICT
    AS $$
DECLARE
    woken text;
BEGIN
    UPDATE "rota".open_jobs AS j SET run_after = clock
    WHERE j.id = of_job AND j.state || '' = 'queued' AND j.lease_epoch = suspended AND j.run_after > clock
    RETURNING j.kind INTO woken;
    IF FOUND THEN
        PERFORM "rota".wake(ARRAY[woken], clock);
    END IF;
END
$$;


--
-- Name: webhook_alert(text, text, jsonb, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.webhook_alert(type text, subject text, data jsonb, tenant text) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    targets uuid[] := "rota".webhook_subscribers(type, tenant);
    key     text;
    recent  integer;
BEGIN
    IF targets = '{}' THEN
        RETURN;
    END IF;
    key := hashtextextended(jsonb_build_array(type, tenant, subject)::text, 0);
    SELECT count(*) INTO recent FROM "rota".webhook_emitted_events AS e
    WHERE e.alert_key = key AND e.created_at > now() - interval '1 minute';
    IF recent < 20 THEN
        PERFORM "rota".webhook_fan_out(
            type, data || jsonb_build_object('rate_limited', recent = 19), tenant, targets, key);
    END IF;
END
$$;


--
-- Name: webhook_delivery_of(jsonb); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.webhook_delivery_of(payload jsonb) RETURNS uuid
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN payload ->> 'delivery' LIKE '________-____-____-____-____________'
                 AND translate(payload ->> 'delivery', '0123456789abcdef', '') = '----'
                THEN (payload ->> 'delivery')::uuid END
$$;


--
-- Name: webhook_due_targets(text, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.webhook_due_targets(after_target text, most integer) RETURNS TABLE(target text, wait_s double precision, backs_off boolean, rate_per_second double precision)
    LANGUAGE sql STABLE
    AS $$
    WITH RECURSIVE due(target, number) AS (
        SELECT after_target COLLATE "C", 0
        UNION ALL
        SELECT next.target, due.number + 1
        FROM due CROSS JOIN LATERAL (
            SELECT left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" AS target FROM "rota".open_jobs AS o
            WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
              -- No text lies between a text and that text followed by U+0001.
              AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" >= coalesce(due.target || chr(1), '')
            ORDER BY 1 LIMIT 1
        ) AS next
        WHERE due.number < most
    )
    SELECT due.target, date_part('epoch', greatest(t.backoff_until, t.rate_opens_at) - now()),
           t.backoff_until IS NOT NULL, t.rate_per_second
    FROM due LEFT JOIN LATERAL (
        SELECT t.* FROM "rota".webhook_targets AS t
        WHERE t.disabled_at IS NULL
          AND t.id = CASE WHEN due.target LIKE '________-____-____-____-____________'
                           AND translate(due.target, '0123456789abcdef', '') = '----' THEN due.target::uuid END
        OFFSET 0
    ) AS t ON true
    WHERE due.number > 0 ORDER BY due.number
$$;


--
-- Name: webhook_fan_out(text, jsonb, text, uuid[], text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.webhook_fan_out(type text, data jsonb, tenant text, targets uuid[], alert_key text DEFAULT NULL::text, OUT id uuid, OUT deliveries integer) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    clock       timestamptz := clock_timestamp();
    tail        text := "rota".uuid_v7_tail();
    is_test     boolean := type = 'rota.webhook.test';
    target      record;
    delivery_id uuid;
    job_id      uuid;
BEGIN
    id := "rota".uuid_v7_head(clock, 0) || tail;
    deliveries := 0;
    FOR target IN SELECT t.id, t.disabled_at FROM "rota".webhook_targets AS t WHERE t.id = ANY (targets) LOOP
        deliveries := deliveries + 1;
        delivery_id := "rota".uuid_v7_head(clock, deliveries) || tail;
        job_id := NULL;
        IF target.disabled_at IS NULL OR is_test THEN
            SELECT job.id INTO job_id
            FROM "rota".enqueue('rota.webhook', "rota".webhook_payload(delivery_id, target.id, type), 15, tenant,
                                   max_tries => CASE WHEN is_test THEN 1 END) AS job;
        END IF;
        INSERT INTO "rota".webhook_event_deliveries (id, target_id, event_id, job_id, state)
        VALUES (delivery_id, target.id, id, job_id, CASE WHEN job_id IS NULL THEN 'held' ELSE 'pending' END);
    END LOOP;
    IF deliveries > 0 THEN
        INSERT INTO "rota".webhook_emitted_events (id, created_at, type, tenant, alert_key, body)
        VALUES (id, clock, type, tenant, alert_key, format(
            '{"id": "%s", "type": %s, "timestamp": "%s", "tenant": %s, "data": %s}',
            id, to_json(type), to_char(clock AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'),
            coalesce(to_json(tenant), 'null'), data));
    END IF;
END
$$;


--
-- Name: webhook_payload(uuid, uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.webhook_payload(delivery_id uuid, target_id uuid, type text) RETURNS jsonb
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT jsonb_build_object('delivery', delivery_id, 'target', target_id, 'type', type)
$$;


--
-- Name: webhook_subscribers(text, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.webhook_subscribers(type text, tenant text) RETURNS uuid[]
    LANGUAGE plpgsql STABLE
    AS $$
#variable_conflict use_variable
BEGIN
    type := lower(type COLLATE "C");
    RETURN ARRAY(
        SELECT t.id FROM "rota".webhook_targets AS t
        WHERE (t.tenant IS NULL OR t.tenant = tenant)
          AND EXISTS (SELECT FROM unnest(t.event_types) AS pattern
                      WHERE CASE WHEN pattern = '*' THEN NOT starts_with(type, 'rota.')
                                 WHEN right(pattern, 1) = '*'
                                     THEN starts_with(type, lower(left(pattern, -1) COLLATE "C"))
                                 ELSE type = lower(pattern COLLATE "C") END));
END
$$;


--
-- Name: withdraw_scheduled_run(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.withdraw_scheduled_run() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    run   "rota".open_jobs;
    ended "rota".ended_jobs;
BEGIN
    SELECT o.* INTO run FROM "rota".open_jobs AS o
    WHERE o.dedupe_scope = 'open' AND o.dedupe_key = "rota".schedule_key(OLD) AND o.state = 'queued'
      AND o.compensates IS NOT TRUE
    FOR UPDATE;
    IF FOUND AND NOT EXISTS (SELECT FROM "rota".steps AS s WHERE s.job_id = run.id AND s.number IS NOT NULL) THEN
        ended := jsonb_populate_record(ended, to_jsonb(run));
        ended.payload := run.payload;  -- The conversion loses a JSON null.
        ended.state := 'cancelled';
        ended.finished_at := statement_timestamp();
        ended.last_error := 'Its schedule was changed, paused or deleted';
        WITH removed AS (DELETE FROM "rota".open_jobs AS o WHERE o.id = run.id)
        INSERT INTO "rota".ended_jobs SELECT ended.*;
        IF TG_OP = 'UPDATE' AND run.id = OLD.last_job_id THEN
            NEW.last_job_id := NULL;
            IF NEW.paused AND NOT OLD.paused THEN
                RETURN NEW;
            ELSIF run.created_at = OLD.manual_run_at THEN
                NEW.last_job_id := ("rota".add_manual_run(NEW, NULL)).id;
                NEW.manual_run_at := now();
            ELSE
                NEW.due_at := OLD.last_due_at;
            END IF;
        END IF;
    END IF;
    RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
END
$$;


--
-- Name: worker_registered(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.worker_registered() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO "rota".declared_kinds AS d (kind, roles, limits)
    SELECT k.key, ARRAY(SELECT jsonb_array_elements_text(k.value -> 'roles')), k.value -> 'limits'
    FROM jsonb_each(NEW.declared) AS k
    ORDER BY k.key COLLATE "C"
    ON CONFLICT (kind) DO UPDATE SET roles = EXCLUDED.roles, limits = EXCLUDED.limits
    WHERE (d.roles, d.limits) IS DISTINCT FROM (EXCLUDED.roles, EXCLUDED.limits);
    RETURN NULL;
END
$$;


--
-- Name: workers_needed(text, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.workers_needed(role text DEFAULT NULL::text, cap integer DEFAULT NULL::integer) RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
#variable_conflict use_variable
DECLARE
    default_limit CONSTANT integer := 10;
    wanted text[] := "rota".role_names(role);
    worker "rota".role_capacities;
    leased jsonb;
    pool   record;
    spare  bigint;
    jobs   numeric;
    needed integer := 1;
BEGIN
    cap := coalesce(cap, 100);
    IF cap < 1 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: invalid cap %s: use 1 or more, or null for 100', cap);
    END IF;
    IF "rota".demand(role => role, cap => 1) = 0 THEN
        RETURN 0;
    END IF;

    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.fleet.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT c.* INTO worker
        FROM (SELECT s.role, s.kinds, s.facts FROM "rota".servers AS s
              WHERE s.seen_at >= statement_timestamp() - interval '60 seconds' AND NOT s.draining
                AND "rota".role_names(s.role) = wanted
              ORDER BY s.started_at DESC LIMIT 1) AS newest
        CROSS JOIN "rota".reported_capacity(newest.role, newest.kinds, newest.facts) AS c;
    END IF;
    IF worker.roles IS NULL THEN
        SELECT c.* INTO worker FROM "rota".role_capacities AS c WHERE c.roles = wanted;
    END IF;
    SELECT jsonb_object_agg(t.kind, t.jobs) INTO leased
    FROM (SELECT o.kind, count(*) AS jobs FROM "rota".open_jobs AS o
          WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind) AS t;

    -- Each limit of a worker is a pool of slots for some kinds. The pool that needs the most workers decides.
    FOR pool IN
        SELECT NULL::text[] AS kinds, default_limit AS slots WHERE worker.roles IS NULL
        UNION ALL SELECT worker.concurrency_kinds, worker.concurrency
        UNION ALL SELECT worker.cpu_kinds, worker.cpus
        UNION ALL SELECT ARRAY[k.key], k.value::integer FROM jsonb_each_text(worker.kinds) AS k
    LOOP
        EXIT WHEN needed = cap;
        CONTINUE WHEN coalesce(pool.slots, 0) = 0;
        IF cardinality(pool.kinds) = 1 THEN
            -- Most kinds fit even if all their due jobs could start, which is much cheaper to find out.
            spare := needed::bigint * pool.slots - coalesce((leased ->> pool.kinds[1])::bigint, 0);
            CONTINUE WHEN spare >= (SELECT count(*) FROM "rota".first_due(pool.kinds[1], greatest(spare + 1, 0)))
                + "rota".count_in_queues(pool.kinds[1], nullif(wanted, '{all}'), greatest(spare + 1, 0), '{}', NULL);
        END IF;
        jobs := "rota".demand(pool.kinds, role, least(cap::bigint * pool.slots, 2147483647)::integer);
        needed := greatest(needed, ceil(jobs / pool.slots));
    END LOOP;
    RETURN needed;
END
$$;


--
-- Name: write_cancelled(uuid, bigint, text, integer, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.write_cancelled(of_job uuid, of_epoch bigint, of_name text, of_number integer, of_type text, reason text, clock timestamp with time zone) RETURNS rota.steps
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    AS $$
DECLARE
    step "rota".steps;
BEGIN
    DELETE FROM "rota".steps AS s
    WHERE s.job_id = of_job AND s.name = of_name AND s.number IS NULL AND s.type <> of_type;
    INSERT INTO "rota".steps AS s (job_id, name, number, type, state, epoch, started_at)
    VALUES (of_job, of_name, of_number, of_type, 'waiting', of_epoch, clock)
    ON CONFLICT (job_id, name) DO UPDATE SET number = of_number, epoch = of_epoch, started_at = clock
    WHERE s.number IS NULL;
    -- A manual retry leaves the old turn on the step that it reopens.
    UPDATE "rota".steps AS s
    SET state = 'cancelled', error_class = 'rota.JobCancelled', error = reason, epoch = of_epoch, ended_at = clock,
        due_at = NULL, turn = CASE WHEN s.abandoned THEN s.turn END
    WHERE s.job_id = of_job AND s.name = of_name AND s.type = of_type AND s.state = 'waiting';
    SELECT s.* INTO step FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    RETURN step;
END
$$;


--
-- Name: write_join(uuid, bigint, text, integer, uuid[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.write_join(of_job uuid, of_epoch bigint, of_name text, of_number integer, jobs uuid[], clock timestamp with time zone) RETURNS rota.steps
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    is_open  boolean;
    last_end timestamptz;
    stored   "rota".steps;
BEGIN
    IF "rota".begin_step(of_job, of_epoch, of_name, of_number, 'join', clock) THEN
        IF of_job = ANY (jobs) THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: a job cannot join itself';
        END IF;
        INSERT INTO "rota".dependencies (job_id, awaited_id, position, type, step)
        SELECT of_job, j.id, j.position, 'join', of_name FROM unnest(jobs) WITH ORDINALITY AS j(id, position);
    END IF;
    SELECT s.* INTO stored FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name FOR NO KEY UPDATE;
    IF stored.type <> 'join' OR stored.state <> 'waiting' THEN
        RETURN stored;
    END IF;
    is_open := "rota".has_open_dependency(of_job, of_name);
    IF NOT is_open THEN
        -- A job that did not succeed may be retried at this moment.
        SELECT count(*) > count(locked.state) INTO is_open
        FROM (SELECT d.state FROM "rota".dependencies AS d
              WHERE d.job_id = of_job AND d.step = of_name AND d.state IS DISTINCT FROM 'done' FOR UPDATE) AS locked;
    END IF;
    IF is_open THEN
        UPDATE "rota".steps AS s SET due_at = NULL
        WHERE s.job_id = of_job AND s.name = of_name AND s.due_at IS NOT NULL;
        stored.due_at := NULL;
        RETURN stored;
    END IF;
    UPDATE "rota".dependencies AS d SET final = true
    WHERE d.job_id = of_job AND d.step = of_name AND d.state <> 'done';
    SELECT max(coalesce((SELECT e.finished_at FROM "rota".ended_jobs AS e WHERE e.id = d.awaited_id), stored.due_at))
    INTO last_end FROM "rota".dependencies AS d WHERE d.job_id = of_job AND d.step = of_name;
    UPDATE "rota".steps AS s SET state = 'done', epoch = of_epoch, ended_at = clock, due_at = last_end
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO stored;
    RETURN stored;
END
$$;


--
-- Name: write_receive(uuid, bigint, text, integer, text, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.write_receive(of_job uuid, of_epoch bigint, of_name text, of_number integer, of_topic text, due timestamp with time zone, clock timestamp with time zone) RETURNS rota.steps
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    step    "rota".steps;
    message "rota".messages;
BEGIN
    INSERT INTO "rota".mailboxes AS b VALUES (of_job, 0)
    ON CONFLICT (job_id) DO UPDATE SET last_number = b.last_number;
    INSERT INTO "rota".steps AS s (job_id, name, number, type, state, epoch, started_at, due_at, timeout_at, topic)
    VALUES (of_job, of_name, of_number, 'receive', 'waiting', of_epoch, clock, due, due, of_topic)
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = of_number, type = 'receive', state = 'waiting', epoch = of_epoch, started_at = clock, due_at = due,
        timeout_at = due, topic = of_topic, result = NULL, ended_at = NULL
    WHERE s.number IS NULL
    RETURNING s.* INTO step;
    IF NOT FOUND THEN
        SELECT s.* INTO step FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    END IF;
    IF step.type <> 'receive' OR step.state <> 'waiting' OR step.abandoned THEN
        RETURN step;
    END IF;
    SELECT m.* INTO message FROM "rota".messages AS m
    WHERE m.job_id = of_job AND m.name = of_topic AND m.value IS NOT NULL ORDER BY m.name, m.number LIMIT 1;
    IF step.started_at < clock AND step.timeout_at <= clock AND step.timeout_at < message.sent_at THEN
        message := NULL;
    END IF;
    IF message.number IS NOT NULL OR step.timeout_at <= clock THEN
        UPDATE "rota".steps AS s
        SET state = CASE WHEN message.number IS NULL THEN 'timed_out' ELSE 'done' END, epoch = of_epoch,
            ended_at = coalesce(message.sent_at, clock), due_at = s.timeout_at, topic = of_topic,
            result = message.value, result_notes = message.notes, message_number = message.number
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    ELSIF (step.due_at, step.topic) IS DISTINCT FROM (step.timeout_at, of_topic) THEN
        -- Another receive has taken the message that woke this one, or the handler's code has changed.
        UPDATE "rota".steps AS s SET due_at = s.timeout_at, topic = of_topic
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    END IF;
    IF message.key IS NOT NULL THEN
        UPDATE "rota".messages AS m SET value = NULL, notes = NULL WHERE m.job_id = of_job AND m.number = message.number;
    ELSIF message.number IS NOT NULL THEN
        DELETE FROM "rota".messages AS m WHERE m.job_id = of_job AND m.number = message.number;
    END IF;
    RETURN step;
END
$$;


--
-- Name: write_wait(uuid, bigint, text, integer, text, timestamp with time zone, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.write_wait(of_job uuid, of_epoch bigint, of_name text, of_number integer, of_type text, due timestamp with time zone, clock timestamp with time zone) RETURNS rota.steps
    LANGUAGE plpgsql
    SET lock_timeout TO '500ms'
    AS $$
DECLARE
    step "rota".steps;
BEGIN
    INSERT INTO "rota".steps AS s (job_id, name, number, type, state, epoch, started_at, due_at)
    VALUES (of_job, of_name, of_number, of_type, 'waiting', of_epoch, clock, due)
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = of_number, type = of_type, epoch = of_epoch, started_at = clock,
        state = CASE of_type WHEN 'wait' THEN s.state ELSE 'waiting' END,
        result = CASE of_type WHEN 'wait' THEN s.result END,
        ended_at = CASE of_type WHEN 'wait' THEN s.ended_at END,
        due_at = CASE of_type WHEN 'sleep' THEN due END
    WHERE s.number IS NULL
    RETURNING s.* INTO step;
    IF NOT FOUND THEN
        SELECT s.* INTO step FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    END IF;
    IF (step.type = of_type AND step.state = 'waiting' AND step.due_at <= clock) IS NOT TRUE THEN
        RETURN step;
    END IF;
    IF of_type = 'sleep' OR "rota".try_lock_signal(of_job, of_name) THEN
        UPDATE "rota".steps AS s
        SET state = CASE of_type WHEN 'sleep' THEN 'done' ELSE 'timed_out' END, epoch = of_epoch, ended_at = clock
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    ELSE
        -- An open transaction has sent the signal in time. The wait cannot time out unless that is rolled back.
        UPDATE "rota".steps AS s SET due_at = clock + interval '1 second'
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    END IF;
    RETURN step;
END
$$;


--
-- Name: xact_status(xid8); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.xact_status(xact_id xid8) RETURNS text
    LANGUAGE plpgsql STRICT
    AS $$
BEGIN
    RETURN coalesce(pg_xact_status(xact_id), 'committed');
EXCEPTION WHEN invalid_parameter_value THEN
    RETURN 'committed';
END
$$;


--
-- Name: all_bulk_actions; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.all_bulk_actions (
    id uuid NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    as_of timestamp with time zone NOT NULL,
    progressed_at timestamp with time zone DEFAULT now() NOT NULL,
    ended_at timestamp with time zone,
    claimed_at timestamp with time zone,
    total bigint NOT NULL,
    total_exact boolean NOT NULL,
    "position" uuid,
    action text NOT NULL,
    state text DEFAULT 'running'::text NOT NULL,
    tenant text,
    created_by text NOT NULL,
    aborted_by text,
    claimed_by text,
    error text,
    filter jsonb NOT NULL,
    outcomes jsonb DEFAULT '{}'::jsonb NOT NULL,
    skipped jsonb DEFAULT '[]'::jsonb NOT NULL,
    to_queue text,
    CONSTRAINT bulk_actions_state CHECK ((state = ANY (ARRAY['running'::text, 'done'::text, 'aborted'::text, 'failed'::text])))
)
WITH (fillfactor='50');


--
-- Name: auth_failures; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.auth_failures (
    name_hash bytea NOT NULL,
    failures integer NOT NULL,
    locked boolean NOT NULL,
    expires_at timestamp with time zone NOT NULL
);


--
-- Name: batches; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.batches (
    id uuid NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    ended_at timestamp with time zone,
    jobs integer NOT NULL,
    done integer,
    failed integer,
    cancelled integer,
    expired integer,
    then_kind text,
    then_payload jsonb,
    then_priority integer,
    then_tenant text,
    then_max_tries integer,
    then_trace text,
    then_id uuid,
    then_timeout_s double precision,
    then_parent_id uuid,
    then_conditions jsonb
);


--
-- Name: bulk_actions; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.bulk_actions (
    id uuid,
    created_at timestamp with time zone DEFAULT now(),
    as_of timestamp with time zone,
    progressed_at timestamp with time zone DEFAULT now(),
    ended_at timestamp with time zone,
    claimed_at timestamp with time zone,
    total bigint,
    total_exact boolean,
    "position" uuid,
    action text,
    state text DEFAULT 'running'::text,
    tenant text,
    created_by text,
    aborted_by text,
    claimed_by text,
    error text,
    filter jsonb,
    outcomes jsonb DEFAULT '{}'::jsonb,
    skipped jsonb DEFAULT '[]'::jsonb,
    to_queue text,
    CONSTRAINT bulk_actions_state CHECK ((state = ANY (ARRAY['running'::text, 'done'::text, 'aborted'::text, 'failed'::text])))
)
INHERITS (rota.all_bulk_actions)
WITH (fillfactor='50');


--
-- Name: celery_bindings; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_bindings (
    exchange text NOT NULL,
    routing_key text NOT NULL,
    queue text NOT NULL,
    holder text NOT NULL,
    exchange_type text NOT NULL,
    expires_at timestamp with time zone,
    old_broker text DEFAULT ''::text NOT NULL
);


--
-- Name: celery_chord_parts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_chord_parts (
    chord_id text NOT NULL COLLATE pg_catalog."C",
    task_id text NOT NULL COLLATE pg_catalog."C",
    group_index integer,
    returned_at timestamp with time zone DEFAULT now() NOT NULL,
    value bytea NOT NULL
);


--
-- Name: celery_chords; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_chords (
    id text NOT NULL COLLATE pg_catalog."C",
    run uuid DEFAULT gen_random_uuid() NOT NULL,
    size integer,
    added integer DEFAULT 0 NOT NULL,
    returned integer DEFAULT 0 NOT NULL,
    changed_at timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: celery_messages; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.celery_messages (
    address text NOT NULL,
    id bigint NOT NULL,
    envelope text NOT NULL,
    expires_at timestamp with time zone DEFAULT (now() + '00:05:00'::interval) NOT NULL
);


--
-- Name: celery_messages_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.celery_messages ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.celery_messages_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: celery_old_brokers; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_old_brokers (
    description text NOT NULL,
    seen_at timestamp with time zone NOT NULL
);


--
-- Name: celery_schedules; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_schedules (
    name text NOT NULL,
    task text NOT NULL,
    holder uuid NOT NULL,
    held_until timestamp with time zone NOT NULL,
    last_run_at timestamp with time zone DEFAULT now() NOT NULL,
    ran_in_worker boolean DEFAULT false NOT NULL,
    next_run uuid DEFAULT gen_random_uuid() NOT NULL
)
WITH (fillfactor='50');


--
-- Name: celery_subscriptions; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.celery_subscriptions (
    address text NOT NULL,
    exchange text,
    pattern text NOT NULL,
    node text,
    queues text[],
    holders text[],
    expires_at timestamp with time zone NOT NULL
);


--
-- Name: celery_unreported; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_unreported (
    job_id uuid NOT NULL,
    held_until timestamp with time zone DEFAULT now() NOT NULL
);


--
-- Name: celery_values; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.celery_values (
    key text NOT NULL COLLATE pg_catalog."C",
    value bytea NOT NULL,
    expires_at timestamp with time zone
);


--
-- Name: gateways; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.gateways (
    instance text NOT NULL,
    address text NOT NULL,
    seen_at timestamp with time zone NOT NULL,
    housekeeping_failures jsonb,
    lists_runners boolean DEFAULT false NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


--
-- Name: runner_connections; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.runner_connections (
    runner_id text NOT NULL,
    gateway_instance text NOT NULL,
    target text NOT NULL,
    org_id text,
    job_types text[] NOT NULL,
    runtime_digest text,
    fontset_key numeric[],
    output_bytes_max bigint NOT NULL,
    templates text[],
    labels text[] NOT NULL,
    declined uuid[] DEFAULT '{}'::uuid[] NOT NULL,
    takes_work boolean NOT NULL,
    slots integer NOT NULL,
    org_cap integer,
    build text,
    stopped_at timestamp with time zone
);


--
-- Name: connected_runners; Type: VIEW; Schema: rota; Owner: -
--

CREATE VIEW rota.connected_runners AS
 SELECT c.runner_id,
    c.gateway_instance,
    c.target,
    c.org_id,
    c.job_types,
    c.runtime_digest,
    c.fontset_key,
    c.output_bytes_max,
    c.templates,
    c.labels,
    c.declined,
    c.takes_work,
    c.slots,
    c.org_cap,
    GREATEST((c.slots - COALESCE(((( SELECT jsonb_object_agg(held.leased_by, held.jobs) AS jsonb_object_agg
           FROM ( SELECT o.leased_by,
                    count(*) AS jobs
                   FROM rota.open_jobs o
                  WHERE ((o.state = 'leased'::text) AND (o.place <> 'worker'::text))
                  GROUP BY o.leased_by) held) ->> ('runner:'::text || c.runner_id)))::bigint, (0)::bigint)), (0)::bigint) AS free_slots,
    c.build
   FROM rota.runner_connections c
  WHERE (c.gateway_instance = ANY (ARRAY( SELECT g.instance
           FROM rota.gateways g
          WHERE (g.seen_at >= (now() - '00:00:30'::interval))
          ORDER BY g.instance)));


--
-- Name: console_accounts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.console_accounts (
    id bigint NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    role text NOT NULL,
    tenant text,
    payloads boolean NOT NULL,
    password_hash text,
    sso boolean NOT NULL,
    sso_subject text,
    sso_issuer text,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    last_login_at timestamp with time zone,
    CONSTRAINT console_accounts_role CHECK ((role = ANY (ARRAY['viewer'::text, 'operator'::text, 'admin'::text]))),
    CONSTRAINT console_accounts_tenant_not_empty CHECK ((tenant <> ''::text))
);


--
-- Name: console_account_details; Type: VIEW; Schema: rota; Owner: -
--

CREATE VIEW rota.console_account_details AS
 SELECT a.id,
    a.name,
    a.role,
    a.tenant,
    a.payloads,
    (a.password_hash IS NOT NULL) AS has_password,
    a.sso,
    a.sso_subject,
    a.created_at,
    a.last_login_at,
    ( SELECT f.expires_at
           FROM rota.auth_failures f
          WHERE ((f.name_hash = sha256(convert_to(a.name, 'UTF8'::name))) AND f.locked AND (f.expires_at > now()))) AS locked_until
   FROM rota.console_accounts a;


--
-- Name: console_accounts_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.console_accounts ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.console_accounts_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: console_audit; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.console_audit (
    id bigint NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    actor text NOT NULL,
    token text,
    tenant text,
    action text NOT NULL,
    outcome text NOT NULL,
    address text,
    details jsonb NOT NULL
);


--
-- Name: console_audit_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.console_audit ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.console_audit_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: console_links; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.console_links (
    secret_hash bytea NOT NULL,
    account_id bigint NOT NULL,
    expires_at timestamp with time zone NOT NULL
);


--
-- Name: console_sessions; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.console_sessions (
    secret_hash bytea NOT NULL,
    account_id bigint NOT NULL,
    used_at timestamp with time zone DEFAULT now() NOT NULL,
    idle interval NOT NULL,
    expires_at timestamp with time zone NOT NULL
);


--
-- Name: console_tokens; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.console_tokens (
    id bigint NOT NULL,
    secret_hash bytea NOT NULL,
    account_id bigint NOT NULL,
    name text NOT NULL,
    role text NOT NULL,
    tenant text,
    payloads boolean NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    used_at timestamp with time zone,
    expires_at timestamp with time zone,
    CONSTRAINT console_tokens_role CHECK ((role = ANY (ARRAY['viewer'::text, 'operator'::text, 'admin'::text]))),
    CONSTRAINT console_tokens_tenant_not_empty CHECK ((tenant <> ''::text))
);


--
-- Name: console_tokens_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.console_tokens ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.console_tokens_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: crowded_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.crowded_jobs (
    job_id uuid NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL
);


--
-- Name: deleted_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.deleted_jobs (
    job_id uuid NOT NULL
);


--
-- Name: dependencies; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.dependencies (
    job_id uuid NOT NULL,
    awaited_id uuid NOT NULL,
    "position" integer NOT NULL,
    cancels boolean DEFAULT false NOT NULL,
    final boolean DEFAULT false NOT NULL,
    type text NOT NULL,
    step text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL,
    state text,
    error text,
    result jsonb,
    other_tenant boolean DEFAULT false NOT NULL,
    result_notes text
)
WITH (autovacuum_vacuum_scale_factor='0.05', autovacuum_vacuum_threshold='2000');


--
-- Name: dependency_changes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.dependency_changes (
    xact xid8 DEFAULT pg_current_xact_id() NOT NULL,
    id bigint NOT NULL,
    job_id uuid NOT NULL,
    at timestamp with time zone,
    is_dependent boolean DEFAULT false NOT NULL,
    suspended_epoch bigint
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0');


--
-- Name: dependency_changes_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.dependency_changes ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.dependency_changes_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: disabled_organisations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.disabled_organisations (
    org_id text NOT NULL,
    disabled_at timestamp with time zone NOT NULL,
    reason text
);


--
-- Name: ended_changes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.ended_changes (
    finished_at timestamp with time zone NOT NULL,
    jobs integer NOT NULL,
    charted boolean NOT NULL,
    wait_s double precision,
    kind text NOT NULL,
    state text NOT NULL,
    tenant text,
    retried integer DEFAULT 0 NOT NULL,
    run_s double precision
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000');

ALTER TABLE ONLY rota.ended_changes REPLICA IDENTITY FULL;


--
-- Name: ended_counts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.ended_counts (
    scope text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL,
    state text NOT NULL,
    jobs bigint NOT NULL
)
WITH (fillfactor='70');


--
-- Name: ended_series; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.ended_series (
    step_s integer NOT NULL,
    at timestamp with time zone NOT NULL,
    scope text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    done bigint NOT NULL,
    failed bigint NOT NULL,
    started bigint NOT NULL,
    wait_s double precision NOT NULL,
    retried bigint DEFAULT 0 NOT NULL,
    timed bigint DEFAULT 0 NOT NULL,
    run_s double precision DEFAULT 0 NOT NULL
)
WITH (fillfactor='80');


--
-- Name: error_totals; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.error_totals (
    tries bigint NOT NULL,
    failed bigint NOT NULL,
    first_seen_at timestamp with time zone,
    last_seen_at timestamp with time zone,
    last_tenant text,
    kind text,
    fingerprint text NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL
)
WITH (autovacuum_vacuum_threshold='500', autovacuum_vacuum_scale_factor='0.02');


--
-- Name: failing_machines; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.failing_machines (
    pool text NOT NULL,
    service text NOT NULL,
    machine text NOT NULL,
    failing_since timestamp with time zone NOT NULL,
    failed_at timestamp with time zone NOT NULL,
    last_error text NOT NULL,
    strikes text[] DEFAULT '{}'::text[] NOT NULL,
    only_tenant text,
    resting_since timestamp with time zone,
    trials integer DEFAULT 0 NOT NULL,
    trial_at timestamp with time zone,
    refused_at timestamp with time zone
);


--
-- Name: failure_handlers; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.failure_handlers (
    holder text NOT NULL,
    kinds jsonb NOT NULL,
    seen_at timestamp with time zone NOT NULL
);


--
-- Name: forever_keys; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.forever_keys (
    dedupe_key text NOT NULL,
    job_id uuid NOT NULL,
    created_at timestamp with time zone NOT NULL
);


--
-- Name: job_errors; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.job_errors (
    job_id uuid NOT NULL,
    epoch bigint NOT NULL,
    tries integer NOT NULL,
    latest boolean NOT NULL,
    failed boolean NOT NULL,
    fingerprint text NOT NULL,
    tenant text NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Name: job_logs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.job_logs (
    job_id uuid NOT NULL,
    epoch bigint NOT NULL,
    number integer NOT NULL,
    logged_at timestamp with time zone NOT NULL,
    level text NOT NULL,
    event text NOT NULL,
    fields jsonb
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Name: key_holds_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.key_holds ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.key_holds_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: last_recipients; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.last_recipients (
    job_id uuid NOT NULL,
    is_changed boolean DEFAULT false NOT NULL,
    dedupe_key text NOT NULL
)
WITH (fillfactor='70');


--
-- Name: lease_generations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.lease_generations (
    kind text NOT NULL,
    generation bigint NOT NULL,
    earlier bigint[] NOT NULL
)
WITH (autovacuum_vacuum_threshold='500', autovacuum_vacuum_scale_factor='0');


--
-- Name: limit_overrides; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.limit_overrides (
    kind text NOT NULL,
    worker_limit integer,
    fleet_limit integer,
    rate_count integer,
    rate_s double precision,
    set_by text NOT NULL,
    set_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT limit_overrides_check CHECK (((rate_count IS NULL) = (rate_s IS NULL))),
    CONSTRAINT limit_overrides_fleet_limit_check CHECK (((fleet_limit >= 1) AND (fleet_limit <= 100000))),
    CONSTRAINT limit_overrides_rate_count_check CHECK (((rate_count >= 1) AND (rate_count <= 1000000))),
    CONSTRAINT limit_overrides_rate_s_check CHECK (((rate_s >= (1)::double precision) AND (rate_s <= (86400)::double precision))),
    CONSTRAINT limit_overrides_worker_limit_check CHECK (((worker_limit >= 1) AND (worker_limit <= 100000)))
);


--
-- Name: machine_failures; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.machine_failures (
    work text NOT NULL,
    pool text NOT NULL,
    service text NOT NULL,
    machine text NOT NULL,
    call text NOT NULL,
    failed_at timestamp with time zone NOT NULL,
    blamed boolean DEFAULT true NOT NULL
);


--
-- Name: mailboxes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.mailboxes (
    job_id uuid NOT NULL,
    last_number bigint NOT NULL
)
WITH (fillfactor='70');


--
-- Name: messages; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.messages (
    job_id uuid NOT NULL,
    number bigint NOT NULL,
    sent_at timestamp with time zone NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    key text COLLATE pg_catalog."C",
    value text,
    notes text
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='2000');


--
-- Name: migrations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.migrations (
    number integer NOT NULL,
    name text NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL,
    applied_by text NOT NULL,
    oldest_program integer,
    checksums text[],
    grants_pending boolean,
    checked_roles oid[]
);


--
-- Name: pairing_codes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pairing_codes (
    selector text NOT NULL,
    code_hash bytea NOT NULL,
    org_id text NOT NULL,
    name text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    used_at timestamp with time zone,
    device_id text
);


--
-- Name: passes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.passes (
    name text NOT NULL,
    schedule text NOT NULL,
    priority integer NOT NULL,
    due_at timestamp with time zone NOT NULL,
    created_at timestamp with time zone NOT NULL,
    missing_since timestamp with time zone,
    removed_at timestamp with time zone,
    extra boolean NOT NULL,
    expires_s double precision
);


--
-- Name: paused_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.paused_jobs (
    pause text NOT NULL COLLATE pg_catalog."C",
    urgency bigint NOT NULL,
    due_at timestamp with time zone NOT NULL,
    job_id uuid NOT NULL
);


--
-- Name: pending_messages; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.pending_messages (
    sender xid8 DEFAULT pg_current_xact_id() NOT NULL,
    number bigint NOT NULL,
    job_id uuid NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    key text COLLATE pg_catalog."C",
    value text,
    at timestamp with time zone,
    unread bigint,
    bytes bigint,
    previous tid,
    notes text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', vacuum_truncate='false');


--
-- Name: pending_messages_number_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.pending_messages ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.pending_messages_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: pending_signals; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.pending_signals (
    job_id uuid NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    value text,
    at timestamp with time zone,
    notes text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', vacuum_truncate='false');


--
-- Name: pending_successes; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pending_successes (
    job_id uuid NOT NULL,
    epoch bigint NOT NULL,
    result jsonb,
    follow_ups jsonb[],
    payloads jsonb[],
    result_notes text
);


--
-- Name: pending_wakes; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.pending_wakes (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    job_id uuid NOT NULL,
    names text[],
    at timestamp with time zone
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', vacuum_truncate='false');


--
-- Name: pool_credentials; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pool_credentials (
    credential_hash bytea NOT NULL,
    created_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone
);


--
-- Name: queue_pauses; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.queue_pauses (
    name text NOT NULL,
    note text,
    paused_by text NOT NULL,
    paused_at timestamp with time zone NOT NULL,
    until timestamp with time zone,
    guessed boolean DEFAULT false NOT NULL
);


--
-- Name: queued_counts; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.queued_counts (
    scope text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL,
    jobs bigint NOT NULL,
    due bigint NOT NULL,
    oldest_due_at timestamp with time zone,
    counted_at timestamp with time zone NOT NULL,
    recount_at timestamp with time zone NOT NULL,
    retrying bigint DEFAULT 0 NOT NULL,
    suspended bigint DEFAULT 0 NOT NULL,
    keyed bigint DEFAULT 0 NOT NULL,
    queues jsonb
);


--
-- Name: retention; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.retention (
    kind text NOT NULL,
    keep_s double precision,
    keep_failed_s double precision
);


--
-- Name: rollup; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.rollup (
    only_row boolean DEFAULT true NOT NULL,
    counted_before timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    goal timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    writers text[] DEFAULT '{}'::text[] NOT NULL,
    rolled_at timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    measured_before timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    id_skew_s double precision DEFAULT 0 NOT NULL,
    CONSTRAINT rollup_only_row_check CHECK (only_row)
);


--
-- Name: rollup_watermark; Type: SEQUENCE; Schema: rota; Owner: -
--

CREATE SEQUENCE rota.rollup_watermark
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


--
-- Name: runner_audit; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_audit (
    id bigint NOT NULL,
    at timestamp with time zone NOT NULL,
    org_id text,
    event text NOT NULL,
    runner_id text,
    job_id uuid,
    detail text
);


--
-- Name: runner_audit_id_seq; Type: SEQUENCE; Schema: rota; Owner: -
--

ALTER TABLE rota.runner_audit ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME rota.runner_audit_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: runner_jobs; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_jobs (
    job_id uuid NOT NULL,
    idempotency_key text NOT NULL,
    execution_id text NOT NULL,
    execution_job uuid,
    execution_epoch bigint,
    runtime_digest text,
    fontset_version text,
    fontset_key numeric[],
    output_bytes_max bigint NOT NULL,
    timeout_s integer NOT NULL,
    idle_s integer NOT NULL,
    one_shot boolean NOT NULL,
    runner_id text,
    gateway_instance text,
    session_id uuid,
    accepted_at timestamp with time zone,
    deadline_at timestamp with time zone,
    cancel_reason text,
    failure_class text,
    failure_code text,
    failure_retryable boolean,
    claimed_class text,
    staging_next bigint DEFAULT 0 NOT NULL,
    usage_recorded boolean DEFAULT false NOT NULL,
    created_at timestamp with time zone NOT NULL,
    price numeric,
    units jsonb,
    ran_before boolean DEFAULT false NOT NULL,
    engine_lease_s integer,
    engine_until timestamp with time zone,
    template text,
    work_key text,
    required_labels text[] DEFAULT '{}'::text[] NOT NULL,
    preferred_labels text[] DEFAULT '{}'::text[] NOT NULL,
    last_try boolean DEFAULT false NOT NULL,
    counts_backlog boolean,
    unserved_at timestamp with time zone,
    refusing_builds text[],
    rerun boolean,
    interrupted_op text
)
WITH (fillfactor='80');


--
-- Name: usage_records; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.usage_records (
    job_id uuid NOT NULL,
    org_id text NOT NULL,
    target text NOT NULL,
    job_type text NOT NULL,
    units jsonb NOT NULL,
    credits numeric NOT NULL,
    outcome text NOT NULL,
    failure_class text,
    recorded_at timestamp with time zone NOT NULL
);


--
-- Name: runner_credits; Type: VIEW; Schema: rota; Owner: -
--

CREATE VIEW rota.runner_credits AS
 SELECT o.id AS job_id,
    o.tenant AS org_id,
    o.place AS target,
    o.kind AS job_type,
    'reserved'::text AS state,
    COALESCE(r.price, (0)::numeric) AS reserved,
    (0)::numeric AS settled,
    NULL::timestamp with time zone AS settled_at
   FROM (rota.runner_jobs r
     JOIN rota.open_jobs o ON ((o.id = r.job_id)))
  WHERE (NOT r.usage_recorded)
UNION ALL
 SELECT u.job_id,
    u.org_id,
    u.target,
    u.job_type,
        CASE u.failure_class
            WHEN 'platform'::text THEN 'refunded'::text
            ELSE 'charged'::text
        END AS state,
    0 AS reserved,
    u.credits AS settled,
    u.recorded_at AS settled_at
   FROM rota.usage_records u;


--
-- Name: runner_devices; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_devices (
    device_id text NOT NULL,
    org_id text NOT NULL,
    name text NOT NULL,
    public_key bytea NOT NULL,
    previous_key bytea,
    previous_until timestamp with time zone,
    capabilities jsonb,
    created_at timestamp with time zone NOT NULL,
    seen_at timestamp with time zone,
    revoked_at timestamp with time zone,
    CONSTRAINT runner_devices_key CHECK ((octet_length(public_key) = 32))
);


--
-- Name: runner_nonces; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_nonces (
    device_id text NOT NULL,
    nonce text NOT NULL,
    seen_at timestamp with time zone NOT NULL
)
WITH (autovacuum_vacuum_threshold='1000', autovacuum_vacuum_scale_factor='0');


--
-- Name: runner_rejections; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_rejections (
    job_id uuid NOT NULL,
    runner_id text NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: runner_sessions; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.runner_sessions (
    session_id uuid NOT NULL,
    job_id uuid NOT NULL,
    lease_epoch bigint NOT NULL,
    execution_id text NOT NULL,
    runner_id text NOT NULL,
    gateway_instance text NOT NULL,
    opened_at timestamp with time zone NOT NULL,
    closed_at timestamp with time zone,
    closed_reason text
);


--
-- Name: sanitized_copy; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.sanitized_copy (
    id uuid DEFAULT gen_random_uuid() NOT NULL
);


--
-- Name: servers; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.servers (
    holder text NOT NULL,
    host text NOT NULL,
    pid integer NOT NULL,
    version text NOT NULL,
    role text NOT NULL,
    settings_digest text NOT NULL,
    kinds jsonb NOT NULL,
    running jsonb NOT NULL,
    passes jsonb NOT NULL,
    draining boolean NOT NULL,
    started_at timestamp with time zone NOT NULL,
    seen_at timestamp with time zone NOT NULL,
    limits jsonb DEFAULT '{}'::jsonb NOT NULL,
    facts jsonb DEFAULT '{}'::jsonb NOT NULL,
    declared jsonb,
    housekeeping_failures jsonb,
    settings jsonb,
    pass_expiries jsonb,
    program integer,
    handler_waits jsonb,
    uncompared_settings text[]
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


--
-- Name: session_callers; Type: VIEW; Schema: rota; Owner: -
--

CREATE VIEW rota.session_callers AS
 SELECT o.id AS caller_id,
    o.kind AS task,
    COALESCE(o.tenant, ''::text) AS caller_tenant,
    o.priority AS caller_priority,
    (s.tenant = COALESCE(o.tenant, 'default'::text)) AS is_for_tenant,
    (s.tenant IN ( SELECT disabled_organisations.org_id
           FROM rota.disabled_organisations)) AS is_disabled,
    ( SELECT count(*) AS count
           FROM rota.open_jobs h
          WHERE ((h.state = 'leased'::text) AND (h.place <> 'worker'::text) AND (h.place = 'CloudPool'::text) AND (h.tenant = s.tenant))) AS pool_slots,
    s.state,
    s.place,
    s.tenant,
    s.kind,
    s.unserved_at,
    r.job_id,
    r.execution_id,
    r.execution_job,
    r.execution_epoch,
    r.runtime_digest,
    r.fontset_version,
    r.fontset_key,
    r.template,
    r.output_bytes_max,
    r.required_labels,
    r.last_try,
    r.counts_backlog,
    r.refusing_builds
   FROM ((( SELECT open_jobs.id,
            open_jobs.state,
            open_jobs.place,
            open_jobs.tenant,
            open_jobs.kind,
            NULL::timestamp with time zone AS unserved_at
           FROM rota.open_jobs
          WHERE ((open_jobs.state = 'queued'::text) AND (open_jobs.place <> 'worker'::text))
        UNION ALL
         SELECT open_jobs.id,
            open_jobs.state,
            open_jobs.place,
            open_jobs.tenant,
            open_jobs.kind,
            NULL::timestamp with time zone
           FROM rota.open_jobs
          WHERE ((open_jobs.state = 'leased'::text) AND (open_jobs.place <> 'worker'::text))
        UNION ALL
         SELECT u.job_id,
            'unserved'::text,
            e.place,
            e.tenant,
            e.kind,
            u.unserved_at
           FROM (rota.runner_jobs u
             CROSS JOIN LATERAL ( SELECT ended_jobs.place,
                    ended_jobs.tenant,
                    ended_jobs.kind
                   FROM rota.ended_jobs
                  WHERE (ended_jobs.id = u.job_id)
                 OFFSET 0) e)
          WHERE (u.unserved_at IS NOT NULL)) s
     CROSS JOIN LATERAL ( SELECT runner_jobs.job_id,
            runner_jobs.execution_id,
            runner_jobs.execution_job,
            runner_jobs.execution_epoch,
            runner_jobs.runtime_digest,
            runner_jobs.fontset_version,
            runner_jobs.fontset_key,
            runner_jobs.template,
            runner_jobs.output_bytes_max,
            runner_jobs.required_labels,
            runner_jobs.last_try,
            runner_jobs.counts_backlog,
            runner_jobs.refusing_builds
           FROM rota.runner_jobs
          WHERE (runner_jobs.job_id = s.id)
         OFFSET 0) r)
     CROSS JOIN LATERAL ( SELECT open_jobs.id,
            open_jobs.kind,
            open_jobs.tenant,
            open_jobs.priority,
            open_jobs.state,
            open_jobs.lease_epoch,
            open_jobs.run_after
           FROM rota.open_jobs
          WHERE (open_jobs.id = r.execution_job)
         OFFSET 0) o)
  WHERE
        CASE
            WHEN (s.unserved_at IS NULL) THEN true
            WHEN (o.state = 'queued'::text) THEN ((o.lease_epoch = r.execution_epoch) AND (o.run_after <= (now() + '00:01:01'::interval)))
            WHEN (o.lease_epoch = r.execution_epoch) THEN (s.unserved_at >= (now() - '00:00:05'::interval))
            ELSE (o.lease_epoch = (r.execution_epoch + 1))
        END;


--
-- Name: standby_enqueues; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.standby_enqueues (
    job_id uuid NOT NULL,
    id uuid NOT NULL,
    sent_at timestamp with time zone NOT NULL,
    last_number bigint NOT NULL,
    gone bigint,
    after_cancel boolean NOT NULL,
    dedupe_key text NOT NULL,
    numbers bigint[] NOT NULL,
    signals text[] NOT NULL,
    options jsonb NOT NULL,
    payload jsonb NOT NULL
);


--
-- Name: step_generations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.step_generations (
    job_id uuid NOT NULL,
    generation integer NOT NULL,
    repeated text[]
);


--
-- Name: stream_items; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.stream_items (
    job_id uuid NOT NULL,
    number bigint NOT NULL,
    epoch bigint NOT NULL,
    emitted_at timestamp with time zone NOT NULL,
    tries integer NOT NULL,
    place integer,
    after_step text COLLATE pg_catalog."C",
    step text,
    value text NOT NULL
);


--
-- Name: streams; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.streams (
    job_id uuid NOT NULL,
    items bigint DEFAULT 0 NOT NULL,
    bytes bigint DEFAULT 0 NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL,
    sequence bigint DEFAULT 0 NOT NULL,
    retried_at bigint DEFAULT 0 NOT NULL,
    is_full boolean DEFAULT false NOT NULL,
    has_steps boolean DEFAULT false NOT NULL
)
WITH (fillfactor='70');


--
-- Name: throttle_keys; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.throttle_keys (
    dedupe_key text NOT NULL,
    job_id uuid NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: tries; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.tries (
    job_id uuid NOT NULL,
    epoch bigint NOT NULL,
    started_at timestamp with time zone NOT NULL,
    progress_at timestamp with time zone,
    ended_at timestamp with time zone NOT NULL,
    stopped_at timestamp with time zone,
    holder text NOT NULL,
    ended text NOT NULL,
    error text,
    error_class text,
    fingerprint text,
    traceback text,
    end_reason text,
    failed_step text,
    undo_jobs uuid[]
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Name: waiting; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.waiting (
    holder text NOT NULL,
    kinds text[] NOT NULL,
    until timestamp with time zone NOT NULL,
    muted text[],
    muted_until timestamp with time zone,
    queues text[],
    no_slot text[],
    has_jobs boolean DEFAULT false NOT NULL,
    listens boolean DEFAULT true NOT NULL
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


--
-- Name: webhook_emitted_events; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.webhook_emitted_events (
    id uuid NOT NULL,
    created_at timestamp with time zone NOT NULL,
    type text NOT NULL,
    tenant text,
    alert_key text,
    body text NOT NULL
);


--
-- Name: webhook_event_deliveries; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.webhook_event_deliveries (
    id uuid NOT NULL,
    target_id uuid NOT NULL,
    event_id uuid NOT NULL,
    job_id uuid,
    changed_at timestamp with time zone DEFAULT now() NOT NULL,
    state text NOT NULL,
    CONSTRAINT webhook_event_deliveries_state CHECK ((state = ANY ('{pending,delivered,failed,held}'::text[])))
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Name: webhook_headers; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.webhook_headers (
    target_id uuid NOT NULL,
    header_values text[] NOT NULL
);


--
-- Name: webhook_secrets; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.webhook_secrets (
    target_id uuid NOT NULL,
    expires_at timestamp with time zone DEFAULT 'infinity'::timestamp with time zone NOT NULL,
    key bytea NOT NULL
);

ALTER TABLE ONLY rota.webhook_secrets REPLICA IDENTITY FULL;


--
-- Name: webhook_targets; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.webhook_targets (
    id uuid NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    disabled_at timestamp with time zone,
    failing_since timestamp with time zone,
    failures integer DEFAULT 0 NOT NULL,
    url text NOT NULL,
    tenant text,
    event_types text[] NOT NULL,
    description text NOT NULL,
    owners text[] NOT NULL,
    disabled_reason text,
    backoff_until timestamp with time zone,
    backoffs integer DEFAULT 0 NOT NULL,
    probed_at timestamp with time zone,
    counted_at timestamp with time zone,
    failed_delivery_id uuid,
    recovered_at timestamp with time zone,
    rate_per_second double precision,
    rate_opens_at timestamp with time zone,
    header_names text[] DEFAULT '{}'::text[] NOT NULL
);


--
-- Name: webhook_tries; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.webhook_tries (
    delivery_id uuid NOT NULL,
    target_id uuid NOT NULL,
    started_at timestamp with time zone NOT NULL,
    duration_s double precision,
    status integer,
    error text,
    response text
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='5000');


--
-- Data for Name: all_bulk_actions; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: auth_failures; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: batches; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.batches (id, created_at, ended_at, jobs, done, failed, cancelled, expired, then_kind, then_payload, then_priority, then_tenant, then_max_tries, then_trace, then_id, then_timeout_s, then_parent_id, then_conditions) VALUES ('81d7c9a2-dcaf-4b74-bfb3-9c9158d01fe0', '2027-01-05 20:41:27.609779+00', NULL, 2, NULL, NULL, NULL, NULL, 'printed', '{}', 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL);


--
-- Data for Name: bulk_actions; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: celery_bindings; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.celery_bindings (exchange, routing_key, queue, holder, exchange_type, expires_at, old_broker) VALUES ('orders', 'orders', 'orders', '', 'direct', NULL, 'server=:6379');
INSERT INTO rota.celery_bindings (exchange, routing_key, queue, holder, exchange_type, expires_at, old_broker) VALUES ('flour', 'flour.*', 'bakery', '', 'topic', NULL, '');


--
-- Data for Name: celery_chord_parts; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.celery_chord_parts (chord_id, task_id, group_index, returned_at, value) VALUES ('e2fb38f7-af40-49d3-9afe-6e001be28518', 'b269e5b2-256d-4328-aedc-de5b8e79f0f6', 0, '2027-01-05 20:41:54.04146+00', '\x5b2253554343455353222c205b312c20227265636f72646564225d5d');


--
-- Data for Name: celery_chords; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.celery_chords (id, run, size, added, returned, changed_at) VALUES ('e2fb38f7-af40-49d3-9afe-6e001be28518', '01be7b87-c799-4082-aa12-2fa5879a5637', 2, 0, 1, '2027-01-05 20:41:54.04146+00');


--
-- Data for Name: celery_messages; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: celery_old_brokers; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: celery_schedules; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.celery_schedules (name, task, holder, held_until, last_run_at, ran_in_worker, next_run) VALUES ('yearly', 'orders.note', 'a2d281bc-1f25-4643-87e6-8dd03d8e6831', '2027-01-05 20:41:54.321358+00', '2027-01-05 20:41:53.87682+00', false, '51cfafd9-ee3c-4254-9df9-dc5cf2e123d8');


--
-- Data for Name: celery_subscriptions; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: celery_unreported; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.celery_unreported (job_id, held_until) VALUES ('01a2e796-447f-7e7a-8924-b40bef0587e8', '2027-01-05 20:41:54.579725+00');


--
-- Data for Name: celery_values; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.celery_values (key, value, expires_at) VALUES ('celery-task-meta-finished', '\x7b22737461747573223a202253554343455353222c2022726573756c74223a205b2266696e6973686564222c20227265636f72646564225d2c202274726163656261636b223a206e756c6c2c20226368696c6472656e223a205b5d2c2022646174655f646f6e65223a2022323032372d30312d30355432303a34313a35342e3030323430312b30303a3030222c20227461736b5f6964223a202266696e6973686564227d', NULL);
INSERT INTO rota.celery_values (key, value, expires_at) VALUES ('celery-task-meta-b269e5b2-256d-4328-aedc-de5b8e79f0f6', '\x7b22737461747573223a202253554343455353222c2022726573756c74223a205b312c20227265636f72646564225d2c202274726163656261636b223a206e756c6c2c20226368696c6472656e223a205b5d2c2022646174655f646f6e65223a2022323032372d30312d30355432303a34313a35342e3032303733382b30303a3030222c202267726f75705f6964223a202265326662333866372d616634302d343964332d396166652d366530303162653238353138222c20227461736b5f6964223a202262323639653562322d323536642d343332382d616564632d646535623865373966306636227d', NULL);
INSERT INTO rota.celery_values (key, value, expires_at) VALUES ('celery-task-meta-c6038a83-0d57-40dc-99a0-531560f83643', '\x7b22737461747573223a202253554343455353222c2022726573756c74223a205b226669727374222c20227265636f72646564225d2c202274726163656261636b223a206e756c6c2c20226368696c6472656e223a205b5b5b2234323963356237312d376361332d343862322d383365632d396262656639323761373633222c206e756c6c5d2c206e756c6c5d5d2c2022646174655f646f6e65223a2022323032372d30312d30355432303a34313a35342e3038323630342b30303a3030222c20227461736b5f6964223a202263363033386138332d306435372d343064632d393961302d353331353630663833363433227d', NULL);
INSERT INTO rota.celery_values (key, value, expires_at) VALUES ('revoked:revoked', '\x30', '2027-01-05 23:41:54.577296+00');
INSERT INTO rota.celery_values (key, value, expires_at) VALUES ('celery-task-meta-revoked', '\x7b22737461747573223a20225245564f4b4544222c2022726573756c74223a207b226578635f74797065223a20225461736b5265766f6b65644572726f72222c20226578635f6d657373616765223a205b227265766f6b6564225d2c20226578635f6d6f64756c65223a202263656c6572792e657863657074696f6e73227d2c202274726163656261636b223a206e756c6c2c20226368696c6472656e223a206e756c6c2c2022646174655f646f6e65223a2022323032372d30312d30355432303a34313a35342e3539333331302b30303a3030222c20227461736b5f6964223a20227265766f6b6564227d', NULL);


--
-- Data for Name: console_accounts; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.console_accounts (id, name, role, tenant, payloads, password_hash, sso, sso_subject, sso_issuer, created_at, last_login_at) OVERRIDING SYSTEM VALUE VALUES (1, 'ops', 'admin', NULL, true, '$argon2id$v=19$m=65536,t=3,p=4$f1bQpUuaXPsPdDqiBHtKKQ$tgfsvKbm4BDE07dgn0980IZPhthsPhg5QKGMEqMq/Go', false, NULL, NULL, '2027-01-05 20:41:37.726289+00', NULL);
INSERT INTO rota.console_accounts (id, name, role, tenant, payloads, password_hash, sso, sso_subject, sso_issuer, created_at, last_login_at) OVERRIDING SYSTEM VALUE VALUES (2, 'guest', 'viewer', 'studio', false, NULL, false, NULL, NULL, '2027-01-05 20:41:37.780462+00', NULL);


--
-- Data for Name: console_audit; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (1, '2027-01-05 20:41:37.72976+00', 'operator@host', NULL, NULL, 'add_account', 'ok', 'command line', '{"sso": false, "name": "ops", "role": "admin", "payloads": true}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (2, '2027-01-05 20:41:37.785722+00', 'operator@host', NULL, NULL, 'add_account', 'ok', 'command line', '{"sso": false, "name": "guest", "role": "viewer", "tenant": "studio", "payloads": false}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (3, '2027-01-05 20:41:37.841182+00', 'operator@host', NULL, NULL, 'create_token', 'ok', 'command line', '{"id": 1, "name": "scripts", "role": "viewer", "tenant": "studio", "account": "guest", "payloads": false}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (4, '2027-01-05 20:41:51.029487+00', 'operator@host', NULL, NULL, 'pause_schedule', 'ok', 'command line', '{"name": "yearly"}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (5, '2027-01-05 20:41:51.142125+00', 'operator@host', NULL, NULL, 'set_limits', 'ok', 'command line', '{"kind": "notify", "rate_s": 60.0, "rate_count": 100, "fleet_limit": 3}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (6, '2027-01-05 20:41:54.803725+00', 'operator@host', NULL, NULL, 'set_key_limit', 'ok', 'command line', '{"key": "carrier", "changed": 1, "concurrency": 2}');


--
-- Data for Name: console_links; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: console_sessions; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: console_tokens; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.console_tokens (id, secret_hash, account_id, name, role, tenant, payloads, created_at, used_at, expires_at) OVERRIDING SYSTEM VALUE VALUES (1, '\x807765c71fa574f874c89646b22fd7f3699eb364667165f45c4d6cf26f2ddb8e', 2, 'scripts', 'viewer', 'studio', false, '2027-01-05 20:41:37.83886+00', NULL, NULL);


--
-- Data for Name: crowded_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: declared_kinds; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('abandon', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('charge', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('cleanup', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('crunch', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('echo', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('fetch', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('invoice', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('page', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('printed', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('report', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('rota.webhook', '{default,webhooks}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('shout', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('announce', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('apologize', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('book', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('film', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('remind', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('scene', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('sell', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('draft', '{default,drafts}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('advert', '{adverts}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('chat', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('loan', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('notify', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('post', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('quote', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('statement', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('transfer', '{default}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('count_stock', '{depot}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('label', '{depot}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('ship', '{depot}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.accumulate', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.backend_cleanup', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.chain', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.chord', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.chord_unlock', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.chunks', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.group', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.map', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('celery.starmap', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('orders.note', '{orders}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('bill', '{club}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('enrol', '{club}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('tariff', '{club}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('grind', '{stones}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('harvest', '{mill}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('sift', '{mill}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('host_party', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('inspect_rooms', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('repay', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('set_price', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('stay', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('wake', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('wash', '{inn}', '{}');
INSERT INTO rota.declared_kinds (kind, roles, limits) VALUES ('welcome', '{inn}', '{}');


--
-- Data for Name: deleted_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: dependencies; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa7b-76dd-a5c6-f6f4db211c24', '01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 1, true, false, 'after', '', 'sell', NULL, NULL, NULL, true, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa7b-76dd-a5c6-f6f4db211c24', '01a2e795-fa79-7981-8cba-e7a7c0a7b360', 2, true, false, 'after', '', 'film', NULL, NULL, NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa85-7b60-831b-a5ed58a22b52', '01a2e795-fa78-7a10-b635-5662c3a652f8', 1, true, false, 'after', '', 'remind', NULL, NULL, NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa87-7062-95ae-a8e0e8a3dfb2', '01a2e795-fa78-7a10-b635-5662c3a652f8', 1, false, false, 'after', '', 'remind', NULL, NULL, NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '01a2e795-fbeb-78d9-9d98-4ac0d7a29217', 1, false, false, 'spawn', 'slow', 'scene', NULL, NULL, NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '01a2e795-fbd6-7ed9-bd20-bd5f0bdad56e', 1, false, false, 'spawn', 'quick', 'scene', 'done', NULL, '"quick recorded"', false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '01a2e795-fbe1-7add-b6ad-ec9d893490dd', 1, false, false, 'spawn', 'broken', 'scene', 'failed', 'no footage', NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '01a2e795-fbd6-7ed9-bd20-bd5f0bdad56e', 1, false, false, 'join', 'scenes', 'scene', 'done', NULL, '"quick recorded"', false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '01a2e795-fbe1-7add-b6ad-ec9d893490dd', 2, false, false, 'join', 'scenes', 'scene', 'failed', 'no footage', NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '01a2e795-fbeb-78d9-9d98-4ac0d7a29217', 3, false, false, 'join', 'scenes', 'scene', NULL, NULL, NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', '01a2e796-4830-7cd4-86cc-12b42d577f7d', 1, false, false, 'spawn', 'tariff', 'tariff', 'done', NULL, '{"cents": 600, "remark": null}', false, '{"t":"club:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":0},"u":{"remark":634125391},"n":true,"checksum":3226697273}');
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', '01a2e796-4830-7cd4-86cc-12b42d577f7d', 1, false, false, 'join', 'tariffs', 'tariff', 'done', NULL, '{"cents": 600, "remark": null}', false, '{"t":"club:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":0},"u":{"remark":634125391},"n":true,"checksum":3226697273}');
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e796-5850-7ab4-9278-10fffc96c883', '01a2e796-5a7e-785e-b01f-a7707c055c84', 1, false, false, 'spawn', 'call', 'wake', NULL, NULL, NULL, false, NULL);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant, result_notes) VALUES ('01a2e796-5841-771a-af63-c6f96140efc5', '01a2e796-5836-7d7c-8098-b5577f2b2347', 1, true, false, 'after', '', 'stay', 'failed', 'StepFailed: Step ''table'' failed after 1 try: ConnectionError: the kitchen is closed (inn.py:29) (inn.py:39)', NULL, false, NULL);


--
-- Data for Name: dependency_changes; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: disabled_organisations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.disabled_organisations (org_id, disabled_at, reason) VALUES ('banned', '2027-01-05 20:41:26.761878+00', NULL);


--
-- Data for Name: ended_changes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried, run_s) VALUES ('2027-01-05 20:41:28.728003+00', 0, true, NULL, 'charge', 'queued', NULL, 1, NULL);
INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried, run_s) VALUES ('2027-01-05 20:41:36.004592+00', 0, true, NULL, 'rota.webhook', 'queued', 'studio', 1, NULL);
INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried, run_s) VALUES ('2027-01-05 20:41:56.932258+00', 0, true, NULL, 'grind', 'queued', NULL, 1, NULL);
INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried, run_s) VALUES ('2027-01-05 20:41:56.949653+00', 0, true, NULL, 'grind', 'queued', NULL, 1, NULL);
INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried, run_s) VALUES ('2027-01-05 20:41:56.965622+00', 0, true, NULL, 'grind', 'queued', NULL, 1, NULL);


--
-- Data for Name: ended_counts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: ended_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db1e-7d68-929c-a92a76361009', '2027-01-05 21:41:27.582792+00', '2027-01-05 20:41:27.582792+00', NULL, NULL, '2027-01-05 20:41:27.604858+00', 0, 0, 0, NULL, 'page', 'cancelled', 'worker', NULL, NULL, NULL, NULL, 'not needed', NULL, NULL, '0', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-daff-72e5-ab20-81fd7e8ecad6', '2027-01-05 20:41:27.544218+00', '2027-01-05 20:41:27.544218+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.60377+00', 1, 0, 1, 3, 'invoice', 'done', 'worker', 'acme', 'order-1', 'forever', 'host:12922:dbbb73db', NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 1, "placed_at": "2026-03-01T12:00:00Z"}', '{"text": "half", "fraction": 0.5}', '"1: 19.90 on 2026-03-01 für Zoë"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db19-7b33-a287-ec3c1e47d5d2', '2027-01-05 20:41:27.5772+00', '2027-01-05 20:41:27.5772+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.60377+00', 1, 5, 1, 3, 'invoice', 'done', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 2, "placed_at": "2026-03-01T12:00:00Z"}', '{"text": "half", "fraction": 0.5}', '"2: 19.90 on 2026-03-01 für Zoë"', '01a2e795-daff-72e5-ab20-81fd7e8ecad6', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db3a-790a-9a68-7f215950c22a', '2027-01-05 20:41:27.609779+00', '2027-01-05 20:41:27.609779+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.720372+00', 1, 0, 1, 3, 'page', 'done', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', NULL, NULL, NULL, '1', NULL, '1', NULL, '81d7c9a2-dcaf-4b74-bfb3-9c9158d01fe0', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-df03-76f5-8a79-b9092255ef0f', '2027-01-05 20:41:28.549452+00', '2027-01-05 20:41:28.579434+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.721763+00', 1, 0, 1, 3, 'cleanup', 'done', 'worker', NULL, 'pass:cleanup', 'open', 'host:12922:dbbb73db', NULL, NULL, NULL, '{"due_at": "2027-01-05T20:41:28.549452Z"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db1d-7570-926c-eba906846e1a', '2027-01-05 20:41:27.581296+00', '2027-01-05 20:41:27.581296+00', '2027-01-05 20:41:28.716425+00', '2027-01-05 20:41:28.716425+00', '2027-01-05 20:41:28.834644+00', 1, 0, 1, 3, 'shout', 'done', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', NULL, NULL, NULL, '"first"', NULL, '"FIRST"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db1d-7c0c-8477-cd6c8cde9ccf', '2027-01-05 20:41:27.581712+00', '2027-01-05 20:41:27.581712+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.880161+00', 1, 0, 1, 3, 'fetch', 'done', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', NULL, NULL, NULL, '"CloudPool"', NULL, '"stored by the release"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-df92-7c3d-b424-314117f8bd95', '2027-01-05 20:41:28.722987+00', '2027-01-05 20:41:28.722987+00', '2027-01-05 20:41:28.767531+00', '2027-01-05 20:41:28.767531+00', '2027-01-05 20:41:28.882357+00', 1, 0, 1, 2, 'video.compile', 'done', 'CloudPool', 'default', NULL, NULL, 'runner:pool:pool-1', NULL, '01a2e795-db1d-7c0c-8477-cd6c8cde9ccf', NULL, '{"mode": "Reencode", "stepId": "session-1", "executionId": "01a2e795-db1d-7c0c-8477-cd6c8cde9ccf"}', '{"opId": "ecd2dc12-dcca-444c-8694-bdc24fa1bca8", "stage": "stage", "detail": "21 bytes", "percent": 100.0}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db1b-7639-9601-41886722c903', '2027-01-05 20:41:28.828003+00', '2027-01-05 20:41:27.579334+00', '2027-01-05 20:41:29.529143+00', '2027-01-05 20:41:29.529143+00', '2027-01-05 20:41:29.532709+00', 2, 0, 2, 2, 'charge', 'failed', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', 'ValueError: card declined (shop.py:41)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-df94-7a41-80c3-58caceca642b', '2027-01-05 20:41:28.724742+00', '2027-01-05 20:41:28.724742+00', '2027-01-05 20:41:28.879481+00', '2027-01-05 20:41:28.902941+00', '2027-01-05 20:41:29.884715+00', 1, 0, 1, 2, 'video.compile', 'expired', 'CloudPool', 'default', NULL, NULL, 'runner:pool:pool-1', 'The session ended: session_idle.', '01a2e795-db1e-731a-93c0-a091df87b4fb', NULL, '{"mode": "Reencode", "stepId": "session-1", "executionId": "01a2e795-db1e-731a-93c0-a091df87b4fb"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-db1e-731a-93c0-a091df87b4fb', '2027-01-05 20:41:27.58214+00', '2027-01-05 20:41:27.58214+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:31.8921+00', 1, 0, 1, 1, 'abandon', 'failed', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', 'SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one. (shop.py:85)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-fa79-71ce-b032-b76c6c5c43f0', '2027-01-05 20:41:35.609079+00', '2027-01-05 20:41:35.609079+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.957936+00', 1, 0, 1, 3, 'book', 'failed', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', 'LookupError: no room (studio.py:89)', NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-fbd6-7ed9-bd20-bd5f0bdad56e', '2027-01-05 20:41:35.954044+00', '2027-01-05 20:41:35.954044+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.993433+00', 1, 0, 1, 3, 'scene', 'done', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '"quick"', NULL, '"quick recorded"', '01a2e795-fa79-7981-8cba-e7a7c0a7b360', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-fbe1-7add-b6ad-ec9d893490dd', '2027-01-05 20:41:35.969439+00', '2027-01-05 20:41:35.969439+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.993433+00', 1, 0, 1, 3, 'scene', 'failed', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', 'no footage', NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '"broken"', NULL, NULL, '01a2e795-fa79-7981-8cba-e7a7c0a7b360', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e795-fbe6-720c-b0b4-564fd45db7ff', '2027-01-05 20:41:35.957936+00', '2027-01-05 20:41:35.957936+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.993433+00', 1, 0, 1, 3, 'apologize', 'done', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"kind": "book", "error": "LookupError: no room (studio.py:89)", "tries": 1, "job_id": "01a2e795-fa79-71ce-b032-b76c6c5c43f0", "tenant": null, "payload": {}, "failed_at": "2027-01-05T20:41:35.957936+00:00", "error_class": "LookupError", "fingerprint": "b4a1665a17e62095", "payload_omitted": false}', NULL, '"book: LookupError"', '01a2e795-fa79-71ce-b032-b76c6c5c43f0', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-07cf-7814-830e-1358fc07aa99', '2027-01-05 20:41:39.023744+00', '2027-01-05 20:41:39.023744+00', '2027-01-05 20:41:39.514143+00', '2027-01-05 20:41:39.514143+00', '2027-01-05 20:41:39.540342+00', 1, 0, 1, 2, 'video.compile', 'done', 'CloudPool', 'studio', NULL, NULL, 'runner:pool:pool-1', NULL, 'f0e24760-3be6-49ad-b34a-60d1361364d3', NULL, '{"mode": "Reencode", "stepId": "session-1", "requested": {"durationSec": 90}, "executionId": "f0e24760-3be6-49ad-b34a-60d1361364d3"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-2b82-7ff3-a4d4-98542af9ce02', '2027-01-05 20:41:48.160381+00', '2027-01-05 20:41:48.160381+00', '2027-01-05 20:41:48.530116+00', '2027-01-05 20:41:48.530116+00', '2027-01-05 20:41:48.556518+00', 1, 1, 1, 3, 'post', 'done', 'worker', NULL, NULL, NULL, 'host:14062:4d66fbed', NULL, NULL, NULL, '{"entry": 1}', NULL, '[1, "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-2b8b-7631-b1fb-28825ae4e114', '2027-01-05 20:41:48.171345+00', '2027-01-05 20:41:48.171345+00', '2027-01-05 20:41:48.530116+00', '2027-01-05 20:41:48.530116+00', '2027-01-05 20:41:48.591851+00', 1, 0, 1, 3, 'quote', 'done', 'worker', NULL, NULL, NULL, 'host:14062:4d66fbed', NULL, NULL, NULL, '{"name": "EUR"}', NULL, '["EUR", "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'exchange', 1, 100, 60, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-2b89-73ba-815f-8c55cc0e7bce', '2027-01-05 20:41:48.169185+00', '2027-01-05 20:41:48.169185+00', '2027-01-05 20:41:48.590138+00', '2027-01-05 20:41:48.590138+00', '2027-01-05 20:41:48.596219+00', 1, 2, 1, 3, 'post', 'failed', 'worker', NULL, NULL, NULL, 'host:14062:4d66fbed', 'the ledger is closed', NULL, NULL, '{"entry": 2}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-3385-7493-b338-68e9b0cdef09', '2027-01-05 20:41:50.209527+00', '2027-01-05 20:41:50.209527+00', '2027-01-05 20:41:50.220473+00', '2027-01-05 20:41:50.220473+00', '2027-01-05 20:41:50.228239+00', 1, 0, 1, 3, 'statement', 'done', 'worker', 'bank', 'schedule:4:bank:often', 'open', 'host:14062:4d66fbed', NULL, NULL, '
{"schedule":{"name":"often","due_at":"2027-01-05T20:41:50.196584+00:00"}}', '{"account": "giro"}', NULL, '["giro", "bank", "often", "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-34c5-714b-8ed7-a39c0231177c', '2027-01-05 20:41:50.530509+00', '2027-01-05 20:41:50.530509+00', NULL, NULL, '2027-01-05 20:41:51.704287+00', 0, 0, 0, NULL, 'notify', 'expired', 'worker', NULL, NULL, NULL, NULL, 'It did not start by 2027-01-05 20:41:50 UTC', NULL, NULL, '{"name": "too late"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-3fb0-73a5-a2a2-01a6834e2db0', '2027-01-05 20:41:53.328177+00', '2027-01-05 20:41:53.328177+00', '2027-01-05 20:41:53.977894+00', '2027-01-05 20:41:53.977894+00', '2027-01-05 20:41:54.056101+00', 1, 0, 1, 1, 'orders.note', 'done', 'worker', NULL, NULL, NULL, 'host:14345:4154c23b', NULL, 'b269e5b2-256d-4328-aedc-de5b8e79f0f6', '
{"celery_id":"b269e5b2-256d-4328-aedc-de5b8e79f0f6"}', '{"args": [1], "kwargs": {}, "__sealed__": "{\"body\": \"W1sxXSwge30sIHsiY2FsbGJhY2tzIjogbnVsbCwgImVycmJhY2tzIjogbnVsbCwgImNoYWluIjogbnVsbCwgImNob3JkIjogeyJ0YXNrIjogIm9yZGVycy5ub3RlIiwgImFyZ3MiOiBbXSwgImt3YXJncyI6IHt9LCAib3B0aW9ucyI6IHsidGFza19pZCI6ICJjaG9yZCIsICJyZXBseV90byI6ICJhY2IwZjExNy1mMDc0LTMzNTQtODRjNC01Mjc4NDQ2Mjc1NzIiLCAiZ3JvdXBfaWQiOiAiZTJmYjM4ZjctYWY0MC00OWQzLTlhZmUtNmUwMDFiZTI4NTE4In0sICJzdWJ0YXNrX3R5cGUiOiBudWxsLCAiaW1tdXRhYmxlIjogZmFsc2V9fV0=\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"b269e5b2-256d-4328-aedc-de5b8e79f0f6\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": \"e2fb38f7-af40-49d3-9afe-6e001be28518\", \"group_index\": 0, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"b269e5b2-256d-4328-aedc-de5b8e79f0f6\", \"parent_id\": null, \"argsrepr\": \"(1,)\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14313@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"b269e5b2-256d-4328-aedc-de5b8e79f0f6\", \"reply_to\": \"acb0f117-f074-3354-84c4-527844627572\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"orders\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"aa614582-e69f-4f16-b65e-1ac6133ec51d\"}}"}', NULL, '[1, "recorded"]', NULL, NULL, NULL, NULL, NULL, 'orders', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-3fab-7ac0-bbac-ecf9af09cb1d', '2027-01-05 20:41:53.321071+00', '2027-01-05 20:41:53.321071+00', '2027-01-05 20:41:53.977894+00', '2027-01-05 20:41:53.977894+00', '2027-01-05 20:41:54.056815+00', 1, 0, 1, 1, 'orders.note', 'done', 'worker', NULL, NULL, NULL, 'host:14345:4154c23b', NULL, 'finished', '
{"celery_id":"finished"}', '{"args": ["finished"], "kwargs": {}, "__sealed__": "{\"body\": \"W1siZmluaXNoZWQiXSwge30sIHsiY2FsbGJhY2tzIjogbnVsbCwgImVycmJhY2tzIjogbnVsbCwgImNoYWluIjogbnVsbCwgImNob3JkIjogbnVsbH1d\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"finished\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": null, \"group_index\": null, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"finished\", \"parent_id\": null, \"argsrepr\": \"[''finished'']\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14313@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"finished\", \"reply_to\": \"acb0f117-f074-3354-84c4-527844627572\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"orders\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"fc236b26-9e1b-4ac7-8d50-2ead3d3370a7\"}}"}', NULL, '["finished", "recorded"]', NULL, NULL, NULL, NULL, NULL, 'orders', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-3fb6-74d4-8e7a-5f3165515569', '2027-01-05 20:41:53.334251+00', '2027-01-05 20:41:53.334251+00', '2027-01-05 20:41:54.056815+00', '2027-01-05 20:41:54.056815+00', '2027-01-05 20:41:54.083847+00', 1, 0, 1, 1, 'orders.note', 'done', 'worker', NULL, NULL, NULL, 'host:14345:4154c23b', NULL, 'c6038a83-0d57-40dc-99a0-531560f83643', '
{"celery_id":"c6038a83-0d57-40dc-99a0-531560f83643"}', '{"args": ["first"], "kwargs": {}, "__sealed__": "{\"body\": \"W1siZmlyc3QiXSwge30sIHsiY2FsbGJhY2tzIjogbnVsbCwgImVycmJhY2tzIjogbnVsbCwgImNoYWluIjogW3sidGFzayI6ICJvcmRlcnMubm90ZSIsICJhcmdzIjogW10sICJrd2FyZ3MiOiB7fSwgIm9wdGlvbnMiOiB7InRhc2tfaWQiOiAiY2hhaW4iLCAicmVwbHlfdG8iOiAiYWNiMGYxMTctZjA3NC0zMzU0LTg0YzQtNTI3ODQ0NjI3NTcyIn0sICJzdWJ0YXNrX3R5cGUiOiBudWxsLCAiaW1tdXRhYmxlIjogZmFsc2V9LCB7InRhc2siOiAib3JkZXJzLm5vdGUiLCAiYXJncyI6IFtdLCAia3dhcmdzIjoge30sICJvcHRpb25zIjogeyJxdWV1ZSI6ICJsYXRlciIsICJ0YXNrX2lkIjogIjQyOWM1YjcxLTdjYTMtNDhiMi04M2VjLTliYmVmOTI3YTc2MyIsICJyZXBseV90byI6ICJhY2IwZjExNy1mMDc0LTMzNTQtODRjNC01Mjc4NDQ2Mjc1NzIifSwgInN1YnRhc2tfdHlwZSI6IG51bGwsICJpbW11dGFibGUiOiBmYWxzZX1dLCAiY2hvcmQiOiBudWxsfV0=\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"c6038a83-0d57-40dc-99a0-531560f83643\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": null, \"group_index\": null, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"c6038a83-0d57-40dc-99a0-531560f83643\", \"parent_id\": null, \"argsrepr\": \"(''first'',)\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14313@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"c6038a83-0d57-40dc-99a0-531560f83643\", \"reply_to\": \"acb0f117-f074-3354-84c4-527844627572\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"orders\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"41a03dd8-6f18-4aad-8f36-2f0df473a37f\"}}"}', NULL, '["first", "recorded"]', NULL, NULL, NULL, NULL, NULL, 'orders', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-447f-7e7a-8924-b40bef0587e8', '2027-01-05 20:41:54.557809+00', '2027-01-05 20:41:54.557809+00', NULL, NULL, '2027-01-05 20:41:54.579725+00', 0, 0, 0, NULL, 'orders.note', 'cancelled', 'worker', NULL, NULL, NULL, NULL, 'Revoked', 'revoked', '
{"celery_id":"revoked"}', '{"args": ["unwanted"], "kwargs": {}, "__sealed__": "{\"body\": \"W1sidW53YW50ZWQiXSwge30sIHsiY2FsbGJhY2tzIjogbnVsbCwgImVycmJhY2tzIjogbnVsbCwgImNoYWluIjogbnVsbCwgImNob3JkIjogbnVsbH1d\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"revoked\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": null, \"group_index\": null, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"revoked\", \"parent_id\": null, \"argsrepr\": \"[''unwanted'']\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14413@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"revoked\", \"reply_to\": \"84060fea-2679-3b1d-9ea2-7336f9a1976b\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"later\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"094b59b7-7209-4119-a129-723da928865e\"}}"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'later', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-4830-7cd4-86cc-12b42d577f7d', '2027-01-05 20:41:55.502139+00', '2027-01-05 20:41:55.502139+00', '2027-01-05 20:41:55.516722+00', '2027-01-05 20:41:55.516722+00', '2027-01-05 20:41:55.535086+00', 1, 0, 1, 3, 'tariff', 'done', 'worker', NULL, NULL, NULL, 'host:14446:5e459074', NULL, NULL, NULL, '{}', NULL, '{"cents": 600, "remark": null}', '01a2e796-469e-7a62-af4a-b345f3f50468', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"t":"club:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":0},"u":{"remark":634125391},"n":true,"checksum":3226697273}', NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-4d6e-7be3-8fae-f7116283759e', '2027-01-05 20:41:56.847414+00', '2027-01-05 20:41:56.847414+00', NULL, NULL, '2027-01-05 20:41:57.888532+00', 0, 0, 0, 2, 'video.compile', 'cancelled', 'CloudPool', 'default', NULL, NULL, NULL, 'Cancelled by its engine.', '01a2e796-4ad8-7b68-a631-0dc36196168d', NULL, '{"mode": "Reencode", "stepId": "session-1", "executionId": "01a2e796-4ad8-7b68-a631-0dc36196168d"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-4ad2-7c18-b5f1-3a6b8156a992', '2027-01-05 20:41:58.585439+00', '2027-01-05 20:41:56.175652+00', '2027-01-05 20:41:58.836339+00', '2027-01-05 20:41:58.836339+00', '2027-01-05 20:41:59.026193+00', 2, 0, 2, 2, 'grind', 'done', 'worker', NULL, NULL, NULL, 'host:14592:3f221236', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', NULL, NULL, '{"sack": 1}', NULL, '""', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-4ad5-7e5e-9254-b812130a9165', '2027-01-05 20:41:58.585439+00', '2027-01-05 20:41:56.181848+00', '2027-01-05 20:41:59.021998+00', '2027-01-05 20:41:59.021998+00', '2027-01-05 20:41:59.034985+00', 2, 0, 2, 2, 'grind', 'done', 'worker', NULL, NULL, NULL, 'host:14592:3f221236', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', NULL, NULL, '{"sack": 2}', NULL, '""', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-4ad6-7a72-802e-a96519fb6031', '2027-01-05 20:41:58.585439+00', '2027-01-05 20:41:56.182611+00', '2027-01-05 20:41:59.036938+00', '2027-01-05 20:41:59.036938+00', '2027-01-05 20:41:59.048437+00', 2, 0, 2, 2, 'grind', 'done', 'worker', NULL, NULL, NULL, 'host:14592:3f221236', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', NULL, NULL, '{"sack": 3}', NULL, '""', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-584c-70b0-8ce6-41d8eae37f17', '2027-01-05 20:41:59.627576+00', '2027-01-05 20:41:59.627576+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.183971+00', 1, 0, 1, 1, 'set_price', 'failed', 'worker', NULL, 'price:suite', 'queued', 'host:14654:17976f27', 'the portal is down', NULL, NULL, '{"cents": 9000}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'price:suite', false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5850-7ab4-9278-10fffc96c883', '2027-01-05 20:41:59.63263+00', '2027-01-05 20:41:59.63263+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.204327+00', 1, 0, 1, 1, 'host_party', 'done', 'worker', NULL, NULL, NULL, 'host:14654:17976f27', NULL, NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', '2027-01-05 20:41:59.603778+00', '2027-01-05 20:41:59.603778+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.224388+00', 1, 0, 1, 1, 'stay', 'failed', 'worker', NULL, NULL, NULL, 'host:14654:17976f27', 'StepFailed: Step ''table'' failed after 1 try: ConnectionError: the kitchen is closed (inn.py:29) (inn.py:39)', NULL, NULL, '{"guest": "Zoë"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5841-771a-af63-c6f96140efc5', '2200-01-01 00:00:00+00', '2027-01-05 20:41:59.616541+00', NULL, NULL, '2027-01-05 20:42:00.224388+00', 0, 0, 0, 1, 'welcome', 'cancelled', 'worker', NULL, NULL, NULL, NULL, 'It was to run after job 01a2e796-5836-7d7c-8098-b5577f2b2347 (stay), which ended as failed', NULL, NULL, '{"guest": "Zoë"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, '2200-01-01 01:00:00+00', NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5a89-708f-97c5-5bdd8a580820', '2027-01-05 20:42:00.187651+00', '2027-01-05 20:42:00.187651+00', '2027-01-05 20:42:00.214998+00', '2027-01-05 20:42:00.214998+00', '2027-01-05 20:42:00.236414+00', 1, 0, 1, 1, 'repay', 'done', 'worker', NULL, NULL, NULL, 'host:14654:17976f27', NULL, NULL, NULL, '{"cents": 12000}', NULL, '[12000, "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-584f-7599-ad91-06b9a439787d', '2027-01-05 20:42:00.215114+00', '2027-01-05 20:41:59.631298+00', '2027-01-05 20:42:00.22902+00', '2027-01-05 20:42:00.22902+00', '2027-01-05 20:42:00.251972+00', 2, 0, 1, 1, 'inspect_rooms', 'failed', 'worker', NULL, NULL, NULL, 'host:14654:17976f27', 'StepFailed: Step ''rooms'' failed after 1 try: PermissionError: the door is locked (inn.py:73) (inn.py:78)', NULL, NULL, '{"floor": 2}', '{"next_room": 6}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 2, NULL, false, NULL, NULL, '{"next_room": 4}');
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5850-7204-90fe-1bf4eeb646ff', '2027-01-05 20:41:59.632085+00', '2027-01-05 20:41:59.632085+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.286799+00', 1, 0, 1, 1, 'wash', 'failed', 'worker', NULL, NULL, NULL, 'host:14654:17976f27', 'ExecRefused: wash was not run: ''no-such-washer'' cannot be started: No such file or directory. Check the service''s command. (inn.py:86)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5b57-7c14-9223-24b63870d7a7', '2027-01-05 20:42:00.404483+00', '2027-01-05 20:42:00.404483+00', '2027-01-05 20:42:00.415024+00', '2027-01-05 20:42:00.415024+00', '2027-01-05 20:42:00.416887+00', 1, 0, 1, 1, 'set_price', 'done', 'worker', NULL, 'price:suite', 'queued', 'host:14654:17976f27', NULL, NULL, NULL, '{"cents": 9500}', NULL, '[9500, "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'price:suite', false, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, needs, tenant_from, baggage, payload_notes, received_notes, result_notes, progress_step, replace_key, ended_with_dependency, expires_at, expires_s, again_progress) VALUES ('01a2e796-5851-7656-8151-10a62b979ee3', '2200-01-01 00:00:00+00', '2027-01-05 20:41:59.633308+00', NULL, NULL, '2027-01-05 20:42:01.128054+00', 0, 0, 0, 1, 'wake', 'cancelled', 'worker', NULL, 'wake:7', 'open', NULL, 'postponed', NULL, NULL, '{"room": 7}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false, NULL, NULL, NULL);


--
-- Data for Name: ended_series; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: error_counts; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (2, 1, '2027-01-05 20:41:28.728003+00', '2027-01-05 20:41:29.532709+00', 1799181689, true, '2f71fccb5c79fd6d', '', 'charge', 'ValueError', 'ValueError: card declined (shop.py:41)', '2784f210-dba5-4713-9006-0984ceb00ef0', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:41:31.8921+00', '2027-01-05 20:41:31.8921+00', 1799181691, true, '3d40e4029c48b150', '', 'abandon', 'rota.errors.SessionLost', 'SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one. (shop.py:85)', '9372a94b-ddc5-438e-9537-f3f915bfe5a9', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:41:35.957936+00', '2027-01-05 20:41:35.957936+00', 1799181695, true, 'b4a1665a17e62095', '', 'book', 'LookupError', 'LookupError: no room (studio.py:89)', 'e9e7e831-53f6-401e-b419-73201e923558', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:41:35.993433+00', '2027-01-05 20:41:35.993433+00', 1799181695, true, '8e7fc96523b47325', '', 'scene', 'rota.Fail', 'no footage', '3c448fa2-bd4f-4a98-af3c-d558ad2c0cd6', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 0, '2027-01-05 20:41:36.004592+00', '2027-01-05 20:41:36.004592+00', 1799181696, true, 'a09769798f4e1d89', 'studio', 'rota.webhook', 'rota.Retry', 'HTTP 503', '7431b672-c6ac-42fc-8b68-2d31a1fa650d', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:41:48.596219+00', '2027-01-05 20:41:48.596219+00', 1799181708, true, '8b28788fa1093f71', '', 'post', 'rota.Fail', 'the ledger is closed', '3ddc7bc8-fbe6-41df-8ab3-1cfae39800f9', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (3, 0, '2027-01-05 20:41:56.932258+00', '2027-01-05 20:41:56.965622+00', 1799181716, true, '0e7e7568b46648a4', '', 'grind', 'rota.errors.ExecFailed', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', '68100363-6d85-49bb-ac89-34602829a40e', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:42:00.183971+00', '2027-01-05 20:42:00.183971+00', 1799181720, true, '6db2488617beffc4', '', 'set_price', 'rota.Fail', 'the portal is down', '9c070342-8b90-465d-a2ed-cb62337250a8', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:42:00.224388+00', '2027-01-05 20:42:00.224388+00', 1799181720, true, 'c76f5b2191f21396', '', 'stay', 'rota.errors.StepFailed', 'StepFailed: Step ''table'' failed after 1 try: ConnectionError: the kitchen is closed (inn.py:29) (inn.py:39)', '74e663e2-9fc5-4b9e-9c32-bf2e92dd4133', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:42:00.251972+00', '2027-01-05 20:42:00.251972+00', 1799181720, true, 'e5c02c11db7c128b', '', 'inspect_rooms', 'rota.errors.StepFailed', 'StepFailed: Step ''rooms'' failed after 1 try: PermissionError: the door is locked (inn.py:73) (inn.py:78)', 'ff68dc5f-c143-4fd3-9b58-067333c4885e', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2027-01-05 20:42:00.286799+00', '2027-01-05 20:42:00.286799+00', 1799181720, true, '009435534b9ec2f2', '', 'wash', 'rota.errors.ExecRefused', 'ExecRefused: wash was not run: ''no-such-washer'' cannot be started: No such file or directory. Check the service''s command. (inn.py:86)', 'c185fb6e-8321-4ff0-af7e-7d7269b9d96b', false);


--
-- Data for Name: error_totals; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: failing_machines; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.failing_machines (pool, service, machine, failing_since, failed_at, last_error, strikes, only_tenant, resting_since, trials, trial_at, refused_at) VALUES ('exec', 'grind', 'host:37105', '2027-01-05 20:41:56.927549+00', '2027-01-05 20:41:56.963476+00', 'grind failed: it exited with status 1.', '{01a2e796-4ad2-7c18-b5f1-3a6b8156a992,01a2e796-4ad5-7e5e-9254-b812130a9165,01a2e796-4ad6-7a72-802e-a96519fb6031}', NULL, '2027-01-05 20:41:59.047921+00', 0, '2027-01-05 20:42:29.047921+00', NULL);
INSERT INTO rota.failing_machines (pool, service, machine, failing_since, failed_at, last_error, strikes, only_tenant, resting_since, trials, trial_at, refused_at) VALUES ('exec', 'wash', 'host:45099', '2027-01-05 20:42:00.280999+00', '2027-01-05 20:42:00.280999+00', 'wash was not run: ''no-such-washer'' cannot be started: No such file or directory. Check the service''s command.', '{}', NULL, NULL, 0, NULL, '2027-01-05 20:42:00.280999+00');


--
-- Data for Name: failure_handlers; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.failure_handlers (holder, kinds, seen_at) VALUES ('host:13130:57989cb8', '{"book": "apologize"}', '2027-01-05 20:41:35.87216+00');


--
-- Data for Name: forever_keys; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.forever_keys (dedupe_key, job_id, created_at) VALUES ('order-1', '01a2e795-daff-72e5-ab20-81fd7e8ecad6', '2027-01-05 20:41:27.544218+00');


--
-- Data for Name: gateways; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.gateways (instance, address, seen_at, housekeeping_failures, lists_runners) VALUES ('host:12855:d09427db', 'http://127.0.0.1:25820', '2027-01-05 20:41:25.767003+00', NULL, true);
INSERT INTO rota.gateways (instance, address, seen_at, housekeeping_failures, lists_runners) VALUES ('host:13282:d32775fc', 'http://127.0.0.1:25954', '2027-01-05 20:41:38.739927+00', NULL, true);
INSERT INTO rota.gateways (instance, address, seen_at, housekeeping_failures, lists_runners) VALUES ('host:14494:8a492722', 'http://127.0.0.1:16447', '2027-01-05 20:41:56.298835+00', NULL, true);


--
-- Data for Name: job_errors; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e795-db1b-7639-9601-41886722c903', 2, 2, true, true, '2f71fccb5c79fd6d', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e795-db1e-731a-93c0-a091df87b4fb', 1, 1, true, true, '3d40e4029c48b150', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e795-fa79-71ce-b032-b76c6c5c43f0', 1, 1, true, true, 'b4a1665a17e62095', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e795-fbe1-7add-b6ad-ec9d893490dd', 1, 1, true, true, '8e7fc96523b47325', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e795-fa8b-7d4f-83fc-54faa7859c14', 1, 1, true, false, 'a09769798f4e1d89', 'studio');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-2b89-73ba-815f-8c55cc0e7bce', 1, 1, true, true, '8b28788fa1093f71', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-4ad2-7c18-b5f1-3a6b8156a992', 1, 1, true, false, '0e7e7568b46648a4', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-4ad5-7e5e-9254-b812130a9165', 1, 1, true, false, '0e7e7568b46648a4', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-4ad6-7a72-802e-a96519fb6031', 1, 1, true, false, '0e7e7568b46648a4', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-584c-70b0-8ce6-41d8eae37f17', 1, 1, true, true, '6db2488617beffc4', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', 1, 1, true, true, 'c76f5b2191f21396', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-584f-7599-ad91-06b9a439787d', 2, 1, true, true, 'e5c02c11db7c128b', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2e796-5850-7204-90fe-1bf4eeb646ff', 1, 1, true, true, '009435534b9ec2f2', '');


--
-- Data for Name: job_logs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2e795-daff-72e5-ab20-81fd7e8ecad6', 1, 1, '2027-01-05 20:41:28.602854+00', 'info', 'invoice written', '{"number": 1}');
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2e795-db19-7b33-a287-ec3c1e47d5d2', 1, 1, '2027-01-05 20:41:28.602315+00', 'info', 'invoice written', '{"number": 2}');
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2e796-376f-73a9-90ee-3925344baf26', 1, 1, '2027-01-05 20:41:52.519406+00', 'info', 'exec: This is not Remotion: rota-canvas runs this command, because the template does not include Remotion.', NULL);
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2e796-376f-73a9-90ee-3925344baf26', 1, 2, '2027-01-05 20:41:52.519457+00', 'info', 'exec: Wrote out/title.png', NULL);
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2e796-4ad8-706a-8fa7-dd5c12ce6043', 1, 1, '2027-01-05 20:41:56.843058+00', 'warning', 'step result changes', '{"kind": "harvest", "step": "day", "reason": "The task receives the step''s date result as str, because no annotation declares its type. Pass type=… to the step, annotate its function''s return type, or convert the value."}');


--
-- Data for Name: key_holds; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.key_holds (id, until, type, key, reason, job_id, starts, priority, due_at, admitted, open_xacts, next_xact, server_start) OVERRIDING SYSTEM VALUE VALUES (8, '2027-01-05 20:42:48.530116+00', 'limit', 'exchange', 'started', '01a2e796-2b8b-7631-b1fb-28825ae4e114', NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.key_holds (id, until, type, key, reason, job_id, starts, priority, due_at, admitted, open_xacts, next_xact, server_start) OVERRIDING SYSTEM VALUE VALUES (11, 'infinity', 'order', 'account:zoë', 'failed', '01a2e796-2b89-73ba-815f-8c55cc0e7bce', NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.key_holds (id, until, type, key, reason, job_id, starts, priority, due_at, admitted, open_xacts, next_xact, server_start) OVERRIDING SYSTEM VALUE VALUES (13, '2027-01-05 21:41:52.964808+00', 'limit', 'carrier', 'backoff', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);


--
-- Data for Name: last_recipients; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: lease_generations; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: limit_overrides; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.limit_overrides (kind, worker_limit, fleet_limit, rate_count, rate_s, set_by, set_at) VALUES ('notify', NULL, 3, 100, 60, 'operator@host', '2027-01-05 20:41:51.138964+00');


--
-- Data for Name: machine_failures; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.machine_failures (work, pool, service, machine, call, failed_at, blamed) VALUES ('01a2e796-4ad2-7c18-b5f1-3a6b8156a992', 'exec', 'grind', 'host:37105', 'e3e5e4e204c54ec7', '2027-01-05 20:41:56.927549+00', true);
INSERT INTO rota.machine_failures (work, pool, service, machine, call, failed_at, blamed) VALUES ('01a2e796-4ad5-7e5e-9254-b812130a9165', 'exec', 'grind', 'host:37105', '10c7ed3682c78538', '2027-01-05 20:41:56.946837+00', true);
INSERT INTO rota.machine_failures (work, pool, service, machine, call, failed_at, blamed) VALUES ('01a2e796-4ad6-7a72-802e-a96519fb6031', 'exec', 'grind', 'host:37105', 'd350ef055585e4be', '2027-01-05 20:41:56.963476+00', true);
INSERT INTO rota.machine_failures (work, pool, service, machine, call, failed_at, blamed) VALUES ('01a2e796-5850-7204-90fe-1bf4eeb646ff', 'exec', 'wash', 'host:45099', '470d20bb719b7e92', '2027-01-05 20:42:00.280999+00', true);


--
-- Data for Name: mailboxes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.mailboxes (job_id, last_number) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 2);
INSERT INTO rota.mailboxes (job_id, last_number) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1);


--
-- Data for Name: messages; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.messages (job_id, number, sent_at, name, key, value, notes) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 1, '2027-01-05 20:41:48.190011+00', 'say', 'first', NULL, NULL);
INSERT INTO rota.messages (job_id, number, sent_at, name, key, value, notes) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 2, '2027-01-05 20:41:50.647851+00', 'say', NULL, '"unread"', NULL);
INSERT INTO rota.messages (job_id, number, sent_at, name, key, value, notes) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, '2027-01-05 20:41:55.118179+00', 'gifts', NULL, '{"cents":700,"remark":null}', '{"t":"__main__:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":670706776},"u":{"remark":634125391},"n":true,"checksum":788646104}');


--
-- Data for Name: migrations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (1, 'jobs', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (2, 'flow', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (3, 'tries', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (4, 'servers', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (5, 'limits', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (6, 'seeing', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (7, 'runners', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (8, 'ends', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (9, 'organisations', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (10, 'facts', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (11, 'one_by_one', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (12, 'successes', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (13, 'retention', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (14, 'successes_alone', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (16, 'failures', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (17, 'statistics', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (18, 'webhooks', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (19, 'accounts', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (20, 'bulk_actions', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (21, 'credits', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (22, 'timeouts', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (23, 'oldest_program', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (24, 'demand', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (25, 'steps', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (26, 'dependencies', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (28, 'workers_needed', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (29, 'other_tenants', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (30, 'follow_up_parents', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (31, 'runner_work', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (32, 'step_order', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (33, 'messages', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (34, 'step_progress', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (35, 'streams', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (36, 'wakes', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (37, 'compensation', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (38, 'housekeeping', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (39, 'muted_kinds', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (40, 'lease_generations', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (41, 'start_conditions', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (42, 'worker_settings', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (43, 'error_totals', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (44, 'untotalled_errors', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (45, 'substates', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (46, 'limit_overrides', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (47, 'webhook_backoff', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (48, 'limited_claims', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (49, 'key_admission', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (50, 'schedules', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (52, 'inherited_tenants', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (53, 'step_notes', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (54, 'charts_and_scalers', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (55, 'job_options', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (56, 'start_rules', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (57, 'admission_cost', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (58, 'dependents_index', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (59, 'duplicates', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (60, 'queues', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (61, 'admission_rules', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (62, 'key_operations', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (63, 'schedule_options', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (64, 'delivery', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (65, 'idle_runs', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (66, 'step_outcomes', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (67, 'repeated_steps', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (68, 'workspace_manifests', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (69, 'adapters', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (70, 'celery', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (71, 'pending_successes', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (72, 'two_phase', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (73, 'copies', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (74, 'message_order', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (76, 'previous_release', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (77, 'job_notes', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (78, 'message_notes', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (79, 'queue_claims', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (80, 'celery_worker', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (81, 'checked_roles', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (82, 'missed_turn', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (83, 'grace_and_placement', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (84, 'delayed_index', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (85, 'offers', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (87, 'connected_runners', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (88, 'unserved_sessions', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (89, 'unserved_index', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (90, 'celery_bindings', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (91, 'run_times', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (92, 'reruns', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (93, 'replace_key_index', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (94, 'deleted_jobs', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (95, 'id_skew', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (96, 'mixed_pools', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (97, 'unknown_tasks', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, '{97325c5ded,c658a8538f,b2853b13f5,d365649e4a,bbf8acc774,c38df82e8b,327f2fb643,9c66c2d21f,66dc1462cb,9df635de59,cf9bbc3bb9,4528f125c8,1864ab3478,3fae807223,644fc47197,f26b15723a,bacce0cdf1,fb8e89a61f,c07014e353,4276a26e0d,cf2b494244,159242d623,c1c006201e,ac93d85d11,7c9918e274,0d39f7b633,c88b7db634,d657bba28f,57836e4186,91c618504f,432af82079,9e33cd05ed,1c17da4a90,6be08e5df7,b155be1392,8fc4be17eb,ba0b180647,333d1ddf07,4a06042410,22c64f76b9,4a82442848,f38ea056ea,8a88f95e53,5f48918cb4,984166dded,abc30605b0,d732f6114c,f441c03fda,3aa6f8d73e,241ae3be56,9e6f96397e,07cdd493af,a3a04da83e,658b251eb4,a185303840,b1dd6a0486,e0b7c7fc8e,0882647ed2,d00c9b37c8,98768ecc54,59f416306a,9aa7d08188,bb62623ef4,0f0297e0a4,9c123ca399,e6ed8dca15,aec018114b,40cd54bcd9,95f21b37c3,220ede8d6c,4d4585b85b,6417bb0f6f,a110c01314,e263e9e502,b83d624742,525a83d026}', NULL, NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (15, 'key_order', '2027-01-05 20:41:24.018767+00', '0.7.0', NULL, NULL, NULL, '{}');
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (27, 'crashes', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, '{}');
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (51, 'older_workers', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, '{}');
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (75, 'schema_source', '2027-01-05 20:41:24.018767+00', '0.7.0', 23, NULL, NULL, '{}');
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program, checksums, grants_pending, checked_roles) VALUES (86, 'machine_health', '2027-01-05 20:41:24.018767+00', '0.7.0', 74, NULL, NULL, '{}');


--
-- Data for Name: open_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-db3a-790e-9a68-7f215950c22a', '2027-01-05 20:41:27.609779+00', '2027-01-05 20:41:27.609779+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'page', 'queued', 'worker', 'late', NULL, NULL, NULL, NULL, NULL, NULL, '2', NULL, NULL, '81d7c9a2-dcaf-4b74-bfb3-9c9158d01fe0', false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '747', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-df10-77d7-a71e-fafa1b1b8e08', '2027-01-06 02:00:00+00', '2027-01-05 20:41:28.592489+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'report', 'queued', 'worker', NULL, 'pass:report', 'open', NULL, NULL, NULL, NULL, '{"due_at": "2027-01-06T02:00:00.000000Z"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '755', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-db1c-7960-a405-1c18e91a8044', '2027-01-05 20:41:27.580107+00', '2027-01-05 20:41:27.580107+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:33.55603+00', '2027-01-05 20:43:33.55603+00', NULL, 1, 0, 1, 3, 'crunch', 'leased', 'worker', NULL, NULL, NULL, 'host:12922:dbbb73db', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '741', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6ef-76f5-834c-a18feac963d0', '2027-01-05 20:41:34.699991+00', '2027-01-05 20:41:34.699991+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'invoice', 'queued', 'worker', NULL, 'order-3', 'open', NULL, NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 3, "placed_at": "2026-03-01T12:00:00Z"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '788', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6f5-7f95-9a14-c0fb2547ce09', '2027-01-05 20:41:34.709896+00', '2027-01-05 20:41:34.709896+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'queued', 'queued', NULL, NULL, NULL, NULL, '{"queued": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'queued', NULL, '789', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6f6-7eb0-a5da-5f85fdc9382c', '2027-01-05 20:41:34.710851+00', '2027-01-05 20:41:34.710851+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'replace', 'queued', NULL, NULL, NULL, NULL, '{"replace": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'replace', NULL, '790', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'replace', NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6f7-7b68-b001-fd5eb960e369', '2027-01-05 20:41:34.711648+00', '2027-01-05 20:41:34.711648+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'merge', 'queued', NULL, NULL, NULL, NULL, '{"merge": [1]}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'merge', NULL, '791', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6f8-774b-a0ec-6111abf7dcb6', '2027-01-05 20:41:35.712391+00', '2027-01-05 20:41:34.712391+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'debounce', 'queued', NULL, NULL, NULL, NULL, '{"debounce": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'debounce', NULL, '792', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'debounce', NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6f9-71a1-9405-fe06b0d7ea70', '2027-01-05 20:41:34.713018+00', '2027-01-05 20:41:34.713018+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'throttle', 'throttle', NULL, NULL, NULL, NULL, '{"throttle": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '793', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6fa-7a41-b797-6fe9658b8761', '2100-01-01 00:00:00+00', '2027-01-05 20:41:34.714305+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'page', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '3', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '794', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6fb-7dca-ad0c-f7636f966d13', '2027-01-05 20:41:34.715463+00', '2027-01-05 20:41:34.715463+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'shout', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '"second"', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '795', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6fc-7574-a5ba-71644649bdf3', '2027-01-05 20:41:34.716303+00', '2027-01-05 20:41:34.716303+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'fetch', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '"CloudPool"', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '796', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f6fc-7b0a-9c2d-e083b6667676', '2027-01-05 20:41:34.716653+00', '2027-01-05 20:41:34.716653+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'fetch', 'queued', 'worker', 'acme', NULL, NULL, NULL, NULL, NULL, NULL, '"OrgRunner"', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '797', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-f71d-7343-9e27-199a3be2edcd', '2027-01-05 20:41:34.969915+00', '2027-01-05 20:41:34.746138+00', NULL, NULL, NULL, NULL, 0, 7, 0, NULL, 'page', 'queued', 'worker', NULL, NULL, NULL, NULL, 'Cancelled by an operator', NULL, NULL, '4', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '802', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-df91-7c39-996c-bc7744476820', '2027-01-05 20:41:35.146922+00', '2027-01-05 20:41:28.721763+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'cleanup', 'queued', 'worker', NULL, 'pass:cleanup', 'open', NULL, NULL, NULL, NULL, '{"due_at": "2027-01-05T20:41:35.146922Z"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '761', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa7b-76dd-a5c6-f6f4db211c24', '9999-01-01 00:00:00+00', '2027-01-05 20:41:35.61065+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'announce', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"name": "premiere", "price": "7.50"}', NULL, NULL, NULL, false, NULL, NULL, '2027-01-05 20:41:35.61065+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '818', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa85-7b60-831b-a5ed58a22b52', '9999-01-01 00:00:00+00', '2027-01-05 20:41:35.621662+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'announce', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"name": "sequel"}', NULL, NULL, NULL, false, NULL, NULL, '2027-01-05 20:41:35.621662+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '820', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa78-7266-bda0-72eaf776bcd3', '2027-01-05 20:42:35.936988+00', '2027-01-05 20:41:35.608109+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', NULL, NULL, 1, 0, 0, 3, 'remind', 'queued', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', 'false', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '814', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa78-7a10-b635-5662c3a652f8', '2100-01-01 00:00:00+00', '2027-01-05 20:41:35.608594+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', NULL, NULL, 1, 0, 0, 3, 'remind', 'queued', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', 'true', NULL, NULL, NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '815', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', '9999-01-01 00:00:00+00', '2027-01-05 20:41:35.60956+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', NULL, NULL, 1, 0, 0, 3, 'film', 'queued', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{}', NULL, NULL, NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '817', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', '9999-01-01 00:00:00+00', '2027-01-05 20:41:35.59723+00', '2027-01-05 20:41:36.986013+00', '2027-01-05 20:41:36.986013+00', NULL, NULL, 2, 0, 0, 3, 'sell', 'queued', 'worker', 'studio', NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{}', NULL, NULL, NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '809', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa87-7062-95ae-a8e0e8a3dfb2', '9999-01-01 00:00:00+00', '2027-01-05 20:41:35.622977+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'announce', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"name": "review"}', NULL, NULL, NULL, false, NULL, NULL, '2027-01-05 20:41:35.622977+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '822', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-0cad-7a20-abeb-bc70dc98f146', '9999-01-01 00:00:00+00', '2027-01-05 20:41:40.26719+00', '2027-01-05 20:41:47.049613+00', '2027-01-05 20:41:47.049613+00', NULL, NULL, 1, 0, 0, 3, 'draft', 'queued', 'worker', NULL, NULL, NULL, 'host:13947:735d1265', NULL, NULL, NULL, 'null', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '886', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fbeb-78d9-9d98-4ac0d7a29217', '9999-01-01 00:00:00+00', '2027-01-05 20:41:35.979322+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.984774+00', NULL, NULL, 1, 0, 0, 3, 'scene', 'queued', 'worker', NULL, NULL, NULL, 'host:13130:57989cb8', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '"slow"', NULL, '01a2e795-fa79-7981-8cba-e7a7c0a7b360', NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '840', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e795-fa8b-7d4f-83fc-54faa7859c14', '2027-01-05 20:42:08.479353+00', '2027-01-05 20:41:35.625722+00', '2027-01-05 20:41:35.976354+00', '2027-01-05 20:41:35.976354+00', NULL, NULL, 1, 15, 1, 12, 'rota.webhook', 'queued', 'worker', 'studio', NULL, NULL, 'host:13130:57989cb8', 'HTTP 503', NULL, NULL, '{"type": "film.planned", "target": "01a2e795-fa31-74f5-b50b-da60fc0f5f70", "delivery": "01a2e795-fa8a-7c66-afc8-1a7f5a397dcc"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'retrying', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '824', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-00b3-7fef-87fc-aa936e3a2681', '2027-01-05 20:41:37.199153+00', '2027-01-05 20:41:37.199153+00', NULL, NULL, NULL, NULL, 0, 15, 0, NULL, 'rota.webhook', 'queued', 'worker', 'studio', NULL, NULL, NULL, NULL, NULL, NULL, '{"type": "film.cut", "target": "01a2e795-fa31-74f5-b50b-da60fc0f5f70", "delivery": "01a2e796-00b1-7c51-adc8-0ad2a3602dc0"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '867', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-09ce-7d4b-babc-78ab8fca5b66', '2027-01-05 20:41:39.543904+00', '2027-01-05 20:41:39.543904+00', '2027-01-05 20:41:39.57433+00', '2027-01-05 20:41:39.600317+00', '2027-01-05 20:42:24.600317+00', NULL, 1, 0, 1, 2, 'video.compile', 'leased', 'CloudPool', 'studio', NULL, NULL, 'runner:pool:pool-1', NULL, '4010c8f5-74d7-4084-9694-b576343b5032', NULL, '{"mode": "Reencode", "stepId": "session-1", "requested": {"durationSec": 90}, "executionId": "4010c8f5-74d7-4084-9694-b576343b5032"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '882', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b90-722d-ba76-653c36ea44ab', '2027-01-05 20:41:48.17606+00', '2027-01-05 20:41:48.17606+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'notify', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "in time"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, NULL, NULL, NULL, NULL, '2100-01-01 00:00:00+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '904', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b90-7ed4-9f7a-873f41b1c108', '2027-01-05 20:41:48.176861+00', '2027-01-05 20:41:48.176861+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'notify', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "by post"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'letters', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '905', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b89-7f6c-b51b-b7c6dc487f66', '9999-01-01 00:00:00+00', '2027-01-05 20:41:48.169924+00', NULL, NULL, NULL, NULL, 0, 3, 0, NULL, 'post', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"entry": 3}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL, NULL, 'order', '2027-01-05 20:41:48.169924+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '898', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b8a-78c0-90b1-1c1aaeaa9e52', '9999-01-01 00:00:00+00', '2027-01-05 20:41:48.170509+00', NULL, NULL, NULL, NULL, 0, 4, 0, NULL, 'post', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"entry": 4}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL, NULL, 'order', '2027-01-05 20:41:48.170509+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '899', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b8e-727a-a10a-fc876c548bca', '9999-01-01 00:00:00+00', '2027-01-05 20:41:48.174078+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'quote', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "JPY"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, 'exchange', 1, 100, 60, NULL, 'limit', '2027-01-05 20:41:48.174078+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '918', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b8f-70c0-99d9-dea81614158a', '9999-01-01 00:00:00+00', '2027-01-05 20:41:48.174967+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'quote', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "CHF"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, 'exchange', 1, 100, 60, NULL, 'limit', '2027-01-05 20:41:48.174967+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '918', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b8c-77a9-9e92-0f5925a9a537', '2027-01-05 20:41:48.172333+00', '2027-01-05 20:41:48.172333+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'quote', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "USD"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, 'exchange', 1, 100, 60, NULL, 'admitted', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '934', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', '2100-01-01 00:00:00+00', '2027-01-05 20:41:48.191886+00', '2027-01-05 20:41:49.552952+00', '2027-01-05 20:41:49.552952+00', NULL, NULL, 2, 0, 0, 3, 'loan', 'queued', 'worker', NULL, NULL, NULL, 'host:14062:4d66fbed', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '909', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', '2027-01-05 20:41:50.647851+00', '2027-01-05 20:41:48.177665+00', '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.441342+00', NULL, NULL, 1, 0, 0, 3, 'chat', 'queued', 'worker', NULL, 'chat:zoë', 'open', 'host:14062:4d66fbed', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '906', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-2ba1-73a9-a462-391f379a41d9', '2027-01-05 20:41:50.725724+00', '2027-01-05 20:41:48.193161+00', '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.441342+00', NULL, NULL, 1, 0, 0, 3, 'transfer', 'queued', 'worker', NULL, NULL, NULL, 'host:14062:4d66fbed', 'Cancelled by an operator', NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, '2027-01-05 20:41:50.726593+00', 1, 'Cancelled by an operator', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '910', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3b5e-7e9b-828b-1ad66711a00e', '2027-01-05 20:41:52.217031+00', '2027-01-05 20:41:52.217031+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'statement', 'queued', 'worker', 'bank', 'schedule:4:bank:often', 'open', NULL, NULL, NULL, '
{"schedule":{"name":"often","due_at":"2027-01-05T20:41:52.196584+00:00"}}', '{"account": "giro"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '970', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-376f-73a9-90ee-3925344baf26', '9999-01-01 00:00:00+00', '2027-01-05 20:41:51.212243+00', '2027-01-05 20:41:51.44415+00', '2027-01-05 20:41:51.44415+00', NULL, NULL, 1, 0, 0, 3, 'advert', 'queued', 'worker', NULL, NULL, NULL, 'host:14165:df0ca1d2', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '964', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3e40-79f7-857e-a37f2a06bdcb', '2027-01-05 20:41:52.959602+00', '2027-01-05 20:41:52.959602+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'label', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "paused"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'returns', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '982', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3e3e-7e00-b6b0-69a80e0df6fd', '9999-01-01 00:00:00+00', '2027-01-05 20:41:52.958835+00', '2027-01-05 20:41:53.720932+00', '2027-01-05 20:41:53.720932+00', NULL, NULL, 2, 0, 0, 3, 'count_stock', 'queued', 'worker', NULL, NULL, NULL, 'host:14323:5d7e4e23', NULL, NULL, NULL, '{"shelves": ["recorded"]}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '981', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3e3d-75b6-b6ac-09a88309c3db', '9999-01-01 00:00:00+00', '2027-01-05 20:41:52.95463+00', '2027-01-05 20:41:53.688506+00', '2027-01-05 20:41:53.688506+00', NULL, NULL, 1, 0, 0, 3, 'ship', 'queued', 'worker', NULL, NULL, NULL, 'host:14323:5d7e4e23', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '980', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3e47-7f7c-b585-cf026aed0a66', '9999-01-01 00:00:00+00', '2027-01-05 20:41:52.967897+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'label', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "held"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'carrier', 2, NULL, NULL, NULL, 'limit', '2027-01-05 20:41:52.967897+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '995', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3fae-7533-8b06-9e7c0b46ed8b', '2027-01-05 20:41:53.326266+00', '2027-01-05 20:41:53.326266+00', NULL, NULL, NULL, NULL, 0, -3, 0, NULL, 'orders.note', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, 'waiting', '
{"celery_id":"waiting"}', '{"args": [{"__type__": "date", "__value__": "2026-03-01"}], "kwargs": {}, "__sealed__": "{\"body\": \"W1t7Il9fdHlwZV9fIjogImRhdGUiLCAiX192YWx1ZV9fIjogIjIwMjYtMDMtMDEifV0sIHt9LCB7ImNhbGxiYWNrcyI6IG51bGwsICJlcnJiYWNrcyI6IG51bGwsICJjaGFpbiI6IG51bGwsICJjaG9yZCI6IG51bGx9XQ==\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"waiting\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": null, \"group_index\": null, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"waiting\", \"parent_id\": null, \"argsrepr\": \"[datetime.date(2026, 3, 1)]\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14313@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"waiting\", \"reply_to\": \"acb0f117-f074-3354-84c4-527844627572\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"later\"}, \"priority\": 3, \"body_encoding\": \"base64\", \"delivery_tag\": \"78fcddd6-a3d8-477b-8f1e-c481dbe3eed1\"}}"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'later', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '987', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-3fb4-7c00-90d7-062ab7f979fe', '2027-01-05 20:41:53.332691+00', '2027-01-05 20:41:53.332691+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'orders.note', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, 'fb9f0a35-d7e9-4912-b3d9-2aa671cced58', '
{"celery_id":"fb9f0a35-d7e9-4912-b3d9-2aa671cced58"}', '{"args": [2], "kwargs": {}, "__sealed__": "{\"body\": \"W1syXSwge30sIHsiY2FsbGJhY2tzIjogbnVsbCwgImVycmJhY2tzIjogbnVsbCwgImNoYWluIjogbnVsbCwgImNob3JkIjogeyJ0YXNrIjogIm9yZGVycy5ub3RlIiwgImFyZ3MiOiBbXSwgImt3YXJncyI6IHt9LCAib3B0aW9ucyI6IHsidGFza19pZCI6ICJjaG9yZCIsICJyZXBseV90byI6ICJhY2IwZjExNy1mMDc0LTMzNTQtODRjNC01Mjc4NDQ2Mjc1NzIiLCAiZ3JvdXBfaWQiOiAiZTJmYjM4ZjctYWY0MC00OWQzLTlhZmUtNmUwMDFiZTI4NTE4In0sICJzdWJ0YXNrX3R5cGUiOiBudWxsLCAiaW1tdXRhYmxlIjogZmFsc2V9fV0=\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"fb9f0a35-d7e9-4912-b3d9-2aa671cced58\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": \"e2fb38f7-af40-49d3-9afe-6e001be28518\", \"group_index\": 1, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"fb9f0a35-d7e9-4912-b3d9-2aa671cced58\", \"parent_id\": null, \"argsrepr\": \"(2,)\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14313@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"fb9f0a35-d7e9-4912-b3d9-2aa671cced58\", \"reply_to\": \"acb0f117-f074-3354-84c4-527844627572\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"later\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"751f60d8-2b20-4c47-b754-ebebe84b81cc\"}}"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'later', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '990', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-429e-7789-b2a5-a84b93f59e0e', '2027-01-05 20:41:54.076131+00', '2027-01-05 20:41:54.076131+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'orders.note', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, '429c5b71-7ca3-48b2-83ec-9bbef927a763', '
{"celery_id":"429c5b71-7ca3-48b2-83ec-9bbef927a763"}', '{"args": [["first", "recorded"]], "kwargs": {}, "__sealed__": "{\"body\": \"W1tbImZpcnN0IiwgInJlY29yZGVkIl1dLCB7fSwgeyJjYWxsYmFja3MiOiBudWxsLCAiZXJyYmFja3MiOiBudWxsLCAiY2hhaW4iOiBbeyJ0YXNrIjogIm9yZGVycy5ub3RlIiwgImFyZ3MiOiBbXSwgImt3YXJncyI6IHt9LCAib3B0aW9ucyI6IHsidGFza19pZCI6ICJjaGFpbiIsICJyZXBseV90byI6ICJhY2IwZjExNy1mMDc0LTMzNTQtODRjNC01Mjc4NDQ2Mjc1NzIifSwgInN1YnRhc2tfdHlwZSI6IG51bGwsICJpbW11dGFibGUiOiBmYWxzZX1dLCAiY2hvcmQiOiBudWxsfV0=\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"orders.note\", \"id\": \"429c5b71-7ca3-48b2-83ec-9bbef927a763\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": null, \"group_index\": null, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"c6038a83-0d57-40dc-99a0-531560f83643\", \"parent_id\": \"c6038a83-0d57-40dc-99a0-531560f83643\", \"argsrepr\": \"([''first'', ''recorded''],)\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14377@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"429c5b71-7ca3-48b2-83ec-9bbef927a763\", \"reply_to\": \"acb0f117-f074-3354-84c4-527844627572\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"\", \"routing_key\": \"later\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"a36c6a2f-ec4e-4b9e-b56a-2a05cb9145f0\"}}"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'later', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1022', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-5e4e-7e7a-905f-e669c2167e9a', '2200-01-01 01:00:00+00', '2027-01-05 20:42:01.128054+00', NULL, NULL, NULL, NULL, 0, 0, 0, 1, 'wake', 'queued', 'worker', NULL, 'wake:7', 'open', NULL, NULL, NULL, NULL, '{"room": 7}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1178', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-46b3-781c-9fe6-8d27ed737b6b', '2027-01-05 20:41:55.122506+00', '2027-01-05 20:41:55.122506+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'bill', 'queued', 'worker', NULL, 'bill', 'queued', NULL, NULL, NULL, NULL, '{"due": "2027-03-01T00:00:00+01:00", "fees": [{"cents": 100, "remark": null}, {"days": 9, "cents": 200, "remark": null}], "photo": {"path": "photos/a.png"}, "columns": {"id": "A", "surname": "B"}}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'bills', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'merge', '01a2e796-46b9-79e3-863f-85c08812a7f1', '1046', NULL, '{"p":{"fees":{"p":{"0":{"t":"__main__:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":595022058},"u":{"remark":634125391},"n":true}},"checksum":2729065770,"is_required":true},"photo":{"t":"__main__:Photo","r":{"path":41977},"c":{"path":2794897927},"checksum":3983495830,"is_required":true},"columns":{"o":["surname","id"]},"due":{"z":"Europe/Berlin"}}}
[{"due": 0, "fees": 1, "photo": 0, "columns": 0},{"p":{"fees":{"p":{"0":{"t":"__main__:LateFee","r":{"cents":2333,"remark":30906,"days":55985},"c":{"cents":556920499},"u":{"remark":634125391},"n":true}},"checksum":2451422186,"is_required":true},"photo":{"t":"__main__:Photo","r":{"path":41977},"c":{"path":2794897927},"checksum":3983495830,"is_required":true},"columns":{"o":["surname","id"]},"due":{"z":"Europe/Berlin"}}}]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-4a8d-70cc-9927-5890cc16f377', '2027-01-05 20:41:56.107556+00', '2027-01-05 20:41:56.107556+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'bakery.bake', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, '89fcbd5a-f141-4eb3-91ca-c2df1b3df2fc', '
{"celery_id":"89fcbd5a-f141-4eb3-91ca-c2df1b3df2fc"}', '{"args": ["rye"], "kwargs": {}, "__sealed__": "{\"body\": \"W1sicnllIl0sIHt9LCB7ImNhbGxiYWNrcyI6IG51bGwsICJlcnJiYWNrcyI6IG51bGwsICJjaGFpbiI6IG51bGwsICJjaG9yZCI6IG51bGx9XQ==\", \"content-encoding\": \"utf-8\", \"content-type\": \"application/json\", \"headers\": {\"lang\": \"py\", \"task\": \"bakery.bake\", \"id\": \"89fcbd5a-f141-4eb3-91ca-c2df1b3df2fc\", \"shadow\": null, \"eta\": null, \"expires\": null, \"group\": null, \"group_index\": null, \"retries\": 0, \"timelimit\": [null, null], \"root_id\": \"89fcbd5a-f141-4eb3-91ca-c2df1b3df2fc\", \"parent_id\": null, \"argsrepr\": \"[''rye'']\", \"kwargsrepr\": \"{}\", \"origin\": \"gen14486@host\", \"ignore_result\": false, \"replaced_task_nesting\": 0, \"stamped_headers\": null, \"stamps\": {}}, \"properties\": {\"correlation_id\": \"89fcbd5a-f141-4eb3-91ca-c2df1b3df2fc\", \"reply_to\": \"8b71a640-b079-37f2-9ebf-89245e848878\", \"delivery_mode\": 2, \"delivery_info\": {\"exchange\": \"flour\", \"routing_key\": \"flour.rye\"}, \"priority\": 0, \"body_encoding\": \"base64\", \"delivery_tag\": \"efb2b462-7013-48a0-ac48-7a2d07cdb7a0\"}}"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'bakery', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1077', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', '9999-01-01 00:00:00+00', '2027-01-05 20:41:55.099817+00', '2027-01-05 20:41:55.547449+00', '2027-01-05 20:41:55.547449+00', NULL, NULL, 2, 0, 0, 3, 'enrol', 'queued', 'worker', NULL, NULL, NULL, 'host:14446:5e459074', NULL, NULL, NULL, '{"member": {"fee": {"cents": 3}}}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 2, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1041', NULL, NULL, '{"p":{"member":{"snapshot":{"source":3868997821,"fields":3333287386,"note":{"p":{"id":{"t":"uuid:UUID"},"fee":{"t":"club:Fee","r":{"cents":2333,"remark":30906},"u":{"remark":634125391},"n":true}},"t":"club:Member","r":{"id":48402,"fee":8789},"u":{"id":0},"n":true,"checksum":3396527237,"valid_as":65358,"is_final":true},"text":"{\"id\":\"aaa63a39-b1c2-4e10-972c-8103d54b264d\",\"fee\":{\"cents\":300,\"remark\":null}}"}}}}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-4ad8-706a-8fa7-dd5c12ce6043', '9999-01-01 00:00:00+00', '2027-01-05 20:41:56.1835+00', '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.608223+00', NULL, NULL, 1, 0, 0, 3, 'harvest', 'queued', 'worker', NULL, NULL, NULL, 'host:14510:fac3371d', NULL, NULL, '
{"farm":7}', '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1081', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-4ad8-7b68-a631-0dc36196168d', '2027-01-05 20:42:57.883482+00', '2027-01-05 20:41:56.184671+00', '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.608223+00', NULL, NULL, 1, 0, 0, 3, 'sift', 'queued', 'worker', NULL, NULL, NULL, 'host:14510:fac3371d', 'No runner labelled region=eu took this video.compile session for CloudPool within 1 s. No pool runner is connected to the gateway that answered. Run `rota doctor` to see which runners are connected, or raise wait_s if they are busy.', NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'scheduled', 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1082', NULL, NULL, NULL, NULL, NULL, NULL, NULL, 1, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch, needs, set_aside_for, set_aside_due, tenant_from, baggage, awaited_results, expires_s, on_duplicate, replaced_as, key_xact, redeliveries, payload_notes, received_notes, start_claim, prefetch_epoch, grace_until, placed_epoch, interrupted_epoch, progress_step, replace_key, again_progress) VALUES ('01a2e796-5a7e-785e-b01f-a7707c055c84', '2200-01-01 00:00:00+00', '2027-01-05 20:42:00.182836+00', NULL, NULL, NULL, NULL, 0, 0, 0, 1, 'wake', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"room": 8}', NULL, '01a2e796-5850-7ab4-9278-10fffc96c883', NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '1153', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);


--
-- Data for Name: pairing_codes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pairing_codes (selector, code_hash, org_id, name, attempts, created_at, expires_at, used_at, device_id) VALUES ('8RCX', '\xc4d1e953d337edbd24dbbf3ab3c5ced0bd292a07ad12cead7a8e30eabc059209', 'acme', 'desktop', 1, '2027-01-05 20:41:26.491061+00', '2027-01-05 20:51:26.491061+00', '2027-01-05 20:41:26.525142+00', '7f723b74-582e-48f1-99c6-f41bdc5169dd');


--
-- Data for Name: passes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, missing_since, removed_at, extra, expires_s) VALUES ('report', 'cron 0 3 * * * Europe/Berlin', 0, '2027-01-06 02:00:00+00', '2027-01-05 20:41:28.592489+00', NULL, NULL, false, NULL);
INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, missing_since, removed_at, extra, expires_s) VALUES ('cleanup', 'every 86400 s', 0, '2027-01-06 20:41:28.549452+00', '2027-01-05 20:41:28.579434+00', NULL, NULL, true, NULL);


--
-- Data for Name: paused_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pauses; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pauses (scope, name, note, paused_by, paused_at, until, job_ids) VALUES ('tenant', 'late', 'asked to wait', 'operator@host', '2027-01-05 20:41:27.04052+00', NULL, NULL);
INSERT INTO rota.pauses (scope, name, note, paused_by, paused_at, until, job_ids) VALUES ('kind', 'echo', 'provider is down', 'operator', '2027-01-05 20:41:34.717214+00', NULL, NULL);


--
-- Data for Name: pending_messages; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pending_signals; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pending_successes; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pending_wakes; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pool_credentials; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pool_credentials (credential_hash, created_at, expires_at) VALUES ('\x1d7a975624cfe69a271add67ec125c2da4e78f36a2f03643a2734a3b60f0690d', '2027-01-05 20:41:26.39599+00', NULL);


--
-- Data for Name: queue_pauses; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.queue_pauses (name, note, paused_by, paused_at, until, guessed) VALUES ('returns', 'stocktaking', 'operator@host', '2027-01-05 20:41:52.836217+00', NULL, false);


--
-- Data for Name: queued_counts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: retention; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: role_capacities; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{all}', '{"book": 10, "film": 10, "sell": 10, "draft": 10, "scene": 10, "remind": 10, "announce": 10, "apologize": 10, "rota.webhook": 4}', 20, '{remind,announce}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{drafts}', '{"draft": 10}', 0, '{}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{default}', '{"chat": 10, "loan": 10, "post": 10, "quote": 10, "advert": 10, "notify": 10, "transfer": 10, "statement": 10}', 20, '{notify,statement}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{adverts}', '{"advert": 10}', 0, '{}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{depot,returns}', '{"ship": 10, "label": 10, "count_stock": 10}', 20, '{label}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{orders}', '{"celery.map": 10, "orders.note": 10, "celery.chain": 10, "celery.chord": 10, "celery.group": 10, "celery.chunks": 10, "celery.starmap": 10, "celery.accumulate": 10, "celery.chord_unlock": 10, "celery.backend_cleanup": 10}', 2, '{celery.map,orders.note,celery.chain,celery.chord,celery.group,celery.chunks,celery.starmap,celery.accumulate,celery.chord_unlock,celery.backend_cleanup}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{club}', '{"bill": 10, "enrol": 10, "tariff": 10}', 20, '{bill,tariff}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{mill,stones}', '{"sift": 10, "grind": 1, "harvest": 10}', 0, '{}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{stones}', '{"sift": 10, "grind": 1, "harvest": 10}', 0, '{}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{inn}', '{"stay": 10, "wake": 10, "wash": 10, "repay": 10, "welcome": 10, "set_price": 10, "host_party": 10, "inspect_rooms": 10}', 0, '{}', 0, '{}');


--
-- Data for Name: rollup; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: runner_audit; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (1, '2027-01-05 20:41:26.39599+00', NULL, 'pool credential made', NULL, NULL, 'those before end in 86400 s');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (2, '2027-01-05 20:41:26.491061+00', 'acme', 'code made', NULL, NULL, 'desktop');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (3, '2027-01-05 20:41:26.525142+00', 'acme', 'device paired', '7f723b74-582e-48f1-99c6-f41bdc5169dd', NULL, 'studio');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (4, '2027-01-05 20:41:26.558955+00', 'acme', 'key rotated', '7f723b74-582e-48f1-99c6-f41bdc5169dd', NULL, 'by the device');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (5, '2027-01-05 20:41:26.654349+00', 'acme', 'device renamed', '7f723b74-582e-48f1-99c6-f41bdc5169dd', NULL, 'editing room');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (6, '2027-01-05 20:41:26.761878+00', 'banned', 'organisation disabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (7, '2027-01-05 20:41:26.860669+00', 'restored', 'organisation disabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (8, '2027-01-05 20:41:26.95815+00', 'restored', 'organisation enabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (9, '2027-01-05 20:41:28.422733+00', NULL, 'runner connected', 'pool:pool-1', NULL, '0.7.0');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (10, '2027-01-05 20:41:28.722987+00', 'default', 'job created', NULL, '01a2e795-df92-7c3d-b424-314117f8bd95', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (11, '2027-01-05 20:41:28.724742+00', 'default', 'job created', NULL, '01a2e795-df94-7a41-80c3-58caceca642b', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (12, '2027-01-05 20:41:28.767531+00', 'default', 'job assigned', 'pool:pool-1', '01a2e795-df92-7c3d-b424-314117f8bd95', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (13, '2027-01-05 20:41:28.879481+00', 'default', 'job assigned', 'pool:pool-1', '01a2e795-df94-7a41-80c3-58caceca642b', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (14, '2027-01-05 20:41:28.882357+00', 'default', 'job done', 'pool:pool-1', '01a2e795-df92-7c3d-b424-314117f8bd95', NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (15, '2027-01-05 20:41:29.884715+00', 'default', 'job expired', 'pool:pool-1', '01a2e795-df94-7a41-80c3-58caceca642b', 'session_lost');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (16, '2027-01-05 20:41:34.489431+00', NULL, 'runner left', 'pool:pool-1', NULL, 'goodbye');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (17, '2027-01-05 20:41:39.023744+00', 'studio', 'job created', NULL, '01a2e796-07cf-7814-830e-1358fc07aa99', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (18, '2027-01-05 20:41:39.514143+00', 'studio', 'job assigned', 'pool:pool-1', '01a2e796-07cf-7814-830e-1358fc07aa99', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (19, '2027-01-05 20:41:39.529101+00', NULL, 'runner connected', 'pool:pool-1', NULL, '0.7.0');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (20, '2027-01-05 20:41:39.540342+00', 'studio', 'job done', 'pool:pool-1', '01a2e796-07cf-7814-830e-1358fc07aa99', NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (21, '2027-01-05 20:41:39.543904+00', 'studio', 'job created', NULL, '01a2e796-09ce-7d4b-babc-78ab8fca5b66', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (22, '2027-01-05 20:41:39.57433+00', 'studio', 'job assigned', 'pool:pool-1', '01a2e796-09ce-7d4b-babc-78ab8fca5b66', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (23, '2027-01-05 20:41:56.847414+00', 'default', 'job created', NULL, '01a2e796-4d6e-7be3-8fae-f7116283759e', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (24, '2027-01-05 20:41:57.888532+00', 'default', 'job cancelled', NULL, '01a2e796-4d6e-7be3-8fae-f7116283759e', 'user');


--
-- Data for Name: runner_connections; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_connections (runner_id, gateway_instance, target, org_id, job_types, runtime_digest, fontset_key, output_bytes_max, templates, labels, declined, takes_work, slots, org_cap, build, stopped_at) VALUES ('pool:pool-1', 'host:13282:d32775fc', 'CloudPool', NULL, '{video.compile,video.analyze.extract}', NULL, '{1}', 4294967296, NULL, '{}', '{}', true, 1, NULL, 'agent 0.7.0, ffmpeg 5.1.9-0+deb12u1', NULL);


--
-- Data for Name: runner_devices; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_devices (device_id, org_id, name, public_key, previous_key, previous_until, capabilities, created_at, seen_at, revoked_at) VALUES ('7f723b74-582e-48f1-99c6-f41bdc5169dd', 'acme', 'editing room', '\x7cb9fea790179dd5d4c659c86940a4a35d43dd5ee2cc4f574d5147478c2883eb', '\xe7a00bf4be1fde3de24326688546c6cd83ebf0fe4f8921d77a559622c3c48820', '2027-01-06 20:41:26.558955+00', NULL, '2027-01-05 20:41:26.525142+00', NULL, NULL);


--
-- Data for Name: runner_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key, required_labels, preferred_labels, last_try, counts_backlog, unserved_at, refusing_builds, rerun, interrupted_op) VALUES ('01a2e796-09ce-7d4b-babc-78ab8fca5b66', '9c68a0f5e59fb315764ff6eebb23a7383f92674f14dae46d88f26969000fb97c', '4010c8f5-74d7-4084-9694-b576343b5032', NULL, NULL, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:13282:d32775fc', '90c34c57-effb-4bc3-9818-a2fbf47432ea', '2027-01-05 20:41:39.578151+00', '2027-01-06 00:41:39.57433+00', NULL, NULL, NULL, NULL, NULL, 0, false, '2027-01-05 20:41:39.543904+00', 2.5000, '{"jobs": 1, "pixels": 2073600, "seconds": 90}', false, 30, '2027-01-05 20:42:09.543904+00', NULL, 'studio|CloudPool|video.compile|277dfe5a33370d90714eefcce19d06d46b7bf7f57f324783beb2e9bf6c1408ae-0', '{}', '{}', false, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key, required_labels, preferred_labels, last_try, counts_backlog, unserved_at, refusing_builds, rerun, interrupted_op) VALUES ('01a2e796-4d6e-7be3-8fae-f7116283759e', 'e14062fa685eca2196b9dd1f3b35470a6a03b69c3f998f9e3b1ea06890dbc3e2', '01a2e796-4ad8-7b68-a631-0dc36196168d', '01a2e796-4ad8-7b68-a631-0dc36196168d', 1, NULL, NULL, '{1000000000}', 4294967296, 14400, 1800, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'user', NULL, NULL, 0, true, '2027-01-05 20:41:56.847414+00', 1.0000, '{"jobs": 1, "pixels": 2073600, "seconds": 0}', false, 30, '2027-01-05 20:42:26.847414+00', NULL, 'default|CloudPool|video.compile|9d6a247ae1680a33ef98d5bc9ae69407965cb3e746f2ae4ab4a96709b79fca8f-1', '{region=eu}', '{gpu}', false, true, '2027-01-05 20:41:57.888532+00', NULL, NULL, NULL);
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key, required_labels, preferred_labels, last_try, counts_backlog, unserved_at, refusing_builds, rerun, interrupted_op) VALUES ('01a2e795-df92-7c3d-b424-314117f8bd95', '95d6a15eda9107f32f5c297fa3d19959f3956c22e3875b9533d1d17f0ebbed9b', '01a2e795-db1d-7c0c-8477-cd6c8cde9ccf', '01a2e795-db1d-7c0c-8477-cd6c8cde9ccf', 1, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:12855:d09427db', 'c1da08e5-9b09-4e08-92a7-4a834ab44872', '2027-01-05 20:41:28.777863+00', '2027-01-06 00:41:28.767531+00', NULL, NULL, NULL, NULL, NULL, 0, true, '2027-01-05 20:41:28.722987+00', 1.0000, '{"jobs": 1, "pixels": 2073600, "seconds": 0}', false, 30, '2027-01-05 20:41:58.722987+00', NULL, 'default|CloudPool|video.compile|9d6a247ae1680a33ef98d5bc9ae69407965cb3e746f2ae4ab4a96709b79fca8f-1', '{}', '{}', false, true, NULL, NULL, NULL, NULL);
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key, required_labels, preferred_labels, last_try, counts_backlog, unserved_at, refusing_builds, rerun, interrupted_op) VALUES ('01a2e795-df94-7a41-80c3-58caceca642b', '6f03fa6be21a0a675c49e333ab6b33e309da901f0fee9e5e51e93a83b1e6d442', '01a2e795-db1e-731a-93c0-a091df87b4fb', '01a2e795-db1e-731a-93c0-a091df87b4fb', 1, NULL, NULL, NULL, 4294967296, 14400, 1, false, 'pool:pool-1', 'host:12855:d09427db', '5832b25b-29b6-429c-a8ff-35c50c413a8a', '2027-01-05 20:41:28.882453+00', '2027-01-06 00:41:28.879481+00', NULL, NULL, 'session_lost', true, NULL, 0, true, '2027-01-05 20:41:28.724742+00', 1.0000, '{"jobs": 1, "pixels": 2073600, "seconds": 0}', false, 30, '2027-01-05 20:41:58.724742+00', NULL, 'default|CloudPool|video.compile|9d6a247ae1680a33ef98d5bc9ae69407965cb3e746f2ae4ab4a96709b79fca8f-1', '{}', '{}', true, true, NULL, NULL, NULL, NULL);
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key, required_labels, preferred_labels, last_try, counts_backlog, unserved_at, refusing_builds, rerun, interrupted_op) VALUES ('01a2e796-07cf-7814-830e-1358fc07aa99', '0fb9fb6e3b6476e309d9f4b8832a9d4d186a95a5c13e62ecfd99da61932a740d', 'f0e24760-3be6-49ad-b34a-60d1361364d3', NULL, NULL, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:13282:d32775fc', 'be179a1e-25c0-4275-920c-69226da62342', '2027-01-05 20:41:39.522177+00', '2027-01-06 00:41:39.514143+00', NULL, NULL, NULL, NULL, NULL, 0, true, '2027-01-05 20:41:39.023744+00', 2.5000, '{"jobs": 1, "pixels": 2073600, "seconds": 90}', false, 30, '2027-01-05 20:42:09.023744+00', NULL, 'studio|CloudPool|video.compile|d2f608d6516b05c19768caac92d72853bdfc74fb6fef71fab7d23ab0e242bd60-0', '{}', '{}', false, false, NULL, NULL, NULL, NULL);


--
-- Data for Name: runner_nonces; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_nonces (device_id, nonce, seen_at) VALUES ('7f723b74-582e-48f1-99c6-f41bdc5169dd', 'rx9sRZd4xiKhmHuIMsWV0PO4RhO-v5dk', '2027-01-05 20:41:26.558161+00');


--
-- Data for Name: runner_rejections; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: runner_sessions; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('c1da08e5-9b09-4e08-92a7-4a834ab44872', '01a2e795-df92-7c3d-b424-314117f8bd95', 1, '01a2e795-db1d-7c0c-8477-cd6c8cde9ccf', 'pool:pool-1', 'host:12855:d09427db', '2027-01-05 20:41:28.767531+00', '2027-01-05 20:41:28.882357+00', 'done');
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('5832b25b-29b6-429c-a8ff-35c50c413a8a', '01a2e795-df94-7a41-80c3-58caceca642b', 1, '01a2e795-db1e-731a-93c0-a091df87b4fb', 'pool:pool-1', 'host:12855:d09427db', '2027-01-05 20:41:28.879481+00', '2027-01-05 20:41:29.884715+00', 'session_lost');
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('be179a1e-25c0-4275-920c-69226da62342', '01a2e796-07cf-7814-830e-1358fc07aa99', 1, 'f0e24760-3be6-49ad-b34a-60d1361364d3', 'pool:pool-1', 'host:13282:d32775fc', '2027-01-05 20:41:39.514143+00', '2027-01-05 20:41:39.540342+00', 'done');
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('90c34c57-effb-4bc3-9818-a2fbf47432ea', '01a2e796-09ce-7d4b-babc-78ab8fca5b66', 1, '4010c8f5-74d7-4084-9694-b576343b5032', 'pool:pool-1', 'host:13282:d32775fc', '2027-01-05 20:41:39.57433+00', NULL, NULL);


--
-- Data for Name: sanitized_copy; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: schedules; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.schedules (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata, paused, created_at, timing_set_at, due_at, last_due_at, last_job_id, error, retry_at, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, replaced_timings, manual_run_at, payload_notes) VALUES ('', 'yearly', 'statement', '{"account": "savings"}', '0 8 1 1 *', 'Asia/Tokyo', NULL, 0, NULL, NULL, NULL, NULL, '{}', true, '2027-01-05 20:41:48.199256+00', '2027-01-05 20:41:48.199256+00', '2027-12-31 23:00:00+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, '[]', NULL, NULL);
INSERT INTO rota.schedules (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata, paused, created_at, timing_set_at, due_at, last_due_at, last_job_id, error, retry_at, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, replaced_timings, manual_run_at, payload_notes) VALUES ('', 'inventory', 'label', '{"name": "scheduled"}', '0 8 1 1 *', 'UTC', NULL, 0, NULL, NULL, NULL, NULL, '{}', false, '2027-01-05 20:41:52.971035+00', '2027-01-05 20:41:52.971035+00', '2028-01-01 08:00:00+00', NULL, NULL, NULL, NULL, 'shelf:1', NULL, NULL, NULL, NULL, '[]', NULL, NULL);
INSERT INTO rota.schedules (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata, paused, created_at, timing_set_at, due_at, last_due_at, last_job_id, error, retry_at, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, replaced_timings, manual_run_at, payload_notes) VALUES ('bank', 'often', 'statement', '{"account": "giro"}', NULL, NULL, 2, 0, NULL, NULL, NULL, NULL, '{}', false, '2027-01-05 20:41:48.196584+00', '2027-01-05 20:41:48.196584+00', '2027-01-05 20:42:02.196584+00', '2027-01-05 20:41:52.196584+00', '01a2e796-3b5e-7e9b-828b-1ad66711a00e', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '[]', NULL, NULL);


--
-- Data for Name: servers; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining, started_at, seen_at, limits, facts, declared, housekeeping_failures, settings, pass_expiries, program, handler_waits, uncompared_settings) VALUES ('host:12922:dbbb73db', 'host', 12922, '0.7.0', 'all', '54ccce381445', '{"echo": 10, "page": 10, "fetch": 10, "shout": 1000, "charge": 10, "crunch": 10, "report": 1, "abandon": 10, "cleanup": 1, "invoice": 10, "printed": 10}', '{"crunch": 1}', '{"report": {"priority": 0, "schedule": "cron 0 3 * * * Europe/Berlin", "first_after_s": null}, "cleanup": {"priority": 0, "schedule": "every 86400 s", "first_after_s": 0}}', false, '2027-01-05 20:41:28.549452+00', '2027-01-05 20:41:32.419891+00', '{}', '{"cpus": 0, "exec": {"calls": [], "kinds": {"shout": {"pool": ["upper", "wait"], "share": 4, "slots": 2, "services": ["upper"]}}, "times": {"upper": [0.006128, 0.006128]}, "parked": [], "connected": 1}, "cpu_kinds": {}, "cpus_kept": 0, "concurrency": 20, "connections": 18, "guest_kinds": [], "exec_machines": ["host:36617"], "concurrency_lent": 0, "concurrency_kinds": ["charge"], "follows_overrides": true}', '{"echo": {"roles": ["default"], "limits": {}}, "page": {"roles": ["default"], "limits": {}}, "fetch": {"roles": ["default"], "limits": {}}, "shout": {"roles": ["default"], "limits": {}}, "charge": {"roles": ["default"], "limits": {}}, "crunch": {"roles": ["default"], "limits": {}}, "report": {"roles": ["default"], "limits": {}}, "abandon": {"roles": ["default"], "limits": {}}, "cleanup": {"roles": ["default"], "limits": {}}, "invoice": {"roles": ["default"], "limits": {}}, "printed": {"roles": ["default"], "limits": {}}, "rota.webhook": {"roles": ["default", "webhooks"], "limits": {}}}', NULL, '{"objects": "folder:objects", "keep_days": "3650", "exec_token": "secret #948e", "objects_url": "http://127.0.0.1:25820/objects", "exec_addresses": "http://127.0.0.1:36617", "keep_failed_days": "3650", "webhook_keep_days": "3650"}', '{"report": null, "cleanup": null}', 80, NULL, '{}');


--
-- Data for Name: standby_enqueues; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: starts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: step_generations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.step_generations (job_id, generation, repeated) VALUES ('01a2e796-584f-7599-ad91-06b9a439787d', 1, NULL);


--
-- Data for Name: steps; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', NULL, NULL, NULL, '2027-01-05 20:41:35.607522+00', NULL, NULL, 0, NULL, 'address', 'wait', 'done', NULL, NULL, '"Köln"', NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 1, NULL, '2027-01-05 20:41:35.916652+00', '2027-01-05 20:41:35.919415+00', NULL, 1, 1, NULL, 'pay', 'step', 'done', NULL, NULL, '{"amount":"19.90","origin":"recorded"}', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa78-7266-bda0-72eaf776bcd3', 1, NULL, '2027-01-05 20:41:35.919326+00', '2027-01-05 20:41:35.919415+00', NULL, 1, 1, NULL, 'before', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa78-7a10-b635-5662c3a652f8', 1, NULL, '2027-01-05 20:41:35.924283+00', '2027-01-05 20:41:35.924309+00', NULL, 1, 1, NULL, 'before', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa79-71ce-b032-b76c6c5c43f0', 1, NULL, '2027-01-05 20:41:35.921231+00', '2027-01-05 20:41:35.924309+00', NULL, 1, 1, NULL, 'flight', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 1, 1, '2027-01-05 20:41:48.519319+00', NULL, NULL, 1, 0, NULL, 'offer', 'wait', 'waiting', NULL, NULL, NULL, 2, 0, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', 1, NULL, '2027-01-05 20:41:35.954044+00', '2027-01-05 20:41:35.954044+00', NULL, 1, 0, '01a2e795-fbd6-7ed9-bd20-bd5f0bdad56e', 'quick', 'spawn', 'done', NULL, NULL, NULL, 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', 1, NULL, '2027-01-05 20:41:35.969439+00', '2027-01-05 20:41:35.969439+00', NULL, 2, 0, '01a2e795-fbe1-7add-b6ad-ec9d893490dd', 'broken', 'spawn', 'done', NULL, NULL, NULL, 2, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', 1, NULL, '2027-01-05 20:41:35.979322+00', '2027-01-05 20:41:35.979322+00', NULL, 3, 0, '01a2e795-fbeb-78d9-9d98-4ac0d7a29217', 'slow', 'spawn', 'done', NULL, NULL, NULL, 3, 2, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 2, NULL, '2027-01-05 20:41:49.560253+00', NULL, NULL, 3, 0, NULL, 'discount', 'wait', 'waiting', NULL, NULL, NULL, 4, 2, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 2, NULL, '2027-01-05 20:41:49.760434+00', '2027-01-05 20:41:49.760434+00', NULL, 4, 1, NULL, 'scoring', 'step', 'done', NULL, NULL, 'true', 5, 4, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa78-7266-bda0-72eaf776bcd3', 1, 1, '2027-01-05 20:41:35.936988+00', NULL, '2027-01-05 20:42:35.936988+00', 2, 0, NULL, 'rest', 'sleep', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa78-7a10-b635-5662c3a652f8', 1, 1, '2027-01-05 20:41:35.936988+00', NULL, '2100-01-01 00:00:00+00', 2, 0, NULL, 'rest', 'sleep', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fbeb-78d9-9d98-4ac0d7a29217', 1, 1, '2027-01-05 20:41:35.987482+00', NULL, NULL, 1, 0, NULL, 'approval', 'wait', 'waiting', NULL, NULL, NULL, NULL, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', 1, 1, '2027-01-05 20:41:36.01471+00', NULL, NULL, 4, 0, NULL, 'scenes', 'join', 'waiting', NULL, NULL, NULL, NULL, 3, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 2, 1, '2027-01-05 20:41:35.926668+00', '2027-01-05 20:41:36.991812+00', '2027-01-05 20:41:36.026668+00', 2, 0, NULL, 'cool-off', 'sleep', 'done', NULL, NULL, NULL, 2, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 2, NULL, '2027-01-05 20:41:36.993652+00', '2027-01-05 20:41:35.606354+00', NULL, 3, 0, NULL, 'offer', 'wait', 'done', NULL, NULL, '{"percent":5}', 3, 2, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 2, 2, '2027-01-05 20:41:36.994348+00', NULL, NULL, 4, 0, NULL, 'approval', 'wait', 'waiting', NULL, NULL, NULL, NULL, 3, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-0cad-7a20-abeb-bc70dc98f146', 1, NULL, '2027-01-05 20:41:47.060453+00', '2027-01-05 20:41:47.936111+00', NULL, 1, 1, NULL, 'write', 'step', 'done', NULL, NULL, 'null', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, NULL, '2027-01-05 20:41:55.490072+00', '2027-01-05 20:41:55.110387+00', NULL, 4, 0, NULL, 'extra', 'wait', 'done', NULL, NULL, '{"cents":5}', 4, 3, false, NULL, NULL, NULL, NULL, '{"snapshot":{"source":1522765500,"fields":1283234711,"note":{"t":"club:Fee","r":{"cents":2333,"remark":30906},"u":{"remark":634125391},"n":true,"checksum":718644059,"valid_as":8789,"is_final":true},"text":"{\"cents\":500,\"remark\":null}"}}', NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-0cad-7a20-abeb-bc70dc98f146', 1, 1, '2027-01-05 20:41:47.940887+00', NULL, NULL, 2, 0, NULL, 'review', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba1-73a9-a462-391f379a41d9', 1, NULL, '2027-01-05 20:41:48.479563+00', '2027-01-05 20:41:48.479815+00', NULL, 1, 1, NULL, 'debit', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 2, 2, '2027-01-05 20:41:49.762294+00', NULL, NULL, 5, 0, NULL, 'signature', 'wait', 'waiting', NULL, NULL, NULL, NULL, 5, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 2, 2, '2027-01-05 20:41:49.762294+00', NULL, '2100-01-01 00:00:00+00', 6, 0, NULL, 'never', 'sleep', 'waiting', NULL, NULL, NULL, NULL, 5, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 1, 1, '2027-01-05 20:41:48.56317+00', NULL, '2027-01-05 20:41:50.647851+00', 2, 0, NULL, 'line-1', 'receive', 'waiting', NULL, NULL, NULL, NULL, 1, false, 'say', NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-376f-73a9-90ee-3925344baf26', 1, NULL, '2027-01-05 20:41:51.45536+00', '2027-01-05 20:41:52.540473+00', NULL, 1, 1, NULL, 'build', 'step', 'done', NULL, NULL, '{"origin":"recorded","picture":"89504e470d0a1a0a0000000d49484452000000200000001208060000003ac8dc520000000473424954080808087c086488000000017352474200aece1ce900000018494441544889edc101010000008220ffaf6e48400100bc1b0912000187485cc50000000049454e44ae426082"}', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 1, NULL, '2027-01-05 20:41:48.505393+00', '2027-01-05 20:41:48.190011+00', NULL, 1, 0, NULL, 'line-0', 'receive', 'done', NULL, NULL, '"Grüße"', 1, 0, false, 'say', NULL, 1, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba1-73a9-a462-391f379a41d9', 1, 1, '2027-01-05 20:41:48.519319+00', NULL, NULL, 2, 0, NULL, 'confirmation', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, NULL, '2027-01-05 20:41:55.502139+00', '2027-01-05 20:41:55.502139+00', NULL, 5, 0, '01a2e796-4830-7cd4-86cc-12b42d577f7d', 'tariff', 'spawn', 'done', NULL, NULL, NULL, 5, 4, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 2, 1, '2027-01-05 20:41:48.519319+00', '2027-01-05 20:41:49.556913+00', '2027-01-05 20:41:48.619319+00', 2, 0, NULL, 'soon', 'sleep', 'done', NULL, NULL, NULL, 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-376f-73a9-90ee-3925344baf26', 1, 1, '2027-01-05 20:41:52.544552+00', NULL, NULL, 2, 0, NULL, 'review', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-3e3e-7e00-b6b0-69a80e0df6fd', 2, 2, '2027-01-05 20:41:53.740906+00', NULL, NULL, 1, 0, NULL, 'pickup', 'wait', 'waiting', NULL, NULL, NULL, NULL, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-3e3d-75b6-b6ac-09a88309c3db', 1, NULL, '2027-01-05 20:41:53.777096+00', '2027-01-05 20:41:53.780899+00', NULL, 1, 1, NULL, 'pack', 'step', 'done', NULL, NULL, '{"origin":"recorded","padding":3}', 1, 0, false, NULL, NULL, NULL, NULL, '{"t":"depot:FragileParcel"}', NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-3e3d-75b6-b6ac-09a88309c3db', 1, NULL, '2027-01-05 20:41:53.784874+00', '2027-01-05 20:41:53.795341+00', NULL, 2, 1, NULL, 'reserve', 'step', 'failed', 'depot.OutOfStock', 'OutOfStock: recorded (depot.py:34)', '{"classes":[["depot","OutOfStock"],["builtins","Exception"]],"args":["recorded"],"attributes":{},"types":{}}', 2, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'other', false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-3e3d-75b6-b6ac-09a88309c3db', 1, 1, '2027-01-05 20:41:53.816556+00', NULL, NULL, 3, 0, NULL, 'pickup', 'wait', 'waiting', NULL, NULL, NULL, NULL, 2, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, NULL, '2027-01-05 20:41:55.448421+00', '2027-01-05 20:41:55.448666+00', NULL, 1, 1, NULL, 'id', 'step', 'done', NULL, NULL, '"aaa63a39-b1c2-4e10-972c-8103d54b264d"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, NULL, '2027-01-05 20:41:55.472067+00', '2027-01-05 20:41:55.474153+00', NULL, 2, 1, NULL, 'ask', 'step', 'done', NULL, NULL, '{"tokens":null}', 2, 1, false, NULL, NULL, NULL, NULL, '{"t":"club:Reply","r":{"tokens":55985},"c":{"tokens":0},"n":true,"checksum":3501111860,"is_final":true}', NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, NULL, '2027-01-05 20:41:55.481401+00', '2027-01-05 20:41:55.482941+00', NULL, 3, 1, NULL, 'fee', 'step', 'done', NULL, NULL, '{"cents":400,"remark":null}', 3, 2, false, NULL, NULL, NULL, NULL, '{"t":"club:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":0},"u":{"remark":634125391},"n":true,"checksum":3313964474,"is_final":true}', NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 2, 1, '2027-01-05 20:41:55.517559+00', '2027-01-05 20:41:55.552643+00', '2027-01-05 20:41:55.535086+00', 6, 0, NULL, 'tariffs', 'join', 'done', NULL, NULL, NULL, 6, 5, false, NULL, NULL, NULL, NULL, '{"p":{"01a2e796-4830-7cd4-86cc-12b42d577f7d":{"t":"club:Fee","r":{"cents":2333,"remark":30906},"c":{"cents":0},"u":{"remark":634125391},"n":true,"checksum":3226697273,"snapshot":{"source":3226697273,"fields":1283234711,"note":{"t":"club:Fee","r":{"cents":2333,"remark":30906},"u":{"remark":634125391},"n":true,"checksum":3226697273,"valid_as":8789,"is_final":true}}}}}', NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 2, 2, '2027-01-05 20:41:55.558145+00', NULL, NULL, 7, 0, NULL, 'admitted', 'wait', 'waiting', NULL, NULL, NULL, NULL, 6, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-4ad8-706a-8fa7-dd5c12ce6043', 1, NULL, '2027-01-05 20:41:56.728236+00', '2027-01-05 20:41:56.844028+00', NULL, 1, 1, NULL, 'day', 'step', 'done', NULL, NULL, '"2027-08-01"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-4ad8-706a-8fa7-dd5c12ce6043', 1, 1, '2027-01-05 20:41:56.847467+00', NULL, NULL, 2, 0, NULL, 'dry', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', 1, NULL, '2027-01-05 20:42:00.02376+00', '2027-01-05 20:41:59.61475+00', NULL, 1, 0, NULL, 'paid', 'wait', 'done', NULL, NULL, '12000', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', 1, NULL, '2027-01-05 20:42:00.158358+00', '2027-01-05 20:42:00.158463+00', NULL, 2, 1, NULL, 'room', 'step', 'done', NULL, NULL, '"recorded"', 2, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', 1, NULL, '2027-01-05 20:42:00.177949+00', '2027-01-05 20:42:00.178512+00', NULL, 3, 1, NULL, 'table', 'step', 'failed', 'ConnectionError', 'ConnectionError: the kitchen is closed (inn.py:29)', NULL, 3, 2, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'other', false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', 1, NULL, '2027-01-05 20:42:00.182789+00', '2027-01-05 20:42:00.184465+00', NULL, 4, 1, NULL, 'vacate', 'step', 'done', NULL, NULL, '"recorded"', 4, 3, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-5850-7ab4-9278-10fffc96c883', 1, NULL, '2027-01-05 20:42:00.182836+00', '2027-01-05 20:42:00.182836+00', NULL, 1, 0, '01a2e796-5a7e-785e-b01f-a7707c055c84', 'call', 'spawn', 'done', NULL, NULL, NULL, 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-584f-7599-ad91-06b9a439787d', 2, NULL, '2027-01-05 20:42:00.237304+00', '2027-01-05 20:42:00.238609+00', NULL, 1, 1, NULL, 'keys', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, false);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id, result_notes, watched_epoch, missed_turn, end_reason, follows_failure) VALUES ('01a2e796-584f-7599-ad91-06b9a439787d', 2, NULL, '2027-01-05 20:42:00.245038+00', '2027-01-05 20:42:00.245542+00', NULL, 2, 1, NULL, 'rooms', 'step', 'failed', 'PermissionError', 'PermissionError: the door is locked (inn.py:73)', NULL, 2, 1, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'other', false);


--
-- Data for Name: stream_items; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.stream_items (job_id, number, epoch, emitted_at, tries, place, after_step, step, value) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 0, 1, '2027-01-05 20:41:48.556555+00', 1, 0, 'line-0', NULL, '["Grüße","recorded"]');


--
-- Data for Name: streams; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.streams (job_id, items, bytes, epoch, sequence, retried_at, is_full, has_steps) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 1, 22, 1, 1, 0, false, true);


--
-- Data for Name: throttle_keys; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.throttle_keys (dedupe_key, job_id, until) VALUES ('throttle', '01a2e795-f6f9-71a1-9405-fe06b0d7ea70', '2027-01-05 20:42:34.713018+00');


--
-- Data for Name: tries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-db1b-7639-9601-41886722c903', 1, '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.728003+00', NULL, 'host:12922:dbbb73db', 'retry', 'ValueError: card declined (shop.py:41)', 'ValueError', '2f71fccb5c79fd6d', 'Traceback (most recent call last):
  File "/srv/shop/shop.py", line 41, in charge
    raise ValueError("card declined")
ValueError: card declined', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-db1b-7639-9601-41886722c903', 2, '2027-01-05 20:41:29.529143+00', '2027-01-05 20:41:29.529143+00', '2027-01-05 20:41:29.532709+00', NULL, 'host:12922:dbbb73db', 'failed', 'ValueError: card declined (shop.py:41)', 'ValueError', '2f71fccb5c79fd6d', 'Traceback (most recent call last):
  File "/srv/shop/shop.py", line 41, in charge
    raise ValueError("card declined")
ValueError: card declined', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-db1e-731a-93c0-a091df87b4fb', 1, '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:28.59659+00', '2027-01-05 20:41:31.8921+00', NULL, 'host:12922:dbbb73db', 'failed', 'SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one. (shop.py:85)', 'rota.errors.SessionLost', '3d40e4029c48b150', 'Traceback (most recent call last):
  File "/srv/shop/shop.py", line 85, in abandon
    await session.stat("in.txt")
  File "/srv/lib/rota/runners/client/io/session.py", line 215, in stat
    reply = await self.channel.op("stat", ops.PathArgs(path=path), ops.StatResult)
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/channel.py", line 145, in op
    raise await self._explain(error) from None
  File "/srv/lib/rota/runners/client/io/channel.py", line 138, in op
    response = await (self.with_keepalive(pending) if renew_lease else pending)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/channel.py", line 362, in with_keepalive
    return task.result()
           ^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/op_queue.py", line 87, in answer
    return (await self.run(request)).result()
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/channel.py", line 163, in _send
    return await self.client.op(self.session_id, op_id=op_id, op=op, args=ops.plain(args), timeout_s=timeout_s)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/http.py", line 183, in op
    await self._request_with_retries("POST", path, body=body, response_timeout_s=response_timeout_s, is_op=True)
  File "/srv/lib/rota/runners/client/io/http.py", line 204, in _request_with_retries
    return await self._request(
           ^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/http.py", line 258, in _request
    raise _error_of(response.status, content, path)
rota.errors.SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one.', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa79-71ce-b032-b76c6c5c43f0', 1, '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.957936+00', NULL, 'host:13130:57989cb8', 'failed', 'LookupError: no room (studio.py:89)', 'LookupError', 'b4a1665a17e62095', 'Traceback (most recent call last):
  File "/srv/shop/studio.py", line 89, in book
    raise LookupError("no room")
LookupError: no room', 'other', NULL, '{01a2e795-fbe6-720c-b0b4-564fd45db7ff}');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 1, '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.986383+00', NULL, 'host:13130:57989cb8', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa78-7266-bda0-72eaf776bcd3', 1, '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.986383+00', NULL, 'host:13130:57989cb8', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa78-7a10-b635-5662c3a652f8', 1, '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.986383+00', NULL, 'host:13130:57989cb8', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fbe1-7add-b6ad-ec9d893490dd', 1, '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.993433+00', NULL, 'host:13130:57989cb8', 'failed', 'no footage', 'rota.Fail', '8e7fc96523b47325', 'Traceback (most recent call last):
  File "/srv/shop/studio.py", line 62, in scene
    raise rota.Fail("no footage")
rota.queue.outcomes.Fail: Fail(reason=''no footage'')', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fbeb-78d9-9d98-4ac0d7a29217', 1, '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:35.984774+00', '2027-01-05 20:41:36.000436+00', NULL, 'host:13130:57989cb8', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa8b-7d4f-83fc-54faa7859c14', 1, '2027-01-05 20:41:35.976354+00', '2027-01-05 20:41:35.976354+00', '2027-01-05 20:41:36.004592+00', NULL, 'host:13130:57989cb8', 'retry', 'HTTP 503', 'rota.Retry', 'a09769798f4e1d89', NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa79-7981-8cba-e7a7c0a7b360', 1, '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:35.901266+00', '2027-01-05 20:41:36.037151+00', NULL, 'host:13130:57989cb8', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e795-fa6f-7cd9-aaf2-d710ebe6d667', 2, '2027-01-05 20:41:36.986013+00', '2027-01-05 20:41:36.986013+00', '2027-01-05 20:41:36.99502+00', NULL, 'host:13130:57989cb8', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-0cad-7a20-abeb-bc70dc98f146', 1, '2027-01-05 20:41:47.049613+00', '2027-01-05 20:41:47.049613+00', '2027-01-05 20:41:47.947272+00', NULL, 'host:13947:735d1265', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-2ba1-73a9-a462-391f379a41d9', 1, '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.54622+00', NULL, 'host:14062:4d66fbed', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 1, '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.563068+00', NULL, 'host:14062:4d66fbed', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-2b92-7a87-a51b-2d9f891a2ddb', 1, '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.441342+00', '2027-01-05 20:41:48.574066+00', NULL, 'host:14062:4d66fbed', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-2b89-73ba-815f-8c55cc0e7bce', 1, '2027-01-05 20:41:48.590138+00', '2027-01-05 20:41:48.590138+00', '2027-01-05 20:41:48.596219+00', NULL, 'host:14062:4d66fbed', 'failed', 'the ledger is closed', 'rota.Fail', '8b28788fa1093f71', 'Traceback (most recent call last):
  File "/srv/shop/bank.py", line 30, in post
    raise rota.Fail("the ledger is closed")
rota.queue.outcomes.Fail: Fail(reason=''the ledger is closed'')', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-2ba0-7ab0-b53f-77635b6b121b', 2, '2027-01-05 20:41:49.552952+00', '2027-01-05 20:41:49.552952+00', '2027-01-05 20:41:49.763441+00', NULL, 'host:14062:4d66fbed', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-376f-73a9-90ee-3925344baf26', 1, '2027-01-05 20:41:51.44415+00', '2027-01-05 20:41:51.44415+00', '2027-01-05 20:41:52.549424+00', NULL, 'host:14165:df0ca1d2', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-3e3e-7e00-b6b0-69a80e0df6fd', 2, '2027-01-05 20:41:53.720932+00', '2027-01-05 20:41:53.720932+00', '2027-01-05 20:41:53.745486+00', NULL, 'host:14323:5d7e4e23', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-3e3d-75b6-b6ac-09a88309c3db', 1, '2027-01-05 20:41:53.688506+00', '2027-01-05 20:41:53.688506+00', '2027-01-05 20:41:53.822043+00', NULL, 'host:14323:5d7e4e23', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 1, '2027-01-05 20:41:55.422304+00', '2027-01-05 20:41:55.422304+00', '2027-01-05 20:41:55.541736+00', NULL, 'host:14446:5e459074', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-469e-7a62-af4a-b345f3f50468', 2, '2027-01-05 20:41:55.547449+00', '2027-01-05 20:41:55.547449+00', '2027-01-05 20:41:55.56029+00', NULL, 'host:14446:5e459074', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad8-706a-8fa7-dd5c12ce6043', 1, '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.880688+00', NULL, 'host:14510:fac3371d', 'suspended', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad2-7c18-b5f1-3a6b8156a992', 1, '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.932258+00', NULL, 'host:14510:fac3371d', 'retry', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', 'rota.errors.ExecFailed', '0e7e7568b46648a4', 'Traceback (most recent call last):
  File "/srv/shop/mill.py", line 14, in grind
    return (await rota.current().run("grind", input=bytes(sack))).output.decode()
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/ctx/context.py", line 473, in run
    return await self._host.run_async(self._call(service, args, input, options))
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/host.py", line 290, in run_async
    return await run_buffered(self.commands(), call)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/io/run_command.py", line 24, in run_buffered
    async for chunk in run.stdout:
  File "/srv/lib/rota/slots/client/io/call.py", line 303, in _read
    raise self._failure(receipt)
rota.errors.ExecFailed: grind failed: it exited with status 1.', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad5-7e5e-9254-b812130a9165', 1, '2027-01-05 20:41:56.940654+00', '2027-01-05 20:41:56.940654+00', '2027-01-05 20:41:56.949653+00', NULL, 'host:14510:fac3371d', 'retry', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', 'rota.errors.ExecFailed', '0e7e7568b46648a4', 'Traceback (most recent call last):
  File "/srv/shop/mill.py", line 14, in grind
    return (await rota.current().run("grind", input=bytes(sack))).output.decode()
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/ctx/context.py", line 473, in run
    return await self._host.run_async(self._call(service, args, input, options))
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/host.py", line 290, in run_async
    return await run_buffered(self.commands(), call)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/io/run_command.py", line 24, in run_buffered
    async for chunk in run.stdout:
  File "/srv/lib/rota/slots/client/io/call.py", line 303, in _read
    raise self._failure(receipt)
rota.errors.ExecFailed: grind failed: it exited with status 1.', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad8-7b68-a631-0dc36196168d', 1, '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:56.608223+00', '2027-01-05 20:41:57.883482+00', NULL, 'host:14510:fac3371d', 'given_back', 'No runner labelled region=eu took this video.compile session for CloudPool within 1 s. No pool runner is connected to the gateway that answered. Run `rota doctor` to see which runners are connected, or raise wait_s if they are busy.', NULL, NULL, NULL, 'no_runner', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad6-7a72-802e-a96519fb6031', 1, '2027-01-05 20:41:56.953086+00', '2027-01-05 20:41:56.953086+00', '2027-01-05 20:41:56.965622+00', NULL, 'host:14510:fac3371d', 'retry', 'ExecFailed: grind failed: it exited with status 1. (mill.py:14)', 'rota.errors.ExecFailed', '0e7e7568b46648a4', 'Traceback (most recent call last):
  File "/srv/shop/mill.py", line 14, in grind
    return (await rota.current().run("grind", input=bytes(sack))).output.decode()
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/ctx/context.py", line 473, in run
    return await self._host.run_async(self._call(service, args, input, options))
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/host.py", line 290, in run_async
    return await run_buffered(self.commands(), call)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/io/run_command.py", line 24, in run_buffered
    async for chunk in run.stdout:
  File "/srv/lib/rota/slots/client/io/call.py", line 303, in _read
    raise self._failure(receipt)
rota.errors.ExecFailed: grind failed: it exited with status 1.', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad2-7c18-b5f1-3a6b8156a992', 2, '2027-01-05 20:41:58.836339+00', '2027-01-05 20:41:58.836339+00', '2027-01-05 20:41:59.026193+00', NULL, 'host:14592:3f221236', 'done', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad5-7e5e-9254-b812130a9165', 2, '2027-01-05 20:41:59.021998+00', '2027-01-05 20:41:59.021998+00', '2027-01-05 20:41:59.034985+00', NULL, 'host:14592:3f221236', 'done', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-4ad6-7a72-802e-a96519fb6031', 2, '2027-01-05 20:41:59.036938+00', '2027-01-05 20:41:59.036938+00', '2027-01-05 20:41:59.048437+00', NULL, 'host:14592:3f221236', 'done', NULL, NULL, NULL, NULL, 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-584c-70b0-8ce6-41d8eae37f17', 1, '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.183971+00', NULL, 'host:14654:17976f27', 'failed', 'the portal is down', 'rota.Fail', '6db2488617beffc4', 'Traceback (most recent call last):
  File "/srv/shop/inn.py", line 59, in set_price
    raise rota.Fail("the portal is down")
rota.queue.outcomes.Fail: Fail(reason=''the portal is down'')', 'other', NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-5836-7d7c-8098-b5577f2b2347', 1, '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.224388+00', NULL, 'host:14654:17976f27', 'failed', 'StepFailed: Step ''table'' failed after 1 try: ConnectionError: the kitchen is closed (inn.py:29) (inn.py:39)', 'rota.errors.StepFailed', 'c76f5b2191f21396', 'Traceback (most recent call last):
  File "/srv/lib/rota/steps/io/step_try.py", line 220, in run
    write = self._in_turn(await self._watched_call(blocking=blocking))
                          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/steps/io/step_try.py", line 248, in _call
    value = await self._in_thread(partial(call.function, *call.args), records=call.conn is None)
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/steps/io/step_try.py", line 418, in _in_thread
    return _returned((value, error))
           ^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/steps/io/step_try.py", line 582, in _returned
    raise error
  File "/srv/lib/rota/steps/io/step_try.py", line 572, in _ended
    return function(), None
           ^^^^^^^^^^
  File "/srv/shop/inn.py", line 29, in reserve_table
    raise ConnectionError("the kitchen is closed")
ConnectionError: the kitchen is closed

The above exception was the direct cause of the following exception:

Traceback (most recent call last):
  File "/srv/shop/inn.py", line 39, in stay
    table = await ctx.step("table", reserve_table)
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/steps/io/run.py", line 241, in step
    raise step_failed(step) from error
rota.errors.StepFailed: Step ''table'' failed after 1 try: ConnectionError: the kitchen is closed (inn.py:29)', 'step_failed', 'table', '{01a2e796-5a89-708f-97c5-5bdd8a580820}');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-584f-7599-ad91-06b9a439787d', 2, '2027-01-05 20:42:00.22902+00', '2027-01-05 20:42:00.22902+00', '2027-01-05 20:42:00.251972+00', NULL, 'host:14654:17976f27', 'failed', 'StepFailed: Step ''rooms'' failed after 1 try: PermissionError: the door is locked (inn.py:73) (inn.py:78)', 'rota.errors.StepFailed', 'e5c02c11db7c128b', 'Traceback (most recent call last):
  File "/srv/lib/rota/steps/io/step_try.py", line 220, in run
    write = self._in_turn(await self._watched_call(blocking=blocking))
                          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/steps/io/step_try.py", line 255, in _call
    value = run_on_new_loop(work) if blocking else await work
                                                   ^^^^^^^^^^
  File "/srv/shop/inn.py", line 73, in inspect
    raise PermissionError("the door is locked")
PermissionError: the door is locked

The above exception was the direct cause of the following exception:

Traceback (most recent call last):
  File "/srv/shop/inn.py", line 78, in inspect_rooms
    rooms = await ctx.step("rooms", inspect)
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/steps/io/run.py", line 241, in step
    raise step_failed(step) from error
rota.errors.StepFailed: Step ''rooms'' failed after 1 try: PermissionError: the door is locked (inn.py:73)', 'step_failed', 'rooms', NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback, end_reason, failed_step, undo_jobs) VALUES ('01a2e796-5850-7204-90fe-1bf4eeb646ff', 1, '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.016822+00', '2027-01-05 20:42:00.286799+00', NULL, 'host:14654:17976f27', 'failed', 'ExecRefused: wash was not run: ''no-such-washer'' cannot be started: No such file or directory. Check the service''s command. (inn.py:86)', 'rota.errors.ExecRefused', '009435534b9ec2f2', 'Traceback (most recent call last):
  File "/srv/shop/inn.py", line 86, in wash
    return (await rota.current().run("wash", input=b"linen")).output.decode()
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/ctx/context.py", line 473, in run
    return await self._host.run_async(self._call(service, args, input, options))
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/worker/io/execution/host.py", line 290, in run_async
    return await run_buffered(self.commands(), call)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/io/run_command.py", line 24, in run_buffered
    async for chunk in run.stdout:
  File "/srv/lib/rota/slots/client/io/call.py", line 303, in _read
    raise self._failure(receipt)
rota.errors.ExecRefused: wash was not run: ''no-such-washer'' cannot be started: No such file or directory. Check the service''s command.', 'other', NULL, NULL);


--
-- Data for Name: usage_records; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2e795-df92-7c3d-b424-314117f8bd95', 'default', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 0}', 1.0000, 'done', NULL, '2027-01-05 20:41:28.882357+00');
INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2e795-df94-7a41-80c3-58caceca642b', 'default', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 0}', 1.0000, 'expired', NULL, '2027-01-05 20:41:29.884715+00');
INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2e796-07cf-7814-830e-1358fc07aa99', 'studio', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 90}', 2.5000, 'done', NULL, '2027-01-05 20:41:39.540342+00');


--
-- Data for Name: waiting; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.waiting (holder, kinds, until, muted, muted_until, queues, no_slot, has_jobs, listens) VALUES ('host:12922:dbbb73db', '{abandon,charge,cleanup,crunch,echo,fetch,invoice,page,printed,report,shout}', '2027-01-05 20:41:58.772035+00', NULL, NULL, NULL, '{}', true, true);


--
-- Data for Name: webhook_emitted_events; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_emitted_events (id, created_at, type, tenant, alert_key, body) VALUES ('01a2e795-fa8a-7c62-afc8-1a7f5a397dcc', '2027-01-05 20:41:35.626774+00', 'film.planned', 'studio', NULL, '{"id": "01a2e795-fa8a-7c62-afc8-1a7f5a397dcc", "type": "film.planned", "timestamp": "2027-01-05T20:41:35.626774Z", "tenant": "studio", "data": {"title": "Grüße"}}');
INSERT INTO rota.webhook_emitted_events (id, created_at, type, tenant, alert_key, body) VALUES ('01a2e796-00b1-7c4d-adc8-0ad2a3602dc0', '2027-01-05 20:41:37.201769+00', 'film.cut', 'studio', NULL, '{"id": "01a2e796-00b1-7c4d-adc8-0ad2a3602dc0", "type": "film.cut", "timestamp": "2027-01-05T20:41:37.201769Z", "tenant": "studio", "data": {"minutes": 90}}');


--
-- Data for Name: webhook_event_deliveries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_event_deliveries (id, target_id, event_id, job_id, changed_at, state) VALUES ('01a2e795-fa8a-7c66-afc8-1a7f5a397dcc', '01a2e795-fa31-74f5-b50b-da60fc0f5f70', '01a2e795-fa8a-7c62-afc8-1a7f5a397dcc', '01a2e795-fa8b-7d4f-83fc-54faa7859c14', '2027-01-05 20:41:35.625722+00', 'pending');
INSERT INTO rota.webhook_event_deliveries (id, target_id, event_id, job_id, changed_at, state) VALUES ('01a2e796-00b1-7c51-adc8-0ad2a3602dc0', '01a2e795-fa31-74f5-b50b-da60fc0f5f70', '01a2e796-00b1-7c4d-adc8-0ad2a3602dc0', '01a2e796-00b3-7fef-87fc-aa936e3a2681', '2027-01-05 20:41:37.199153+00', 'pending');


--
-- Data for Name: webhook_headers; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: webhook_secrets; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_secrets (target_id, expires_at, key) VALUES ('01a2e795-fa31-74f5-b50b-da60fc0f5f70', 'infinity', '\xae6f4d8a646d847c6a46080858bb38b56d5830276c64fe89e40bf6a620fa5d09');


--
-- Data for Name: webhook_targets; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_targets (id, created_at, disabled_at, failing_since, failures, url, tenant, event_types, description, owners, disabled_reason, backoff_until, backoffs, probed_at, counted_at, failed_delivery_id, recovered_at, rate_per_second, rate_opens_at, header_names) VALUES ('01a2e795-fa31-74f5-b50b-da60fc0f5f70', '2027-01-05 20:41:35.532595+00', NULL, '2027-01-05 20:41:36.001269+00', 1, 'http://127.0.0.1:41891/', 'studio', '{film.*}', '', '{}', NULL, NULL, 0, NULL, '2027-01-05 20:41:36.001269+00', '01a2e795-fa8a-7c66-afc8-1a7f5a397dcc', NULL, NULL, NULL, '{}');


--
-- Data for Name: webhook_tries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_tries (delivery_id, target_id, started_at, duration_s, status, error, response) VALUES ('01a2e795-fa8a-7c66-afc8-1a7f5a397dcc', '01a2e795-fa31-74f5-b50b-da60fc0f5f70', '2027-01-05 20:41:35.976354+00', 0.0042787659999703465, 503, 'HTTP 503', NULL);


--
-- Name: celery_messages_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.celery_messages_id_seq', 1, false);


--
-- Name: console_accounts_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.console_accounts_id_seq', 2, true);


--
-- Name: console_audit_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.console_audit_id_seq', 6, true);


--
-- Name: console_tokens_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.console_tokens_id_seq', 1, true);


--
-- Name: dependency_changes_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.dependency_changes_id_seq', 16, true);


--
-- Name: key_holds_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.key_holds_id_seq', 16, true);


--
-- Name: pending_messages_number_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.pending_messages_number_seq', 4, true);


--
-- Name: rollup_watermark; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.rollup_watermark', 1, false);


--
-- Name: runner_audit_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.runner_audit_id_seq', 24, true);


--
-- Name: all_bulk_actions all_bulk_actions_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.all_bulk_actions
    ADD CONSTRAINT all_bulk_actions_pkey PRIMARY KEY (id);


--
-- Name: auth_failures auth_failures_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.auth_failures
    ADD CONSTRAINT auth_failures_pkey PRIMARY KEY (name_hash);


--
-- Name: batches batches_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.batches
    ADD CONSTRAINT batches_pkey PRIMARY KEY (id);


--
-- Name: bulk_actions bulk_actions_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.bulk_actions
    ADD CONSTRAINT bulk_actions_pkey PRIMARY KEY (id);


--
-- Name: celery_bindings celery_bindings_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_bindings
    ADD CONSTRAINT celery_bindings_pkey PRIMARY KEY (exchange, routing_key, queue, holder);


--
-- Name: celery_chord_parts celery_chord_parts_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_chord_parts
    ADD CONSTRAINT celery_chord_parts_pkey PRIMARY KEY (chord_id, task_id);


--
-- Name: celery_chords celery_chords_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_chords
    ADD CONSTRAINT celery_chords_pkey PRIMARY KEY (id);


--
-- Name: celery_messages celery_messages_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_messages
    ADD CONSTRAINT celery_messages_pkey PRIMARY KEY (address, id);


--
-- Name: celery_old_brokers celery_old_brokers_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_old_brokers
    ADD CONSTRAINT celery_old_brokers_pkey PRIMARY KEY (description);


--
-- Name: celery_schedules celery_schedules_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_schedules
    ADD CONSTRAINT celery_schedules_pkey PRIMARY KEY (name, task);


--
-- Name: celery_subscriptions celery_subscriptions_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_subscriptions
    ADD CONSTRAINT celery_subscriptions_pkey PRIMARY KEY (address);


--
-- Name: celery_unreported celery_unreported_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_unreported
    ADD CONSTRAINT celery_unreported_pkey PRIMARY KEY (job_id);


--
-- Name: celery_values celery_values_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_values
    ADD CONSTRAINT celery_values_pkey PRIMARY KEY (key);


--
-- Name: console_accounts console_accounts_name; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_accounts
    ADD CONSTRAINT console_accounts_name UNIQUE (name);


--
-- Name: console_accounts console_accounts_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_accounts
    ADD CONSTRAINT console_accounts_pkey PRIMARY KEY (id);


--
-- Name: console_accounts console_accounts_sso_subject; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_accounts
    ADD CONSTRAINT console_accounts_sso_subject UNIQUE (sso_subject);


--
-- Name: console_audit console_audit_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_audit
    ADD CONSTRAINT console_audit_pkey PRIMARY KEY (id);


--
-- Name: console_links console_links_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_links
    ADD CONSTRAINT console_links_pkey PRIMARY KEY (secret_hash);


--
-- Name: console_sessions console_sessions_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_sessions
    ADD CONSTRAINT console_sessions_pkey PRIMARY KEY (secret_hash);


--
-- Name: console_tokens console_tokens_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_tokens
    ADD CONSTRAINT console_tokens_pkey PRIMARY KEY (id);


--
-- Name: console_tokens console_tokens_secret; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_tokens
    ADD CONSTRAINT console_tokens_secret UNIQUE (secret_hash);


--
-- Name: crowded_jobs crowded_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.crowded_jobs
    ADD CONSTRAINT crowded_jobs_pkey PRIMARY KEY (job_id, id);


--
-- Name: declared_kinds declared_kinds_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.declared_kinds
    ADD CONSTRAINT declared_kinds_pkey PRIMARY KEY (kind);


--
-- Name: deleted_jobs deleted_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.deleted_jobs
    ADD CONSTRAINT deleted_jobs_pkey PRIMARY KEY (job_id);


--
-- Name: dependencies dependencies_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.dependencies
    ADD CONSTRAINT dependencies_pkey PRIMARY KEY (job_id, step, "position");


--
-- Name: dependencies dependencies_type; Type: CHECK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE rota.dependencies
    ADD CONSTRAINT dependencies_type CHECK ((type = ANY (ARRAY['after'::text, 'spawn'::text, 'join'::text, 'duplicate'::text]))) NOT VALID;


--
-- Name: dependency_changes dependency_changes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.dependency_changes
    ADD CONSTRAINT dependency_changes_pkey PRIMARY KEY (xact, id);


--
-- Name: disabled_organisations disabled_organisations_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.disabled_organisations
    ADD CONSTRAINT disabled_organisations_pkey PRIMARY KEY (org_id);


--
-- Name: ended_counts ended_counts_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.ended_counts
    ADD CONSTRAINT ended_counts_pkey PRIMARY KEY (scope, kind, state);


--
-- Name: ended_jobs ended_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.ended_jobs
    ADD CONSTRAINT ended_jobs_pkey PRIMARY KEY (id);


--
-- Name: ended_jobs ended_jobs_state; Type: CHECK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE rota.ended_jobs
    ADD CONSTRAINT ended_jobs_state CHECK ((state = ANY ('{done,failed,cancelled,expired}'::text[]))) NOT VALID;


--
-- Name: ended_series ended_series_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.ended_series
    ADD CONSTRAINT ended_series_pkey PRIMARY KEY (step_s, at, scope, kind);


--
-- Name: error_counts error_counts_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.error_counts
    ADD CONSTRAINT error_counts_pkey PRIMARY KEY (fingerprint, tenant, written_s, id);


--
-- Name: error_totals error_totals_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.error_totals
    ADD CONSTRAINT error_totals_pkey PRIMARY KEY (fingerprint, id);


--
-- Name: failing_machines failing_machines_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.failing_machines
    ADD CONSTRAINT failing_machines_pkey PRIMARY KEY (pool, service, machine);


--
-- Name: failure_handlers failure_handlers_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.failure_handlers
    ADD CONSTRAINT failure_handlers_pkey PRIMARY KEY (holder);


--
-- Name: forever_keys forever_keys_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.forever_keys
    ADD CONSTRAINT forever_keys_pkey PRIMARY KEY (dedupe_key);


--
-- Name: gateways gateways_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.gateways
    ADD CONSTRAINT gateways_pkey PRIMARY KEY (instance);


--
-- Name: job_errors job_errors_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.job_errors
    ADD CONSTRAINT job_errors_pkey PRIMARY KEY (job_id, fingerprint);


--
-- Name: job_logs job_logs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.job_logs
    ADD CONSTRAINT job_logs_pkey PRIMARY KEY (job_id, epoch, number);


--
-- Name: key_holds key_holds_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.key_holds
    ADD CONSTRAINT key_holds_pkey PRIMARY KEY (until, id);


--
-- Name: last_recipients last_recipients_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.last_recipients
    ADD CONSTRAINT last_recipients_pkey PRIMARY KEY (dedupe_key);


--
-- Name: lease_generations lease_generations_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.lease_generations
    ADD CONSTRAINT lease_generations_pkey PRIMARY KEY (kind, generation);


--
-- Name: limit_overrides limit_overrides_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.limit_overrides
    ADD CONSTRAINT limit_overrides_pkey PRIMARY KEY (kind);


--
-- Name: machine_failures machine_failures_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.machine_failures
    ADD CONSTRAINT machine_failures_pkey PRIMARY KEY (work, pool, service, machine, call);


--
-- Name: mailboxes mailboxes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.mailboxes
    ADD CONSTRAINT mailboxes_pkey PRIMARY KEY (job_id);


--
-- Name: messages messages_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.messages
    ADD CONSTRAINT messages_pkey PRIMARY KEY (job_id, number);


--
-- Name: migrations migrations_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.migrations
    ADD CONSTRAINT migrations_pkey PRIMARY KEY (number);


--
-- Name: open_jobs open_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.open_jobs
    ADD CONSTRAINT open_jobs_pkey PRIMARY KEY (id) WITH (fillfactor='45');


--
-- Name: pairing_codes pairing_codes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pairing_codes
    ADD CONSTRAINT pairing_codes_pkey PRIMARY KEY (selector);


--
-- Name: passes passes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.passes
    ADD CONSTRAINT passes_pkey PRIMARY KEY (name);


--
-- Name: paused_jobs paused_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.paused_jobs
    ADD CONSTRAINT paused_jobs_pkey PRIMARY KEY (pause, urgency, due_at, job_id);


--
-- Name: pauses pauses_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pauses
    ADD CONSTRAINT pauses_pkey PRIMARY KEY (scope, name);


--
-- Name: pending_messages pending_messages_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pending_messages
    ADD CONSTRAINT pending_messages_pkey PRIMARY KEY (sender, job_id, number);


--
-- Name: pending_signals pending_signals_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pending_signals
    ADD CONSTRAINT pending_signals_pkey PRIMARY KEY (job_id, name);


--
-- Name: pending_successes pending_successes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pending_successes
    ADD CONSTRAINT pending_successes_pkey PRIMARY KEY (job_id);


--
-- Name: pending_wakes pending_wakes_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pending_wakes
    ADD CONSTRAINT pending_wakes_pkey PRIMARY KEY (id);


--
-- Name: pool_credentials pool_credentials_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.pool_credentials
    ADD CONSTRAINT pool_credentials_pkey PRIMARY KEY (credential_hash);


--
-- Name: queue_pauses queue_pauses_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.queue_pauses
    ADD CONSTRAINT queue_pauses_pkey PRIMARY KEY (name);


--
-- Name: retention retention_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.retention
    ADD CONSTRAINT retention_pkey PRIMARY KEY (kind);


--
-- Name: role_capacities role_capacities_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.role_capacities
    ADD CONSTRAINT role_capacities_pkey PRIMARY KEY (roles);


--
-- Name: rollup rollup_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.rollup
    ADD CONSTRAINT rollup_pkey PRIMARY KEY (only_row);


--
-- Name: runner_audit runner_audit_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_audit
    ADD CONSTRAINT runner_audit_pkey PRIMARY KEY (id);


--
-- Name: runner_connections runner_connections_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_connections
    ADD CONSTRAINT runner_connections_pkey PRIMARY KEY (runner_id);


--
-- Name: runner_devices runner_devices_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_devices
    ADD CONSTRAINT runner_devices_pkey PRIMARY KEY (device_id);


--
-- Name: runner_jobs runner_jobs_key; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_jobs
    ADD CONSTRAINT runner_jobs_key UNIQUE (idempotency_key);


--
-- Name: runner_jobs runner_jobs_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_jobs
    ADD CONSTRAINT runner_jobs_pkey PRIMARY KEY (job_id);


--
-- Name: runner_nonces runner_nonces_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_nonces
    ADD CONSTRAINT runner_nonces_pkey PRIMARY KEY (device_id, nonce);


--
-- Name: runner_rejections runner_rejections_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_rejections
    ADD CONSTRAINT runner_rejections_pkey PRIMARY KEY (job_id, runner_id);


--
-- Name: runner_sessions runner_sessions_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.runner_sessions
    ADD CONSTRAINT runner_sessions_pkey PRIMARY KEY (session_id);


--
-- Name: sanitized_copy sanitized_copy_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.sanitized_copy
    ADD CONSTRAINT sanitized_copy_pkey PRIMARY KEY (id);


--
-- Name: schedules schedules_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.schedules
    ADD CONSTRAINT schedules_pkey PRIMARY KEY (tenant, name);


--
-- Name: servers servers_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.servers
    ADD CONSTRAINT servers_pkey PRIMARY KEY (holder);


--
-- Name: standby_enqueues standby_enqueues_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.standby_enqueues
    ADD CONSTRAINT standby_enqueues_pkey PRIMARY KEY (job_id, id);


--
-- Name: starts starts_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.starts
    ADD CONSTRAINT starts_pkey PRIMARY KEY (kind, slice_at);


--
-- Name: step_generations step_generations_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.step_generations
    ADD CONSTRAINT step_generations_pkey PRIMARY KEY (job_id);


--
-- Name: steps steps_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.steps
    ADD CONSTRAINT steps_pkey PRIMARY KEY (job_id, name);


--
-- Name: stream_items stream_items_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.stream_items
    ADD CONSTRAINT stream_items_pkey PRIMARY KEY (job_id, number);


--
-- Name: streams streams_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.streams
    ADD CONSTRAINT streams_pkey PRIMARY KEY (job_id);


--
-- Name: throttle_keys throttle_keys_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.throttle_keys
    ADD CONSTRAINT throttle_keys_pkey PRIMARY KEY (dedupe_key);


--
-- Name: tries tries_ended; Type: CHECK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE rota.tries
    ADD CONSTRAINT tries_ended CHECK ((ended = ANY (ARRAY['done'::text, 'failed'::text, 'cancelled'::text, 'retry'::text, 'stopped'::text, 'killed'::text, 'fenced'::text, 'lost'::text, 'given_back'::text, 'snoozed'::text, 'yielded'::text, 'suspended'::text]))) NOT VALID;


--
-- Name: tries tries_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.tries
    ADD CONSTRAINT tries_pkey PRIMARY KEY (job_id, epoch);


--
-- Name: usage_records usage_records_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.usage_records
    ADD CONSTRAINT usage_records_pkey PRIMARY KEY (job_id);


--
-- Name: waiting waiting_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.waiting
    ADD CONSTRAINT waiting_pkey PRIMARY KEY (holder);


--
-- Name: webhook_emitted_events webhook_emitted_events_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_emitted_events
    ADD CONSTRAINT webhook_emitted_events_pkey PRIMARY KEY (id);


--
-- Name: webhook_event_deliveries webhook_event_deliveries_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_event_deliveries
    ADD CONSTRAINT webhook_event_deliveries_pkey PRIMARY KEY (id);


--
-- Name: webhook_headers webhook_headers_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_headers
    ADD CONSTRAINT webhook_headers_pkey PRIMARY KEY (target_id);


--
-- Name: webhook_targets webhook_targets_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_targets
    ADD CONSTRAINT webhook_targets_pkey PRIMARY KEY (id);


--
-- Name: webhook_tries webhook_tries_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_tries
    ADD CONSTRAINT webhook_tries_pkey PRIMARY KEY (delivery_id, started_at);


--
-- Name: all_bulk_actions_ended_at_idx; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX all_bulk_actions_ended_at_idx ON rota.all_bulk_actions USING btree (ended_at) WHERE (ended_at IS NOT NULL);


--
-- Name: all_bulk_actions_id_idx; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX all_bulk_actions_id_idx ON rota.all_bulk_actions USING btree (id) WHERE (state = 'running'::text);


--
-- Name: all_bulk_actions_tenant_id_idx; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX all_bulk_actions_tenant_id_idx ON rota.all_bulk_actions USING btree (tenant, id) WHERE (tenant IS NOT NULL);


--
-- Name: auth_failures_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX auth_failures_expiry ON rota.auth_failures USING btree (expires_at);


--
-- Name: batches_ended; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX batches_ended ON rota.batches USING btree (ended_at) WHERE (ended_at IS NOT NULL);


--
-- Name: batches_open; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX batches_open ON rota.batches USING btree (id) WHERE (ended_at IS NULL);


--
-- Name: bulk_actions_ended; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX bulk_actions_ended ON rota.bulk_actions USING btree (ended_at) WHERE (ended_at IS NOT NULL);


--
-- Name: bulk_actions_running; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX bulk_actions_running ON rota.bulk_actions USING btree (id) WHERE (state = 'running'::text);


--
-- Name: bulk_actions_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX bulk_actions_tenant ON rota.bulk_actions USING btree (tenant, id) WHERE (tenant IS NOT NULL);


--
-- Name: celery_bindings_current; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX celery_bindings_current ON rota.celery_bindings USING btree (exchange) WHERE ((holder <> ''::text) OR (expires_at IS NULL));


--
-- Name: celery_messages_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX celery_messages_expiry ON rota.celery_messages USING btree (expires_at);


--
-- Name: celery_unreported_due; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX celery_unreported_due ON rota.celery_unreported USING btree (held_until);


--
-- Name: celery_values_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX celery_values_expiry ON rota.celery_values USING btree (expires_at);


--
-- Name: console_accounts_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_accounts_tenant ON rota.console_accounts USING btree (tenant, name);


--
-- Name: console_audit_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_audit_tenant ON rota.console_audit USING btree (tenant, id) WHERE (tenant IS NOT NULL);


--
-- Name: console_links_account; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_links_account ON rota.console_links USING btree (account_id);


--
-- Name: console_links_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_links_expiry ON rota.console_links USING btree (expires_at);


--
-- Name: console_sessions_account; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_sessions_account ON rota.console_sessions USING btree (account_id);


--
-- Name: console_sessions_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_sessions_expiry ON rota.console_sessions USING btree (expires_at);


--
-- Name: console_tokens_account; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_tokens_account ON rota.console_tokens USING btree (account_id);


--
-- Name: console_tokens_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX console_tokens_expiry ON rota.console_tokens USING btree (expires_at);


--
-- Name: dependencies_cancelling; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX dependencies_cancelling ON rota.dependencies USING btree (job_id, "position") WHERE (cancels AND (state <> 'done'::text));


--
-- Name: dependencies_dependents; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX dependencies_dependents ON rota.dependencies USING btree (awaited_id, uuid_send(job_id));


--
-- Name: dependencies_open; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX dependencies_open ON rota.dependencies USING btree (job_id, step, "position") WHERE ((state IS NULL) AND (type <> 'spawn'::text));


--
-- Name: ended_jobs_age; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_age ON rota.ended_jobs USING btree (finished_at);


--
-- Name: ended_jobs_batch; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_batch ON rota.ended_jobs USING btree (batch_id) WHERE (batch_id IS NOT NULL);


--
-- Name: ended_jobs_execution; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_execution ON rota.ended_jobs USING btree (execution_id) WHERE ((execution_id IS NOT NULL) AND (place = 'worker'::text));


--
-- Name: ended_jobs_failed; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_failed ON rota.ended_jobs USING btree (finished_at, id) WHERE (state = 'failed'::text);


--
-- Name: ended_jobs_kind; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_kind ON rota.ended_jobs USING btree (kind COLLATE "C", state COLLATE "C", ((tenant IS NULL)), id);


--
-- Name: ended_jobs_not_done; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_not_done ON rota.ended_jobs USING btree (state, id) WHERE (state <> 'done'::text);


--
-- Name: ended_jobs_parent; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_parent ON rota.ended_jobs USING btree (parent_id) WHERE (parent_id IS NOT NULL);


--
-- Name: ended_jobs_replace_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_replace_key ON rota.ended_jobs USING btree (replace_key, id) WHERE (replace_key IS NOT NULL);


--
-- Name: ended_jobs_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX ended_jobs_tenant ON rota.ended_jobs USING btree (tenant COLLATE "C", kind COLLATE "C", state COLLATE "C", id) WHERE (tenant IS NOT NULL);


--
-- Name: error_counts_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX error_counts_tenant ON rota.error_counts USING btree (tenant);


--
-- Name: error_counts_untotalled; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX error_counts_untotalled ON rota.error_counts USING btree (fingerprint) WHERE (NOT totalled);


--
-- Name: job_errors_failed; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX job_errors_failed ON rota.job_errors USING btree (fingerprint, job_id) WHERE failed;


--
-- Name: job_errors_group; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX job_errors_group ON rota.job_errors USING btree (fingerprint, job_id);


--
-- Name: job_errors_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX job_errors_tenant ON rota.job_errors USING btree (fingerprint, tenant, job_id);


--
-- Name: key_holds_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX key_holds_key ON rota.key_holds USING btree (key, type, reason, until) WHERE (reason IS NOT NULL);


--
-- Name: last_recipients_job; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX last_recipients_job ON rota.last_recipients USING btree (job_id);


--
-- Name: machine_failures_age; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX machine_failures_age ON rota.machine_failures USING btree (failed_at);


--
-- Name: messages_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX messages_key ON rota.messages USING btree (job_id, name, key) WHERE (key IS NOT NULL);


--
-- Name: messages_unread; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX messages_unread ON rota.messages USING btree (job_id, name, number) WHERE (value IS NOT NULL);


--
-- Name: open_jobs_batch; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_batch ON rota.open_jobs USING btree (batch_id) WHERE (batch_id IS NOT NULL);


--
-- Name: open_jobs_cancel; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_cancel ON rota.open_jobs USING btree (leased_by) WHERE (cancel_asked_at IS NOT NULL);


--
-- Name: open_jobs_delayed; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_delayed ON rota.open_jobs USING btree (run_after) WHERE ((run_after > created_at) AND (execution_id IS NOT NULL) AND (state = 'queued'::text) AND (place = 'worker'::text) AND (placed_epoch IS DISTINCT FROM lease_epoch) AND (lease_epoch = COALESCE(released_epoch, (0)::bigint)));


--
-- Name: open_jobs_execution; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_execution ON rota.open_jobs USING btree (execution_id) WHERE ((execution_id IS NOT NULL) AND (place = 'worker'::text));


--
-- Name: open_jobs_expiry; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_expiry ON rota.open_jobs USING btree (expires_at) WHERE ((expires_at IS NOT NULL) AND (started_at IS NULL));


--
-- Name: open_jobs_generation; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_generation ON rota.open_jobs USING btree (kind, COALESCE(lease_generation, (0)::bigint)) WHERE ((state = 'leased'::text) AND counted);


--
-- Name: open_jobs_lease; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_lease ON rota.open_jobs USING btree (lease_until) WHERE (state = 'leased'::text);


--
-- Name: open_jobs_limit_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_limit_key ON rota.open_jobs USING btree (limit_key, key_stage, priority DESC, parked_at, id) WHERE (limit_key IS NOT NULL);


--
-- Name: open_jobs_limit_route; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_limit_route ON rota.open_jobs USING btree (hashtextextended(limit_key, (0)::bigint), hashtextextended(((COALESCE(queue, ''::text) || ' '::text) || kind), (0)::bigint), hashtextextended(COALESCE(tenant, ''::text), (0)::bigint)) WHERE ((key_stage || ''::text) = 'limit'::text);


--
-- Name: open_jobs_limit_xact; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_limit_xact ON rota.open_jobs USING btree (hashtextextended(limit_key, (0)::bigint), key_xact) WHERE ((limit_key IS NOT NULL) AND (key_stage IS NOT NULL) AND (key_xact IS NOT NULL));


--
-- Name: open_jobs_next; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_next ON rota.open_jobs USING btree (kind, priority DESC, run_after, id) WHERE ((state = 'queued'::text) AND (place = 'worker'::text));


--
-- Name: open_jobs_open_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX open_jobs_open_key ON rota.open_jobs USING btree (dedupe_key) WHERE (dedupe_scope = 'open'::text);


--
-- Name: open_jobs_order_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_order_key ON rota.open_jobs USING btree (order_key, has_turn, id) WHERE (order_key IS NOT NULL);


--
-- Name: open_jobs_order_xact; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_order_xact ON rota.open_jobs USING btree (hashtextextended(order_key, (0)::bigint), key_xact) WHERE ((order_key IS NOT NULL) AND (key_xact IS NOT NULL));


--
-- Name: open_jobs_parent; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_parent ON rota.open_jobs USING btree (parent_id) WHERE (parent_id IS NOT NULL);


--
-- Name: open_jobs_queue; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_queue ON rota.open_jobs USING btree (kind, queue COLLATE "C", run_after) WHERE ((queue IS NOT NULL) AND (state = 'queued'::text));


--
-- Name: open_jobs_queue_next; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_queue_next ON rota.open_jobs USING btree (queue COLLATE "C", priority DESC, run_after, id) WHERE ((state = 'queued'::text) AND (place = 'worker'::text) AND (queue IS NOT NULL));


--
-- Name: open_jobs_queued_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX open_jobs_queued_key ON rota.open_jobs USING btree (dedupe_key) WHERE ((dedupe_scope = 'queued'::text) AND (state = 'queued'::text));


--
-- Name: open_jobs_runner_held; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_runner_held ON rota.open_jobs USING btree (place, tenant) WHERE ((state = 'leased'::text) AND (place <> 'worker'::text));


--
-- Name: open_jobs_runner_next; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_runner_next ON rota.open_jobs USING btree (place, priority DESC, created_at, id) WHERE ((state = 'queued'::text) AND (place <> 'worker'::text));


--
-- Name: open_jobs_turn; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_turn ON rota.open_jobs USING btree (kind, tenant COLLATE "C", priority DESC, run_after, id) WHERE ((state = 'queued'::text) AND (place = 'worker'::text) AND (tenant IS NOT NULL));


--
-- Name: open_jobs_unexamined; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_unexamined ON rota.open_jobs USING btree (run_after, id) WHERE ((COALESCE(order_key, limit_key) IS NOT NULL) AND (key_stage IS NULL));


--
-- Name: open_jobs_webhook; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_webhook ON rota.open_jobs USING btree (state, "left"(COALESCE((payload ->> 'target'::text), ''::text), 40) COLLATE "C", run_after, id) WHERE (kind = 'rota.webhook'::text);


--
-- Name: pending_messages_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX pending_messages_key ON rota.pending_messages USING btree (job_id, name, key) WHERE (key IS NOT NULL);


--
-- Name: queued_counts_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX queued_counts_key ON rota.queued_counts USING btree (scope, kind);

ALTER TABLE ONLY rota.queued_counts REPLICA IDENTITY USING INDEX queued_counts_key;


--
-- Name: runner_audit_org; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_audit_org ON rota.runner_audit USING btree (org_id, id);


--
-- Name: runner_connections_gateway; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_connections_gateway ON rota.runner_connections USING btree (gateway_instance, target);


--
-- Name: runner_devices_org; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_devices_org ON rota.runner_devices USING btree (org_id, device_id);


--
-- Name: runner_jobs_execution; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_jobs_execution ON rota.runner_jobs USING btree (execution_id);


--
-- Name: runner_jobs_unrecorded; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_jobs_unrecorded ON rota.runner_jobs USING btree (job_id) WHERE (NOT usage_recorded);


--
-- Name: runner_jobs_unserved; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_jobs_unserved ON rota.runner_jobs USING btree (unserved_at) WHERE (unserved_at IS NOT NULL);


--
-- Name: runner_nonces_seen; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_nonces_seen ON rota.runner_nonces USING brin (seen_at);


--
-- Name: runner_sessions_job; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX runner_sessions_job ON rota.runner_sessions USING btree (job_id);


--
-- Name: runner_sessions_open; Type: INDEX; Schema: rota; Owner: -
--

CREATE UNIQUE INDEX runner_sessions_open ON rota.runner_sessions USING btree (execution_id) WHERE (closed_at IS NULL);


--
-- Name: schedules_next; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX schedules_next ON rota.schedules USING btree (COALESCE(retry_at, due_at, timing_set_at)) WHERE (NOT paused);


--
-- Name: standby_enqueues_key; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX standby_enqueues_key ON rota.standby_enqueues USING btree (dedupe_key, job_id);


--
-- Name: steps_receiving; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX steps_receiving ON rota.steps USING btree (job_id) WHERE ((type = 'receive'::text) AND (state = 'waiting'::text) AND (NOT abandoned));


--
-- Name: stream_items_places; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX stream_items_places ON rota.stream_items USING btree (job_id, after_step, place) WHERE (place IS NOT NULL);


--
-- Name: throttle_keys_until; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX throttle_keys_until ON rota.throttle_keys USING btree (until);


--
-- Name: tries_lost; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX tries_lost ON rota.tries USING btree (holder, ended_at) WHERE (ended = ANY (ARRAY['lost'::text, 'fenced'::text]));


--
-- Name: tries_stopped; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX tries_stopped ON rota.tries USING btree (job_id) WHERE (stopped_at IS NOT NULL);


--
-- Name: usage_records_org; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX usage_records_org ON rota.usage_records USING btree (org_id, recorded_at);


--
-- Name: webhook_emitted_events_alerts; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_emitted_events_alerts ON rota.webhook_emitted_events USING btree (alert_key, created_at) WHERE (alert_key IS NOT NULL);


--
-- Name: webhook_emitted_events_type; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_emitted_events_type ON rota.webhook_emitted_events USING btree (lower((type COLLATE "C")), id, tenant);


--
-- Name: webhook_event_deliveries_event; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_event_deliveries_event ON rota.webhook_event_deliveries USING btree (event_id);


--
-- Name: webhook_event_deliveries_held; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_event_deliveries_held ON rota.webhook_event_deliveries USING btree (target_id) WHERE (state = 'held'::text);


--
-- Name: webhook_event_deliveries_target; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_event_deliveries_target ON rota.webhook_event_deliveries USING btree (target_id, state, id);


--
-- Name: webhook_secrets_target; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_secrets_target ON rota.webhook_secrets USING btree (target_id);


--
-- Name: webhook_targets_tenant; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_targets_tenant ON rota.webhook_targets USING btree (tenant, id);


--
-- Name: webhook_tries_target; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX webhook_tries_target ON rota.webhook_tries USING btree (target_id, started_at, delivery_id);


--
-- Name: steps announce_step; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER announce_step AFTER UPDATE OF state, due_at ON rota.steps FOR EACH ROW WHEN (((old.watched_epoch > COALESCE(old.suspended_epoch, (0)::bigint)) AND (old.state = 'waiting'::text) AND (((new.type = 'wait'::text) AND (new.state = 'done'::text)) OR (new.due_at < COALESCE(old.due_at, 'infinity'::timestamp with time zone))))) EXECUTE FUNCTION rota.announce_step();


--
-- Name: dependency_changes apply_at_commit; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE CONSTRAINT TRIGGER apply_at_commit AFTER INSERT ON rota.dependency_changes DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (
        CASE
            WHEN (current_setting(('rota.dependency_changes_in_'::text || 'rota'::text), true) = 'on'::text) THEN false
            ELSE (set_config(('rota.dependency_changes_in_'::text || 'rota'::text), 'on'::text, true) = 'on'::text)
        END) EXECUTE FUNCTION rota.apply_own_dependency_changes();


--
-- Name: open_jobs awaited_job_ended; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER awaited_job_ended AFTER DELETE ON rota.open_jobs FOR EACH ROW WHEN (old.awaited) EXECUTE FUNCTION rota.awaited_job_ended();


--
-- Name: ended_jobs blocking_job_removed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER blocking_job_removed AFTER DELETE ON rota.ended_jobs FOR EACH ROW WHEN (((old.order_key IS NOT NULL) AND (old.state = 'failed'::text))) EXECUTE FUNCTION rota.blocking_job_removed();


--
-- Name: servers capacity_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER capacity_changed AFTER UPDATE ON rota.servers FOR EACH ROW WHEN (((old.kinds <> new.kinds) OR (old.role <> new.role))) EXECUTE FUNCTION rota.keep_capacity();


--
-- Name: servers capacity_reported; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER capacity_reported AFTER INSERT ON rota.servers FOR EACH ROW EXECUTE FUNCTION rota.keep_capacity();


--
-- Name: ended_jobs celery_job_ended; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER celery_job_ended AFTER INSERT ON rota.ended_jobs FOR EACH ROW WHEN (((new.execution_id IS NOT NULL) AND (new.state <> 'done'::text))) EXECUTE FUNCTION rota.celery_job_ended();


--
-- Name: open_jobs check_claim; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_claim BEFORE UPDATE OF lease_epoch ON rota.open_jobs FOR EACH ROW WHEN (((COALESCE(current_setting('rota.program'::text, true), ''::text) COLLATE "C") <
        CASE
            WHEN (old.needs IS NULL) THEN '0050'::text
            ELSE '0068'::text
        END)) EXECUTE FUNCTION rota.check_claim();


--
-- Name: celery_messages check_command; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_command AFTER INSERT OR UPDATE ON rota.celery_messages FOR EACH ROW EXECUTE FUNCTION rota.check_remote_control();


--
-- Name: pending_messages check_message; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_message BEFORE INSERT ON rota.pending_messages FOR EACH ROW WHEN ((new.value IS NOT NULL)) EXECUTE FUNCTION rota.check_message();


--
-- Name: celery_values check_revocation; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_revocation AFTER INSERT OR UPDATE ON rota.celery_values FOR EACH ROW WHEN ((new.key ^@ 'revoked:'::text)) EXECUTE FUNCTION rota.check_remote_control();


--
-- Name: schedules check_schedule_keys; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_schedule_keys BEFORE UPDATE OF order_key, limit_key, key_concurrency, key_rate_count, key_rate_s ON rota.schedules FOR EACH ROW EXECUTE FUNCTION rota.check_schedule_keys();


--
-- Name: pending_signals check_signal; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_signal BEFORE INSERT ON rota.pending_signals FOR EACH ROW WHEN ((new.value IS NOT NULL)) EXECUTE FUNCTION rota.check_signal();


--
-- Name: celery_subscriptions check_subscription; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_subscription AFTER DELETE OR UPDATE ON rota.celery_subscriptions FOR EACH ROW WHEN ((old.node IS NOT NULL)) EXECUTE FUNCTION rota.check_remote_control();


--
-- Name: pending_wakes check_wake; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_wake BEFORE INSERT ON rota.pending_wakes FOR EACH ROW EXECUTE FUNCTION rota.check_wake();


--
-- Name: steps delete_dependencies; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER delete_dependencies AFTER DELETE ON rota.steps FOR EACH ROW WHEN ((old.type = ANY (ARRAY['spawn'::text, 'join'::text]))) EXECUTE FUNCTION rota.delete_dependencies_of_step();


--
-- Name: pending_messages deliver_messages; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE CONSTRAINT TRIGGER deliver_messages AFTER INSERT ON rota.pending_messages DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (
        CASE
            WHEN (new.value IS NOT NULL) THEN (set_config(('rota.last_message_in_'::text || 'rota'::text), (new.ctid)::text, true) <> ''::text)
            ELSE NULL::boolean
        END) EXECUTE FUNCTION rota.deliver_messages();


--
-- Name: pending_signals deliver_signal; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE CONSTRAINT TRIGGER deliver_signal AFTER INSERT ON rota.pending_signals DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((new.value IS NOT NULL)) EXECUTE FUNCTION rota.deliver_signal();


--
-- Name: pending_wakes deliver_wake; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE CONSTRAINT TRIGGER deliver_wake AFTER INSERT ON rota.pending_wakes DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION rota.deliver_wake();


--
-- Name: dependencies dependencies_added; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER dependencies_added AFTER INSERT ON rota.dependencies REFERENCING NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION rota.dependencies_added();


--
-- Name: open_jobs dependent_moved; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER dependent_moved AFTER UPDATE OF run_after ON rota.open_jobs FOR EACH ROW WHEN (((new.own_run_after IS NOT NULL) AND (new.run_after <> '9999-01-01 00:00:00+00'::timestamp with time zone))) EXECUTE FUNCTION rota.dependent_moved();


--
-- Name: dependencies fill_dependency; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER fill_dependency BEFORE INSERT ON rota.dependencies FOR EACH ROW EXECUTE FUNCTION rota.fill_dependency();


--
-- Name: servers grants_requested; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER grants_requested AFTER UPDATE OF holder ON rota.servers FOR EACH STATEMENT EXECUTE FUNCTION rota.grants_requested();


--
-- Name: ended_jobs job_failed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER job_failed AFTER INSERT ON rota.ended_jobs FOR EACH ROW WHEN ((new.state = 'failed'::text)) EXECUTE FUNCTION rota.job_failed();


--
-- Name: ended_jobs job_rows_follow; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER job_rows_follow AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.job_rows_follow();


--
-- Name: ended_jobs jobs_deleted; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER jobs_deleted AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.jobs_deleted();


--
-- Name: open_jobs keyed_job_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER keyed_job_changed AFTER UPDATE OF state, run_after, priority, queue, tenant, limit_key ON rota.open_jobs FOR EACH ROW WHEN ((old.key_stage = new.key_stage)) EXECUTE FUNCTION rota.keyed_job_changed();


--
-- Name: open_jobs keyed_job_ended; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER keyed_job_ended AFTER DELETE ON rota.open_jobs FOR EACH ROW WHEN ((COALESCE(old.order_key, old.limit_key) IS NOT NULL)) EXECUTE FUNCTION rota.keyed_job_ended();


--
-- Name: pauses kind_resumed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER kind_resumed AFTER DELETE ON rota.pauses FOR EACH ROW WHEN ((old.scope = 'kind'::text)) EXECUTE FUNCTION rota.kind_resumed();


--
-- Name: ended_jobs messages_follow; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER messages_follow AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.delete_messages();


--
-- Name: passes order_open_run; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER order_open_run AFTER INSERT OR UPDATE ON rota.passes FOR EACH ROW EXECUTE FUNCTION rota.order_open_run();


--
-- Name: ended_jobs pass_run_removed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER pass_run_removed AFTER DELETE ON rota.ended_jobs FOR EACH ROW WHEN (((old.state <> 'done'::text) AND (COALESCE(old.dedupe_key, old.order_key) = ('pass:'::text || old.kind)))) EXECUTE FUNCTION rota.pass_run_removed();


--
-- Name: pauses pause_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER pause_changed AFTER INSERT OR DELETE OR UPDATE ON rota.pauses FOR EACH ROW EXECUTE FUNCTION rota.pause_changed();


--
-- Name: queue_pauses pause_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER pause_changed AFTER INSERT OR DELETE OR UPDATE ON rota.queue_pauses FOR EACH ROW EXECUTE FUNCTION rota.pause_changed();


--
-- Name: key_holds pause_hold_ended; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER pause_hold_ended AFTER DELETE ON rota.key_holds FOR EACH ROW WHEN (((old.type = 'pause'::text) AND (old.reason IS DISTINCT FROM 'replaced'::text))) EXECUTE FUNCTION rota.review_paused_jobs();


--
-- Name: queue_pauses queue_pause_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER queue_pause_changed AFTER DELETE OR UPDATE ON rota.queue_pauses FOR EACH ROW EXECUTE FUNCTION rota.review_paused_jobs('queue');


--
-- Name: steps receive_abandoned; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER receive_abandoned AFTER UPDATE OF abandoned ON rota.steps FOR EACH ROW WHEN ((new.abandoned AND (old.message_number IS NOT NULL))) EXECUTE FUNCTION rota.return_message();


--
-- Name: steps receive_cleared; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER receive_cleared AFTER DELETE ON rota.steps FOR EACH ROW WHEN (((old.message_number IS NOT NULL) AND (old.turn IS NULL))) EXECUTE FUNCTION rota.return_message();


--
-- Name: declared_kinds roles_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER roles_changed AFTER INSERT OR UPDATE ON rota.declared_kinds FOR EACH ROW EXECUTE FUNCTION rota.roles_changed();


--
-- Name: ended_jobs rollup_delete; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER rollup_delete AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.note_deleted_jobs();


--
-- Name: ended_jobs rollup_insert; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER rollup_insert AFTER INSERT ON rota.ended_jobs FOR EACH ROW WHEN ((new.finished_at < to_timestamp((pg_sequence_last_value('rota.rollup_watermark'::regclass))::double precision))) EXECUTE FUNCTION rota.note_changed_job();


--
-- Name: ended_jobs rollup_truncate; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER rollup_truncate AFTER TRUNCATE ON rota.ended_jobs FOR EACH STATEMENT EXECUTE FUNCTION rota.invalidate_rollup();


--
-- Name: ended_jobs rollup_update; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER rollup_update AFTER UPDATE ON rota.ended_jobs FOR EACH ROW WHEN ((LEAST(old.finished_at, new.finished_at) < to_timestamp((pg_sequence_last_value('rota.rollup_watermark'::regclass))::double precision))) EXECUTE FUNCTION rota.note_changed_job();


--
-- Name: step_generations round_ended; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE CONSTRAINT TRIGGER round_ended AFTER INSERT OR UPDATE ON rota.step_generations DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION rota.round_ended();


--
-- Name: schedules schedule_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER schedule_changed BEFORE UPDATE ON rota.schedules FOR EACH ROW WHEN (((new.paused AND (NOT old.paused)) OR (((((((((((((old.kind IS DISTINCT FROM new.kind) OR (old.payload IS DISTINCT FROM new.payload)) OR (old.priority IS DISTINCT FROM new.priority)) OR (old.max_tries IS DISTINCT FROM new.max_tries)) OR (old.timeout_s IS DISTINCT FROM new.timeout_s)) OR (old.queue IS DISTINCT FROM new.queue)) OR (old.expires_s IS DISTINCT FROM new.expires_s)) OR (old.metadata IS DISTINCT FROM new.metadata)) OR (old.order_key IS DISTINCT FROM new.order_key)) OR (old.limit_key IS DISTINCT FROM new.limit_key)) OR (old.key_concurrency IS DISTINCT FROM new.key_concurrency)) OR (old.key_rate_count IS DISTINCT FROM new.key_rate_count)) OR (old.key_rate_s IS DISTINCT FROM new.key_rate_s)))) EXECUTE FUNCTION rota.withdraw_scheduled_run();


--
-- Name: schedules schedule_deleted; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER schedule_deleted BEFORE DELETE ON rota.schedules FOR EACH ROW EXECUTE FUNCTION rota.withdraw_scheduled_run();


--
-- Name: schedules schedule_resumed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER schedule_resumed BEFORE UPDATE ON rota.schedules FOR EACH ROW WHEN ((old.paused AND (NOT new.paused))) EXECUTE FUNCTION rota.schedule_resumed();


--
-- Name: open_jobs set_aside_job_moved; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER set_aside_job_moved BEFORE UPDATE OF run_after, queue, tenant ON rota.open_jobs FOR EACH ROW WHEN ((old.set_aside_due IS NOT NULL)) EXECUTE FUNCTION rota.set_aside_job_moved();


--
-- Name: step_generations steps_cleared; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER steps_cleared AFTER INSERT OR UPDATE ON rota.step_generations FOR EACH ROW EXECUTE FUNCTION rota.forget_stream_places();


--
-- Name: ended_jobs steps_follow; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER steps_follow AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.follow_deleted_jobs();


--
-- Name: ended_jobs streams_follow; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER streams_follow AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.delete_streams();


--
-- Name: pauses tenant_pause_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER tenant_pause_changed AFTER DELETE OR UPDATE ON rota.pauses FOR EACH ROW WHEN ((old.scope = 'tenant'::text)) EXECUTE FUNCTION rota.review_paused_jobs('tenant');


--
-- Name: tries try_failed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER try_failed AFTER INSERT ON rota.tries FOR EACH ROW WHEN ((new.fingerprint IS NOT NULL)) EXECUTE FUNCTION rota.try_failed();


--
-- Name: ended_jobs update_dependencies; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER update_dependencies AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION rota.update_dependencies_of_removed_jobs();


--
-- Name: servers worker_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER worker_changed AFTER UPDATE ON rota.servers FOR EACH ROW WHEN ((old.declared <> new.declared)) EXECUTE FUNCTION rota.worker_registered();


--
-- Name: servers worker_registered; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER worker_registered AFTER INSERT ON rota.servers FOR EACH ROW EXECUTE FUNCTION rota.worker_registered();


--
-- Name: celery_chord_parts celery_chord_parts_chord_id_fkey; Type: FK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.celery_chord_parts
    ADD CONSTRAINT celery_chord_parts_chord_id_fkey FOREIGN KEY (chord_id) REFERENCES rota.celery_chords(id) ON DELETE CASCADE;


--
-- Name: console_links console_links_account_id_fkey; Type: FK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_links
    ADD CONSTRAINT console_links_account_id_fkey FOREIGN KEY (account_id) REFERENCES rota.console_accounts(id) ON DELETE CASCADE;


--
-- Name: console_sessions console_sessions_account_id_fkey; Type: FK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_sessions
    ADD CONSTRAINT console_sessions_account_id_fkey FOREIGN KEY (account_id) REFERENCES rota.console_accounts(id) ON DELETE CASCADE;


--
-- Name: console_tokens console_tokens_account_id_fkey; Type: FK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.console_tokens
    ADD CONSTRAINT console_tokens_account_id_fkey FOREIGN KEY (account_id) REFERENCES rota.console_accounts(id) ON DELETE CASCADE;


--
-- Name: webhook_headers webhook_headers_target_id_fkey; Type: FK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_headers
    ADD CONSTRAINT webhook_headers_target_id_fkey FOREIGN KEY (target_id) REFERENCES rota.webhook_targets(id) ON DELETE CASCADE;


--
-- Name: webhook_secrets webhook_secrets_target_id_fkey; Type: FK CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.webhook_secrets
    ADD CONSTRAINT webhook_secrets_target_id_fkey FOREIGN KEY (target_id) REFERENCES rota.webhook_targets(id) ON DELETE CASCADE;


--
-- PostgreSQL database dump complete
--


