-- Dependencies: a job waits for other jobs, in a join, because it was enqueued after them, or because a duplicate does
-- its work.
--
-- The job that waits is the dependent, and the others are awaited. Triggers do the work, so it is done however a job
-- ends and whichever release ends it. They only record what has changed, in dependency_changes. A transaction applies
-- its changes when it commits, so the rows of other jobs are locked briefly, together and in order. Changes that it
-- cannot apply then stay in the table, and the next poll of any worker applies them.

-- One row for each job that a job was enqueued after, has spawned or joins. The outcome is a copy, which outlives the
-- retention of the awaited job. The row of a spawn keeps it for a later join.
CREATE TABLE :"schema".dependencies (
    job_id       uuid        NOT NULL,
    awaited_id   uuid        NOT NULL,
    position     integer     NOT NULL,
    -- Whether the dependent is cancelled if the awaited job does not succeed.
    cancels      boolean     NOT NULL DEFAULT false,
    -- Whether the join has returned this failure, so that a retry of the awaited job must not change it.
    final        boolean     NOT NULL DEFAULT false,
    type         text        NOT NULL,
    -- The name of the spawn or join. It is empty for `after`, and for a duplicate, which has position 0.
    step         text COLLATE "C" NOT NULL DEFAULT '',
    kind         text        NOT NULL,
    -- Null while the awaited job is open. The result is not copied for `after`, where no handler reads it.
    state        text,
    error        text,
    result       jsonb,
    other_tenant boolean     NOT NULL DEFAULT false,
    result_notes text,
    -- See batches.sql. For a placeholder, `final` says that it has stopped waiting.
    is_placeholder boolean   NOT NULL DEFAULT false,
    -- When the holder first raised rota.Again while the placeholder waited.
    repeats_since timestamptz,
    -- Whether the join has a timeout, so that it cannot be part of a deadlock.
    has_timeout  boolean     NOT NULL DEFAULT false,
    CONSTRAINT dependencies_pkey PRIMARY KEY (job_id, step, position)
) WITH (autovacuum_vacuum_scale_factor = 0.05, autovacuum_vacuum_threshold = 2000);
-- NOT VALID matches an upgraded table.
ALTER TABLE :"schema".dependencies
    ADD CONSTRAINT dependencies_type CHECK (type IN ('after', 'spawn', 'join', 'duplicate')) NOT VALID;
CREATE INDEX dependencies_open ON :"schema".dependencies (job_id, step, position)
    WHERE state IS NULL AND type <> 'spawn';
CREATE INDEX dependencies_cancelling ON :"schema".dependencies (job_id, position) WHERE cancels AND state <> 'done';
-- Finds the dependents of a job. The second column is an expression so that a condition on job_id does not match it.
-- If the statistics count no rows, the planner rates a scan of this whole index like a lookup in the primary key.
CREATE INDEX dependencies_dependents ON :"schema".dependencies (awaited_id, uuid_send(job_id));

-- The changes that have not been applied. Either an awaited job has ended or has a new dependent, or a job with `after`
-- was added or retried (is_dependent). `at` is a time that a test has set.
CREATE TABLE :"schema".dependency_changes (
    xact            xid8        NOT NULL DEFAULT pg_current_xact_id(),
    id              bigint      GENERATED ALWAYS AS IDENTITY,
    job_id          uuid        NOT NULL,
    at              timestamptz,
    is_dependent    boolean     NOT NULL DEFAULT false,
    suspended_epoch bigint,  -- with is_dependent: wake the job if that run has left it suspended
    CONSTRAINT dependency_changes_pkey PRIMARY KEY (xact, id)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, autovacuum_vacuum_cost_delay = 0);

-- Adds jobs like enqueue_many. Job number after_numbers[n] waits for the job after_ids[n].
CREATE FUNCTION :"schema".enqueue_many_after(after_numbers integer[], after_ids uuid[], kinds text[], payloads jsonb[],
    if_failed text[] DEFAULT NULL, priorities integer[] DEFAULT NULL, tenants text[] DEFAULT NULL,
    dedupe_keys text[] DEFAULT NULL, dedupe_scopes text[] DEFAULT NULL, run_afters timestamptz[] DEFAULT NULL,
    delays_s double precision[] DEFAULT NULL, max_tries integer[] DEFAULT NULL, traces text[] DEFAULT NULL,
    parent_ids uuid[] DEFAULT NULL, batch_ids uuid[] DEFAULT NULL, dedupe_windows_s double precision[] DEFAULT NULL,
    timeouts_s double precision[] DEFAULT NULL, at timestamptz DEFAULT NULL)
    RETURNS TABLE(number integer, id uuid, created boolean) LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
