-- Durable steps: their table, signals, and the functions that suspend a job and wake it. No job table is read.

-- One row for each step of a job, and for each signal that no wait has received yet. rota.queue.steps describes the
-- columns. The rows are deleted with their job.
CREATE TABLE :"schema".steps (
    job_id          uuid        NOT NULL,
    epoch           bigint,
    -- The run that was last suspended at this step. The job waits for the step while it is queued with this epoch.
    suspended_epoch bigint,
    started_at      timestamptz,
    ended_at        timestamptz,
    due_at          timestamptz,
    number          integer,
    tries           integer     NOT NULL DEFAULT 0,
    child_id        uuid,
    name            text COLLATE "C" NOT NULL,
    type            text        NOT NULL,  -- step, sleep, wait, spawn or join
    state           text        NOT NULL,  -- waiting, done, failed or timed_out
    error_class     text,
    error           text,
    result          text,  -- JSON. As jsonb, its keys would be reordered.
    turn            bigint,  -- the place of its outcome, or of its abandonment, in that order
    after_turn      bigint,  -- the last turn that the handler had received when it made the call
    abandoned       boolean     NOT NULL DEFAULT false,  -- the handler cancelled the call
    topic           text COLLATE "C",  -- the name of the messages that a receive takes
    timeout_at      timestamptz,  -- when a receive times out. A message makes its due_at earlier.
    message_number  bigint,  -- the message that a receive has taken
    xact_id         xid8,  -- the handler's transaction in which the step wrote, until it is known to have ended
    result_notes    text,  -- what the JSON cannot show: see steps/result_notes.py
    watched_epoch   bigint,  -- the last run that has waited for this step in memory
    missed_turn     bigint,  -- no failure from this turn on had reached the branch that made the call
    end_reason      text,  -- of its last try, like tries.end_reason
    follows_failure boolean     NOT NULL DEFAULT false,  -- it was stored before its function ran: see begin_steps.sql
    raises          boolean     NOT NULL DEFAULT false,  -- the join was begun with check, which a call without it follows
    rivals          text[],  -- the steps whose end cancels this wait
    closed_epoch    bigint,  -- the run that has cancelled this wait. Unlike `abandoned`, it does not bind a later run.
    xact_origin     text,  -- where xact_id is valid: see the function xact_origin
    CONSTRAINT steps_pkey PRIMARY KEY (job_id, name)
) WITH (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 20000);
-- The receives that a message can wake.
CREATE INDEX steps_receiving ON :"schema".steps (job_id) WHERE type = 'receive' AND state = 'waiting' AND NOT abandoned;

-- How often the steps of a job have been cleared. Most jobs have no row, which means 0.
CREATE TABLE :"schema".step_generations (
    job_id     uuid        NOT NULL,
    generation integer     NOT NULL,
    repeated   text[],
    CONSTRAINT step_generations_pkey PRIMARY KEY (job_id)
);

-- The signals of transactions that are still open. Each moves to `steps` when its transaction commits, so no row here
-- is ever visible to another transaction. Until then, the sender locks nothing that a worker needs.
-- The primary key is the lock that decides between two signals of one name, and between a signal and a timeout or a rival.
CREATE UNLOGGED TABLE :"schema".pending_signals (
    job_id              uuid        NOT NULL,
    name                text        COLLATE "C" NOT NULL,
    value               text,
    at                  timestamptz,  -- replaces the clock in tests
    notes               text,
    sent_at             timestamptz,  -- when it was accepted, which decides its races
    CONSTRAINT pending_signals_pkey PRIMARY KEY (job_id, name)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);

-- The wake-ups of transactions that are still open. Like a signal, each takes effect when its transaction commits, so
-- that the sender locks nothing that a worker needs until then.
CREATE UNLOGGED TABLE :"schema".pending_wakes (
    id     uuid NOT NULL DEFAULT gen_random_uuid() PRIMARY KEY,
    job_id uuid NOT NULL,
    names  text[],  -- the sleeps to end; an insert gives null for all
    at     timestamptz  -- replaces the clock in tests
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);

-- Locks the name of a signal until the transaction ends. Returns false if this transaction has sent that signal.
-- An insert waits for an uncommitted row with its key, even a deleted one. Unlike advisory locks, these are unlimited.
CREATE FUNCTION :"schema".lock_signal(of_job uuid, of_name text) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    held tid;
BEGIN
    INSERT INTO :"schema".pending_signals AS p (job_id, name) VALUES (of_job, of_name)
    ON CONFLICT DO NOTHING RETURNING p.ctid INTO held;
    DELETE FROM :"schema".pending_signals AS p WHERE p.ctid = held;
    RETURN held IS NOT NULL;
