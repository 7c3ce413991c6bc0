-- The function demand, on which workers are scaled, and the facts about kinds that it needs while no worker runs.
-- No job table is read or locked.

-- The roles and limits of each kind, as the worker that started last declared them. Unlike `servers`, this table
-- outlives the workers and a crash of the database. Claims do not read it.
CREATE TABLE :"schema".declared_kinds (
    kind                text        NOT NULL,
    roles               text[]      NOT NULL,
    limits              jsonb       NOT NULL,  -- as in servers.limits: see stored_limits in Python
    time_zone           text,  -- TIME_ZONE of its Django project: see default_schedule_zone
    signature           jsonb,  -- its parameters, for filters: see rota.queue.payloads.signatures
    other_names         text[],  -- the other names of a task with aliases: see room_with_aliases
    app                 jsonb,  -- as in servers.origins, so that `rota doctor APP` knows the tasks of other programs
    CONSTRAINT declared_kinds_pkey PRIMARY KEY (kind)
);

-- What one worker process can run at once, as the last worker with these roles reported it. Only that worker knows its
-- --concurrency and its CPUs, so declared_kinds, which workers of all roles write, cannot hold this.
CREATE TABLE :"schema".role_capacities (
    roles               text[]      NOT NULL,  -- from role_names
    kinds               jsonb       NOT NULL,  -- as in servers.kinds: the limit of each kind
    concurrency         integer     NOT NULL,  -- this and the rest as in rota.queue.fleet.capacity_report
    concurrency_kinds   text[]      NOT NULL,
    cpus                integer     NOT NULL,
    cpu_kinds           text[]      NOT NULL,
    CONSTRAINT role_capacities_pkey PRIMARY KEY (roles)
);

-- Copies the declarations of a worker that registers. As a trigger, it costs workers no statement and no grant.
CREATE FUNCTION :"schema".worker_registered() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
BEGIN
    INSERT INTO :"schema".declared_kinds AS d (kind, roles, limits, time_zone, signature, other_names, app)
    SELECT k.key, ARRAY(SELECT jsonb_array_elements_text(k.value -> 'roles')), k.value -> 'limits',
           k.value ->> 'time_zone', (k.value ->> 'signature')::jsonb,
           CASE WHEN k.value ? 'other_names' THEN ARRAY(SELECT jsonb_array_elements_text(k.value -> 'other_names')) END,
           NEW.origins -> 'app'
    FROM jsonb_each(NEW.declared) AS k
    ORDER BY k.key COLLATE "C"
    -- A worker of the previous release declares no signature, other names or app.
    ON CONFLICT (kind) DO UPDATE SET roles = EXCLUDED.roles, limits = EXCLUDED.limits, time_zone = EXCLUDED.time_zone,
                                     signature = coalesce(EXCLUDED.signature, d.signature),
                                     other_names = coalesce(EXCLUDED.other_names, d.other_names),
                                     app = coalesce(EXCLUDED.app, d.app)
    WHERE (d.roles, d.limits, d.time_zone, d.signature, d.other_names, d.app)
          IS DISTINCT FROM (EXCLUDED.roles, EXCLUDED.limits, EXCLUDED.time_zone, coalesce(EXCLUDED.signature, d.signature),
                            coalesce(EXCLUDED.other_names, d.other_names), coalesce(EXCLUDED.app, d.app));
    RETURN NULL;
END
$function$;
CREATE TRIGGER worker_registered AFTER INSERT ON :"schema".servers
    FOR EACH ROW EXECUTE FUNCTION :"schema".worker_registered();
CREATE TRIGGER worker_changed AFTER UPDATE ON :"schema".servers
    FOR EACH ROW WHEN (OLD.declared <> NEW.declared) EXECUTE FUNCTION :"schema".worker_registered();

-- The priorities of a kind's queued jobs, highest first, at one index lookup each.
CREATE FUNCTION :"schema".queued_priorities(of_kind text) RETURNS SETOF integer LANGUAGE sql STABLE AS $$
    SELECT level.priority FROM :"schema".due_priorities(of_kind, -2147483648, 'infinity', NULL, NULL, NULL) AS level
