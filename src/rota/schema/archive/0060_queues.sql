-- Pauses and statistics of queues. A job's queue is the one that it names, or else each role of its kind.
-- oldest program: 23

-- The pauses of queues. They are not in `pauses`, because releases up to 0.3.0 fail on a scope that they do not know.
CREATE TABLE :"schema".queue_pauses (
    name      text PRIMARY KEY,
    note      text,
    paused_by text NOT NULL,
    paused_at timestamptz NOT NULL,
    until     timestamptz,
    guessed   boolean NOT NULL DEFAULT false  -- from `rota pause NAME`, beside the pause of an unknown kind of that name
);

CREATE TRIGGER pause_changed AFTER INSERT OR UPDATE OR DELETE ON :"schema".queue_pauses
    FOR EACH ROW EXECUTE FUNCTION :"schema".pause_changed();

-- The queues of each kind's jobs that name none. Workers of the role default deliver webhooks too, but a pause of that
-- queue is not meant for them.
CREATE FUNCTION :"schema".default_queues() RETURNS TABLE (kind text, queue text) LANGUAGE sql STABLE AS $$
    SELECT d.kind, role FROM :"schema".declared_kinds AS d CROSS JOIN unnest(d.roles) AS role
    WHERE (d.kind, role) <> ('rota.webhook', 'default')
$$;

-- The queues that a kind's queued jobs name, each with its first start time, at one index lookup each.
CREATE FUNCTION :"schema".named_queues(of_kind text) RETURNS TABLE (queue text, run_after timestamptz)
    LANGUAGE sql STABLE AS $$
    WITH RECURSIVE step(queue, run_after) AS (
        SELECT '' COLLATE "C", NULL::timestamptz
        UNION ALL
        SELECT next.* FROM step CROSS JOIN LATERAL (
            SELECT o.queue COLLATE "C", o.run_after FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = of_kind AND o.queue COLLATE "C" > step.queue
            ORDER BY 1, 2 LIMIT 1
        ) AS next
    )
    SELECT * FROM step WHERE step.queue <> ''
$$;

CREATE OR REPLACE FUNCTION :"schema".active_pauses(at timestamptz)
    RETURNS SETOF :"schema".pauses LANGUAGE sql STABLE
AS $$
    SELECT * FROM :"schema".pauses AS p WHERE p.until IS NULL OR p.until > at
    UNION ALL
    -- Unlike a list of columns, this stays valid when `pauses` gets another one.
    SELECT p.* FROM :"schema".queue_pauses AS q
    CROSS JOIN jsonb_populate_record(CAST(NULL AS :"schema".pauses), to_jsonb(q) || '{"scope": "queue"}') AS p
    WHERE q.until IS NULL OR q.until > at
$$;

-- The pauses that apply to a worker's job with this kind, tenant and queue option. pauses_of leaves out the queues.
CREATE FUNCTION :"schema".pauses_of_job(of_kind text, of_tenant text, of_queue text, at timestamptz)
    RETURNS SETOF :"schema".pauses LANGUAGE sql STABLE AS $$
    SELECT * FROM :"schema".pauses_of(of_kind, of_tenant, at)
    UNION ALL
    SELECT * FROM :"schema".active_pauses(at) AS p
    WHERE p.scope = 'queue' AND coalesce(
        p.name = of_queue, p.name IN (SELECT d.queue FROM :"schema".default_queues() AS d WHERE d.kind = of_kind))
$$;

