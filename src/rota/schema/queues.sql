-- Pauses and statistics of queues. A job's queue is the one that it names, or else each role of its kind.

-- The pauses of queues. Those of kinds and tenants are in `pauses`.
CREATE TABLE :"schema".queue_pauses (
    name      text PRIMARY KEY,
    note      text,
    paused_by text NOT NULL,
    paused_at timestamptz NOT NULL,
    until     timestamptz,
    guessed   boolean NOT NULL DEFAULT false  -- from `rota pause NAME`, beside the pause of an unknown kind of that name
);

-- The jobs that are set aside for a pause, in the order in which they are put back. A row may outlast its job.
CREATE TABLE :"schema".paused_jobs (
    pause    text COLLATE "C" NOT NULL,  -- tenant:NAME or queue:NAME
    urgency  bigint NOT NULL,  -- the negated priority
    due_at   timestamptz NOT NULL,
    job_id   uuid NOT NULL,
    PRIMARY KEY (pause, urgency, due_at, job_id)
);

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

-- Those of these kinds that the responsible workers do not have in their program, as after a forgotten import or a
-- rename. Starting more such workers would not help. The log, rota doctor, rota jobs why and the metrics share this rule.
--
-- A row names a queue with queued jobs of the kind, and their first start time. That queue has live workers, and none of
-- them has the kind. A row with a null queue stands for the jobs that name none, whether or not there are any.
-- A draining worker serves no queue, but still has its kinds, because its successor probably has them too.
-- With the statistics of a table in which no job named a queue, a plan with a sort would read the backlog for each queue.
CREATE FUNCTION :"schema".unknown_tasks(of_kinds text[], live_since timestamptz)
    RETURNS TABLE (kind text, queue text, run_after timestamptz)
    LANGUAGE plpgsql STABLE SET enable_sort = off SET enable_incremental_sort = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH worker AS MATERIALIZED (
        SELECT s.draining, s.kinds || coalesce(s.declared, '{}') AS tasks, jsonb_object(names, names) AS queues,
               cardinality(names) <= 20 AS has_few_queues,
               jsonb_path_query_array(s.declared, '$.*.roles[*]') AS programs_queues
        FROM (SELECT DISTINCT s.draining, s.role, s.kinds, s.declared FROM :"schema".servers AS s
              WHERE s.seen_at >= live_since) AS s
        CROSS JOIN string_to_array(s.role, ', ') AS names
    ), lacking AS MATERIALIZED (
        -- A worker is responsible for the queues that it names. Beyond those, the kind may be another program's: if a
        -- live worker has it, or if it was declared for queues in which this program has no task.
        SELECT task.kind, w.queues, w.has_few_queues,
               NOT EXISTS (SELECT FROM worker AS other WHERE other.tasks ? task.kind)
               AND NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d
                               WHERE d.kind = task.kind AND NOT w.programs_queues ?| d.roles) AS is_responsible
        FROM unnest(of_kinds) AS task(kind) JOIN worker AS w ON NOT w.draining AND NOT w.tasks ? task.kind
        WHERE task.kind <> :message_kind
    )
    SELECT lacking.kind, NULL::text, NULL::timestamptz FROM lacking WHERE lacking.is_responsible
    UNION
    SELECT lacking.kind, named.queue, named.run_after
    FROM lacking CROSS JOIN LATERAL (
        -- Looking up a few queues is cheaper than listing the thousands that another program may have.
        SELECT own.queue, first.run_after FROM jsonb_object_keys(lacking.queues) AS own(queue) CROSS JOIN LATERAL (
            SELECT o.run_after FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = lacking.kind
              AND o.queue COLLATE "C" BETWEEN own.queue AND own.queue
            ORDER BY o.queue COLLATE "C", o.run_after LIMIT 1
        ) AS first
        WHERE lacking.has_few_queues
        UNION ALL
        SELECT * FROM :"schema".named_queues(lacking.kind) AS q WHERE NOT lacking.has_few_queues AND lacking.queues ? q.queue
        UNION ALL
        SELECT * FROM :"schema".named_queues(lacking.kind) WHERE lacking.is_responsible AND lacking.queues ? 'all'
    ) AS named
    WHERE NOT EXISTS (SELECT FROM worker AS other
                      WHERE other.tasks ? lacking.kind AND other.queues ?| ARRAY[named.queue, 'all']);
