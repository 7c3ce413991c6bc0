-- What is sent with a duplicate enqueue outlives its job, serializable senders share no index pages, and values that
-- Python cannot decode are refused. docs/adr/0026-message-delivery.md has the reasons.
-- oldest program: 23

-- In the order in which a sender locks them.
ALTER TABLE :"schema".pending_messages
    ADD COLUMN previous tid;  -- the transaction's message before this one
ALTER TABLE :"schema".dependency_changes
    ADD COLUMN suspended_epoch bigint;  -- with is_dependent: wake the job if that run has left it suspended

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

CREATE FUNCTION :"schema".is_serializable() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT current_setting('transaction_isolation') = 'serializable'
$$;

-- Returns why Python cannot decode a signal or message, or null. Its default limits are 1,000 nested calls and 4,300
-- characters in an integer. A number with a fraction becomes a float.
CREATE FUNCTION :"schema".value_problem(value text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    parsed jsonb;
BEGIN
    IF octet_length(value) > 1048576 THEN
        RETURN 'its value is larger than 1048576 bytes';
    ELSIF octet_length(value) < 309 THEN
        RETURN NULL;
    END IF;
    parsed := value::jsonb;
    IF parsed @? 'strict $.**{1000} ? (@.type() == "array" || @.type() == "object")' THEN
        RETURN 'its value is nested over 1000 levels deep';
    ELSIF EXISTS (SELECT FROM jsonb_path_query(parsed, 'strict $.** ? (@.type() == "number") ? (@.abs() > 1e308)') AS n
                  WHERE CASE scale(n::numeric) WHEN 0 THEN length(n::text) > 4300
                                               ELSE abs(n::numeric) >= 2::numeric ^ 1024 - 2::numeric ^ 970 END) THEN
        RETURN 'its value has a number with too many digits, which must be sent as a string';
    END IF;
    RETURN NULL;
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

CREATE OR REPLACE FUNCTION :"schema".apply_duplicate(job_id uuid, duplicate :"schema".new_job, new_id uuid, new_payload jsonb, number bigint,
                                     previous uuid, at timestamptz)
    RETURNS text LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    way     text := duplicate.dedupe_scope;
    changes boolean := way IN ('replace', 'merge', 'debounce');
    due     timestamptz;
    job     :"schema".open_jobs;
BEGIN
    IF changes THEN
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id AND o.state || o.dedupe_scope = 'queuedqueued'
        FOR NO KEY UPDATE;
    ELSE
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    END IF;
    IF NOT FOUND THEN
        RETURN CASE WHEN way IN ('forever', 'throttle') THEN 'joined' END;
    END IF;
    IF (changes OR way = 'queued') AND NOT :"schema".can_stand_in(job, duplicate, new_id, previous) THEN
        UPDATE :"schema".open_jobs AS j SET dedupe_key = NULL, dedupe_scope = NULL
        WHERE j.id = job_id AND j.state || '' = 'queued';
        RETURN CASE WHEN way IN ('replace', 'debounce') AND (job.order_key = duplicate.order_key) IS NOT TRUE
                    THEN 'follows' END;
    END IF;

    IF changes THEN
        due := coalesce(duplicate.run_after, coalesce(at, now()) + make_interval(secs => coalesce(duplicate.delay_s, 0)));
        IF way = 'merge' THEN
            new_payload := :"schema".merged(job.payload, new_payload);
            IF pg_column_size(new_payload) > 33554432 THEN
                PERFORM :"schema".refuse_job(number, duplicate.kind, new_payload, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
            END IF;
        END IF;
        UPDATE :"schema".open_jobs AS j
        SET payload = new_payload, on_duplicate = way, replaced_as = new_id, tries = 0, last_error = NULL,
            -- The users of a tenant can read and cancel its jobs, so a job with another's data has none.
            tenant = CASE WHEN j.tenant = duplicate.tenant THEN j.tenant END,
            priority = greatest(j.priority, coalesce(duplicate.priority, 0)),
            -- least() ignores a null: a debounce without a bound. A job that is parked or set aside is already due.
            run_after = CASE WHEN way = 'debounce'
                                 THEN least(due, j.created_at + make_interval(secs => duplicate.dedupe_window_s))
                             WHEN j.key_stage IN ('order', 'limit') OR j.set_aside_due IS NOT NULL THEN j.run_after
                             ELSE least(j.run_after, due) END,
            queue = coalesce(duplicate.queue, j.queue),
            timeout_s = coalesce(duplicate.timeout_s, j.timeout_s),
            trace = CASE WHEN strpos(duplicate.trace, chr(10)) > 0 THEN duplicate.trace ELSE j.trace END,
            limit_key = coalesce(duplicate.limit_key, j.limit_key),
            key_concurrency = CASE WHEN duplicate.limit_key IS NULL THEN j.key_concurrency ELSE duplicate.key_concurrency END,
            key_rate_count = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_count ELSE duplicate.key_rate_count END,
            key_rate_s = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_s ELSE duplicate.key_rate_s END
        WHERE j.id = job_id;
    ELSIF job.tenant <> duplicate.tenant THEN
        PERFORM :"schema".share_job(job_id, duplicate.tenant);
    END IF;
    IF num_nonnulls(job.expires_at, job.expires_s, duplicate.needs) > 0 THEN
        PERFORM :"schema".extend_job(job_id, duplicate, at);
        -- It may have expired while this waited for its lock.
        IF way IN ('open', 'queued') AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.id = job_id) THEN
            RETURN NULL;
        END IF;
    END IF;
    IF way IN ('open', 'forever') AND (job.key_xact = pg_current_xact_id_if_assigned()) IS NOT TRUE
       AND :"schema".noted_duplicate(duplicate.dedupe_key, way) IS NULL THEN
        PERFORM :"schema".note_duplicate(duplicate.dedupe_key, way, CASE way WHEN 'forever' THEN '{}' ELSE jsonb_build_object(
            'id', new_id, 'options', jsonb_strip_nulls(to_jsonb(duplicate)), 'payload', new_payload) END);
    END IF;
    RETURN 'joined';
END
$$;

CREATE OR REPLACE FUNCTION :"schema".set_conditions(job_id uuid, created boolean, conditions jsonb, at timestamptz DEFAULT
    NULL)
    RETURNS void LANGUAGE plpgsql SET enable_seqscan TO 'off'
AS $$
DECLARE
    c       :"schema".new_job := jsonb_populate_record(NULL:::"schema".new_job, conditions);
    of_kind text;
    lifted  jsonb;
BEGIN
    PERFORM :"schema".check_options(c);
    IF created IS NOT TRUE THEN
        lifted := nullif(split_part(split_part(current_setting('rota.lifted_deadlines', true), job_id::text, -1), ';', 1), '')
                  WHERE strpos(current_setting('rota.lifted_deadlines', true), job_id::text) > 0;
        UPDATE :"schema".open_jobs AS o SET expires_at = (lifted ->> 0)::timestamptz, expires_s = (lifted ->> 1)::float8
        WHERE o.id = job_id AND lifted IS NOT NULL AND num_nonnulls(o.expires_at, o.expires_s) = 0;
        PERFORM :"schema".extend_job(job_id, c, at);
        PERFORM :"schema".note_duplicate(o.dedupe_key, 'open', jsonb_set(note, '{options}', conditions || (note -> 'options')))
        FROM :"schema".open_jobs AS o CROSS JOIN CAST(:"schema".noted_duplicate(o.dedupe_key, 'open') AS jsonb) AS note
        WHERE o.id = job_id AND o.dedupe_scope = 'open';
        RETURN;
    END IF;
    UPDATE :"schema".open_jobs AS o
    SET needs = coalesce(c.needs, o.needs), tenant_from = coalesce(c.tenant_from, o.tenant_from),
        expires_at = :"schema".deadline(c.expires_at, CASE WHEN o.own_run_after IS NULL THEN c.expires_s END, o.run_after, at),
        expires_s = c.expires_s,
        queue = c.queue, order_key = c.order_key, limit_key = c.limit_key, key_concurrency = c.key_concurrency,
        key_rate_count = c.key_rate_count, key_rate_s = c.key_rate_s
    WHERE o.id = job_id
    RETURNING o.kind INTO of_kind;
    IF c.queue IS NOT NULL THEN
        PERFORM :"schema".wake_queues(ARRAY[of_kind]);
    END IF;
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

-- Returns the type and the state of a step, or nulls. It avoids a predicate lock like has_message.
CREATE FUNCTION :"schema".peek_step(of_job uuid, of_name text, OUT type text, OUT state text) LANGUAGE plpgsql AS $$
BEGIN
    IF :"schema".is_serializable() THEN
        BEGIN
            INSERT INTO :"schema".steps AS s (job_id, name, type, state) VALUES (of_job, of_name, '', '')
            ON CONFLICT (job_id, name) DO UPDATE SET tries = s.tries
            RETURNING nullif(s.type, ''), nullif(s.state, '') INTO type, state;
            RAISE EXCEPTION 'undo';
        EXCEPTION
            WHEN raise_exception THEN RETURN;
            WHEN serialization_failure THEN NULL;
        END;
    END IF;
    SELECT s.type, s.state INTO type, state FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = of_name;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".lock_signal(of_job uuid, of_name text) RETURNS boolean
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

CREATE OR REPLACE FUNCTION :"schema".check_signal()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job     record;
    problem text;
    invalid text := :"schema".value_problem(NEW.value);
BEGIN
    IF NEW.name IS NULL OR length(NEW.name) NOT BETWEEN 1 AND 200 THEN
        problem := 'its name must have 1 to 200 characters';
    ELSIF invalid IS NOT NULL THEN
        problem := invalid;
    ELSIF NEW.job_id IS NULL THEN
        problem := 'the id of the job is null';
    ELSIF NOT :"schema".lock_signal(NEW.job_id, NEW.name) THEN
        RETURN NULL;
    ELSE
        SELECT j.state, j.place, s.type AS step_type, s.state AS step_state INTO job
        FROM :"schema".jobs AS j CROSS JOIN :"schema".peek_step(NEW.job_id, NEW.name) AS s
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
        IF problem IS NULL AND job.step_type IS NULL AND :"schema".counts_unread(NEW.job_id, octet_length(NEW.value)) THEN
            SELECT :"schema".check_unread(NEW.job_id, 'unreceived signals', count(*) + 1,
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

CREATE OR REPLACE FUNCTION :"schema".check_message()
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
CREATE FUNCTION :"schema".store_signal(of_job uuid, of_name text, value text, clock timestamptz) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    suspended bigint;
BEGIN
    INSERT INTO :"schema".steps AS s (job_id, name, type, state, result, ended_at)
    VALUES (of_job, of_name, 'wait', 'done', value, clock)
    ON CONFLICT (job_id, name) DO UPDATE SET state = 'done', result = excluded.result, ended_at = excluded.ended_at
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
    IF successor IS NULL THEN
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
        INSERT INTO :"schema".messages (job_id, number, sent_at, name, key, value)
        SELECT successor, t.number + shift, t.sent_at, t.name, t.key, t.value FROM taken AS t ON CONFLICT DO NOTHING
    )
    SELECT array_agg(DISTINCT t.name) INTO topics FROM taken AS t;
    PERFORM :"schema".wake_recipient(successor, :"schema".wake_receives(successor, topics, clock), clock);
    FOR signal IN
        SELECT s.name, s.result FROM :"schema".steps AS s
        WHERE s.job_id = of_job
          AND s.name = ANY (ARRAY(SELECT unnest(e.signals) FROM :"schema".standby_enqueues AS e WHERE e.job_id = of_job))
    LOOP
        IF :"schema".store_signal(successor, signal.name, signal.result, clock) THEN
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

-- Completes the handovers to a job that were left to a worker's poll, so that no new message overtakes them. A
-- serializable sender only does so for a job that it has added, because the query conflicts with other senders.
CREATE FUNCTION :"schema".take_over(of_job uuid, key text, at timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM :"schema".open_jobs AS o
    WHERE o.id = of_job AND (NOT :"schema".is_serializable() OR o.key_xact = pg_current_xact_id());
    IF FOUND THEN
        PERFORM :"schema".hand_over(earlier.job_id, of_job, at)
        FROM (SELECT DISTINCT e.job_id FROM :"schema".standby_enqueues AS e
              WHERE e.dedupe_key = key AND e.job_id < of_job ORDER BY 1) AS earlier;
    END IF;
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
        note := note || jsonb_build_object('options', to_jsonb(job) - '{payload,run_after,expires_at}'::text[],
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

CREATE OR REPLACE FUNCTION :"schema".deliver_signal() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job :"schema".jobs;
BEGIN
    DELETE FROM :"schema".pending_signals AS p WHERE p.ctid = NEW.ctid;
    SELECT j.* INTO job FROM :"schema".jobs AS j WHERE j.id = NEW.job_id;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    -- Not the start of the transaction: a job that is due since long ago would be behind the workers' claim cursors.
    IF :"schema".store_signal(job.id, NEW.name, NEW.value, coalesce(NEW.at, clock_timestamp())) THEN
        PERFORM :"schema".keep_enqueue(job, '{}', ARRAY[NEW.name], NEW.at);
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".deliver_messages() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    place   tid := nullif(current_setting('rota.last_message_in_' || :'schema', true), '');
    places  tid[];
    sent    record;
    job     :"schema".jobs;
    last    bigint;
    numbers bigint[];
    clock   timestamptz;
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
        -- A handover may have brought a message with the same key.
        WITH stored AS (
            INSERT INTO :"schema".messages AS m (job_id, number, sent_at, name, key, value)
            SELECT p.job_id, last + row_number() OVER (ORDER BY p.number), clock, p.name, p.key, p.value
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
DROP TRIGGER deliver_messages ON :"schema".pending_messages;
-- The condition is evaluated when the row is added, and records its address.
CREATE CONSTRAINT TRIGGER deliver_messages AFTER INSERT ON :"schema".pending_messages DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (CASE WHEN NEW.value IS NOT NULL
                            THEN set_config('rota.last_message_in_' || :'schema', NEW.ctid::text, true) <> '' END)
    EXECUTE FUNCTION :"schema".deliver_messages();

CREATE OR REPLACE FUNCTION :"schema".apply_dependency_changes(xacts xid8[], change_ids bigint[], timeout text) RETURNS boolean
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
                                              WHERE d.awaited_id = ANY (ended_ids) AND d.type = 'after');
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

CREATE OR REPLACE FUNCTION :"schema".delete_messages()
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
    DELETE FROM :"schema".messages AS m WHERE m.job_id = ANY (gone);
    DELETE FROM :"schema".standby_enqueues AS e WHERE e.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d))
      AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = e.job_id) IS NULL;
    DELETE FROM :"schema".crowded_jobs AS c WHERE c.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION :"schema".demand(kinds text[] DEFAULT NULL, role text DEFAULT NULL, cap integer DEFAULT NULL)
    RETURNS integer LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET
        enable_seqscan TO 'off' SET enable_bitmapscan TO 'off' SET jit TO 'off' SET enable_sort TO 'off' SET
        enable_incremental_sort TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