END
$$;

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

-- Whether another transaction has locked one of these signals. It keeps no lock.
CREATE FUNCTION :"schema".is_being_signalled(of_job uuid, names text[]) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SET lock_timeout = '1ms' AS $$
BEGIN
    IF cardinality(names) = 0 THEN
        RETURN false;
    END IF;
    BEGIN
        PERFORM :"schema".lock_signal(of_job, name) FROM unnest(names) AS name;
        RAISE EXCEPTION 'undo';
    EXCEPTION
        WHEN raise_exception THEN RETURN false;
        WHEN lock_not_available OR query_canceled THEN RETURN true;  -- See try_lock_signal.
    END;
END
$$;

-- Locks a signal and those that race it, so that only one of them is accepted. Returns those that this transaction has sent.
CREATE FUNCTION :"schema".lock_racing_signals(of_job uuid, of_name text) RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
    rivals text[] := (:"schema".read_step(of_job, of_name, false)).rivals;
    sent   text[] := '{}';
    signal text;
BEGIN
    FOR signal IN
        SELECT name FROM unnest(rivals || of_name) AS name
        WHERE CASE WHEN name = of_name THEN true ELSE (:"schema".read_step(of_job, name, false)).type = 'wait' END
        ORDER BY name COLLATE "C"
    LOOP
        IF NOT :"schema".lock_signal(of_job, signal) THEN
            sent := sent || signal;
        END IF;
    END LOOP;
    RETURN sent;
END
$$;

-- Whether a sleep of this name stands for an asyncio timeout. See TIMEOUT_NAME in rota.queue.steps.
CREATE FUNCTION :"schema".is_timeout_sleep(name text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT name ~ ' [(]asyncio timeout( [0-9]+)?[)]$'
$$;

-- Refuses a signal that cannot be received, and skips a duplicate.
CREATE FUNCTION :"schema".check_signal()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job     record;
    problem text;
    invalid text := :"schema".value_problem(NEW.value);
    sent    text[];
BEGIN
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF invalid IS NOT NULL THEN
        problem := invalid;
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSE
        sent := :"schema".lock_racing_signals(NEW.job_id, NEW.name);
        IF NEW.name = ANY (sent) THEN
            RETURN NULL;
        END IF;
        NEW.sent_at := coalesce(NEW.at, clock_timestamp());
        SELECT j.state, j.place, s.type AS step_type, s.state AS step_state INTO job
        FROM :"schema".jobs AS j
        CROSS JOIN :"schema".peek_step(NEW.job_id, NEW.name, NEW.sent_at) AS s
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
            WHEN job.step_state = 'lost' OR job.step_state = 'waiting' AND sent <> '{}'
                THEN 'the wait for it has lost a race, or the task has cancelled it'
            WHEN job.step_state = 'cancelled' THEN 'the job was cancelled while it waited for it'
        END;
        IF problem IS NULL AND job.step_type IS NULL AND :"schema".counts_unread(NEW.job_id, octet_length(NEW.value)) THEN
            SELECT :"schema".check_unread(NEW.job_id, 'unreceived signals', count(*) + 1,
                                            coalesce(sum(unread.bytes), 0) + octet_length(NEW.value)) INTO problem
            FROM (SELECT octet_length(s.result) AS bytes FROM :"schema".steps AS s
                  WHERE s.job_id = NEW.job_id AND s.number IS NULL
                  UNION ALL
                  SELECT octet_length(p.value) FROM :"schema".pending_signals AS p WHERE p.job_id = NEW.job_id) AS unread;
        END IF;
        IF problem IS NULL THEN
            PERFORM set_config('rota.has_signalled_in_' || :'schema', 'on', true);  -- for deliver_messages
            RETURN CASE WHEN job.step_state IS DISTINCT FROM 'done' THEN NEW END;
        END IF;
    END IF;
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
        'rota: the signal %L to job %s was not stored: %s', left(NEW.name, 200), NEW.job_id, problem);
END
$$;
CREATE TRIGGER check_signal BEFORE INSERT ON :"schema".pending_signals
    FOR EACH ROW WHEN (NEW.value IS NOT NULL) EXECUTE FUNCTION :"schema".check_signal();

-- Moves a signal to `steps` as its transaction commits, and makes the job due if it is suspended at that wait.
-- suspend_at writes the same row, so one of the two sees the other, or a REPEATABLE READ transaction fails.
CREATE FUNCTION :"schema".deliver_signal() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job   :"schema".jobs;
    -- Not the start of the transaction: a job that is due since long ago would be behind the workers' claim cursors.
    clock timestamptz := coalesce(NEW.at, clock_timestamp());
