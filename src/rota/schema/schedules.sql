-- Schedules that applications store at run time. Workers compute their due times and enqueue their runs.

-- One row per schedule. A run becomes a job only when it is due, so waiting schedules cost claims nothing.
CREATE TABLE :"schema".schedules (
    tenant           text COLLATE "C" NOT NULL,  -- empty: none
    name             text COLLATE "C" NOT NULL,
    kind             text        NOT NULL,
    payload          jsonb       NOT NULL,
    cron             text,
    tz               text,
    every_s          double precision,
    priority         integer     NOT NULL,
    max_tries        integer,
    timeout_s        double precision,
    queue            text,
    expires_s        double precision,
    metadata         jsonb       NOT NULL,
    paused           boolean     NOT NULL,
    created_at       timestamptz NOT NULL,
    timing_set_at    timestamptz NOT NULL,  -- when cron, tz or every_s last changed
    due_at           timestamptz,  -- of the next run; null until a worker has computed it
    last_due_at      timestamptz,
    last_job_id      uuid,
    error            text,  -- why a worker could not enqueue the run
    retry_at         timestamptz,  -- when a worker tries that again
    order_key        text,
    limit_key        text,
    key_concurrency  integer,
    key_rate_count   integer,
    key_rate_s       double precision,
    replaced_timings jsonb       NOT NULL DEFAULT '[]',  -- while due_at is null: those that may have left a run due
    manual_run_at    timestamptz,  -- the created_at of the last run that was started by hand
    payload_notes    text,
    PRIMARY KEY (tenant, name),
    CHECK ((cron IS NULL) <> (every_s IS NULL))
);
-- When a worker must next process each schedule. A poll reads the first entry.
CREATE INDEX schedules_next ON :"schema".schedules ((coalesce(retry_at, due_at, timing_set_at))) WHERE NOT paused;

-- The open key of a schedule's runs, as in rota.queue.schedules. The length keeps the tenant and the name apart.
CREATE FUNCTION :"schema".schedule_key(s :"schema".schedules) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT ('schedule:' || length(s.tenant)::text || ':' || s.tenant || ':' || s.name) COLLATE "default"
$$;

-- Cancels the queued run of a schedule that is paused or deleted, or whose job is changed, unless the run has begun its
-- steps. After a change, a new run takes its place. As a trigger, it needs no grant on the job tables.
CREATE FUNCTION :"schema".withdraw_scheduled_run() RETURNS trigger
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
CREATE TRIGGER schedule_deleted BEFORE DELETE ON :"schema".schedules FOR EACH ROW
    EXECUTE FUNCTION :"schema".withdraw_scheduled_run();
CREATE TRIGGER schedule_changed BEFORE UPDATE ON :"schema".schedules FOR EACH ROW
WHEN (NEW.paused AND NOT OLD.paused
      OR (OLD.kind, OLD.payload, OLD.priority, OLD.max_tries, OLD.timeout_s, OLD.queue, OLD.expires_s, OLD.metadata,
          OLD.order_key, OLD.limit_key, OLD.key_concurrency, OLD.key_rate_count, OLD.key_rate_s) IS DISTINCT FROM
         (NEW.kind, NEW.payload, NEW.priority, NEW.max_tries, NEW.timeout_s, NEW.queue, NEW.expires_s, NEW.metadata,
          NEW.order_key, NEW.limit_key, NEW.key_concurrency, NEW.key_rate_count, NEW.key_rate_s))
EXECUTE FUNCTION :"schema".withdraw_scheduled_run();

-- Whether a cron expression has the syntax that rota.queue.declarations.cron accepts, with values in range and a day that exists.
CREATE FUNCTION :"schema".cron_ok(line text) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    -- One value of second, minute, hour, day, month and weekday.
    one CONSTANT text[] := ARRAY[
        '0*[1-5]?[0-9]', '0*[1-5]?[0-9]', '0*(1?[0-9]|2[0-3])', '0*([1-9]|[12][0-9]|3[01])',
        '0*([1-9]|1[0-2])|jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?'
            || '|oct(ober)?|nov(ember)?|dec(ember)?',
        '0*[0-7]|(sun|mon|fri)(day)?|tue(s|sday)?|wed(nesday)?|thu(rs?|rsday)?|sat(urday)?'];
    fields text[] := string_to_array(
        regexp_replace(btrim(regexp_replace(lower(line COLLATE "C"), '\s+', ' ', 'g')), ' ?, ?', ',', 'g'), ' ');