BEGIN
    PERFORM :"schema".check_after(after_numbers, after_ids, if_failed, cardinality(kinds));
    PERFORM :"schema".check_job(j.ordinality, j.payload, j.priority, j.tenant, j.run_after, j.trace)
    FROM unnest(payloads, priorities, tenants, dedupe_scopes, run_afters, delays_s, traces) WITH ORDINALITY
        AS j(payload, priority, tenant, scope, run_after, delay_s, trace);
    RETURN QUERY SELECT * FROM :"schema".add_jobs(ARRAY(
        SELECT jsonb_populate_record(NULL:::"schema".new_job, to_jsonb(j) || jsonb_build_object('after', a.after))
        FROM unnest(kinds, priorities, tenants, dedupe_keys, dedupe_scopes, dedupe_windows_s, run_afters, delays_s,
                    max_tries, traces, parent_ids, batch_ids, timeouts_s, if_failed) WITH ORDINALITY
             AS j(kind, priority, tenant, dedupe_key, dedupe_scope, dedupe_window_s, run_after, delay_s, max_tries,
                  trace, parent_id, batch_id, timeout_s, if_failed, number)
        LEFT JOIN (SELECT one.number, array_agg(one.id ORDER BY one.n) AS after
                   FROM unnest(after_numbers, after_ids) WITH ORDINALITY AS one(number, id, n) GROUP BY 1) AS a USING (number)
        ORDER BY j.number LIMIT coalesce(cardinality(kinds), 0)), payloads, at);
END
$$;

-- Adds one job that waits until other jobs have ended: SELECT rota.enqueue_after(ARRAY[a, b], 'publish', '{}').
-- if_failed is cancel or run. The other parameters are those of enqueue.
CREATE FUNCTION :"schema".enqueue_after(
    after uuid[], kind text, payload jsonb DEFAULT '{}', if_failed text DEFAULT 'cancel',
    priority integer DEFAULT NULL, tenant text DEFAULT NULL, dedupe_key text DEFAULT NULL,
    dedupe_scope text DEFAULT NULL, run_after timestamptz DEFAULT NULL, delay_s double precision DEFAULT NULL,
    max_tries integer DEFAULT NULL, trace text DEFAULT NULL, parent_id uuid DEFAULT NULL, batch_id uuid DEFAULT NULL,
    dedupe_window_s double precision DEFAULT NULL, timeout_s double precision DEFAULT NULL, at timestamptz DEFAULT NULL,
    OUT id uuid, OUT created boolean
)
    LANGUAGE sql VOLATILE AS $function$
    SELECT job.id, job.created
    FROM :"schema".enqueue_many_after(
        ARRAY(SELECT 1 FROM unnest(after)), after, ARRAY[kind], ARRAY[payload], ARRAY[if_failed], ARRAY[priority],
        ARRAY[tenant], ARRAY[dedupe_key],
        ARRAY[CASE WHEN dedupe_key IS NULL THEN dedupe_scope ELSE coalesce(dedupe_scope, 'open') END],
        ARRAY[run_after], ARRAY[delay_s], ARRAY[max_tries], ARRAY[trace], ARRAY[parent_id], ARRAY[batch_id],
        ARRAY[dedupe_window_s], ARRAY[timeout_s], at) AS job
$function$;

-- Stores a waiting step, or returns false if the job has a step of that name. A signal of that name is replaced.
-- In this function and the next two, the caller has locked the job.
CREATE FUNCTION :"schema".begin_step(
    of_job uuid, of_epoch bigint, of_name text, of_number integer, of_type text, clock timestamptz
) RETURNS boolean
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    INSERT INTO :"schema".steps AS s (job_id, name, number, type, state, epoch, started_at)
    VALUES (of_job, of_name, of_number, of_type, 'waiting', of_epoch, clock)
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = of_number, type = of_type, state = 'waiting', epoch = of_epoch, started_at = clock, ended_at = NULL,
        result = NULL, result_notes = NULL
    WHERE s.number IS NULL;
    RETURN FOUND;
END
$function$;

