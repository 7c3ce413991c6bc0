-- Messages to jobs, the functions that send and receive them, and the lookup of a job by its key.

-- The unread messages of jobs. A receive moves the value to its step, and leaves a row only if it has a key.
CREATE TABLE :"schema".messages (
    job_id  uuid NOT NULL,
    number  bigint NOT NULL,  -- in the order of the commits
    sent_at timestamptz NOT NULL,
    name    text COLLATE "C" NOT NULL,
    key     text COLLATE "C",
    value   text,  -- JSON, or null once it is received
    notes   text,
    PRIMARY KEY (job_id, number)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 2000);
CREATE INDEX messages_unread ON :"schema".messages (job_id, name, number) WHERE value IS NOT NULL;
CREATE UNIQUE INDEX messages_key ON :"schema".messages (job_id, name, key) WHERE key IS NOT NULL;

-- One row for each job that has been sent a message or has waited for one. A sender writes it while it commits, and so
-- does a receive. One of the two therefore sees the other, or a REPEATABLE READ transaction fails.
CREATE TABLE :"schema".mailboxes (
    job_id      uuid PRIMARY KEY,
    last_number bigint NOT NULL
) WITH (fillfactor = 70);

-- The messages of transactions that are still open. As with pending_signals, no row is ever visible to another
-- transaction, and the sender locks nothing that a worker needs.
CREATE UNLOGGED TABLE :"schema".pending_messages (
    sender   xid8        NOT NULL DEFAULT pg_current_xact_id(),
    number   bigint      GENERATED ALWAYS AS IDENTITY,
    job_id   uuid        NOT NULL,
    name     text COLLATE "C" NOT NULL,
    key      text COLLATE "C",
    value    text,
    at       timestamptz,  -- replaces the clock in tests
    -- The job's unread messages and their size, including this one. A transaction counts the stored ones only once.
    unread   bigint,
    bytes    bigint,
    previous tid,  -- the transaction's message before this one
    notes    text,
    PRIMARY KEY (sender, job_id, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 2000, vacuum_truncate = false);
-- The lock that decides between two messages with one key.
CREATE UNIQUE INDEX pending_messages_key ON :"schema".pending_messages (job_id, name, key) WHERE key IS NOT NULL;

-- The latest signals and messages that did not fit the type of their wait or receive. They stay until their job is
-- deleted, and no step receives them again.
CREATE TABLE :"schema".rejected_values (
    job_id      uuid        NOT NULL,
    number      bigint      NOT NULL,  -- from 1, in the order of the rejections
    bytes_total bigint      NOT NULL,  -- the size of this value and all earlier ones, so that no limit needs a scan
    sent_at     timestamptz NOT NULL,
    type        text        NOT NULL,  -- signal or message
    name        text        NOT NULL,
    step        text        NOT NULL,  -- the wait or the receive, which may have been cleared since
    reason      text        NOT NULL,
    value       text        NOT NULL,  -- JSON
    notes       text,
    CONSTRAINT rejected_values_pkey PRIMARY KEY (job_id, number)
);

-- Deletes the mailboxes of the jobs that have left ended_jobs, unless they are open again. job_rows.sql deletes the messages.
CREATE FUNCTION :"schema".delete_messages()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    gone uuid[];
BEGIN
    WITH closed AS (
        DELETE FROM :"schema".mailboxes AS b
        WHERE b.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d))
          AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = b.job_id) IS NULL
        RETURNING b.job_id
    )
    SELECT array_agg(closed.job_id) INTO gone FROM closed;
    DELETE FROM :"schema".standby_enqueues AS e WHERE e.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d))
      AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = e.job_id) IS NULL;
    DELETE FROM :"schema".crowded_jobs AS c WHERE c.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    -- A sender that has locked the row is giving it to another job.
    DELETE FROM :"schema".last_recipients AS r
    WHERE r.dedupe_key = ANY (ARRAY(SELECT l.dedupe_key FROM :"schema".last_recipients AS l WHERE l.job_id = ANY (gone)
                                    FOR UPDATE SKIP LOCKED));
    RETURN NULL;
END
$$;
CREATE TRIGGER messages_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".delete_messages();