BEGIN
    DELETE FROM :"schema".pending_signals AS p WHERE p.ctid = NEW.ctid;
    SELECT j.* INTO job FROM :"schema".jobs AS j WHERE j.id = NEW.job_id;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    IF :"schema".put_signal(job.id, NEW.name, NEW.value, NEW.notes, coalesce(NEW.sent_at, clock), clock) THEN
        PERFORM :"schema".keep_enqueue(job, '{}', ARRAY[NEW.name], NEW.at);
    END IF;
    RETURN NULL;
END
$$;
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
CREATE FUNCTION :"schema".offer_signal(
    job_id uuid, name text, value text, notes text, at timestamptz, OUT stored boolean, OUT job_exists boolean, OUT refusal text
)
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO :"schema".pending_signals VALUES (job_id, name, value, at, notes);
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

-- Stores the rivals of a wait, a JSON array, or closes it for the rest of this run. Returns the step in any case, or
-- nulls. The caller has locked the job. For the timeout, see write_wait.
CREATE FUNCTION :"schema".write_race(of_job uuid, of_epoch bigint, of_name text, of_rivals json, closes boolean)
RETURNS :"schema".steps LANGUAGE plpgsql SET lock_timeout = '500ms' SET enable_seqscan = off AS $$
DECLARE
    step :"schema".steps;
BEGIN
    UPDATE :"schema".steps AS s
    SET rivals = CASE WHEN closes THEN s.rivals ELSE ARRAY(SELECT json_array_elements_text(of_rivals)) END,
        closed_epoch = CASE WHEN closes THEN of_epoch ELSE s.closed_epoch END
    WHERE s.job_id = of_job AND s.name = of_name AND s.type = 'wait' AND s.number IS NOT NULL
      AND (closes OR of_rivals IS NOT NULL);
    SELECT s.* INTO step FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name AND s.number IS NOT NULL;
    RETURN step;
END
$$;

-- Like write_join. Its first write also stores whether the join raises, and whether it has a timeout.
CREATE FUNCTION :"schema".write_checked_join(
    of_job uuid, of_epoch bigint, of_name text, of_number integer, jobs uuid[], of_raises boolean, is_timed boolean,
    clock timestamptz
) RETURNS :"schema".steps LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    was_stored boolean := EXISTS (SELECT FROM :"schema".steps AS s
                                  WHERE s.job_id = of_job AND s.name = of_name AND s.number IS NOT NULL);
    step       :"schema".steps;
BEGIN
    IF is_timed AND NOT was_stored THEN
        PERFORM :"schema".begin_join(of_job, of_epoch, of_name, of_number, jobs, true, clock);
    END IF;
    step := :"schema".write_join(of_job, of_epoch, of_name, of_number, jobs, clock);
    IF of_raises AND NOT was_stored THEN
        UPDATE :"schema".steps AS s SET raises = true WHERE s.job_id = of_job AND s.name = of_name RETURNING s.* INTO step;
    END IF;
    RETURN step;
END
$$;

-- Records that a run is suspended at the steps `names`, a JSON array, and returns the time at which the first of them
-- can continue. The caller has locked the job, and queues it with that time.
-- It waits for no lock. A locked step is about to change, so the job is due at once and reads it again.
-- While an open transaction has a signal for one of the waits, no other event can take its turn. The commit wakes the
-- job, and it checks for a rollback every second.
CREATE FUNCTION :"schema".suspend_at(of_job uuid, of_epoch bigint, of_kind text, names jsonb, clock timestamptz)
    RETURNS timestamptz
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    earliest timestamptz := :never;
    due      timestamptz;
    of_name  text;
    is_wait  boolean;
    waits    text[] := '{}';
BEGIN
    FOR of_name IN SELECT jsonb_array_elements_text(names) LOOP
        SELECT CASE WHEN s.closed_epoch = of_epoch THEN clock ELSE s.due_at END, s.type = 'wait' INTO due, is_wait
        FROM :"schema".steps AS s
        WHERE s.job_id = of_job AND s.name = of_name AND s.state = 'waiting' FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE :"schema".steps AS s SET suspended_epoch = of_epoch WHERE s.job_id = of_job AND s.name = of_name;
        END IF;
        earliest := least(earliest, CASE WHEN FOUND THEN due ELSE clock END);
        IF is_wait THEN
            waits := waits || of_name;
        END IF;
    END LOOP;
    IF earliest > clock THEN
        RETURN earliest;
    ELSIF :"schema".is_being_signalled(of_job, waits) THEN
        RETURN clock + interval '1 second';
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

