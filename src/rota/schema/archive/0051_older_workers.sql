-- A worker never starts a job that needs a later release. docs/adr/0022-rolling-upgrades.md explains the design.
-- A program is identified by a migration: 26 is release 0.2.0 or earlier, and 50 is release 0.3.0.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN needs         text,         -- a feature of its task that the producer knew and no other column shows
    ADD COLUMN set_aside_for integer,      -- the program that it needs, while it is kept out of an older worker's way
    ADD COLUMN set_aside_due timestamptz;  -- its run_after before that
ALTER TABLE :"schema".ended_jobs ADD COLUMN needs text;
ALTER TABLE :"schema".servers
    ADD COLUMN program integer;  -- null up to release 0.3.0: see live_programs

-- The jobs that check_claim has refused in transactions that are still open.
CREATE UNLOGGED TABLE :"schema".refused_claims (
    job_id  uuid PRIMARY KEY,
    kind    text NOT NULL,
    program integer NOT NULL  -- of the worker
);

-- The live workers that claim a kind's jobs in this queue (null: none), or in any queue if it is 'all'.
-- The 60 seconds are LIVE_S of rota.queue.servers. Release 0.3.0 is the first that registers its settings.
CREATE FUNCTION :"schema".live_programs(kind text, queue text) RETURNS TABLE (holder text, program integer)
    LANGUAGE sql STABLE AS $function$
    SELECT s.holder, coalesce(s.program, CASE WHEN s.settings IS NULL THEN 26 ELSE 50 END) FROM :"schema".servers AS s
    WHERE s.seen_at >= now() - interval '60 seconds' AND NOT s.draining AND s.kinds ? kind
      AND CASE WHEN queue IS NULL THEN (s.facts -> 'guest_kinds' ? kind) IS NOT TRUE
               ELSE queue = 'all' OR string_to_array(s.role, ', ') && ARRAY[queue, 'all'] END
$function$;

-- The oldest program that supports a feature of job_needs or line_needs. All of them are from release 0.3.0.
CREATE FUNCTION :"schema".program_for(feature text) RETURNS integer LANGUAGE sql IMMUTABLE AS $function$
    SELECT CASE WHEN feature IS NULL THEN 0 ELSE 50 END
$function$;

-- The newest feature that a job itself needs from a worker, or null.
CREATE FUNCTION :"schema".job_needs(job :"schema".open_jobs) RETURNS text LANGUAGE plpgsql STABLE AS $function$
BEGIN
    RETURN CASE
        WHEN job.needs IS NOT NULL THEN job.needs
        WHEN job.order_key IS NOT NULL THEN 'order_key'
        WHEN job.limit_key IS NOT NULL THEN 'key_limit'
        WHEN job.queue IS NOT NULL THEN 'queue'
        -- Any worker may start a pass in time. Otherwise its queued run would stop it after a rollback.
        WHEN job.expires_at IS NOT NULL AND job.started_at IS NULL
             AND (job.expires_at > now() AND job.dedupe_key = 'pass:' || job.kind) IS NOT TRUE THEN 'expires'
        WHEN job.once_epoch IS NOT NULL THEN 'at_most_once'
        WHEN job.compensates THEN 'compensate'
        WHEN EXISTS (SELECT FROM :"schema".mailboxes AS m WHERE m.job_id = job.id) THEN 'messages'
        WHEN job.lease_epoch = 0 THEN NULL
        WHEN EXISTS (SELECT FROM :"schema".streams AS s WHERE s.job_id = job.id) THEN 'streams'
        ELSE (SELECT CASE s.type WHEN 'receive' THEN 'messages' ELSE 'interrupted steps' END FROM :"schema".steps AS s
              WHERE s.job_id = job.id AND (s.type = 'receive' OR s.abandoned OR s.state = 'cancelled'
                                           OR s.type = 'join' AND s.state = 'timed_out') LIMIT 1) END;
END
$function$;

-- The same for all jobs in its line, which is its kind or its webhook target. Such a need can end at any time.
CREATE FUNCTION :"schema".line_needs(job :"schema".open_jobs) RETURNS text LANGUAGE plpgsql STABLE AS $function$
DECLARE
    feature text;
BEGIN
    feature := coalesce(
        (SELECT 'rota limit' FROM :"schema".limit_overrides AS v WHERE v.kind = job.kind),
        (SELECT min(s.declared -> job.kind ->> 'needs') FROM :"schema".servers AS s
         WHERE s.program IS NOT NULL AND s.seen_at >= now() - interval '60 seconds'));
    IF feature IS NULL AND job.kind = 'rota.webhook' THEN
        RETURN (
            SELECT CASE WHEN t.header_names <> '{}' THEN 'webhook headers'
                        WHEN t.rate_per_second IS NOT NULL THEN 'a webhook rate'
                        WHEN t.backoff_until > now() THEN 'a webhook backoff' END
            FROM :"schema".webhook_event_deliveries AS d JOIN :"schema".webhook_targets AS t ON t.id = d.target_id
            WHERE d.id = :"schema".webhook_delivery_of(job.payload) AND t.disabled_at IS NULL);
    END IF;
    RETURN feature;
