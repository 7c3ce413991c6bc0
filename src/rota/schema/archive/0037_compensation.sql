-- Lets a job compensate after a cancellation: the request is stored, and its step calls raise it (see
-- rota.steps.io.compensation). Programs of earlier releases cancel such a job at once.
-- oldest program: 23

-- Records that a step call raises the cancellation of its job, and returns its row. A step that has ended is returned
-- unchanged, and a wait receives a signal that came first. The caller has locked the job. For the timeout, see
-- write_wait.
CREATE FUNCTION :"schema".write_cancelled(of_job uuid, of_epoch bigint, of_name text, of_number integer, of_type text,
                                          reason text, clock timestamptz)
RETURNS :"schema".steps LANGUAGE plpgsql SET lock_timeout = '500ms' AS $$
DECLARE
    step :"schema".steps;
BEGIN
    DELETE FROM :"schema".steps AS s
    WHERE s.job_id = of_job AND s.name = of_name AND s.number IS NULL AND s.type <> of_type;
    INSERT INTO :"schema".steps AS s (job_id, name, number, type, state, epoch, started_at)
    VALUES (of_job, of_name, of_number, of_type, 'waiting', of_epoch, clock)
    ON CONFLICT (job_id, name) DO UPDATE SET number = of_number, epoch = of_epoch, started_at = clock
    WHERE s.number IS NULL;
    -- A manual retry leaves the old turn on the step that it reopens.
    UPDATE :"schema".steps AS s
    SET state = 'cancelled', error_class = 'rota.JobCancelled', error = reason, epoch = of_epoch, ended_at = clock,
        due_at = NULL, turn = CASE WHEN s.abandoned THEN s.turn END
    WHERE s.job_id = of_job AND s.name = of_name AND s.type = of_type AND s.state = 'waiting';
    SELECT s.* INTO step FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    RETURN step;
END
$$;

-- Refuses a signal that cannot be received, and skips a duplicate.
CREATE OR REPLACE FUNCTION :"schema".check_signal()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job     record;
    problem text;
BEGIN
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF octet_length(NEW.value) > 1048576 THEN
        problem := 'its value is larger than 1048576 bytes';
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSIF NOT :"schema".lock_signal(NEW.job_id, NEW.name) THEN
        RETURN NULL;
    ELSE
        SELECT j.state, j.place, s.type AS step_type, s.state AS step_state INTO job
        FROM :"schema".jobs AS j LEFT JOIN :"schema".steps AS s ON s.job_id = NEW.job_id AND s.name = NEW.name
        WHERE j.id = NEW.job_id;
        IF NOT FOUND THEN
            RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format(
                'rota: there is no job %s. It may have ended longer ago than its retention', NEW.job_id);
        END IF;
        problem := CASE
            WHEN job.state NOT IN ('queued', 'leased') THEN format('the job has ended (%s)', job.state)
            WHEN job.place <> 'worker' THEN 'the job is a runner''s session, which has no steps'
            WHEN job.step_type <> 'wait' THEN format('the job''s step of that name is a %s, not a wait', job.step_type)
            WHEN job.step_state = 'timed_out' THEN 'the wait for it has timed out'
            WHEN job.step_state = 'cancelled' THEN 'the job was cancelled while it waited for it'
        END;
        IF problem IS NULL AND job.step_type IS NULL THEN
            SELECT :"schema".unread_problem('unreceived signals', count(*) + 1,
                                            coalesce(sum(unread.bytes), 0) + octet_length(NEW.value)) INTO problem
            FROM (SELECT octet_length(s.result) AS bytes FROM :"schema".steps AS s
                  WHERE s.job_id = NEW.job_id AND s.number IS NULL
                  UNION ALL
                  SELECT octet_length(p.value) FROM :"schema".pending_signals AS p WHERE p.job_id = NEW.job_id) AS unread;
        END IF;
        IF problem IS NULL THEN
            RETURN CASE WHEN job.step_state IS DISTINCT FROM 'done' THEN NEW END;
        END IF;
    END IF;
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
        'rota: the signal %L to job %s was not stored: %s', left(NEW.name, 200), NEW.job_id, problem);
END
$$;

-- Running programs lock these three relations in different orders. To avoid a deadlock, wait for one of them, and
-- release it again unless the others become free at once. Each attempt begins with another one.
DO $locks$
DECLARE
    usual_timeout text := current_setting('lock_timeout');
    locks         text[] := ARRAY[
        -- This changes nothing. Unlike LOCK TABLE, it locks the view without its tables.
        'ALTER VIEW :"schema".jobs ALTER COLUMN id DROP DEFAULT',
        'LOCK TABLE :"schema".ended_jobs', 'LOCK TABLE :"schema".open_jobs'];
    statement     text;
    holds_one     boolean;