-- Jobs have left ended_jobs. A job that was done and is open again loses its steps, and job_rows.sql deletes those of a
-- deleted job.
CREATE FUNCTION :"schema".follow_deleted_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    gone uuid[] := ARRAY(SELECT d.id FROM deleted AS d
                         WHERE d.state = 'done' OR (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = d.id) IS NULL);
BEGIN
    DELETE FROM :"schema".steps AS s
    WHERE s.job_id = ANY (ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (gone)));
    DELETE FROM :"schema".step_generations AS g WHERE g.job_id = ANY (gone);
    RETURN NULL;
END
$function$;
CREATE TRIGGER steps_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".follow_deleted_jobs();

-- Adds its place in the order to a step that has just been written, and returns it. A waiting step has no turn yet.
CREATE FUNCTION :"schema".add_turns(step :"schema".steps, of_turn bigint, of_after_turn bigint)
RETURNS :"schema".steps LANGUAGE plpgsql AS $$
BEGIN
    of_turn := CASE WHEN step.state <> 'waiting' THEN coalesce(step.turn, of_turn) END;
    of_after_turn := coalesce(step.after_turn, of_after_turn);
    IF NOT step.abandoned AND (step.turn, step.after_turn) IS DISTINCT FROM (of_turn, of_after_turn) THEN
        UPDATE :"schema".steps AS s SET turn = of_turn, after_turn = of_after_turn
        WHERE s.job_id = step.job_id AND s.name = step.name;
        step.turn := of_turn;
        step.after_turn := of_after_turn;
    END IF;
    RETURN step;
END
$$;

-- Clears the steps of a job that returned Again. A signal that was stored in a wait, and that the handler has not
-- received, stays for the next round. The caller has locked the job. For the timeout, see write_wait.
CREATE FUNCTION :"schema".clear_steps_for_again(of_job uuid)
RETURNS void LANGUAGE plpgsql SET lock_timeout = '500ms' AS $$
DECLARE
    kept :"schema".steps[];
BEGIN
    -- The lock keeps a signal from arriving in a row that is about to be deleted.
    kept := ARRAY(SELECT s FROM :"schema".steps AS s
                  WHERE s.job_id = of_job AND s.type = 'wait' AND s.number IS NOT NULL FOR UPDATE);
    PERFORM :"schema".clear_steps(of_job, 0);
    INSERT INTO :"schema".steps (job_id, name, type, state, result, result_notes, ended_at)
    SELECT of_job, k.name, k.type, k.state, k.result, k.result_notes, k.ended_at FROM unnest(kept) AS k
    WHERE k.state = 'done' AND k.after_turn IS NOT NULL AND (k.turn IS NULL OR k.abandoned);
END
$$;

-- Returns the id of a transaction that is written as SERVER/ID, or null if it belongs to another server. SERVER is the
-- time at which the server started, in Unix seconds.
CREATE FUNCTION :"schema".local_xact_id(xact text)
RETURNS xid8 LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN CASE WHEN split_part(xact, '/', 1) = extract(epoch FROM pg_postmaster_start_time())::text
                THEN split_part(xact, '/', 2)::xid8 END;
END
$$;

-- Identifies the history to which transaction ids belong. A restart, a failover and a physical backup keep the value. A
-- restored dump changes it, also on the same server, where a transaction may have committed after the dump had begun.
CREATE FUNCTION :"schema".xact_origin()
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    steps oid := to_regclass(quote_ident(:'schema') || '.steps');
BEGIN
    RETURN (SELECT c.system_identifier FROM pg_catalog.pg_control_system() AS c) || '/' || steps;
EXCEPTION WHEN insufficient_privilege THEN
    RETURN NULL;
END
$$;

-- Returns 'committed', 'aborted', 'in progress', or 'unknown' for an id that this server has not assigned yet. A
-- transaction that is too old counts as committed.
CREATE FUNCTION :"schema".xact_status(xact_id xid8)
RETURNS text LANGUAGE plpgsql STRICT AS $$
BEGIN
    RETURN coalesce(pg_xact_status(xact_id), 'committed');
EXCEPTION WHEN invalid_parameter_value THEN
    RETURN 'unknown';
END
$$;

-- Whether a job has steps, so that its next run is a replay.
-- It is volatile, because a claim that has waited for a lock can get a job whose first step is newer than its snapshot.
CREATE FUNCTION :"schema".has_steps(of_job uuid)
RETURNS boolean LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.number IS NOT NULL);
END
$$;