-- Returns why a job that would have this many unread messages or signals, of this size, cannot take them, or null.
-- The limits are those of rota.queue.arguments.signals.
CREATE FUNCTION :"schema".unread_problem(what text, unread bigint, bytes bigint)
RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN unread > 10000 THEN 'the job already has 10,000 ' || what || ', which is the limit'
                WHEN bytes > 33554432 THEN 'with it, the job''s ' || what || ' would exceed the limit of 32 MiB' END
$$;

-- Refuses a message that cannot be received, and skips a duplicate.
CREATE FUNCTION :"schema".check_message()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job     record;
    problem text;
    invalid text := :"schema".value_problem(NEW.value);
    held    record;
BEGIN
    NEW.sender := pg_current_xact_id();
    NEW.previous := nullif(current_setting('rota.last_message_in_' || :'schema', true), '');
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF length(NEW.key) NOT BETWEEN 1 AND 200 THEN
        problem := 'its key must have 1 to 200 characters';
    ELSIF invalid IS NOT NULL THEN
        problem := invalid;
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSE
        IF NEW.key IS NOT NULL THEN
            -- This locks the key, as lock_signal locks a name.
            INSERT INTO :"schema".pending_messages AS p (job_id, name, key) VALUES (NEW.job_id, NEW.name, NEW.key)
            ON CONFLICT DO NOTHING RETURNING p.ctid AS place, p.number INTO held;
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
            DELETE FROM :"schema".pending_messages AS p WHERE p.ctid = held.place;
            IF :"schema".has_message(NEW.job_id, NEW.name, NEW.key, -held.number) THEN
                RETURN NULL;
            END IF;
        END IF;
        SELECT j.state, j.place INTO job FROM :"schema".jobs AS j WHERE j.id = NEW.job_id;
        IF NOT FOUND THEN
            RAISE EXCEPTION USING ERRCODE = 'no_data_found', MESSAGE = format(
                'rota: there is no job %s. It may have ended longer ago than its retention', NEW.job_id);
        ELSIF job.state NOT IN ('queued', 'leased') THEN
            problem := format('the job has ended (%s)', job.state);
        ELSIF job.place <> 'worker' THEN
            problem := 'the job is a runner''s session, which has no steps';
        ELSIF :"schema".counts_unread(NEW.job_id, octet_length(NEW.value)) THEN
            SELECT p.unread, p.bytes INTO NEW.unread, NEW.bytes FROM :"schema".pending_messages AS p
            WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id AND p.value IS NOT NULL
            ORDER BY p.number DESC LIMIT 1;
            IF NEW.unread IS NULL THEN
                SELECT count(*), coalesce(sum(octet_length(m.value)), 0) INTO NEW.unread, NEW.bytes
                FROM (SELECT m.value FROM :"schema".messages AS m WHERE m.job_id = NEW.job_id AND m.value IS NOT NULL
                      UNION ALL
                      SELECT p.value FROM :"schema".pending_messages AS p
                      WHERE p.sender = NEW.sender AND p.job_id = NEW.job_id) AS m;
            END IF;
            NEW.unread := NEW.unread + 1;
            NEW.bytes := NEW.bytes + octet_length(NEW.value);
            problem := :"schema".check_unread(NEW.job_id, 'unread messages', NEW.unread, NEW.bytes);
        END IF;
        IF problem IS NULL THEN
            RETURN NEW;
        END IF;
    END IF;
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
        'rota: the message %L to job %s was not stored: %s', left(NEW.name, 200), NEW.job_id, problem);
END
$$;
CREATE TRIGGER check_message BEFORE INSERT ON :"schema".pending_messages
    FOR EACH ROW WHEN (NEW.value IS NOT NULL) EXECUTE FUNCTION :"schema".check_message();

-- Makes the receives that wait for these names due, and returns the last run that was suspended at one of them.
-- suspend_at writes the same rows, so one of the two sees the other. The caller has locked the mailbox.
CREATE FUNCTION :"schema".wake_receives(of_job uuid, topics text[], clock timestamptz, OUT suspended bigint)
LANGUAGE plpgsql AS $$
BEGIN
    WITH due AS (
        UPDATE :"schema".steps AS s SET due_at = least(s.due_at, clock)
        WHERE s.job_id = of_job AND s.type = 'receive' AND s.state = 'waiting' AND NOT s.abandoned
          AND s.topic = ANY (topics)
        RETURNING s.suspended_epoch
    )
    SELECT max(due.suspended_epoch) INTO suspended FROM due;
END
$$;

