-- The function demand, on which workers are scaled, and the facts about kinds that it needs while no worker runs.
-- No job table is read or locked.
-- oldest program: 23

-- The roles and limits of each kind, as the worker that started last declared them. Unlike `servers`, this table
-- outlives the workers and a crash of the database. Claims do not read it.
CREATE TABLE :"schema".declared_kinds (
    kind                text        NOT NULL,
    roles               text[]      NOT NULL,
    limits              jsonb       NOT NULL,  -- as in servers.limits: fleet, tenant, fair, rate_count and rate_s
    CONSTRAINT declared_kinds_pkey PRIMARY KEY (kind)
);

-- Copies the declarations of a worker that registers. As a trigger, it costs workers no statement and no grant.
CREATE FUNCTION :"schema".worker_registered() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
BEGIN
    INSERT INTO :"schema".declared_kinds AS d (kind, roles, limits)
    SELECT k.key, ARRAY(SELECT jsonb_array_elements_text(k.value -> 'roles')), k.value -> 'limits'
    FROM jsonb_each(NEW.declared) AS k
    ORDER BY k.key COLLATE "C"
    ON CONFLICT (kind) DO UPDATE SET roles = EXCLUDED.roles, limits = EXCLUDED.limits
    WHERE (d.roles, d.limits) IS DISTINCT FROM (EXCLUDED.roles, EXCLUDED.limits);
    RETURN NULL;
END
$function$;
REVOKE EXECUTE ON FUNCTION :"schema".worker_registered FROM PUBLIC;

-- The priorities of a kind's queued jobs, highest first, at one index lookup each.
CREATE FUNCTION :"schema".queued_priorities(of_kind text) RETURNS SETOF integer
    LANGUAGE sql STABLE AS $function$
    WITH RECURSIVE level(priority) AS (
        SELECT 2147483648
        UNION ALL
        SELECT (SELECT o.priority::bigint FROM :"schema".open_jobs AS o
                WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority < level.priority
                ORDER BY o.priority DESC LIMIT 1)
        FROM level WHERE level.priority IS NOT NULL
    )
    SELECT level.priority::integer FROM level WHERE level.priority <= 2147483647
$function$;

-- The first `most` due jobs of a kind, in the order of claims. An empty tenant is returned as null.
CREATE FUNCTION :"schema".first_due(of_kind text, most bigint) RETURNS TABLE (id uuid, tenant text)
    LANGUAGE sql STABLE AS $function$
    SELECT due.id, nullif(due.tenant, '')
    FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
        SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
          AND o.run_after <= statement_timestamp()
        ORDER BY o.run_after, o.id LIMIT most
    ) AS due
    LIMIT most
$function$;

-- Counts the due jobs of one tenant in a kind, up to `most`.
-- BETWEEN keeps the tenant in the ORDER BY, which only open_jobs_turn provides. With =, the planner may filter
-- open_jobs_next instead if one tenant has most of the jobs.
CREATE FUNCTION :"schema".count_due_of_tenant(of_kind text, of_tenant text, most bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE AS $function$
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
              ORDER BY o.tenant COLLATE "C", o.priority DESC, o.run_after LIMIT most - jobs) AS next
        WHERE next.priority = level AND next.run_after <= statement_timestamp();
    END LOOP;
    RETURN jobs;
END
$function$;

-- Counts the due jobs of a kind that their tenants may start, up to `room`. `allowed` has the number that each paused or
-- busy tenant may start. Other tenants may start `tenant_limit` jobs, or any number if that is null.
CREATE FUNCTION :"schema".count_startable(of_kind text, room bigint, allowed jsonb, tenant_limit bigint, by_turns boolean)
    RETURNS bigint
    LANGUAGE plpgsql STABLE AS $function$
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
    -- they are taken from the head and from the end of each priority. A claim by turns finds them only in the head.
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
           WHERE NOT by_turns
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
$function$;

