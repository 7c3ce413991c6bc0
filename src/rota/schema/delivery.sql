-- What is sent with a duplicate enqueue outlives its job, serializable senders share no index pages, and values that
-- Python cannot decode are refused. docs/adr/0026-message-delivery.md has the reasons.

-- A duplicate enqueue with an open key, and what its transaction has sent to the job that holds the key. If the job
-- ends and has received none of that, hand_over repeats the enqueue.
CREATE TABLE :"schema".standby_enqueues (
    job_id uuid NOT NULL,
    id uuid NOT NULL,  -- the id that the duplicate would have had
    sent_at timestamptz NOT NULL,
    last_number bigint NOT NULL,  -- of the job's mailbox, before these messages
    gone bigint,  -- if the job was started with them: its gone_messages at that time
    after_cancel boolean NOT NULL,  -- the job had already been cancelled, or had ended
    dedupe_key text NOT NULL,
    numbers bigint[] NOT NULL,  -- of the messages
    signals text[] NOT NULL,
    options jsonb NOT NULL,  -- a new_job
    payload jsonb NOT NULL,
    PRIMARY KEY (job_id, id)
);
CREATE INDEX standby_enqueues_key ON :"schema".standby_enqueues (dedupe_key, job_id);

-- The jobs that have had half as many unread messages or signals as they may have. A job can have several rows, so that
-- no sender waits for another.
CREATE TABLE :"schema".crowded_jobs (
    job_id uuid NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (job_id, id)
);

-- For each open key, the job that was last sent a message at REPEATABLE READ or SERIALIZABLE. Such a sender leaves its
-- handover to a worker's poll. The next one writes the same row, so it either sees that handover or fails.
CREATE TABLE :"schema".last_recipients (
    job_id     uuid NOT NULL,
    is_changed boolean NOT NULL DEFAULT false,  -- the message before that one went to another job
    dedupe_key text PRIMARY KEY
) WITH (fillfactor = 70);
CREATE INDEX last_recipients_job ON :"schema".last_recipients (job_id);

CREATE FUNCTION :"schema".is_serializable() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT current_setting('transaction_isolation') = 'serializable'
$$;