BEGIN
    IF cardinality(fields) = 1 THEN
        RETURN fields[1] ~ '^@(hourly|daily|midnight|weekly|monthly|yearly|annually)$';
    ELSIF cardinality(fields) = 5 THEN
        fields := '0'::text || fields;
    ELSIF cardinality(fields) <> 6 OR fields[4] = '?' AND fields[6] ~ '(?<![#/])[0-9]' THEN
        RETURN false;  -- Quartz numbers the weekdays differently.
    END IF;
    FOR n IN 1..6 LOOP
        CONTINUE WHEN n IN (4, 6) AND fields[n] = '?';
        IF fields[n] || ',' !~ format('^((([*]|(%1$s)(-(%1$s))?)(/0*[1-9][0-9]*)?%2$s),)+$', one[n],
                                      CASE n WHEN 4 THEN '|lw?' WHEN 6 THEN '|[0-7]l|(' || one[n] || ')#[1-5]' END) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN NOT (fields[6] ~ '^[*?]' AND (
        fields[4] ~ '^(3[01],?|30-31)+$' AND fields[5] ~ '^(0?2|feb[a-z]*)$'
        OR fields[4] = '31' AND fields[5] || ',' ~ '^((0?[2469]|11|(feb|apr|jun|sep|nov)[a-z]*),)+$'));
END
$$;

-- Whether this is the exact name of a time zone. AT TIME ZONE would also accept offsets and abbreviations.
-- PostgreSQL reads a file for each zone that it lists, so the list is kept until the transaction ends.
CREATE FUNCTION :"schema".time_zone_ok(tz text) RETURNS boolean LANGUAGE sql AS $$
    SELECT CASE WHEN tz = 'UTC' THEN true ELSE tz = ANY (string_to_array(coalesce(
        nullif(current_setting('rota_cache.time_zones', true), ''),
        set_config('rota_cache.time_zones',
                   (SELECT string_agg(z.name, ' ') FROM pg_timezone_names AS z WHERE z.name !~ '^(posix|localtime)'),
                   true)), ' ')) END
$$;

-- The values of the minute or the hour field of a valid cron expression. A range may wrap around.
CREATE FUNCTION :"schema".cron_values(field text, size integer) RETURNS SETOF integer LANGUAGE sql IMMUTABLE AS $$
    SELECT (first + n) % size
    FROM regexp_matches(field, '([*]|[0-9]+)(?:-([0-9]+))?(?:/([0-9]+))?', 'g') AS term,
         CAST(replace(term[1], '*', '0') AS integer) AS first,
         coalesce(term[2]::integer, CASE WHEN term[1] = '*' OR term[3] IS NOT NULL THEN size - 1 END, first) AS last,
         generate_series(0, (last - first + size) % size, least(coalesce(term[3]::numeric, 1), size)::integer) AS n
$$;

-- Whether a valid cron expression has other times in this zone than in UTC, as in rota.queue.declarations.default_zone.
CREATE FUNCTION :"schema".zone_changes_times(line text, zone text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    fields text[] := regexp_match(regexp_replace(replace(lower(line COLLATE "C"), '@hourly', '0 * * * *'), '\s*,\s*', ',', 'g'),
                                  '(\S+)\s+(\S+)\s+[*?]\s+[*]\s+[*?]\s*$');
    -- Empty if the expression selects days, which begin at another time.
    minutes integer[] := ARRAY(SELECT hour * 60 + minute FROM :"schema".cron_values(fields[1], 60) AS minute,
                                                              :"schema".cron_values(fields[2], 24) AS hour);
BEGIN
    IF NOT :"schema".time_zone_ok(zone) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM (SELECT DISTINCT extract(epoch FROM (week AT TIME ZONE zone) - (week AT TIME ZONE 'UTC'))::integer / 60
                     FROM generate_series(timestamptz '2030-01-01Z', '2030-12-31Z', '168 hours') AS week) AS z(shift)
        WHERE z.shift <> 0
          AND (fields IS NULL OR NOT minutes @> ARRAY(SELECT (m + z.shift + 1440) % 1440 FROM unnest(minutes) AS m)));
END
$$;

