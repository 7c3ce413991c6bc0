-- The view of all jobs, the tables around those of job_tables.sql, and the functions that add jobs.

CREATE VIEW :"schema".jobs AS
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope,
           coalesce(set_aside_due, run_after) AS run_after, state, leased_by, lease_epoch,
           lease_until, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           NULL::timestamptz AS finished_at, NULL::jsonb AS result, progress, trace, place, execution_id,
           cancel_asked_at, parent_id, batch_id, timeout_s, compensation_asked_at,
           queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, expires_at, key_stage,
           payload_notes, NULL::text AS result_notes
    FROM :"schema".open_jobs
    UNION ALL
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           NULL, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           finished_at, result, progress, trace, place, execution_id,
           NULL, parent_id, batch_id, timeout_s, NULL,
           queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, NULL, NULL,
           payload_notes, result_notes
    FROM :"schema".ended_jobs;

-- A forever-scope key creates once, ever: it outlives its job and the job's retention. So it records the job's tenant,
-- and the value of shared_call. `has_owner` is false if the job was deleted before that was recorded.
CREATE TABLE :"schema".forever_keys (
    dedupe_key          text        NOT NULL,
    job_id              uuid        NOT NULL,
    created_at          timestamptz NOT NULL,
    has_owner           boolean     NOT NULL DEFAULT false,
    tenant              text,
    shared_call         uuid,
    CONSTRAINT forever_keys_pkey PRIMARY KEY (dedupe_key)
);

-- The idle workers. An enqueue notifies only if a worker is listed here, because a NOTIFY takes a lock that all notifying
-- commits share. The table is unlogged: after a crash of the server, every worker reconnects and adds its row again.
CREATE UNLOGGED TABLE :"schema".waiting (
    holder      text        NOT NULL,
    kinds       text[]      NOT NULL,
    until       timestamptz NOT NULL,
    muted       text[],  -- the kinds that this worker polls for, so that an enqueue notifies no worker
    muted_until timestamptz,
    queues      text[],  -- null: all
    no_slot     text[],  -- the kinds without a free slot
    has_jobs    boolean     NOT NULL DEFAULT false,
    listens     boolean     NOT NULL DEFAULT true,  -- false: it only polls, and the row is for may_prefetch.sql
    CONSTRAINT waiting_pkey PRIMARY KEY (holder)
) WITH (fillfactor = 50, autovacuum_vacuum_threshold = 200, autovacuum_vacuum_scale_factor = 0);

-- Jobs that were added together, with one follow-up when all have ended. A completion does not lock the batch: the
-- process that ends one of its jobs checks afterwards whether it was the last (close_batches.sql).
CREATE TABLE :"schema".batches (
    id              uuid        NOT NULL,
    created_at      timestamptz NOT NULL DEFAULT now(),
    ended_at        timestamptz,
    jobs            integer     NOT NULL,
    done            integer,
    failed          integer,
    cancelled       integer,
    expired         integer,
    then_kind       text,
    then_payload    jsonb,
    then_priority   integer,
    then_tenant     text,
    then_max_tries  integer,
    then_trace      text,
    then_id         uuid,
    then_timeout_s  double precision,
    then_parent_id  uuid,
    then_conditions jsonb,  -- further options of the follow-up, as in new_job
    created_by      uuid,  -- the job that has added it, and when that job has read it: see poll_batch.sql
    first_polled_at timestamptz,
    last_polled_at  timestamptz,
    CONSTRAINT batches_pkey PRIMARY KEY (id)
);
-- Those that may be over; few, however many there have been.
CREATE INDEX batches_open ON :"schema".batches (id) WHERE ended_at IS NULL;
CREATE INDEX batches_ended ON :"schema".batches (ended_at) WHERE ended_at IS NOT NULL;

-- A throttle-scope key creates at most one job in each window; the row says until when. See also forever_keys.
CREATE TABLE :"schema".throttle_keys (
    dedupe_key          text        NOT NULL,
    job_id              uuid        NOT NULL,
    until               timestamptz NOT NULL,
    has_owner           boolean     NOT NULL DEFAULT false,
    tenant              text,
    shared_call         uuid,
    CONSTRAINT throttle_keys_pkey PRIMARY KEY (dedupe_key)
);
CREATE INDEX throttle_keys_until ON :"schema".throttle_keys (until);

-- A job to be added, without its payload. Programs send it as JSON, but a further attribute would still fail the calls of
-- enqueue_many that are under way during an upgrade. `needs` has the payload's notes: see notes_of in fragments.sql.
CREATE TYPE :"schema".new_job AS (
    kind text, priority integer, tenant text, dedupe_key text, dedupe_scope text, dedupe_window_s double precision,
    run_after timestamptz, delay_s double precision, max_tries integer, trace text, place text, execution_id text,
    parent_id uuid, batch_id uuid, timeout_s double precision, after uuid[], if_failed text, needs text,
    tenant_from uuid, baggage text, expires_at timestamptz, expires_s double precision,
    queue text, order_key text, limit_key text, key_concurrency integer, key_rate_count integer,
    key_rate_s double precision
);

-- Empty, except after `rota sanitize`. A physical copy otherwise has the identity of its original, and its workers would
-- delete the original's workspace journals from a shared bucket.
CREATE TABLE :"schema".sanitized_copy (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid()
);