-- Returns why a signal or message cannot have this value, or null. A short one can have none of the problems.
CREATE FUNCTION :"schema".value_problem(value text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF octet_length(value) > 1048576 THEN
        RETURN 'its value is larger than 1048576 bytes';
    ELSIF octet_length(value) < 309 THEN
        RETURN NULL;
    END IF;
    RETURN 'its value ' || :"schema".json_problem(value::jsonb);
END
$$;

-- A transaction notes its duplicate enqueues in settings, which needs neither a write nor a grant. This is the setting
-- for a key. Each of its lines has the scope, the key as JSON, a tab and the note.
CREATE FUNCTION :"schema".duplicates_setting(key text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT 'rota.duplicates_' || (hashtext(key) & 63)::text || '_in_' || :'schema'
$$;

-- Returns the note on this transaction's first duplicate enqueue of a key, or null.
CREATE FUNCTION :"schema".noted_duplicate(key text, scope text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT nullif(split_part(split_part(current_setting(:"schema".duplicates_setting(key), true),
                                        chr(10) || scope || to_json(key)::text || chr(9), 2), chr(10), 1), '')
$$;

-- Adds or replaces such a note. A setting that has reached 512 KiB drops its older half first.
CREATE FUNCTION :"schema".note_duplicate(key text, scope text, note jsonb) RETURNS void LANGUAGE plpgsql STRICT AS $$
DECLARE
    notes text := current_setting(:"schema".duplicates_setting(key), true);
BEGIN
    IF octet_length(notes) > 524288 THEN
        notes := left(notes, length(notes) / 2);
        notes := left(notes, -strpos(reverse(notes), chr(10)));
    END IF;
    notes := set_config(:"schema".duplicates_setting(key), concat(chr(10), scope, to_json(key), chr(9), note, notes), true);
END
$$;

-- Whether a sender counts the unread messages or signals of a job. Serializable senders that count conflict with each
-- other, so they only take samples until the job is crowded. Half of either limit is worth 25 samples.
CREATE FUNCTION :"schema".counts_unread(of_job uuid, bytes integer) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF NOT :"schema".is_serializable() THEN
        RETURN true;
    END IF;
    -- random() would advance the session's seeded sequence.
    RETURN (uuid_hash(gen_random_uuid()) & 65535) / 65536.0 < 25 * greatest(1 / 5000.0, bytes / 16777216.0)
        OR EXISTS (SELECT FROM :"schema".crowded_jobs AS c WHERE c.job_id = of_job);
END
$$;

-- Like unread_problem, and records that the job is crowded.
CREATE FUNCTION :"schema".check_unread(of_job uuid, what text, unread bigint, bytes bigint) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF :"schema".unread_problem(what, 2 * unread, 2 * bytes) IS NULL THEN
        RETURN NULL;
    END IF;
    INSERT INTO :"schema".crowded_jobs (job_id)
    SELECT of_job WHERE NOT EXISTS (SELECT FROM :"schema".crowded_jobs AS c WHERE c.job_id = of_job);
    -- Refusing a sample would roll that row back.
    RETURN CASE WHEN NOT (FOUND AND :"schema".is_serializable()) THEN :"schema".unread_problem(what, unread, bytes) END;
END
$$;

-- Whether a job has been sent a message with this key, which the caller has locked. Unlike a query, an insert takes no
-- predicate lock, and it is rolled back. `spare` is a number that no message has.
CREATE FUNCTION :"schema".has_message(of_job uuid, of_name text, of_key text, spare bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    is_stored boolean;
BEGIN
    IF :"schema".is_serializable() THEN
        BEGIN
            INSERT INTO :"schema".messages (job_id, number, sent_at, name, key)
            VALUES (of_job, spare, now(), of_name, of_key) ON CONFLICT DO NOTHING;
            is_stored := NOT FOUND;
            RAISE EXCEPTION 'undo';
        EXCEPTION
            WHEN raise_exception THEN RETURN is_stored;
            WHEN serialization_failure THEN NULL;  -- The row has changed since the snapshot.
        END;
    END IF;
    RETURN EXISTS (SELECT FROM :"schema".messages AS m WHERE m.job_id = of_job AND m.name = of_name AND m.key = of_key);
END
$$;

-- Returns a step, or nulls. It avoids a predicate lock like has_message. With `is_current`, it raises a serialization
-- failure if the step has changed since the transaction's snapshot.
CREATE FUNCTION :"schema".read_step(of_job uuid, of_name text, is_current boolean) RETURNS :"schema".steps
LANGUAGE plpgsql AS $$
DECLARE
    step :"schema".steps;
BEGIN
    IF :"schema".is_serializable() OR is_current AND current_setting('transaction_isolation') = 'repeatable read' THEN
        BEGIN
            INSERT INTO :"schema".steps AS s (job_id, name, type, state) VALUES (of_job, of_name, '', '')
            ON CONFLICT (job_id, name) DO UPDATE SET tries = s.tries
            RETURNING s.* INTO step;
            RAISE EXCEPTION 'undo';
        EXCEPTION
            WHEN raise_exception THEN RETURN CASE WHEN step.type <> '' THEN step END;
            WHEN serialization_failure THEN
                IF is_current THEN
                    RAISE;
                END IF;
        END;
    END IF;
    SELECT s.* INTO step FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    RETURN step;
END
$$;

-- Whether a wait has been cancelled, or will be as soon as a worker runs its job, because a rival has had its event.
CREATE FUNCTION :"schema".has_lost_race(wait :"schema".steps, clock timestamptz) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    job   record;
    rival :"schema".steps;
BEGIN
    IF wait.abandoned OR wait.rivals IS NULL AND wait.closed_epoch IS NULL THEN
        RETURN wait.abandoned;
    END IF;
    SELECT j.lease_epoch AS epoch, j.state = 'leased' AS is_running INTO job FROM :"schema".jobs AS j WHERE j.id = wait.job_id;
    IF job.is_running AND job.epoch = wait.closed_epoch THEN
        RETURN true;
    END IF;
    FOR rival IN SELECT r.* FROM unnest(wait.rivals) AS name CROSS JOIN :"schema".read_step(wait.job_id, name, true) AS r LOOP
        CONTINUE WHEN rival.type IS NULL OR rival.abandoned;
        -- An asyncio timeout starts again after a failed try, and new code may not have it.
        CONTINUE WHEN :"schema".is_timeout_sleep(rival.name) AND (
            CASE WHEN rival.state = 'waiting' THEN job.is_running OR rival.suspended_epoch = job.epoch
                 ELSE job.is_running AND rival.epoch = job.epoch END) IS NOT TRUE;
        IF rival.state <> 'waiting'
           OR rival.type IN ('sleep', 'wait', 'receive') AND rival.due_at < clock
           OR rival.type = 'receive' AND rival.due_at IS DISTINCT FROM rival.timeout_at
           OR rival.type = 'join' AND NOT :"schema".has_open_dependency(wait.job_id, rival.name) THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END
$$;

-- Returns the type and the state of a step, or nulls. A wait has timed out once its timeout has passed, or has `lost` its
-- race, even if no worker has stored that yet.
CREATE FUNCTION :"schema".peek_step(of_job uuid, of_name text, clock timestamptz, OUT type text, OUT state text)
LANGUAGE plpgsql AS $$
DECLARE
    step :"schema".steps := :"schema".read_step(of_job, of_name, false);
BEGIN
    type := step.type;
    state := step.state;
    IF type = 'wait' AND state = 'waiting' THEN
        state := CASE WHEN :"schema".has_lost_race(step, clock) THEN 'lost'
                      WHEN step.due_at < clock THEN 'timed_out'
                      ELSE state END;
    END IF;
END
$$;

-- Like wake_suspended, for a sender. A serializable one leaves that to the next poll of any worker, because the update
-- would add entries to the index pages in which other senders have looked up their jobs.
CREATE FUNCTION :"schema".wake_recipient(of_job uuid, suspended bigint, clock timestamptz) RETURNS void
LANGUAGE plpgsql STRICT AS $$
BEGIN
    IF :"schema".is_serializable() THEN
        INSERT INTO :"schema".dependency_changes (job_id, is_dependent, suspended_epoch) VALUES (of_job, true, suspended);
    ELSE
        PERFORM :"schema".wake_suspended(of_job, suspended, clock);
    END IF;
END
$$;

-- Stores a signal and wakes its job. Returns false if the job's step of that name cannot take it.
CREATE FUNCTION :"schema".put_signal(of_job uuid, of_name text, value text, notes text, sent timestamptz, clock timestamptz)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    suspended bigint;
BEGIN
    INSERT INTO :"schema".steps AS s (job_id, name, type, state, result, result_notes, ended_at)
    VALUES (of_job, of_name, 'wait', 'done', value, notes, sent)
    ON CONFLICT (job_id, name) DO UPDATE
    SET state = 'done', result = excluded.result, result_notes = excluded.result_notes, ended_at = excluded.ended_at
    WHERE s.type = 'wait' AND s.state = 'waiting'
    RETURNING s.suspended_epoch INTO suspended;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM :"schema".wake_recipient(of_job, suspended, clock);
    RETURN true;
END
$$;

-- Locks a mailbox, reserves so many numbers in it, and returns the number before them.
CREATE FUNCTION :"schema".reserve_numbers(of_job uuid, wanted bigint, OUT last bigint) LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO :"schema".mailboxes AS b VALUES (of_job, wanted)
    ON CONFLICT (job_id) DO UPDATE SET last_number = b.last_number + wanted
    RETURNING b.last_number - wanted INTO last;
END
$$;

-- How many numbers of a mailbox belong to no unread message. It grows with each message that the job receives.
CREATE FUNCTION :"schema".gone_messages(of_job uuid) RETURNS bigint LANGUAGE sql STABLE AS $$
    SELECT coalesce((SELECT b.last_number FROM :"schema".mailboxes AS b WHERE b.job_id = of_job), 0) - count(*)
    FROM :"schema".messages AS m WHERE m.job_id = of_job AND m.value IS NOT NULL
$$;

-- Deletes the enqueues for which a job has stood in, by receiving one of their messages or signals.
CREATE FUNCTION :"schema".drop_served_enqueues(of_job uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM :"schema".standby_enqueues AS e
    WHERE e.job_id = of_job AND greatest(cardinality(e.numbers) + cardinality(e.signals), 1) >
          (SELECT count(m.value) FROM :"schema".messages AS m WHERE m.job_id = of_job AND m.number = ANY (e.numbers))
          + (SELECT count(*) FROM :"schema".steps AS s
             WHERE s.job_id = of_job AND s.name = ANY (e.signals) AND s.type = 'wait' AND s.state = 'done'
               AND (s.number IS NULL OR s.abandoned));
END
$$;

-- Keeps them from piling up in a job that returns Again. It is deferred until the unreceived signals are back.
CREATE FUNCTION :"schema".round_ended() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM :"schema".drop_served_enqueues(NEW.job_id);
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER round_ended AFTER INSERT OR UPDATE ON :"schema".step_generations DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION :"schema".round_ended();

-- Treats the transactions from which an ended job has received nothing as if they had come after its end. The first
-- one's enqueue starts a successor, unless the key has a new holder. That job gets the other enqueues, the signals, and
-- the unread messages from that transaction on.
CREATE FUNCTION :"schema".hand_over(of_job uuid, successor uuid, at timestamptz) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    clock    timestamptz := coalesce(at, clock_timestamp());
    last     bigint := :"schema".reserve_numbers(of_job, 0);
    ended_as text := (SELECT j.state FROM :"schema".ended_jobs AS j WHERE j.id = of_job);
    first    :"schema".standby_enqueues;
    job      :"schema".new_job;
    is_new   boolean := false;
    shift    bigint;
    topics   text[];
    signal   record;
    moved    text[] := '{}';
BEGIN
    IF ended_as IS NULL THEN
        RETURN;
    END IF;
    PERFORM :"schema".drop_served_enqueues(of_job);
    -- A cancellation covers what was sent before it. If a successor has received no message, neither would the next.
    DELETE FROM :"schema".standby_enqueues AS e
    WHERE e.job_id = of_job AND (ended_as IN ('cancelled', 'expired') AND NOT e.after_cancel
                                 OR e.gone = (SELECT :"schema".gone_messages(of_job)));
    SELECT e.* INTO first FROM :"schema".standby_enqueues AS e
    WHERE e.job_id = of_job ORDER BY e.last_number, e.sent_at, e.id LIMIT 1;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    -- If the new holder has another tenant, the enqueue decides whether they may share it.
    IF successor IS NULL OR EXISTS (SELECT FROM :"schema".open_jobs AS o
                                    WHERE o.id = successor AND o.tenant IS DISTINCT FROM first.options ->> 'tenant') THEN
        BEGIN
            job := jsonb_populate_record(job, first.options - 'batch_id');
            job.after := (SELECT array_agg(id) FROM unnest(job.after) AS id WHERE :"schema".job_exists(id));
            SELECT a.id, a.created INTO successor, is_new FROM :"schema".add_jobs(ARRAY[job], ARRAY[first.payload], clock) AS a;
        -- An enqueue that an application's constraint or trigger refuses must not keep jobs from ending.
        EXCEPTION WHEN data_exception OR integrity_constraint_violation OR raise_exception THEN
            RAISE WARNING 'rota: job % keeps its unread messages, because its successor was refused: %', of_job, SQLERRM;
            DELETE FROM :"schema".standby_enqueues AS e WHERE e.job_id = of_job;
            RETURN;
        END;
    END IF;

    shift := :"schema".reserve_numbers(successor, last - first.last_number) - first.last_number;
    WITH taken AS (
        DELETE FROM :"schema".messages AS m WHERE m.job_id = of_job AND m.number > first.last_number AND m.value IS NOT NULL
        RETURNING m.*
    ), keys AS (
        INSERT INTO :"schema".messages (job_id, number, sent_at, name, key)
        SELECT of_job, t.number, t.sent_at, t.name, t.key FROM taken AS t WHERE t.key IS NOT NULL
    ), given AS (
        INSERT INTO :"schema".messages (job_id, number, sent_at, name, key, value, notes)
        SELECT successor, t.number + shift, t.sent_at, t.name, t.key, t.value, t.notes FROM taken AS t ON CONFLICT DO NOTHING
    )
    SELECT array_agg(DISTINCT t.name) INTO topics FROM taken AS t;
    PERFORM :"schema".wake_recipient(successor, :"schema".wake_receives(successor, topics, clock), clock);
    FOR signal IN
        SELECT s.name, s.result, s.result_notes FROM :"schema".steps AS s
        WHERE s.job_id = of_job
          AND s.name = ANY (ARRAY(SELECT unnest(e.signals) FROM :"schema".standby_enqueues AS e WHERE e.job_id = of_job))
    LOOP
        IF :"schema".put_signal(successor, signal.name, signal.result, signal.result_notes, clock, clock) THEN
            moved := moved || signal.name;
        END IF;
    END LOOP;
    DELETE FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = ANY (moved) AND s.number IS NULL;
    UPDATE :"schema".steps AS s SET state = 'waiting', result = NULL, ended_at = NULL
    WHERE s.job_id = of_job AND s.name = ANY (moved);

    WITH taken AS (DELETE FROM :"schema".standby_enqueues AS e WHERE e.job_id = of_job RETURNING e.*)
    INSERT INTO :"schema".standby_enqueues
    SELECT successor, t.id, t.sent_at, t.last_number + shift, (SELECT :"schema".gone_messages(successor) WHERE is_new), false,
           t.dedupe_key,
           ARRAY(SELECT m.number FROM :"schema".messages AS m
                 WHERE m.job_id = successor AND m.number = ANY (ARRAY(SELECT unnest(t.numbers) + shift))),
           ARRAY(SELECT unnest(t.signals) INTERSECT SELECT unnest(moved)), t.options, t.payload
    FROM taken AS t WHERE NOT (is_new AND t.id = first.id) ON CONFLICT DO NOTHING;
    IF FOUND THEN
        INSERT INTO :"schema".dependency_changes (job_id, at) VALUES (successor, at);
    END IF;
END
$$;

-- Completes the handovers to a job that were left to a worker's poll, so that no new message overtakes them. The query
-- makes serializable senders conflict, so they only run it if the job is new to its key. An upsert takes no predicate lock.
CREATE FUNCTION :"schema".take_over(of_job uuid, key text, at timestamptz) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    has_snapshot boolean := current_setting('transaction_isolation') <> 'read committed';
    has_moved    boolean;
    earlier      uuid;
BEGIN
    IF has_snapshot THEN
        INSERT INTO :"schema".last_recipients AS r (job_id, dedupe_key) VALUES (of_job, key)
        ON CONFLICT (dedupe_key) DO UPDATE SET job_id = of_job, is_changed = r.job_id <> of_job
        RETURNING r.is_changed INTO has_moved;
    END IF;
    PERFORM FROM :"schema".open_jobs AS o
    WHERE o.id = of_job AND (NOT :"schema".is_serializable() OR has_moved OR o.key_xact = pg_current_xact_id());
    IF NOT FOUND THEN
        RETURN;
    END IF;
    FOR earlier IN
        SELECT DISTINCT e.job_id FROM :"schema".standby_enqueues AS e WHERE e.dedupe_key = key AND e.job_id < of_job ORDER BY 1
    LOOP
        -- This raises a serialization failure if that job has ended since the snapshot, which hand_over would miss.
        PERFORM FROM :"schema".open_jobs AS o WHERE has_snapshot AND o.id = earlier FOR KEY SHARE SKIP LOCKED;
        PERFORM :"schema".hand_over(earlier, of_job, at);
    END LOOP;
END
$$;

-- Called when a transaction has delivered messages or a signal to a job. If it has also enqueued a duplicate of the
-- job, this keeps that enqueue and has the job awaited. A forever key allows no successor, so a late sender is refused.
CREATE FUNCTION :"schema".keep_enqueue(job :"schema".jobs, numbers bigint[], signals text[], at timestamptz) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    note jsonb := :"schema".noted_duplicate(job.dedupe_key, job.dedupe_scope);
BEGIN
    IF note IS NULL THEN
        RETURN;
    ELSIF current_setting('transaction_isolation') <> 'read committed' THEN
        -- This raises a serialization failure if the job has ended since the snapshot.
        PERFORM FROM :"schema".open_jobs AS o WHERE o.id = job.id FOR KEY SHARE SKIP LOCKED;
    END IF;
    IF job.dedupe_scope <> 'open' THEN
        IF job.finished_at IS NOT NULL THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
                'rota: a message or signal to job %s was not stored: the job has ended (%s)', job.id, job.state);
        END IF;
        RETURN;
    END IF;
    -- Any role can change a setting, so one that may not enqueue only gets a copy of the job.
    IF NOT has_table_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user), ':"schema".open_jobs', 'INSERT')
    THEN
        note := note || jsonb_build_object('options', to_jsonb(job) - '{payload,run_after,expires_at}'::text[]
                                                      || jsonb_build_object('needs', job.payload_notes),  -- see the fragment notes_of
                                           'payload', job.payload);
    END IF;
    INSERT INTO :"schema".standby_enqueues AS e
    VALUES (job.id, (note ->> 'id')::uuid, coalesce(at, clock_timestamp()),
            coalesce(numbers[1] - 1, (SELECT b.last_number FROM :"schema".mailboxes AS b WHERE b.job_id = job.id), 0), NULL,
            num_nonnulls(job.finished_at, job.cancel_asked_at, job.compensation_asked_at) > 0, job.dedupe_key,
            numbers, signals, note -> 'options', note -> 'payload')
    ON CONFLICT (job_id, id) DO UPDATE SET numbers = e.numbers || excluded.numbers, signals = e.signals || excluded.signals;
    INSERT INTO :"schema".dependency_changes (job_id, at) VALUES (job.id, at);
END
$$;