-- Gives a cron expression the zone UTC, unless the TIME_ZONE of its task's project would change its times. This covers
-- the callers outside that project. As a trigger, it costs them no grant.
CREATE FUNCTION :"schema".default_schedule_zone() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    zone text := (SELECT d.time_zone FROM :"schema".declared_kinds AS d WHERE d.kind = NEW.kind);
BEGIN
    IF zone IS NOT NULL AND :"schema".zone_changes_times(NEW.cron, zone) THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
            'rota: the schedule %L has no time zone, and %L means other times in UTC than in the TIME_ZONE of its '
            'task''s project. Give it the tz %L or ''UTC''.', NEW.name, NEW.cron, zone);
    END IF;
    NEW.tz := 'UTC';
    RETURN NEW;
END
$$;
CREATE TRIGGER schedule_without_zone BEFORE INSERT ON :"schema".schedules FOR EACH ROW
    WHEN (NEW.cron IS NOT NULL AND NEW.tz IS NULL) EXECUTE FUNCTION :"schema".default_schedule_zone();

-- Creates or replaces a schedule inside the caller's transaction:
-- SELECT rota.set_schedule('digest', 'send_digest', '{"user_id": 7}', cron => '0 8 * * *').
CREATE FUNCTION :"schema".set_schedule(
    name text, kind text, payload jsonb DEFAULT '{}', cron text DEFAULT NULL, tz text DEFAULT NULL,
    every_s double precision DEFAULT NULL, tenant text DEFAULT NULL, priority integer DEFAULT NULL,
    max_tries integer DEFAULT NULL, timeout_s double precision DEFAULT NULL, queue text DEFAULT NULL,
    expires_s double precision DEFAULT NULL, metadata jsonb DEFAULT NULL, paused boolean DEFAULT NULL)
    RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    fault text := CASE
        WHEN name IS NULL OR length(name) NOT BETWEEN 1 AND 200 OR name ~ '^ | $|[\x01-\x1f\x7f]'
            THEN 'has an invalid name: use 1 to 200 characters, without control characters or surrounding spaces'
        WHEN kind IS NULL OR length(kind) NOT BETWEEN 1 AND 200 OR starts_with(kind, 'rota.')
            THEN 'has no usable kind: give a name of 1 to 200 characters that does not begin with rota.'
        WHEN payload IS NULL OR octet_length(payload::text) > 262144 THEN 'needs a payload of at most 256 KiB'
        WHEN :"schema".json_problem(payload) IS NOT NULL THEN 'has a payload that ' || :"schema".json_problem(payload)
        WHEN (cron IS NULL) = (every_s IS NULL) THEN 'needs exactly one of cron and every_s'
        WHEN every_s NOT BETWEEN 1 AND 315576000 THEN 'has an every_s outside 1 to 315576000 (ten years)'
        WHEN cron IS NULL AND tz IS NOT NULL THEN 'has an interval, which is elapsed time: leave out tz'
        WHEN cron IS NOT NULL AND (length(cron) > 1000 OR NOT :"schema".cron_ok(cron))
            THEN format('has the invalid cron line %L: give minute, hour, day, month and weekday', left(cron, 100))
        WHEN tz IS NOT NULL AND :"schema".time_zone_ok(tz) IS NOT TRUE
            THEN format('has the unknown time zone %L: use a name from pg_timezone_names', left(tz, 100))
        WHEN length(tenant) > 200 THEN 'has a tenant of more than 200 characters'
        WHEN priority < -2147483647 THEN 'has a priority below -2147483647'
        WHEN max_tries NOT BETWEEN 1 AND 1000 THEN 'has a max_tries outside 1 to 1000'
        WHEN timeout_s NOT BETWEEN 0.001 AND 31536000 THEN 'has a timeout_s outside 0.001 to 31536000 (a year)'
        WHEN queue !~ '^[a-z0-9_.:@/-]{1,100}$' OR queue = 'all'
            THEN 'has an invalid queue: use 1 to 100 lowercase letters, digits and _ - . : @ /, but not all'
        WHEN expires_s NOT BETWEEN 1 AND 315576000 THEN 'has an expires_s outside 1 to 315576000 (ten years)'
        WHEN jsonb_typeof(metadata) <> 'object' OR octet_length(metadata::text) > 7168 OR metadata ?| '{schedule,$notes}'
            THEN 'needs metadata that is an object of at most 7 KiB, without the keys schedule and $notes'
        ELSE 'has metadata that ' || :"schema".json_problem(metadata)
    END;