-- The first half of a uuid v7 (RFC 9562) as hex: milliseconds, then the microseconds in the 12 bits that follow (its
-- method 3). `step` moves the time on by so many microseconds, so that the ids of one batch keep the batch's order.
CREATE FUNCTION :"schema".uuid_v7_head(at timestamptz, step integer) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $function$
    SELECT lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
    FROM (SELECT (extract(epoch FROM at) * 1000000)::bigint + step AS us) AS clock
$function$;

-- The other half: variant and random bits. A batch may share it, because its heads differ.
CREATE FUNCTION :"schema".uuid_v7_tail() RETURNS text
    LANGUAGE sql VOLATILE PARALLEL SAFE AS $function$
    SELECT right(replace(gen_random_uuid()::text, '-', ''), 16)
$function$;

-- Names one worker with a free slot for each of `jobs` new jobs, and one more as the standby. Workers that run nothing
-- come first. If `queue` is null, it does so for each group of workers with the same queues.
-- A relay from `sender` has no standby, which would keep relaying a job that a fleet-wide limit holds back.
-- The payload is the JSON array [kind, named, standbys], or only the kind if every worker should claim.
-- It writes and locks nothing, because the caller's transaction may be long.
CREATE FUNCTION :"schema".offer_jobs(kind text, queue text, jobs bigint, at timestamptz, sender text DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    worker   record;
    previous text[];
    place    integer := 0;
    named    text[] := '{}';
    standbys text[] := '{}';
    workers  integer := 0;
    payload  text;
BEGIN
    FOR worker IN
        SELECT w.holder, CASE WHEN queue IS NULL THEN w.queues END AS peers, kind = ANY (w.no_slot) AS is_full
        FROM :"schema".waiting AS w
        WHERE w.until > at AND w.listens AND w.holder IS DISTINCT FROM sender
          AND coalesce(queue = ANY (w.queues), true) AND kind = ANY (w.kinds)
        ORDER BY 2, w.has_jobs, random()
    LOOP
        workers := workers + 1;
        CONTINUE WHEN worker.is_full;
        place := CASE WHEN worker.peers IS DISTINCT FROM previous THEN 1 ELSE place + 1 END;
        previous := worker.peers;
        IF place <= jobs THEN
            named := named || worker.holder;
        ELSIF place = jobs + 1 AND sender IS NULL THEN
            standbys := standbys || worker.holder;
        END IF;
    END LOOP;
    IF workers > 0 AND :"schema".may_notify() THEN
        payload := json_build_array(kind, named, standbys);
        IF (workers = 1 AND queue IS NULL) OR octet_length(payload) >= 8000 THEN
            payload := kind;
        END IF;
        PERFORM pg_notify(:'channel', payload);
    END IF;
END
$$;

-- Offers new jobs to the idle workers, except for the kinds that a worker has muted. A kind that is repeated gets more
-- workers. A transaction that skips a notification shares an advisory lock, and the worker that has muted the kind
-- polls until the lock is free (needs_polling.sql).
CREATE FUNCTION :"schema".wake(kinds text[], at timestamptz DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    skipped text[];
BEGIN
    -- The wall clock, because the transaction and its snapshot may be older than the end of the muting.
    FOR skipped IN
        SELECT w.muted FROM :"schema".waiting AS w WHERE w.muted && wake.kinds AND w.muted_until > clock_timestamp()
    LOOP
        EXIT WHEN NOT pg_try_advisory_xact_lock_shared(hashtextextended(:'schema' || ' muted', 0));
        IF kinds <@ skipped THEN
            RETURN;
        END IF;
        kinds := ARRAY(SELECT unnest(kinds) EXCEPT SELECT unnest(skipped));
    END LOOP;
    IF cardinality(kinds) = 1 THEN
        PERFORM :"schema".offer_jobs(kinds[1], NULL, 1, coalesce(at, now()));
    ELSIF EXISTS (SELECT FROM :"schema".waiting AS w WHERE w.until > coalesce(at, now()) AND w.kinds && wake.kinds) THEN
        PERFORM :"schema".offer_jobs(kind, NULL, count(*), coalesce(at, now())) FROM unnest(kinds) AS kind GROUP BY kind;
    END IF;
END
$$;

-- Whether a job can be stored. If not, refuse_job raises the reason. The public functions also call check_job.
CREATE FUNCTION :"schema".job_ok(
    kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamptz, delay_s double precision,
    max_tries integer, place text, dedupe_window_s double precision
) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE AS $function$
    SELECT kind IS NOT NULL AND length(kind) BETWEEN 1 AND 200
       AND payload IS NOT NULL AND pg_column_size(payload) <= 33554432
       -- Workers read the text, in which numbers have no exponents. 2,000 bytes of jsonb cannot grow to the limit.
       AND (pg_column_size(payload) <= 2000 AND pg_column_compression(payload) IS NULL
            OR octet_length(payload::text) <= 33554432)
       AND (dedupe_key IS NULL) = (dedupe_scope IS NULL)
       AND (dedupe_key IS NULL
            OR length(dedupe_key) BETWEEN 1 AND 500
               AND dedupe_scope IN ('open', 'queued', 'forever', 'throttle', 'replace', 'replace_running', 'merge', 'debounce'))
       -- Python cannot read a time outside this range.
       AND (run_after IS NULL OR run_after >= '0001-01-01 00:00+00' AND run_after < '10000-01-01 00:00+00')
       AND (delay_s IS NULL OR delay_s BETWEEN 0 AND 3155760000)
       AND (max_tries IS NULL OR max_tries BETWEEN 1 AND 1000)
       AND (place IS NULL OR place IN ('worker', 'CloudPool', 'OrgRunner'))
       AND CASE WHEN dedupe_window_s IS NULL THEN dedupe_scope IS DISTINCT FROM 'throttle'
                ELSE coalesce(dedupe_scope IN ('throttle', 'debounce'), false)
                     AND dedupe_window_s > 0 AND dedupe_window_s <= 3155760000 END
$function$;

-- Raises the error for job `number` of an enqueue.
CREATE FUNCTION :"schema".refuse_job(
    number bigint, kind text, payload jsonb, dedupe_key text, dedupe_scope text, run_after timestamptz,
    delay_s double precision, max_tries integer, place text, dedupe_window_s double precision
) RETURNS void
    LANGUAGE plpgsql AS $function$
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
            WHEN dedupe_scope NOT IN ('open', 'queued', 'forever', 'throttle', 'replace', 'replace_running', 'merge', 'debounce')
                THEN 'has an unknown dedupe_scope: give open, queued, forever, throttle, replace, replace_running, merge or debounce'
            WHEN dedupe_key IS NULL OR dedupe_scope IS NULL OR length(dedupe_key) NOT BETWEEN 1 AND 500
                THEN 'needs a dedupe_key of 1 to 500 characters together with a dedupe_scope'
            WHEN dedupe_window_s IS NULL
                THEN 'needs a dedupe_window_s: throttle adds at most one job in so many seconds'
            WHEN dedupe_scope NOT IN ('throttle', 'debounce')
                THEN 'has a dedupe_window_s, which only throttle and debounce know'
            ELSE 'has a dedupe_window_s outside 0 to 3155760000 (a hundred years)'
        END);
END
$function$;

-- What the payload of a queued job becomes when another with its key is merged into it: arrays are joined, also those
-- that stand under the same name in two objects, where a null adds no item; of anything else the later one stays.
CREATE FUNCTION :"schema".merged(old jsonb, new jsonb) RETURNS jsonb
    LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $function$
    SELECT CASE
        WHEN jsonb_typeof(old) = 'array' AND jsonb_typeof(new) = 'array' THEN old || new
        WHEN jsonb_typeof(old) = 'object' AND jsonb_typeof(new) = 'object' THEN old || new || coalesce((
            SELECT jsonb_object_agg(later.key, sooner.value || coalesce(nullif(later.value, 'null'), '[]'))
            FROM jsonb_each(old) AS sooner JOIN jsonb_each(new) AS later ON later.key = sooner.key
            WHERE jsonb_typeof(sooner.value) = 'array' AND jsonb_typeof(later.value) IN ('array', 'null')), '{}')
        ELSE new END
$function$;

-- The job that holds a key, or null. A function of its own for the sake of its setting: a plan that was cached while the
-- table was empty must not read the whole table for each key later.
CREATE FUNCTION :"schema".key_holder(key text, scope text) RETURNS uuid
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off AS $function$
BEGIN
    CASE scope
        WHEN 'open' THEN
            RETURN (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.dedupe_scope = 'open' AND o.dedupe_key = key);
        WHEN 'queued' THEN
            RETURN (SELECT o.id FROM :"schema".open_jobs AS o
                    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = key);
        WHEN 'forever' THEN
            RETURN (SELECT f.job_id FROM :"schema".forever_keys AS f WHERE f.dedupe_key = key);
        WHEN 'throttle' THEN
            RETURN (SELECT t.job_id FROM :"schema".throttle_keys AS t WHERE t.dedupe_key = key);
    END CASE;
END
$function$;

-- Raises an error if the timeout of job `number` of an enqueue is invalid.
CREATE FUNCTION :"schema".check_timeout(number bigint, timeout_s double precision) RETURNS void
    LANGUAGE plpgsql AS $function$
BEGIN
    IF timeout_s NOT BETWEEN 0.001 AND 31536000 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: job %s of this enqueue has a timeout_s outside 0.001 to 31536000 (a year)', number);
    END IF;
END
$function$;

-- Adds jobs like add_jobs: element n of each array is job n. A null array means the default for all of its jobs.
CREATE FUNCTION :"schema".enqueue_many(kinds text[], payloads jsonb[], priorities integer[] DEFAULT NULL,
    tenants text[] DEFAULT NULL, dedupe_keys text[] DEFAULT NULL, dedupe_scopes text[] DEFAULT NULL,
    run_afters timestamptz[] DEFAULT NULL, delays_s double precision[] DEFAULT NULL, max_tries integer[] DEFAULT NULL,
    traces text[] DEFAULT NULL, places text[] DEFAULT NULL, execution_ids text[] DEFAULT NULL,
    parent_ids uuid[] DEFAULT NULL, batch_ids uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL,
    at timestamptz DEFAULT NULL, timeouts_s double precision[] DEFAULT NULL)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql
    SET plan_cache_mode = force_generic_plan AS $function$
BEGIN
    PERFORM :"schema".check_lengths(
        cardinality(kinds), cardinality(payloads), cardinality(priorities), cardinality(tenants), cardinality(dedupe_keys),
        cardinality(dedupe_scopes), cardinality(run_afters), cardinality(delays_s), cardinality(max_tries),
        cardinality(traces), cardinality(places), cardinality(execution_ids), cardinality(parent_ids),
        cardinality(batch_ids), cardinality(dedupe_windows_s), cardinality(timeouts_s));
    PERFORM :"schema".check_job(j.ordinality, j.payload, j.priority, j.tenant, j.run_after, j.trace)
    FROM unnest(payloads, priorities, tenants, dedupe_scopes, run_afters, delays_s, traces) WITH ORDINALITY
        AS j(payload, priority, tenant, scope, run_after, delay_s, trace);
    RETURN QUERY SELECT * FROM :"schema".add_jobs(ARRAY(
        -- The nulls are the attributes from after to key_rate_s.
        SELECT ROW(j.*, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL):::"schema".new_job
        FROM unnest(kinds, priorities, tenants, dedupe_keys, dedupe_scopes, dedupe_windows_s, run_afters, delays_s,
                    max_tries, traces, places, execution_ids, parent_ids, batch_ids, timeouts_s) AS j
        LIMIT coalesce(cardinality(kinds), 0)), payloads, at);
END
$function$;

-- Adds one job inside the caller's transaction: SELECT rota.enqueue('thumbnail', '{"path": "a.mp4"}').
-- created is false when another job holds the key, and id is then that job's.
CREATE FUNCTION :"schema".enqueue(
    kind text, payload jsonb DEFAULT '{}', priority integer DEFAULT NULL, tenant text DEFAULT NULL,
    dedupe_key text DEFAULT NULL, dedupe_scope text DEFAULT NULL, run_after timestamptz DEFAULT NULL,
    delay_s double precision DEFAULT NULL, max_tries integer DEFAULT NULL, trace text DEFAULT NULL,
    place text DEFAULT NULL, execution_id text DEFAULT NULL, parent_id uuid DEFAULT NULL, batch_id uuid DEFAULT NULL,
    dedupe_window_s double precision DEFAULT NULL, at timestamptz DEFAULT NULL,
    timeout_s double precision DEFAULT NULL,
    OUT id uuid, OUT created boolean
)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
BEGIN
    IF dedupe_key IS NOT NULL OR dedupe_scope IS NOT NULL THEN
        SELECT job.id, job.created
        FROM :"schema".enqueue_many(
            ARRAY[kind], ARRAY[payload], ARRAY[priority], ARRAY[tenant], ARRAY[dedupe_key],
            ARRAY[coalesce(dedupe_scope, 'open')], ARRAY[run_after], ARRAY[delay_s], ARRAY[max_tries], ARRAY[trace],
            ARRAY[place], ARRAY[execution_id], ARRAY[parent_id], ARRAY[batch_id],
            ARRAY[dedupe_window_s], at, CASE WHEN timeout_s IS NOT NULL THEN ARRAY[timeout_s] END) AS job
        INTO id, created;
        RETURN;
    END IF;
    PERFORM :"schema".check_job(1, payload, priority, tenant, run_after, trace);
    id := :"schema".add_plain_job(kind, payload, priority, tenant, max_tries, trace, parent_id, timeout_s, at, run_after,
                                  delay_s, place, execution_id, batch_id, dedupe_window_s);
    created := true;
END
$function$;

-- Adds one job without a key, and returns its id. Unlike enqueue, it refuses only what cannot be stored.
CREATE FUNCTION :"schema".add_plain_job(kind text, payload jsonb, priority integer, tenant text,
    max_tries integer DEFAULT NULL, trace text DEFAULT NULL, parent_id uuid DEFAULT NULL,
    timeout_s double precision DEFAULT NULL, at timestamptz DEFAULT NULL, run_after timestamptz DEFAULT NULL,
    delay_s double precision DEFAULT NULL, place text DEFAULT NULL, execution_id text DEFAULT NULL,
    batch_id uuid DEFAULT NULL, dedupe_window_s double precision DEFAULT NULL, OUT id uuid)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    clock timestamptz := coalesce(at, now());
    due   timestamptz;
    us    bigint;
BEGIN
    IF NOT :"schema".job_ok(kind, payload, NULL, NULL, run_after, delay_s, max_tries, place, dedupe_window_s) THEN
        PERFORM :"schema".refuse_job(1, kind, payload, NULL, NULL, run_after, delay_s, max_tries, place, dedupe_window_s);
    END IF;
    IF timeout_s IS NOT NULL THEN
        PERFORM :"schema".check_timeout(1, timeout_s);
    END IF;
    due := coalesce(run_after, clock + make_interval(secs => coalesce(delay_s, 0)));
    -- uuid_v7_head and uuid_v7_tail, inlined. A float8 of Unix seconds is precise to the microsecond.
    us := date_part('epoch', coalesce(at, clock_timestamp())) * 1000000;
    id := lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
          || right(replace(gen_random_uuid()::text, '-', ''), 16);
    INSERT INTO :"schema".open_jobs
        (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, parent_id, batch_id,
         created_at, timeout_s)
    VALUES (id, kind, payload, coalesce(priority, 0), tenant, due, max_tries, trace, coalesce(place, 'worker'),
            execution_id, parent_id, batch_id, clock, timeout_s);
    -- Checked after the insert, so that a worker which starts to wait in the meantime is woken too.
    IF due <= clock AND EXISTS (SELECT FROM :"schema".waiting AS w WHERE w.until > clock AND kind = ANY (w.kinds)) THEN
        PERFORM :"schema".wake(ARRAY[kind], clock);
    END IF;
END
$function$;

-- A queued job that also stands in for another tenant's duplicate loses a tenant that it has only inherited.
CREATE FUNCTION :"schema".share_job(job_id uuid, with_tenant text, with_trace text DEFAULT NULL) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off AS $function$
BEGIN
    IF (SELECT o.tenant <> with_tenant AND o.tenant_from IS NOT NULL FROM :"schema".open_jobs AS o WHERE o.id = job_id) THEN
        UPDATE :"schema".open_jobs AS j SET tenant = NULL, trace = :"schema".shared_trace(j.trace, with_trace)
        WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = job_id AND :unindexed(o.state) = 'queued'
                      FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END
$function$;

-- The job that this one descends from, if it has paused their tenant. Claims return it, for the next generation.
CREATE FUNCTION :"schema".pausing_job(tenant_from uuid) RETURNS uuid LANGUAGE plpgsql STABLE STRICT AS $function$
BEGIN
    RETURN (SELECT tenant_from FROM :"schema".pauses AS p WHERE tenant_from = ANY (p.job_ids) LIMIT 1);
END
$function$;

-- The jobs whose pauses have no end time. As a function, it costs nothing in a claim that meets no paused tenant.
CREATE FUNCTION :"schema".pausing_jobs() RETURNS uuid[] LANGUAGE plpgsql STABLE AS $function$
BEGIN
    RETURN ARRAY(SELECT unnest(p.job_ids) FROM :"schema".pauses AS p WHERE p.until IS NULL);
END
$function$;

-- Raises an error if one of the options that job_ok does not know is invalid.
CREATE FUNCTION :"schema".check_options(c :"schema".new_job) RETURNS void LANGUAGE plpgsql AS $function$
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
$function$;

-- The deadline of a job that is due at this time. A duration does not begin in the past.
CREATE FUNCTION :"schema".deadline(expires_at timestamptz, expires_s double precision, due timestamptz, at timestamptz)
    RETURNS timestamptz LANGUAGE sql AS $function$
    SELECT CASE WHEN expires_s IS NULL THEN expires_at ELSE least(
        greatest(nullif(due, :never), coalesce(at, clock_timestamp())) + make_interval(secs => expires_s),
        '9998-12-31 00:00+00') END
$function$;

-- Notifies the workers of jobs that name a queue, because a worker that has muted a kind polls only its own queues.
CREATE FUNCTION :"schema".wake_queues(kinds text[])
    RETURNS void LANGUAGE plpgsql STRICT AS $$
BEGIN
    PERFORM :"schema".offer_jobs(kind, NULL, 1, now()) FROM :"schema".waiting AS w CROSS JOIN unnest(w.muted) AS kind
    WHERE kind = ANY (wake_queues.kinds) AND w.muted_until > clock_timestamp();
END
$$;

-- Gives an unstarted job the later of its own deadline and a duplicate's. No deadline is the latest.
-- A dropped enqueue waits for the job's lock only if its work could otherwise expire.
CREATE FUNCTION :"schema".extend_job(job_id uuid, duplicate :"schema".new_job, at timestamptz)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    clock timestamptz := coalesce(at, clock_timestamp());
    due   timestamptz := coalesce(duplicate.run_after, clock + make_interval(secs => duplicate.delay_s));
    job   :"schema".open_jobs;
BEGIN
    SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id AND :unindexed(o.state) = 'queued';
    -- A worker enqueues the run of a pass again to make sure that it exists.
    IF job.started_at IS NOT NULL OR num_nonnulls(job.expires_at, job.expires_s) = 0 OR job.dedupe_key = 'pass:' || job.kind
       OR duplicate.expires_at <= job.expires_at THEN
        RETURN;
    ELSIF duplicate.expires_at IS NULL AND duplicate.expires_s IS NULL THEN
        UPDATE :"schema".open_jobs AS j SET expires_at = NULL, expires_s = NULL WHERE j.id = job_id AND :unindexed(j.state) = 'queued';
        RETURN;
    ELSIF job.expires_at < clock + interval '1 second' THEN
        PERFORM FROM :"schema".open_jobs AS o WHERE o.id = job_id FOR NO KEY UPDATE;
    END IF;
    UPDATE :"schema".open_jobs AS j
    SET (expires_at, expires_s) = (
        -- While the job waits for others, a duration stands for both deadlines.
        SELECT CASE WHEN NOT waits THEN later END,
               greatest(j.expires_s, duplicate.expires_s, CASE WHEN waits THEN date_part('epoch', later - start) END)
        FROM (SELECT j.own_run_after IS NOT NULL AND coalesce(j.expires_s, duplicate.expires_s) IS NOT NULL AS waits,
                     greatest(coalesce(j.own_run_after, nullif(j.run_after, :never)), clock) AS start) AS own
        CROSS JOIN LATERAL (SELECT greatest(j.expires_at, :"schema".deadline(
            duplicate.expires_at, duplicate.expires_s, greatest(start, due), at)) AS later) AS both_jobs)
    WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                  WHERE o.id = job_id AND o.started_at IS NULL AND num_nonnulls(o.expires_at, o.expires_s) > 0
                  FOR NO KEY UPDATE SKIP LOCKED);