$$;

-- The first `most` due jobs of a kind that name no queue, in the order of claims. An empty tenant becomes null.
CREATE FUNCTION :"schema".first_due(of_kind text, most bigint)
    RETURNS TABLE(id uuid, tenant text) LANGUAGE sql STABLE AS $$
    SELECT due.id, nullif(due.tenant, '')
    FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
        SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
          AND o.run_after <= statement_timestamp() AND :"schema".is_claimable(o, statement_timestamp(), '{}', '{}', '{}')
        ORDER BY o.run_after, o.id LIMIT most
    ) AS due
    LIMIT most
$$;

-- Counts the due jobs of one tenant in a kind, up to `most`.
-- BETWEEN keeps the tenant in the ORDER BY, which only open_jobs_turn provides. With =, the planner may filter
-- open_jobs_next instead if one tenant has most of the jobs.
CREATE FUNCTION :"schema".count_due_of_tenant(of_kind text, of_tenant text, most bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE AS $$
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
                AND :"schema".is_claimable(o, statement_timestamp(), '{}', '{}', '{}')
              ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT most - jobs) AS next
        WHERE next.priority = level AND next.run_after <= statement_timestamp();
    END LOOP;
    RETURN jobs;
END
$$;

-- Counts the due jobs of a kind that their tenants may start, up to `room`. `allowed` has the number that each paused or
-- busy tenant may start. Other tenants may start `tenant_limit` jobs, or any number if that is null.
CREATE FUNCTION :"schema".count_startable(of_kind text, room bigint, allowed jsonb, tenant_limit bigint, by_turns boolean)
    RETURNS bigint LANGUAGE plpgsql STABLE AS $$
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

-- Like count_startable, but counts the calls of a chunk task. `room` is in calls, and the other limits are in jobs.
CREATE FUNCTION :"schema".count_startable_chunks(of_kind text, room bigint, allowed jsonb, tenant_limit bigint,
    by_turns boolean, size bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    most  CONSTANT bigint := least(room * size, 100000);
    seen  bigint;
    calls bigint;
BEGIN
    SELECT coalesce(sum(head.jobs), 0), coalesce(sum(ceil(least(head.jobs, head.quota)::numeric / size)), 0) INTO seen, calls
    FROM (SELECT count(*) AS jobs,
                 CASE WHEN due.tenant IS NOT NULL THEN coalesce((allowed ->> due.tenant)::bigint, tenant_limit) END AS quota
          FROM :"schema".first_due(of_kind, most + 1000) AS due GROUP BY due.tenant) AS head;
    IF seen = most + 1000 AND calls * size < most THEN
        -- Tenants that are paused or at their limit fill the head of the queue.
        calls := greatest(calls, ceil(:"schema".count_startable(of_kind, most, allowed, tenant_limit, by_turns)::numeric / size));
    END IF;
    RETURN least(calls, room);
END
$$;

-- The due jobs of a kind that may start although their tenant is paused.
CREATE FUNCTION :"schema".jobs_passing_pauses(of_kind text, clock timestamptz) RETURNS TABLE (queue text)
    LANGUAGE sql STABLE AS $$
    SELECT o.queue FROM :"schema".pauses AS p JOIN :"schema".open_jobs AS o ON o.tenant COLLATE "C" = p.name
    WHERE p.job_ids IS NOT NULL AND p.until IS NULL AND o.state = 'queued' AND o.place = 'worker'
      AND o.kind = of_kind AND o.run_after <= clock AND :"schema".passes_pause(o.id, o.tenant_from, p.job_ids)
$$;

-- In the following parts of demand, `kinds` and `wanted` are the kinds and the roles to count, or null for all.
-- They run with its privileges and planner settings.

-- The given kinds, or else those with open jobs. Of their running calls, `own` name no queue and `routed` a wanted one.
CREATE FUNCTION :"schema".kinds_to_count(kinds text[], wanted text[])
    RETURNS TABLE (kind text, running numeric, own numeric, routed numeric, by_tenant jsonb) LANGUAGE sql STABLE AS $$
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
              FROM (SELECT o.kind, o.tenant, min(o.queue) AS queue FROM :"schema".open_jobs AS o
                    WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY :call_of(o), o.kind, o.tenant) AS o
              GROUP BY o.kind, o.tenant) AS t
        GROUP BY t.kind
    )
    SELECT k.kind, coalesce(running.jobs, 0), coalesce(running.own, 0), coalesce(running.routed, 0), running.by_tenant
    FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
          UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
    LEFT JOIN running ON running.kind = k.kind
    WHERE kinds IS NULL OR k.kind = ANY (kinds)