-- Stores a join and its jobs, unless the job has a step of that name.
CREATE FUNCTION :"schema".begin_join(
    of_job uuid, of_epoch bigint, of_name text, of_number integer, jobs uuid[], is_timed boolean, clock timestamptz
) RETURNS void
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    cycle text;
BEGIN
    IF NOT :"schema".begin_step(of_job, of_epoch, of_name, of_number, 'join', clock) THEN
        RETURN;
    END IF;
    IF of_job = ANY (jobs) THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: a job cannot join itself';
    END IF;
    cycle := CASE WHEN NOT is_timed THEN :"schema".key_cycle(of_job, jobs, clock) END;
    IF cycle IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: ' || cycle;
    END IF;
    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, step, has_timeout)
    SELECT of_job, j.id, j.position, 'join', of_name, is_timed FROM unnest(jobs) WITH ORDINALITY AS j(id, position);
END
$function$;
GRANT EXECUTE ON FUNCTION :"schema".begin_join TO PUBLIC;

-- Starts a join, or ends it if all its jobs have ended, and returns the step. The first write fixes its jobs.
-- The due_at of a join that is done is when its last job ended. For a deleted job, wake_joins may have left that time.
CREATE FUNCTION :"schema".write_join(
    of_job uuid, of_epoch bigint, of_name text, of_number integer, jobs uuid[], clock timestamptz
) RETURNS :"schema".steps
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    is_open  boolean;
    last_end timestamptz;
    stored   :"schema".steps;
BEGIN
    PERFORM :"schema".begin_join(of_job, of_epoch, of_name, of_number, jobs, false, clock);
    SELECT s.* INTO stored FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name FOR NO KEY UPDATE;
    IF stored.type <> 'join' OR stored.state <> 'waiting' THEN
        RETURN stored;
    END IF;
    is_open := :"schema".has_open_dependency(of_job, of_name);
    IF NOT is_open THEN
        -- A job that did not succeed may be retried at this moment.
        SELECT count(*) > count(locked.state) INTO is_open
        FROM (SELECT d.state FROM :"schema".dependencies AS d
              WHERE d.job_id = of_job AND d.step = of_name AND d.state IS DISTINCT FROM 'done' FOR UPDATE) AS locked;
    END IF;
    IF is_open THEN
        UPDATE :"schema".steps AS s SET due_at = NULL
        WHERE s.job_id = of_job AND s.name = of_name AND s.due_at IS NOT NULL;
        stored.due_at := NULL;
        RETURN stored;
    END IF;
    UPDATE :"schema".dependencies AS d SET final = true
    WHERE d.job_id = of_job AND d.step = of_name AND d.state <> 'done';
    SELECT max(coalesce((SELECT e.finished_at FROM :"schema".ended_jobs AS e WHERE e.id = d.awaited_id), stored.due_at))
    INTO last_end FROM :"schema".dependencies AS d WHERE d.job_id = of_job AND d.step = of_name;
    UPDATE :"schema".steps AS s SET state = 'done', epoch = of_epoch, ended_at = clock, due_at = last_end
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO stored;
    RETURN stored;
END
$function$;