-- Whether there is such a pause, of any scope. For a job that passes its tenant's pause, give no tenant.
CREATE FUNCTION :"schema".is_paused(kind text, tenant text, queue text, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".pauses_of_job(kind, tenant, queue, at));
END
$$;

-- For each kind and queue, a job that has lost its place in a limit key for lack of a worker, and still waits for one.
CREATE FUNCTION :"schema".passed_over_jobs(at timestamptz) RETURNS SETOF :"schema".open_jobs LANGUAGE sql STABLE AS $$
    SELECT o.* FROM :"schema".key_holds AS h
    CROSS JOIN LATERAL (SELECT * FROM :"schema".open_jobs AS o WHERE o.id = h.job_id OFFSET 0) AS o
    WHERE h.key = '' AND h.type = 'unserved' AND h.reason IS NOT NULL AND o.key_stage = 'limit'
      AND NOT :"schema".is_paused(o.kind, o.tenant, o.queue, at)
$$;
GRANT EXECUTE ON FUNCTION :"schema".passed_over_jobs TO PUBLIC;

-- The same as is_paused, for the pauses of queues alone.
CREATE FUNCTION :"schema".is_queue_paused(kind text, queue text, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".pauses_of_job(kind, NULL, queue, at) AS p WHERE p.scope = 'queue');
END
$$;

-- The argument of in_paused_queue, with which a scan reads the pauses once: the paused queues, and their kinds after
-- a space, which no queue's name has. A sequential scan of an empty table reads no page.
CREATE FUNCTION :"schema".paused_queues(at timestamptz) RETURNS text[]
    LANGUAGE plpgsql STABLE SET enable_seqscan = on AS $$
DECLARE
    names text[] := ARRAY(SELECT p.name FROM :"schema".active_pauses(at) AS p WHERE p.scope = 'queue');
BEGIN
    IF names = '{}' THEN
        RETURN names;
    END IF;
    RETURN names || ARRAY(SELECT ' ' || d.kind FROM :"schema".default_queues() AS d WHERE d.queue = ANY (names));
END
$$;

CREATE FUNCTION :"schema".in_paused_queue(kind text, queue text, paused text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT coalesce(queue, ' ' || kind) = ANY (paused)
$$;

-- Whether a job of this kind is due by a time, and names a queue that is not paused.
CREATE FUNCTION :"schema".names_unpaused_queue(of_kind text, due_by timestamptz, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".named_queues(of_kind) AS q
                   WHERE q.run_after <= due_by AND NOT :"schema".is_queue_paused(of_kind, q.queue, at));
END
$$;

-- Whether a due job's conditions let a worker claim it. The worker serves `queues` (null: all), and runs the kinds
-- `guests` only for the jobs that name one of these. `paused` is from paused_queues. It is inlined, and CASE keeps the
-- planner from expecting few rows.
CREATE FUNCTION :"schema".may_claim(job :"schema".open_jobs, at timestamptz, queues text[], guests text[], paused text[])
    RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE
AS $$
    SELECT CASE WHEN job.expires_at <= at AND job.started_at IS NULL THEN false
                WHEN job.key_stage IS NULL AND coalesce(job.order_key, job.limit_key) IS NOT NULL THEN false
                WHEN :"schema".in_paused_queue(job.kind, job.queue, paused) THEN false
                WHEN queues IS NULL THEN true
                WHEN job.queue IS NULL THEN job.kind <> ALL (guests)
                ELSE job.queue = ANY (queues) END
$$;

-- may_claim for the statements of release 0.3.0. It reads the pauses again for each job.
CREATE OR REPLACE FUNCTION :"schema".may_start(job :"schema".open_jobs, at timestamptz, queues text[], guests text[])
    RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN :"schema".may_claim(job, at, queues, guests, '{}')
                THEN NOT :"schema".is_queue_paused(job.kind, job.queue, at) ELSE false END
$$;

CREATE OR REPLACE FUNCTION :"schema".check_claim()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off' SET jit TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
DECLARE
    program integer := nullif(current_setting('rota.program', true), '');
BEGIN
    IF program IS NULL THEN
        -- Releases up to 0.3.0 do not state it, and claim before they register. Their statements tell them apart.
        program := set_config('rota.program', CASE WHEN current_query() LIKE ANY ('{%j.key_stage%,%job.is_probe%}')
                                                   THEN '0050' ELSE '0026' END, true);
    END IF;
    IF program >= 50 OR OLD.state <> 'queued' OR NEW.state <> 'leased' OR OLD.place <> 'worker' THEN
        RETURN NEW;
    ELSIF :"schema".program_for(:"schema".line_needs(OLD)) > program THEN
        RETURN NULL;
    ELSIF :"schema".program_for(:"schema".job_needs(OLD)) <= program THEN
        RETURN CASE WHEN NOT :"schema".is_queue_paused(OLD.kind, OLD.queue, now()) THEN NEW END;
    END IF;
    -- Newer workers get a second to claim it before it is set aside.
    IF OLD.run_after < now() - interval '1 second' THEN
        INSERT INTO :"schema".refused_claims VALUES (OLD.id, OLD.kind, program) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".lock_in_order(of_kind text, most bigint, by_turns boolean, paused text[], awaited
    uuid[], lowest integer, clock timestamptz, cursor_tenants text[], cursor_priorities integer[], cursor_times
    timestamptz[], cursor_ids uuid[], queues text[], guests text[])
    RETURNS uuid[] LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    pausers uuid[] := CASE WHEN paused <> '{}' THEN :"schema".pausing_jobs() END;
    paused_queues text[] := :"schema".paused_queues(clock);
BEGIN
    RETURN nullif(ARRAY(
        SELECT locked.id
        FROM (SELECT due.*
              FROM :"schema".priority_levels(of_kind, lowest, cursor_priorities, 1,
                                        width_bucket(''::text COLLATE "C", cursor_tenants)) AS level
              CROSS JOIN LATERAL (
                  SELECT o.id, CASE WHEN :"schema".passes_pause(o.id, o.tenant_from, pausers) OR o.id = ANY (awaited) THEN NULL
                                    ELSE o.tenant END AS tenant
                  FROM :"schema".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.run_after <= clock AND :"schema".may_claim(o, clock, queues, guests, paused_queues)
                    AND CASE WHEN o.tenant = ANY (paused) THEN :"schema".passes_pause(o.id, o.tenant_from, pausers)
                             ELSE true END
                    AND (o.run_after, o.id) > (coalesce(cursor_times[level.mark], '-infinity'),
                                               coalesce(cursor_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
                  ORDER BY o.run_after, o.id
                  LIMIT CASE WHEN by_turns THEN 1000 END
              ) AS due
              LIMIT CASE WHEN by_turns THEN 1000 END) AS due
        CROSS JOIN LATERAL (
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.id = due.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
              AND :"schema".may_claim(o, clock, queues, guests, paused_queues)
            FOR UPDATE SKIP LOCKED
        ) AS locked
        WHERE CASE WHEN by_turns THEN coalesce(due.tenant, '') = '' ELSE true END
        LIMIT most), '{}');
END
$$;

CREATE OR REPLACE FUNCTION :"schema".lock_of_tenants(of_kind text, most bigint, tenants text[], share bigint, allowed bigint,
    running jsonb, paused text[], lowest integer, clock timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], OUT ids uuid[], OUT more text[])
    RETURNS record LANGUAGE plpgsql
AS $$
#variable_conflict use_variable
DECLARE
    paused_queues text[] := :"schema".paused_queues(clock);
BEGIN
    SELECT array_agg(next.id), array_agg(next.tenant) FILTER (WHERE next.number = share) INTO ids, more
    FROM (SELECT t.tenant, job.id, job.number
          FROM (SELECT t.tenant, greatest(least(share, allowed - coalesce((running ->> t.tenant)::bigint, 0)), 0) AS quota,
                       array_position(cursor_tenants, t.tenant) AS first,
                       width_bucket(t.tenant COLLATE "C", cursor_tenants) AS last
                FROM unnest(tenants) AS t(tenant) WHERE t.tenant <> ALL (paused) OFFSET 0) AS t
          CROSS JOIN LATERAL (
              SELECT due.id, row_number() OVER (ROWS UNBOUNDED PRECEDING) AS number
              FROM :"schema".priority_levels(of_kind, lowest, cursor_priorities, t.first, t.last, true, t.tenant) AS level
              CROSS JOIN LATERAL (
                  SELECT o.id FROM :"schema".open_jobs AS o
                  WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                    AND o.tenant COLLATE "C" = t.tenant
                    AND o.run_after <= clock AND :"schema".may_claim(o, clock, queues, guests, paused_queues)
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

CREATE OR REPLACE FUNCTION :"schema".due_schedules()
    RETURNS TABLE(kind text, queue text) LANGUAGE sql STABLE
AS $$
    SELECT s.kind, s.queue FROM :"schema".schedules AS s
    WHERE NOT s.paused AND coalesce(s.retry_at, s.due_at, s.timing_set_at) <= statement_timestamp()
      AND (s.error IS NULL OR s.retry_at <= statement_timestamp() - interval '1 hour')
      AND (SELECT true FROM :"schema".open_jobs AS o
           WHERE o.dedupe_scope = 'open' AND o.dedupe_key = :"schema".schedule_key(s)) IS NULL
      AND NOT EXISTS (SELECT FROM :"schema".pauses_of_job(s.kind, s.tenant, s.queue, statement_timestamp()))
$$;

CREATE OR REPLACE FUNCTION :"schema".first_due(of_kind text, most bigint)
    RETURNS TABLE(id uuid, tenant text) LANGUAGE sql STABLE
AS $$
    SELECT due.id, nullif(due.tenant, '')
    FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
        SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
          AND o.run_after <= statement_timestamp() AND :"schema".may_claim(o, statement_timestamp(), '{}', '{}', '{}')
        ORDER BY o.run_after, o.id LIMIT most
    ) AS due
    LIMIT most
$$;

CREATE OR REPLACE FUNCTION :"schema".count_due_of_tenant(of_kind text, of_tenant text, most bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE
AS $$
DECLARE
    level bigint := 2147483648;
    first timestamptz;
    jobs  bigint := 0;
BEGIN
    WHILE jobs < most LOOP
        SELECT o.priority, o.run_after INTO level, first FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
          AND o.tenant COLLATE "C" BETWEEN of_tenant AND of_tenant AND o.priority <= level - 1
        ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT 1;
        EXIT WHEN NOT FOUND;
        CONTINUE WHEN first > statement_timestamp();
        SELECT jobs + count(*) INTO jobs
        FROM (SELECT o.priority, o.run_after FROM :"schema".open_jobs AS o
              WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
                AND o.tenant COLLATE "C" BETWEEN of_tenant AND of_tenant AND o.priority <= level
                AND :"schema".may_claim(o, statement_timestamp(), '{}', '{}', '{}')
              ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT most - jobs) AS next
        WHERE next.priority = level AND next.run_after <= statement_timestamp();
    END LOOP;
    RETURN jobs;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".count_startable(of_kind text, room bigint, allowed jsonb, tenant_limit bigint, by_turns
    boolean)
    RETURNS bigint LANGUAGE plpgsql STABLE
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
        room := :"schema".count_sendable(room);
    END IF;
    IF tenant_limit IS NULL AND allowed = '{}' THEN
        RETURN (SELECT count(*) FROM :"schema".first_due(of_kind, room));
    END IF;

    -- The head of the queue usually has either all due jobs or enough that can start.
    SELECT coalesce(sum(head.jobs), 0),
           coalesce(sum(least(head.jobs, CASE WHEN head.tenant IS NOT NULL
                                              THEN coalesce((allowed ->> head.tenant)::bigint, tenant_limit) END)), 0)
    INTO seen, jobs
    FROM (SELECT due.tenant, count(*) AS jobs FROM :"schema".first_due(of_kind, room + misses_max) AS due
          GROUP BY due.tenant) AS head;
    IF seen < room + misses_max OR jobs >= room THEN
        RETURN least(jobs, room);
    END IF;

    -- It is filled by tenants that are paused or at their limit. Jobs without a tenant have no index of their own, so
    -- they are taken from the head and from the end of each priority. A claim by turns looks past only paused jobs.
    SELECT count(DISTINCT ends.id) INTO jobs
    FROM (SELECT due.id, due.tenant FROM :"schema".first_due(of_kind, room + misses_max) AS due
          UNION ALL
          (SELECT last.id, nullif(last.tenant, '')
           FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
               SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
               WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                 AND o.run_after <= statement_timestamp()
               ORDER BY o.run_after DESC, o.id DESC LIMIT misses_max
           ) AS last
           WHERE NOT by_turns OR :"schema".paused_tenants(statement_timestamp()) <> '{}'
           LIMIT 10 * misses_max)) AS ends
    WHERE ends.tenant IS NULL;

    -- The other jobs are counted tenant by tenant, which skips a backlog of any length in one step.
    WHILE jobs < room LOOP
        SELECT o.tenant INTO whose FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.tenant COLLATE "C" > whose
        ORDER BY o.tenant COLLATE "C" LIMIT 1;
        EXIT WHEN NOT FOUND;
        quota := least(room - jobs, coalesce((allowed ->> whose)::bigint, tenant_limit));
        CONTINUE WHEN quota = 0;
        added := :"schema".count_due_of_tenant(of_kind, whose, quota);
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

CREATE OR REPLACE FUNCTION :"schema".count_in_queues(of_kind text, queues text[], room bigint, allowed jsonb, tenant_limit
    bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE
AS $$
BEGIN
    queues := ARRAY(SELECT name
                    FROM unnest(coalesce(queues, ARRAY(SELECT q.queue FROM :"schema".named_queues(of_kind) AS q))) AS name
                    WHERE NOT :"schema".is_queue_paused(of_kind, name, statement_timestamp()));
    RETURN least(room, (
        SELECT coalesce(sum(head.jobs), 0) FROM (
            SELECT least(count(*), CASE WHEN due.tenant <> ''
                                        THEN coalesce((allowed ->> due.tenant)::bigint, tenant_limit) END) AS jobs
            FROM (SELECT o.tenant FROM unnest(queues) AS q(name) CROSS JOIN LATERAL (
                      SELECT o.tenant FROM :"schema".open_jobs AS o
                      WHERE o.state = 'queued' AND o.kind = of_kind AND o.queue IS NOT NULL
                        AND o.queue COLLATE "C" BETWEEN q.name AND q.name
                        AND o.run_after <= statement_timestamp()
                        AND :"schema".may_claim(o, statement_timestamp(), NULL, NULL, '{}')
                        AND (allowed ->> o.tenant) IS DISTINCT FROM '0' OFFSET 0) AS o
                  LIMIT room + CASE WHEN tenant_limit IS NULL THEN 0 ELSE 1000 END) AS due
            GROUP BY due.tenant) AS head));
END
$$;

CREATE OR REPLACE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL)
    RETURNS integer LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET
        enable_seqscan TO 'off' SET enable_bitmapscan TO 'off' SET jit TO 'off' SET enable_sort TO 'off' SET
        enable_incremental_sort TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
#variable_conflict use_variable
DECLARE
    clock          timestamptz := statement_timestamp();
    wanted         text[] := regexp_split_to_array(btrim(role), '\s*,\s*');  -- null: every role
    workers        jsonb := '[]';
    declared       jsonb;
    paused_tenants jsonb;
    paused_queues  text[] := :"schema".paused_queues(clock);
    hides_jobs     boolean;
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
                        WHERE NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d WHERE name = ANY (d.roles))
                          AND NOT EXISTS (SELECT FROM :"schema".role_capacities AS c WHERE name = ANY (c.roles)));
    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT coalesce(jsonb_agg(jsonb_build_object('roles', string_to_array(s.role, ', '), 'kinds', s.kinds,
                                                     'limits', s.limits) ORDER BY s.started_at DESC), '[]')
        INTO workers
        FROM :"schema".servers AS s WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining;
        -- During a rollout, a worker of the old release may be the last to write declared_kinds.
        SELECT s.declared INTO declared FROM :"schema".servers AS s
        WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining AND s.declared IS NOT NULL
        ORDER BY s.started_at DESC LIMIT 1;
    END IF;
    SELECT coalesce(jsonb_object_agg(name, 0), '{}') INTO paused_tenants FROM unnest(:"schema".paused_tenants(clock)) AS name;
    hides_jobs := EXISTS (SELECT FROM :"schema".pauses AS p WHERE p.job_ids IS NOT NULL);

    FOR this IN
        WITH RECURSIVE queued(kind) AS (
            SELECT '' WHERE kinds IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > queued.kind ORDER BY o.kind LIMIT 1)
            FROM queued WHERE queued.kind IS NOT NULL
        ), running AS (
            -- An expired lease counts too: only a worker can recover its job.
            SELECT t.kind, sum(t.jobs) AS jobs, sum(t.own) AS own, sum(t.routed) AS routed,
                   jsonb_object_agg(t.tenant, t.jobs) FILTER (WHERE t.tenant <> '') AS by_tenant
            FROM (SELECT o.kind, o.tenant, count(*) AS jobs, count(*) - count(o.queue) AS own,
                         count(o.queue) FILTER (WHERE wanted IS NULL OR o.queue = ANY (wanted)) AS routed
                  FROM :"schema".open_jobs AS o
                  WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind, o.tenant) AS t
            GROUP BY t.kind
        )
        SELECT k.kind, coalesce(running.jobs, 0) AS running, running.by_tenant, d.roles, d.limits,
               coalesce(running.own, 0) AS own, coalesce(running.routed, 0) AS routed,
               (SELECT w FROM jsonb_array_elements(workers) AS w WHERE w -> 'kinds' ? k.kind LIMIT 1) AS worker,
               EXISTS (SELECT FROM :"schema".pauses_of(k.kind, NULL, clock)) AS paused
        FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
              UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
        LEFT JOIN running ON running.kind = k.kind
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = k.kind
        WHERE kinds IS NULL OR k.kind = ANY (kinds)
    LOOP
        -- The limits of a live worker are the ones in force. A worker of release 0.1.0 declares nothing.
        limits := CASE WHEN this.worker IS NULL THEN coalesce(declared -> this.kind -> 'limits', this.limits)
                       ELSE this.worker -> 'limits' -> this.kind END;
        limits := coalesce(limits, '{}') || coalesce(
            (SELECT jsonb_strip_nulls(
                        jsonb_build_object('fleet', v.fleet_limit, 'rate_count', v.rate_count, 'rate_s', v.rate_s))
             FROM :"schema".limit_overrides AS v WHERE v.kind = this.kind), '{}');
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
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM :"schema".starts_in_window(this.kind, (limits ->> 'rate_s')::double precision, clock) AS s;
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest((limits ->> 'tenant')::bigint - t.value::bigint, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            allowed := allowed || paused_tenants;
            routed := :"schema".count_in_queues(this.kind, wanted, room, allowed, (limits ->> 'tenant')::bigint);
            total := total + routed;
            room := least(room - routed, CASE WHEN in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 AND NOT :"schema".in_paused_queue(this.kind, NULL, paused_queues) THEN
                jobs := jobs + :"schema".count_startable(
                    this.kind, room, allowed, (limits ->> 'tenant')::bigint, coalesce(limits ?| '{tenant,fair}', false));
            END IF;
            -- Those functions miss the jobs that are set aside, and the jobs that pass their tenant's pause.
            IF hides_jobs OR EXISTS (SELECT FROM :"schema".key_holds AS h
                                     WHERE h.key = this.kind AND h.type = 'kind' AND h.reason = 'set_aside') THEN
                SELECT jobs + count(*) - count(hidden.queue), total + count(hidden.queue) INTO jobs, total
                FROM (SELECT one.queue
                      FROM (SELECT a.queue FROM :"schema".jobs_set_aside(this.kind) AS a
                            WHERE (paused_tenants ? a.tenant) IS NOT TRUE
                            UNION ALL
                            SELECT o.queue FROM :"schema".pauses AS p JOIN :"schema".open_jobs AS o ON o.tenant COLLATE "C" = p.name
                            WHERE p.job_ids IS NOT NULL AND p.until IS NULL AND o.state = 'queued' AND o.place = 'worker'
                              AND o.kind = this.kind AND o.run_after <= clock
                              AND :"schema".passes_pause(o.id, o.tenant_from, p.job_ids)) AS one
                      WHERE CASE WHEN one.queue IS NULL THEN counts_own ELSE wanted IS NULL OR one.queue = ANY (wanted) END
                        AND NOT :"schema".in_paused_queue(this.kind, one.queue, paused_queues)
                      LIMIT greatest(room - jobs, 0)) AS hidden;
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
    IF :"schema".conditions_due_at() <= clock AND EXISTS (
        SELECT FROM (
            (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
             WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
             ORDER BY o.run_after LIMIT 1000)
            UNION ALL
            (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
             WHERE o.expires_at <= clock AND o.started_at IS NULL ORDER BY o.expires_at LIMIT 1000)
            UNION ALL
            SELECT parked.* FROM :"schema".key_holds AS h CROSS JOIN LATERAL (
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.type = 'order' AND o.order_key = h.key ORDER BY o.has_turn, o.id LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.type = 'limit' AND o.limit_key = h.key AND o.key_stage = 'limit' LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.key IS NULL AND o.limit_key IS NOT NULL AND o.key_stage = 'limit' LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".paused_jobs AS a JOIN :"schema".open_jobs AS o ON o.id = a.job_id
                 WHERE h.type = 'pause' AND h.reason IS DISTINCT FROM 'replaced' AND a.pause = h.key LIMIT 1000)
            ) AS parked WHERE h.until <= clock
        ) AS job LEFT JOIN :"schema".declared_kinds AS d ON d.kind = job.kind
        WHERE (kinds IS NULL OR job.kind = ANY (kinds)) AND coalesce(job.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    IF EXISTS (
        SELECT FROM (SELECT * FROM :"schema".due_schedules()
                     UNION ALL
                     SELECT job.kind, job.queue FROM :"schema".passed_over_jobs(clock) AS job) AS s
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = s.kind
        WHERE (kinds IS NULL OR s.kind = ANY (kinds)) AND coalesce(s.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    -- A worker must also schedule a pass whose next run was cancelled, and enqueue the callback of a batch that is empty
    -- or whose last worker died, and apply the changes of dependencies that were left to it.
    RETURN (EXISTS (
        SELECT FROM (
            SELECT p.name AS kind FROM :"schema".passes AS p
            WHERE p.removed_at IS NULL AND p.due_at <= clock
              AND (SELECT true FROM :"schema".open_jobs AS o
                   WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || p.name) IS NULL
            UNION ALL
            SELECT newest.then_kind
            FROM (SELECT b.id, b.then_kind FROM :"schema".batches AS b WHERE b.ended_at IS NULL
                  ORDER BY b.id DESC LIMIT 1000) AS newest
            WHERE newest.then_kind IS NOT NULL
              AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.batch_id = newest.id LIMIT 1) IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o WHERE o.id = dependent.id)
            FROM (SELECT c.job_id, c.is_dependent FROM :"schema".dependency_changes AS c
                  ORDER BY c.xact, c.id LIMIT 1000) AS c
            CROSS JOIN LATERAL (
                SELECT c.job_id WHERE c.is_dependent
                UNION ALL
                (SELECT d.job_id FROM :"schema".dependencies AS d
                 WHERE d.awaited_id = c.job_id AND d.type <> 'spawn' AND NOT c.is_dependent LIMIT 100)
            ) AS dependent(id)
        ) AS missing LEFT JOIN :"schema".declared_kinds AS d ON d.kind = missing.kind
        WHERE missing.kind IS NOT NULL AND (kinds IS NULL OR missing.kind = ANY (kinds))
          AND coalesce(d.roles && wanted, true)))::integer;
END
$$;

-- The jobs that are set aside for a pause, in the order in which they are put back. A row may outlast its job.
CREATE TABLE :"schema".paused_jobs (
    pause    text COLLATE "C" NOT NULL,  -- tenant:NAME or queue:NAME
    urgency  bigint NOT NULL,  -- the negated priority
    due_at   timestamptz NOT NULL,
    job_id   uuid NOT NULL,
    PRIMARY KEY (pause, urgency, due_at, job_id)
);

CREATE OR REPLACE VIEW :"schema".jobs AS
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope,
           coalesce(set_aside_due, run_after) AS run_after, state, leased_by, lease_epoch,
           lease_until, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           NULL::timestamptz AS finished_at, NULL::jsonb AS result, progress, trace, place, execution_id,
           cancel_asked_at, parent_id, batch_id, timeout_s, compensation_asked_at,
           queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage
    FROM :"schema".open_jobs
    UNION ALL
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           NULL, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           finished_at, result, progress, trace, place, execution_id,
           NULL, parent_id, batch_id, timeout_s, NULL,
           queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, NULL, NULL
    FROM :"schema".ended_jobs;

-- A job that gets a new start time, queue or tenant is not set aside any more.
CREATE OR REPLACE FUNCTION :"schema".set_aside_job_moved()
    RETURNS trigger LANGUAGE plpgsql
AS $$
BEGIN
    IF (NEW.run_after, NEW.queue, NEW.tenant) IS DISTINCT FROM (OLD.run_after, OLD.queue, OLD.tenant) THEN
        NEW.run_after := coalesce(nullif(NEW.run_after, OLD.run_after), OLD.set_aside_due);
        NEW.set_aside_for := NULL;
        NEW.set_aside_due := NULL;
    END IF;
    RETURN NEW;
END
$$;

CREATE OR REPLACE TRIGGER set_aside_job_moved BEFORE UPDATE OF run_after, queue, tenant ON :"schema".open_jobs
    FOR EACH ROW WHEN (OLD.set_aside_due IS NOT NULL) EXECUTE FUNCTION :"schema".set_aside_job_moved();

-- Claims step over the due jobs of paused tenants and queues one by one. If 500 of the first 2,000 jobs of one of these
-- kinds are such jobs, or their pause has set jobs aside before, this makes them due in the year 9999. Returns their number.
CREATE FUNCTION :"schema".set_aside_paused(kinds text[]) RETURNS integer
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    most CONSTANT integer := 2000;
    tenants text[] := :"schema".paused_tenants(now());
    queues  text[] := :"schema".paused_queues(now());
    pausers uuid[] := :"schema".pausing_jobs();
    of_kind text;
    held    record;
    ends_at timestamptz;
    added   integer;
    total   integer := 0;
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' set aside paused', 0)) THEN
        RETURN 0;
    END IF;
    FOREACH of_kind IN ARRAY kinds LOOP
        -- Claims skip a kind that is paused as a whole, and one whose role is paused unless it also runs in other queues.
        CONTINUE WHEN EXISTS (SELECT FROM :"schema".pauses_of(of_kind, NULL, now()))
            OR :"schema".in_paused_queue(of_kind, NULL, queues)
               AND NOT :"schema".names_unpaused_queue(of_kind, 'infinity', now())
               AND NOT EXISTS (
                   SELECT FROM unnest('{true,false}'::boolean[]) AS t(absent) CROSS JOIN LATERAL (
                       SELECT e.queue FROM :"schema".ended_jobs AS e
                       WHERE e.kind COLLATE "C" = ANY (ARRAY[of_kind]) AND e.state COLLATE "C" = 'done'
                         AND (e.tenant IS NULL) = t.absent
                       ORDER BY e.kind COLLATE "C" DESC, e.id DESC LIMIT 1
                   ) AS last WHERE last.queue <> ALL (queues));
        FOR held IN
            SELECT head.pause, array_agg(head.id) AS ids, sum(count(*)) OVER () AS in_kind
            FROM (SELECT due.* FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
                      SELECT o.id, CASE
                          -- The admission parks these jobs.
                          WHEN o.limit_key IS NOT NULL OR o.order_key IS NOT NULL AND o.key_stage IS NULL THEN NULL
                          WHEN o.tenant = ANY (tenants) AND NOT :"schema".passes_pause(o.id, o.tenant_from, pausers)
                          THEN 'tenant:' || o.tenant
                          WHEN :"schema".in_paused_queue(o.kind, o.queue, queues) THEN 'queue:' || coalesce(o.queue, (
                              SELECT min(d.queue) FROM :"schema".default_queues() AS d
                              WHERE d.kind = of_kind AND d.queue = ANY (queues))) END COLLATE "C" AS pause
                      FROM :"schema".open_jobs AS o
                      WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
                        AND o.run_after <= now()
                      ORDER BY o.run_after, o.id LIMIT most
                  ) AS due LIMIT most) AS head
            WHERE head.pause IS NOT NULL GROUP BY head.pause
        LOOP
            CONTINUE WHEN held.in_kind < 500
                      AND NOT EXISTS (SELECT FROM :"schema".paused_jobs AS a WHERE a.pause = held.pause);
            -- A resume waits for this lock, and so finds these jobs.
            IF held.pause LIKE 'tenant:%' THEN
                SELECT p.until INTO ends_at FROM :"schema".pauses AS p
                WHERE p.scope = 'tenant' AND p.name = substr(held.pause, 8) COLLATE "default"
                  AND (p.job_ids IS NULL OR p.until IS NOT NULL OR p.job_ids <@ pausers)
                FOR SHARE SKIP LOCKED;
            ELSE
                SELECT p.until INTO ends_at FROM :"schema".queue_pauses AS p
                WHERE p.name = substr(held.pause, 7) COLLATE "default" FOR SHARE SKIP LOCKED;
            END IF;
            CONTINUE WHEN NOT FOUND OR ends_at < now() + interval '1 minute';
            WITH aside AS (
                UPDATE :"schema".open_jobs AS j SET set_aside_due = j.run_after, run_after = '9999-01-01 00:00+00'
                WHERE j.id = ANY (ARRAY(
                    SELECT o.id FROM :"schema".open_jobs AS o
                    WHERE o.id = ANY (held.ids) AND o.state || '' = 'queued' AND o.run_after <= now()
                      AND :"schema".is_held_by(o, held.pause, now())
                    FOR NO KEY UPDATE SKIP LOCKED))
                RETURNING j.priority, j.set_aside_due, j.id
            ), noted AS (
                INSERT INTO :"schema".paused_jobs SELECT held.pause, -a.priority::bigint, a.set_aside_due, a.id FROM aside AS a
                ON CONFLICT DO NOTHING
            )
            SELECT count(*) INTO added FROM aside;
            total := total + added;
            INSERT INTO :"schema".key_holds (until, type, key, reason)
            SELECT ends_at, 'pause', held.pause, 'ends' WHERE isfinite(ends_at) AND NOT EXISTS (
                SELECT FROM :"schema".key_holds AS h
                WHERE h.key = held.pause AND h.type = 'pause' AND h.reason = 'ends' AND h.until = ends_at);
        END LOOP;
        EXIT WHEN total > 0;
    END LOOP;
    RETURN total;
END
$$;

-- Whether a pause, named as in paused_jobs, is in force and applies to a job.
CREATE FUNCTION :"schema".is_held_by(job :"schema".open_jobs, pause text, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM :"schema".pauses_of_job(job.kind, job.tenant, job.queue, at) AS p
        WHERE p.scope || ':' || p.name = pause
          AND (p.until IS NULL AND :"schema".passes_pause(job.id, job.tenant_from, p.job_ids)) IS NOT TRUE);
END
$$;

-- Puts the first jobs that a pause has stopped holding back in their places, and leaves the rest to the next admission.
CREATE FUNCTION :"schema".put_back_paused(of_pause text, at timestamptz) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    most CONSTANT integer := 2000;
    in_force boolean := EXISTS (SELECT FROM :"schema".active_pauses(at) AS p WHERE p.scope || ':' || p.name = of_pause);
    seen     bigint;
    handled  bigint;
    kinds    text[];
BEGIN
    WITH first AS MATERIALIZED (
        SELECT a.ctid, a.job_id FROM :"schema".paused_jobs AS a
        WHERE a.pause = of_pause AND (in_force AND (
            SELECT :"schema".is_held_by(o, of_pause, at) FROM :"schema".open_jobs AS o WHERE o.id = a.job_id)) IS NOT TRUE
        ORDER BY a.urgency, a.due_at, a.job_id LIMIT most
    ), back AS (
        UPDATE :"schema".open_jobs AS j SET run_after = j.set_aside_due
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.id = ANY (ARRAY(SELECT first.job_id FROM first)) AND o.set_aside_due IS NOT NULL
            FOR NO KEY UPDATE SKIP LOCKED))
        RETURNING j.id, j.kind
    ), removed AS (
        DELETE FROM :"schema".paused_jobs AS a WHERE a.ctid = ANY (ARRAY(
            SELECT first.ctid FROM first
            WHERE first.job_id IN (SELECT back.id FROM back)
               OR (SELECT o.set_aside_due FROM :"schema".open_jobs AS o WHERE o.id = first.job_id) IS NULL))
        RETURNING 1
    )
    SELECT (SELECT count(*) FROM first), (SELECT count(*) FROM removed), ARRAY(SELECT DISTINCT back.kind FROM back)
    INTO seen, handled, kinds;
    IF seen = most OR handled < seen THEN
        INSERT INTO :"schema".key_holds (until, type, key)
        VALUES (at + CASE WHEN handled > 0 THEN interval '0 s' ELSE '0.2 s' END, 'pause', of_pause);
    END IF;
    PERFORM :"schema".wake(kinds);