BEGIN
    IF fault IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value',
            MESSAGE = format('rota: the schedule %L %s', left(name, 200), fault);
    END IF;
    PERFORM :"schema".put_schedule(
        jsonb_populate_record(CAST(NULL AS :"schema".schedules), jsonb_build_object(
            'tenant', coalesce(tenant, ''), 'name', name, 'kind', kind, 'cron', cron, 'every_s', every_s,
            'tz', tz, 'priority', coalesce(priority, 0),
            'max_tries', max_tries, 'timeout_s', timeout_s, 'queue', queue, 'expires_s', expires_s,
            'metadata', coalesce(metadata, '{}'), 'paused', paused)),
        payload, statement_timestamp(), sets_keys => false);
END
$$;

-- Creates or replaces a schedule that Python or set_schedule has validated. A null `paused` keeps the stored value.
-- Without sets_keys, the stored order key and key limits stay too, because set_schedule cannot name them.
-- A time that is due outlasts a change of the timing. If no worker has computed it, the last 50 timings are kept for one.
CREATE FUNCTION :"schema".put_schedule(given :"schema".schedules, payload jsonb, at timestamptz, sets_keys boolean)
RETURNS :"schema".schedules LANGUAGE sql AS $$
    INSERT INTO :"schema".schedules AS s
        (tenant, name, kind, payload, cron, tz, every_s, priority, max_tries, timeout_s, queue, expires_s, metadata,
         order_key, limit_key, key_concurrency, key_rate_count, key_rate_s, paused, created_at, timing_set_at, payload_notes)
    VALUES (given.tenant, given.name, given.kind, payload, given.cron, given.tz, given.every_s, given.priority,
            given.max_tries, given.timeout_s, given.queue, given.expires_s, given.metadata, given.order_key,
            given.limit_key, given.key_concurrency, given.key_rate_count, given.key_rate_s,
            coalesce(given.paused, false), at, at, given.payload_notes)
    ON CONFLICT (tenant, name) DO UPDATE
    SET kind = given.kind, payload = EXCLUDED.payload, cron = given.cron, tz = EXCLUDED.tz, every_s = given.every_s,
        priority = given.priority, max_tries = given.max_tries, timeout_s = given.timeout_s, queue = given.queue,
        expires_s = given.expires_s, metadata = given.metadata, paused = coalesce(given.paused, s.paused),
        payload_notes = given.payload_notes, error = NULL, retry_at = NULL,
        (order_key, limit_key, key_concurrency, key_rate_count, key_rate_s) = (
            SELECT (k).order_key, (k).limit_key, (k).key_concurrency, (k).key_rate_count, (k).key_rate_s
            FROM (SELECT CASE WHEN sets_keys THEN given ELSE s END) AS keys(k)),
        (timing_set_at, due_at, replaced_timings) = (
            SELECT CASE WHEN same AND NOT s.paused THEN s.timing_set_at ELSE at END,
                   CASE WHEN same OR s.due_at BETWEEN '0002-01-01 00:00+00' AND at THEN s.due_at END,
                   CASE WHEN s.due_at IS NOT NULL THEN '[]' WHEN same THEN s.replaced_timings
                        ELSE (s.replaced_timings - (-50)) || jsonb_build_object(
                            'cron', s.cron, 'tz', s.tz, 'every_s', s.every_s, 'since', s.timing_set_at, 'until', at) END
            FROM (SELECT (s.cron, s.tz, s.every_s) IS NOT DISTINCT FROM (given.cron, EXCLUDED.tz, given.every_s))
                 AS timing(same))
    RETURNING s
$$;

-- Adds a run that is due at once, like run_of in rota.queue.schedules. The options have the names of their columns.
CREATE FUNCTION :"schema".add_manual_run(s :"schema".schedules, at timestamptz, OUT id uuid, OUT created boolean)
LANGUAGE sql SET TimeZone = 'UTC' AS $$
    SELECT * FROM :"schema".add_job(
        to_jsonb(s) || jsonb_build_object(
            'tenant', nullif(s.tenant, ''), 'dedupe_key', :"schema".schedule_key(s), 'dedupe_scope', 'open',
            'needs', s.payload_notes,  -- see the fragment notes_of
            'trace', chr(10) || (s.metadata || jsonb_build_object(
                'schedule', jsonb_build_object('name', s.name, 'due_at', coalesce(at, now()))))::text),
        s.payload, at)
$$;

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