-- Whether a job is open or has ended. It runs as the owner, because a role that enqueues may not read ended jobs.
CREATE FUNCTION :"schema".job_exists(job_id uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".jobs AS j WHERE j.id = job_id);
END
$function$;

-- Completes a new row with the kind of the awaited job, and its outcome if it has ended. For a job that has been
-- deleted, another row of the same dependent may still have them, or its key, or the new row itself.
CREATE FUNCTION :"schema".fill_dependency() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    awaited record;
BEGIN
    SELECT j.kind, CASE WHEN j.finished_at IS NOT NULL THEN j.state END AS state, j.last_error AS error, j.result,
           j.result_notes, j.tenant IS NOT NULL AND j.tenant IS DISTINCT FROM
               (SELECT o.tenant FROM :"schema".open_jobs AS o WHERE o.id = NEW.job_id) AS other_tenant
    INTO awaited FROM :"schema".jobs AS j WHERE j.id = NEW.awaited_id;
    IF NOT FOUND THEN
        SELECT d.kind, d.state, d.error, d.result, d.result_notes, d.other_tenant INTO awaited FROM :"schema".dependencies AS d
        WHERE d.awaited_id = NEW.awaited_id AND uuid_send(d.job_id) = uuid_send(NEW.job_id) AND d.type <> 'after'
        ORDER BY d.final LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        SELECT k.kind, k.state, k.error, k.result, k.result_notes, k.tenant IS NOT NULL AND k.tenant IS DISTINCT FROM
                   (SELECT o.tenant FROM :"schema".open_jobs AS o WHERE o.id = NEW.job_id) AS other_tenant
        INTO awaited FROM :"schema".key_outcome(NEW.awaited_id) AS k;
    END IF;
    IF NOT FOUND THEN
        -- A key can give a spawn the id of a job whose outcome is lost. Only a join of that job is an error.
        IF NEW.type = 'spawn' THEN
            RETURN NULL;
        ELSIF NEW.state IS NOT NULL THEN
            RETURN NEW;
        END IF;
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: there is no job %s', NEW.awaited_id);
    END IF;
    NEW.kind := awaited.kind;
    NEW.other_tenant := awaited.other_tenant;
    NEW.state := awaited.state;
    NEW.error := CASE WHEN awaited.state <> 'done' THEN awaited.error END;
    NEW.result := CASE WHEN NEW.type <> 'after' THEN awaited.result END;
    NEW.result_notes := CASE WHEN NEW.type <> 'after' THEN awaited.result_notes END;
    RETURN NEW;
END
$function$;
CREATE TRIGGER fill_dependency BEFORE INSERT ON :"schema".dependencies
    FOR EACH ROW EXECUTE FUNCTION :"schema".fill_dependency();

CREATE FUNCTION :"schema".dependencies_added() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    INSERT INTO :"schema".dependency_changes (job_id, is_dependent, at)
    SELECT a.awaited_id, false, NULL FROM added AS a WHERE a.state IS NULL
    UNION
    SELECT a.job_id, true, (SELECT nullif(o.created_at, now()) FROM :"schema".open_jobs AS o WHERE o.id = a.job_id)
    FROM added AS a WHERE a.type IN ('after', 'duplicate') AND a.state IS NOT NULL;
    RETURN NULL;
END
$function$;
CREATE TRIGGER dependencies_added AFTER INSERT ON :"schema".dependencies REFERENCING NEW TABLE AS added
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".dependencies_added();

CREATE FUNCTION :"schema".awaited_job_ended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    INSERT INTO :"schema".dependency_changes (job_id, at)
    VALUES (OLD.id, (SELECT nullif(e.finished_at, now()) FROM :"schema".ended_jobs AS e WHERE e.id = OLD.id));
    RETURN NULL;
END
$function$;
CREATE TRIGGER awaited_job_ended AFTER DELETE ON :"schema".open_jobs
    FOR EACH ROW WHEN (OLD.awaited) EXECUTE FUNCTION :"schema".awaited_job_ended();

-- A move, a retry or a duplicate has changed the start time of a job that waits for its `after`. It keeps waiting.
CREATE FUNCTION :"schema".dependent_moved() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    UPDATE :"schema".open_jobs AS o SET own_run_after = NEW.run_after, run_after = :never
    WHERE o.id = NEW.id;
    RETURN NULL;
END
$function$;
CREATE TRIGGER dependent_moved AFTER UPDATE OF run_after ON :"schema".open_jobs
    FOR EACH ROW WHEN (NEW.own_run_after IS NOT NULL AND NEW.run_after <> :never)
    EXECUTE FUNCTION :"schema".dependent_moved();

-- Jobs have left ended_jobs. Those that are open again were retried, and the others were deleted.
CREATE FUNCTION :"schema".update_dependencies_of_removed_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    retried uuid[];
    marked  uuid[];
BEGIN
    retried := ARRAY(SELECT o.id FROM :"schema".open_jobs AS o
                     WHERE o.id = ANY (ARRAY(SELECT r.id FROM removed AS r WHERE r.state <> 'done')));
    -- A job that was done starts over. job_rows.sql deletes the dependencies of a deleted job.
    DELETE FROM :"schema".dependencies AS d
    WHERE d.job_id = ANY (ARRAY(SELECT o.id FROM :"schema".open_jobs AS o
                                WHERE o.id = ANY (ARRAY(SELECT r.id FROM removed AS r WHERE r.state = 'done'))));

    IF :"schema".has_dependency_changes() THEN
        -- The outcome of a deleted job may not have been copied yet.
        UPDATE :"schema".dependencies AS d
        SET state = r.state, error = CASE WHEN r.state <> 'done' THEN r.last_error END,
            result = CASE WHEN d.type <> 'after' THEN r.result END,
            result_notes = CASE WHEN d.type <> 'after' THEN r.result_notes END
        FROM removed AS r WHERE d.awaited_id BETWEEN r.id AND r.id AND d.state IS NULL;
    END IF;
    IF retried = '{}' THEN
        RETURN NULL;
    END IF;

    -- A retried job does its own work, but a placeholder waits for its holder again.
    DELETE FROM :"schema".dependencies AS d
    WHERE d.job_id = ANY (retried) AND d.step = '' AND d.position = 0 AND NOT d.is_placeholder;
    UPDATE :"schema".dependencies AS d SET state = NULL, error = NULL, final = false, repeats_since = NULL
    WHERE d.job_id = ANY (retried) AND d.step = '' AND d.position = 0 AND d.final;

    -- The next outcome of a retried job replaces the last one, unless a dependent has already acted on that.
    WITH reopened AS (
        UPDATE :"schema".dependencies AS d SET state = NULL, error = NULL, result = NULL
        WHERE d.awaited_id = ANY (retried) AND NOT d.final
          AND (d.type <> 'after' OR (SELECT j.lease_epoch = 0 FROM :"schema".jobs AS j WHERE j.id = d.job_id))
        RETURNING d.awaited_id
    )
    SELECT array_agg(DISTINCT reopened.awaited_id) INTO marked FROM reopened;
    UPDATE :"schema".open_jobs AS o SET awaited = true WHERE o.id = ANY (marked);

    -- The rules of `after` apply again to a retried job that has never started.
    WITH held AS (
        UPDATE :"schema".open_jobs AS o SET own_run_after = o.run_after, run_after = :never
        WHERE o.id = ANY (retried) AND o.lease_epoch = 0
          AND (SELECT true FROM :"schema".dependencies AS d WHERE d.job_id = o.id AND d.step = '' LIMIT 1)
        RETURNING o.id, o.own_run_after
    )
    INSERT INTO :"schema".dependency_changes (job_id, is_dependent, at)
    SELECT held.id, true, nullif(held.own_run_after, now()) FROM held
    UNION
    -- A transaction that is ending one of these jobs cannot see that its dependent is open again.
    SELECT d.awaited_id, false, NULL
    FROM held JOIN :"schema".dependencies AS d ON d.job_id BETWEEN held.id AND held.id WHERE d.state IS NULL;
    RETURN NULL;
END
$function$;
CREATE TRIGGER update_dependencies AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS removed
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".update_dependencies_of_removed_jobs();

CREATE FUNCTION :"schema".delete_dependencies_of_step() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    DELETE FROM :"schema".dependencies AS d WHERE d.job_id = OLD.job_id AND d.step = OLD.name;
    RETURN NULL;
END
$function$;
CREATE TRIGGER delete_dependencies AFTER DELETE ON :"schema".steps
    FOR EACH ROW WHEN (OLD.type IN ('spawn', 'join')) EXECUTE FUNCTION :"schema".delete_dependencies_of_step();

-- Whether a job still waits for another one, in the join `step` or for its `after`. Jobs tend to end in order, so the
-- search begins with the last one.
CREATE FUNCTION :"schema".has_open_dependency(job_id uuid, step text) RETURNS boolean
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
    AS $function$
BEGIN
    PERFORM FROM :"schema".dependencies AS d
    WHERE d.job_id = has_open_dependency.job_id AND d.step = has_open_dependency.step
      AND d.state IS NULL AND d.type <> 'spawn'
    ORDER BY d.position DESC LIMIT 1;
    RETURN FOUND;
END
$function$;

-- Marks those of these jobs that are open as awaited, and copies the outcomes of the others, which it returns.
CREATE FUNCTION :"schema".copy_outcomes(ids uuid[], at timestamptz) RETURNS uuid[]
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    open_ids  uuid[];
    ended_ids uuid[];
BEGIN
    -- The lock keeps a job from ending until new dependencies are visible to the transaction that ends it.
    open_ids := ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (ids) ORDER BY o.id FOR KEY SHARE);
    IF open_ids <> '{}' THEN
        UPDATE :"schema".open_jobs AS o SET awaited = true WHERE o.id = ANY (open_ids) AND o.awaited IS NULL;
    END IF;
    ended_ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(open_ids));
    IF ended_ids = '{}' THEN
        RETURN ended_ids;
    END IF;
    WITH outcome AS MATERIALIZED (
        SELECT given.id, coalesce(j.state, 'cancelled') AS state, j.result, j.result_notes,
               CASE WHEN j.state IS NULL THEN 'The job was deleted'
                    WHEN j.state <> 'done' THEN j.last_error END AS error
        FROM unnest(ended_ids) AS given(id) LEFT JOIN LATERAL (
            SELECT j.state, j.result, j.result_notes, j.last_error FROM :"schema".jobs AS j WHERE j.id = given.id
            UNION ALL
            SELECT k.state, k.result, k.result_notes, k.error FROM :"schema".key_outcome(given.id) AS k
            LIMIT 1
        ) AS j ON true
    ), copied AS (
        UPDATE :"schema".dependencies AS d
        SET state = outcome.state, error = outcome.error, result = CASE WHEN d.type <> 'after' THEN outcome.result END,
            result_notes = CASE WHEN d.type <> 'after' THEN outcome.result_notes END
        FROM outcome
        WHERE d.awaited_id BETWEEN outcome.id AND outcome.id AND d.state IS NULL
          AND outcome.state NOT IN ('queued', 'leased')
    )
    -- A job that was retried between the two statements is left to the next round.
    INSERT INTO :"schema".dependency_changes (job_id, at)
    SELECT outcome.id, at FROM outcome WHERE outcome.state IN ('queued', 'leased');
    RETURN ended_ids;