END
$$;

-- A pause was changed or removed, or the admission has deleted its hold. Workers of 0.3.0 run the admission too.
CREATE FUNCTION :"schema".review_paused_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    of_pause text;
BEGIN
    IF TG_TABLE_NAME = 'key_holds' THEN
        PERFORM :"schema".put_back_paused(OLD.key, greatest(OLD.until, now()));
        RETURN NULL;
    END IF;
    of_pause := TG_ARGV[0] || ':' || OLD.name;
    -- A stricter isolation level may hide jobs that were just set aside.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        INSERT INTO :"schema".key_holds (until, type, key) VALUES (now(), 'pause', of_pause);
    ELSIF NOT EXISTS (SELECT FROM :"schema".paused_jobs AS a WHERE a.pause = of_pause) THEN
        RETURN NULL;
    ELSIF TG_OP = 'DELETE' OR NEW.until IS NULL AND to_jsonb(NEW) ->> 'job_ids' IS NOT NULL THEN
        PERFORM :"schema".put_back_paused(of_pause, now());
    END IF;
    -- The hold of the previous end is disarmed, because deleting it would fire this trigger.
    UPDATE :"schema".key_holds AS h SET reason = 'replaced' WHERE h.ctid = ANY (ARRAY(
        SELECT d.ctid FROM :"schema".key_holds AS d WHERE d.key = of_pause AND d.type = 'pause' AND d.reason = 'ends'
        FOR UPDATE SKIP LOCKED));
    INSERT INTO :"schema".key_holds (until, type, key, reason)
    SELECT greatest(NEW.until, now()), 'pause', of_pause, 'ends' WHERE isfinite(NEW.until);
    RETURN NULL;
