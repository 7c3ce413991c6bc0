-- The function workers_needed, which converts demand from jobs to worker processes, and the capacities that it needs
-- while no worker runs. No job table is read or locked.
-- oldest program: 23

-- What one worker process can run at once, as the last worker with these roles reported it. Only that worker knows its
-- --concurrency and its CPUs, so declared_kinds, which workers of all roles write, cannot hold this.
CREATE TABLE :"schema".role_capacities (
    roles               text[]      NOT NULL,  -- from role_names
    kinds               jsonb       NOT NULL,  -- as in servers.kinds: the limit of each kind
    concurrency         integer     NOT NULL,  -- this and the rest as in rota.queue.capacity_report
    concurrency_kinds   text[]      NOT NULL,
    cpus                integer     NOT NULL,
    cpu_kinds           text[]      NOT NULL,
    CONSTRAINT role_capacities_pkey PRIMARY KEY (roles)
);

-- Normalizes a list of roles with commas.
CREATE FUNCTION :"schema".role_names(role text) RETURNS text[]
    LANGUAGE sql IMMUTABLE AS $function$
    SELECT CASE WHEN bool_and(name <> 'all') THEN array_agg(DISTINCT name COLLATE "C" ORDER BY name COLLATE "C")
                ELSE '{all}' END
    FROM regexp_split_to_table(btrim(role), '\s*,\s*') AS name
$function$;

-- Converts the columns of a row of `servers`. A worker of release 0.2.0 reports no concurrency.
CREATE FUNCTION :"schema".reported_capacity(role text, kinds jsonb, facts jsonb) RETURNS :"schema".role_capacities
    LANGUAGE sql IMMUTABLE AS $function$
    SELECT :"schema".role_names(role), kinds,
           coalesce((facts ->> 'concurrency')::integer, 0),
           ARRAY(SELECT kind FROM jsonb_object_keys(kinds) AS kind WHERE facts -> 'concurrency_kinds' ? kind),
           coalesce((facts ->> 'cpus')::integer, 0),
           ARRAY(SELECT kind FROM jsonb_object_keys(kinds) AS kind WHERE facts -> 'cpu_kinds' ? kind)
$function$;

CREATE FUNCTION :"schema".keep_capacity() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $function$
BEGIN
    INSERT INTO :"schema".role_capacities AS c SELECT * FROM :"schema".reported_capacity(NEW.role, NEW.kinds, NEW.facts)
    ON CONFLICT (roles) DO UPDATE
        SET kinds = EXCLUDED.kinds, concurrency = EXCLUDED.concurrency, concurrency_kinds = EXCLUDED.concurrency_kinds,
            cpus = EXCLUDED.cpus, cpu_kinds = EXCLUDED.cpu_kinds
        WHERE c IS DISTINCT FROM EXCLUDED;
    RETURN NULL;
END
$function$;
REVOKE EXECUTE ON FUNCTION :"schema".keep_capacity FROM PUBLIC;

-- Returns how many worker processes of a role it takes to run all jobs that demand counts at once, up to `cap`:
-- SELECT rota.workers_needed(role => 'media'). Like demand, it needs no access to the jobs and works on a standby.
CREATE FUNCTION :"schema".workers_needed(role text DEFAULT NULL, cap integer DEFAULT NULL) RETURNS integer
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
    SET enable_sort = off SET enable_incremental_sort = off SET plan_cache_mode = force_generic_plan AS $function$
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

    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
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
    FROM (SELECT o.kind, count(*) AS jobs FROM :"schema".open_jobs AS o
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
            CONTINUE WHEN spare >= (SELECT count(*) FROM :"schema".first_due(pool.kinds[1], greatest(spare + 1, 0)));
        END IF;
        jobs := :"schema".demand(pool.kinds, role, least(cap::bigint * pool.slots, 2147483647)::integer);
        needed := greatest(needed, ceil(jobs / pool.slots));
    END LOOP;
    RETURN needed;
END
$function$;

-- Last, so that registrations wait only for the commit. A running worker can add the kind of webhook deliveries.
CREATE TRIGGER capacity_reported AFTER INSERT ON :"schema".servers
    FOR EACH ROW EXECUTE FUNCTION :"schema".keep_capacity();
CREATE TRIGGER capacity_changed AFTER UPDATE ON :"schema".servers
    FOR EACH ROW WHEN (OLD.kinds <> NEW.kinds) EXECUTE FUNCTION :"schema".keep_capacity();