END
$function$;

-- Makes the joins of these ended jobs due if they wait for no other job, and wakes the jobs that are suspended at them.
CREATE FUNCTION :"schema".wake_joins(ended_ids uuid[], clock timestamptz) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    job_ids uuid[];
    names   text[];
    epochs  bigint[];
    kinds   text[];
BEGIN
    SELECT array_agg(j.job_id), array_agg(j.step) INTO job_ids, names
    FROM (SELECT DISTINCT d.job_id, d.step
          -- OFFSET keeps the planner from reading the whole primary key for its order.
          FROM (SELECT d.job_id, d.step FROM :"schema".dependencies AS d
                WHERE d.awaited_id = ANY (ended_ids) AND d.type = 'join' AND NOT d.final OFFSET 0) AS d
          ORDER BY d.job_id, d.step) AS j;
    IF job_ids IS NULL THEN
        RETURN;
    END IF;
    -- Of the transactions that end the last jobs of a join, the last to get this lock sees the others. Locking the step
    -- instead would make suspend_at resume its job for nothing. Advisory locks are limited, so jobs share 256 of them.
    PERFORM pg_advisory_xact_lock(hashtext(:'schema' || '.joins'), shared.number)
    FROM (SELECT DISTINCT uuid_hash(id) & 255 AS number FROM unnest(job_ids) AS id ORDER BY 1) AS shared;
    WITH due AS (
        UPDATE :"schema".steps AS s SET due_at = coalesce(s.due_at, clock)
        FROM (SELECT * FROM unnest(job_ids, names) AS j(id, name)
              WHERE NOT :"schema".has_open_dependency(j.id, j.name) OFFSET 0) AS j
        WHERE s.job_id BETWEEN j.id AND j.id AND s.name = j.name AND s.state = 'waiting'
        RETURNING s.job_id, s.suspended_epoch
    )
    SELECT array_agg(due.job_id), array_agg(due.suspended_epoch) INTO job_ids, epochs FROM due;
    IF job_ids IS NULL THEN
        RETURN;
    END IF;
    -- This needs a statement of its own, because the one above may have waited for the suspension of the job.
    WITH woken AS (
        UPDATE :"schema".open_jobs AS o SET run_after = clock
        FROM unnest(job_ids, epochs) AS j(id, epoch)
        WHERE o.id BETWEEN j.id AND j.id AND :unindexed(o.state) = 'queued' AND o.lease_epoch = j.epoch
          AND o.run_after > clock
        RETURNING o.kind
    )
    SELECT array_agg(DISTINCT woken.kind) INTO kinds FROM woken;
    IF kinds IS NOT NULL THEN
        PERFORM :"schema".wake(kinds, clock);
    END IF;