-- Makes a job due if it is still suspended as that run has left it.
CREATE FUNCTION :"schema".wake_suspended(of_job uuid, suspended bigint, clock timestamptz)
RETURNS void LANGUAGE plpgsql STRICT AS $$
DECLARE
    woken text;
BEGIN
    UPDATE :"schema".open_jobs AS j SET run_after = clock
    WHERE j.id = of_job AND :unindexed(j.state) = 'queued' AND j.lease_epoch = suspended AND j.run_after > clock
    RETURNING j.kind INTO woken;
    IF FOUND THEN
        PERFORM :"schema".wake(ARRAY[woken], clock);
    END IF;
END
$$;

-- Moves the messages of a transaction to `messages` as it commits. The first call moves all of them, in the order of
-- their jobs, so that two senders cannot deadlock.
CREATE FUNCTION :"schema".deliver_messages() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    place   tid := nullif(current_setting('rota.last_message_in_' || :'schema', true), '');
    places  tid[];
    sent    record;
    job     :"schema".jobs;
    last    bigint;
    numbers bigint[];
    clock   timestamptz;
    stamp   timestamptz;
BEGIN
    IF NOT EXISTS (SELECT FROM :"schema".pending_messages AS p WHERE p.ctid = NEW.ctid) THEN
        RETURN NULL;
    END IF;
    -- Reading a transaction's own rows by their addresses takes no predicate lock.
    WHILE place IS NOT NULL LOOP
        places := array_append(places, place);
        SELECT p.previous, p.number INTO place, last FROM :"schema".pending_messages AS p
        WHERE p.ctid = place AND (p.number < last) IS NOT FALSE;
    END LOOP;
    IF (NEW.ctid = ANY (places)) IS NOT TRUE THEN
        -- RESET ALL has cleared the setting.
        places := ARRAY(SELECT p.ctid FROM :"schema".pending_messages AS p WHERE p.sender = NEW.sender);
    END IF;
    FOR sent IN
        SELECT p.job_id, array_agg(p.ctid) AS places, array_agg(DISTINCT p.name) AS topics
        FROM :"schema".pending_messages AS p WHERE p.ctid = ANY (places) GROUP BY p.job_id ORDER BY p.job_id
    LOOP
        SELECT j.* INTO job FROM :"schema".jobs AS j WHERE j.id = sent.job_id;
        CONTINUE WHEN NOT FOUND;
        IF job.dedupe_scope = 'open' THEN
            PERFORM :"schema".take_over(job.id, job.dedupe_key, NEW.at);
        END IF;
        last := :"schema".reserve_numbers(job.id, cardinality(sent.places));
        -- Not the start of the transaction: see deliver_signal.
        clock := coalesce(NEW.at, clock_timestamp());
        stamp := clock;
        IF current_setting('rota.has_signalled_in_' || :'schema', true) = 'on' THEN
            -- A signal counts from when it was sent, and must not overtake the messages that its transaction sent before.
            SELECT least(clock, min(p.sent_at) - interval '1 microsecond') INTO stamp
            FROM :"schema".pending_signals AS p WHERE p.job_id = job.id;
        END IF;
        -- A handover may have brought a message with the same key.
        WITH stored AS (
            INSERT INTO :"schema".messages AS m (job_id, number, sent_at, name, key, value, notes)
            SELECT p.job_id, last + row_number() OVER (ORDER BY p.number), stamp, p.name, p.key, p.value, p.notes
            FROM :"schema".pending_messages AS p WHERE p.ctid = ANY (sent.places)
            ON CONFLICT (job_id, name, key) WHERE key IS NOT NULL DO NOTHING RETURNING m.number
        )
        SELECT array_agg(stored.number ORDER BY stored.number) INTO numbers FROM stored;
        PERFORM :"schema".wake_recipient(job.id, :"schema".wake_receives(job.id, sent.topics, clock), clock);
        IF job.dedupe_key IS NOT NULL AND numbers IS NOT NULL THEN
            PERFORM :"schema".keep_enqueue(job, numbers, '{}', NEW.at);
        END IF;
    END LOOP;
    DELETE FROM :"schema".pending_messages AS p WHERE p.ctid = ANY (places);
    RETURN NULL;