-- Whether a run has ended a step, or was the first to reach a call that waits.
CREATE FUNCTION :"schema".has_progressed(of_job uuid, of_epoch bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM :"schema".steps AS s
                   WHERE s.job_id = of_job AND s.epoch = of_epoch AND (s.state <> 'waiting' OR s.type <> 'step')
                     AND (s.xact_id IS NULL OR :step_xact_status(s) = 'committed'));
END
$$;

-- Whether each step whose number is in a bitmap is stored and has ended. queue/progress.py explains its use.
CREATE FUNCTION :"schema".are_ended(of_job uuid, numbers bytea)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN bit_count(numbers) = (
        SELECT count(DISTINCT s.number) FROM :"schema".steps AS s
        WHERE s.job_id = of_job AND s.state <> 'waiting'
          AND CASE WHEN s.number < bit_length(numbers) THEN get_bit(numbers, s.number) = 1 END);
END
$$;

-- Keeps the names of the sleeps that are in progress, and skips a wake-up that has none. The sleep for an asyncio
-- timeout ends only if it is named.
CREATE FUNCTION :"schema".check_wake()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job_state text := (SELECT j.state FROM :"schema".jobs AS j WHERE j.id = NEW.job_id);
BEGIN
    IF job_state IS NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format('rota: there is no job %s', NEW.job_id);
    END IF;
    NEW.names := ARRAY(SELECT s.name FROM :"schema".steps AS s
                       WHERE s.job_id = NEW.job_id AND s.type = 'sleep' AND s.state = 'waiting' AND NOT s.abandoned
                         AND s.due_at > coalesce(NEW.at, clock_timestamp())
                         AND coalesce(s.name = ANY (NEW.names), NOT :"schema".is_timeout_sleep(s.name)));
    RETURN CASE WHEN job_state IN ('queued', 'leased') AND cardinality(NEW.names) > 0 THEN NEW END;
END
$$;
CREATE TRIGGER check_wake BEFORE INSERT ON :"schema".pending_wakes
FOR EACH ROW EXECUTE FUNCTION :"schema".check_wake();

-- Makes sleeps due as their wake-up commits, and also their job if it is suspended at one of them.
-- suspend_at writes the same rows, so one of the two sees the other, or a REPEATABLE READ transaction fails.
CREATE FUNCTION :"schema".deliver_wake() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    clock     timestamptz := coalesce(NEW.at, clock_timestamp());
    suspended bigint;
BEGIN
    DELETE FROM :"schema".pending_wakes AS p WHERE p.id = NEW.id;
    WITH due AS (
        UPDATE :"schema".steps AS s SET due_at = least(s.due_at, clock)
        WHERE s.job_id = NEW.job_id AND s.name = ANY (NEW.names) AND s.type = 'sleep' AND s.state = 'waiting'
        RETURNING s.suspended_epoch
    )
    SELECT max(due.suspended_epoch) INTO suspended FROM due;
    -- This needs a statement of its own, because the one above may have waited for the suspension of the job.
    PERFORM :"schema".wake_suspended(NEW.job_id, suspended, clock);
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER deliver_wake AFTER INSERT ON :"schema".pending_wakes DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION :"schema".deliver_wake();

-- Ends a sleep of a job, or with a null name all of them, in the caller's transaction. Returns whether one was in
-- progress, or null if there is no such job: an error would abort the transaction.
CREATE FUNCTION :"schema".end_sleeps(of_job uuid, of_name text, at timestamptz)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO :"schema".pending_wakes (job_id, names, at)
    VALUES (of_job, CASE WHEN of_name IS NOT NULL THEN ARRAY[of_name] END, at);
    RETURN FOUND;
EXCEPTION WHEN no_data_found THEN
    RETURN NULL;
END
$$;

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

-- Notifies the workers of a signal, message, wake-up or ended join for which a run waits in memory. watch_steps.sql
-- writes the same row, so one of the two sees the other.
CREATE FUNCTION :"schema".announce_step()
    RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify(:'channel', '?' || NEW.job_id) WHERE :"schema".may_notify();
    RETURN NULL;
END
$$;
CREATE TRIGGER announce_step AFTER UPDATE OF state, due_at ON :"schema".steps FOR EACH ROW
    WHEN (OLD.watched_epoch > coalesce(OLD.suspended_epoch, 0) AND OLD.state = 'waiting'
          AND (NEW.type = 'wait' AND NEW.state = 'done' OR NEW.due_at < coalesce(OLD.due_at, 'infinity')))
    EXECUTE FUNCTION :"schema".announce_step();