END
$$;

CREATE TRIGGER tenant_pause_changed AFTER UPDATE OR DELETE ON :"schema".pauses
    FOR EACH ROW WHEN (OLD.scope = 'tenant') EXECUTE FUNCTION :"schema".review_paused_jobs('tenant');
CREATE TRIGGER queue_pause_changed AFTER UPDATE OR DELETE ON :"schema".queue_pauses
    FOR EACH ROW EXECUTE FUNCTION :"schema".review_paused_jobs('queue');
CREATE TRIGGER pause_hold_ended AFTER DELETE ON :"schema".key_holds
    FOR EACH ROW WHEN (OLD.type = 'pause' AND OLD.reason IS DISTINCT FROM 'replaced')
    EXECUTE FUNCTION :"schema".review_paused_jobs();

-- A kind with new roles may have entered or left a paused queue. A new kind also disproves a guess of `rota pause`.
CREATE FUNCTION :"schema".roles_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = on AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM :"schema".queue_pauses) THEN
        RETURN NULL;
    END IF;
    DELETE FROM :"schema".queue_pauses AS q WHERE q.name = NEW.kind AND q.guessed;
    INSERT INTO :"schema".key_holds (until, type, key)
    SELECT now(), hold.type, hold.key
    FROM :"schema".queue_pauses AS q CROSS JOIN LATERAL (VALUES ('limit', NULL), ('pause', 'queue:' || q.name)) AS hold(type, key)
    WHERE q.name = ANY (NEW.roles) <> (q.name = ANY (coalesce(OLD.roles, '{}')))
      AND (hold.type = 'limit' OR q.name <> ALL (NEW.roles));
    RETURN NULL;
