-- Start conditions: a job's queue, its deadline, its order key and the limits of its key.

-- The timers and notes of the admission, which is the function admit. It deletes a row at the time `until`, and then
-- examines the row's key. A row without a reason is only such a timer. Completions only add rows, so none waits for another.
-- A null key stands for all limit keys.
--   type      key           reason             Until then
--   order     an order key  failed             The failed job job_id blocks the key, until it is retried, skipped or deleted.
--                           stopping           A cancelled job may still be running, so the next one waits.
--   serial    a serial key  stopping           The same for the next job of a unique key: see serial_keys.sql.
--   limit     a limit key   stopping           Such a job still counts against the key's concurrency.
--                           started            A start counts against the key's rate.
--                           backoff            No job of the key starts: see hold_key.
--   priority  ''                               A duplicate's priority is yet to be given to job_id: see priority_requests.
--   contest   a limit key   limit              A parked job may deserve an admitted job's slot: see assign_places.
--   cursor    a key         order or limit     Scans of the key start at a stored position: see save_key_cursors.
--             ''            all                The admission's own scans start at due_at.
--   unserved  ''            a queue and kind   No worker can run the parked job job_id: see passed_over_jobs.
--   pause     a pause       ends               The pause lasts. Deleting the row puts its jobs back: see review_paused_jobs.
--                           replaced           Nothing: the pause has a new end.
CREATE TABLE :"schema".key_holds (
    id           bigint      GENERATED ALWAYS AS IDENTITY,
    until        timestamptz NOT NULL,
    type         text        NOT NULL,
    key          text COLLATE "C",
    reason       text,
    job_id       uuid,
    starts       integer,  -- how many starts the row stands for; null: one
    priority     integer,  -- of the types priority and cursor
    due_at       timestamptz,  -- this and the rest belong to the type cursor
    admitted     uuid[],
    open_xacts   xid8[],
    next_xact    xid8,
    server_start timestamptz,
    PRIMARY KEY (until, id)
) WITH (autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_cost_delay = 0);
CREATE INDEX key_holds_key ON :"schema".key_holds (key, type, reason, until) WHERE reason IS NOT NULL;

-- When a worker next has to expire a job or examine a key, or null. Work that is before the cursor of all keys is found
-- when that cursor ends.
CREATE FUNCTION :"schema".conditions_due_at()
    RETURNS timestamptz LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_sort = off SET jit = off
        SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (
        SELECT nullif(least(
            (SELECT h.until FROM :"schema".key_holds AS h WHERE h.until >= span.since ORDER BY h.until LIMIT 1),
            (SELECT o.run_after FROM :"schema".open_jobs AS o
             WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND :unindexed(o.state) = 'queued'
               AND o.run_after >= span.since AND o.run_after < span.until
             ORDER BY o.run_after LIMIT 1),
            (SELECT o.expires_at FROM :"schema".open_jobs AS o
             WHERE o.expires_at BETWEEN span.since AND span.until AND o.started_at IS NULL AND :unindexed(o.state) = 'queued'
             ORDER BY o.expires_at LIMIT 1),
            span.until), :never)
        FROM (SELECT coalesce(min(c.due_at), '-infinity') AS since, coalesce(min(c.until), :never) AS until
              FROM :"schema".key_cursor('', 'all', now()) AS c) AS span);
END
$$;

-- Adds one job with start conditions: enqueue_with('send', '{}', queue => 'urgent', expires_s => 60). The other
-- parameters are those of enqueue and enqueue_after.
CREATE FUNCTION :"schema".enqueue_with(kind text, payload jsonb DEFAULT '{}'::jsonb, queue text DEFAULT NULL,
    expires_at timestamptz DEFAULT NULL, expires_s double precision DEFAULT NULL, order_key text DEFAULT NULL,
    limit_key text DEFAULT NULL, key_concurrency integer DEFAULT NULL, key_rate_count integer DEFAULT NULL,
    key_rate_s double precision DEFAULT NULL, priority integer DEFAULT NULL, tenant text DEFAULT NULL,
    dedupe_key text DEFAULT NULL, dedupe_scope text DEFAULT NULL, run_after timestamptz DEFAULT NULL,
    delay_s double precision DEFAULT NULL, max_tries integer DEFAULT NULL, trace text DEFAULT NULL,
    parent_id uuid DEFAULT NULL, dedupe_window_s double precision DEFAULT NULL, timeout_s double precision DEFAULT NULL,
    after uuid[] DEFAULT NULL, if_failed text DEFAULT 'cancel'::text, metadata jsonb DEFAULT NULL, OUT id uuid,
    OUT created boolean) RETURNS record
    LANGUAGE plpgsql AS $function$