END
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

-- The same as is_paused, for the pauses of queues alone.
CREATE FUNCTION :"schema".is_queue_paused(kind text, queue text, at timestamptz) RETURNS boolean
    LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".pauses_of_job(kind, NULL, queue, at) AS p WHERE p.scope = 'queue');
END
$$;

-- The argument of in_paused_queue, with which a scan reads the pauses once: the queue_label (see fragments.sql)
-- of every job in a paused queue. A sequential scan of an empty table reads no page.
CREATE FUNCTION :"schema".paused_queues(at timestamptz) RETURNS text[]
    LANGUAGE plpgsql STABLE SET enable_seqscan = on AS $$
DECLARE
    names text[];
BEGIN
    -- Every claim calls this, and the plan of active_pauses would be a tenth of its time.
    IF NOT EXISTS (SELECT FROM :"schema".queue_pauses) THEN
        RETURN '{}';
    END IF;
    names := ARRAY(SELECT p.name FROM :"schema".active_pauses(at) AS p WHERE p.scope = 'queue');
    IF names = '{}' THEN
        RETURN names;
    END IF;
    RETURN names || ARRAY(SELECT :queue_label(NULL, d.kind) FROM :"schema".default_queues() AS d WHERE d.queue = ANY (names));
END
$$;

CREATE FUNCTION :"schema".in_paused_queue(kind text, queue text, paused text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT :queue_label(queue, kind) = ANY (paused)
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
CREATE FUNCTION :"schema".is_claimable(job :"schema".open_jobs, at timestamptz, queues text[], guests text[], paused text[])
    RETURNS boolean LANGUAGE sql STABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN job.expires_at <= at AND job.started_at IS NULL THEN false
                WHEN job.key_stage IS NULL AND coalesce(job.order_key, job.limit_key) IS NOT NULL THEN false
                WHEN :"schema".in_paused_queue(job.kind, job.queue, paused) THEN false
                WHEN job.dedupe_scope = 'queued' AND :"schema".awaits_commit(job.id) THEN false
                WHEN :job_ahead(job, at) IS NOT NULL THEN false
                WHEN :"schema".is_left_to_new_worker(job) THEN false  -- see previous_release.sql
                WHEN queues IS NULL THEN true
                WHEN job.queue IS NULL THEN job.kind <> ALL (guests)
                ELSE job.queue = ANY (queues) END
$$;

-- Claims step over the due jobs of paused tenants and queues one by one. If 500 of the first 2,000 jobs of one of these
-- kinds are such jobs, or their pause has set jobs aside before, this sets their run_after to never. Returns their number.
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
                UPDATE :"schema".open_jobs AS j SET set_aside_due = j.run_after, run_after = :never
                WHERE j.id = ANY (ARRAY(
                    SELECT o.id FROM :"schema".open_jobs AS o
                    WHERE o.id = ANY (held.ids) AND :unindexed(o.state) = 'queued' AND o.run_after <= now()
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

-- A job that gets a new start time, queue or tenant is not set aside any more.
CREATE FUNCTION :"schema".set_aside_job_moved()
    RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF (NEW.run_after, NEW.queue, NEW.tenant) IS DISTINCT FROM (OLD.run_after, OLD.queue, OLD.tenant) THEN
        NEW.run_after := coalesce(nullif(NEW.run_after, OLD.run_after), OLD.set_aside_due);
        NEW.set_aside_due := NULL;
    END IF;
    RETURN NEW;
END
$$;
CREATE TRIGGER set_aside_job_moved BEFORE UPDATE OF run_after, queue, tenant ON :"schema".open_jobs
    FOR EACH ROW WHEN (OLD.set_aside_due IS NOT NULL) EXECUTE FUNCTION :"schema".set_aside_job_moved();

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

-- A pause was changed or removed, or the admission has deleted its hold.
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
