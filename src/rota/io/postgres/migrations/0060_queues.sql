-- Pauses and statistics of queues. A job's queue is the one that it names, or else each role of its kind.
-- oldest program: 23

-- The pauses of queues. They are not in `pauses`, because releases up to 0.3.0 fail on a scope that they do not know.
CREATE TABLE :"schema".queue_pauses (
    name      text PRIMARY KEY,
    note      text,
    paused_by text NOT NULL,
    paused_at timestamptz NOT NULL,
    until     timestamptz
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
    SELECT 'queue', q.name, q.note, q.paused_by, q.paused_at, q.until, NULL::uuid[] FROM :"schema".queue_pauses AS q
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

-- The same for the pauses of queues alone.
CREATE FUNCTION :"schema".is_queue_paused(kind text, queue text, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".pauses_of_job(kind, NULL, queue, at) AS p WHERE p.scope = 'queue');
END
$$;

-- The argument of in_paused_queue, with which a scan reads the pauses once: the paused queues, and their kinds after
-- a space, which no queue's name has.
CREATE FUNCTION :"schema".paused_queues(at timestamptz) RETURNS text[] LANGUAGE plpgsql STABLE AS $$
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
            ) AS parked WHERE h.until <= clock
        ) AS job LEFT JOIN :"schema".declared_kinds AS d ON d.kind = job.kind
        WHERE (kinds IS NULL OR job.kind = ANY (kinds)) AND coalesce(job.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    IF EXISTS (
        SELECT FROM :"schema".due_schedules() AS s LEFT JOIN :"schema".declared_kinds AS d ON d.kind = s.kind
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

-- The roles that can read or change pauses keep that ability.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role, a.privilege_type
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'pauses'
          AND a.grantee <> c.relowner AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON :"schema".queue_pauses TO %s', given.privilege_type, given.role);
        EXECUTE format('GRANT SELECT ON :"schema".declared_kinds TO %s', given.role);
    END LOOP;
END $$;

GRANT EXECUTE ON FUNCTION
    :"schema".default_queues, :"schema".named_queues, :"schema".pauses_of_job, :"schema".is_paused,
    :"schema".is_queue_paused, :"schema".paused_queues, :"schema".in_paused_queue, :"schema".names_unpaused_queue,
    :"schema".may_claim
    TO PUBLIC;