#variable_conflict use_variable
DECLARE
    clock          timestamptz := statement_timestamp();
    wanted         text[] := regexp_split_to_array(btrim(role), '\s*,\s*');  -- null: every role
    workers        jsonb := '[]';
    declared       jsonb;
    paused_tenants jsonb;
    paused_queues  text[] := :"schema".paused_queues(clock);
    hides_jobs     boolean;
    new_role       boolean;
    this           record;
    limits         jsonb;
    roles          text[];
    is_foreign     boolean;
    in_doubt       boolean;
    counts_own     boolean;  -- whether the jobs that name no queue count
    routed         bigint;
    allowed        jsonb;
    room           bigint;
    jobs           bigint;
    total          bigint := 0;
    wakes          boolean := false;
BEGIN
    cap := coalesce(cap, 10000);
    IF cap < 1 THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: invalid cap %s: use 1 or more, or null for 10000', cap);
    END IF;
    IF EXISTS (SELECT FROM unnest(wanted) AS name WHERE name !~ '^[a-z0-9_.:@/-]{1,100}$') THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: invalid role %L: use names of lower-case letters, digits and _-.:@/, separated by commas', role);
    END IF;
    IF 'all' = ANY (wanted) THEN
        wanted := NULL;
    END IF;
    new_role := EXISTS (SELECT FROM unnest(wanted) AS name
                        WHERE NOT EXISTS (SELECT FROM :"schema".declared_kinds AS d WHERE name = ANY (d.roles))
                          AND NOT EXISTS (SELECT FROM :"schema".role_capacities AS c WHERE name = ANY (c.roles)));
    -- A standby cannot read an unlogged table. The 60 seconds are LIVE_S of rota.queue.servers.
    IF NOT pg_is_in_recovery() THEN
        SELECT coalesce(jsonb_agg(jsonb_build_object('roles', string_to_array(s.role, ', '), 'kinds', s.kinds,
                                                     'limits', s.limits) ORDER BY s.started_at DESC), '[]')
        INTO workers
        FROM :"schema".servers AS s WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining;
        -- During a rollout, a worker of the old release may be the last to write declared_kinds.
        SELECT s.declared INTO declared FROM :"schema".servers AS s
        WHERE s.seen_at >= clock - interval '60 seconds' AND NOT s.draining AND s.declared IS NOT NULL
        ORDER BY s.started_at DESC LIMIT 1;
    END IF;
    SELECT coalesce(jsonb_object_agg(name, 0), '{}') INTO paused_tenants FROM unnest(:"schema".paused_tenants(clock)) AS name;
    hides_jobs := EXISTS (SELECT FROM :"schema".pauses AS p WHERE p.job_ids IS NOT NULL);

    FOR this IN
        WITH RECURSIVE queued(kind) AS (
            SELECT '' WHERE kinds IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o
                    WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > queued.kind ORDER BY o.kind LIMIT 1)
            FROM queued WHERE queued.kind IS NOT NULL
        ), running AS (
            -- An expired lease counts too: only a worker can recover its job.
            SELECT t.kind, sum(t.jobs) AS jobs, sum(t.own) AS own, sum(t.routed) AS routed,
                   jsonb_object_agg(t.tenant, t.jobs) FILTER (WHERE t.tenant <> '') AS by_tenant
            FROM (SELECT o.kind, o.tenant, count(*) AS jobs, count(*) - count(o.queue) AS own,
                         count(o.queue) FILTER (WHERE wanted IS NULL OR o.queue = ANY (wanted)) AS routed
                  FROM :"schema".open_jobs AS o
                  WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.kind, o.tenant) AS t
            GROUP BY t.kind
        )
        SELECT k.kind, coalesce(running.jobs, 0) AS running, running.by_tenant, d.roles, d.limits,
               coalesce(running.own, 0) AS own, coalesce(running.routed, 0) AS routed,
               (SELECT w FROM jsonb_array_elements(workers) AS w WHERE w -> 'kinds' ? k.kind LIMIT 1) AS worker,
               EXISTS (SELECT FROM :"schema".pauses_of(k.kind, NULL, clock)) AS paused
        FROM (SELECT queued.kind FROM queued WHERE queued.kind <> ''
              UNION SELECT running.kind FROM running UNION SELECT unnest(kinds)) AS k
        LEFT JOIN running ON running.kind = k.kind
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = k.kind
        WHERE kinds IS NULL OR k.kind = ANY (kinds)
    LOOP
        -- The limits of a live worker are the ones in force. A worker of release 0.1.0 declares nothing.
        limits := CASE WHEN this.worker IS NULL THEN coalesce(declared -> this.kind -> 'limits', this.limits)
                       ELSE this.worker -> 'limits' -> this.kind END;
        limits := coalesce(limits, '{}') || coalesce(
            (SELECT jsonb_strip_nulls(
                        jsonb_build_object('fleet', v.fleet_limit, 'rate_count', v.rate_count, 'rate_s', v.rate_s))
             FROM :"schema".limit_overrides AS v WHERE v.kind = this.kind), '{}');
        roles := coalesce(
            (SELECT array_agg(name) FROM jsonb_array_elements_text(declared -> this.kind -> 'roles') AS name),
            this.roles, (SELECT array_agg(name) FROM jsonb_array_elements_text(this.worker -> 'roles') AS name));
        is_foreign := coalesce(NOT roles && (wanted || 'all'::text), false) AND wanted IS NOT NULL;
        -- More workers may not help a kind whose role is unknown, or which a live worker of its role does not run.
        in_doubt := this.worker IS NULL AND (
            is_foreign OR (roles IS NULL AND wanted IS NOT NULL)
            OR EXISTS (SELECT FROM jsonb_array_elements(workers) AS w
                       WHERE roles IS NULL OR w -> 'roles' ?| (roles || 'all'::text)));
        -- A role that no worker has declared may have taken over any kind.
        counts_own := NOT (is_foreign AND NOT (in_doubt AND new_role)) AND NOT (in_doubt AND wakes);

        jobs := CASE WHEN counts_own THEN this.own ELSE 0 END;
        total := total + this.routed;
        room := least(cap - total - CASE WHEN in_doubt THEN 0 ELSE jobs END, (limits ->> 'fleet')::bigint - this.running);
        IF limits ? 'rate_count' THEN
            SELECT least(room, (limits ->> 'rate_count')::bigint - coalesce(sum(s.jobs), 0)) INTO room
            FROM :"schema".starts_in_window(this.kind, (limits ->> 'rate_s')::double precision, clock) AS s;
        END IF;
        IF room > 0 AND NOT this.paused THEN
            SELECT coalesce(jsonb_object_agg(t.key, greatest((limits ->> 'tenant')::bigint - t.value::bigint, 0)), '{}')
            INTO allowed
            FROM jsonb_each_text(this.by_tenant) AS t WHERE limits ? 'tenant';
            allowed := allowed || paused_tenants;
            routed := :"schema".count_in_queues(this.kind, wanted, room, allowed, (limits ->> 'tenant')::bigint);
            total := total + routed;
            room := least(room - routed, CASE WHEN in_doubt THEN 1 - jobs END);
            IF counts_own AND room > 0 AND NOT :"schema".in_paused_queue(this.kind, NULL, paused_queues) THEN
                jobs := jobs + :"schema".count_startable(
                    this.kind, room, allowed, (limits ->> 'tenant')::bigint, coalesce(limits ?| '{tenant,fair}', false));
            END IF;
            -- Those functions miss the jobs that are set aside, and the jobs that pass their tenant's pause.
            IF hides_jobs OR EXISTS (SELECT FROM :"schema".key_holds AS h
                                     WHERE h.key = this.kind AND h.type = 'kind' AND h.reason = 'set_aside') THEN
                SELECT jobs + count(*) - count(hidden.queue), total + count(hidden.queue) INTO jobs, total
                FROM (SELECT one.queue
                      FROM (SELECT a.queue FROM :"schema".jobs_set_aside(this.kind) AS a
                            WHERE (paused_tenants ? a.tenant) IS NOT TRUE
                            UNION ALL
                            SELECT o.queue FROM :"schema".pauses AS p JOIN :"schema".open_jobs AS o ON o.tenant COLLATE "C" = p.name
                            WHERE p.job_ids IS NOT NULL AND p.until IS NULL AND o.state = 'queued' AND o.place = 'worker'
                              AND o.kind = this.kind AND o.run_after <= clock
                              AND :"schema".passes_pause(o.id, o.tenant_from, p.job_ids)) AS one
                      WHERE CASE WHEN one.queue IS NULL THEN counts_own ELSE wanted IS NULL OR one.queue = ANY (wanted) END
                        AND NOT :"schema".in_paused_queue(this.kind, one.queue, paused_queues)
                      LIMIT greatest(room - jobs, 0)) AS hidden;
            END IF;
        END IF;

        IF in_doubt THEN
            wakes := wakes OR jobs > 0;
        ELSE
            total := total + jobs;
        END IF;
        EXIT WHEN total >= cap;
    END LOOP;

    IF total > 0 OR wakes THEN
        RETURN least(greatest(total, 1), cap);
    END IF;

    -- Any worker can admit the jobs of a key or expire a job, and each of these jobs asks for one that could run it.
    IF :"schema".conditions_due_at() <= clock AND EXISTS (
        SELECT FROM (
            (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
             WHERE coalesce(o.order_key, o.limit_key) IS NOT NULL AND o.key_stage IS NULL AND o.run_after <= clock
             ORDER BY o.run_after LIMIT 1000)
            UNION ALL
            (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
             WHERE o.expires_at <= clock AND o.started_at IS NULL ORDER BY o.expires_at LIMIT 1000)
            UNION ALL
            SELECT parked.* FROM :"schema".key_holds AS h CROSS JOIN LATERAL (
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.type = 'order' AND o.order_key = h.key ORDER BY o.has_turn, o.id LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.type = 'limit' AND o.limit_key = h.key AND o.key_stage = 'limit' LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".open_jobs AS o
                 WHERE h.key IS NULL AND o.limit_key IS NOT NULL AND o.key_stage = 'limit' LIMIT 1)
                UNION ALL
                (SELECT o.kind, o.queue FROM :"schema".paused_jobs AS a JOIN :"schema".open_jobs AS o ON o.id = a.job_id
                 WHERE h.type = 'pause' AND h.reason IS DISTINCT FROM 'replaced' AND a.pause = h.key LIMIT 1000)
            ) AS parked WHERE h.until <= clock
        ) AS job LEFT JOIN :"schema".declared_kinds AS d ON d.kind = job.kind
        WHERE (kinds IS NULL OR job.kind = ANY (kinds)) AND coalesce(job.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    IF EXISTS (
        SELECT FROM (SELECT * FROM :"schema".due_schedules()
                     UNION ALL
                     SELECT job.kind, job.queue FROM :"schema".passed_over_jobs(clock) AS job) AS s
        LEFT JOIN :"schema".declared_kinds AS d ON d.kind = s.kind
        WHERE (kinds IS NULL OR s.kind = ANY (kinds)) AND coalesce(s.queue = ANY (wanted), d.roles && wanted, true)
    ) THEN
        RETURN 1;
    END IF;

    -- A worker must also schedule a pass whose next run was cancelled, and enqueue the callback of a batch that is empty
    -- or whose last worker died, and apply the changes of dependencies that were left to it.
    RETURN (EXISTS (
        SELECT FROM (
            SELECT p.name AS kind FROM :"schema".passes AS p
            WHERE p.removed_at IS NULL AND p.due_at <= clock
              AND (SELECT true FROM :"schema".open_jobs AS o
                   WHERE o.dedupe_scope = 'open' AND o.dedupe_key = 'pass:' || p.name) IS NULL
            UNION ALL
            SELECT newest.then_kind
            FROM (SELECT b.id, b.then_kind FROM :"schema".batches AS b WHERE b.ended_at IS NULL
                  ORDER BY b.id DESC LIMIT 1000) AS newest
            WHERE newest.then_kind IS NOT NULL
              AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.batch_id = newest.id LIMIT 1) IS NULL
            UNION ALL
            SELECT (SELECT o.kind FROM :"schema".open_jobs AS o WHERE o.id = dependent.id)
            FROM (SELECT c.job_id, c.is_dependent FROM :"schema".dependency_changes AS c
                  ORDER BY c.xact, c.id LIMIT 1000) AS c
            CROSS JOIN LATERAL (
                SELECT c.job_id WHERE c.is_dependent
                UNION ALL
                (SELECT d.job_id FROM :"schema".dependencies AS d
                 WHERE d.awaited_id = c.job_id AND d.type <> 'spawn' AND NOT c.is_dependent LIMIT 100)
            ) AS dependent(id)
            UNION ALL
            SELECT (SELECT e.options ->> 'kind' FROM :"schema".standby_enqueues AS e WHERE e.job_id = c.job_id LIMIT 1)
            FROM (SELECT c.job_id FROM :"schema".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 1000) AS c
        ) AS missing LEFT JOIN :"schema".declared_kinds AS d ON d.kind = missing.kind
        WHERE missing.kind IS NOT NULL AND (kinds IS NULL OR missing.kind = ANY (kinds))
          AND coalesce(d.roles && wanted, true)))::integer;
END
$$;

REVOKE EXECUTE ON FUNCTION :"schema".round_ended FROM PUBLIC;
-- They run with the caller's privileges.
GRANT EXECUTE ON FUNCTION :"schema".duplicates_setting, :"schema".noted_duplicate, :"schema".note_duplicate TO PUBLIC;

-- Django's dumpdata and loaddata copy the enqueues together with the mailboxes.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role, a.privilege_type
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.oid = ':"schema".mailboxes'::regclass AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('GRANT %s ON :"schema".standby_enqueues TO %s', given.privilege_type, given.role);
    END LOOP;
END $$;