$$;

-- The roles, kinds and limits of each live worker, newest first, and the declarations of the newest.
CREATE FUNCTION :"schema".live_fleet(clock timestamptz, OUT workers jsonb, OUT declared jsonb)
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    workers := '[]';
    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.fleet.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT coalesce(jsonb_agg(jsonb_build_object('roles', string_to_array(s.role, ', '), 'kinds', s.kinds,
                                                     'limits', s.limits) ORDER BY s.started_at DESC), '[]')
        INTO workers
        FROM :"schema".servers AS s WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining;
        -- During a rollout, a worker of the old release may be the last to write declared_kinds.
        SELECT s.declared INTO declared FROM :"schema".servers AS s
        WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining
        ORDER BY s.started_at DESC LIMIT 1;
    END IF;
END
$$;

-- A kind's limits, whether it belongs to none of the wanted roles, and whether it is in doubt that more workers would
-- run it. `workers` and `declared` come from live_fleet.
CREATE FUNCTION :"schema".assess_kind(of_kind text, wanted text[], stored :"schema".declared_kinds, workers jsonb,
                                      declared jsonb, OUT limits jsonb, OUT is_foreign boolean, OUT in_doubt boolean)
    LANGUAGE plpgsql STABLE AS $$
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
         FROM :"schema".limit_overrides AS v WHERE v.kind = of_kind), '{}');
    roles := coalesce(
        (SELECT array_agg(name) FROM jsonb_array_elements_text(declared -> of_kind -> 'roles') AS name), stored.roles);
    is_foreign := coalesce(NOT roles && (wanted || 'all'::text), false) AND wanted IS NOT NULL;
    -- More workers may not help a kind whose role is unknown, or which a live worker of its role does not run.
    in_doubt := worker IS NULL AND (
        is_foreign OR (roles IS NULL AND wanted IS NOT NULL)
        OR EXISTS (SELECT FROM jsonb_array_elements(workers) AS w
                   WHERE roles IS NULL OR w -> 'roles' ?| (roles || 'all'::text)));
END
$$;

-- Counts the jobs that are running or could start, and stops at `cap`. Kinds in doubt only raise a count of 0 to 1.
-- The jobs of a chunk count as one, because they take one slot.
CREATE FUNCTION :"schema".count_demand(kinds text[], wanted text[], cap integer, clock timestamptz) RETURNS integer
    LANGUAGE plpgsql STABLE AS $$
#variable_conflict use_variable
DECLARE
    fleet          record := :"schema".live_fleet(clock);
    paused_tenants jsonb;
    paused_queues  text[] := :"schema".paused_queues(clock);
    hides_jobs     boolean;
    new_role       boolean;
    this           record;
    assessed       record;
    limits         jsonb;
    counts_own     boolean;  -- whether the jobs that name no queue count
    routed         bigint;
    allowed        jsonb;
    size           bigint;  -- the jobs in one slot
    tenant_jobs    bigint;
    by_turns       boolean;
    room           bigint;
    jobs           bigint;
    total          bigint := 0;
    wakes          boolean := false;