END
$function$;

-- Leaves a job out of a claim whose worker is too old for it. A claim states its program in the setting rota.program,
-- and the trigger skips the programs that support everything.
CREATE FUNCTION :"schema".check_claim() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $function$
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
        RETURN NEW;
    END IF;
    -- Newer workers get a second to claim it before it is set aside.
    IF OLD.run_after < now() - interval '1 second' THEN
        INSERT INTO :"schema".refused_claims VALUES (OLD.id, OLD.kind, program) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$function$;
CREATE TRIGGER check_claim BEFORE UPDATE OF lease_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(current_setting('rota.program', true), '') COLLATE "C" < '0050')
    EXECUTE FUNCTION :"schema".check_claim();

-- An older worker would find the same refused jobs with every claim. If other jobs may be behind them, this makes them
-- due in the year 9999. It runs at the commit, because a trigger must not change the other rows of its statement.
CREATE FUNCTION :"schema".set_aside() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $function$
DECLARE
    most CONSTANT integer := 1000;
    refused uuid[];
BEGIN
    WITH handled AS (DELETE FROM :"schema".refused_claims AS r WHERE r.kind = NEW.kind RETURNING r.job_id)
    SELECT array_agg(handled.job_id) INTO refused FROM handled;
    IF refused IS NULL
       OR NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' set aside ' || NEW.kind, 0))
       OR EXISTS (SELECT FROM :"schema".key_holds AS h
                  WHERE h.key = NEW.kind AND h.type = 'kind' AND h.reason = 'offered' AND h.until > now()) THEN
        RETURN NULL;
    END IF;
    WITH head AS MATERIALIZED (
        SELECT due.* FROM :"schema".queued_priorities(NEW.kind) AS level(priority) CROSS JOIN LATERAL (
            SELECT o.id, :"schema".program_for(:"schema".job_needs(o)) > NEW.program AS is_refused
            FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = NEW.kind AND o.priority = level.priority
              AND o.run_after <= now()
              AND (o.tenant IS NULL OR o.tenant <> ALL (ARRAY(
                  SELECT p.name FROM :"schema".pauses AS p
                  WHERE p.scope = 'tenant' AND (p.until IS NULL OR p.until > now()))))
            ORDER BY o.run_after, o.id LIMIT most
        ) AS due
        LIMIT most
    )
    UPDATE :"schema".open_jobs AS j
    SET set_aside_for = :"schema".program_for(:"schema".job_needs(j)), set_aside_due = j.run_after,
        run_after = '9999-01-01 00:00+00'
    WHERE (SELECT count(*) = most OR NOT bool_and(head.is_refused) FROM head) AND j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.id = ANY (refused || ARRAY(SELECT head.id FROM head WHERE head.is_refused))
          AND o.state || '' = 'queued' AND o.run_after <= now()
        FOR NO KEY UPDATE SKIP LOCKED));
    IF FOUND THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason)
        SELECT now() + interval '1 second', 'kind', NEW.kind, 'set_aside'
        WHERE NOT EXISTS (SELECT FROM :"schema".key_holds AS h
                          WHERE h.key = NEW.kind AND h.type = 'kind' AND h.reason = 'set_aside');
        PERFORM pg_notify(:'channel', NEW.kind);
    END IF;
    RETURN NULL;
END
$function$;
CREATE CONSTRAINT TRIGGER set_aside AFTER INSERT ON :"schema".refused_claims DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION :"schema".set_aside();

-- The jobs of a kind that are set aside.
CREATE FUNCTION :"schema".jobs_set_aside(of_kind text) RETURNS SETOF :"schema".open_jobs
    LANGUAGE sql STABLE AS $function$
    SELECT aside.* FROM :"schema".queued_priorities(of_kind) AS level(priority) CROSS JOIN LATERAL (
        SELECT o.* FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority
          AND o.run_after = '9999-01-01 00:00+00' AND o.set_aside_for IS NOT NULL OFFSET 0
    ) AS aside
$function$;

-- Puts jobs that were set aside back in their places, when admit_jobs deletes the hold of their kind. While an older
-- worker is live, these are only the jobs that a newer one could claim, and they are offered for a second.
CREATE FUNCTION :"schema".put_back() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $function$
DECLARE
    oldest integer := (SELECT min(w.program) FROM :"schema".live_programs(OLD.key, 'all') AS w);