BEGIN
    IF jsonb_typeof(metadata) <> 'object' OR octet_length(metadata::text) > 8192 OR metadata ? '$notes' THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = 'rota: a job of this enqueue has invalid metadata: give a JSON object of at most 8 KiB, without the key $notes';
    ELSIF metadata <> '{}' THEN
        trace := concat(split_part(trace, chr(10), 1), chr(10), metadata);
    END IF;
    IF dedupe_key IS NOT NULL THEN
        dedupe_scope := coalesce(dedupe_scope, 'open');
    END IF;
    PERFORM :"schema".check_job(1, payload, priority, tenant, run_after, trace);
    IF after IS NULL AND if_failed <> 'cancel' THEN
        PERFORM :"schema".check_after(NULL, NULL, ARRAY[if_failed], 1);
    END IF;
    SELECT e.id, e.created INTO id, created
    FROM (SELECT kind, queue, expires_at, expires_s, order_key, limit_key, key_concurrency, key_rate_count, key_rate_s,
                 priority, tenant, dedupe_key, dedupe_scope, run_after, delay_s, max_tries, trace, parent_id,
                 dedupe_window_s, timeout_s, after, if_failed) AS job
    CROSS JOIN :"schema".add_job(to_jsonb(job), payload, NULL) AS e;
END
$function$;

-- Up to `most` due jobs that name one of these queues, apart from those of tenants that are `allowed` none. It is inlined.
CREATE FUNCTION :"schema".due_in_queues(of_kind text, queues text[], most bigint, allowed jsonb)
    RETURNS TABLE (queue text, tenant text) LANGUAGE sql STABLE AS $$
    SELECT q.name, o.tenant FROM unnest(queues) AS q(name) CROSS JOIN LATERAL (
        SELECT o.tenant FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.kind = of_kind AND o.queue IS NOT NULL
          AND o.queue COLLATE "C" BETWEEN q.name AND q.name
          AND o.run_after <= statement_timestamp()
          AND :"schema".is_claimable(o, statement_timestamp(), NULL, NULL, '{}')
          AND (allowed ->> o.tenant) IS DISTINCT FROM '0' OFFSET 0) AS o
    LIMIT most
$$;