END
$function$;

-- Cancels those of these jobs whose `after` has a job that did not succeed, and lets those start that wait for none.
-- The row of the job serializes the transactions that end the last jobs of its `after`.
CREATE FUNCTION :"schema".start_or_cancel_dependents(ids uuid[], clock timestamptz, at timestamptz)
    RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    held  uuid[];
    kinds text[];
BEGIN
    held := ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (ids) AND o.own_run_after IS NOT NULL
                  ORDER BY o.id FOR NO KEY UPDATE);
    IF held = '{}' THEN
        RETURN;
    END IF;
    held := :"schema".end_placeholders(held, at);
    PERFORM :"schema".end_with_duplicates(held, at);
    WITH failed AS MATERIALIZED (
        SELECT given.id, format('It was to run after %s, which ended as %s',
                                CASE WHEN d.other_tenant THEN 'a job of another tenant'
                                     ELSE format('job %s (%s)', d.awaited_id, d.kind) END, d.state) AS reason,
               coalesce((SELECT e.root_cause_id FROM :"schema".ended_jobs AS e WHERE e.id = d.awaited_id), d.awaited_id) AS root
        FROM unnest(held) AS given(id) CROSS JOIN LATERAL (
            SELECT d.awaited_id, d.kind, d.state, d.other_tenant FROM :"schema".dependencies AS d
            WHERE d.job_id = given.id AND d.cancels AND d.state <> 'done' ORDER BY d.position LIMIT 1
        ) AS d
    ), ended AS (
        DELETE FROM :"schema".open_jobs AS o USING failed WHERE o.id BETWEEN failed.id AND failed.id
        RETURNING o.*, failed.reason, failed.root
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (state, finished_at, run_after, last_error, ended_with_dependency, expires_at, expires_s, payload_notes, replace_key,
             root_cause_id, id, created_at, lease_epoch, tries, kind, place, payload, batch_id, tenant_from, baggage, :each_kept({name}))
        SELECT 'cancelled', coalesce(at, greatest(now(), created_at)), own_run_after, reason, true, expires_at, expires_s,
               payload_notes, replace_key, root,
               id, created_at, lease_epoch, tries, kind, place, payload, batch_id, tenant_from, baggage, :each_kept({name})
        FROM ended
    ), started AS (
        UPDATE :"schema".open_jobs AS o
        SET run_after = greatest(o.own_run_after, clock), own_run_after = NULL,
            expires_at = :"schema".deadline(o.expires_at, o.expires_s, o.own_run_after, at)
        -- A job that waits for its duplicate never starts.
        WHERE o.has_turn IS NOT FALSE AND o.id = ANY (ARRAY(
            SELECT ready.id FROM (SELECT unnest(held) EXCEPT SELECT failed.id FROM failed) AS ready(id)
            WHERE NOT :"schema".has_open_dependency(ready.id, '')))
        RETURNING o.kind, o.run_after
    )
    SELECT array_agg(DISTINCT started.kind) INTO kinds FROM started WHERE started.run_after <= clock;
    IF kinds IS NOT NULL THEN
        PERFORM :"schema".wake(kinds, clock);
    END IF;