-- Returns the number of jobs that are running or could start now, up to `cap`: SELECT rota.demand(role => 'media').
-- `role` is the role of the workers, or several with commas. docs/operations/autoscaling.md states what counts.
-- It runs as the schema's owner, so a caller needs no access to the jobs. It writes nothing, and works on a standby.
CREATE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL)
    RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
    SET enable_sort = off SET enable_incremental_sort = off SET plan_cache_mode = force_generic_plan AS $function$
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
    IF EXISTS (SELECT FROM unnest(wanted) AS name WHERE name !~ '^[a-z0-9_-]{1,50}$') THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: invalid role %L: use names of lower-case letters, digits, _ and -, separated by commas', role);
    END IF;
    IF 'all' = ANY (wanted) THEN
        wanted := NULL;
    END IF;
    new_role := EXISTS (SELECT FROM unnest(wanted) AS name
                        WHERE NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d WHERE name = ANY (d.roles)));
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
    SELECT coalesce(jsonb_object_agg(p.name, 0), '{}') INTO paused_tenants FROM :"schema".pauses AS p
    WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > clock);

    FOR this IN
        WITH RECURSIVE queued(kind) AS (
            SELECT '' WHERE kinds IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > queued.kind ORDER BY o.kind LIMIT 1)
            FROM queued WHERE queued.kind IS NOT NULL
        ), running AS (
            -- An expired lease counts too: only a worker can recover its job.
            SELECT t.kind, sum(t.jobs) AS jobs,
                   jsonb_object_agg(t.tenant, t.jobs) FILTER (WHERE t.tenant <> '') AS by_tenant
            FROM (SELECT o.kind, o.tenant, count(*) AS jobs FROM :"schema".open_jobs AS o
                  WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind, o.tenant) AS t
            GROUP BY t.kind
        )
        SELECT k.kind, coalesce(running.jobs, 0) AS running, running.by_tenant, d.roles, d.limits,
               (SELECT w FROM jsonb_array_elements(workers) AS w WHERE w -> 'kinds' ? k.kind LIMIT 1) AS worker,
               EXISTS (SELECT FROM :"schema".pauses AS p
                       WHERE (p.scope, p.name) IN (('all', ''), ('kind', k.kind))
                         AND (p.until IS NULL OR p.until > clock)) AS paused
        FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
              UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
        LEFT JOIN running ON running.kind = k.kind
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = k.kind
        WHERE kinds IS NULL OR k.kind = ANY (kinds)
    LOOP
        -- The limits of a live worker are the ones in force. A worker of release 0.1.0 declares nothing.
        limits := CASE WHEN this.worker IS NULL THEN coalesce(declared -> this.kind -> 'limits', this.limits)
                       ELSE this.worker -> 'limits' -> this.kind END;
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
        CONTINUE WHEN is_foreign AND NOT (in_doubt AND new_role);
        CONTINUE WHEN in_doubt AND wakes;

        jobs := this.running;
        room := least(CASE WHEN in_doubt THEN 1 ELSE cap - total END, (limits ->> 'fleet')::bigint) - jobs;
        IF limits ? 'rate_count' THEN
            -- The window of claim_turns.
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM :"schema".starts AS s
            WHERE s.kind = this.kind
              AND s.slice_at > :"schema".slice_at(clock, (limits ->> 'rate_s')::double precision)
                               - make_interval(secs => (limits ->> 'rate_s')::double precision * 60.5 / 60);
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest((limits ->> 'tenant')::bigint - t.value::bigint, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            jobs := jobs + :"schema".count_startable(
                this.kind, room, allowed || paused_tenants, (limits ->> 'tenant')::bigint,
                coalesce(limits ?| '{tenant,fair}', false));
        END IF;

        IF in_doubt THEN
            wakes := jobs > 0;
        ELSE
            total := total + jobs;
            EXIT WHEN total >= cap;
        END IF;
    END LOOP;

    IF total > 0 OR wakes THEN
        RETURN least(greatest(total, 1), cap);
    END IF;

    -- A worker must also schedule a pass whose next run was cancelled, and enqueue the callback of a batch that is empty
    -- or whose last worker died.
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
        ) AS missing LEFT JOIN :"schema".declared_kinds AS d ON d.kind = missing.kind
        WHERE (kinds IS NULL OR missing.kind = ANY (kinds)) AND coalesce(d.roles && wanted, true)))::integer;
END
$function$;

-- Last, so that registrations wait only for the commit. The column has all kinds of the worker's program, including
-- those of other roles: {"thumbnail": {"roles": ["media"], "limits": {"fleet": 4}}}.
ALTER TABLE :"schema".servers ADD COLUMN declared jsonb;
CREATE TRIGGER worker_registered AFTER INSERT ON :"schema".servers
    FOR EACH ROW EXECUTE FUNCTION :"schema".worker_registered();
