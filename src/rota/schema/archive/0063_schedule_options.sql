-- Stored schedules and the follow-ups of batches take the options of an enqueue. A schedule can be run by hand, gets no
-- run for the time of a pause, and keeps a due run when its timing changes.
-- oldest program: 23

ALTER TABLE :"schema".schedules
    ADD COLUMN order_key text,
    ADD COLUMN limit_key text,
    ADD COLUMN key_concurrency integer,
    ADD COLUMN key_rate_count integer,
    ADD COLUMN key_rate_s double precision,
    ADD COLUMN replaced_timings jsonb NOT NULL DEFAULT '[]',  -- while due_at is null: those that may have left a run due
    ADD COLUMN manual_run_at timestamptz;  -- the created_at of the last run that was started by hand

-- Creates or replaces a schedule that Python or set_schedule has validated. A null `paused` keeps the stored value.
-- A time that is due outlasts a change of the timing. If no worker has computed it, the last 50 timings are kept for one.
CREATE FUNCTION :"schema".put_schedule(given :"schema".schedules, payload jsonb, at timestamptz, sets_keys boolean)
RETURNS :"schema".schedules LANGUAGE sql AS $$
    INSERT INTO :"schema".schedules AS s
        (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata,
         order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, paused, created_at, timing_set_at)
    VALUES (given.tenant, given.name, given.kind, payload, given.cron, given.tz, given.every_s, given.priority,
            given.max_tries, given.timeout_s, given.queue, given.expires_s, given.metadata, given.order_key,
            given.limit_key, given.key_concurrency, given.key_rate_count, given.key_rate_s,
            coalesce(given.paused, false), at, at)
    ON CONFLICT (tenant, name) DO UPDATE
    SET kind = given.kind, payload = EXCLUDED.payload, cron = given.cron, tz = given.tz, every_s = given.every_s,
        priority = given.priority, max_tries = given.max_tries, timeout_s = given.timeout_s, queue = given.queue,
        expires_s = given.expires_s, metadata = given.metadata, paused = coalesce(given.paused, s.paused),
        error = NULL, retry_at = NULL,
        (order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) = (
            SELECT (k).order_key, (k).limit_key, (k).key_concurrency, (k).key_rate_count, (k).key_rate_s
            FROM (SELECT CASE WHEN sets_keys THEN given ELSE s END) AS keys(k)),
        (timing_set_at, due_at, replaced_timings) = (
            SELECT CASE WHEN same AND NOT s.paused THEN s.timing_set_at ELSE at END,
                   CASE WHEN same OR s.due_at BETWEEN '0002-01-01 00:00+00' AND at THEN s.due_at END,
                   CASE WHEN s.due_at IS NOT NULL THEN '[]' WHEN same THEN s.replaced_timings
                        ELSE (s.replaced_timings - (-50)) || jsonb_build_object(
                            'cron', s.cron, 'tz', s.tz, 'every_s', s.every_s, 'since', s.timing_set_at, 'until', at) END
            FROM (SELECT (s.cron, s.tz, s.every_s) IS NOT DISTINCT FROM (given.cron, given.tz, given.every_s))
                 AS timing(same))
    RETURNING s
$$;

-- put_schedule for set_schedule and Rota 0.3.0. They cannot name an order key or a key limit, so the stored ones stay.
CREATE OR REPLACE FUNCTION :"schema".store_schedule(given :"schema".schedules, payload jsonb, at timestamptz)
RETURNS :"schema".schedules LANGUAGE sql AS $$
    SELECT * FROM :"schema".put_schedule(given, payload, at, false)
$$;

-- Adds a run that is due at once, like run_of in rota.queue.schedules. The options have the names of their columns.
CREATE FUNCTION :"schema".add_manual_run(s :"schema".schedules, at timestamptz, OUT id uuid, OUT created boolean)
LANGUAGE sql SET TimeZone = 'UTC' AS $$
    SELECT * FROM :"schema".add_job(
        to_jsonb(s) || jsonb_build_object(
            'tenant', nullif(s.tenant, ''), 'dedupe_key', :"schema".schedule_key(s), 'dedupe_scope', 'open',
            'trace', chr(10) || (s.metadata || jsonb_build_object(
                'schedule', jsonb_build_object('name', s.name, 'due_at', coalesce(at, now()))))::text),
        s.payload, at)
$$;

-- Cancels the queued run of a schedule that is paused or deleted, or whose job is changed, unless the run has begun its
-- steps. After a change, a new run takes its place. As a trigger, it needs no grant on the job tables.
CREATE OR REPLACE FUNCTION :"schema".withdraw_scheduled_run() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    run   :"schema".open_jobs;
    ended :"schema".ended_jobs;