END
$$;

-- Applies and deletes the given changes. A dependent that it cancels may be awaited too, which takes another round.
-- It does nothing and returns false if a row stays locked, for instance by an application's open transaction. The
-- timeout is shorter than deadlock_timeout, so this function gives way before PostgreSQL aborts a transaction.
CREATE FUNCTION :"schema".apply_dependency_changes(xacts xid8[], change_ids bigint[], timeout text) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SET lock_timeout = 0 SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
    SET plan_cache_mode = force_generic_plan AS $function$
DECLARE
    own        xid8 := pg_current_xact_id();
    newest     bigint := coalesce((SELECT max(c.id) FROM :"schema".dependency_changes AS c WHERE c.xact = own), 0);
    awaited    uuid[];
    dependents uuid[];
    epochs     bigint[];
    ended_ids  uuid[];
    test_time  timestamptz;
    clock      timestamptz;
BEGIN
    PERFORM set_config('lock_timeout', timeout, true);
    -- The number of rounds bounds the duration of a commit.
    FOR round IN 1 .. 1000 LOOP
        WITH taken AS (
            DELETE FROM :"schema".dependency_changes AS c USING unnest(xacts, change_ids) AS given(xact, id)
            WHERE c.xact = given.xact AND c.id BETWEEN given.id AND given.id
            RETURNING c.*
        )
        SELECT array_agg(taken.job_id) FILTER (WHERE NOT taken.is_dependent),
               array_agg(taken.job_id) FILTER (WHERE taken.is_dependent),
               array_agg(taken.suspended_epoch) FILTER (WHERE taken.is_dependent), max(taken.at)
        INTO awaited, dependents, epochs, test_time FROM taken;
        clock := coalesce(test_time, clock_timestamp());
        IF dependents IS NOT NULL THEN
            PERFORM :"schema".wake_suspended(d.id, d.epoch, clock) FROM unnest(dependents, epochs) AS d(id, epoch) ORDER BY d.id;
        END IF;
        ended_ids := CASE WHEN awaited IS NOT NULL THEN :"schema".copy_outcomes(awaited, test_time) END;
        IF ended_ids <> '{}' THEN
            PERFORM :"schema".hand_over(e.job_id, NULL, test_time)
            FROM (SELECT DISTINCT e.job_id FROM :"schema".standby_enqueues AS e WHERE e.job_id = ANY (ended_ids) ORDER BY 1) AS e;
            PERFORM :"schema".wake_joins(ended_ids, clock);
            dependents := dependents || ARRAY(SELECT d.job_id FROM :"schema".dependencies AS d
                                              WHERE d.awaited_id = ANY (ended_ids) AND d.type IN ('after', 'duplicate'));
        END IF;
        IF dependents <> '{}' THEN
            PERFORM :"schema".start_or_cancel_dependents(dependents, clock, test_time);
        END IF;
        SELECT array_agg(c.xact), array_agg(c.id), max(c.id) INTO xacts, change_ids, newest
        FROM :"schema".dependency_changes AS c WHERE c.xact = own AND c.id > newest;
        EXIT WHEN change_ids IS NULL;
    END LOOP;
    RETURN true;
