-- Lets operators replace the concurrency limits and the rate of a kind while its workers run.
-- oldest program: 23

-- The limits that operators have set in place of the code's. Workers read them with each poll. Null keeps the code's.
CREATE TABLE :"schema".limit_overrides (
    kind text PRIMARY KEY,
    worker_limit integer CHECK (worker_limit BETWEEN 1 AND 100000),
    fleet_limit integer CHECK (fleet_limit BETWEEN 1 AND 100000),
    rate_count integer CHECK (rate_count BETWEEN 1 AND 1000000),
    rate_s double precision CHECK (rate_s BETWEEN 1 AND 86400),
    set_by text NOT NULL,
    set_at timestamptz NOT NULL DEFAULT now(),
    CHECK ((rate_count IS NULL) = (rate_s IS NULL))
);

-- Roles that may read or set pauses get the same access.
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
        EXECUTE format('GRANT %s ON :"schema".limit_overrides TO %s', given.privilege_type, given.role);
    END LOOP;
END $$;

-- A placeholder, so that demand works until the migration that adds stored schedules has run.
CREATE FUNCTION :"schema".due_schedules() RETURNS TABLE (kind text, queue text) LANGUAGE sql STABLE AS $$
    SELECT '', '' WHERE false
$$;

CREATE OR REPLACE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL)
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
            allowed := allowed || paused_tenants;
            routed := :"schema".count_in_queues(this.kind, wanted, room, allowed, (limits ->> 'tenant')::bigint);
            total := total + routed;
            room := least(room - routed, CASE WHEN in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 THEN
                jobs := jobs + :"schema".count_startable(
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
$function$;
