-- Durable steps: their table, signals, and the functions that suspend a job and wake it. No job table is read.
-- oldest program: 23

-- One row for each step of a job, and for each signal that no wait has received yet. rota.queue.steps describes the
-- columns. The rows are deleted with their job.
CREATE TABLE :"schema".steps (
    job_id              uuid        NOT NULL,
    epoch               bigint,
    -- The run that was last suspended at this step. The job waits for the step while it is queued with this epoch.
    suspended_epoch     bigint,
    started_at          timestamptz,
    ended_at            timestamptz,
    due_at              timestamptz,
    number              integer,
    tries               integer     NOT NULL DEFAULT 0,
    child_id            uuid,
    name                text        COLLATE "C" NOT NULL,
    type                text        NOT NULL,  -- step, sleep, wait, spawn or join
    state               text        NOT NULL,  -- waiting, done, failed or timed_out
    error_class         text,
    error               text,
    result              text,                  -- JSON. As jsonb, its keys would be reordered.
    CONSTRAINT steps_pkey PRIMARY KEY (job_id, name)
) WITH (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 20000);

-- How often the steps of a job have been cleared. Most jobs have no row, which means 0.
CREATE TABLE :"schema".step_generations (
    job_id              uuid        NOT NULL,
    generation          integer     NOT NULL,
    CONSTRAINT step_generations_pkey PRIMARY KEY (job_id)
);

-- The signals of transactions that are still open. Each moves to `steps` when its transaction commits, so no row here
-- is ever visible to another transaction. Until then, the sender locks nothing that a worker needs.
-- The primary key is the lock that decides between two signals of one name, and between a signal and a timeout.
CREATE UNLOGGED TABLE :"schema".pending_signals (
    job_id              uuid        NOT NULL,
    name                text        COLLATE "C" NOT NULL,
    value               text,
    at                  timestamptz,  -- replaces the clock in tests
    CONSTRAINT pending_signals_pkey PRIMARY KEY (job_id, name)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);

-- Locks the name of a signal until the transaction ends. Returns false if this transaction has sent that signal.
-- An insert waits for an uncommitted row with its key, even a deleted one. Unlike advisory locks, these are unlimited.
CREATE FUNCTION :"schema".lock_signal(of_job uuid, of_name text) RETURNS boolean
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    INSERT INTO :"schema".pending_signals (job_id, name) VALUES (of_job, of_name) ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    DELETE FROM :"schema".pending_signals AS p WHERE p.job_id = of_job AND p.name = of_name;
    RETURN true;
END
$function$;

-- Like lock_signal, but returns false instead of waiting for another transaction.
CREATE FUNCTION :"schema".try_lock_signal(of_job uuid, of_name text) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SET lock_timeout = '1ms' AS $function$
BEGIN
    RETURN :"schema".lock_signal(of_job, of_name);
-- PostgreSQL reports a lock timeout as a cancellation if the lock is granted at that very moment.
EXCEPTION WHEN lock_not_available OR query_canceled THEN
    RETURN false;
END
$function$;

-- Refuses a signal that cannot be received, and skips a duplicate.
CREATE FUNCTION :"schema".check_signal() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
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
        END;
        IF problem IS NULL THEN
            RETURN CASE WHEN job.step_state IS DISTINCT FROM 'done' THEN NEW END;
        END IF;
    END IF;
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
        'rota: the signal %L to job %s was not stored: %s', left(NEW.name, 200), NEW.job_id, problem);
END
$function$;

-- Moves a signal to `steps` as its transaction commits, and makes the job due if it is suspended at that wait.
-- suspend_at writes the same row, so one of the two sees the other, or a REPEATABLE READ transaction fails.
CREATE FUNCTION :"schema".deliver_signal() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    -- Not the start of the transaction: a job that is due since long ago would be behind the workers' claim cursors.
    clock     timestamptz := coalesce(NEW.at, clock_timestamp());
    suspended bigint;
    woken     text;
BEGIN
    DELETE FROM :"schema".pending_signals AS p WHERE p.job_id = NEW.job_id AND p.name = NEW.name;
    INSERT INTO :"schema".steps AS s (job_id, name, type, state, result, ended_at)
    SELECT j.id, NEW.name, 'wait', 'done', NEW.value, clock FROM :"schema".jobs AS j WHERE j.id = NEW.job_id
    ON CONFLICT (job_id, name) DO UPDATE SET state = 'done', result = excluded.result, ended_at = excluded.ended_at
    WHERE s.type = 'wait' AND s.state = 'waiting'
    RETURNING s.suspended_epoch INTO suspended;
    IF suspended IS NOT NULL THEN
        UPDATE :"schema".open_jobs AS j SET run_after = clock
        WHERE j.id = NEW.job_id AND j.state || '' = 'queued' AND j.lease_epoch = suspended AND j.run_after > clock
        RETURNING j.kind INTO woken;
        IF FOUND THEN
            PERFORM :"schema".wake(ARRAY[woken], clock);
        END IF;
    END IF;
    RETURN NULL;
END
$function$;