END
$$;
-- The condition is evaluated when the row is added, and records its address.
CREATE CONSTRAINT TRIGGER deliver_messages AFTER INSERT ON :"schema".pending_messages DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (CASE WHEN NEW.value IS NOT NULL
                            THEN set_config('rota.last_message_in_' || :'schema', NEW.ctid::text, true) <> '' END)
    EXECUTE FUNCTION :"schema".deliver_messages();

-- Sends a message to a job, in the caller's transaction: SELECT rota.send(id, 'chat', '"Hello"').
-- Returns false if the job has already been sent a message with that name and key.
CREATE FUNCTION :"schema".send(job_id uuid, name text, value jsonb, key text DEFAULT NULL, at timestamptz DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO :"schema".pending_messages (job_id, name, key, value, at)
    VALUES (job_id, name, key, coalesce(value::text, 'null'), at);
    RETURN FOUND;
END
$$;

-- Is to send what offer_signal is to signal.
CREATE FUNCTION :"schema".offer_message(job_id uuid, name text, value text, notes text, key text, at timestamptz,
                                        OUT stored boolean, OUT job_exists boolean, OUT refusal text)
LANGUAGE plpgsql AS $$
BEGIN
    job_exists := true;
    PERFORM value::jsonb;
    INSERT INTO :"schema".pending_messages (job_id, name, key, value, notes, at) VALUES (job_id, name, key, value, notes, at);
    stored := FOUND;
EXCEPTION
    WHEN no_data_found THEN
        job_exists := false;
    WHEN data_exception THEN
        refusal := SQLERRM;
END
$$;

-- Starts a receive, gives it the oldest unread message or lets it time out, and returns its row. Like a signal's, the
-- row's ended_at is when the message was sent. A message that was sent after the receive's timeout stays unread. The
-- caller has locked the job. For lock_timeout, see write_wait.
CREATE FUNCTION :"schema".write_receive(of_job uuid, of_epoch bigint, of_name text, of_number integer, of_topic text,
                                        due timestamptz, clock timestamptz)
RETURNS :"schema".steps LANGUAGE plpgsql SET lock_timeout = '500ms' SET enable_seqscan = off AS $$
DECLARE
    step    :"schema".steps;
    message :"schema".messages;
BEGIN
    INSERT INTO :"schema".mailboxes AS b VALUES (of_job, 0)
    ON CONFLICT (job_id) DO UPDATE SET last_number = b.last_number;
    INSERT INTO :"schema".steps AS s (job_id, name, number, type, state, epoch, started_at, due_at, timeout_at, topic)
    VALUES (of_job, of_name, of_number, 'receive', 'waiting', of_epoch, clock, due, due, of_topic)
    ON CONFLICT (job_id, name) DO UPDATE
    SET number = of_number, type = 'receive', state = 'waiting', epoch = of_epoch, started_at = clock, due_at = due,
        timeout_at = due, topic = of_topic, result = NULL, ended_at = NULL
    WHERE s.number IS NULL
    RETURNING s.* INTO step;
    IF NOT FOUND THEN
        SELECT s.* INTO step FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
    END IF;
    IF step.type <> 'receive' OR step.state <> 'waiting' OR step.abandoned THEN
        RETURN step;
    END IF;
    SELECT m.* INTO message FROM :"schema".messages AS m
    WHERE m.job_id = of_job AND m.name = of_topic AND m.value IS NOT NULL ORDER BY m.name, m.number LIMIT 1;
    IF step.started_at < clock AND step.timeout_at <= clock AND step.timeout_at < message.sent_at THEN
        message := NULL;
    END IF;
    IF message.number IS NOT NULL OR step.timeout_at <= clock THEN
        UPDATE :"schema".steps AS s
        SET state = CASE WHEN message.number IS NULL THEN 'timed_out' ELSE 'done' END, epoch = of_epoch,
            ended_at = coalesce(message.sent_at, clock), due_at = s.timeout_at, topic = of_topic,
            result = message.value, result_notes = message.notes, message_number = message.number
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    ELSIF (step.due_at, step.topic) IS DISTINCT FROM (step.timeout_at, of_topic) THEN
        -- Another receive has taken the message that woke this one, or the handler's code has changed.
        UPDATE :"schema".steps AS s SET due_at = s.timeout_at, topic = of_topic
        WHERE s.job_id = of_job AND s.name = of_name
        RETURNING s.* INTO step;
    END IF;
    IF message.key IS NOT NULL THEN
        UPDATE :"schema".messages AS m SET value = NULL, notes = NULL WHERE m.job_id = of_job AND m.number = message.number;
    ELSIF message.number IS NOT NULL THEN
        DELETE FROM :"schema".messages AS m WHERE m.job_id = of_job AND m.number = message.number;
    END IF;
    RETURN step;
END
$$;

-- Puts a message back in its place among the unread ones, if the handler has not received it: its receive is abandoned,
-- or is deleted without a turn. For the timeout, see write_wait.
CREATE FUNCTION :"schema".return_message()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET lock_timeout = '500ms' AS $$
BEGIN
    UPDATE :"schema".mailboxes AS b SET last_number = b.last_number
    WHERE b.job_id = OLD.job_id AND EXISTS (SELECT FROM :"schema".jobs AS j WHERE j.id = OLD.job_id);
    IF FOUND THEN
        INSERT INTO :"schema".messages (job_id, number, sent_at, name, value, notes)
        VALUES (OLD.job_id, OLD.message_number, OLD.ended_at, OLD.topic, OLD.result, OLD.result_notes)
        ON CONFLICT (job_id, number) DO UPDATE SET value = excluded.value, notes = excluded.notes;
        UPDATE :"schema".steps AS s SET state = 'waiting', result = NULL, ended_at = NULL, message_number = NULL
        WHERE s.job_id = OLD.job_id AND s.name = OLD.name;
        -- The job is running or due, so it needs no wake-up.
        PERFORM :"schema".wake_receives(OLD.job_id, ARRAY[OLD.topic], greatest(OLD.started_at, OLD.ended_at));
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER receive_abandoned AFTER UPDATE OF abandoned ON :"schema".steps
    FOR EACH ROW WHEN (NEW.abandoned AND OLD.message_number IS NOT NULL) EXECUTE FUNCTION :"schema".return_message();
CREATE TRIGGER receive_cleared AFTER DELETE ON :"schema".steps
    FOR EACH ROW WHEN (OLD.message_number IS NOT NULL AND OLD.turn IS NULL) EXECUTE FUNCTION :"schema".return_message();

-- Like clear_steps, for a manual retry: the messages that the steps have received become unread again.
CREATE FUNCTION :"schema".repeat_steps(of_job uuid, from_number integer)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    finished text[] := ARRAY(
        SELECT s.epoch || ':' || s.name FROM :"schema".steps AS s
        WHERE s.job_id = of_job AND s.number >= from_number AND s.type = 'step' AND s.state = 'done');
BEGIN
    UPDATE :"schema".steps AS s SET turn = NULL
    WHERE s.job_id = of_job AND s.number >= from_number AND s.message_number IS NOT NULL;
    PERFORM :"schema".clear_steps(of_job, from_number);
    UPDATE :"schema".step_generations AS g SET repeated = g.repeated || finished
    WHERE g.job_id = of_job AND cardinality(finished) > 0;
END
$$;

-- Takes the signal or message out of a step, which then waits again, and returns its row. It counts as failed try number
-- `of_tries`, and the trigger value_rejected keeps the value. A wait whose signal came first gets its timeout here. The
-- caller has locked the job.
CREATE FUNCTION :"schema".discard_value(of_job uuid, of_name text, of_tries integer, reason text, timeout interval,
                                        clock timestamptz)
RETURNS :"schema".steps LANGUAGE plpgsql SET lock_timeout = '500ms' AS $$
DECLARE
    step :"schema".steps;
BEGIN
    SELECT s.* INTO step FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name FOR NO KEY UPDATE;
    IF step.type NOT IN ('wait', 'receive') OR step.state <> 'done' OR step.tries >= of_tries OR step.abandoned THEN
        RETURN step;
    END IF;
    IF step.message_number IS NOT NULL THEN
        DELETE FROM :"schema".messages AS m WHERE m.job_id = of_job AND m.number = step.message_number;
    END IF;
    UPDATE :"schema".steps AS s
    SET state = 'waiting', result = NULL, ended_at = NULL, message_number = NULL, turn = NULL, tries = of_tries,
        error = reason,
        -- A receive is due, because other messages may be unread.
        due_at = CASE s.type WHEN 'receive' THEN clock ELSE coalesce(s.due_at, s.started_at + timeout) END
    WHERE s.job_id = of_job AND s.name = of_name
    RETURNING s.* INTO step;
    RETURN step;
END
$$;

-- Keeps the value that discard_value has taken out of a step, and deletes the oldest ones beyond the limits of unread
-- messages. As a trigger, it needs no grant, which a worker that runs through an upgrade may lack.
CREATE FUNCTION :"schema".keep_rejected_value()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    rejected text := coalesce(OLD.result, 'null');
    newest   record;
    oldest   record;
BEGIN
    -- The lock on the job is shared, so another step's rejection may take the number first.
    LOOP
        SELECT r.number, r.bytes_total INTO newest FROM :"schema".rejected_values AS r
        WHERE r.job_id = OLD.job_id ORDER BY r.number DESC LIMIT 1;
        INSERT INTO :"schema".rejected_values AS r (job_id, number, bytes_total, sent_at, type, name, step, reason, value, notes)
        VALUES (OLD.job_id, coalesce(newest.number, 0) + 1, coalesce(newest.bytes_total, 0) + octet_length(rejected),
                coalesce(OLD.ended_at, now()), CASE OLD.type WHEN 'wait' THEN 'signal' ELSE 'message' END,
                coalesce(OLD.topic, OLD.name), OLD.name, coalesce(NEW.error, ''), rejected, OLD.result_notes)
        ON CONFLICT DO NOTHING RETURNING r.number, r.bytes_total INTO newest;
        EXIT WHEN FOUND;
    END LOOP;
    LOOP
        SELECT r.number, r.bytes_total - octet_length(r.value) AS bytes_before INTO oldest
        FROM :"schema".rejected_values AS r WHERE r.job_id = OLD.job_id ORDER BY r.number LIMIT 1;
        EXIT WHEN :"schema".unread_problem('rejected values', newest.number - oldest.number + 1,
                                           newest.bytes_total - oldest.bytes_before) IS NULL;
        DELETE FROM :"schema".rejected_values AS r WHERE r.job_id = OLD.job_id AND r.number = oldest.number;
    END LOOP;
    RETURN NULL;
END
$$;
CREATE TRIGGER value_rejected AFTER UPDATE OF tries ON :"schema".steps FOR EACH ROW
    WHEN (OLD.type IN ('wait', 'receive') AND OLD.state = 'done' AND NEW.state = 'waiting' AND NEW.tries > OLD.tries)
    EXECUTE FUNCTION :"schema".keep_rejected_value();

-- Returns the job that holds a key, which an enqueue with that key would return, or null: SELECT rota.find('order-7').
CREATE FUNCTION :"schema".find(dedupe_key text, dedupe_scope text DEFAULT 'open', at timestamptz DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    CASE
        WHEN dedupe_scope IN ('open', 'forever') THEN
            RETURN :"schema".key_holder(dedupe_key, dedupe_scope);
        WHEN dedupe_scope IN ('queued', 'replace', 'replace_running', 'merge', 'debounce') THEN
            RETURN :"schema".key_holder(dedupe_key, 'queued');
        WHEN dedupe_scope = 'throttle' THEN
            RETURN (SELECT t.job_id FROM :"schema".throttle_keys AS t
                    WHERE t.dedupe_key = find.dedupe_key AND t.until > coalesce(at, now()));
        ELSE
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
                'rota: invalid dedupe_scope %L: use open, queued, replace, replace_running, merge, debounce, throttle or forever',
                left(dedupe_scope, 50));
    END CASE;
END
$$;

-- Like find, with the job's tenant. It returns no row if the key is free.
CREATE FUNCTION :"schema".find_with_tenant(key text, scope text, at timestamptz) RETURNS TABLE (id uuid, tenant text)
LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    holder uuid := :"schema".find(key, scope, at);
BEGIN
    RETURN QUERY SELECT o.id, o.tenant FROM :"schema".open_jobs AS o WHERE o.id = holder;
    IF FOUND THEN
        RETURN;
    ELSIF scope = 'forever' THEN
        RETURN QUERY SELECT f.job_id, f.tenant FROM :"schema".forever_keys AS f WHERE f.dedupe_key = key AND f.job_id = holder;
    ELSIF scope = 'throttle' THEN
        RETURN QUERY SELECT t.job_id, t.tenant FROM :"schema".throttle_keys AS t WHERE t.dedupe_key = key AND t.job_id = holder;
    END IF;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".find_with_tenant TO PUBLIC;