END
$$;

CREATE TRIGGER roles_changed AFTER INSERT OR UPDATE ON :"schema".declared_kinds
    FOR EACH ROW EXECUTE FUNCTION :"schema".roles_changed();

-- A guessed pause of a queue ends with the pause of the kind, whichever release resumes that.
CREATE FUNCTION :"schema".kind_resumed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    DELETE FROM :"schema".queue_pauses AS q WHERE q.name = OLD.name AND q.guessed;
    RETURN NULL;
END
$$;

CREATE TRIGGER kind_resumed AFTER DELETE ON :"schema".pauses
    FOR EACH ROW WHEN (OLD.scope = 'kind') EXECUTE FUNCTION :"schema".kind_resumed();

REVOKE EXECUTE ON FUNCTION :"schema".review_paused_jobs, :"schema".roles_changed, :"schema".kind_resumed FROM PUBLIC;

-- The kinds that have one of these queues (null: any) as a role. It is not inlined, so that only a search by queue
-- needs access to declared_kinds.
CREATE FUNCTION :"schema".kinds_in_queues(queues text[]) RETURNS text[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT d.kind FROM :"schema".default_queues() AS d WHERE queues IS NULL OR d.queue = ANY (queues));
END
$$;

-- Counts the queued jobs, for all statistics. A job that is set aside is due. `keyed` jobs wait for a key.
CREATE FUNCTION :"schema".queued_groups(at timestamptz)
    RETURNS TABLE (tenant text, kind text, queue text, for_worker boolean, jobs bigint, due bigint,
                   oldest_due_at timestamptz, retrying bigint, suspended bigint, keyed bigint, oldest_keyed_at timestamptz)
    LANGUAGE sql STABLE AS $$
    SELECT o.tenant, o.kind, o.queue, o.place = 'worker', count(*),
           count(*) FILTER (WHERE coalesce(o.set_aside_due, o.run_after) <= at),
           min(coalesce(o.set_aside_due, o.run_after)) FILTER (WHERE coalesce(o.set_aside_due, o.run_after) <= at),
           count(*) FILTER (WHERE :"schema".substate(o, at) = 'retrying'),
           count(*) FILTER (WHERE :"schema".substate(o, at) = 'suspended' AND o.set_aside_due IS NULL
                              AND (o.key_stage <> 'admitted') IS NOT TRUE),
           count(*) FILTER (WHERE o.key_stage <> 'admitted'), min(o.parked_at) FILTER (WHERE o.key_stage <> 'admitted')
    FROM :"schema".open_jobs AS o
    WHERE o.state = 'queued'
    GROUP BY 1, 2, 3, 4