BEGIN
    new_role := EXISTS (SELECT FROM unnest(wanted) AS name
                        WHERE NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d WHERE name = ANY (d.roles))
                          AND NOT EXISTS (SELECT FROM :"schema".role_capacities AS c WHERE name = ANY (c.roles)));
    SELECT coalesce(jsonb_object_agg(name, 0), '{}') INTO paused_tenants FROM unnest(:"schema".paused_tenants(clock)) AS name;
    hides_jobs := EXISTS (SELECT FROM :"schema".pauses AS p WHERE p.job_ids IS NOT NULL);

    FOR this IN
        SELECT k.*, d AS stored, EXISTS (SELECT FROM :"schema".pauses_of(k.kind, NULL, clock)) AS paused
        FROM :"schema".kinds_to_count(kinds, wanted) AS k LEFT JOIN :"schema".declared_kinds AS d ON d.kind = k.kind
    LOOP
        assessed := :"schema".assess_kind(this.kind, wanted, this.stored, fleet.workers, fleet.declared);
        limits := assessed.limits;
        size := coalesce((limits ->> 'chunk_size')::bigint, 1);
        tenant_jobs := (limits ->> 'tenant')::bigint * size;
        -- A role that no worker has declared may have taken over any kind.
        counts_own := NOT (assessed.is_foreign AND NOT (assessed.in_doubt AND new_role)) AND NOT (assessed.in_doubt AND wakes);

        jobs := CASE WHEN counts_own THEN this.own ELSE 0 END;
        total := total + this.routed;
        room := least(cap - total - CASE WHEN assessed.in_doubt THEN 0 ELSE jobs END,
                      (limits ->> 'fleet')::bigint - this.running);
        IF limits ? 'rate_count' THEN
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM :"schema".starts_in_window(this.kind, (limits ->> 'rate_s')::double precision, clock) AS s;
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest(tenant_jobs - t.value::bigint * size, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            allowed := allowed || paused_tenants;
            routed := CASE WHEN size = 1 THEN :"schema".count_in_queues(this.kind, wanted, room, allowed, tenant_jobs)
                           ELSE :"schema".count_chunks_in_queues(this.kind, wanted, room, allowed, tenant_jobs, size) END;
            total := total + routed;
            room := least(room - routed, CASE WHEN assessed.in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 AND NOT :"schema".in_paused_queue(this.kind, NULL, paused_queues) THEN
                by_turns := coalesce(limits ?| '{tenant,fair}', false);
                jobs := jobs + CASE WHEN size = 1 THEN :"schema".count_startable(this.kind, room, allowed, tenant_jobs, by_turns)
                                    ELSE :"schema".count_startable_chunks(this.kind, room, allowed, tenant_jobs, by_turns, size)
                               END;
            END IF;
            -- Those functions miss the jobs that pass their tenant's pause.
            IF hides_jobs THEN
                SELECT jobs + count(*) - count(hidden.queue), total + count(hidden.queue) INTO jobs, total
                FROM (SELECT o.queue FROM :"schema".jobs_passing_pauses(this.kind, clock) AS o
                      WHERE CASE WHEN o.queue IS NULL THEN counts_own ELSE wanted IS NULL OR o.queue = ANY (wanted) END
                        AND NOT :"schema".in_paused_queue(this.kind, o.queue, paused_queues)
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

-- Some of the jobs that wait for a worker to admit them, expire them or put them back after a pause.
CREATE FUNCTION :"schema".jobs_to_examine(clock timestamptz) RETURNS TABLE (kind text, queue text)
    LANGUAGE sql STABLE AS $$
    (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
     WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
     ORDER BY o.run_after LIMIT 1000)
    UNION ALL
    (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
     WHERE o.expires_at <= clock AND o.started_at IS NULL ORDER BY o.expires_at LIMIT 1000)
    UNION ALL
    SELECT parked.* FROM :"schema".key_holds AS h CROSS JOIN LATERAL (
        (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
         WHERE h.type = 'order' AND o.order_key = h.key AND o.has_turn IS NOT FALSE ORDER BY o.has_turn, o.id LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
         WHERE h.type = 'limit' AND o.limit_key = h.key AND o.key_stage = 'limit' LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
         WHERE h.type = 'serial' AND o.serial_key = h.key AND o.key_stage = 'serial' ORDER BY o.serial_turn, o.id LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
         WHERE h.key IS NULL AND o.limit_key IS NOT NULL AND o.key_stage = 'limit' LIMIT 1)
        UNION ALL
        (SELECT o.kind, o.queue FROM :"schema".paused_jobs AS a JOIN :"schema".open_jobs AS o ON o.id = a.job_id
         WHERE h.type = 'pause' AND h.reason IS DISTINCT FROM 'replaced' AND a.pause = h.key LIMIT 1000)
    ) AS parked WHERE h.until <= clock
$$;

-- The kinds for which a worker must schedule a pass whose next run was cancelled, enqueue the callback of a batch that is
-- empty or whose last worker died, or apply the changes of dependencies that were left to it. Some rows are null.
CREATE FUNCTION :"schema".kinds_to_continue(clock timestamptz) RETURNS TABLE (kind text) LANGUAGE sql STABLE AS $$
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
    UNION ALL
    SELECT (SELECT e.options ->> 'kind' FROM :"schema".standby_enqueues AS e WHERE e.job_id = c.job_id LIMIT 1)
    FROM (SELECT c.job_id FROM :"schema".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 1000) AS c
$$;

-- Returns the number of jobs that are running or could start now, up to `cap`: SELECT rota.demand(role => 'media').
-- `role` is the role of the workers, or several with commas. docs/operations/autoscaling.md states what counts.
-- It runs as the schema's owner, so a caller needs no access to the jobs. It writes nothing, and works on a standby.
CREATE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL) RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET jit = off SET enable_sort = off SET enable_incremental_sort = off
    SET plan_cache_mode = force_generic_plan AS $$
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

    jobs := :"schema".count_demand(kinds, wanted, cap, clock);
    IF jobs > 0 THEN
        RETURN jobs;
    END IF;

    -- Any worker can admit the jobs of a key or expire a job, and each of these jobs asks for one that could run it.
    IF :"schema".conditions_due_at() <= clock AND EXISTS (
        SELECT FROM :"schema".jobs_to_examine(clock) AS job LEFT JOIN :"schema".declared_kinds AS d ON d.kind = job.kind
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

    RETURN (EXISTS (
        SELECT FROM :"schema".kinds_to_continue(clock) AS missing
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = missing.kind
        WHERE missing.kind IS NOT NULL AND (kinds IS NULL OR missing.kind = ANY (kinds))
          AND coalesce(d.roles && wanted, true)))::integer;
END
$$;

-- Normalizes a list of roles with commas.
CREATE FUNCTION :"schema".role_names(role text) RETURNS text[]
    LANGUAGE sql IMMUTABLE AS $function$
    SELECT CASE WHEN bool_and(name <> 'all') THEN array_agg(DISTINCT name COLLATE "C" ORDER BY name COLLATE "C")
                ELSE '{all}' END
    FROM regexp_split_to_table(btrim(role), '\s*,\s*') AS name
$function$;

-- Converts the columns of a row of `servers`. It names each field, so that workers can start after a column is added.
CREATE FUNCTION :"schema".reported_capacity(role text, kinds jsonb, facts jsonb) RETURNS :"schema".role_capacities
    LANGUAGE plpgsql IMMUTABLE AS $function$
DECLARE
    c :"schema".role_capacities;
BEGIN
    c.roles := :"schema".role_names(role);
    c.kinds := kinds;
    c.concurrency := coalesce((facts ->> 'concurrency')::integer, 0);
    c.concurrency_kinds := ARRAY(SELECT kind FROM jsonb_object_keys(kinds) AS kind WHERE facts -> 'concurrency_kinds' ? kind);
    c.cpus := coalesce((facts ->> 'cpus')::integer, 0);
    c.cpu_kinds := ARRAY(SELECT kind FROM jsonb_object_keys(kinds) AS kind WHERE facts -> 'cpu_kinds' ? kind);
    RETURN c;
END
$function$;

CREATE FUNCTION :"schema".keep_capacity() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
BEGIN
    INSERT INTO :"schema".role_capacities AS c SELECT * FROM :"schema".reported_capacity(NEW.role, NEW.kinds, NEW.facts)
    ON CONFLICT (roles) DO UPDATE
        SET kinds = EXCLUDED.kinds, concurrency = EXCLUDED.concurrency, concurrency_kinds = EXCLUDED.concurrency_kinds,
            cpus = EXCLUDED.cpus, cpu_kinds = EXCLUDED.cpu_kinds
        WHERE (c.kinds, c.concurrency, c.concurrency_kinds, c.cpus, c.cpu_kinds) IS DISTINCT FROM
              (EXCLUDED.kinds, EXCLUDED.concurrency, EXCLUDED.concurrency_kinds, EXCLUDED.cpus, EXCLUDED.cpu_kinds);
    RETURN NULL;
EXCEPTION WHEN program_limit_exceeded THEN
    -- The names of hundreds of queues do not fit into the primary key. Such a worker's capacity is known while it runs.
    RETURN NULL;
END
$function$;
-- Last, so that registrations wait only for the commit. A running worker can add kinds and change its queues.
CREATE TRIGGER capacity_reported AFTER INSERT ON :"schema".servers
    FOR EACH ROW EXECUTE FUNCTION :"schema".keep_capacity();
CREATE TRIGGER capacity_changed AFTER UPDATE ON :"schema".servers
    FOR EACH ROW WHEN (OLD.kinds <> NEW.kinds OR OLD.role <> NEW.role) EXECUTE FUNCTION :"schema".keep_capacity();

-- Returns how many worker processes of a role it takes to run all jobs that demand counts at once, up to `cap`:
-- SELECT workers_needed(role => 'media'). Like demand, it needs no access to the jobs and works on a standby.
CREATE FUNCTION :"schema".workers_needed(role text DEFAULT NULL, cap integer DEFAULT NULL) RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET jit = off SET enable_sort = off SET enable_incremental_sort = off
    SET plan_cache_mode = force_generic_plan AS $function$
#variable_conflict use_variable
DECLARE
    default_limit CONSTANT integer := 10;
    wanted text[] := :"schema".role_names(role);
    worker :"schema".role_capacities;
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
    IF :"schema".demand(role => role, cap => 1) = 0 THEN
        RETURN 0;
    END IF;

    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.fleet.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT c.* INTO worker
        FROM (SELECT s.role, s.kinds, s.facts FROM :"schema".servers AS s
              WHERE s.seen_at >= statement_timestamp() - interval '60 seconds' AND NOT s.draining
                AND :"schema".role_names(s.role) = wanted
              ORDER BY s.started_at DESC LIMIT 1) AS newest
        CROSS JOIN :"schema".reported_capacity(newest.role, newest.kinds, newest.facts) AS c;
    END IF;
    IF worker.roles IS NULL THEN
        SELECT c.* INTO worker FROM :"schema".role_capacities AS c WHERE c.roles = wanted;
    END IF;
    SELECT jsonb_object_agg(t.kind, t.jobs) INTO leased
    FROM (SELECT o.kind, :count_calls(o) AS jobs FROM :"schema".open_jobs AS o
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
            CONTINUE WHEN spare >= (SELECT count(*) FROM :"schema".first_due(pool.kinds[1], greatest(spare + 1, 0)))
                + :"schema".count_in_queues(pool.kinds[1], nullif(wanted, '{all}'), greatest(spare + 1, 0), '{}', NULL);
        END IF;
        jobs := :"schema".demand(pool.kinds, role, least(cap::bigint * pool.slots, 2147483647)::integer);
        needed := greatest(needed, ceil(jobs / pool.slots));
    END LOOP;
    RETURN needed;
END
$function$;
