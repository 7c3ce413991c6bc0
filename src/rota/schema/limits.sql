-- Limits beyond one server: how many jobs of a kind, and of a tenant in it, run at once in all, how many start in a
-- window of time, and whose turn it is. What is here costs kinds without such limits one entry in one index.

-- Jobs of rate-limited kinds that started, by slices of the window: no row is written twice for one claim, and only
-- claims of such kinds write here.
CREATE TABLE :"schema".starts (
    kind                text        NOT NULL,
    slice_at            timestamptz NOT NULL,
    jobs                integer     NOT NULL,
    CONSTRAINT starts_pkey PRIMARY KEY (kind, slice_at)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0);

-- One row for each kind with a concurrency limit. A new generation begins after about a hundred claimed jobs. It gets
-- a new row, which a claim finds without passing the dead ones.
CREATE TABLE :"schema".lease_generations (
    kind text NOT NULL,
    generation bigint NOT NULL,  -- what new leases get
    earlier bigint[] NOT NULL,  -- the generations that still had leases when this one began
    PRIMARY KEY (kind, generation)
) WITH (autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0);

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

-- The begin of the slice that holds this time; a window has 60 of them.
CREATE FUNCTION :"schema".slice_at(at timestamptz, window_s double precision) RETURNS timestamptz
    LANGUAGE sql STABLE PARALLEL SAFE AS $function$
    SELECT to_timestamp(floor(extract(epoch FROM at)::double precision * 60 / window_s) * window_s / 60)
$function$;

-- The schedules that wait for a worker and whose run could start, for demand. A broken one counts once an hour.
CREATE FUNCTION :"schema".due_schedules()
    RETURNS TABLE(kind text, queue text) LANGUAGE sql STABLE AS $$
    SELECT s.kind, s.queue FROM :"schema".schedules AS s
    WHERE NOT s.paused AND coalesce(s.retry_at, s.due_at, s.timing_set_at) <= statement_timestamp()
      AND (s.error IS NULL OR s.retry_at <= statement_timestamp() - interval '1 hour')
      AND (SELECT true FROM :"schema".open_jobs AS o
           WHERE o.dedupe_scope = 'open' AND o.dedupe_key = :"schema".schedule_key(s)) IS NULL
      AND NOT EXISTS (SELECT FROM :"schema".pauses_of_job(s.kind, s.tenant, s.queue, statement_timestamp()))
$$;

-- Takes the next due jobs of one kind that has limits; claim_turns.sql calls it and describes the parameters. The claim
-- cursors are sorted by tenant. Those of the tenant '' are positions in open_jobs_next, the others in open_jobs_turn.
-- If by_turns is null, there are no cursors, and it takes only the jobs in cursor_ids, for claim_chosen.sql.
-- `preferred` maps tenants to the text of an array of ids: the jobs that each gets first when it has a turn.
-- plpgsql, because each statement of such a function sees what was committed before it began: the claims of a kind with
-- limits come one after the other by an advisory lock of the transaction, and the second counts what the first took.
CREATE FUNCTION :"schema".claim_limited_jobs(kind text, free integer, lease_s double precision, kind_tries integer,
    lowest integer, fleet_limit integer, tenant_limit integer, by_turns boolean, turn_after text, rate_jobs integer,
    rate_s double precision, holder text, at timestamptz, cursor_tenants text[], cursor_priorities integer[],
    cursor_times timestamptz[], cursor_ids uuid[], queues text[], guests text[], preferred jsonb)
    RETURNS SETOF :"schema".open_jobs LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    counts     boolean := fleet_limit IS NOT NULL OR tenant_limit IS NOT NULL;
    chosen     uuid[] := CASE WHEN by_turns IS NULL THEN cursor_ids END;
    room       bigint := free;      -- how many more jobs may be locked
    clock      timestamptz;
    paused     text[];
    running    record;
    aliased    record;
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
    oldest     uuid[];
    ids        uuid[] := '{}';      -- locked, and not yet leased
    started    bigint;
    leased     bigint := 0;         -- fewer than were locked if check_claim refuses them
BEGIN
    IF counts OR rate_jobs IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' claims ' || kind, 0));
    END IF;
    clock := coalesce(at, clock_timestamp());
    by_turns := coalesce(by_turns, false);
    lowest := coalesce(lowest, -2147483648);
    paused := :"schema".paused_tenants(clock);
    :limit_room(kind, rate_jobs);
    IF counts THEN
        awaited := CASE WHEN running.awaits THEN :"schema".awaited_beyond_limit(kind, tenant_limit, paused) END;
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
            tenants := :"schema".next_tenants(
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
                          SELECT o.id, o.tenant FROM :"schema".open_jobs AS o
                          WHERE o.id = c.id AND o.state || o.place = 'queuedworker' AND o.run_after <= clock
                            AND :may_claim(queues, guests, clock)
                          FOR UPDATE SKIP LOCKED
                      ) AS o) AS job
                WHERE tenant_limit IS NULL OR job.tenant IS NULL
                   OR job.of_tenant + coalesce((by_tenant ->> job.tenant)::bigint, 0) <= tenant_limit
                ORDER BY job.number LIMIT room);
        ELSIF tenants = '{""}' THEN
            IF preferred ? '' THEN
                locked := ARRAY(SELECT :"schema".lock_preferred(
                    (preferred ->> '')::uuid[], least(share, room), clock, queues, guests));
            END IF;
            IF coalesce(cardinality(locked), 0) < least(share, room) THEN
                oldest := :"schema".lock_in_order(
                    kind, least(share, room), by_turns, paused, awaited, lowest, clock,
                    cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests);
                IF locked IS NOT NULL THEN
                    oldest := ARRAY(SELECT id FROM unnest(oldest) AS id WHERE id <> ALL (locked));
                END IF;
                locked := (locked || oldest)[:least(share, room)];
            END IF;
            more := more || CASE WHEN cardinality(locked) = share THEN tenants END;
        ELSIF tenants <> '{}' THEN
            visit := :"schema".lock_for_tenants(
                kind, room, tenants, share, tenant_limit - each, by_tenant, paused, lowest, clock,
                cursor_tenants, cursor_priorities, cursor_times, cursor_ids, queues, guests, preferred);
            locked := visit.ids;
            more := more || visit.more;
        END IF;
        ids := ids || locked;
        room := room - coalesce(cardinality(locked), 0);

        -- The jobs are leased before their tenants are visited again.
        IF ids <> '{}' AND (NOT by_turns OR room <= 0 OR (tour = 4 AND waiting = '{}')) THEN
            RETURN QUERY
            UPDATE :"schema".open_jobs AS j
            SET :lease_terms(holder, clock, lease_s), heartbeat_at = clock, tries = j.tries + 1,
                max_tries = coalesce(j.max_tries, kind_tries), counted = counts, lease_generation = generation
            WHERE j.id = ANY (ids)
            RETURNING j.*;
            GET DIAGNOSTICS started = ROW_COUNT;
            leased := leased + started;
            ids := '{}';
        END IF;
        EXIT WHEN NOT by_turns;
    END LOOP;

    :record_starts(kind, rate_jobs, leased, leased);
END
$$;