END
$$;

-- Raises an error unless job number after_numbers[n] of an enqueue can wait for the job after_ids[n].
CREATE FUNCTION :"schema".check_after(after_numbers integer[], after_ids uuid[], if_failed text[], job_count integer)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $function$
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
        FROM unnest(after_numbers, after_ids) AS a(number, id) WHERE NOT :"schema".can_await(a.id) AND a.id IS NOT NULL
    ) AS p
    WHERE p.text IS NOT NULL ORDER BY p.number LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: ' || problem;
    END IF;
END
$function$;

-- Makes the new jobs among `ids` wait for those jobs.
CREATE FUNCTION :"schema".hold_after(after_numbers integer[], after_ids uuid[], if_failed text[], ids uuid[],
    are_new boolean[]) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o
    SET own_run_after = o.run_after, run_after = :never,
        expires_at = CASE WHEN o.expires_s IS NULL THEN o.expires_at END
    WHERE o.id = ANY (ARRAY(SELECT DISTINCT ids[n] FROM unnest(after_numbers) AS n WHERE are_new[n]));

    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, cancels)
    SELECT ids[a.number], a.id, row_number() OVER (PARTITION BY a.number ORDER BY min(a.n)), 'after',
           if_failed[a.number] IS DISTINCT FROM 'run'
    FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS a(number, id, n)
    WHERE are_new[a.number] GROUP BY a.number, a.id;