BEGIN
    SELECT o.* INTO run FROM :"schema".open_jobs AS o
    WHERE o.dedupe_scope = 'open' AND o.dedupe_key = :"schema".schedule_key(OLD) AND o.state = 'queued'
      AND o.compensates IS NOT TRUE
    FOR UPDATE;
    IF FOUND AND NOT EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = run.id AND s.number IS NOT NULL) THEN
        ended := jsonb_populate_record(ended, to_jsonb(run));
        ended.payload := run.payload;  -- The conversion loses a JSON null.
        ended.state := 'cancelled';
        ended.finished_at := statement_timestamp();
        ended.last_error := 'Its schedule was changed, paused or deleted';
        WITH removed AS (DELETE FROM :"schema".open_jobs AS o WHERE o.id = run.id)
        INSERT INTO :"schema".ended_jobs SELECT ended.*;
        IF TG_OP = 'UPDATE' AND run.id = OLD.last_job_id THEN
            NEW.last_job_id := NULL;
            IF NEW.paused AND NOT OLD.paused THEN
                RETURN NEW;
            ELSIF run.created_at = OLD.manual_run_at THEN
                NEW.last_job_id := (:"schema".add_manual_run(NEW, NULL)).id;
                NEW.manual_run_at := now();
            ELSE
                NEW.due_at := OLD.last_due_at;
            END IF;
        END IF;
    END IF;
    RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
END
$$;
CREATE OR REPLACE TRIGGER schedule_changed BEFORE UPDATE ON :"schema".schedules FOR EACH ROW
WHEN (NEW.paused AND NOT OLD.paused
      OR (OLD.kind, OLD.payload, OLD.priority, OLD.max_tries, OLD.timeout_s, OLD.queue, OLD.expires_s, OLD.metadata,
          OLD.order_key, OLD.limit_key, OLD.key_concurrency, OLD.key_rate_count, OLD.key_rate_s) IS DISTINCT FROM
         (NEW.kind, NEW.payload, NEW.priority, NEW.max_tries, NEW.timeout_s, NEW.queue, NEW.expires_s, NEW.metadata,
          NEW.order_key, NEW.limit_key, NEW.key_concurrency, NEW.key_rate_count, NEW.key_rate_s))
EXECUTE FUNCTION :"schema".withdraw_scheduled_run();

-- The timing of a resumed schedule starts anew, so the times of the pause get no run. The UPDATE may give the time.
CREATE FUNCTION :"schema".schedule_resumed() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.timing_set_at := coalesce(nullif(NEW.timing_set_at, OLD.timing_set_at), statement_timestamp());
    NEW.due_at := CASE WHEN NEW.due_at > NEW.timing_set_at THEN NEW.due_at END;
    NEW.replaced_timings := '[]';
    RETURN NEW;
END
$$;
CREATE TRIGGER schedule_resumed BEFORE UPDATE ON :"schema".schedules FOR EACH ROW WHEN (OLD.paused AND NOT NEW.paused)
EXECUTE FUNCTION :"schema".schedule_resumed();

-- Checks the keys, which SQL users set with an UPDATE.
CREATE FUNCTION :"schema".check_schedule_keys() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM :"schema".check_options(jsonb_populate_record(NULL:::"schema".new_job, to_jsonb(NEW)));
    RETURN NEW;
END
$$;
CREATE TRIGGER check_schedule_keys BEFORE UPDATE OF order_key, limit_key, key_concurrency, key_rate_count, key_rate_s
ON :"schema".schedules FOR EACH ROW EXECUTE FUNCTION :"schema".check_schedule_keys();

-- A worker of Rota 0.3.0 enqueues a run without the keys of its schedule. This adds them before the run is committed.
CREATE FUNCTION :"schema".complete_scheduled_run() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o
    SET order_key = NEW.order_key, limit_key = NEW.limit_key, key_concurrency = NEW.key_concurrency,
        key_rate_count = NEW.key_rate_count, key_rate_s = NEW.key_rate_s
    WHERE o.id = NEW.last_job_id AND coalesce(o.order_key, o.limit_key) IS NULL AND o.created_at = now();
    RETURN NULL;
END
$$;
CREATE TRIGGER complete_scheduled_run AFTER UPDATE OF last_job_id ON :"schema".schedules FOR EACH ROW
WHEN (coalesce(NEW.order_key, NEW.limit_key) IS NOT NULL) EXECUTE FUNCTION :"schema".complete_scheduled_run();

-- The same for the start time of a batch's follow-up, which workers up to Rota 0.3.0 leave out.
CREATE FUNCTION :"schema".complete_follow_up() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    given :"schema".new_job := jsonb_populate_record(NULL:::"schema".new_job, NEW.then_conditions);
    due   timestamptz := coalesce(given.run_after, NEW.ended_at + make_interval(secs => given.delay_s));
BEGIN
    UPDATE :"schema".open_jobs AS o
    SET run_after = due, expires_at = :"schema".deadline(given.expires_at, given.expires_s, due, NULL)
    WHERE o.id = NEW.then_id AND o.run_after < due;
    RETURN NULL;
END
$$;
CREATE TRIGGER complete_follow_up AFTER UPDATE OF then_id ON :"schema".batches FOR EACH ROW
WHEN (NEW.then_conditions ?| '{run_after,delay_s}') EXECUTE FUNCTION :"schema".complete_follow_up();
