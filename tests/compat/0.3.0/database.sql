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
            SELECT e.finished_at, 1, true, "rota".wait_s(e.created_at, e.run_after, e.started_at), e.kind, e.state,
                   e.tenant, 0
            FROM "rota".ended_jobs AS e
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
        INSERT INTO "rota".ended_series AS s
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
    -- A tenant's points go with its last job. A small table keeps them, for the charts of short-lived jobs.
    IF emptied <> '{}' AND EXISTS (SELECT FROM "rota".ended_series OFFSET 20000) THEN
        DELETE FROM "rota".ended_series AS s
        USING unnest(emptied) AS gone (scope), (
            SELECT 60, hour_from + n * interval '1 minute' FROM generate_series(0, 59) AS n
            UNION ALL
            SELECT 3600, day_from + n * interval '1 hour' FROM generate_series(0, 23) AS n
            UNION ALL
            SELECT 21600, week_from + n * interval '6 hours' FROM generate_series(0, 27) AS n) AS point (step_s, at)
        WHERE s.step_s = point.step_s AND s.at = point.at AND s.scope = gone.scope AND gone.scope LIKE '=%'
          AND NOT EXISTS (SELECT FROM "rota".ended_counts AS n WHERE n.scope = gone.scope);
    END IF;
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
-- Name: admit_in_order(text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.admit_in_order(keys text[], clock timestamp with time zone, OUT kinds text[], OUT limit_keys text[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH first AS MATERIALIZED (
        SELECT k.key, (SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = head.id AND o.key_stage = 'order'
                       FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM (SELECT DISTINCT unnest(keys) AS key) AS k CROSS JOIN LATERAL (
            SELECT o.id, o.key_stage FROM "rota".open_jobs AS o WHERE o.order_key = k.key
            ORDER BY o.has_turn, o.id LIMIT 1
        ) AS head
        WHERE head.key_stage = 'order'
          AND (SELECT true FROM "rota".key_holds AS h
               WHERE h.key = k.key AND h.type = 'order' AND h.reason IS NOT NULL LIMIT 1) IS NULL
    ), locked_elsewhere AS (
        INSERT INTO "rota".key_holds (until, type, key)
        SELECT clock + interval '0.2 s', 'order', first.key FROM first WHERE first.id IS NULL
    ), turned AS (
        UPDATE "rota".open_jobs AS j
        SET has_turn = true,
            key_stage = CASE WHEN j.limit_key IS NULL THEN 'admitted' ELSE 'limit' END,
            run_after = CASE WHEN j.limit_key IS NULL THEN clock ELSE j.run_after END,
            parked_at = CASE WHEN j.limit_key IS NOT NULL THEN j.parked_at END
        WHERE j.id = ANY (ARRAY(SELECT first.id FROM first))
        RETURNING j.kind, j.limit_key
    )
    SELECT array_agg(t.kind) FILTER (WHERE t.limit_key IS NULL),
           array_agg(t.limit_key) FILTER (WHERE t.limit_key IS NOT NULL)
    INTO kinds, limit_keys FROM turned AS t;
END
$$;


--
-- Name: admit_jobs(timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.admit_jobs(at timestamp with time zone) RETURNS text[]
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    clock      timestamptz := coalesce(at, now());
    order_keys text[];
    limit_keys text[];
    kinds      text[];
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('rota' || ' admission', 0)) THEN
        RETURN NULL;
    END IF;
    WITH parked AS (
        UPDATE "rota".open_jobs AS j
        SET key_stage = CASE WHEN j.order_key IS NULL THEN 'limit' ELSE 'order' END,
            parked_at = coalesce(j.parked_at, j.run_after), run_after = '9999-01-01 00:00+00'
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
              AND o.state || '' = 'queued'
            ORDER BY o.run_after, o.id LIMIT 1000 FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING j.key_stage AS type, coalesce(j.order_key, j.limit_key) AS key
    ), over AS (
        DELETE FROM "rota".key_holds AS h
        WHERE h.ctid = ANY (ARRAY(SELECT d.ctid FROM "rota".key_holds AS d WHERE d.until <= clock
                                  ORDER BY d.until LIMIT 1000))
        RETURNING h.type, h.key
    )
    SELECT array_agg(k.key) FILTER (WHERE k.type = 'order'), array_agg(k.key) FILTER (WHERE k.type = 'limit')
    INTO order_keys, limit_keys FROM (SELECT * FROM parked UNION ALL SELECT * FROM over) AS k;

    IF array_position(limit_keys, NULL) IS NOT NULL THEN
        INSERT INTO "rota".key_holds (until, type, key)
        SELECT DISTINCT clock, 'limit', o.limit_key FROM "rota".open_jobs AS o
        WHERE o.limit_key IS NOT NULL AND o.key_stage = 'limit';
        limit_keys := array_remove(limit_keys, NULL);
    END IF;
    IF order_keys <> '{}' THEN
        SELECT a.first_kinds, limit_keys || a.more_keys INTO kinds, limit_keys
        FROM "rota".admit_in_order(order_keys, clock) AS a(first_kinds, more_keys);
    END IF;
    IF limit_keys <> '{}' THEN
        kinds := kinds || "rota".admit_within_limits(limit_keys, clock);
    END IF;
    kinds := ARRAY(SELECT DISTINCT unnest(kinds));
    IF kinds <> '{}' THEN
        PERFORM "rota".wake(kinds, at);
    END IF;
    RETURN kinds;
END
$$;


--
-- Name: admit_within_limits(text[], timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.admit_within_limits(keys text[], clock timestamp with time zone) RETURNS text[]
    LANGUAGE plpgsql
    AS $$
DECLARE
    most CONSTANT integer := 1000;  -- the jobs that one call admits
    paused text[] := ARRAY(SELECT p.scope || ':' || p.name FROM "rota".pauses AS p
                           WHERE p.scope <> 'all' AND (p.until IS NULL OR p.until > clock));
    kinds  text[];
BEGIN
    keys := ARRAY(SELECT DISTINCT unnest(keys));
    IF paused <> '{}' THEN
        UPDATE "rota".open_jobs AS j SET key_stage = 'limit', parked_at = j.run_after, run_after = '9999-01-01 00:00+00'
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM "rota".open_jobs AS o
            WHERE o.limit_key = ANY (keys) AND o.limit_key IS NOT NULL AND o.key_stage = 'admitted'
              AND o.state || '' = 'queued' AND ARRAY['kind:' || o.kind, 'tenant:' || o.tenant] && paused
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;
    WITH parked AS NOT MATERIALIZED (
        SELECT * FROM "rota".open_jobs AS o
        WHERE o.key_stage = 'limit' AND NOT ARRAY['kind:' || o.kind, 'tenant:' || o.tenant] && paused
    ), fitting AS MATERIALIZED (
        SELECT k.key, (SELECT o.id FROM "rota".open_jobs AS o WHERE o.id = next.id AND o.key_stage = 'limit'
                       FOR NO KEY UPDATE SKIP LOCKED) AS id
        FROM unnest(keys) AS k(key) CROSS JOIN LATERAL (
            SELECT p.key_concurrency, p.key_rate_count FROM parked AS p WHERE p.limit_key = k.key
            ORDER BY p.priority DESC, p.parked_at, p.id LIMIT 1
        ) AS first CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE one.use <> 'started') AS places,
                   count(*) FILTER (WHERE one.use IN ('started', 'queued')) AS starts
            FROM (SELECT o.state FROM "rota".open_jobs AS o WHERE o.limit_key = k.key AND o.key_stage = 'admitted'
                  UNION ALL
                  SELECT h.reason FROM "rota".key_holds AS h
                  WHERE h.key = k.key AND h.type = 'limit' AND h.reason IS NOT NULL) AS one(use)
        ) AS used CROSS JOIN LATERAL (
            SELECT p.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number,
                   min(least(p.key_concurrency - used.places, p.key_rate_count - used.starts))
                       OVER (ROWS UNBOUNDED PRECEDING) AS room
            FROM (SELECT p.id, p.key_concurrency, p.key_rate_count FROM parked AS p WHERE p.limit_key = k.key
                  ORDER BY p.priority DESC, p.parked_at, p.id
                  LIMIT greatest(least(first.key_concurrency - used.places, first.key_rate_count - used.starts), 0)) AS p
        ) AS next
        WHERE next.number <= next.room
        LIMIT most
    ), unfinished AS (
        INSERT INTO "rota".key_holds (until, type, key)
        SELECT clock + interval '0.2 s', 'limit', f.key FROM fitting AS f WHERE f.id IS NULL
        UNION
        SELECT clock, 'limit', unnest(keys) WHERE (SELECT count(*) FROM fitting) = most
    ), admitted AS (
        UPDATE "rota".open_jobs AS j SET key_stage = 'admitted', run_after = clock, parked_at = NULL
        WHERE j.id = ANY (ARRAY(SELECT f.id FROM fitting AS f))
        RETURNING j.kind
    )
    SELECT array_agg(admitted.kind) INTO kinds FROM admitted;
    RETURN kinds;
END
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
               array_agg(taken.job_id) FILTER (WHERE taken.is_dependent), max(taken.at)
        INTO awaited, dependents, test_time FROM taken;
        clock := coalesce(test_time, clock_timestamp());
        ended_ids := CASE WHEN awaited IS NOT NULL THEN "rota".copy_outcomes(awaited, test_time) END;
        IF ended_ids <> '{}' THEN
            PERFORM "rota".wake_joins(ended_ids, clock);
            dependents := dependents || ARRAY(SELECT d.job_id FROM "rota".dependencies AS d
                                              WHERE d.awaited_id = ANY (ended_ids) AND d.type = 'after');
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
        result = NULL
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
    held    bigint;
BEGIN
    NEW.sender := pg_current_xact_id();
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF length(NEW.key) NOT BETWEEN 1 AND 200 THEN
        problem := 'its key must have 1 to 200 characters';
    ELSIF octet_length(NEW.value) > 1048576 THEN
        problem := 'its value is larger than 1048576 bytes';
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSE
        IF NEW.key IS NOT NULL THEN
            -- This locks the key, as lock_signal locks a name.
            INSERT INTO "rota".pending_messages AS p (job_id, name, key) VALUES (NEW.job_id, NEW.name, NEW.key)
            ON CONFLICT DO NOTHING RETURNING p.number INTO held;
            DELETE FROM "rota".pending_messages AS p
            WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id AND p.number = held;
            IF held IS NULL OR EXISTS (SELECT FROM "rota".messages AS m
                                       WHERE m.job_id = NEW.job_id AND m.name = NEW.name AND m.key = NEW.key) THEN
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
        ELSE
            SELECT p.unread, p.bytes INTO NEW.unread, NEW.bytes FROM "rota".pending_messages AS p
            WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id AND p.value IS NOT NULL
            ORDER BY p.number DESC LIMIT 1;
            IF NOT FOUND THEN
                SELECT count(*), coalesce(sum(octet_length(m.value)), 0) INTO NEW.unread, NEW.bytes
                FROM "rota".messages AS m WHERE m.job_id = NEW.job_id AND m.value IS NOT NULL;
            END IF;
            NEW.unread := NEW.unread + 1;
            NEW.bytes := NEW.bytes + octet_length(NEW.value);
            problem := "rota".unread_problem('unread messages', NEW.unread, NEW.bytes);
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
BEGIN
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF octet_length(NEW.value) > 1048576 THEN
        problem := 'its value is larger than 1048576 bytes';
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSIF NOT "rota".lock_signal(NEW.job_id, NEW.name) THEN
        RETURN NULL;
    ELSE
        SELECT j.state, j.place, s.type AS step_type, s.state AS step_state INTO job
        FROM "rota".jobs AS j LEFT JOIN "rota".steps AS s ON s.job_id = NEW.job_id AND s.name = NEW.name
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
        IF problem IS NULL AND job.step_type IS NULL THEN
            SELECT "rota".unread_problem('unreceived signals', count(*) + 1,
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
-- Name: check_wake(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.check_wake() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    job_state text := (SELECT j.state FROM "rota".jobs AS j WHERE j.id = NEW.job_id);
BEGIN
    IF job_state IS NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format('rota: there is no job %s', NEW.job_id);
    END IF;
    NEW.names := ARRAY(SELECT s.name FROM "rota".steps AS s
                       WHERE s.job_id = NEW.job_id AND s.type = 'sleep' AND s.state = 'waiting' AND NOT s.abandoned
                         AND s.due_at > coalesce(NEW.at, clock_timestamp())
                         AND (NEW.names IS NULL OR s.name = ANY (NEW.names)));
    RETURN CASE WHEN job_state IN ('queued', 'leased') AND cardinality(NEW.names) > 0 THEN NEW END;
END
$$;


SET default_tablespace = '';

SET default_table_access_method = heap;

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
    CONSTRAINT open_jobs_state CHECK ((state = ANY (ARRAY['queued'::text, 'leased'::text])))
)
WITH (fillfactor='80', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='2000', autovacuum_analyze_scale_factor='0.05', autovacuum_analyze_threshold='2000', autovacuum_vacuum_cost_delay='0');


--
-- Name: claim_turns(text, integer, double precision, integer, integer, integer, integer, boolean, text, integer, double precision, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.claim_turns(kind text, free integer, lease_s double precision, kind_tries integer, lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer, rate_s double precision, holder text, at timestamp with time zone) RETURNS SETOF rota.open_jobs
    LANGUAGE sql
    AS $$
    SELECT * FROM "rota".claim_within_limits(
        kind, free, lease_s, kind_tries, lowest, fleet_limit, tenant_limit, by_turns, turn_after, rate_jobs, rate_s,
        holder, at, '{}', '{}', '{}', '{}', NULL, NULL)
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
    floor      bigint := coalesce(lowest, -2147483648);
    room       bigint := free;
    generation bigint;
    lows       bigint[];            -- the generations to count are these, and `span` more after each
    span       bigint;
    freed      uuid[];              -- leases that ran out and cannot be renewed any more
    running    jsonb;               -- live leases by tenant
    tour       integer := 1;        -- 1: tenants behind the last turn, 2: none, 3: tenants before it, 4: equal shares
    last       text := coalesce(turn_after, '');
    whose      text := last;
    tenants    text[];              -- those to visit next; '' stands for the jobs without a tenant
    waiting    text[] := '{}';      -- those left in this round of equal shares
    more       text[] := '{}';      -- those that gave all they were asked for
    share      bigint := 1;
    each       bigint := 0;         -- jobs taken of each of `tenants` so far
    clock      timestamptz;
    slice      timestamptz;
    found_ids  uuid[];
    found_more text[];
    ids        uuid[] := '{}';      -- locked, and not yet leased
    taken      bigint := 0;
    started    bigint;
    paused     text[];              -- tenants whose jobs are passed over
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('rota' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    paused := ARRAY(SELECT p.name FROM "rota".pauses AS p
                    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock));

    IF counts THEN
        SELECT g.generation, g.earlier || g.generation INTO generation, lows FROM "rota".lease_generations AS g
        WHERE g.kind = claim_within_limits.kind ORDER BY g.generation DESC LIMIT 1;
        -- A kind without a row counts all generations, and its leases get generation 0.
        lows := 0::bigint || lows;
        span := CASE WHEN generation IS NULL THEN 9223372036854775807 ELSE 0 END;
        -- A lease that ran out does not count. It is written, as it is, so that a renewal that is under way looks at
        -- the clock again and is refused. Where the row is locked, that may be such a renewal: it counts.
        WITH over AS MATERIALIZED (
            SELECT one.id FROM unnest(lows) AS g(low) CROSS JOIN LATERAL (
                SELECT o.id FROM "rota".open_jobs AS o
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind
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
                SELECT o.id <> ALL (freed) AS live, o.tenant, o.lease_generation FROM "rota".open_jobs AS o
                WHERE o.state = 'leased' AND o.counted AND o.kind = claim_within_limits.kind
                  AND coalesce(o.lease_generation, 0) BETWEEN g.low AND g.low + span
                ORDER BY coalesce(o.lease_generation, 0) OFFSET 0
            ) AS one
        )
        SELECT least(room, fleet_limit - (SELECT count(*) FROM held WHERE held.live)),
               (SELECT jsonb_object_agg(one.tenant, one.jobs)
                FROM (SELECT held.tenant, count(*) AS jobs FROM held
                      WHERE tenant_limit IS NOT NULL AND held.live AND held.tenant <> '' GROUP BY held.tenant) AS one),
               ARRAY(SELECT DISTINCT held.lease_generation FROM held WHERE held.lease_generation > 0)
        INTO room, running, lows;
    END IF;
    IF rate_jobs IS NOT NULL THEN
        -- No window touches more than 61 slices, so none ever holds more than these may.
        slice := "rota".slice_at(clock, rate_s);
        SELECT least(room, rate_jobs - coalesce(sum(s.jobs), 0)) INTO room FROM "rota".starts AS s
        WHERE s.kind = claim_within_limits.kind AND s.slice_at > slice - make_interval(secs => rate_s * 60.5 / 60);
    END IF;

    -- By turns: one job of each tenant from the one behind the last turn on, once around; then equal shares of what is
    -- left, of those that gave all they were asked for.
    WHILE taken < room LOOP
        IF NOT by_turns THEN
            tenants := '{""}';
            share := room;
        ELSIF tour = 2 THEN
            tenants := '{""}';
            whose := '';
            tour := 3;
        ELSIF tour < 4 THEN
            -- The next tenants that may have a due job. A step reads `stride` entries, up to the next tenant with a
            -- cursor, and stops at the first due one. The stride grows while tenants have a few future jobs each.
            WITH RECURSIVE step(tenant, stride) AS (
                SELECT whose COLLATE "C", 1
                UNION ALL
                SELECT coalesce(seen.due, seen.entries[step.stride], known.tenant),
                       CASE WHEN seen.due IS NOT NULL OR seen.entries[step.stride] IS NULL THEN 1
                            WHEN step.stride = 1 OR seen.entries[1] = seen.entries[16] THEN 16
                            ELSE least(step.stride * 4, 1024) END
                FROM step CROSS JOIN LATERAL (
                    SELECT cursor_tenants[width_bucket(step.tenant, cursor_tenants) + 1] COLLATE "C" AS tenant OFFSET 0
                ) AS known CROSS JOIN LATERAL (
                    SELECT min(entry.tenant) FILTER (WHERE entry.run_after <= clock) AS due,
                           array_agg(entry.tenant) AS entries
                    FROM ((SELECT o.tenant COLLATE "C" AS tenant, o.run_after FROM "rota".open_jobs AS o
                           WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                             AND o.tenant COLLATE "C" > step.tenant AND known.tenant IS NULL
                           ORDER BY 1 LIMIT step.stride)
                          UNION ALL
                          (SELECT o.tenant COLLATE "C", o.run_after FROM "rota".open_jobs AS o
                           WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                             AND o.tenant COLLATE "C" > step.tenant AND o.tenant COLLATE "C" < known.tenant
                             AND known.tenant IS NOT NULL
                           ORDER BY 1 LIMIT step.stride)) AS entry
                ) AS seen
                WHERE step.tenant IS NOT NULL AND (tour = 1 OR step.tenant < last)
            )
            SELECT ARRAY(SELECT step.tenant FROM step WHERE step.tenant > whose AND (tour = 1 OR step.tenant <= last)
                         LIMIT greatest(room - taken, 8))
            INTO tenants;
            whose := tenants[cardinality(tenants)];
            IF cardinality(tenants) < greatest(room - taken, 8) THEN
                tour := tour + 1;
            END IF;
        ELSE
            IF waiting = '{}' THEN
                EXIT WHEN more = '{}';
                each := each + share;
                waiting := more;
                more := '{}';
                share := greatest(1, (room - taken) / cardinality(waiting));
            END IF;
            tenants := waiting[:greatest(1, coalesce(array_position(waiting, '') - 1, cardinality(waiting)))];
            waiting := waiting[cardinality(tenants) + 1:];
        END IF;

        found_ids := NULL;
        IF tenants = '{""}' THEN
            -- Without turns, all jobs. With turns, those without a tenant, which have no index of their own: they are
            -- looked for among the first thousand.
            WITH RECURSIVE mark AS MATERIALIZED (
                SELECT * FROM unnest(cursor_tenants, cursor_priorities, cursor_times, cursor_ids)
                              AS m(tenant, priority, run_after, id)
                WHERE m.tenant = ''
            ), level(priority) AS (
                SELECT 2147483648
                UNION ALL
                SELECT (SELECT greatest(known.priority,
                                        (SELECT o.priority FROM "rota".open_jobs AS o
                                         WHERE o.state = 'queued' AND o.place = 'worker'
                                           AND o.kind = claim_within_limits.kind
                                           AND o.priority < level.priority AND o.priority > known.priority
                                         ORDER BY o.priority DESC LIMIT 1))
                        FROM (SELECT greatest(max(mark.priority), floor - 1) AS priority FROM mark
                              WHERE mark.priority < level.priority) AS known)
                FROM level WHERE level.priority > floor
            )
            SELECT array_agg(next.id) INTO found_ids
            FROM (SELECT locked.id
                  FROM (SELECT due.*
                        FROM level CROSS JOIN LATERAL (
                            SELECT coalesce(max(mark.run_after), '-infinity') AS run_after,
                                   coalesce((array_agg(mark.id))[1], '00000000-0000-0000-0000-000000000000') AS id
                            FROM mark WHERE mark.priority = level.priority
                        ) AS start CROSS JOIN LATERAL (
                            SELECT o.id, o.tenant FROM "rota".open_jobs AS o
                            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                              AND o.priority = level.priority AND o.run_after <= clock
                              AND (o.run_after, o.id) > (start.run_after, start.id)
                              AND "rota".may_start(o, clock, queues, guests)
                            ORDER BY o.run_after, o.id
                            LIMIT CASE WHEN by_turns THEN 1000 END
                        ) AS due
                        WHERE level.priority BETWEEN floor AND 2147483647
                        LIMIT CASE WHEN by_turns THEN 1000 END) AS due
                  CROSS JOIN LATERAL (
                      SELECT o.id FROM "rota".open_jobs AS o
                      WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
                        AND "rota".may_start(o, clock, queues, guests)
                      FOR UPDATE SKIP LOCKED
                  ) AS locked
                  WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = ''
                             ELSE due.tenant IS NULL OR due.tenant <> ALL (paused) END
                  LIMIT least(share, room - taken)) AS next;
            found_more := CASE WHEN cardinality(found_ids) = share THEN tenants END;
        ELSIF tenants <> '{}' THEN
            WITH mark AS MATERIALIZED (
                SELECT * FROM unnest(cursor_tenants, cursor_priorities, cursor_times, cursor_ids)
                              AS m(tenant, priority, run_after, id)
            ), next AS MATERIALIZED (
                SELECT t.tenant, job.id, job.number
                FROM (SELECT t.tenant,
                             least(share, tenant_limit - each - coalesce((running ->> t.tenant)::bigint, 0)) AS quota
                      FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
                CROSS JOIN LATERAL (
                    WITH RECURSIVE own AS MATERIALIZED (
                        SELECT * FROM mark WHERE mark.tenant = t.tenant
                    ), level(priority) AS (
                        SELECT 2147483648
                        UNION ALL
                        SELECT (SELECT greatest(known.priority,
                                                (SELECT o.priority FROM "rota".open_jobs AS o
                                                 WHERE o.state = 'queued' AND o.place = 'worker'
                                                   AND o.kind = claim_within_limits.kind
                                                   AND o.tenant COLLATE "C" = t.tenant
                                                   AND o.priority < level.priority AND o.priority > known.priority
                                                 ORDER BY o.priority DESC LIMIT 1))
                                FROM (SELECT greatest(max(own.priority), floor - 1) AS priority FROM own
                                      WHERE own.priority < level.priority) AS known)
                        FROM level WHERE level.priority > floor
                    )
                    SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
                    FROM level CROSS JOIN LATERAL (
                        SELECT o.id FROM "rota".open_jobs AS o
                        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = claim_within_limits.kind
                          AND o.tenant COLLATE "C" = t.tenant AND o.priority = level.priority AND o.run_after <= clock
                          AND "rota".may_start(o, clock, queues, guests)
                          AND (o.run_after, o.id) > (
                              coalesce((SELECT own.run_after FROM own WHERE own.priority = level.priority),
                                       '-infinity'),
                              coalesce((SELECT own.id FROM own WHERE own.priority = level.priority),
                                       '00000000-0000-0000-0000-000000000000'))
                        ORDER BY o.run_after, o.id
                        LIMIT greatest(t.quota, 0)
                        FOR UPDATE SKIP LOCKED
                    ) AS due
                    WHERE level.priority BETWEEN floor AND 2147483647
                    LIMIT greatest(t.quota, 0)
                ) AS job
                LIMIT room - taken
            )
            SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share)
            INTO found_ids, found_more FROM next;
        END IF;

        IF found_ids IS NOT NULL THEN
            ids := ids || found_ids;
            more := more || found_more;
            taken := taken + cardinality(found_ids);
        END IF;
        -- The jobs are leased before their tenants are visited again.
        IF ids <> '{}' AND (NOT by_turns OR taken >= room OR (tour = 4 AND waiting = '{}')) THEN
            RETURN QUERY
            UPDATE "rota".open_jobs AS j
            SET state = 'leased', leased_by = holder, lease_epoch = j.lease_epoch + 1,
                lease_until = clock + make_interval(secs => lease_s), heartbeat_at = clock, started_at = clock,
                tries = j.tries + 1, max_tries = coalesce(j.max_tries, kind_tries), counted = counts,
                lease_generation = generation
            WHERE j.id = ANY (ids)
            RETURNING j.*;
            ids := '{}';
        END IF;
        EXIT WHEN NOT by_turns;
    END LOOP;

    -- At random, because a counter would leave a dead row version for each claim.
    IF counts AND taken > 0 AND (generation IS NULL OR random() * 100 < taken) THEN
        lows := ARRAY(SELECT DISTINCT g FROM unnest(lows || generation) AS g WHERE g > 0 ORDER BY g);
        INSERT INTO "rota".lease_generations VALUES (kind, coalesce(lows[cardinality(lows)], 0) + 1, lows);
        DELETE FROM "rota".lease_generations AS g WHERE (g.kind, g.generation) = (kind, generation);
    END IF;
    IF rate_jobs IS NOT NULL AND taken > 0 THEN
        INSERT INTO "rota".starts AS s (kind, slice_at, jobs) VALUES (kind, slice, taken)
        ON CONFLICT ON CONSTRAINT starts_pkey DO UPDATE SET jobs = s.jobs + EXCLUDED.jobs
        RETURNING s.jobs INTO started;
        IF started = taken THEN
            -- The first of its slice takes away what no window touches any more.
            DELETE FROM "rota".starts AS s
            WHERE s.kind = claim_within_limits.kind AND s.slice_at < slice - make_interval(secs => rate_s * 2);
        END IF;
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
    INSERT INTO "rota".steps (job_id, name, type, state, result, ended_at)
    SELECT of_job, k.name, k.type, k.state, k.result, k.ended_at FROM unnest(kept) AS k
    WHERE k.state = 'done' AND k.after_turn IS NOT NULL AND (k.turn IS NULL OR k.abandoned);
END
$$;


--
-- Name: conditions_due_at(); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.conditions_due_at() RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN nullif(least(
        (SELECT h.until FROM "rota".key_holds AS h ORDER BY h.until LIMIT 1),
        (SELECT o.run_after FROM "rota".open_jobs AS o
         WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.state || '' = 'queued'
         ORDER BY o.run_after LIMIT 1),
        (SELECT o.expires_at FROM "rota".open_jobs AS o
         WHERE o.expires_at IS NOT NULL AND o.started_at IS NULL AND o.state || '' = 'queued'
         ORDER BY o.expires_at LIMIT 1),
        '9999-01-01 00:00+00'), '9999-01-01 00:00+00');
END
$$;


--
-- Name: continue_steps(uuid, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.continue_steps(of_job uuid, job_error text, due timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    AS $_$
DECLARE
    -- The message of StepFailed has the name as a Python literal, with each run of whitespace reduced to one space.
    named   text := $$[Ss]tep ["'](.*?)["'] failed$$;
    escapes text := $$(\\[nrt]|[\\\s'])+$$;
    since   bigint;
BEGIN
    WITH reopened AS (
        UPDATE "rota".steps AS s SET state = 'waiting', tries = 0, ended_at = NULL, due_at = due
        WHERE s.job_id = of_job AND s.type = 'step' AND NOT s.abandoned
          AND (s.state = 'waiting' OR s.state = 'failed' AND (
              regexp_replace(substring(job_error, named), escapes, ' ', 'g')
                  = regexp_replace(s.name, escapes, ' ', 'g')
              OR NOT EXISTS (SELECT FROM "rota".steps AS later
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
$_$;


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
        SELECT given.id, coalesce(j.state, 'cancelled') AS state, j.result,
               CASE WHEN j.state IS NULL THEN 'The job was deleted'
                    WHEN j.state <> 'done' THEN j.last_error END AS error
        FROM unnest(ended_ids) AS given(id) LEFT JOIN LATERAL (
            SELECT j.state, j.result, j.last_error FROM "rota".jobs AS j WHERE j.id = given.id LIMIT 1
        ) AS j ON true
    ), copied AS (
        UPDATE "rota".dependencies AS d
        SET state = outcome.state, error = outcome.error, result = CASE WHEN d.type <> 'after' THEN outcome.result END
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
                AND "rota".may_start(o, statement_timestamp(), '{}', '{}')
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
    RETURN least(room, (
        SELECT coalesce(sum(head.jobs), 0) FROM (
            SELECT least(count(*), CASE WHEN due.tenant <> ''
                                        THEN coalesce((allowed ->> due.tenant)::bigint, tenant_limit) END) AS jobs
            FROM (SELECT o.tenant FROM unnest(coalesce(queues, '{NULL}')) AS q(name) CROSS JOIN LATERAL (
                      SELECT o.tenant FROM "rota".open_jobs AS o
                      WHERE o.state = 'queued' AND o.kind = of_kind AND o.queue IS NOT NULL
                        AND o.queue COLLATE "C" BETWEEN coalesce(q.name, '') AND coalesce(q.name, '~')
                        AND o.run_after <= statement_timestamp() AND "rota".may_start(o, statement_timestamp(), NULL, NULL)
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
    WITH by_tenant AS MATERIALIZED (
        SELECT o.tenant, o.kind, count(*) AS jobs, count(*) FILTER (WHERE o.run_after <= began) AS due,
               min(o.run_after) FILTER (WHERE o.run_after <= began) AS oldest_due_at,
               count(*) FILTER (WHERE "rota".substate(o, began) = 'retrying') AS retrying,
               count(*) FILTER (WHERE "rota".substate(o, began) = 'suspended') AS suspended
        FROM "rota".open_jobs AS o
        WHERE o.state = 'queued'
        GROUP BY o.tenant, o.kind
    )
    INSERT INTO "rota".queued_counts
    SELECT coalesce('=' || b.tenant, 'none'), b.kind, b.jobs, b.due, b.oldest_due_at, began, began, b.retrying, b.suspended
    FROM by_tenant AS b
    UNION ALL
    SELECT 'all', b.kind, sum(b.jobs), sum(b.due), min(b.oldest_due_at), began, began, sum(b.retrying), sum(b.suspended)
    FROM by_tenant AS b GROUP BY b.kind;
    UPDATE "rota".queued_counts
    SET recount_at = (SELECT clock_timestamp() + least(greatest(50 * (clock_timestamp() - began), '2 s'), '60 s'))
    WHERE scope = 'all';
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
    -- they are taken from the head and from the end of each priority. A claim by turns finds them only in the head.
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
           WHERE NOT by_turns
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
    DELETE FROM "rota".messages AS m WHERE m.job_id = ANY (gone);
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
        DELETE FROM "rota".stream_items AS i WHERE i.job_id = ANY (gone);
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
    sent  record;
    last  bigint;
    clock timestamptz;
BEGIN
    IF NOT EXISTS (SELECT FROM "rota".pending_messages AS p
                   WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id AND p.number = NEW.number) THEN
        RETURN NULL;
    END IF;
    FOR sent IN
        SELECT p.job_id, count(*) AS messages, array_agg(DISTINCT p.name) AS topics
        FROM "rota".pending_messages AS p WHERE p.sender = NEW.sender AND p.value IS NOT NULL
        GROUP BY p.job_id ORDER BY p.job_id
    LOOP
        INSERT INTO "rota".mailboxes AS b SELECT j.id, sent.messages FROM "rota".jobs AS j WHERE j.id = sent.job_id
        ON CONFLICT (job_id) DO UPDATE SET last_number = b.last_number + excluded.last_number
        RETURNING b.last_number INTO last;
        CONTINUE WHEN NOT FOUND;
        -- Not the start of the transaction: see deliver_signal.
        clock := coalesce(NEW.at, clock_timestamp());
        INSERT INTO "rota".messages (job_id, number, sent_at, name, key, value)
        SELECT p.job_id, last - sent.messages + row_number() OVER (ORDER BY p.number), clock, p.name, p.key, p.value
        FROM "rota".pending_messages AS p
        WHERE p.sender = NEW.sender AND p.job_id = sent.job_id AND p.value IS NOT NULL;
        PERFORM "rota".wake_suspended(sent.job_id, "rota".wake_receives(sent.job_id, sent.topics, clock), clock);
    END LOOP;
    DELETE FROM "rota".pending_messages AS p WHERE p.sender = NEW.sender;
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
    -- Not the start of the transaction: a job that is due since long ago would be behind the workers' claim cursors.
    clock     timestamptz := coalesce(NEW.at, clock_timestamp());
    suspended bigint;
    woken     text;
BEGIN
    DELETE FROM "rota".pending_signals AS p WHERE p.job_id = NEW.job_id AND p.name = NEW.name;
    INSERT INTO "rota".steps AS s (job_id, name, type, state, result, ended_at)
    SELECT j.id, NEW.name, 'wait', 'done', NEW.value, clock FROM "rota".jobs AS j WHERE j.id = NEW.job_id
    ON CONFLICT (job_id, name) DO UPDATE SET state = 'done', result = excluded.result, ended_at = excluded.ended_at
    WHERE s.type = 'wait' AND s.state = 'waiting'
    RETURNING s.suspended_epoch INTO suspended;
    IF suspended IS NOT NULL THEN
        UPDATE "rota".open_jobs AS j SET run_after = clock
        WHERE j.id = NEW.job_id AND j.state || '' = 'queued' AND j.lease_epoch = suspended AND j.run_after > clock
        RETURNING j.kind INTO woken;
        IF FOUND THEN
            PERFORM "rota".wake(ARRAY[woken], clock);
        END IF;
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
    clock          timestamptz := statement_timestamp();
    wanted         text[] := regexp_split_to_array(btrim(role), '\s*,\s*');  -- null: every role
    workers        jsonb := '[]';
    declared       jsonb;
    paused_tenants jsonb;
    new_role       boolean;
    this           record;
    limits         jsonb;
    roles          text[];
    is_foreign     boolean;
    in_doubt       boolean;
    counts_own     boolean;  -- whether the jobs that name no queue count
    routed         bigint;
    allowed        jsonb;
    room           bigint;
    jobs           bigint;
    total          bigint := 0;
    wakes          boolean := false;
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
    new_role := EXISTS (SELECT FROM unnest(wanted) AS name
                        WHERE NOT EXISTS (SELECT FROM "rota".declared_kinds AS d WHERE name = ANY (d.roles))
                          AND NOT EXISTS (SELECT FROM "rota".role_capacities AS c WHERE name = ANY (c.roles)));
    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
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
    SELECT coalesce(jsonb_object_agg(p.name, 0), '{}') INTO paused_tenants FROM "rota".pauses AS p
    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock);

    FOR this IN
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
        SELECT k.kind, coalesce(running.jobs, 0) AS running, running.by_tenant, d.roles, d.limits,
               coalesce(running.own, 0) AS own, coalesce(running.routed, 0) AS routed,
               (SELECT w FROM jsonb_array_elements(workers) AS w WHERE w -> 'kinds' ? k.kind LIMIT 1) AS worker,
               EXISTS (SELECT FROM "rota".pauses AS p
                       WHERE (p.scope, p.name) IN (('all', ''), ('kind', k.kind))
                         AND (p.until IS NULL OR p.until > clock)) AS paused
        FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
              UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
        LEFT JOIN running ON running.kind = k.kind
        LEFT JOIN "rota".declared_kinds AS d ON d.kind = k.kind
        WHERE kinds IS NULL OR k.kind = ANY (kinds)
    LOOP
        -- The limits of a live worker are the ones in force. A worker of release 0.1.0 declares nothing.
        limits := CASE WHEN this.worker IS NULL THEN coalesce(declared -> this.kind -> 'limits', this.limits)
                       ELSE this.worker -> 'limits' -> this.kind END;
        limits := coalesce(limits, '{}') || coalesce(
            (SELECT jsonb_strip_nulls(
                        jsonb_build_object('fleet', v.fleet_limit, 'rate_count', v.rate_count, 'rate_s', v.rate_s))
             FROM "rota".limit_overrides AS v WHERE v.kind = this.kind), '{}');
        roles := coalesce(
            (SELECT array_agg(name) FROM jsonb_array_elements_text(declared -> this.kind -> 'roles') AS name),
            this.roles, (SELECT array_agg(name) FROM jsonb_array_elements_text(this.worker -> 'roles') AS name));
        is_foreign := coalesce(NOT roles && (wanted || 'all'::text), false) AND wanted IS NOT NULL;
        -- More workers may not help a kind whose role is unknown, or which a live worker of its role does not run.
        in_doubt := this.worker IS NULL AND (
            is_foreign OR (roles IS NULL AND wanted IS NOT NULL)
            OR EXISTS (SELECT FROM jsonb_array_elements(workers) AS w
                       WHERE roles IS NULL OR w -> 'roles' ?| (roles || 'all'::text)));
        -- A role that no worker has declared may have taken over any kind.
        counts_own := NOT (is_foreign AND NOT (in_doubt AND new_role)) AND NOT (in_doubt AND wakes);

        jobs := CASE WHEN counts_own THEN this.own ELSE 0 END;
        total := total + this.routed;
        room := least(cap - total - CASE WHEN in_doubt THEN 0 ELSE jobs END, (limits ->> 'fleet')::bigint - this.running);
        IF limits ? 'rate_count' THEN
            -- The window of claim_turns.
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM "rota".starts AS s
            WHERE s.kind = this.kind
              AND s.slice_at > "rota".slice_at(clock, (limits ->> 'rate_s')::double precision)
                               - make_interval(secs => (limits ->> 'rate_s')::double precision * 60.5 / 60);
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest((limits ->> 'tenant')::bigint - t.value::bigint, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            allowed := allowed || paused_tenants;
            routed := "rota".count_in_queues(this.kind, wanted, room, allowed, (limits ->> 'tenant')::bigint);
            total := total + routed;
            room := least(room - routed, CASE WHEN in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 THEN
                jobs := jobs + "rota".count_startable(
                    this.kind, room, allowed, (limits ->> 'tenant')::bigint, coalesce(limits ?| '{tenant,fair}', false));
            END IF;
        END IF;

        IF in_doubt THEN
            wakes := wakes OR jobs > 0;
        ELSE
            total := total + jobs;
        END IF;
        EXIT WHEN total >= cap;
    END LOOP;

    IF total > 0 OR wakes THEN
        RETURN least(greatest(total, 1), cap);
    END IF;

    -- Any worker can admit the jobs of a key or expire a job, and each of these jobs asks for one that could run it.
    IF "rota".conditions_due_at() <= clock AND EXISTS (
        SELECT FROM (
            (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
             WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
             ORDER BY o.run_after LIMIT 1000)
            UNION ALL
            (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
             WHERE o.expires_at <= clock AND o.started_at IS NULL ORDER BY o.expires_at LIMIT 1000)
            UNION ALL
            SELECT parked.* FROM "rota".key_holds AS h CROSS JOIN LATERAL (
                (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
                 WHERE h.type = 'order' AND o.order_key = h.key ORDER BY o.has_turn, o.id LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
                 WHERE h.type = 'limit' AND o.limit_key = h.key AND o.key_stage = 'limit' LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM "rota".open_jobs AS o
                 WHERE h.key IS NULL AND o.limit_key IS NOT NULL AND o.key_stage = 'limit' LIMIT 1)
            ) AS parked WHERE h.until <= clock
        ) AS job LEFT JOIN "rota".declared_kinds AS d ON d.kind = job.kind
        WHERE (kinds IS NULL OR job.kind = ANY (kinds)) AND coalesce(job.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    IF EXISTS (
        SELECT FROM "rota".due_schedules() AS s LEFT JOIN "rota".declared_kinds AS d ON d.kind = s.kind
        WHERE (kinds IS NULL OR s.kind = ANY (kinds)) AND coalesce(s.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    -- A worker must also schedule a pass whose next run was cancelled, and enqueue the callback of a batch that is empty
    -- or whose last worker died, and apply the changes of dependencies that were left to it.
    RETURN (EXISTS (
        SELECT FROM (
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
        ) AS missing LEFT JOIN "rota".declared_kinds AS d ON d.kind = missing.kind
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
    FROM added AS a WHERE a.type = 'after' AND a.state IS NOT NULL;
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
    xact_id xid8
)
WITH (fillfactor='90', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='20000');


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
      AND NOT EXISTS (SELECT FROM "rota".pauses AS p
                      WHERE (p.scope, p.name) IN (('all', ''), ('kind', s.kind), ('tenant', s.tenant))
                        AND (p.until IS NULL OR p.until > statement_timestamp()))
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
    AS $$
#variable_conflict use_column
DECLARE
    clock   timestamptz := coalesce(at, now());
    base    timestamptz := coalesce(at, clock_timestamp());
    tail    text := "rota".uuid_v7_tail();
    new_ids uuid[] := ARRAY(SELECT ("rota".uuid_v7_head(base, n) || tail)::uuid
                            FROM generate_series(1, cardinality(kinds)) AS n);
    holders uuid[] := new_ids;
    unkeyed bigint := 0;
    job     record;
    holder  uuid;
    stored  jsonb;
BEGIN
    IF timeouts_s IS NOT NULL THEN
        PERFORM "rota".check_timeout(j.n, j.timeout_s) FROM unnest(timeouts_s) WITH ORDINALITY AS j(timeout_s, n);
    END IF;

    -- Jobs without a key wait for nobody, so they are added in one statement.
    IF cardinality(new_ids) > 1 OR dedupe_keys[array_lower(dedupe_keys, 1)] IS NULL THEN
        INSERT INTO "rota".open_jobs
            (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id,
             batch_id, created_at, timeout_s)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant,
               coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0))), j.tries, j.trace,
               coalesce(j.place, 'worker'), j.execution_id, j.parent_id, j.batch_id, clock, j.timeout_s
        FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters,
                    delays_s, enqueue_many.max_tries, traces, places, execution_ids, parent_ids, batch_ids,
                    dedupe_windows_s, timeouts_s)
             AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries, trace, place,
                  execution_id, parent_id, batch_id, window_s, timeout_s)
        WHERE j.key IS NULL
          AND "rota".job_ok(j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place, j.window_s);
        GET DIAGNOSTICS unkeyed = ROW_COUNT;
    END IF;

    IF unkeyed < cardinality(new_ids) THEN
        -- The first invalid job, if there is one, sorts before all others and ends the call.
        FOR job IN
            SELECT j.*, checked.*
            FROM unnest(new_ids, kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters,
                        delays_s, enqueue_many.max_tries, traces, places, execution_ids, parent_ids, batch_ids,
                        dedupe_windows_s, timeouts_s)
                 WITH ORDINALITY AS j(id, kind, payload, priority, tenant, key, scope, run_after, delay_s, tries,
                                      trace, place, execution_id, parent_id, batch_id, window_s, timeout_s, n)
            CROSS JOIN LATERAL (
                SELECT "rota".job_ok(j.kind, j.payload, j.key, j.scope, j.run_after, j.delay_s, j.tries, j.place,
                                        j.window_s) IS TRUE AS valid,
                       CASE WHEN j.scope IN ('replace', 'merge', 'debounce') THEN 'queued' ELSE j.scope END
                           AS stored_scope
            ) AS checked
            WHERE j.id IS NOT NULL AND (j.key IS NOT NULL OR NOT checked.valid)
            ORDER BY CASE WHEN NOT checked.valid THEN j.n END NULLS LAST,
                     j.key COLLATE "C", checked.stored_scope COLLATE "C", j.n
        LOOP
            IF NOT job.valid THEN
                PERFORM "rota".refuse_job(job.n, job.kind, job.payload, job.key, job.scope, job.run_after,
                                             job.delay_s, job.tries, job.place, job.window_s);
            END IF;
            job.run_after := coalesce(job.run_after, clock + make_interval(secs => coalesce(job.delay_s, 0)));

            IF job.scope <> job.stored_scope THEN
                INSERT INTO "rota".open_jobs AS o
                    (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
                     execution_id, parent_id, batch_id, created_at, timeout_s)
                VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, 'queued',
                        job.run_after, job.tries, job.trace, coalesce(job.place, 'worker'), job.execution_id,
                        job.parent_id, job.batch_id, clock, job.timeout_s)
                ON CONFLICT (dedupe_key) WHERE dedupe_scope = 'queued' AND state = 'queued' DO UPDATE
                SET payload = CASE job.scope WHEN 'merge' THEN "rota".merged(o.payload, EXCLUDED.payload)
                                             ELSE EXCLUDED.payload END,
                    priority = greatest(o.priority, EXCLUDED.priority),
                    -- least() ignores a null: a debounce without a bound.
                    run_after = CASE job.scope
                        WHEN 'debounce'
                            THEN least(EXCLUDED.run_after, o.created_at + make_interval(secs => job.window_s))
                        ELSE least(o.run_after, EXCLUDED.run_after) END,
                    tries = 0,
                    last_error = NULL
                RETURNING o.id, o.payload INTO holder, stored;
                IF pg_column_size(stored) > 33554432 THEN
                    PERFORM "rota".refuse_job(job.n, job.kind, stored, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
                END IF;
                holders[job.n] := holder;
                CONTINUE;
            END IF;

            -- A holder may end between the conflict and the lookup. The same key is then tried again, before any later
            -- key is taken.
            LOOP
                IF job.scope = 'forever' THEN
                    INSERT INTO "rota".forever_keys (dedupe_key, job_id, created_at)
                    VALUES (job.key, job.id, clock)
                    ON CONFLICT DO NOTHING;
                ELSIF job.scope = 'throttle' THEN
                    INSERT INTO "rota".throttle_keys AS t (dedupe_key, job_id, until)
                    VALUES (job.key, job.id, clock + make_interval(secs => job.window_s))
                    ON CONFLICT (dedupe_key) DO UPDATE SET job_id = EXCLUDED.job_id, until = EXCLUDED.until
                    WHERE t.until <= clock;
                END IF;
                IF job.scope IN ('open', 'queued') OR FOUND THEN
                    INSERT INTO "rota".open_jobs
                        (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace,
                         place, execution_id, parent_id, batch_id, created_at, timeout_s)
                    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.key, job.scope,
                            job.run_after, job.tries, job.trace, coalesce(job.place, 'worker'), job.execution_id,
                            job.parent_id, job.batch_id, clock, job.timeout_s)
                    ON CONFLICT DO NOTHING;
                    EXIT WHEN FOUND;
                END IF;
                holder := "rota".key_holder(job.key, job.scope);
                IF holder IS NOT NULL THEN
                    holders[job.n] := holder;
                    EXIT;
                END IF;
            END LOOP;
        END LOOP;
    END IF;

    PERFORM "rota".wake(array_agg(j.kind), clock)
    FROM unnest(kinds, run_afters, delays_s) AS j(kind, run_after, delay_s)
    WHERE (j.run_after IS NULL OR j.run_after <= clock) AND coalesce(j.delay_s, 0) = 0;
    RETURN QUERY
    SELECT j.n::integer, j.holder, j.holder = j.id
    FROM unnest(new_ids, holders) WITH ORDINALITY AS j(id, holder, n);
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
DECLARE
    problem text;
    ids     uuid[];
    are_new boolean[];
BEGIN
    SELECT format('job %s of this enqueue %s', p.number, p.text) INTO problem
    FROM (
        SELECT f.number, format('has if_failed %L: use cancel or run', f.rule) AS text
        FROM unnest(if_failed) WITH ORDINALITY AS f(rule, number) WHERE f.rule NOT IN ('cancel', 'run')
        UNION ALL
        -- The limit is AFTER_MAX of rota.queue.after.
        SELECT a.number, CASE WHEN count(*) > 10000 THEN 'is to run after more than 10000 jobs'
                              WHEN count(a.id) < count(*) THEN 'has a null among the jobs to run after'
                              WHEN (a.number BETWEEN 1 AND cardinality(kinds)) IS NOT TRUE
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

    SELECT array_agg(job.id ORDER BY job.number), array_agg(job.created ORDER BY job.number) INTO ids, are_new
    FROM "rota".enqueue_many(
        kinds, payloads, priorities, tenants, dedupe_keys, dedupe_scopes, run_afters, delays_s,
        enqueue_many_after.max_tries, traces, NULL, NULL, parent_ids, batch_ids, dedupe_windows_s, at, timeouts_s
    ) AS job;

    UPDATE "rota".open_jobs AS o SET own_run_after = o.run_after, run_after = '9999-01-01 00:00+00'
    WHERE o.id = ANY (ARRAY(SELECT DISTINCT ids[n] FROM unnest(after_numbers) AS n WHERE are_new[n]));

    INSERT INTO "rota".dependencies (job_id, awaited_id, position, type, cancels)
    SELECT ids[a.number], a.id, row_number() OVER (PARTITION BY a.number ORDER BY min(a.n)), 'after',
           if_failed[a.number] IS DISTINCT FROM 'run'
    FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS a(number, id, n)
    WHERE are_new[a.number] GROUP BY a.number, a.id;

    RETURN QUERY SELECT j.n::integer, j.id, j.is_new FROM unnest(ids, are_new) WITH ORDINALITY AS j(id, is_new, n);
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
    IF after IS NULL THEN
        SELECT e.id, e.created INTO id, created FROM "rota".enqueue(
            kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, trace,
            parent_id => parent_id, dedupe_window_s => dedupe_window_s, timeout_s => timeout_s) AS e;
    ELSE
        SELECT e.id, e.created INTO id, created FROM "rota".enqueue_after(
            after, kind, payload, if_failed, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries,
            trace, parent_id => parent_id, dedupe_window_s => dedupe_window_s, timeout_s => timeout_s) AS e;
    END IF;
    PERFORM "rota".set_conditions(id, created, jsonb_build_object(
        'queue', queue, 'expires_at', expires_at, 'expires_s', expires_s, 'order_key', order_key,
        'limit_key', limit_key, 'key_concurrency', key_concurrency, 'key_rate_count', key_rate_count,
        'key_rate_s', key_rate_s));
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
           j.tenant IS NOT NULL AND j.tenant IS DISTINCT FROM
               (SELECT o.tenant FROM "rota".open_jobs AS o WHERE o.id = NEW.job_id) AS other_tenant
    INTO awaited FROM "rota".jobs AS j WHERE j.id = NEW.awaited_id;
    IF NOT FOUND THEN
        SELECT d.kind, d.state, d.error, d.result, d.other_tenant INTO awaited FROM "rota".dependencies AS d
        WHERE d.awaited_id = NEW.awaited_id AND d.job_id = NEW.job_id AND d.type <> 'after' ORDER BY d.final LIMIT 1;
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
    RETURN NEW;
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
                RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries,
                          kind, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace,
                          payload, progress, parent_id, timeout_s,
                          queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
            )
            INSERT INTO "rota".ended_jobs
                (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                 place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                 progress, parent_id, timeout_s,
                 queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, finished_at, state)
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
            (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries,
             kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, result, parent_id, batch_id, timeout_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id, timeout_s,
               queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, compensates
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
          AND o.run_after <= statement_timestamp() AND "rota".may_start(o, statement_timestamp(), '{}', '{}')
        ORDER BY o.run_after, o.id LIMIT most
    ) AS due
    LIMIT most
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
    DELETE FROM "rota".steps AS s WHERE s.job_id = ANY (gone);
    DELETE FROM "rota".step_generations AS g WHERE g.job_id = ANY (gone);
    PERFORM "rota".continue_steps(d.id, d.last_error, o.run_after)
    FROM deleted AS d JOIN "rota".open_jobs AS o ON o.id BETWEEN d.id AND d.id
    WHERE d.state <> 'done';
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
    RETURN FOUND;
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
-- Name: has_steps(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.has_steps(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rota".steps AS s WHERE s.job_id = of_job AND s.number IS NOT NULL);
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
BEGIN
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
        PERFORM "rota".enqueue(
            handler,
            failure || jsonb_build_object('payload', CASE WHEN NOT omitted THEN NEW.payload END,
                                          'payload_omitted', omitted),
            priority => NEW.priority, tenant => NEW.tenant, trace => NEW.trace, parent_id => NEW.id,
            -- A time that a test has set is passed on. Otherwise, ids follow the clock and not the transaction's start.
            at => nullif(NEW.finished_at, now()));
    END IF;
    RETURN NULL;
END
$$;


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
END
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
    IF NEW.state = 'queued' AND (OLD.state = 'leased' OR OLD.run_after <> NEW.run_after) THEN
        UPDATE "rota".open_jobs AS o SET key_stage = NULL WHERE o.id = NEW.id;
        IF NEW.limit_key IS NOT NULL THEN
            INSERT INTO "rota".key_holds (until, type, key)
            VALUES (least(coalesce(OLD.parked_at, OLD.run_after), now()), 'limit', NEW.limit_key);
        END IF;
    ELSIF NEW.state = 'leased' AND OLD.state = 'queued' AND NEW.key_rate_s IS NOT NULL THEN
        INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
        VALUES (NEW.started_at + make_interval(secs => NEW.key_rate_s), 'limit', NEW.limit_key, 'started', NEW.id);
    END IF;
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
BEGIN
    INSERT INTO "rota".key_holds (until, type, key, reason, job_id)
    SELECT CASE held.reason WHEN 'failed' THEN 'infinity' WHEN 'stopping' THEN e.runs_until
                            ELSE coalesce(e.finished_at, now()) END, k.type, k.key, held.reason, OLD.id
    FROM (VALUES ('order', OLD.order_key), ('limit', OLD.limit_key)) AS k(type, key)
    LEFT JOIN "rota".ended_jobs AS e ON e.id = OLD.id
    CROSS JOIN LATERAL (
        SELECT CASE WHEN e.state = 'failed' AND k.type = 'order' AND e.order_key IS NOT NULL THEN 'failed'
                    WHEN e.runs_until IS NOT NULL THEN 'stopping' END AS reason) AS held
    WHERE k.key IS NOT NULL;
    RETURN NULL;
END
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
-- Name: lock_signal(uuid, text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.lock_signal(of_job uuid, of_name text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO "rota".pending_signals (job_id, name) VALUES (of_job, of_name) ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    DELETE FROM "rota".pending_signals AS p WHERE p.job_id = of_job AND p.name = of_name;
    RETURN true;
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
-- Name: may_start(rota.open_jobs, timestamp with time zone, text[], text[]); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.may_start(job rota.open_jobs, at timestamp with time zone, queues text[], guests text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN job.expires_at <= at AND job.started_at IS NULL THEN false
                WHEN job.key_stage IS NULL AND coalesce(job.order_key, job.limit_key) IS NOT NULL THEN false
                WHEN queues IS NULL THEN true
                WHEN job.queue IS NULL THEN job.kind <> ALL (guests)
                ELSE job.queue = ANY (queues) END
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
                OLD.kind, OLD.state, OLD.tenant);
    END IF;
    INSERT INTO "rota".ended_changes
    VALUES (NEW.finished_at, 1, true, "rota".wait_s(NEW.created_at, NEW.run_after, NEW.started_at),
            NEW.kind, NEW.state, NEW.tenant);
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
        -- The view, which whoever reads jobs may read.
        SELECT j.started_at, coalesce($5, now())
        FROM "rota".jobs AS j
        WHERE j.id = $1 AND j.lease_epoch > $2 AND j.state || '' = 'leased' AND j.leased_by <> $3
    ) AS later
    WHERE $4 IS NOT NULL
$_$;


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
-- Name: queued_priorities(text); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.queued_priorities(of_kind text) RETURNS SETOF integer
    LANGUAGE sql STABLE
    AS $$
    WITH RECURSIVE level(priority) AS (
        SELECT 2147483648
        UNION ALL
        SELECT (SELECT o.priority::bigint FROM "rota".open_jobs AS o
                WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority < level.priority
                ORDER BY o.priority DESC LIMIT 1)
        FROM level WHERE level.priority IS NOT NULL
    )
    SELECT level.priority::integer FROM level WHERE level.priority <= 2147483647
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
-- Name: reopen_last_joins(uuid); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.reopen_last_joins(of_job uuid) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    of_name text;
BEGIN
    FOR of_name IN
        UPDATE "rota".steps AS s SET state = 'waiting', ended_at = NULL, due_at = NULL
        WHERE s.job_id = of_job AND s.state = 'done'
          AND s.name = ANY (ARRAY(SELECT d.step FROM "rota".dependencies AS d WHERE d.job_id = of_job AND d.final))
          AND NOT EXISTS (SELECT FROM "rota".steps AS later
                          WHERE later.job_id = of_job AND later.number > s.number AND later.started_at >= s.ended_at)
        RETURNING s.name
    LOOP
        WITH outdated AS (
            DELETE FROM "rota".dependencies AS d WHERE d.job_id = of_job AND d.step = of_name AND d.final
            RETURNING d.*
        )
        INSERT INTO "rota".dependencies (job_id, awaited_id, position, type, step, kind, state, error, other_tenant)
        SELECT job_id, awaited_id, position, type, step, kind, state, error, other_tenant FROM outdated;
    END LOOP;
END
$$;


--
-- Name: repeat_steps(uuid, integer); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.repeat_steps(of_job uuid, from_number integer) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE "rota".steps AS s SET turn = NULL
    WHERE s.job_id = of_job AND s.number >= from_number AND s.message_number IS NOT NULL;
    PERFORM "rota".clear_steps(of_job, from_number);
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
        INSERT INTO "rota".messages (job_id, number, sent_at, name, value)
        VALUES (OLD.job_id, OLD.message_number, OLD.ended_at, OLD.topic, OLD.result)
        ON CONFLICT (job_id, number) DO UPDATE SET value = excluded.value;
        UPDATE "rota".steps AS s SET state = 'waiting', result = NULL, ended_at = NULL, message_number = NULL
        WHERE s.job_id = OLD.job_id AND s.name = OLD.name;
        -- The job is running or due, so it needs no wake-up.
        PERFORM "rota".wake_receives(OLD.job_id, ARRAY[OLD.topic], greatest(OLD.started_at, OLD.ended_at));
    END IF;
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
    -- Updating a row of error_counts costs about ten times as much as counting a job.
    RETURN "rota".total_errors(rows_max / 10 + 1) OR more;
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
    CONSTRAINT schedules_check CHECK (((cron IS NULL) <> (every_s IS NULL)))
);


--
-- Name: schedule_key(rota.schedules); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.schedule_key(s rota.schedules) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT ('schedule:' || length(s.tenant)::text || ':' || s.tenant || ':' || s.name) COLLATE "default"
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
-- Name: set_child_conditions(rota.steps, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.set_child_conditions(step rota.steps, conditions jsonb, at timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    IF (SELECT o.order_key FROM "rota".open_jobs AS o WHERE o.id = step.job_id) = conditions ->> 'order_key' THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: a child with the order_key of its parent could not start before the parent has ended';
    END IF;
    IF step.started_at = coalesce(at, now()) THEN
        PERFORM "rota".set_conditions(step.child_id, step.result IS NULL, conditions, at);
    END IF;
END
$$;


--
-- Name: set_conditions(uuid, boolean, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamp with time zone DEFAULT NULL::timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $_$
DECLARE
    c       record;
    problem text;
    of_kind text;
BEGIN
    SELECT * INTO c FROM jsonb_to_record(conditions) AS given(
        queue text, expires_at timestamptz, expires_s double precision, order_key text, limit_key text,
        key_concurrency integer, key_rate_count integer, key_rate_s double precision);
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

    IF c.expires_s IS NOT NULL THEN
        SELECT least(greatest(coalesce(o.own_run_after, nullif(o.run_after, '9999-01-01 00:00+00')),
                              coalesce(at, clock_timestamp())) + make_interval(secs => c.expires_s),
                     '9998-12-31 00:00+00')
        INTO c.expires_at FROM "rota".open_jobs AS o WHERE o.id = job_id;
    END IF;
    IF created THEN
        UPDATE "rota".open_jobs AS o
        SET queue = c.queue, expires_at = c.expires_at, order_key = c.order_key, limit_key = c.limit_key,
            key_concurrency = c.key_concurrency, key_rate_count = c.key_rate_count, key_rate_s = c.key_rate_s
        WHERE o.id = job_id
        RETURNING o.kind INTO of_kind;
        -- A worker that has muted the kind polls only its own queues.
        IF c.queue IS NOT NULL THEN
            PERFORM pg_notify('rota_wake', of_kind) FROM "rota".waiting AS w
            WHERE of_kind = ANY (w.muted) AND w.muted_until > clock_timestamp();
        END IF;
    ELSIF c.expires_at IS NOT NULL THEN
        -- Waiting for this lock would break the order in which an enqueue locks keys.
        UPDATE "rota".open_jobs AS j SET expires_at = c.expires_at
        WHERE j.id = (SELECT o.id FROM "rota".open_jobs AS o
                      WHERE o.id = job_id AND (o.expires_at < c.expires_at AND o.started_at IS NULL) IS TRUE
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END
$_$;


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
            (id, run_after, created_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place,
             tenant, dedupe_key, dedupe_scope, last_error, trace, payload, parent_id, batch_id, timeout_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s)
        SELECT id, own_run_after, created_at, coalesce(at, greatest(now(), created_at)), lease_epoch, priority, tries,
               max_tries, kind, 'cancelled', place, tenant, dedupe_key, dedupe_scope, reason, trace, payload, parent_id,
               batch_id, timeout_s,
               queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
        FROM ended
    ), started AS (
        UPDATE "rota".open_jobs AS o SET run_after = greatest(o.own_run_after, clock), own_run_after = NULL
        WHERE o.id = ANY (ARRAY(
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
-- Name: store_schedule(rota.schedules, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.store_schedule(given rota.schedules, payload jsonb, at timestamp with time zone) RETURNS rota.schedules
    LANGUAGE sql
    AS $$
    INSERT INTO "rota".schedules AS s
        (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata,
         paused, created_at, timing_set_at)
    VALUES (given.tenant, given.name, given.kind, payload, given.cron, given.tz, given.every_s, given.priority,
            given.max_tries, given.timeout_s, given.queue, given.expires_s, given.metadata,
            coalesce(given.paused, false), at, at)
    ON CONFLICT (tenant, name) DO UPDATE
    SET kind = given.kind, payload = EXCLUDED.payload, cron = given.cron, tz = given.tz, every_s = given.every_s,
        priority = given.priority, max_tries = given.max_tries, timeout_s = given.timeout_s, queue = given.queue,
        expires_s = given.expires_s, metadata = given.metadata, paused = coalesce(given.paused, s.paused),
        error = NULL, retry_at = NULL,
        (timing_set_at, due_at) = (
            SELECT CASE WHEN same THEN s.timing_set_at ELSE at END, CASE WHEN same THEN s.due_at END
            FROM (SELECT (s.cron, s.tz, s.every_s) IS NOT DISTINCT FROM (given.cron, given.tz, given.every_s))
                 AS timing(same))
    RETURNING s
$$;


--
-- Name: substate(rota.open_jobs, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.substate(job rota.open_jobs, at timestamp with time zone) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN job.run_after <= at OR job.state <> 'queued' THEN NULL
                WHEN job.run_after = '9999-01-01 00:00+00' THEN 'suspended'  -- NEVER of rota.queue.steps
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
        RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                  place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                  progress, parent_id, batch_id, timeout_s,
                  queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
    ), kept AS (
        INSERT INTO "rota".ended_jobs
            (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
             place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, parent_id, batch_id, timeout_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $$;


--
-- Name: suspend_at(uuid, bigint, text, jsonb, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.suspend_at(of_job uuid, of_epoch bigint, of_kind text, names jsonb, clock timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE plpgsql
    AS $$
DECLARE
    earliest timestamptz := '9999-01-01 00:00+00';  -- NEVER of rota.queue.steps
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
    LANGUAGE plpgsql
    AS $$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO "rota".pending_messages (job_id, name, key, value, at) VALUES (job_id, name, key, value, at);
    stored := FOUND;
EXCEPTION
    WHEN no_data_found THEN
        job_exists := false;
    WHEN data_exception THEN
        refusal := SQLERRM;
END
$$;


--
-- Name: try_signal(uuid, text, text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.try_signal(job_id uuid, name text, value text, at timestamp with time zone, OUT stored boolean, OUT job_exists boolean, OUT refusal text) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO "rota".pending_signals VALUES (job_id, name, value, at);
    stored := FOUND;
EXCEPTION
    WHEN no_data_found THEN
        job_exists := false;
    WHEN data_exception THEN
        refusal := SQLERRM;
END
$$;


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
    DELETE FROM "rota".dependencies AS d
    WHERE d.job_id = ANY (ARRAY(SELECT r.id FROM removed AS r EXCEPT SELECT unnest(retried)));

    IF "rota".has_dependency_changes() THEN
        -- The outcome of a deleted job may not have been copied yet.
        UPDATE "rota".dependencies AS d
        SET state = r.state, error = CASE WHEN r.state <> 'done' THEN r.last_error END,
            result = CASE WHEN d.type <> 'after' THEN r.result END
        FROM removed AS r WHERE d.awaited_id BETWEEN r.id AND r.id AND d.state IS NULL;
    END IF;
    IF retried = '{}' THEN
        RETURN NULL;
    END IF;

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

    PERFORM "rota".reopen_last_joins(r.id) FROM unnest(retried) AS r(id)
    WHERE (SELECT true FROM "rota".dependencies AS d WHERE d.job_id = r.id LIMIT 1);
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
    IF EXISTS (SELECT FROM "rota".waiting AS w WHERE w.until > coalesce(at, now()) AND w.kinds && wake.kinds) THEN
        PERFORM pg_notify('rota_wake', kind) FROM (SELECT DISTINCT unnest(wake.kinds) AS kind) AS woken;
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
        DELETE FROM "rota".open_jobs AS o WHERE o.id = run.id;
        INSERT INTO "rota".ended_jobs SELECT ended.*;
        IF TG_OP = 'UPDATE' AND run.id = OLD.last_job_id THEN
            NEW.last_job_id := NULL;
            NEW.due_at := CASE WHEN OLD.last_due_at > NEW.timing_set_at THEN OLD.last_due_at ELSE NEW.due_at END;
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

    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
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
    is_open boolean;
    stored  "rota".steps;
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
    UPDATE "rota".steps AS s SET state = 'done', epoch = of_epoch, ended_at = clock, due_at = NULL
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
    IF FOUND OR step.timeout_at <= clock THEN
        UPDATE "rota".steps AS s
        SET state = CASE WHEN message.number IS NULL THEN 'timed_out' ELSE 'done' END, epoch = of_epoch,
            ended_at = coalesce(message.sent_at, clock), due_at = s.timeout_at, topic = of_topic,
            result = message.value, message_number = message.number
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    ELSIF (step.due_at, step.topic) IS DISTINCT FROM (step.timeout_at, of_topic) THEN
        -- Another receive has taken the message that woke this one, or the handler's code has changed.
        UPDATE "rota".steps AS s SET due_at = s.timeout_at, topic = of_topic
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    END IF;
    IF message.key IS NOT NULL THEN
        UPDATE "rota".messages AS m SET value = NULL WHERE m.job_id = of_job AND m.number = message.number;
    ELSIF message.number IS NOT NULL THEN
        DELETE FROM "rota".messages AS m WHERE m.job_id = of_job AND m.number = message.number;
    END IF;
    RETURN step;
END
$$;


--
-- Name: write_spawn(uuid, bigint, text, integer, text, jsonb, integer, text, text, text, timestamp with time zone, double precision, integer, text, double precision, double precision, uuid[], text, timestamp with time zone); Type: FUNCTION; Schema: rota; Owner: -
--

CREATE FUNCTION rota.write_spawn(of_job uuid, of_epoch bigint, of_name text, of_number integer, kind text, payload jsonb, priority integer, tenant text, dedupe_key text, dedupe_scope text, run_after timestamp with time zone, delay_s double precision, max_tries integer, trace text, dedupe_window_s double precision, timeout_s double precision, after uuid[], if_failed text, at timestamp with time zone) RETURNS rota.steps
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
    IF NOT "rota".begin_step(of_job, of_epoch, of_name, of_number, 'spawn', clock) THEN
        SELECT s.* INTO stored FROM "rota".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
        RETURN stored;
    END IF;
    IF after IS NULL THEN
        SELECT e.id, e.created INTO child FROM "rota".enqueue(
            kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, trace,
            parent_id => of_job, dedupe_window_s => dedupe_window_s, timeout_s => timeout_s, at => at) AS e;
    ELSE
        SELECT e.id, e.created INTO child FROM "rota".enqueue_after(
            after, kind, payload, if_failed, priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries,
            trace, parent_id => of_job, dedupe_window_s => dedupe_window_s, timeout_s => timeout_s, at => at) AS e;
    END IF;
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
    CONSTRAINT bulk_actions_state CHECK ((state = ANY (ARRAY['running'::text, 'done'::text, 'aborted'::text, 'failed'::text])))
)
WITH (fillfactor='50');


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
-- Name: declared_kinds; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.declared_kinds (
    kind text NOT NULL,
    roles text[] NOT NULL,
    limits jsonb NOT NULL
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
    CONSTRAINT dependencies_type CHECK ((type = ANY (ARRAY['after'::text, 'spawn'::text, 'join'::text])))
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
    is_dependent boolean DEFAULT false NOT NULL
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
    retried integer DEFAULT 0 NOT NULL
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
    key_rate_s double precision
)
WITH (fillfactor='100', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='50000', autovacuum_vacuum_insert_scale_factor='0', autovacuum_vacuum_insert_threshold='500000');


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
    retried bigint DEFAULT 0 NOT NULL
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
-- Name: gateways; Type: TABLE; Schema: rota; Owner: -
--

CREATE UNLOGGED TABLE rota.gateways (
    instance text NOT NULL,
    address text NOT NULL,
    seen_at timestamp with time zone NOT NULL,
    housekeeping_failures jsonb
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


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
    open_jobs.run_after,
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
    open_jobs.key_stage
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
    NULL::text AS key_stage
   FROM rota.ended_jobs;


--
-- Name: key_holds; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.key_holds (
    id bigint NOT NULL,
    until timestamp with time zone NOT NULL,
    type text NOT NULL,
    key text COLLATE pg_catalog."C",
    reason text,
    job_id uuid
)
WITH (autovacuum_vacuum_threshold='2000', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_cost_delay='0');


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
    value text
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
    oldest_program integer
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
-- Name: pauses; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.pauses (
    scope text NOT NULL,
    name text NOT NULL,
    note text,
    paused_by text NOT NULL,
    paused_at timestamp with time zone NOT NULL,
    until timestamp with time zone,
    CONSTRAINT pauses_scope CHECK (((scope = ANY (ARRAY['kind'::text, 'tenant'::text, 'all'::text])) AND ((scope = 'all'::text) = (name = ''::text))))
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
    bytes bigint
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
    at timestamp with time zone
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', vacuum_truncate='false');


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
    suspended bigint DEFAULT 0 NOT NULL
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
    work_key text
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
    pass_expiries jsonb
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='200', autovacuum_vacuum_scale_factor='0');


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
-- Name: step_generations; Type: TABLE; Schema: rota; Owner: -
--

CREATE TABLE rota.step_generations (
    job_id uuid NOT NULL,
    generation integer NOT NULL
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
    traceback text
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
    muted_until timestamp with time zone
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
-- Data for Name: auth_failures; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: batches; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.batches (id, created_at, ended_at, jobs, done, failed, cancelled, expired, then_kind, then_payload, then_priority, then_tenant, then_max_tries, then_trace, then_id, then_timeout_s, then_parent_id, then_conditions) VALUES ('e64c8750-6a3b-454e-adb0-847c707f4617', '2026-12-29 02:22:11.44079+00', NULL, 2, NULL, NULL, NULL, NULL, 'printed', '{}', 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL);


--
-- Data for Name: bulk_actions; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: console_accounts; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.console_accounts (id, name, role, tenant, payloads, password_hash, sso, sso_subject, sso_issuer, created_at, last_login_at) OVERRIDING SYSTEM VALUE VALUES (1, 'ops', 'admin', NULL, true, '$argon2id$v=19$m=65536,t=3,p=4$4vXUgARKXXgqkIJPXdesbg$LnHASA/IxyaQ7xmXz2qmFPV+Y2h+f8O0JsL/D7echeA', false, NULL, NULL, '2026-12-29 02:23:36.664154+00', NULL);
INSERT INTO rota.console_accounts (id, name, role, tenant, payloads, password_hash, sso, sso_subject, sso_issuer, created_at, last_login_at) OVERRIDING SYSTEM VALUE VALUES (2, 'guest', 'viewer', 'studio', false, NULL, false, NULL, NULL, '2026-12-29 02:23:38.539368+00', NULL);


--
-- Data for Name: console_audit; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (1, '2026-12-29 02:23:36.712272+00', 'operator@host', NULL, NULL, 'add_account', 'ok', 'command line', '{"sso": false, "name": "ops", "role": "admin", "payloads": true}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (2, '2026-12-29 02:23:38.589582+00', 'operator@host', NULL, NULL, 'add_account', 'ok', 'command line', '{"sso": false, "name": "guest", "role": "viewer", "tenant": "studio", "payloads": false}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (3, '2026-12-29 02:23:39.475076+00', 'operator@host', NULL, NULL, 'create_token', 'ok', 'command line', '{"id": 1, "name": "scripts", "role": "viewer", "tenant": "studio", "account": "guest", "payloads": false}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (4, '2026-12-29 02:24:44.45947+00', 'operator@host', NULL, NULL, 'pause_schedule', 'ok', 'command line', '{"name": "yearly"}');
INSERT INTO rota.console_audit (id, at, actor, token, tenant, action, outcome, address, details) OVERRIDING SYSTEM VALUE VALUES (5, '2026-12-29 02:24:47.91508+00', 'operator@host', NULL, NULL, 'set_limits', 'ok', 'command line', '{"kind": "notify", "rate_s": 60.0, "rate_count": 100, "fleet_limit": 3}');


--
-- Data for Name: console_links; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: console_sessions; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: console_tokens; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.console_tokens (id, secret_hash, account_id, name, role, tenant, payloads, created_at, used_at, expires_at) OVERRIDING SYSTEM VALUE VALUES (1, '\x9c60ed4b52c297d3de42a0d1b63d53a137b14e84a23b17a93883b8725ecf5171', 2, 'scripts', 'viewer', 'studio', false, '2026-12-29 02:23:39.412096+00', NULL, NULL);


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


--
-- Data for Name: dependencies; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d5d2-75e7-995c-c82b7df77c4a', '01a2bf9b-d53a-7d16-95af-3307fa37576c', 1, true, false, 'after', '', 'sell', NULL, NULL, NULL, true);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d5d2-75e7-995c-c82b7df77c4a', '01a2bf9b-d591-7e20-821d-cf304e13f5e4', 2, true, false, 'after', '', 'film', NULL, NULL, NULL, false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d600-7a66-8dce-13e3c8ab5854', '01a2bf9b-d572-7851-b31d-f5ff5037e1db', 1, true, false, 'after', '', 'remind', NULL, NULL, NULL, false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d608-7cdd-a526-2ef91532232a', '01a2bf9b-d572-7851-b31d-f5ff5037e1db', 1, false, false, 'after', '', 'remind', NULL, NULL, NULL, false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '01a2bf9b-eed9-7ef5-af44-8b765259e8f3', 1, false, false, 'spawn', 'slow', 'scene', NULL, NULL, NULL, false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '01a2bf9b-ee33-7fd2-8c9b-1419f173342e', 1, false, false, 'spawn', 'broken', 'scene', 'failed', 'no footage', NULL, false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '01a2bf9b-ed5f-7c8b-a78c-7e60e9f0b603', 1, false, false, 'spawn', 'quick', 'scene', 'done', NULL, '"quick recorded"', false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '01a2bf9b-ed5f-7c8b-a78c-7e60e9f0b603', 1, false, false, 'join', 'scenes', 'scene', 'done', NULL, '"quick recorded"', false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '01a2bf9b-ee33-7fd2-8c9b-1419f173342e', 2, false, false, 'join', 'scenes', 'scene', 'failed', 'no footage', NULL, false);
INSERT INTO rota.dependencies (job_id, awaited_id, "position", cancels, final, type, step, kind, state, error, result, other_tenant) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '01a2bf9b-eed9-7ef5-af44-8b765259e8f3', 3, false, false, 'join', 'scenes', 'scene', NULL, NULL, NULL, false);


--
-- Data for Name: dependency_changes; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: disabled_organisations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.disabled_organisations (org_id, disabled_at, reason) VALUES ('banned', '2026-12-29 02:22:02.039132+00', NULL);


--
-- Data for Name: ended_changes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried) VALUES ('2026-12-29 02:22:22.805003+00', 0, true, NULL, 'charge', 'queued', NULL, 1);
INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried) VALUES ('2026-12-29 02:23:17.374468+00', 0, true, NULL, 'rota.webhook', 'queued', 'studio', 1);
INSERT INTO rota.ended_changes (finished_at, jobs, charted, wait_s, kind, state, tenant, retried) VALUES ('2026-12-29 02:24:48.769966+00', 0, true, NULL, 'crunch', 'queued', NULL, 1);


--
-- Data for Name: ended_counts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: ended_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-eda1-7533-b417-a23d1559b684', '2026-12-29 03:22:11.361164+00', '2026-12-29 02:22:11.361164+00', NULL, NULL, '2026-12-29 02:22:11.431073+00', 0, 0, 0, NULL, 'page', 'cancelled', 'worker', NULL, NULL, NULL, NULL, 'not needed', NULL, NULL, '0', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ed52-78e9-b853-6a1d3110d3e2', '2026-12-29 02:22:11.272908+00', '2026-12-29 02:22:11.272908+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:22.666473+00', 1, 0, 1, 3, 'invoice', 'done', 'worker', 'acme', 'order-1', 'forever', 'host:9664:983453eb', NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 1, "placed_at": "2026-03-01T12:00:00Z"}', '{"text": "half", "fraction": 0.5}', '"1: 19.90 on 2026-03-01 für Zoë"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ed6f-7eb4-8097-ee686508f8f5', '2026-12-29 02:22:11.311083+00', '2026-12-29 02:22:11.311083+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:22.666473+00', 1, 5, 1, 3, 'invoice', 'done', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 2, "placed_at": "2026-03-01T12:00:00Z"}', '{"text": "half", "fraction": 0.5}', '"2: 19.90 on 2026-03-01 für Zoë"', '01a2bf9a-ed52-78e9-b853-6a1d3110d3e2', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ee12-7de7-bd30-8f4e4b6f6706', '2026-12-29 02:22:11.44079+00', '2026-12-29 02:22:11.44079+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:22.699058+00', 1, 0, 1, 3, 'page', 'done', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', NULL, NULL, NULL, '1', NULL, '1', NULL, 'e64c8750-6a3b-454e-adb0-847c707f4617', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-18ea-717c-a434-fa22183a5b47', '2026-12-29 02:22:21.64514+00', '2026-12-29 02:22:22.442092+00', '2026-12-29 02:22:22.545065+00', '2026-12-29 02:22:22.545065+00', '2026-12-29 02:22:22.697371+00', 1, 0, 1, 3, 'cleanup', 'done', 'worker', NULL, 'pass:cleanup', 'open', 'host:9664:983453eb', NULL, NULL, NULL, '{"due_at": "2026-12-29T02:22:21.645140Z"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ed7f-7960-875b-61d64d30e0d8', '2026-12-29 02:22:11.327443+00', '2026-12-29 02:22:11.327443+00', '2026-12-29 02:22:21.771203+00', '2026-12-29 02:22:21.771203+00', '2026-12-29 02:22:23.111785+00', 1, 0, 1, 3, 'shout', 'done', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', NULL, NULL, NULL, '"first"', NULL, '"FIRST"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ed8b-73f7-83ad-dfd7b6af17b7', '2026-12-29 02:22:11.339078+00', '2026-12-29 02:22:11.339078+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:23.198928+00', 1, 0, 1, 3, 'fetch', 'done', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', NULL, NULL, NULL, '"CloudPool"', NULL, '"stored by the release"', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-1923-7358-a6ae-3bae5e21e65b', '2026-12-29 02:22:22.499707+00', '2026-12-29 02:22:22.499707+00', '2026-12-29 02:22:22.650277+00', '2026-12-29 02:22:23.018715+00', '2026-12-29 02:22:23.196676+00', 1, 0, 1, 2, 'video.compile', 'done', 'CloudPool', 'default', NULL, NULL, 'runner:pool:pool-1', NULL, '01a2bf9a-ed8b-73f7-83ad-dfd7b6af17b7', NULL, '{"mode": "Reencode", "stepId": "session-1", "executionId": "01a2bf9a-ed8b-73f7-83ad-dfd7b6af17b7"}', '{"opId": "5f6cf2e8-db6e-428a-8b7a-713b9d0ea354", "stage": "stage", "detail": "21 bytes", "percent": 100.0}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ed73-743d-8bc9-2d7f9f1d9d65', '2026-12-29 02:22:22.905003+00', '2026-12-29 02:22:11.315134+00', '2026-12-29 02:22:23.743095+00', '2026-12-29 02:22:23.743095+00', '2026-12-29 02:22:23.766938+00', 2, 0, 2, 2, 'charge', 'failed', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', 'ValueError: card declined (shop.py:41)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', '2026-12-29 02:22:22.633545+00', '2026-12-29 02:22:22.633545+00', '2026-12-29 02:22:23.18994+00', '2026-12-29 02:22:23.2503+00', '2026-12-29 02:22:24.240468+00', 1, 0, 1, 2, 'video.compile', 'expired', 'CloudPool', 'default', NULL, NULL, 'runner:pool:pool-1', 'The session ended: session_idle.', '01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', NULL, '{"mode": "Reencode", "stepId": "session-1", "executionId": "01a2bf9a-ed93-74d0-a8da-7f8b57c659d3"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', '2026-12-29 02:22:11.347129+00', '2026-12-29 02:22:11.347129+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:26.295106+00', 1, 0, 1, 1, 'abandon', 'failed', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', 'SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one. (http.py:240)', NULL, NULL, '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-d57b-7466-b9a0-ccce8429cdf1', '2026-12-29 02:23:10.715084+00', '2026-12-29 02:23:10.715084+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:17.180551+00', 1, 0, 1, 3, 'book', 'failed', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', 'LookupError: no room (studio.py:89)', NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-ed5f-7c8b-a78c-7e60e9f0b603', '2026-12-29 02:23:16.784571+00', '2026-12-29 02:23:16.784571+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.345287+00', 1, 0, 1, 3, 'scene', 'done', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '"quick"', NULL, '"quick recorded"', '01a2bf9b-d591-7e20-821d-cf304e13f5e4', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-ee33-7fd2-8c9b-1419f173342e', '2026-12-29 02:23:17.009498+00', '2026-12-29 02:23:17.009498+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.345287+00', 1, 0, 1, 3, 'scene', 'failed', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', 'no footage', NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '"broken"', NULL, NULL, '01a2bf9b-d591-7e20-821d-cf304e13f5e4', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9b-eee6-7e39-8f7f-12999e286be2', '2026-12-29 02:23:17.180551+00', '2026-12-29 02:23:17.180551+00', '2026-12-29 02:23:17.271432+00', '2026-12-29 02:23:17.271432+00', '2026-12-29 02:23:17.345287+00', 1, 0, 1, 3, 'apologize', 'done', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"kind": "book", "error": "LookupError: no room (studio.py:89)", "tries": 1, "job_id": "01a2bf9b-d57b-7466-b9a0-ccce8429cdf1", "tenant": null, "payload": {}, "failed_at": "2026-12-29T02:23:17.180551+00:00", "error_class": "LookupError", "fingerprint": "b4a1665a17e62095", "payload_omitted": false}', NULL, '"book: LookupError"', '01a2bf9b-d57b-7466-b9a0-ccce8429cdf1', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9c-6ad8-74e5-8069-8b95cc603096', '2026-12-29 02:23:48.952915+00', '2026-12-29 02:23:48.952915+00', '2026-12-29 02:23:50.325589+00', '2026-12-29 02:23:50.408766+00', '2026-12-29 02:23:50.576754+00', 1, 0, 1, 2, 'video.compile', 'done', 'CloudPool', 'studio', NULL, NULL, 'runner:pool:pool-1', NULL, '02bfc74f-96c4-47fc-b029-205885338a9c', NULL, '{"mode": "Reencode", "stepId": "session-1", "requested": {"durationSec": 90}, "executionId": "02bfc74f-96c4-47fc-b029-205885338a9c"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9d-158f-7512-999a-f04e5421a0e2', '2026-12-29 02:24:36.783119+00', '2026-12-29 02:24:32.643075+00', '2026-12-29 02:24:37.069721+00', '2026-12-29 02:24:37.069721+00', '2026-12-29 02:24:37.121011+00', 1, 1, 1, 3, 'post', 'done', 'worker', NULL, NULL, NULL, 'host:15719:5c52836e', NULL, NULL, NULL, '{"entry": 1}', NULL, '[1, "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9d-15c2-743d-880b-3d9fe8eb29a4', '2026-12-29 02:24:36.783119+00', '2026-12-29 02:24:32.706116+00', '2026-12-29 02:24:37.069721+00', '2026-12-29 02:24:37.069721+00', '2026-12-29 02:24:37.202874+00', 1, 0, 1, 3, 'quote', 'done', 'worker', NULL, NULL, NULL, 'host:15719:5c52836e', NULL, NULL, NULL, '{"name": "EUR"}', NULL, '["EUR", "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'exchange', 1, 100, 60);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9d-15b3-7d58-b384-917ce6d5b03a', '2026-12-29 02:24:37.151071+00', '2026-12-29 02:24:32.691634+00', '2026-12-29 02:24:37.191231+00', '2026-12-29 02:24:37.191231+00', '2026-12-29 02:24:37.233959+00', 1, 2, 1, 3, 'post', 'failed', 'worker', NULL, NULL, NULL, 'host:15719:5c52836e', 'the ledger is closed', NULL, NULL, '{"entry": 2}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9d-26f3-78b4-9290-c601c9b27a68', '2026-12-29 02:24:36.830757+00', '2026-12-29 02:24:36.830757+00', '2026-12-29 02:24:37.235099+00', '2026-12-29 02:24:37.235099+00', '2026-12-29 02:24:37.330865+00', 1, 0, 1, 3, 'statement', 'done', 'worker', 'bank', 'schedule:4:bank:often', 'open', 'host:15719:5c52836e', NULL, NULL, '
{"schedule":{"name":"often","due_at":"2026-12-29T02:24:34.789529+00:00"}}', '{"account": "giro"}', NULL, '["giro", "bank", "often", "recorded"]', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.ended_jobs (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, result, parent_id, batch_id, runs_until, timeout_s, compensates, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) VALUES ('01a2bf9d-2f13-7883-917a-282271bf89c8', '2026-12-29 02:24:39.179277+00', '2026-12-29 02:24:39.179277+00', NULL, NULL, '2026-12-29 02:24:52.804903+00', 0, 0, 0, NULL, 'notify', 'expired', 'worker', NULL, NULL, NULL, NULL, 'It did not start by 2026-12-29 02:24:39 UTC', NULL, NULL, '{"name": "too late"}', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);


--
-- Data for Name: ended_series; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: error_counts; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (2, 1, '2026-12-29 02:22:22.805003+00', '2026-12-29 02:22:23.766938+00', 1798510943, true, '2f71fccb5c79fd6d', '', 'charge', 'ValueError', 'ValueError: card declined (shop.py:41)', 'f5d5fcf3-98b7-465c-851c-739a4f97f591', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2026-12-29 02:22:26.295106+00', '2026-12-29 02:22:26.295106+00', 1798510946, true, 'e95aef059c4aa9ea', '', 'abandon', 'rota.errors.SessionLost', 'SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one. (http.py:240)', '0a3717d0-2480-4c48-83e5-2a2f7b1ff0e8', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2026-12-29 02:23:17.180551+00', '2026-12-29 02:23:17.180551+00', 1798510997, true, 'b4a1665a17e62095', '', 'book', 'LookupError', 'LookupError: no room (studio.py:89)', '6e10bda8-680e-43c5-8784-ad6517f09061', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2026-12-29 02:23:17.345287+00', '2026-12-29 02:23:17.345287+00', 1798510997, true, '8e7fc96523b47325', '', 'scene', 'rota.Fail', 'no footage', '26240b72-fa57-4333-80e7-2d55e52e7d6f', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 0, '2026-12-29 02:23:17.374468+00', '2026-12-29 02:23:17.374468+00', 1798510997, true, 'a09769798f4e1d89', 'studio', 'rota.webhook', 'rota.Retry', 'HTTP 503', 'f75a7ffb-d975-4914-8162-7eb3a1b25a29', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 1, '2026-12-29 02:24:37.233959+00', '2026-12-29 02:24:37.233959+00', 1798511077, true, '8b28788fa1093f71', '', 'post', 'rota.Fail', 'the ledger is closed', '23de8a83-c1fe-4322-aefd-4683039549ec', false);
INSERT INTO rota.error_counts (tries, failed, first_seen_at, last_seen_at, written_s, announced, fingerprint, tenant, kind, error_class, error, id, totalled) VALUES (1, 0, '2026-12-29 02:24:48.769966+00', '2026-12-29 02:24:48.769966+00', 1798511092, true, '22c2ef215f350435', '', 'crunch', 'LeaseExpired', 'The lease ran out: host:9664:983453eb wrote nothing until 2026-12-29 02:24:48 UTC', '74a0ca6f-15b1-4718-abd7-caa4672d628e', false);


--
-- Data for Name: error_totals; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: failure_handlers; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.failure_handlers (holder, kinds, seen_at) VALUES ('host:12008:19b7c623', '{"book": "apologize"}', '2026-12-29 02:23:16.371095+00');


--
-- Data for Name: forever_keys; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.forever_keys (dedupe_key, job_id, created_at) VALUES ('order-1', '01a2bf9a-ed52-78e9-b853-6a1d3110d3e2', '2026-12-29 02:22:11.272908+00');


--
-- Data for Name: gateways; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.gateways (instance, address, seen_at, housekeeping_failures) VALUES ('host:8519:5b5ee618', 'http://127.0.0.1:29834', '2026-12-29 02:22:48.259082+00', NULL);
INSERT INTO rota.gateways (instance, address, seen_at, housekeeping_failures) VALUES ('host:13181:229de1dd', 'http://127.0.0.1:24289', '2026-12-29 02:23:45.545168+00', NULL);


--
-- Data for Name: job_errors; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9a-ed73-743d-8bc9-2d7f9f1d9d65', 2, 2, true, true, '2f71fccb5c79fd6d', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', 1, 1, true, true, 'e95aef059c4aa9ea', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9b-d57b-7466-b9a0-ccce8429cdf1', 1, 1, true, true, 'b4a1665a17e62095', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9b-ee33-7fd2-8c9b-1419f173342e', 1, 1, true, true, '8e7fc96523b47325', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9b-d624-799d-a73e-898eda0417aa', 1, 1, true, false, 'a09769798f4e1d89', 'studio');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9d-15b3-7d58-b384-917ce6d5b03a', 1, 1, true, true, '8b28788fa1093f71', '');
INSERT INTO rota.job_errors (job_id, epoch, tries, latest, failed, fingerprint, tenant) VALUES ('01a2bf9a-ed7b-73d7-a369-b9688e58fb63', 1, 1, true, false, '22c2ef215f350435', '');


--
-- Data for Name: job_logs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2bf9a-ed52-78e9-b853-6a1d3110d3e2', 1, 1, '2026-12-29 02:22:21.958692+00', 'info', 'invoice written', '{"number": 1}');
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2bf9a-ed6f-7eb4-8097-ee686508f8f5', 1, 1, '2026-12-29 02:22:21.940211+00', 'info', 'invoice written', '{"number": 2}');
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2bf9d-5916-74d9-93c7-b33e0cbc6c02', 1, 1, '2026-12-29 02:24:59.994718+00', 'info', 'exec: This is not Remotion: rota-canvas runs this command, because the template does not include Remotion.', NULL);
INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) VALUES ('01a2bf9d-5916-74d9-93c7-b33e0cbc6c02', 1, 2, '2026-12-29 02:24:59.994814+00', 'info', 'exec: Wrote out/title.png', NULL);


--
-- Data for Name: key_holds; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.key_holds (id, until, type, key, reason, job_id) OVERRIDING SYSTEM VALUE VALUES (7, '2026-12-29 02:25:37.069721+00', 'limit', 'exchange', 'started', '01a2bf9d-15c2-743d-880b-3d9fe8eb29a4');
INSERT INTO rota.key_holds (id, until, type, key, reason, job_id) OVERRIDING SYSTEM VALUE VALUES (10, 'infinity', 'order', 'account:zoë', 'failed', '01a2bf9d-15b3-7d58-b384-917ce6d5b03a');


--
-- Data for Name: lease_generations; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: limit_overrides; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.limit_overrides (kind, worker_limit, fleet_limit, rate_count, rate_s, set_by, set_at) VALUES ('notify', NULL, 3, 100, 60, 'operator@host', '2026-12-29 02:24:47.901595+00');


--
-- Data for Name: mailboxes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.mailboxes (job_id, last_number) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 2);


--
-- Data for Name: messages; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.messages (job_id, number, sent_at, name, key, value) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 1, '2026-12-29 02:24:32.775191+00', 'say', 'first', NULL);
INSERT INTO rota.messages (job_id, number, sent_at, name, key, value) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 2, '2026-12-29 02:24:40.121946+00', 'say', NULL, '"unread"');


--
-- Data for Name: migrations; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (1, 'jobs', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (2, 'flow', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (3, 'tries', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (4, 'servers', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (5, 'limits', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (6, 'seeing', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (7, 'runners', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (8, 'ends', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (9, 'organisations', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (10, 'facts', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (11, 'one_by_one', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (12, 'successes', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (13, 'retention', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (14, 'successes_alone', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (15, 'key_order', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (16, 'failures', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (17, 'statistics', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (18, 'webhooks', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (19, 'accounts', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (20, 'bulk_actions', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (21, 'credits', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (22, 'timeouts', '2026-12-29 02:21:32.682175+00', '0.3.0', NULL);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (23, 'oldest_program', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (24, 'demand', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (25, 'steps', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (26, 'dependencies', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (27, 'crashes', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (28, 'workers_needed', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (29, 'other_tenants', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (30, 'follow_up_parents', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (31, 'runner_work', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (32, 'step_order', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (33, 'messages', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (34, 'step_progress', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (35, 'streams', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (36, 'wakes', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (37, 'compensation', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (38, 'housekeeping', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (39, 'muted_kinds', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (40, 'lease_generations', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (41, 'start_conditions', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (42, 'worker_settings', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (43, 'error_totals', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (44, 'untotalled_errors', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (45, 'substates', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (46, 'limit_overrides', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (47, 'webhook_backoff', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (48, 'limited_claims', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (49, 'key_admission', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);
INSERT INTO rota.migrations (number, name, applied_at, applied_by, oldest_program) VALUES (50, 'schedules', '2026-12-29 02:21:32.682175+00', '0.3.0', 23);


--
-- Data for Name: open_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9a-ee12-7deb-bd30-8f4e4b6f6706', '2026-12-29 02:22:11.44079+00', '2026-12-29 02:22:11.44079+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'page', 'queued', 'worker', 'late', NULL, NULL, NULL, NULL, NULL, NULL, '2', NULL, NULL, 'e64c8750-6a3b-454e-adb0-847c707f4617', false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-1969-79ba-8869-8dda71685db5', '2026-12-30 02:00:00+00', '2026-12-29 02:22:22.569607+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'report', 'queued', 'worker', NULL, 'pass:report', 'open', NULL, NULL, NULL, NULL, '{"due_at": "2026-12-30T02:00:00.000000Z"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-9981-7820-b9bd-2ed7b026e658', '2026-12-29 02:22:55.346289+00', '2026-12-29 02:22:55.346289+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'invoice', 'queued', 'worker', NULL, 'order-3', 'open', NULL, NULL, NULL, NULL, '{"note": "für Zoë", "total": "19.90", "number": 3, "placed_at": "2026-03-01T12:00:00Z"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99a4-7bbe-96bb-57833ed3f122', '2026-12-29 02:22:55.396507+00', '2026-12-29 02:22:55.396507+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'queued', 'queued', NULL, NULL, NULL, NULL, '{"queued": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99ac-73ef-9c8d-849bdd680aa5', '2026-12-29 02:22:55.403875+00', '2026-12-29 02:22:55.403875+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'replace', 'queued', NULL, NULL, NULL, NULL, '{"replace": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99b7-7381-9975-5d0f9d35ad1d', '2026-12-29 02:22:55.414966+00', '2026-12-29 02:22:55.414966+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'merge', 'queued', NULL, NULL, NULL, NULL, '{"merge": [1]}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99bd-77d2-b1d8-624636b846f6', '2026-12-29 02:22:56.42127+00', '2026-12-29 02:22:55.42127+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'debounce', 'queued', NULL, NULL, NULL, NULL, '{"debounce": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99c8-783d-95d2-3f3e2fb24705', '2026-12-29 02:22:55.432289+00', '2026-12-29 02:22:55.432289+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'echo', 'queued', 'worker', NULL, 'throttle', 'throttle', NULL, NULL, NULL, NULL, '{"throttle": 1}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99d8-774f-ba43-f220a376a482', '2100-01-01 00:00:00+00', '2026-12-29 02:22:55.447111+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'page', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '3', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-19e9-75f3-a4ce-e1df5d784e45', '2026-12-29 02:23:01.567795+00', '2026-12-29 02:22:22.697371+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'cleanup', 'queued', 'worker', NULL, 'pass:cleanup', 'open', NULL, NULL, NULL, NULL, '{"due_at": "2026-12-29T02:23:01.567795Z"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9a-ed7b-73d7-a369-b9688e58fb63', '2026-12-29 02:22:11.323071+00', '2026-12-29 02:22:11.323071+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:48.769966+00', NULL, NULL, 1, 0, 1, 3, 'crunch', 'queued', 'worker', NULL, NULL, NULL, 'host:9664:983453eb', 'The lease ran out: host:9664:983453eb wrote nothing until 2026-12-29 02:24:48 UTC', NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, 1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99da-7f16-a19c-03b9d0acb5c7', '2026-12-29 02:22:55.45076+00', '2026-12-29 02:22:55.45076+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'shout', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '"second"', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99e7-751e-bb80-9ae9b70f7ec0', '2026-12-29 02:22:55.463105+00', '2026-12-29 02:22:55.463105+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'fetch', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '"CloudPool"', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-99f0-72c4-846a-a743d7ee3cd5', '2026-12-29 02:22:55.471947+00', '2026-12-29 02:22:55.471947+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'fetch', 'queued', 'worker', 'acme', NULL, NULL, NULL, NULL, NULL, NULL, '"OrgRunner"', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-9bc6-7056-90ca-9b44eb422c3e', '2026-12-29 02:22:58.811119+00', '2026-12-29 02:22:55.925196+00', NULL, NULL, NULL, NULL, 0, 7, 0, NULL, 'page', 'queued', 'worker', NULL, NULL, NULL, NULL, 'Cancelled by an operator', NULL, NULL, '4', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d5d2-75e7-995c-c82b7df77c4a', '9999-01-01 00:00:00+00', '2026-12-29 02:23:10.799259+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'announce', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"name": "premiere", "price": "7.50"}', NULL, NULL, NULL, false, NULL, NULL, '2026-12-29 02:23:10.799259+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d56f-730a-8788-9740007d6552', '2026-12-29 02:24:17.206695+00', '2026-12-29 02:23:10.70295+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', NULL, NULL, 1, 0, 0, 3, 'remind', 'queued', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', 'false', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d600-7a66-8dce-13e3c8ab5854', '9999-01-01 00:00:00+00', '2026-12-29 02:23:10.848178+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'announce', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"name": "sequel"}', NULL, NULL, NULL, false, NULL, NULL, '2026-12-29 02:23:10.848178+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d572-7851-b31d-f5ff5037e1db', '2100-01-01 00:00:00+00', '2026-12-29 02:23:10.706348+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', NULL, NULL, 1, 0, 0, 3, 'remind', 'queued', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', 'true', NULL, NULL, NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d608-7cdd-a526-2ef91532232a', '9999-01-01 00:00:00+00', '2026-12-29 02:23:10.856385+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'announce', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{"name": "review"}', NULL, NULL, NULL, false, NULL, NULL, '2026-12-29 02:23:10.856385+00', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d624-799d-a73e-898eda0417aa', '2026-12-29 02:23:47.790188+00', '2026-12-29 02:23:10.866777+00', '2026-12-29 02:23:17.132927+00', '2026-12-29 02:23:17.132927+00', NULL, NULL, 1, 15, 1, 12, 'rota.webhook', 'queued', 'worker', 'studio', NULL, NULL, 'host:12008:19b7c623', 'HTTP 503', NULL, NULL, '{"type": "film.planned", "target": "01a2bf9b-ca5d-7414-b47b-199256147633", "delivery": "01a2bf9b-d623-76bc-b930-53fca9400110"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'retrying', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-eed9-7ef5-af44-8b765259e8f3', '9999-01-01 00:00:00+00', '2026-12-29 02:23:17.20932+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.22588+00', NULL, NULL, 1, 0, 0, 3, 'scene', 'queued', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '"slow"', NULL, '01a2bf9b-d591-7e20-821d-cf304e13f5e4', NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', '9999-01-01 00:00:00+00', '2026-12-29 02:23:10.629069+00', '2026-12-29 02:23:17.40148+00', '2026-12-29 02:23:17.40148+00', NULL, NULL, 2, 0, 0, 3, 'sell', 'queued', 'worker', 'studio', NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{}', NULL, NULL, NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 2);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', '9999-01-01 00:00:00+00', '2026-12-29 02:23:10.73769+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', NULL, NULL, 1, 0, 0, 3, 'film', 'queued', 'worker', NULL, NULL, NULL, 'host:12008:19b7c623', NULL, NULL, '
{"request":{"by":"Zoë","origin":"recorded"}}', '{}', NULL, NULL, NULL, false, NULL, true, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9b-fc86-7712-9727-7f89a6d2de0c', '2026-12-29 02:23:20.657346+00', '2026-12-29 02:23:20.657346+00', NULL, NULL, NULL, NULL, 0, 15, 0, NULL, 'rota.webhook', 'queued', 'worker', 'studio', NULL, NULL, NULL, NULL, NULL, NULL, '{"type": "film.cut", "target": "01a2bf9b-ca5d-7414-b47b-199256147633", "delivery": "01a2bf9b-fc62-7ecc-9fb0-3e0e1be4cda1"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9c-70de-7b33-a2ef-6be8741a58a5', '2026-12-29 02:23:50.501347+00', '2026-12-29 02:23:50.501347+00', '2026-12-29 02:23:50.526741+00', '2026-12-29 02:23:50.526741+00', '2026-12-29 02:24:35.526741+00', NULL, 1, 0, 1, 2, 'video.compile', 'leased', 'CloudPool', 'studio', NULL, NULL, 'runner:pool:pool-1', NULL, '98e0679f-f8cd-4fe8-beb6-d76ff892bb0b', NULL, '{"mode": "Reencode", "stepId": "session-1", "requested": {"durationSec": 90}, "executionId": "98e0679f-f8cd-4fe8-beb6-d76ff892bb0b"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9c-956a-707a-b6b1-9b778adf1f76', '9999-01-01 00:00:00+00', '2026-12-29 02:23:59.845841+00', '2026-12-29 02:24:26.359093+00', '2026-12-29 02:24:26.359093+00', NULL, NULL, 1, 0, 0, 3, 'draft', 'queued', 'worker', NULL, NULL, NULL, 'host:15288:e1deca02', NULL, NULL, NULL, 'null', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15b8-7a93-ad1b-6a6c543d96b5', '9999-01-01 00:00:00+00', '2026-12-29 02:24:32.696452+00', NULL, NULL, NULL, NULL, 0, 3, 0, NULL, 'post', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"entry": 3}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL, NULL, 'order', '2026-12-29 02:24:32.696452+00', NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15bf-7410-b2b2-0f416380baec', '9999-01-01 00:00:00+00', '2026-12-29 02:24:32.703071+00', NULL, NULL, NULL, NULL, 0, 4, 0, NULL, 'post', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"entry": 4}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'account:zoë', NULL, NULL, NULL, NULL, NULL, 'order', '2026-12-29 02:24:32.703071+00', NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15c9-712b-9924-a2d653d07aba', '2026-12-29 02:24:37.207205+00', '2026-12-29 02:24:32.712914+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'quote', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "USD"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, 'exchange', 1, 100, 60, NULL, 'admitted', NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15db-744d-b6d3-684bfbb1406c', '2026-12-29 02:24:32.731086+00', '2026-12-29 02:24:32.731086+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'notify', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "in time"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, NULL, NULL, NULL, NULL, '2100-01-01 00:00:00+00', NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15dd-7f6c-bfc2-3913737da95f', '2026-12-29 02:24:32.733819+00', '2026-12-29 02:24:32.733819+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'notify', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "by post"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'letters', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15ce-7ea7-9b56-07c6e045b09d', '9999-01-01 00:00:00+00', '2026-12-29 02:24:32.718765+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'quote', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "JPY"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, 'exchange', 1, 100, 60, NULL, 'limit', '2026-12-29 02:24:32.718765+00', NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15d3-7399-ab79-2cbaca31dadd', '9999-01-01 00:00:00+00', '2026-12-29 02:24:32.723081+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'quote', 'queued', 'worker', NULL, NULL, NULL, NULL, NULL, NULL, NULL, '{"name": "CHF"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'night', NULL, 'exchange', 1, 100, 60, NULL, 'limit', '2026-12-29 02:24:32.723081+00', NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', '2100-01-01 00:00:00+00', '2026-12-29 02:24:32.778907+00', '2026-12-29 02:24:37.235099+00', '2026-12-29 02:24:37.235099+00', NULL, NULL, 2, 0, 0, 3, 'loan', 'queued', 'worker', NULL, NULL, NULL, 'host:15719:5c52836e', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 2);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', '2026-12-29 02:24:40.121946+00', '2026-12-29 02:24:32.736388+00', '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:36.695743+00', NULL, NULL, 1, 0, 0, 3, 'chat', 'queued', 'worker', NULL, 'chat:zoë', 'open', 'host:15719:5c52836e', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-160e-725a-b752-d5ef14ff8e6e', '2026-12-29 02:24:40.689094+00', '2026-12-29 02:24:32.782004+00', '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:36.695743+00', NULL, NULL, 1, 0, 0, 3, 'transfer', 'queued', 'worker', NULL, NULL, NULL, 'host:15719:5c52836e', 'Cancelled by an operator', NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, '2026-12-29 02:24:40.689094+00', 1, 'Cancelled by an operator', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-655b-767e-95cb-9d5a2f743410', '2026-12-29 02:24:52.897107+00', '2026-12-29 02:24:52.897107+00', NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 'statement', 'queued', 'worker', 'bank', 'schedule:4:bank:often', 'open', NULL, NULL, NULL, '
{"schedule":{"name":"often","due_at":"2026-12-29T02:24:38.789529+00:00"}}', '{"account": "giro"}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO rota.open_jobs (id, run_after, created_at, started_at, heartbeat_at, lease_until, cancel_asked_at, lease_epoch, priority, tries, max_tries, kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload, progress, parent_id, batch_id, counted, timeout_s, awaited, own_run_after, crashes, solo_crashes, solo_epoch, once_epoch, again_epoch, compensates, compensation_asked_at, compensation_epoch, compensation_reason, lease_generation, queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage, parked_at, has_turn, released_as, released_epoch) VALUES ('01a2bf9d-5916-74d9-93c7-b33e0cbc6c02', '9999-01-01 00:00:00+00', '2026-12-29 02:24:49.93508+00', '2026-12-29 02:24:51.223257+00', '2026-12-29 02:24:51.223257+00', NULL, NULL, 1, 0, 0, 3, 'advert', 'queued', 'worker', NULL, NULL, NULL, 'host:16091:28c6934c', NULL, NULL, NULL, '{}', NULL, NULL, NULL, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'suspended', 1);


--
-- Data for Name: pairing_codes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pairing_codes (selector, code_hash, org_id, name, attempts, created_at, expires_at, used_at, device_id) VALUES ('92NA', '\xff4058bf06d2fdadb36be43bcf81e85844c4b0aa11367f66a34929a316c9fcd7', 'acme', 'desktop', 1, '2026-12-29 02:21:56.862446+00', '2026-12-29 02:31:56.862446+00', '2026-12-29 02:21:58.027117+00', '4767b617-b550-44de-8b7b-8f2b04b5b14c');


--
-- Data for Name: passes; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, missing_since, removed_at, extra, expires_s) VALUES ('cleanup', 'every 86400 s', 0, '2026-12-30 02:22:21.64514+00', '2026-12-29 02:22:22.442092+00', '2026-12-29 02:24:27.757248+00', NULL, true, NULL);
INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, missing_since, removed_at, extra, expires_s) VALUES ('report', 'cron 0 3 * * * Europe/Berlin', 0, '2026-12-30 02:00:00+00', '2026-12-29 02:22:22.569607+00', '2026-12-29 02:24:27.764422+00', NULL, false, NULL);


--
-- Data for Name: pauses; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pauses (scope, name, note, paused_by, paused_at, until) VALUES ('tenant', 'late', 'asked to wait', 'operator@host', '2026-12-29 02:22:06.790938+00', NULL);
INSERT INTO rota.pauses (scope, name, note, paused_by, paused_at, until) VALUES ('kind', 'echo', 'provider is down', 'operator', '2026-12-29 02:22:55.475975+00', NULL);


--
-- Data for Name: pending_messages; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pending_signals; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pending_wakes; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: pool_credentials; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.pool_credentials (credential_hash, created_at, expires_at) VALUES ('\xc6630406e9e634fdcdbcc6ff0666e02905405ce6acf3b321cd2eef431dd0e2c3', '2026-12-29 02:21:55.427759+00', NULL);


--
-- Data for Name: queued_counts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: retention; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: role_capacities; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{all}', '{"book": 10, "film": 10, "sell": 10, "draft": 10, "scene": 10, "remind": 10, "announce": 10, "apologize": 10}', 20, '{remind,announce}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{drafts}', '{"draft": 10}', 0, '{}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{default}', '{"chat": 10, "loan": 10, "post": 10, "quote": 10, "advert": 10, "notify": 10, "transfer": 10, "statement": 10}', 20, '{notify,statement}', 0, '{}');
INSERT INTO rota.role_capacities (roles, kinds, concurrency, concurrency_kinds, cpus, cpu_kinds) VALUES ('{adverts}', '{"advert": 10}', 0, '{}', 0, '{}');


--
-- Data for Name: rollup; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: runner_audit; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (1, '2026-12-29 02:21:55.427759+00', NULL, 'pool credential made', NULL, NULL, 'those before end in 86400 s');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (2, '2026-12-29 02:21:56.862446+00', 'acme', 'code made', NULL, NULL, 'desktop');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (3, '2026-12-29 02:21:58.027117+00', 'acme', 'device paired', '4767b617-b550-44de-8b7b-8f2b04b5b14c', NULL, 'studio');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (4, '2026-12-29 02:21:59.259116+00', 'acme', 'key rotated', '4767b617-b550-44de-8b7b-8f2b04b5b14c', NULL, 'by the device');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (5, '2026-12-29 02:22:00.623085+00', 'acme', 'device renamed', '4767b617-b550-44de-8b7b-8f2b04b5b14c', NULL, 'editing room');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (6, '2026-12-29 02:22:02.039132+00', 'banned', 'organisation disabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (7, '2026-12-29 02:22:03.593572+00', 'restored', 'organisation disabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (8, '2026-12-29 02:22:04.993803+00', 'restored', 'organisation enabled', NULL, NULL, NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (9, '2026-12-29 02:22:12.575916+00', NULL, 'runner connected', 'pool:pool-1', NULL, '0.3.0');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (10, '2026-12-29 02:22:22.499707+00', 'default', 'job created', NULL, '01a2bf9b-1923-7358-a6ae-3bae5e21e65b', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (11, '2026-12-29 02:22:22.633545+00', 'default', 'job created', NULL, '01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (12, '2026-12-29 02:22:22.650277+00', 'default', 'job assigned', 'pool:pool-1', '01a2bf9b-1923-7358-a6ae-3bae5e21e65b', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (13, '2026-12-29 02:22:23.18994+00', 'default', 'job assigned', 'pool:pool-1', '01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (14, '2026-12-29 02:22:23.196676+00', 'default', 'job done', 'pool:pool-1', '01a2bf9b-1923-7358-a6ae-3bae5e21e65b', NULL);
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (15, '2026-12-29 02:22:24.240468+00', 'default', 'job expired', 'pool:pool-1', '01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', 'session_lost');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (16, '2026-12-29 02:22:51.998336+00', NULL, 'runner left', 'pool:pool-1', NULL, 'goodbye');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (17, '2026-12-29 02:23:48.952915+00', 'studio', 'job created', NULL, '01a2bf9c-6ad8-74e5-8069-8b95cc603096', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (18, '2026-12-29 02:23:50.325589+00', 'studio', 'job assigned', 'pool:pool-1', '01a2bf9c-6ad8-74e5-8069-8b95cc603096', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (19, '2026-12-29 02:23:50.390001+00', NULL, 'runner connected', 'pool:pool-1', NULL, '0.3.0');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (20, '2026-12-29 02:23:50.501347+00', 'studio', 'job created', NULL, '01a2bf9c-70de-7b33-a2ef-6be8741a58a5', 'video.compile for CloudPool');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (21, '2026-12-29 02:23:50.526741+00', 'studio', 'job assigned', 'pool:pool-1', '01a2bf9c-70de-7b33-a2ef-6be8741a58a5', 'epoch 1');
INSERT INTO rota.runner_audit (id, at, org_id, event, runner_id, job_id, detail) OVERRIDING SYSTEM VALUE VALUES (22, '2026-12-29 02:23:50.576754+00', 'studio', 'job done', 'pool:pool-1', '01a2bf9c-6ad8-74e5-8069-8b95cc603096', NULL);


--
-- Data for Name: runner_devices; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_devices (device_id, org_id, name, public_key, previous_key, previous_until, capabilities, created_at, seen_at, revoked_at) VALUES ('4767b617-b550-44de-8b7b-8f2b04b5b14c', 'acme', 'editing room', '\xdb685eea67606339de126e108be972face85be678daba1f472ebf5156a0a4118', '\x276d15df7db6966926aad8c8697e2114b0c02a6782738727eaa957cd2409fe14', '2026-12-30 02:21:59.259116+00', NULL, '2026-12-29 02:21:58.027117+00', NULL, NULL);


--
-- Data for Name: runner_jobs; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key) VALUES ('01a2bf9b-1923-7358-a6ae-3bae5e21e65b', '9efaa65da482be588d0c61ae623559dac1e5b5be10915ed5728ffdbbc6ac24d0', '01a2bf9a-ed8b-73f7-83ad-dfd7b6af17b7', '01a2bf9a-ed8b-73f7-83ad-dfd7b6af17b7', 1, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:8519:5b5ee618', 'd7a83dd2-cdd9-4141-9288-093b8a19cecd', '2026-12-29 02:22:22.93284+00', '2026-12-29 06:22:22.650277+00', NULL, NULL, NULL, NULL, NULL, 0, true, '2026-12-29 02:22:22.499707+00', 1.0000, '{"jobs": 1, "pixels": 2073600, "seconds": 0}', false, 30, '2026-12-29 02:22:52.499707+00', NULL, 'default|CloudPool|video.compile|9d6a247ae1680a33ef98d5bc9ae69407965cb3e746f2ae4ab4a96709b79fca8f-1');
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key) VALUES ('01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', '2de9575f942e28fd335617ba9b7f813733ae264bfd74880c9215acb8d60c5056', '01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', '01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', 1, NULL, NULL, NULL, 4294967296, 14400, 1, false, 'pool:pool-1', 'host:8519:5b5ee618', '67fe60cc-4d3b-444e-9d6a-dd2e346b4ca1', '2026-12-29 02:22:23.21765+00', '2026-12-29 06:22:23.18994+00', NULL, NULL, 'session_lost', true, NULL, 0, true, '2026-12-29 02:22:22.633545+00', 1.0000, '{"jobs": 1, "pixels": 2073600, "seconds": 0}', false, 30, '2026-12-29 02:22:52.633545+00', NULL, 'default|CloudPool|video.compile|9d6a247ae1680a33ef98d5bc9ae69407965cb3e746f2ae4ab4a96709b79fca8f-1');
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key) VALUES ('01a2bf9c-70de-7b33-a2ef-6be8741a58a5', '63fac3de566401bf513c5a0c143051098c5341349f6ef8cc9019827489a8a08c', '98e0679f-f8cd-4fe8-beb6-d76ff892bb0b', NULL, NULL, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:13181:229de1dd', '1ad936be-d744-4cd9-9626-7bcfac6f8b70', '2026-12-29 02:23:50.570789+00', '2026-12-29 06:23:50.526741+00', NULL, NULL, NULL, NULL, NULL, 0, false, '2026-12-29 02:23:50.501347+00', 2.5000, '{"jobs": 1, "pixels": 2073600, "seconds": 90}', false, 30, '2026-12-29 02:24:20.501347+00', NULL, 'studio|CloudPool|video.compile|89fe963e79fd43a826d0badeb4fad4fec7b85cc9d9cfa0ecdae37a8cd23f2937-0');
INSERT INTO rota.runner_jobs (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, runner_id, gateway_instance, session_id, accepted_at, deadline_at, cancel_reason, failure_class, failure_code, failure_retryable, claimed_class, staging_next, usage_recorded, created_at, price, units, ran_before, engine_lease_s, engine_until, template, work_key) VALUES ('01a2bf9c-6ad8-74e5-8069-8b95cc603096', 'fef738b753f5f294768f70ded649bbc70d1a946fc2bcd185caa74511aff9b4dd', '02bfc74f-96c4-47fc-b029-205885338a9c', NULL, NULL, NULL, NULL, NULL, 4294967296, 14400, 1800, false, 'pool:pool-1', 'host:13181:229de1dd', 'ad3d0a19-fc1c-403e-a7db-5f041f628817', '2026-12-29 02:23:50.409548+00', '2026-12-29 06:23:50.325589+00', NULL, NULL, NULL, NULL, NULL, 0, true, '2026-12-29 02:23:48.952915+00', 2.5000, '{"jobs": 1, "pixels": 2073600, "seconds": 90}', false, 30, '2026-12-29 02:24:18.952915+00', NULL, 'studio|CloudPool|video.compile|d6d93c95dc6c230bf317284d9cb2de337d041098f73975751d1586ec2e72575b-0');


--
-- Data for Name: runner_nonces; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_nonces (device_id, nonce, seen_at) VALUES ('4767b617-b550-44de-8b7b-8f2b04b5b14c', 'UpPFA6dM1zjAV67qK1WqrX2Fa1p-9fIv', '2026-12-29 02:21:59.24959+00');


--
-- Data for Name: runner_rejections; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: runner_sessions; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('d7a83dd2-cdd9-4141-9288-093b8a19cecd', '01a2bf9b-1923-7358-a6ae-3bae5e21e65b', 1, '01a2bf9a-ed8b-73f7-83ad-dfd7b6af17b7', 'pool:pool-1', 'host:8519:5b5ee618', '2026-12-29 02:22:22.650277+00', '2026-12-29 02:22:23.196676+00', 'done');
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('67fe60cc-4d3b-444e-9d6a-dd2e346b4ca1', '01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', 1, '01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', 'pool:pool-1', 'host:8519:5b5ee618', '2026-12-29 02:22:23.18994+00', '2026-12-29 02:22:24.240468+00', 'session_lost');
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('1ad936be-d744-4cd9-9626-7bcfac6f8b70', '01a2bf9c-70de-7b33-a2ef-6be8741a58a5', 1, '98e0679f-f8cd-4fe8-beb6-d76ff892bb0b', 'pool:pool-1', 'host:13181:229de1dd', '2026-12-29 02:23:50.526741+00', NULL, NULL);
INSERT INTO rota.runner_sessions (session_id, job_id, lease_epoch, execution_id, runner_id, gateway_instance, opened_at, closed_at, closed_reason) VALUES ('ad3d0a19-fc1c-403e-a7db-5f041f628817', '01a2bf9c-6ad8-74e5-8069-8b95cc603096', 1, '02bfc74f-96c4-47fc-b029-205885338a9c', 'pool:pool-1', 'host:13181:229de1dd', '2026-12-29 02:23:50.325589+00', '2026-12-29 02:23:50.576754+00', 'done');


--
-- Data for Name: schedules; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.schedules (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata, paused, created_at, timing_set_at, due_at, last_due_at, last_job_id, error, retry_at) VALUES ('', 'yearly', 'statement', '{"account": "savings"}', '0 8 1 1 *', 'Asia/Tokyo', NULL, 0, NULL, NULL, NULL, NULL, '{}', true, '2026-12-29 02:24:32.796744+00', '2026-12-29 02:24:32.796744+00', '2026-12-31 23:00:00+00', NULL, NULL, NULL, NULL);
INSERT INTO rota.schedules (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata, paused, created_at, timing_set_at, due_at, last_due_at, last_job_id, error, retry_at) VALUES ('bank', 'often', 'statement', '{"account": "giro"}', NULL, NULL, 2, 0, NULL, NULL, NULL, NULL, '{}', false, '2026-12-29 02:24:32.789529+00', '2026-12-29 02:24:32.789529+00', '2026-12-29 02:25:00.789529+00', '2026-12-29 02:24:38.789529+00', '01a2bf9d-655b-767e-95cb-9d5a2f743410', NULL, NULL);


--
-- Data for Name: servers; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining, started_at, seen_at, limits, facts, declared, housekeeping_failures, settings, pass_expiries) VALUES ('host:9664:983453eb', 'host', 9664, '0.3.0', 'all', '8fe34c2a36e8', '{"echo": 10, "page": 10, "fetch": 10, "shout": 1000, "charge": 10, "crunch": 10, "report": 1, "abandon": 10, "cleanup": 1, "invoice": 10, "printed": 10}', '{"crunch": 1}', '{"report": {"priority": 0, "schedule": "cron 0 3 * * * Europe/Berlin", "first_after_s": null}, "cleanup": {"priority": 0, "schedule": "every 86400 s", "first_after_s": 0}}', false, '2026-12-29 02:22:21.64514+00', '2026-12-29 02:22:36.409345+00', '{}', '{"cpus": 0, "exec": {"calls": [], "kinds": {"shout": {"pool": ["upper", "wait"], "share": 3, "slots": 2, "services": ["upper"]}}, "times": {"upper": [0.048411, 0.048411]}, "parked": [], "connected": 1}, "cpu_kinds": {}, "cpus_kept": 0, "concurrency": 20, "guest_kinds": [], "concurrency_lent": 0, "concurrency_kinds": ["charge"], "follows_overrides": true}', '{"echo": {"roles": ["default"], "limits": {}}, "page": {"roles": ["default"], "limits": {}}, "fetch": {"roles": ["default"], "limits": {}}, "shout": {"roles": ["default"], "limits": {}}, "charge": {"roles": ["default"], "limits": {}}, "crunch": {"roles": ["default"], "limits": {}}, "report": {"roles": ["default"], "limits": {}}, "abandon": {"roles": ["default"], "limits": {}}, "cleanup": {"roles": ["default"], "limits": {}}, "invoice": {"roles": ["default"], "limits": {}}, "printed": {"roles": ["default"], "limits": {}}, "rota.webhook": {"roles": ["default", "webhooks"], "limits": {}}}', NULL, '{"objects": "folder:objects", "keep_days": "3650", "exec_token": "secret #948e", "objects_url": "http://127.0.0.1:29834/objects", "exec_addresses": "http://127.0.0.1:45761", "keep_failed_days": "3650", "webhook_keep_days": "3650"}', '{"report": null, "cleanup": null}');


--
-- Data for Name: starts; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: step_generations; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: steps; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', NULL, NULL, NULL, '2026-12-29 02:23:10.691871+00', NULL, NULL, 0, NULL, 'address', 'wait', 'done', NULL, NULL, '"Köln"', NULL, NULL, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', 1, NULL, '2026-12-29 02:23:16.784571+00', '2026-12-29 02:23:16.784571+00', NULL, 1, 0, '01a2bf9b-ed5f-7c8b-a78c-7e60e9f0b603', 'quick', 'spawn', 'done', NULL, NULL, NULL, 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', 1, NULL, '2026-12-29 02:23:17.009498+00', '2026-12-29 02:23:17.009498+00', NULL, 2, 0, '01a2bf9b-ee33-7fd2-8c9b-1419f173342e', 'broken', 'spawn', 'done', NULL, NULL, NULL, 2, 1, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d56f-730a-8788-9740007d6552', 1, NULL, '2026-12-29 02:23:17.098345+00', '2026-12-29 02:23:17.098512+00', NULL, 1, 1, NULL, 'before', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', 1, NULL, '2026-12-29 02:23:16.875028+00', '2026-12-29 02:23:17.128826+00', NULL, 1, 1, NULL, 'pay', 'step', 'done', NULL, NULL, '{"amount":"19.90","origin":"recorded"}', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d572-7851-b31d-f5ff5037e1db', 1, NULL, '2026-12-29 02:23:17.128736+00', '2026-12-29 02:23:17.128826+00', NULL, 1, 1, NULL, 'before', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d57b-7466-b9a0-ccce8429cdf1', 1, NULL, '2026-12-29 02:23:16.947947+00', '2026-12-29 02:23:17.128826+00', NULL, 1, 1, NULL, 'flight', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 1, 1, '2026-12-29 02:24:37.05509+00', NULL, NULL, 1, 0, NULL, 'offer', 'wait', 'waiting', NULL, NULL, NULL, 2, 0, true, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', 1, NULL, '2026-12-29 02:23:17.20932+00', '2026-12-29 02:23:17.20932+00', NULL, 3, 0, '01a2bf9b-eed9-7ef5-af44-8b765259e8f3', 'slow', 'spawn', 'done', NULL, NULL, NULL, 3, 2, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 2, NULL, '2026-12-29 02:24:37.387105+00', NULL, NULL, 3, 0, NULL, 'discount', 'wait', 'waiting', NULL, NULL, NULL, 4, 2, true, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d56f-730a-8788-9740007d6552', 1, 1, '2026-12-29 02:23:17.206695+00', NULL, '2026-12-29 02:24:17.206695+00', 2, 0, NULL, 'rest', 'sleep', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d572-7851-b31d-f5ff5037e1db', 1, 1, '2026-12-29 02:23:17.206695+00', NULL, '2100-01-01 00:00:00+00', 2, 0, NULL, 'rest', 'sleep', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 2, NULL, '2026-12-29 02:24:37.59029+00', '2026-12-29 02:24:37.59029+00', NULL, 4, 1, NULL, 'scoring', 'step', 'done', NULL, NULL, 'true', 5, 4, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-eed9-7ef5-af44-8b765259e8f3', 1, 1, '2026-12-29 02:23:17.317361+00', NULL, NULL, 1, 0, NULL, 'approval', 'wait', 'waiting', NULL, NULL, NULL, NULL, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', 2, 1, '2026-12-29 02:23:17.206695+00', '2026-12-29 02:23:17.449603+00', '2026-12-29 02:23:17.306695+00', 2, 0, NULL, 'cool-off', 'sleep', 'done', NULL, NULL, NULL, 2, 1, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', 2, NULL, '2026-12-29 02:23:17.472169+00', '2026-12-29 02:23:10.676867+00', NULL, 3, 0, NULL, 'offer', 'wait', 'done', NULL, NULL, '{"percent":5}', 3, 2, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', 2, 2, '2026-12-29 02:23:17.492568+00', NULL, NULL, 4, 0, NULL, 'approval', 'wait', 'waiting', NULL, NULL, NULL, NULL, 3, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', 1, 1, '2026-12-29 02:23:17.475077+00', NULL, NULL, 4, 0, NULL, 'scenes', 'join', 'waiting', NULL, NULL, NULL, NULL, 3, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9c-956a-707a-b6b1-9b778adf1f76', 1, NULL, '2026-12-29 02:24:26.380002+00', '2026-12-29 02:24:31.195979+00', NULL, 1, 1, NULL, 'write', 'step', 'done', NULL, NULL, 'null', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9c-956a-707a-b6b1-9b778adf1f76', 1, 1, '2026-12-29 02:24:31.204498+00', NULL, NULL, 2, 0, NULL, 'review', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 2, 2, '2026-12-29 02:24:37.597906+00', NULL, NULL, 5, 0, NULL, 'signature', 'wait', 'waiting', NULL, NULL, NULL, NULL, 5, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 2, 2, '2026-12-29 02:24:37.597906+00', NULL, '2100-01-01 00:00:00+00', 6, 0, NULL, 'never', 'sleep', 'waiting', NULL, NULL, NULL, NULL, 5, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 1, 1, '2026-12-29 02:24:37.206352+00', NULL, '2026-12-29 02:24:40.121946+00', 2, 0, NULL, 'line-1', 'receive', 'waiting', NULL, NULL, NULL, NULL, 1, false, 'say', NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160e-725a-b752-d5ef14ff8e6e', 1, NULL, '2026-12-29 02:24:37.057516+00', '2026-12-29 02:24:37.058676+00', NULL, 1, 1, NULL, 'debit', 'step', 'done', NULL, NULL, '"recorded"', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 1, NULL, '2026-12-29 02:24:36.955099+00', '2026-12-29 02:24:32.775191+00', NULL, 1, 0, NULL, 'line-0', 'receive', 'done', NULL, NULL, '"Grüße"', 1, 0, false, 'say', NULL, 1, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-5916-74d9-93c7-b33e0cbc6c02', 1, NULL, '2026-12-29 02:24:51.261139+00', '2026-12-29 02:25:00.101169+00', NULL, 1, 1, NULL, 'build', 'step', 'done', NULL, NULL, '{"origin":"recorded","picture":"89504e470d0a1a0a0000000d49484452000000200000001208060000003ac8dc520000000473424954080808087c086488000000017352474200aece1ce900000018494441544889edc101010000008220ffaf6e48400100bc1b0912000187485cc50000000049454e44ae426082"}', 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160e-725a-b752-d5ef14ff8e6e', 1, 1, '2026-12-29 02:24:37.139813+00', NULL, NULL, 2, 0, NULL, 'confirmation', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 2, 1, '2026-12-29 02:24:37.05509+00', '2026-12-29 02:24:37.345069+00', '2026-12-29 02:24:37.15509+00', 2, 0, NULL, 'soon', 'sleep', 'done', NULL, NULL, NULL, 1, 0, false, NULL, NULL, NULL, NULL);
INSERT INTO rota.steps (job_id, epoch, suspended_epoch, started_at, ended_at, due_at, number, tries, child_id, name, type, state, error_class, error, result, turn, after_turn, abandoned, topic, timeout_at, message_number, xact_id) VALUES ('01a2bf9d-5916-74d9-93c7-b33e0cbc6c02', 1, 1, '2026-12-29 02:25:00.108924+00', NULL, NULL, 2, 0, NULL, 'review', 'wait', 'waiting', NULL, NULL, NULL, NULL, 1, false, NULL, NULL, NULL, NULL);


--
-- Data for Name: stream_items; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.stream_items (job_id, number, epoch, emitted_at, tries, place, after_step, step, value) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 0, 1, '2026-12-29 02:24:37.163124+00', 1, 0, 'line-0', NULL, '["Grüße","recorded"]');


--
-- Data for Name: streams; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.streams (job_id, items, bytes, epoch, sequence, retried_at, is_full, has_steps) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 1, 22, 1, 1, 0, false, true);


--
-- Data for Name: throttle_keys; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.throttle_keys (dedupe_key, job_id, until) VALUES ('throttle', '01a2bf9b-99c8-783d-95d2-3f3e2fb24705', '2026-12-29 02:23:55.432289+00');


--
-- Data for Name: tries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9a-ed73-743d-8bc9-2d7f9f1d9d65', 1, '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:22.805003+00', NULL, 'host:9664:983453eb', 'retry', 'ValueError: card declined (shop.py:41)', 'ValueError', '2f71fccb5c79fd6d', 'Traceback (most recent call last):
  File "/srv/shop/shop.py", line 41, in charge
    raise ValueError("card declined")
ValueError: card declined');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9a-ed73-743d-8bc9-2d7f9f1d9d65', 2, '2026-12-29 02:22:23.743095+00', '2026-12-29 02:22:23.743095+00', '2026-12-29 02:22:23.766938+00', NULL, 'host:9664:983453eb', 'failed', 'ValueError: card declined (shop.py:41)', 'ValueError', '2f71fccb5c79fd6d', 'Traceback (most recent call last):
  File "/srv/shop/shop.py", line 41, in charge
    raise ValueError("card declined")
ValueError: card declined');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9a-ed93-74d0-a8da-7f8b57c659d3', 1, '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:26.295106+00', NULL, 'host:9664:983453eb', 'failed', 'SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one. (http.py:240)', 'rota.errors.SessionLost', 'e95aef059c4aa9ea', 'Traceback (most recent call last):
  File "/srv/shop/shop.py", line 85, in abandon
    await session.stat("in.txt")
  File "/srv/lib/rota/runners/client/io/session.py", line 165, in stat
    reply = await self.channel.op("stat", ops.PathArgs(path=path), ops.StatResult)
            ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/channel.py", line 108, in op
    raise (lost if op == "close" else await self._explain(lost)) from None
  File "/srv/lib/rota/runners/client/io/channel.py", line 106, in op
    response = await (self.with_keepalive(pending) if renew_lease else pending)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/channel.py", line 255, in with_keepalive
    return task.result()
           ^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/http.py", line 171, in op
    await self._request_with_retries("POST", path, body=body, response_timeout_s=response_timeout_s, is_op=True)
  File "/srv/lib/rota/runners/client/io/http.py", line 192, in _request_with_retries
    return await self._request(
           ^^^^^^^^^^^^^^^^^^^^
  File "/srv/lib/rota/runners/client/io/http.py", line 240, in _request
    raise _error_of(response.status, content, path)
rota.errors.SessionLost: The session is lost: closed: session_lost (The session ended: session_idle). Open a new one.');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d57b-7466-b9a0-ccce8429cdf1', 1, '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:17.180551+00', NULL, 'host:12008:19b7c623', 'failed', 'LookupError: no room (studio.py:89)', 'LookupError', 'b4a1665a17e62095', 'Traceback (most recent call last):
  File "/srv/shop/studio.py", line 89, in book
    raise LookupError("no room")
LookupError: no room');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d56f-730a-8788-9740007d6552', 1, '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:17.319094+00', NULL, 'host:12008:19b7c623', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d572-7851-b31d-f5ff5037e1db', 1, '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:17.319094+00', NULL, 'host:12008:19b7c623', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-ee33-7fd2-8c9b-1419f173342e', 1, '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.345287+00', NULL, 'host:12008:19b7c623', 'failed', 'no footage', 'rota.Fail', '8e7fc96523b47325', 'Traceback (most recent call last):
  File "/srv/shop/studio.py", line 62, in scene
    raise rota.Fail("no footage")
rota.queue.outcomes.Fail: Fail(reason=''no footage'')');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', 1, '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:17.365846+00', NULL, 'host:12008:19b7c623', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d624-799d-a73e-898eda0417aa', 1, '2026-12-29 02:23:17.132927+00', '2026-12-29 02:23:17.132927+00', '2026-12-29 02:23:17.374468+00', NULL, 'host:12008:19b7c623', 'retry', 'HTTP 503', 'rota.Retry', 'a09769798f4e1d89', NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-eed9-7ef5-af44-8b765259e8f3', 1, '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.22588+00', '2026-12-29 02:23:17.388384+00', NULL, 'host:12008:19b7c623', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d53a-7d16-95af-3307fa37576c', 2, '2026-12-29 02:23:17.40148+00', '2026-12-29 02:23:17.40148+00', '2026-12-29 02:23:17.506482+00', NULL, 'host:12008:19b7c623', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9b-d591-7e20-821d-cf304e13f5e4', 1, '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:16.510665+00', '2026-12-29 02:23:17.556541+00', NULL, 'host:12008:19b7c623', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9c-956a-707a-b6b1-9b778adf1f76', 1, '2026-12-29 02:24:26.359093+00', '2026-12-29 02:24:26.359093+00', '2026-12-29 02:24:31.235071+00', NULL, 'host:15288:e1deca02', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 1, '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:37.144815+00', NULL, 'host:15719:5c52836e', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9d-15b3-7d58-b384-917ce6d5b03a', 1, '2026-12-29 02:24:37.191231+00', '2026-12-29 02:24:37.191231+00', '2026-12-29 02:24:37.233959+00', NULL, 'host:15719:5c52836e', 'failed', 'the ledger is closed', 'rota.Fail', '8b28788fa1093f71', 'Traceback (most recent call last):
  File "/srv/shop/bank.py", line 30, in post
    raise rota.Fail("the ledger is closed")
rota.queue.outcomes.Fail: Fail(reason=''the ledger is closed'')');
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9d-15e4-76cc-a42c-2ce23d0e7892', 1, '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:37.314223+00', NULL, 'host:15719:5c52836e', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9d-160e-725a-b752-d5ef14ff8e6e', 1, '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:36.695743+00', '2026-12-29 02:24:37.314223+00', NULL, 'host:15719:5c52836e', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9d-160c-707a-8d69-c21db63943b8', 2, '2026-12-29 02:24:37.235099+00', '2026-12-29 02:24:37.235099+00', '2026-12-29 02:24:37.635079+00', NULL, 'host:15719:5c52836e', 'suspended', NULL, NULL, NULL, NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9a-ed7b-73d7-a369-b9688e58fb63', 1, '2026-12-29 02:22:21.65108+00', '2026-12-29 02:22:48.769966+00', '2026-12-29 02:24:48.769966+00', NULL, 'host:9664:983453eb', 'lost', 'The lease ran out: host:9664:983453eb wrote nothing until 2026-12-29 02:24:48 UTC', 'LeaseExpired', '22c2ef215f350435', NULL);
INSERT INTO rota.tries (job_id, epoch, started_at, progress_at, ended_at, stopped_at, holder, ended, error, error_class, fingerprint, traceback) VALUES ('01a2bf9d-5916-74d9-93c7-b33e0cbc6c02', 1, '2026-12-29 02:24:51.223257+00', '2026-12-29 02:24:51.223257+00', '2026-12-29 02:25:00.160435+00', NULL, 'host:16091:28c6934c', 'suspended', NULL, NULL, NULL, NULL);


--
-- Data for Name: usage_records; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2bf9b-1923-7358-a6ae-3bae5e21e65b', 'default', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 0}', 1.0000, 'done', NULL, '2026-12-29 02:22:23.196676+00');
INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2bf9b-193c-72b4-a7d1-07b75f9cf7bb', 'default', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 0}', 1.0000, 'expired', NULL, '2026-12-29 02:22:24.240468+00');
INSERT INTO rota.usage_records (job_id, org_id, target, job_type, units, credits, outcome, failure_class, recorded_at) VALUES ('01a2bf9c-6ad8-74e5-8069-8b95cc603096', 'studio', 'CloudPool', 'video.compile', '{"jobs": 1, "pixels": 2073600, "seconds": 90}', 2.5000, 'done', NULL, '2026-12-29 02:23:50.576754+00');


--
-- Data for Name: waiting; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: webhook_emitted_events; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_emitted_events (id, created_at, type, tenant, alert_key, body) VALUES ('01a2bf9b-d623-76b8-b930-53fca9400110', '2026-12-29 02:23:10.88342+00', 'film.planned', 'studio', NULL, '{"id": "01a2bf9b-d623-76b8-b930-53fca9400110", "type": "film.planned", "timestamp": "2026-12-29T02:23:10.883420Z", "tenant": "studio", "data": {"title": "Grüße"}}');
INSERT INTO rota.webhook_emitted_events (id, created_at, type, tenant, alert_key, body) VALUES ('01a2bf9b-fc62-7ec8-9fb0-3e0e1be4cda1', '2026-12-29 02:23:20.674924+00', 'film.cut', 'studio', NULL, '{"id": "01a2bf9b-fc62-7ec8-9fb0-3e0e1be4cda1", "type": "film.cut", "timestamp": "2026-12-29T02:23:20.674924Z", "tenant": "studio", "data": {"minutes": 90}}');


--
-- Data for Name: webhook_event_deliveries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_event_deliveries (id, target_id, event_id, job_id, changed_at, state) VALUES ('01a2bf9b-d623-76bc-b930-53fca9400110', '01a2bf9b-ca5d-7414-b47b-199256147633', '01a2bf9b-d623-76b8-b930-53fca9400110', '01a2bf9b-d624-799d-a73e-898eda0417aa', '2026-12-29 02:23:10.866777+00', 'pending');
INSERT INTO rota.webhook_event_deliveries (id, target_id, event_id, job_id, changed_at, state) VALUES ('01a2bf9b-fc62-7ecc-9fb0-3e0e1be4cda1', '01a2bf9b-ca5d-7414-b47b-199256147633', '01a2bf9b-fc62-7ec8-9fb0-3e0e1be4cda1', '01a2bf9b-fc86-7712-9727-7f89a6d2de0c', '2026-12-29 02:23:20.657346+00', 'pending');


--
-- Data for Name: webhook_headers; Type: TABLE DATA; Schema: rota; Owner: -
--



--
-- Data for Name: webhook_secrets; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_secrets (target_id, expires_at, key) VALUES ('01a2bf9b-ca5d-7414-b47b-199256147633', 'infinity', '\x1108f20199f58e6b55ccf37a088d1cf8907bff08b5fb5f231e1248b0a0dd13fa');


--
-- Data for Name: webhook_targets; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_targets (id, created_at, disabled_at, failing_since, failures, url, tenant, event_types, description, owners, disabled_reason, backoff_until, backoffs, probed_at, counted_at, failed_delivery_id, recovered_at, rate_per_second, rate_opens_at, header_names) VALUES ('01a2bf9b-ca5d-7414-b47b-199256147633', '2026-12-29 02:23:07.823118+00', NULL, '2026-12-29 02:23:17.311311+00', 1, 'http://127.0.0.1:45193/', 'studio', '{film.*}', '', '{}', NULL, NULL, 0, NULL, '2026-12-29 02:23:17.311311+00', '01a2bf9b-d623-76bc-b930-53fca9400110', NULL, NULL, NULL, '{}');


--
-- Data for Name: webhook_tries; Type: TABLE DATA; Schema: rota; Owner: -
--

INSERT INTO rota.webhook_tries (delivery_id, target_id, started_at, duration_s, status, error, response) VALUES ('01a2bf9b-d623-76bc-b930-53fca9400110', '01a2bf9b-ca5d-7414-b47b-199256147633', '2026-12-29 02:23:17.132927+00', 0.040573189000042476, 503, 'HTTP 503', NULL);


--
-- Name: console_accounts_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.console_accounts_id_seq', 2, true);


--
-- Name: console_audit_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.console_audit_id_seq', 5, true);


--
-- Name: console_tokens_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.console_tokens_id_seq', 1, true);


--
-- Name: dependency_changes_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.dependency_changes_id_seq', 10, true);


--
-- Name: key_holds_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.key_holds_id_seq', 10, true);


--
-- Name: pending_messages_number_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.pending_messages_number_seq', 3, true);


--
-- Name: rollup_watermark; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.rollup_watermark', 1, false);


--
-- Name: runner_audit_id_seq; Type: SEQUENCE SET; Schema: rota; Owner: -
--

SELECT pg_catalog.setval('rota.runner_audit_id_seq', 22, true);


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
-- Name: declared_kinds declared_kinds_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.declared_kinds
    ADD CONSTRAINT declared_kinds_pkey PRIMARY KEY (kind);


--
-- Name: dependencies dependencies_pkey; Type: CONSTRAINT; Schema: rota; Owner: -
--

ALTER TABLE ONLY rota.dependencies
    ADD CONSTRAINT dependencies_pkey PRIMARY KEY (job_id, step, "position");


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
-- Name: dependencies_awaited; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX dependencies_awaited ON rota.dependencies USING btree (awaited_id, job_id);


--
-- Name: dependencies_cancelling; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX dependencies_cancelling ON rota.dependencies USING btree (job_id, "position") WHERE (cancels AND (state <> 'done'::text));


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
-- Name: open_jobs_parent; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_parent ON rota.open_jobs USING btree (parent_id) WHERE (parent_id IS NOT NULL);


--
-- Name: open_jobs_queue; Type: INDEX; Schema: rota; Owner: -
--

CREATE INDEX open_jobs_queue ON rota.open_jobs USING btree (kind, queue COLLATE "C", run_after) WHERE ((queue IS NOT NULL) AND (state = 'queued'::text));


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

CREATE TRIGGER capacity_changed AFTER UPDATE ON rota.servers FOR EACH ROW WHEN ((old.kinds <> new.kinds)) EXECUTE FUNCTION rota.keep_capacity();


--
-- Name: servers capacity_reported; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER capacity_reported AFTER INSERT ON rota.servers FOR EACH ROW EXECUTE FUNCTION rota.keep_capacity();


--
-- Name: pending_messages check_message; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_message BEFORE INSERT ON rota.pending_messages FOR EACH ROW WHEN ((new.value IS NOT NULL)) EXECUTE FUNCTION rota.check_message();


--
-- Name: pending_signals check_signal; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER check_signal BEFORE INSERT ON rota.pending_signals FOR EACH ROW WHEN ((new.value IS NOT NULL)) EXECUTE FUNCTION rota.check_signal();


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

CREATE CONSTRAINT TRIGGER deliver_messages AFTER INSERT ON rota.pending_messages DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((new.value IS NOT NULL)) EXECUTE FUNCTION rota.deliver_messages();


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
-- Name: ended_jobs job_failed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER job_failed AFTER INSERT ON rota.ended_jobs FOR EACH ROW WHEN ((new.state = 'failed'::text)) EXECUTE FUNCTION rota.job_failed();


--
-- Name: ended_jobs jobs_deleted; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER jobs_deleted AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.jobs_deleted();


--
-- Name: open_jobs keyed_job_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER keyed_job_changed AFTER UPDATE OF state, run_after ON rota.open_jobs FOR EACH ROW WHEN ((old.key_stage = new.key_stage)) EXECUTE FUNCTION rota.keyed_job_changed();


--
-- Name: open_jobs keyed_job_ended; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER keyed_job_ended AFTER DELETE ON rota.open_jobs FOR EACH ROW WHEN ((COALESCE(old.order_key, old.limit_key) IS NOT NULL)) EXECUTE FUNCTION rota.keyed_job_ended();


--
-- Name: ended_jobs messages_follow; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER messages_follow AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION rota.delete_messages();


--
-- Name: pauses pause_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER pause_changed AFTER INSERT OR DELETE OR UPDATE ON rota.pauses FOR EACH ROW EXECUTE FUNCTION rota.pause_changed();


--
-- Name: steps receive_abandoned; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER receive_abandoned AFTER UPDATE OF abandoned ON rota.steps FOR EACH ROW WHEN ((new.abandoned AND (old.message_number IS NOT NULL))) EXECUTE FUNCTION rota.return_message();


--
-- Name: steps receive_cleared; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER receive_cleared AFTER DELETE ON rota.steps FOR EACH ROW WHEN (((old.message_number IS NOT NULL) AND (old.turn IS NULL))) EXECUTE FUNCTION rota.return_message();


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
-- Name: schedules schedule_changed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER schedule_changed BEFORE UPDATE ON rota.schedules FOR EACH ROW WHEN (((new.paused AND (NOT old.paused)) OR (((((((((((old.kind IS DISTINCT FROM new.kind) OR (old.payload IS DISTINCT FROM new.payload)) OR (old.cron IS DISTINCT FROM new.cron)) OR (old.tz IS DISTINCT FROM new.tz)) OR (old.every_s IS DISTINCT FROM new.every_s)) OR (old.priority IS DISTINCT FROM new.priority)) OR (old.max_tries IS DISTINCT FROM new.max_tries)) OR (old.timeout_s IS DISTINCT FROM new.timeout_s)) OR (old.queue IS DISTINCT FROM new.queue)) OR (old.expires_s IS DISTINCT FROM new.expires_s)) OR (old.metadata IS DISTINCT FROM new.metadata)))) EXECUTE FUNCTION rota.withdraw_scheduled_run();


--
-- Name: schedules schedule_deleted; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER schedule_deleted BEFORE DELETE ON rota.schedules FOR EACH ROW EXECUTE FUNCTION rota.withdraw_scheduled_run();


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
-- Name: tries try_failed; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER try_failed AFTER INSERT ON rota.tries FOR EACH ROW WHEN ((new.fingerprint IS NOT NULL)) EXECUTE FUNCTION rota.try_failed();


--
-- Name: ended_jobs update_dependencies; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER update_dependencies AFTER DELETE ON rota.ended_jobs REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION rota.update_dependencies_of_removed_jobs();


--
-- Name: servers worker_registered; Type: TRIGGER; Schema: rota; Owner: -
--

CREATE TRIGGER worker_registered AFTER INSERT ON rota.servers FOR EACH ROW EXECUTE FUNCTION rota.worker_registered();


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