CREATE TRIGGER check_signal BEFORE INSERT ON :"schema".pending_signals
    FOR EACH ROW WHEN (NEW.value IS NOT NULL) EXECUTE FUNCTION :"schema".check_signal();
CREATE CONSTRAINT TRIGGER deliver_signal AFTER INSERT ON :"schema".pending_signals DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.value IS NOT NULL) EXECUTE FUNCTION :"schema".deliver_signal();

-- Sends a signal to a job, in the caller's transaction: SELECT rota.signal(id, 'approval', '{"by": "ann"}').
-- Returns false if the job already has a signal of that name.
CREATE FUNCTION :"schema".signal(job_id uuid, name text, value jsonb DEFAULT 'true', at timestamptz DEFAULT NULL)
    RETURNS boolean
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    INSERT INTO :"schema".pending_signals VALUES (job_id, name, coalesce(value::text, 'null'), at);
    RETURN FOUND;
END
$function$;

-- Like signal, but returns a refusal instead of raising it, which would abort the caller's transaction. The value is
-- stored as it is written: as jsonb, it would be longer and its keys would be reordered.
CREATE FUNCTION :"schema".try_signal(
    job_id uuid, name text, value text, at timestamptz, OUT stored boolean, OUT job_exists boolean, OUT refusal text
)
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO :"schema".pending_signals VALUES (job_id, name, value, at);
    stored := FOUND;
EXCEPTION
    WHEN no_data_found THEN
        job_exists := false;
    WHEN data_exception THEN
        refusal := SQLERRM;
END
$function$;

-- Starts a sleep or a wait, or ends it if it is due, and returns its row. A wait receives a signal that came first, and
-- a sleep replaces one. The caller has locked the job.
-- A transaction with several signals locks their rows in any order. The timeout makes sure that it wins a deadlock.
CREATE FUNCTION :"schema".write_wait(
    of_job uuid, of_epoch bigint, of_name text, of_number integer, of_type text, due timestamptz, clock timestamptz
) RETURNS :"schema".steps
    LANGUAGE plpgsql VOLATILE SET lock_timeout = '500ms' AS $function$
DECLARE
    step :"schema".steps;
BEGIN
    INSERT INTO :"schema".steps AS s (job_id, name, number, type, state, epoch, started_at, due_at)
    VALUES (of_job, of_name, of_number, of_type, 'waiting', of_epoch, clock, due)
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = of_number, type = of_type, epoch = of_epoch, started_at = clock,
        state = CASE of_type WHEN 'wait' THEN s.state ELSE 'waiting' END,
        result = CASE of_type WHEN 'wait' THEN s.result END,
        ended_at = CASE of_type WHEN 'wait' THEN s.ended_at END,
        due_at = CASE of_type WHEN 'sleep' THEN due END
    WHERE s.number IS NULL
    RETURNING s.* INTO step;
    IF NOT FOUND THEN
        SELECT s.* INTO step FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    END IF;
    IF (step.type = of_type AND step.state = 'waiting' AND step.due_at <= clock) IS NOT TRUE THEN
        RETURN step;
    END IF;
    IF of_type = 'sleep' OR :"schema".try_lock_signal(of_job, of_name) THEN
        UPDATE :"schema".steps AS s
        SET state = CASE of_type WHEN 'sleep' THEN 'done' ELSE 'timed_out' END, epoch = of_epoch, ended_at = clock
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    ELSE
        -- An open transaction has sent the signal in time. The wait cannot time out unless that is rolled back.
        UPDATE :"schema".steps AS s SET due_at = clock + interval '1 second'
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    END IF;
    RETURN step;
END
$function$;

-- Records that a run is suspended at the steps `names`, a JSON array, and returns the time at which the first of them
-- can continue. The caller has locked the job, and queues it with that time.
-- It waits for no lock. A locked step is about to change, so the job is due at once and reads it again.
CREATE FUNCTION :"schema".suspend_at(of_job uuid, of_epoch bigint, of_kind text, names jsonb, clock timestamptz)
    RETURNS timestamptz
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    earliest timestamptz := '9999-01-01 00:00+00';  -- NEVER of rota.queue.steps
    due      timestamptz;
    of_name  text;
BEGIN
    FOR of_name IN SELECT jsonb_array_elements_text(names) LOOP
        SELECT s.due_at INTO due FROM :"schema".steps AS s
        WHERE s.job_id = of_job AND s.name = of_name AND s.state = 'waiting' FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE :"schema".steps AS s SET suspended_epoch = of_epoch WHERE s.job_id = of_job AND s.name = of_name;
        END IF;
        earliest := least(earliest, CASE WHEN FOUND THEN due ELSE clock END);
    END LOOP;
    IF earliest > clock THEN
        RETURN earliest;
    END IF;
    PERFORM :"schema".wake(ARRAY[of_kind], clock);
    RETURN clock;
END
$function$;

-- Deletes the steps of a job from a position on, so that they run again with other idempotency keys. Signals that no
-- wait has received stay. The caller has locked the job. For the timeout, see write_wait.
CREATE FUNCTION :"schema".clear_steps(of_job uuid, from_number integer) RETURNS void
    LANGUAGE plpgsql VOLATILE SET lock_timeout = '500ms' AS $function$