BEGIN
    IF OLD.reason = 'offered' THEN
        PERFORM pg_notify(:'channel', OLD.key);
        RETURN NULL;
    END IF;
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' set aside ' || OLD.key, 0));
    UPDATE :"schema".open_jobs AS j SET run_after = j.set_aside_due, set_aside_due = NULL, set_aside_for = NULL
    WHERE j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.set_aside_for IS NOT NULL AND o.id = ANY (ARRAY(
            SELECT unnest(line.ids[:CASE WHEN oldest < line.program THEN 1000 ELSE 10000 END])
            FROM (SELECT a.queue, a.set_aside_for AS program,
                         array_agg(a.id ORDER BY a.priority DESC, a.set_aside_due, a.id) AS ids
                  FROM :"schema".jobs_set_aside(OLD.key) AS a GROUP BY 1, 2 OFFSET 0) AS line
            WHERE (oldest < line.program) IS NOT TRUE
               OR EXISTS (SELECT FROM :"schema".live_programs(OLD.key, line.queue) AS w WHERE w.program >= line.program)))
        FOR NO KEY UPDATE SKIP LOCKED));
    IF FOUND THEN
        INSERT INTO :"schema".key_holds (until, type, key, reason)
        VALUES (clock_timestamp() + interval '1 second', 'kind', OLD.key, 'offered');
        PERFORM pg_notify(:'channel', OLD.key);
    END IF;
    INSERT INTO :"schema".key_holds (until, type, key, reason)
    SELECT clock_timestamp() + interval '2.5 seconds', 'kind', OLD.key, 'set_aside'
    FROM :"schema".jobs_set_aside(OLD.key) LIMIT 1;
    RETURN NULL;
END
$function$;
CREATE TRIGGER put_back AFTER DELETE ON :"schema".key_holds FOR EACH ROW WHEN (OLD.type = 'kind')
    EXECUTE FUNCTION :"schema".put_back();

-- A job that gets a new start time is not set aside any more.
CREATE FUNCTION :"schema".set_aside_job_moved() RETURNS trigger LANGUAGE plpgsql AS $function$
BEGIN
    IF NEW.run_after <> OLD.run_after THEN
        NEW.set_aside_for := NULL;
        NEW.set_aside_due := NULL;
    END IF;
    RETURN NEW;
END
$function$;
CREATE TRIGGER set_aside_job_moved BEFORE UPDATE OF run_after ON :"schema".open_jobs FOR EACH ROW
    WHEN (OLD.set_aside_for IS NOT NULL) EXECUTE FUNCTION :"schema".set_aside_job_moved();

-- For rota jobs why and rota doctor: what these queued jobs need, if a live worker of their kind is too old for them or
-- they are set aside. is_served tells whether a live worker could run the job.
CREATE FUNCTION :"schema".unmet_needs(ids uuid[])
    RETURNS TABLE (kind text, feature text, program integer, too_old text[], is_served boolean, set_aside_due timestamptz)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $function$
    SELECT o.kind, need.feature, need.program, older.holders,
           EXISTS (SELECT FROM :"schema".live_programs(o.kind, o.queue) AS w WHERE w.program >= need.program),
           greatest(o.set_aside_due, CASE WHEN o.set_aside_for IS NOT NULL THEN timestamptz '0001-01-02 00:00+00' END)
    FROM :"schema".open_jobs AS o CROSS JOIN LATERAL (
        SELECT feature, :"schema".program_for(feature) AS program
        FROM unnest(ARRAY[:"schema".job_needs(o), :"schema".line_needs(o)]) AS feature ORDER BY 2 DESC LIMIT 1
    ) AS need CROSS JOIN LATERAL (
        SELECT coalesce(array_agg(w.holder ORDER BY w.holder), '{}') AS holders
        FROM :"schema".live_programs(o.kind, 'all') AS w WHERE w.program < need.program
    ) AS older
    WHERE o.id = ANY (ids) AND o.state || o.place = 'queuedworker' AND need.feature IS NOT NULL
      AND (older.holders <> '{}' OR o.set_aside_for IS NOT NULL)
$function$;

REVOKE EXECUTE ON FUNCTION :"schema".check_claim, :"schema".set_aside, :"schema".put_back FROM PUBLIC;

-- The roles that can explain jobs keep that ability, also where PUBLIC has no EXECUTE.
DO $$
DECLARE
    reader text;
BEGIN
    FOR reader IN
        SELECT a.grantee::regrole::text FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'servers'
          AND a.grantee NOT IN (0, c.relowner) AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION :"schema".unmet_needs TO %s', reader);
    END LOOP;
END $$;