$$;

ALTER TABLE :"schema".queued_counts
    ADD COLUMN keyed bigint NOT NULL DEFAULT 0,
    ADD COLUMN queues jsonb;  -- the counts for each queue option, with the names of queued_groups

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
          CROSS JOIN LATERAL (VALUES ('all'), (coalesce('=' || g.tenant, 'none'))) AS s(scope)
          GROUP BY 1, 2, 3, 4) AS b
    GROUP BY b.scope, b.kind;
    UPDATE :"schema".queued_counts
    SET recount_at = (SELECT clock_timestamp() + least(greatest(50 * (clock_timestamp() - began), '2 s'), '60 s'))
    WHERE scope = 'all';
END
$$;

ALTER TABLE :"schema".bulk_actions ADD COLUMN to_queue text;  -- of a move

-- bulk_actions inherits from this table, so its rows appear here too. The table's own rows are the actions that move or
-- select jobs by queue. Consoles up to 0.3.0 must not see those: they would fail, or act on the jobs of all queues.
CREATE TABLE :"schema".all_bulk_actions (LIKE :"schema".bulk_actions INCLUDING ALL) WITH (fillfactor = 50);
ALTER TABLE :"schema".bulk_actions INHERIT :"schema".all_bulk_actions;

-- The roles that can read or change pauses and bulk actions keep that ability.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role, a.privilege_type, c.relname
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname IN ('pauses', 'bulk_actions')
          AND a.grantee <> c.relowner AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        IF given.relname = 'pauses' THEN
            EXECUTE format('GRANT %s ON :"schema".queue_pauses, :"schema".paused_jobs TO %s', given.privilege_type, given.role);
            EXECUTE format('GRANT SELECT ON :"schema".declared_kinds TO %s', given.role);
        ELSE
            EXECUTE format('GRANT %s ON :"schema".all_bulk_actions TO %s', given.privilege_type, given.role);
        END IF;
    END LOOP;
END $$;

GRANT EXECUTE ON FUNCTION
    :"schema".default_queues, :"schema".named_queues, :"schema".pauses_of_job, :"schema".is_paused,
    :"schema".is_queue_paused, :"schema".paused_queues, :"schema".in_paused_queue, :"schema".names_unpaused_queue,
    :"schema".may_claim, :"schema".set_aside_paused, :"schema".is_held_by, :"schema".kinds_in_queues,
    :"schema".queued_groups
    TO PUBLIC;