BEGIN
    DELETE FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.number >= from_number;
    IF FOUND THEN
        INSERT INTO :"schema".step_generations AS g VALUES (of_job, 1)
        ON CONFLICT (job_id) DO UPDATE SET generation = g.generation + 1;
    END IF;
END
$function$;

-- Prepares the steps of an ended job that is retried, and is due at `due`. A step that waits for its next try gets all
-- its tries again. So does a failed step that the job's error names first, or after which no other step has begun. The
-- handler has dealt with any other failed step, and its later steps depend on that.
CREATE FUNCTION :"schema".continue_steps(of_job uuid, job_error text, due timestamptz) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    -- The message of StepFailed has the name as a Python literal, with each run of whitespace reduced to one space.
    named   text := $$[Ss]tep ["'](.*?)["'] failed$$;
    escapes text := $$(\\[nrt]|[\\\s'])+$$;
BEGIN
    UPDATE :"schema".steps AS s SET state = 'waiting', tries = 0, ended_at = NULL, due_at = due
    WHERE s.job_id = of_job AND s.type = 'step'
      AND (s.state = 'waiting' OR s.state = 'failed' AND (
          regexp_replace(substring(job_error, named), escapes, ' ', 'g') = regexp_replace(s.name, escapes, ' ', 'g')
          OR NOT EXISTS (SELECT FROM :"schema".steps AS later
                         WHERE later.job_id = of_job AND later.number > s.number AND later.started_at >= s.ended_at)));
END
$function$;

-- Deletes the steps of the jobs that have left ended_jobs, or continues them if the job is open again. As a trigger, it
-- also covers programs that know no steps.
CREATE FUNCTION :"schema".follow_deleted_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    gone uuid[] := ARRAY(SELECT d.id FROM deleted AS d
                         WHERE d.state = 'done' OR (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = d.id) IS NULL);
BEGIN
    DELETE FROM :"schema".steps AS s WHERE s.job_id = ANY (gone);
    DELETE FROM :"schema".step_generations AS g WHERE g.job_id = ANY (gone);
    PERFORM :"schema".continue_steps(d.id, d.last_error, o.run_after)
    FROM deleted AS d JOIN :"schema".open_jobs AS o ON o.id BETWEEN d.id AND d.id
    WHERE d.state <> 'done';
    RETURN NULL;
END
$function$;

-- Firing a trigger needs no privilege. This keeps other roles from attaching the functions to tables of their own.
REVOKE EXECUTE ON FUNCTION :"schema".check_signal, :"schema".deliver_signal, :"schema".follow_deleted_jobs FROM PUBLIC;

-- Roles that may read or write tries get the same access to steps, and roles that may enqueue may send signals.
-- Gateways, which read ended jobs, need the steps to decide which journals to delete.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role,
               a.privilege_type || ' ' || c.relname AS privilege
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND a.grantee <> c.relowner
    LOOP
        IF given.privilege IN ('SELECT tries', 'SELECT ended_jobs') THEN
            EXECUTE 'GRANT SELECT ON :"schema".steps, :"schema".step_generations TO ' || given.role;
        ELSIF given.privilege = 'INSERT tries' THEN
            EXECUTE 'GRANT SELECT, INSERT, UPDATE, DELETE ON :"schema".steps, :"schema".step_generations, '
                    ':"schema".pending_signals TO ' || given.role;
        ELSIF given.privilege = 'INSERT forever_keys' THEN
            EXECUTE 'GRANT INSERT ON :"schema".pending_signals TO ' || given.role;
        END IF;
    END LOOP;
END $$;

-- Last, so that workers wait only for the commit. They lock these two tables in either order. To avoid a deadlock, wait
-- for one of them, and release it again unless the other becomes free at once.
DO $locks$
DECLARE
    usual_timeout text := current_setting('lock_timeout');
    locks         text[] := ARRAY['LOCK TABLE :"schema".ended_jobs IN SHARE ROW EXCLUSIVE MODE',
                                  'LOCK TABLE :"schema".tries'];
    holds_one     boolean;
BEGIN
    FOR attempt IN 0 .. 49 LOOP
        holds_one := false;
        BEGIN
            EXECUTE locks[1 + mod(attempt, 2)];
            holds_one := true;
            SET LOCAL lock_timeout = '100ms';
            EXECUTE locks[2 - mod(attempt, 2)];
            PERFORM set_config('lock_timeout', usual_timeout, true);
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            IF NOT holds_one THEN
                RAISE;
            END IF;
        END;
    END LOOP;
    -- The tables are always in use, so wait for both.
    EXECUTE locks[1];
    EXECUTE locks[2];
END
$locks$;

ALTER TABLE :"schema".tries
    DROP CONSTRAINT tries_ended,
    ADD CONSTRAINT tries_ended CHECK (ended IN ('done', 'failed', 'cancelled', 'retry', 'stopped', 'killed', 'fenced',
                                                'lost', 'given_back', 'snoozed', 'yielded', 'suspended')) NOT VALID;
CREATE TRIGGER steps_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".follow_deleted_jobs();