BEGIN
    FOR attempt IN 0 .. 99 LOOP
        holds_one := false;
        BEGIN
            EXECUTE locks[1 + mod(attempt, 3)];
            holds_one := true;
            SET LOCAL lock_timeout = '100ms';
            FOREACH statement IN ARRAY locks LOOP
                EXECUTE statement;
            END LOOP;
            PERFORM set_config('lock_timeout', usual_timeout, true);
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            IF NOT holds_one THEN
                RAISE;
            END IF;
        END;
    END LOOP;
    -- The relations are always in use, so wait for each of them.
    FOREACH statement IN ARRAY locks LOOP
        EXECUTE statement;
    END LOOP;
END
$locks$;

ALTER TABLE :"schema".open_jobs
    ADD COLUMN compensates           boolean,  -- a handler with compensate=True has made a step call; null: no
    ADD COLUMN compensation_asked_at timestamptz,  -- when such a job was first cancelled
    ADD COLUMN compensation_epoch    bigint,  -- its lease epoch at that time
    ADD COLUMN compensation_reason   text;
ALTER TABLE :"schema".ended_jobs
    ADD COLUMN compensates boolean;  -- for a manual retry

CREATE OR REPLACE VIEW :"schema".jobs AS
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           lease_until, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           NULL::timestamptz AS finished_at, NULL::jsonb AS result, progress, trace, place, execution_id,
           cancel_asked_at, parent_id, batch_id, timeout_s, compensation_asked_at
    FROM :"schema".open_jobs
    UNION ALL
    SELECT id, kind, tenant, payload, priority, dedupe_key, dedupe_scope, run_after, state, leased_by, lease_epoch,
           NULL, heartbeat_at, tries, max_tries, last_error, created_at, started_at,
           finished_at, result, progress, trace, place, execution_id,
           NULL, parent_id, batch_id, timeout_s, NULL
    FROM :"schema".ended_jobs;

-- As in migration 0022, but a job that may be retried keeps `compensates`.
CREATE OR REPLACE PROCEDURE :"schema".finish_each(
    ids uuid[], epochs bigint[], outcomes text[], errors text[], results jsonb[], moved jsonb[], over_at timestamptz,
    hows text[], held_by text, INOUT refused integer[] DEFAULT NULL, INOUT batches uuid[] DEFAULT NULL
) LANGUAGE plpgsql AS $$
DECLARE
    bare  boolean := 1 = ALL (epochs) AND num_nonnulls(outcomes, errors, results, moved) = 0;
    usual boolean;
BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        IF bare THEN
            WITH ended AS (
                DELETE FROM :"schema".open_jobs AS j
                WHERE j.id = ids[n] AND j.lease_epoch = 1 AND j.state || '' = 'leased'
                  AND j.leased_by = coalesce(held_by, j.leased_by) AND j.batch_id IS NULL
                RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries,
                          kind, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace,
                          payload, progress, parent_id, timeout_s
            )
            INSERT INTO :"schema".ended_jobs
                (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                 place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                 progress, parent_id, timeout_s, finished_at, state)
            SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended;
            -- A job that belongs to a batch, or whose lease does not match, takes the general path below.
            IF FOUND THEN
                COMMIT;
                CONTINUE;
            END IF;
        END IF;
        WITH ended AS (
            DELETE FROM :"schema".open_jobs AS j
            WHERE j.id = ids[n] AND j.lease_epoch = epochs[n] AND j.state || '' = 'leased'
              AND j.leased_by = coalesce(held_by, j.leased_by)
            RETURNING j.*
        )
        INSERT INTO :"schema".ended_jobs AS e
            (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries,
             kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, result, parent_id, batch_id, timeout_s, compensates)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id, timeout_s, compensates
        FROM ended
        RETURNING e.lease_epoch = 1 AND e.state = 'done' AND e.batch_id IS NULL INTO usual;
        IF usual IS NOT TRUE THEN
            IF FOUND THEN
                INSERT INTO :"schema".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error)
                SELECT e.id, e.lease_epoch, e.started_at, e.heartbeat_at, e.finished_at, e.leased_by,
                       coalesce(hows[n], e.state), errors[n]
                FROM :"schema".ended_jobs AS e
                WHERE e.id = ids[n] AND e.started_at IS NOT NULL AND (e.lease_epoch > 1 OR e.state <> 'done');
                SELECT array_remove(batches || e.batch_id, NULL) INTO batches
                FROM :"schema".ended_jobs AS e WHERE e.id = ids[n];
            ELSE
                refused := refused || n;
            END IF;
        END IF;
        COMMIT;
    END LOOP;
END $$;