-- Those of these queues (null: all that a kind's queued jobs name) in which the kind is not paused. It is inlined.
CREATE FUNCTION :"schema".unpaused_queues(of_kind text, queues text[]) RETURNS SETOF text LANGUAGE sql STABLE AS $$
    SELECT name FROM unnest(coalesce(queues, ARRAY(SELECT q.queue FROM :"schema".named_queues(of_kind) AS q))) AS name
    WHERE NOT :"schema".is_queue_paused(of_kind, name, statement_timestamp())
$$;

-- Like count_startable, for the jobs that name one of these queues (null: any).
CREATE FUNCTION :"schema".count_in_queues(of_kind text, queues text[], room bigint, allowed jsonb, tenant_limit bigint)
    RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    most CONSTANT bigint := room + CASE WHEN tenant_limit IS NULL THEN 0 ELSE 1000 END;
BEGIN
    queues := ARRAY(SELECT * FROM :"schema".unpaused_queues(of_kind, queues));
    RETURN least(room, (
        SELECT coalesce(sum(head.jobs), 0) FROM (
            SELECT least(count(*), CASE WHEN due.tenant <> ''
                                        THEN coalesce((allowed ->> due.tenant)::bigint, tenant_limit) END) AS jobs
            FROM :"schema".due_in_queues(of_kind, queues, most, allowed) AS due
            GROUP BY due.tenant) AS head));
END
$$;

-- Like count_startable_chunks, for the same jobs. A chunk has one tenant, and each queue may have workers of its own.
CREATE FUNCTION :"schema".count_chunks_in_queues(of_kind text, queues text[], room bigint, allowed jsonb,
    tenant_limit bigint, size bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    most CONSTANT bigint := room * size + CASE WHEN tenant_limit IS NULL THEN 0 ELSE 1000 END;
BEGIN
    queues := ARRAY(SELECT * FROM :"schema".unpaused_queues(of_kind, queues));
    RETURN least(room, (
        SELECT coalesce(sum(head.calls), 0) FROM (
            SELECT least(sum(part.calls), CASE WHEN part.tenant <> ''
                                               THEN coalesce((allowed ->> part.tenant)::bigint, tenant_limit) / size END) AS calls
            FROM (SELECT due.tenant, ceil(count(*)::numeric / size) AS calls
                  FROM :"schema".due_in_queues(of_kind, queues, most, allowed) AS due
                  GROUP BY due.tenant, due.queue) AS part
            GROUP BY part.tenant) AS head));
END
$$;

-- A job with a key has ended or was deleted. One that has failed holds its order key, unless it is a run of a pass.
CREATE FUNCTION :"schema".keyed_job_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    blocks   boolean;
    stopping text;
    free_at  timestamptz;
    kept_key text;
BEGIN
    -- Starting these plain statements takes less time than starting one with a join.
    SELECT e.state = 'failed' AND e.order_key <> 'pass:' || e.kind,
           CASE WHEN e.runs_until IS NOT NULL THEN 'stopping' END, coalesce(e.runs_until, e.finished_at), e.serial_key
    INTO blocks, stopping, free_at, kept_key FROM :"schema".ended_jobs AS e WHERE e.id = OLD.id;
    free_at := coalesce(free_at, now());
    IF OLD.serial_key IS NOT NULL THEN
        -- An older snapshot may lack the next job. examine_serial_keys covers one that has not committed yet.
        IF stopping IS NOT NULL OR current_setting('transaction_isolation') <> 'read committed'
           OR :"schema".has_other_job(OLD.serial_key, OLD.id) THEN
            PERFORM :"schema".free_serial_key(OLD, free_at, stopping);
        END IF;
        IF kept_key IS NULL OR starts_with(kept_key, 'open:') THEN
            PERFORM :"schema".keep_keys_for_retry(OLD);
        END IF;
    END IF;
    IF OLD.limit_key IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES (free_at, 'limit', OLD.limit_key, stopping, CASE WHEN OLD.state = 'leased' THEN OLD.id END);
    END IF;
    IF blocks AND OLD.has_turn IS NOT FALSE THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES ('infinity', 'order', OLD.order_key, 'failed', OLD.id);
    ELSIF OLD.order_key IS NOT NULL THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
        VALUES (free_at, 'order', OLD.order_key, stopping, OLD.id);
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER keyed_job_ended AFTER DELETE ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(OLD.order_key, OLD.limit_key, OLD.serial_key) IS NOT NULL) EXECUTE FUNCTION :"schema".keyed_job_ended();

-- A job that is parked or admitted was claimed, requeued or changed. Unless it is running, it must be examined again.
CREATE FUNCTION :"schema".keyed_job_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
    IF NEW.state = 'leased' THEN
        IF OLD.state = 'queued' AND NEW.key_rate_s IS NOT NULL THEN
            INSERT INTO :"schema".key_holds (until, type, key, reason, job_id)
            VALUES (NEW.started_at + make_interval(secs => NEW.key_rate_s), 'limit', NEW.limit_key, 'started', NEW.id);
        END IF;
        RETURN NULL;
    ELSIF OLD.state = 'leased' OR OLD.run_after <> NEW.run_after THEN
        UPDATE :"schema".open_jobs AS o SET key_stage = NULL, parked_at = NULL WHERE o.id = NEW.id;
    ELSIF NEW.limit_key IS NOT NULL
          AND (NEW.priority, NEW.queue, NEW.tenant, NEW.limit_key, NEW.key_concurrency, NEW.key_rate_count) IS DISTINCT FROM
              (OLD.priority, OLD.queue, OLD.tenant, OLD.limit_key, OLD.key_concurrency, OLD.key_rate_count) THEN
        UPDATE :"schema".open_jobs AS o SET key_stage = nullif(o.key_stage, 'admitted'), key_xact = DEFAULT WHERE o.id = NEW.id;
    ELSE
        RETURN NULL;
    END IF;
    INSERT INTO :"schema".key_holds (until, type, key)
    SELECT least(coalesce(OLD.parked_at, OLD.started_at, OLD.run_after), now()), 'limit', key
    FROM unnest(ARRAY[OLD.limit_key, nullif(NEW.limit_key, OLD.limit_key)]) AS key WHERE key IS NOT NULL;
    RETURN NULL;
END
$$;
CREATE TRIGGER keyed_job_changed AFTER UPDATE OF state, run_after, priority, queue, tenant, limit_key
    ON :"schema".open_jobs FOR EACH ROW WHEN (OLD.key_stage = NEW.key_stage) EXECUTE FUNCTION :"schema".keyed_job_changed();

-- A failed job with an order key was retried or deleted.
CREATE FUNCTION :"schema".blocking_job_removed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $function$
BEGIN
    DELETE FROM :"schema".key_holds AS h
    WHERE h.key = OLD.order_key AND h.type = 'order' AND h.reason = 'failed' AND h.job_id = OLD.id;
    INSERT INTO :"schema".key_holds (until, type, key) VALUES (OLD.finished_at, 'order', OLD.order_key);
    RETURN NULL;
END
$function$;
CREATE TRIGGER blocking_job_removed AFTER DELETE ON :"schema".ended_jobs FOR EACH ROW
    WHEN (OLD.order_key IS NOT NULL AND OLD.state = 'failed') EXECUTE FUNCTION :"schema".blocking_job_removed();

-- While a pass has retried runs, its open run shares their order key, so that no two runs overlap. A run that has
-- started holds the key. The statement that adds the next run also updates the pass.
CREATE FUNCTION :"schema".order_open_run() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o
    SET order_key = o.dedupe_key, key_xact = DEFAULT, has_turn = CASE WHEN o.lease_epoch > 0 THEN true END,
        key_stage = CASE WHEN o.state = 'leased' THEN 'admitted' END
    WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || NEW.name AND o.order_key IS NULL
      AND EXISTS (SELECT FROM :"schema".open_jobs AS retried WHERE retried.order_key = 'pass:' || NEW.name);
    RETURN NULL;
END
$$;
CREATE TRIGGER order_open_run AFTER INSERT OR UPDATE ON :"schema".passes
    FOR EACH ROW EXECUTE FUNCTION :"schema".order_open_run();

-- Fires that trigger if a run was retried. The update waits for a transaction that is adding the next run.
CREATE FUNCTION :"schema".pass_run_removed() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    UPDATE :"schema".passes AS p SET extra = p.extra
    WHERE p.name = OLD.kind AND EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.id = OLD.id);
    RETURN NULL;
END
$$;
CREATE TRIGGER pass_run_removed AFTER DELETE ON :"schema".ended_jobs FOR EACH ROW
    WHEN (OLD.state <> 'done' AND coalesce(OLD.dedupe_key, OLD.order_key) = 'pass:' || OLD.kind)
    EXECUTE FUNCTION :"schema".pass_run_removed();

-- Paused jobs take no place in the limits of their key, so all such keys are examined when a pause begins or ends.
CREATE FUNCTION :"schema".pause_changed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $function$
BEGIN
    INSERT INTO :"schema".key_holds (until, type)
    SELECT at, 'limit' FROM unnest(ARRAY[coalesce(NEW.paused_at, OLD.paused_at), NEW.until]) AS at WHERE isfinite(at);
    RETURN NULL;
END
$function$;
CREATE TRIGGER pause_changed AFTER INSERT OR UPDATE OR DELETE ON :"schema".pauses FOR EACH ROW
    EXECUTE FUNCTION :"schema".pause_changed();
CREATE TRIGGER pause_changed AFTER INSERT OR UPDATE OR DELETE ON :"schema".queue_pauses
    FOR EACH ROW EXECUTE FUNCTION :"schema".pause_changed();