END
$$;

-- Inserts a job of add_jobs, and returns false if another open job holds its key.
CREATE FUNCTION :"schema".insert_keyed_job(job record, clock timestamptz, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql AS $$
DECLARE
    line  text := job.stored_scope || ':' || job.dedupe_key;
    ahead :"schema".open_jobs;
BEGIN
    INSERT INTO :"schema".open_jobs
        (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
         execution_id, parent_id, batch_id, created_at, timeout_s, tenant_from, expires_at, expires_s,
         queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, baggage, on_duplicate,
         payload_notes, replace_key, serial_key)
    VALUES (job.id, job.kind, job.payload, coalesce(job.priority, 0), job.tenant, job.dedupe_key,
            job.stored_scope, job.run_after, job.max_tries, job.trace, coalesce(job.place, 'worker'),
            job.execution_id, job.parent_id, job.batch_id, clock, job.timeout_s,
            job.tenant_from, :"schema".deadline(job.expires_at, job.expires_s, job.run_after, at), job.expires_s,
            job.queue, job.order_key, job.limit_key, job.key_concurrency, job.key_rate_count,
            job.key_rate_s, job.baggage, CASE WHEN job.stored_scope = 'queued' THEN job.dedupe_scope END,
            :notes_of(job), CASE WHEN job.dedupe_scope IN ('replace', 'debounce') THEN job.dedupe_key END,
            CASE WHEN job.stored_scope = 'queued' THEN line END)
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    IF job.stored_scope IN ('open', 'queued') AND :"schema".has_other_job(line, job.id) THEN
        ahead := :"schema".other_job(line, job.id);
        IF ahead.id IS NOT NULL AND NOT :can_share(ahead, job, job.payload) THEN
            PERFORM :"schema".refuse_key(job.ordinality, job.dedupe_key, job.tenant);
        END IF;
        -- This also fires the trigger serial_job_moved, which has the job parked.
        UPDATE :"schema".open_jobs AS o SET serial_key = line WHERE o.id = job.id;
    END IF;
    RETURN true;
END
$$;

-- Whether a job is still in the state that this transaction's snapshot shows. FOR KEY SHARE ignores heartbeats, progress
-- and a raised priority, and fails after the start or end of a lease. The block is rolled back, because its lock would
-- delay the job.
CREATE FUNCTION :"schema".is_in_same_state(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STRICT SET enable_seqscan = off AS $$
DECLARE
    is_same boolean;
BEGIN
    PERFORM FROM :"schema".open_jobs AS o WHERE o.id = of_job FOR KEY SHARE;
    is_same := FOUND;
    -- finish_with may have left the row unchanged, also in this transaction. Its role cannot read this table.
    IF is_same AND has_table_privilege(':"schema".pending_successes', 'INSERT') THEN
        INSERT INTO :"schema".pending_successes (job_id, epoch) VALUES (of_job, 0) ON CONFLICT DO NOTHING;
        is_same := FOUND;
    END IF;
    RAISE SQLSTATE 'RT000';
EXCEPTION
    WHEN SQLSTATE 'RT000' THEN RETURN is_same;
    WHEN serialization_failure OR insufficient_privilege THEN RETURN false;
END
$$;

-- Like insert_keyed_job, for an open or queued key above READ COMMITTED. There, ON CONFLICT raises a serialization failure
-- if the holder's row has changed since the snapshot, as it does with a heartbeat, progress or a raised priority.
CREATE FUNCTION :"schema".insert_despite_snapshot(job record, clock timestamptz, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql AS $$
BEGIN
    -- A new key needs no subtransaction. But serializable transactions that look up new keys conflict with each other.
    IF current_setting('transaction_isolation') <> 'serializable' THEN
        IF :"schema".key_holder(job.dedupe_key, job.stored_scope) IS NULL THEN
            RETURN :"schema".insert_keyed_job(job, clock, at);
        END IF;
    END IF;
    BEGIN
        RETURN :"schema".insert_keyed_job(job, clock, at);
    EXCEPTION WHEN serialization_failure THEN
        IF :"schema".is_in_same_state(:"schema".key_holder(job.dedupe_key, job.stored_scope)) THEN
            RETURN false;
        END IF;
    END;
    -- This fails again, unless the holder has just ended.
    RETURN :"schema".insert_keyed_job(job, clock, at);
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".insert_keyed_job, :"schema".is_in_same_state, :"schema".insert_despite_snapshot
    TO PUBLIC;

-- Adds jobs inside the caller's transaction. Rows in the same order: number (from 1), id, created; created is false
-- when another job holds the key, and id is then that job's. An insert that meets an uncommitted duplicate waits for its
-- transaction. The scopes replace, replace_running, merge and debounce are stored as queued: they say what becomes of
-- the job that holds the key.
-- Lock order: by the bytes of the key, then by the name of the stored scope, as in rota.queue.arguments.key_order.
CREATE FUNCTION :"schema".add_jobs(jobs :"schema".new_job[], payloads jsonb[], at timestamptz)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
DECLARE
    clock         timestamptz := coalesce(at, now());
    us            bigint := extract(epoch FROM coalesce(at, clock_timestamp())) * 1000000;
    tail          text := :"schema".uuid_v7_tail();
    new_ids       uuid[];
    holders       uuid[];
    given         :"schema".new_job;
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
    cancels       boolean;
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
        PERFORM :"schema".check_timeout(n, given.timeout_s), :"schema".check_options(given);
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
        PERFORM :"schema".check_after(after_numbers, after_ids, if_failed, cardinality(jobs));
    END IF;

    -- Jobs without a key wait for no lock, so they are added in one statement.
    IF cardinality(jobs) > 1 OR given.dedupe_key IS NULL THEN
        INSERT INTO :"schema".open_jobs
            (id, kind, payload, priority, tenant, dedupe_key, dedupe_scope, run_after, max_tries, trace, place,
             execution_id, parent_id, batch_id, created_at, timeout_s, tenant_from, expires_at, expires_s,
             queue, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, baggage, payload_notes)
        SELECT j.id, j.kind, j.payload, coalesce(j.priority, 0), j.tenant, j.dedupe_key,
               NULL, due, j.max_tries, j.trace, coalesce(j.place, 'worker'),
               j.execution_id, j.parent_id, j.batch_id, clock, j.timeout_s,
               j.tenant_from, :"schema".deadline(j.expires_at, j.expires_s, due, at), j.expires_s,
               j.queue, j.order_key, j.limit_key, j.key_concurrency, j.key_rate_count,
               j.key_rate_s, j.baggage, :notes_of(j)
        FROM unnest(new_ids, payloads, jobs) AS j(id, payload)
        CROSS JOIN LATERAL (SELECT coalesce(j.run_after, clock + make_interval(secs => coalesce(j.delay_s, 0)))) AS start(due)
        WHERE j.dedupe_key IS NULL AND :"schema".job_ok(
            j.kind, j.payload, j.dedupe_key, j.dedupe_scope, j.run_after, j.delay_s, j.max_tries, j.place, j.dedupe_window_s);
        GET DIAGNOSTICS unkeyed = ROW_COUNT;
    END IF;

    IF unkeyed < cardinality(jobs) THEN
        -- The first invalid job, if there is one, sorts before all others and ends the call.
        FOR job IN
            SELECT j.*, checked.*
            FROM unnest(new_ids, payloads, jobs) WITH ORDINALITY AS j(id, payload)
            CROSS JOIN LATERAL (
                SELECT :"schema".job_ok(j.kind, j.payload, j.dedupe_key, j.dedupe_scope, j.run_after, j.delay_s,
                                        j.max_tries, j.place, j.dedupe_window_s) IS TRUE AS valid,
                       CASE WHEN j.dedupe_scope IN ('replace', 'replace_running', 'merge', 'debounce') THEN 'queued'
                            ELSE j.dedupe_scope END AS stored_scope
                OFFSET 0  -- job_ok prints a large payload, and would otherwise be repeated for each use of `valid`.
            ) AS checked
            WHERE j.id IS NOT NULL AND (j.dedupe_key IS NOT NULL OR NOT checked.valid)
              -- The jobs without a key are checked again only if the insert has left one out.
              AND (j.dedupe_key IS NOT NULL OR unkeyed < (SELECT count(*) FROM unnest(jobs) AS g WHERE g.dedupe_key IS NULL))
            ORDER BY CASE WHEN NOT checked.valid THEN j.ordinality END NULLS LAST,
                     j.dedupe_key COLLATE "C", checked.stored_scope COLLATE "C", j.ordinality
        LOOP
            IF NOT job.valid THEN
                PERFORM :"schema".refuse_job(job.ordinality, job.kind, job.payload, job.dedupe_key, job.dedupe_scope, job.run_after,
                                             job.delay_s, job.max_tries, job.place, job.dedupe_window_s);
            END IF;
            job.run_after := coalesce(job.run_after, clock + make_interval(secs => coalesce(job.delay_s, 0)));
            cancels := job.dedupe_scope = 'replace_running';
            IF cancels THEN
                job.dedupe_scope := 'replace';
            END IF;

            -- A holder may end between the conflict and the lookup. The same key is then tried again, before any later
            -- key is taken.
            LOOP
                IF job.dedupe_scope = 'forever' THEN
                    INSERT INTO :"schema".forever_keys (dedupe_key, job_id, created_at, has_owner, tenant, shared_call)
                    VALUES (job.dedupe_key, job.id, clock, true, job.tenant, :shared_call(job, job.payload))
                    ON CONFLICT DO NOTHING;
                ELSIF job.dedupe_scope = 'throttle' THEN
                    INSERT INTO :"schema".throttle_keys AS t (dedupe_key, job_id, until, has_owner, tenant, shared_call)
                    VALUES (job.dedupe_key, job.id, clock + make_interval(secs => job.dedupe_window_s), true, job.tenant,
                            :shared_call(job, job.payload))
                    ON CONFLICT (dedupe_key) DO UPDATE
                    SET job_id = EXCLUDED.job_id, until = EXCLUDED.until, has_owner = true, tenant = EXCLUDED.tenant,
                        shared_call = EXCLUDED.shared_call
                    WHERE t.until <= clock;
                END IF;
                IF job.dedupe_scope IN ('open', 'queued') AND current_setting('transaction_isolation') <> 'read committed' THEN
                    EXIT WHEN :"schema".insert_despite_snapshot(job, clock, at);
                ELSIF job.stored_scope IN ('open', 'queued') OR FOUND THEN
                    EXIT WHEN :"schema".insert_keyed_job(job, clock, at);
                END IF;
                holder := :"schema".key_holder(job.dedupe_key, job.stored_scope);
                CONTINUE WHEN holder IS NULL;
                IF job.order_key IS NOT NULL AND previous IS NULL THEN
                    previous := ARRAY(SELECT lag(j.ordinality) OVER (PARTITION BY j.order_key ORDER BY j.ordinality)
                                      FROM unnest(jobs) WITH ORDINALITY AS j ORDER BY j.ordinality);
                END IF;
                outcome := :"schema".apply_duplicate(holder, jobs[job.ordinality], job.id, job.payload, job.ordinality,
                                                holders[previous[job.ordinality]], at);
                IF outcome = 'joined' THEN
                    holders[job.ordinality] := holder;
                    IF job.batch_id IS NOT NULL THEN
                        PERFORM :"schema".add_placeholder(job.id, jobs[job.ordinality], job.payload, holder, clock);
                    END IF;
                    EXIT;
                END IF;
            END LOOP;

            IF cancels THEN
                PERFORM :"schema".replace_started(holders[job.ordinality], job.dedupe_key);
            END IF;
            -- The next job may be its duplicate, so its dependencies are stored at once.
            IF holders[job.ordinality] = job.id AND job.after <> '{}' THEN
                PERFORM :"schema".hold_after(array_fill(1, ARRAY[cardinality(job.after)]), job.after, ARRAY[job.if_failed],
                                             ARRAY[job.id], '{t}');
            END IF;
        END LOOP;
    END IF;

    IF after_ids IS NOT NULL THEN
        PERFORM :"schema".hold_after(after_numbers, after_ids, if_failed, holders,
                                ARRAY(SELECT j.dedupe_key IS NULL FROM unnest(jobs) AS j));
    END IF;
    IF due_kinds IS NOT NULL THEN
        PERFORM :"schema".wake(due_kinds, clock);
    END IF;
    -- A worker that has muted a kind polls only its own queues, so these jobs are offered in any case.
    IF routed_kinds IS NOT NULL THEN
        PERFORM :"schema".offer_jobs(j.kind, j.queue, count(*), clock)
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

-- Adds one job, which is a new_job as JSON. add_plain_job is faster for the options that it has.
CREATE FUNCTION :"schema".add_job(options jsonb, payload jsonb, at timestamptz, OUT id uuid, OUT created boolean)
    LANGUAGE plpgsql AS $function$
DECLARE
    job :"schema".new_job := jsonb_populate_record(NULL:::"schema".new_job, options);
BEGIN
    IF jsonb_strip_nulls(options) - '{kind,priority,tenant,max_tries,trace,parent_id,timeout_s}'::text[] = '{}' THEN
        id := :"schema".add_plain_job(job.kind, payload, job.priority, job.tenant, job.max_tries, job.trace, job.parent_id,
                                      job.timeout_s, at);
        created := true;
    ELSE
        SELECT e.id, e.created INTO id, created FROM :"schema".add_jobs(ARRAY[job], ARRAY[payload], at) AS e;
    END IF;
END
$function$;

-- Adds a child job, unless its step is already stored, and returns the step. The child's key may be held by an open
-- transaction, and the timeout keeps that from delaying other steps for long. If the child is an existing job,
-- the step's result is false, or the task that was asked for if that job belongs to another.
CREATE FUNCTION :"schema".add_child(of_job uuid, of_epoch bigint, of_name text, of_number integer, options jsonb,
    payload jsonb, at timestamptz) RETURNS :"schema".steps
    LANGUAGE plpgsql SET lock_timeout = '500ms' SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    clock  timestamptz := coalesce(at, now());
    child  record;
    task   text;
    stored :"schema".steps;
BEGIN
    IF options ? 'order_key' THEN
        IF (SELECT o.order_key FROM :"schema".open_jobs AS o WHERE o.id = of_job) = options ->> 'order_key' THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
                MESSAGE = 'rota: a child with the order_key of its parent could not start before the parent has ended';
        END IF;
    END IF;
    IF NOT :"schema".begin_step(of_job, of_epoch, of_name, of_number, 'spawn', clock) THEN
        SELECT s.* INTO stored FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
        RETURN stored;
    END IF;
    child := :"schema".add_job(options || jsonb_build_object('parent_id', of_job), payload, at);
    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, step)
    VALUES (of_job, child.id, 1, 'spawn', of_name) RETURNING kind INTO task;
    UPDATE :"schema".steps AS s
    SET state = 'done', ended_at = clock, child_id = child.id,
        result = CASE WHEN task <> options ->> 'kind' THEN (options -> 'kind')::text WHEN NOT child.created THEN 'false' END
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO stored;
    RETURN stored;
END
$function$;

-- False if the setting "rota.notify" is off. Workers then find the transaction's work by polling.
CREATE FUNCTION :"schema".may_notify() RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN lower(coalesce(current_setting('rota.notify', true), '')) NOT IN ('off', 'false', 'no', '0');
END
$$;