-- PostgreSQL reports a lock timeout as a cancellation if the lock is granted at that very moment.
EXCEPTION WHEN lock_not_available OR deadlock_detected OR query_canceled THEN
    RETURN false;
END
$function$;

-- Runs once when a transaction that has recorded changes commits.
CREATE FUNCTION :"schema".apply_own_dependency_changes() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
BEGIN
    IF current_setting('transaction_isolation') = 'read committed' THEN
        PERFORM :"schema".apply_dependency_changes(array_agg(c.xact), array_agg(c.id), '200ms')
        FROM :"schema".dependency_changes AS c WHERE c.xact = NEW.xact AND c.id >= NEW.id;
    END IF;
    -- After SET CONSTRAINTS IMMEDIATE, the transaction continues and may record more.
    PERFORM set_config('rota.dependency_changes_in_' || :'schema', '', true);
    RETURN NULL;
END
$function$;
-- The condition is evaluated when the row is added. Its setting lasts for the transaction, so the trigger fires once.
CREATE CONSTRAINT TRIGGER apply_at_commit AFTER INSERT ON :"schema".dependency_changes DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (CASE WHEN current_setting('rota.dependency_changes_in_' || :'schema', true) = 'on' THEN false
                            ELSE set_config('rota.dependency_changes_in_' || :'schema', 'on', true) = 'on' END)
    EXECUTE FUNCTION :"schema".apply_own_dependency_changes();

-- For a worker's poll. Like the next function, it runs as the owner so that a worker needs no grant for it.
CREATE FUNCTION :"schema".has_dependency_changes() RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
    SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    PERFORM FROM :"schema".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 1;
    IF NOT FOUND THEN
        PERFORM FROM :"schema".pending_successes AS p ORDER BY p.job_id LIMIT 1;
    END IF;
    IF NOT FOUND THEN
        PERFORM FROM :"schema".pending_cancels AS p ORDER BY p.id LIMIT 1;
    END IF;
    RETURN FOUND;
END
$$;

-- Applies the changes that their own transactions have left.
CREATE FUNCTION :"schema".apply_left_dependency_changes() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    xacts    xid8[];
    ids      bigint[];
    deadline timestamptz;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'rota: dependency changes can only be applied at the isolation level READ COMMITTED';
    END IF;
    -- Here, because the workers of every release call this function before they sweep.
    PERFORM :"schema".apply_successes();
    PERFORM :"schema".apply_left_cancels();
    SELECT array_agg(c.xact), array_agg(c.id) INTO xacts, ids
    FROM (SELECT c.xact, c.id FROM :"schema".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 10000
          FOR UPDATE SKIP LOCKED) AS c;
    IF ids IS NULL OR :"schema".apply_dependency_changes(xacts, ids, '20ms') THEN
        RETURN;
    END IF;
    -- One of them is blocked. With a random order, it cannot keep the others waiting for ever.
    deadline := clock_timestamp() + interval '200ms';
    PERFORM :"schema".apply_dependency_changes(ARRAY[c.xact], ARRAY[c.id], '1ms')
    FROM (SELECT * FROM unnest(xacts, ids) AS c(xact, id) ORDER BY random() OFFSET 0) AS c
    WHERE (SELECT clock_timestamp() < deadline WHERE c.id IS NOT NULL);
END
$$;
