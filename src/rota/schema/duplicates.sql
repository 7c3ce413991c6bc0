-- What a duplicate does to the job that stands in for it. docs/guide/unique-jobs.md has the rules.

-- Whether an open job of an order key waits for its turn between these two.
CREATE FUNCTION :"schema".has_job_between(key text, first uuid, last uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE SET enable_seqscan = off AS $$
BEGIN
    RETURN (SELECT true FROM :"schema".open_jobs AS o
            WHERE o.order_key = key AND o.has_turn IS NULL AND o.id > first AND o.id < last
            ORDER BY o.has_turn, o.id LIMIT 1) IS NOT NULL;
END
$$;

-- Whether a job starts only once this `after` allows it. It runs as the owner, like job_exists.
CREATE FUNCTION :"schema".runs_after(of_job uuid, after uuid[], if_failed text) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
BEGIN
    RETURN NOT EXISTS (
        SELECT FROM (SELECT unnest(after)
                     EXCEPT
                     SELECT d.awaited_id FROM :"schema".dependencies AS d
                     WHERE d.job_id = of_job AND d.step = '' AND d.cancels = (if_failed IS DISTINCT FROM 'run')) AS other(id)
        WHERE (SELECT e.state = 'done' OR if_failed = 'run' FROM :"schema".ended_jobs AS e WHERE e.id = other.id) IS NOT TRUE);
END
$$;

-- Whether two names belong to one task, as far as the notes of a payload show.
CREATE FUNCTION :"schema".is_one_task(kind text, other text, notes text) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF kind = other THEN
        RETURN true;
    END IF;
    RETURN (nullif(split_part(notes, chr(10), 1), '')::jsonb -> 'task_names' ?& ARRAY[kind, other]) IS TRUE;
END
$$;

-- Whether a duplicate may replace the payload of a job that has another name of its task, according to the notes of
-- either. The job then gets the duplicate's name, which says what the payload means. One that is in the line of an
-- order key or a limit key keeps its name, because that decides its admission.
CREATE FUNCTION :"schema".can_rename(job :"schema".open_jobs, duplicate :"schema".new_job) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN duplicate.dedupe_scope <> 'merge' AND job.order_key IS NULL AND job.limit_key IS NULL
       AND (:"schema".is_one_task(job.kind, duplicate.kind, job.payload_notes)
            OR :"schema".is_one_task(job.kind, duplicate.kind, :notes_of(duplicate)));
END
$$;

-- Whether a queued job meets the conditions of a duplicate of the queued scope. `previous` is the job before the
-- duplicate in its order key, if that belongs to the same enqueue and so may not be stored yet.
CREATE FUNCTION :"schema".can_stand_in(job :"schema".open_jobs, duplicate :"schema".new_job, new_id uuid, previous uuid)
    RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF duplicate.after <> '{}' THEN
        IF NOT :"schema".runs_after(job.id, duplicate.after, duplicate.if_failed) THEN
            RETURN false;
        END IF;
    END IF;
    RETURN CASE WHEN duplicate.dedupe_scope <> 'queued' AND job.kind <> duplicate.kind
                 AND NOT :"schema".can_rename(job, duplicate) THEN false
                WHEN duplicate.dedupe_scope = 'merge' AND job.limit_key <> duplicate.limit_key THEN false
                WHEN duplicate.order_key IS NULL THEN true
                WHEN job.order_key IS DISTINCT FROM duplicate.order_key OR job.kind <> duplicate.kind
                  OR previous <> job.id THEN false
                ELSE NOT :"schema".has_job_between(job.order_key, job.id, new_id) END;
END
$$;

-- The rules by which a duplicate merges. Its notes have them, unless it was enqueued in SQL: then an only field that
-- has lists is taken for a task's only argument.
CREATE FUNCTION :"schema".merge_rules(notes text, payload jsonb) RETURNS jsonb LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF notes IS NOT NULL OR jsonb_typeof(payload) <> 'object' THEN
        RETURN coalesce(notes::jsonb -> 'merge_rules', '{}');
    END IF;
    RETURN coalesce((
        SELECT jsonb_build_object(min(f.key), '{}'::jsonb) FROM jsonb_each(payload) AS f
        HAVING count(*) = 1 AND bool_and(f.value @? 'strict $.* ? (@.type() == "array")')), '{}');
END
$$;

-- Whether the task would get what both payloads have sent, if they were merged. See queue/payloads/merging.py.
CREATE FUNCTION :"schema".can_merge(earlier jsonb, earlier_notes text, later jsonb, later_notes text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    first    jsonb := nullif(split_part(earlier_notes, chr(10), 1), '');
    own      jsonb := later_notes;
    argument text := (SELECT r.key FROM jsonb_each(:"schema".merge_rules(later_notes, later)) AS r
                      WHERE jsonb_typeof(r.value) = 'object');
BEGIN
    IF first -> 'merge_class' IS DISTINCT FROM own -> 'merge_class' THEN
        RETURN false;
    END IF;
    -- Each limit has the path of a list, and the most items that its type allows.
    IF EXISTS (
        SELECT FROM jsonb_array_elements(coalesce(own -> 'merge_limits', first -> 'merge_limits')) AS l(pair),
             LATERAL (SELECT ARRAY(SELECT jsonb_array_elements_text(l.pair -> 0))) AS p(keys)
        WHERE (l.pair -> 1)::bigint < (SELECT sum(jsonb_array_length(v.list))
                                       FROM (VALUES (earlier #> p.keys), (later #> p.keys)) AS v(list)
                                       WHERE jsonb_typeof(v.list) = 'array')
    ) THEN
        RETURN false;
    END IF;
    -- The order of the operands matters only where one payload would overwrite the other.
    IF argument IS NULL AND own -> 'merge_rules' IS NULL AND jsonb_typeof(later) <> 'array' THEN
        IF (jsonb_typeof(earlier) = 'array' OR earlier || later <> later || earlier)
           AND (:"schema".merged(earlier, later) @? 'strict $.* ? (@.type() == "array")') IS NOT TRUE THEN
            RETURN false;
        END IF;
    END IF;
    IF strpos(concat(earlier_notes, later_notes), '"c":') = 0 THEN
        RETURN true;
    END IF;
    -- These are the attributes, the changed fields and the rules in the notes on each record.
    RETURN (
        SELECT NOT (bool_or(note ? 'a' OR jsonb_array_length(jsonb_path_query_array(note, '$.c.*')) > 1)
                    OR bool_or(note ? 'c') AND NOT bool_and(note ? 'r'))
        FROM (SELECT line::jsonb -> 1 FROM unnest((string_to_array(earlier_notes, chr(10)))[2:]) AS line
              UNION ALL VALUES (first), (own)) AS sent(whole),
             coalesce(CASE WHEN argument IS NULL THEN whole ELSE whole -> 'p' -> argument END, '{}') AS note);
END
$$;

-- Like merged, with the exceptions that the payload's type needs. See queue/payloads/merging.py.
CREATE FUNCTION :"schema".merged_by_rules(earlier jsonb, later jsonb, rules jsonb) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF rules = '"replace"' THEN
        RETURN later;
    ELSIF rules IS NULL OR jsonb_typeof(later) <> 'object' THEN
        RETURN :"schema".merged(earlier, later);
    END IF;
    RETURN :"schema".merged(earlier, later) || coalesce((
        SELECT jsonb_object_agg(r.key, :"schema".merged_by_rules(earlier -> r.key, later -> r.key, r.value))
        FROM jsonb_each(rules) AS r WHERE later -> r.key IS NOT NULL), '{}');
END
$$;

-- The index of the first added item in a merged array, and 0 for a value that has replaced another. For a merged object,
-- the same for each field that was not kept as it was.
CREATE FUNCTION :"schema".start_of_added(added jsonb, merged jsonb, rules jsonb) RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF jsonb_typeof(added) = 'array' THEN
        RETURN to_jsonb(jsonb_array_length(merged) - jsonb_array_length(added));
    ELSIF jsonb_typeof(added) = 'object' AND jsonb_typeof(rules) = 'object' THEN
        RETURN coalesce((
            SELECT jsonb_object_agg(f.key, :"schema".start_of_added(f.value, merged -> f.key, rules -> f.key))
            FROM jsonb_each(added) AS f WHERE f.value <> 'null' OR merged -> f.key = 'null'), '{}');
    END IF;
    RETURN '0';
END
$$;

-- The notes on a merged payload. The duplicate adds a line with the index at which its items start in each array, and its
-- own notes. `parse_notes` in queue/payloads/note.py combines the lines.
CREATE FUNCTION :"schema".merged_notes(earlier text, later text, added jsonb, merged jsonb) RETURNS text
    LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    rules jsonb;
BEGIN
    IF earlier IS NULL AND later IS NULL THEN
        RETURN NULL;
    END IF;
    rules := :"schema".merge_rules(later, added);
    -- The previous release cannot read the indexes of an only argument.
    IF rules @? 'strict $.* ? (@.type() == "object")' THEN
        later := coalesce('{"is_new":true,' || substr(later, 2), '{"is_new":true}');
    END IF;
    RETURN concat(earlier, chr(10), '[', :"schema".start_of_added(added, merged, rules), ',', coalesce(later, '{}'), ']');
END
$$;

-- Raises an error if job `number` of an enqueue has made a merged payload larger than PAYLOAD_BYTES_MAX.
CREATE FUNCTION :"schema".check_merged(number bigint, payload jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    written text := payload;
BEGIN
    IF octet_length(written) > 16777216 THEN
        -- The limit is for JSON without spaces. json_strip_nulls removes them, and finds no null field to remove.
        IF octet_length(json_strip_nulls(replace(written, ': null', ': true')::json)::text) > 16777216 THEN
            RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = format(
                'rota: job %s of this enqueue cannot be merged, because the payload of the queued job would exceed 16 MiB: '
                'use another key, or enqueue it again when that job has started', number);
        END IF;
    END IF;
END
$$;

-- Whether a merge has only added items to lists, so that a position in the earlier payload is still valid.
CREATE FUNCTION :"schema".only_appends(earlier jsonb, merged jsonb) RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF jsonb_typeof(merged) = 'array' AND jsonb_typeof(earlier) = 'array' THEN
        RETURN earlier = jsonb_path_query_array(merged, '$[0 to $last]', jsonb_build_object('last', jsonb_array_length(earlier) - 1));
    ELSIF jsonb_typeof(merged) = 'array' THEN
        RETURN coalesce(earlier, 'null') = 'null';
    ELSIF jsonb_typeof(merged) = 'object' AND jsonb_typeof(earlier) = 'object' THEN
        RETURN NOT EXISTS (SELECT FROM jsonb_each(earlier) AS e FULL JOIN jsonb_each(merged) AS m USING (key)
                           WHERE NOT :"schema".only_appends(e.value, m.value));
    END IF;
    RETURN earlier IS NOT DISTINCT FROM merged;
END
$$;

-- Keeps a job of the queued scope from starting until this transaction ends, and returns it if it is still queued.
-- A shared advisory lock does that without blocking a cancel or a move. The server has room for only 64 locks per
-- transaction by default, so further jobs are held by a row lock, which claims skip too.
CREATE FUNCTION :"schema".hold_until_commit(of_job uuid) RETURNS :"schema".open_jobs
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    most CONSTANT integer := 50;
    held    uuid[] := coalesce(nullif(current_setting('rota.held_jobs', true), ''), '{}');
    is_held boolean := of_job = ANY (held);
    job     :"schema".open_jobs;
BEGIN
    IF NOT is_held AND cardinality(held) >= most THEN
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = of_job AND o.state || o.dedupe_scope = 'queuedqueued'
        FOR KEY SHARE;
        RETURN job;
    END IF;
    PERFORM pg_advisory_xact_lock_shared(uuid_hash_extended(of_job, 0));
    IF NOT is_held THEN
        PERFORM set_config('rota.held_jobs', (held || of_job)::text, true);
    END IF;
    -- This waits for a claim that has already checked the advisory lock. The rollback releases the row.
    BEGIN
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = of_job AND o.state || o.dedupe_scope = 'queuedqueued'
        FOR KEY SHARE;
        RAISE SQLSTATE 'RT000';
    EXCEPTION WHEN SQLSTATE 'RT000' THEN
        RETURN job;
    END;
END
$$;

-- Whether another transaction has that advisory lock. One expression takes and releases it, so no cancel comes between.
-- It is declared stable so that is_claimable can be inlined.
CREATE FUNCTION :"schema".awaits_commit(of_job uuid) RETURNS boolean LANGUAGE plpgsql STABLE PARALLEL SAFE COST 1 AS $$
DECLARE
    number bigint := uuid_hash_extended(of_job, 0);
BEGIN
    RETURN CASE WHEN pg_try_advisory_lock(number) THEN NOT pg_advisory_unlock(number) ELSE true END;
END
$$;

-- Whether the transactions of dropped duplicates keep a job from starting. If they overlap, they could do so for ever.
-- Without an idle worker that shows it, a job that has been due for 30 seconds is taken to be such a job.
CREATE FUNCTION :"schema".is_held_up(job :"schema".open_jobs, clock timestamptz) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    is_locked boolean;
BEGIN
    IF job.run_after > clock - interval '1 second' THEN
        RETURN false;
    ELSIF job.run_after > clock - interval '30 seconds' AND NOT EXISTS (
        SELECT FROM :"schema".waiting AS w WHERE w.until > clock AND job.kind = ANY (w.kinds) AND job.kind <> ALL (w.no_slot)
    ) THEN
        RETURN false;
    ELSIF :"schema".has_other_job(job.serial_key, job.id) THEN
        RETURN false;
    ELSIF :"schema".awaits_commit(job.id) THEN
        RETURN true;
    END IF;
    -- The block is rolled back, because other enqueues would have to wait for this lock.
    BEGIN
        PERFORM FROM :"schema".open_jobs AS o WHERE o.id = job.id FOR UPDATE SKIP LOCKED;
        is_locked := NOT FOUND;
        RAISE SQLSTATE 'RT000';
    EXCEPTION WHEN SQLSTATE 'RT000' THEN
        RETURN is_locked;
    END;
END
$$;

-- A dropped duplicate asks for a higher priority with a new row, because an update would make other enqueues of its key
-- wait. The condition lets exactly those roles add one that could update the job.
CREATE VIEW :"schema".priority_requests AS
    SELECT h.until, h.type, h.key, h.job_id, h.priority FROM :"schema".key_holds AS h
    WHERE h.type = 'priority' AND has_table_privilege(':"schema".open_jobs'::regclass, 'UPDATE')
    WITH CHECK OPTION;
GRANT INSERT ON :"schema".priority_requests TO PUBLIC;

-- Raises the priority of a job that is still queued. Returns false if the job is locked, so the request must be kept.
CREATE FUNCTION :"schema".raise_priority(request :"schema".key_holds) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS j SET priority = request.priority
    WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o
                  WHERE o.id = request.job_id AND :unindexed(o.state) = 'queued' AND o.priority < request.priority
                  FOR NO KEY UPDATE SKIP LOCKED);
    RETURN NOT EXISTS (SELECT FROM :"schema".open_jobs AS o
                       WHERE o.id = request.job_id AND :unindexed(o.state) = 'queued' AND o.priority < request.priority);
END
$$;

-- The commit applies a request if it can neither wait nor fail for it. The admission applies the others.
CREATE FUNCTION :"schema".priority_requested() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
    IF :"schema".raise_priority(NEW) THEN
        DELETE FROM :"schema".key_holds AS h WHERE h.until = NEW.until AND h.id = NEW.id;
    END IF;
    RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER priority_requested AFTER INSERT ON :"schema".key_holds DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.type = 'priority' AND current_setting('transaction_isolation') = 'read committed')
    EXECUTE FUNCTION :"schema".priority_requested();

-- Raises the error for job `number` of an enqueue, whose key belongs to a job that its tenant cannot share. The users of
-- that tenant can read the error, so it says nothing about the other job.
CREATE FUNCTION :"schema".refuse_key(number bigint, key text, tenant text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', CONSTRAINT = 'key_of_tenant', MESSAGE = format(
        'rota: job %s of this enqueue has %s, but its key %s is in use for %s. Keys are global: put the tenant in the key, '
        'or give every enqueue of shared work tenant=rota.NO_TENANT. Jobs that inherit their tenants share a key only if '
        'they pass the same arguments, including those that have a default',
        number, coalesce('the tenant ' || to_json(tenant), 'no tenant'), to_json(key),
        CASE WHEN tenant IS NULL THEN 'a tenant' ELSE 'another tenant, or for none' END);
END
$$;

-- Whether a duplicate may get the job of its forever or throttle key, which may have been deleted.
CREATE FUNCTION :"schema".can_share_key(duplicate :"schema".new_job, payload jsonb) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    held record;
BEGIN
    IF duplicate.dedupe_scope = 'forever' THEN
        SELECT f.has_owner, f.tenant, f.shared_call INTO held FROM :"schema".forever_keys AS f WHERE f.dedupe_key = duplicate.dedupe_key;
    ELSE
        SELECT t.has_owner, t.tenant, t.shared_call INTO held FROM :"schema".throttle_keys AS t WHERE t.dedupe_key = duplicate.dedupe_key;
    END IF;
    RETURN held.has_owner IS NOT TRUE OR held.tenant IS NOT DISTINCT FROM duplicate.tenant
        OR (held.shared_call = :shared_call(duplicate, payload)) IS TRUE;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".refuse_key, :"schema".can_share_key TO PUBLIC;

-- The `trace` of a job that loses its tenant. Every tenant can read such a job, so it keeps only the metadata that the
-- `other` one has too. queue/arguments/metadata.py has the same rule.
CREATE FUNCTION :"schema".shared_trace(trace text, other text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    context text := nullif(split_part(trace, chr(10), 1), '');
    own     jsonb;
    theirs  jsonb;
BEGIN
    own := substring(trace FROM '\n(.+)');
    theirs := substring(other FROM '\n(.+)');
    IF own = theirs THEN
        RETURN trace;
    END IF;
    -- The notes describe all entries, so they cannot be kept, and neither can an entry that needs them.
    RETURN (SELECT nullif(concat(context, chr(10) || jsonb_object_agg(e.key, e.value)::text), '')
            FROM jsonb_each(own) AS e
            WHERE e.value = theirs -> e.key AND e.key <> '$notes'
              AND coalesce(own #> ARRAY['$notes', 'p', e.key], theirs #> ARRAY['$notes', 'p', e.key]) IS NULL);
EXCEPTION WHEN data_exception THEN
    RETURN context;  -- A stored job may have text there that is not a JSON object.
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".shared_trace TO PUBLIC;

-- Applies job `number` of an enqueue to the job that holds its key. The result is joined if that job stands in for it.
-- Otherwise the key may be free. Claims skip a job of the queued scope until the caller has committed.
CREATE FUNCTION :"schema".apply_duplicate(job_id uuid, duplicate :"schema".new_job, new_id uuid, new_payload jsonb, number bigint,
                                     previous uuid, at timestamptz)
    RETURNS text LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    way     text := CASE duplicate.dedupe_scope WHEN 'replace_running' THEN 'replace' ELSE duplicate.dedupe_scope END;
    changes boolean := way IN ('replace', 'merge', 'debounce');
    notes   text := :notes_of(duplicate);
    added   jsonb := new_payload;
    fits    boolean := true;
    continues boolean;
    is_allowed boolean;
    due     timestamptz;
    job     :"schema".open_jobs;
BEGIN
    IF changes THEN
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id AND o.state || o.dedupe_scope = 'queuedqueued'
        FOR NO KEY UPDATE;
    ELSIF way = 'queued' THEN
        job := :"schema".hold_until_commit(job_id);
    ELSE
        SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    END IF;
    IF way IN ('forever', 'throttle') THEN
        is_allowed := :"schema".can_share_key(duplicate, new_payload);
    ELSE
        is_allowed := job.id IS NULL OR :can_share(job, duplicate, new_payload);
    END IF;
    IF NOT is_allowed THEN
        PERFORM :"schema".refuse_key(number, duplicate.dedupe_key, duplicate.tenant);
    ELSIF job.id IS NULL THEN
        RETURN CASE WHEN way IN ('forever', 'throttle') THEN 'joined' END;
    END IF;
    -- A worker enqueues the run of a pass again to make sure that it exists.
    IF way = 'open' AND job.dedupe_key <> 'pass:' || job.kind
       AND num_nonnulls(job.cancel_asked_at, job.compensation_asked_at) > 0 THEN
        UPDATE :"schema".open_jobs AS j
        SET dedupe_key = NULL, dedupe_scope = NULL, serial_key = 'open:' || j.dedupe_key, serial_turn = true
        WHERE j.id = job_id AND j.dedupe_key IS NOT NULL;
        RETURN NULL;
    END IF;
    IF way = 'merge' THEN
        fits := :"schema".can_merge(job.payload, job.payload_notes, added, notes);
    ELSIF way = 'queued' THEN
        fits := NOT :"schema".is_held_up(job, coalesce(at, clock_timestamp()));
    END IF;
    IF NOT fits OR (changes OR way = 'queued') AND NOT :"schema".can_stand_in(job, duplicate, new_id, previous) THEN
        UPDATE :"schema".open_jobs AS j SET dedupe_key = NULL, dedupe_scope = NULL
        WHERE j.id = job_id AND :unindexed(j.state) = 'queued';
        RETURN NULL;
    END IF;

    IF changes THEN
        due := coalesce(duplicate.run_after, coalesce(at, now()) + make_interval(secs => coalesce(duplicate.delay_s, 0)));
        IF way = 'merge' THEN
            new_payload := :"schema".merged_by_rules(job.payload, added, :"schema".merge_rules(notes, added));
            notes := :"schema".merged_notes(job.payload_notes, notes, added, new_payload);
            PERFORM :"schema".check_merged(number, new_payload);
        END IF;
        -- The progress is a position in the old payload.
        IF num_nonnulls(job.progress, job.again_progress) > 0 THEN
            continues := CASE WHEN way = 'merge' THEN :"schema".only_appends(job.payload, new_payload)
                              ELSE job.payload = new_payload END;
        END IF;
        UPDATE :"schema".open_jobs AS j
        SET kind = duplicate.kind, payload = new_payload, payload_notes = notes, received_notes = NULL,
            on_duplicate = way, replaced_as = new_id, tries = 0, last_error = NULL,
            progress = CASE WHEN continues THEN j.progress END,
            again_progress = CASE WHEN continues THEN j.again_progress END,
            replace_key = CASE WHEN way <> 'merge' THEN j.dedupe_key END,
            -- The users of a tenant can read and cancel its jobs, so a job that tenants share has none.
            tenant = CASE WHEN j.tenant = duplicate.tenant THEN j.tenant END,
            priority = greatest(j.priority, coalesce(duplicate.priority, 0)),
            -- least() ignores a null: a debounce without a bound. A job that is parked or set aside is already due.
            run_after = CASE WHEN way = 'debounce'
                                 THEN least(due, j.created_at + make_interval(secs => duplicate.dedupe_window_s))
                             WHEN j.key_stage <> 'admitted' OR j.set_aside_due IS NOT NULL THEN j.run_after
                             ELSE least(j.run_after, due) END,
            queue = coalesce(duplicate.queue, j.queue),
            timeout_s = coalesce(duplicate.timeout_s, j.timeout_s),
            trace = CASE WHEN strpos(duplicate.trace, chr(10)) > 0
                              AND (duplicate.tenant IS NULL OR duplicate.tenant = j.tenant) THEN duplicate.trace
                         WHEN j.tenant IS NULL OR j.tenant = duplicate.tenant THEN j.trace
                         ELSE :"schema".shared_trace(j.trace, duplicate.trace) END,
            limit_key = coalesce(duplicate.limit_key, j.limit_key),
            key_concurrency = CASE WHEN duplicate.limit_key IS NULL THEN j.key_concurrency ELSE duplicate.key_concurrency END,
            key_rate_count = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_count ELSE duplicate.key_rate_count END,
            key_rate_s = CASE WHEN duplicate.limit_key IS NULL THEN j.key_rate_s ELSE duplicate.key_rate_s END
        WHERE j.id = job_id;
    ELSE
        IF job.tenant <> duplicate.tenant THEN
            PERFORM :"schema".share_job(job_id, duplicate.tenant, duplicate.trace);
        END IF;
        IF job.state = 'queued' AND job.priority < coalesce(duplicate.priority, 0) AND job.dedupe_key <> 'pass:' || job.kind THEN
            INSERT INTO :"schema".priority_requests VALUES (coalesce(at, now()), 'priority', '', job_id, coalesce(duplicate.priority, 0));
        END IF;
    END IF;
    IF num_nonnulls(job.expires_at, job.expires_s) > 0 THEN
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

-- Whether one job depends on another, directly or through further dependencies, order keys and serial keys.
CREATE FUNCTION :"schema".depends_on(dependent uuid, of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN dependent IN (
        WITH RECURSIVE waiting(id) AS (
            SELECT d.job_id FROM :"schema".dependencies AS d WHERE d.awaited_id = of_job
            UNION
            SELECT behind.job_id FROM waiting JOIN :"schema".open_jobs AS w ON w.id BETWEEN waiting.id AND waiting.id
            CROSS JOIN LATERAL (
                SELECT d.job_id FROM :"schema".dependencies AS d WHERE d.awaited_id = w.id
                UNION ALL
                (SELECT o.id FROM :"schema".open_jobs AS o
                 WHERE w.has_turn IS NOT FALSE AND o.order_key = w.order_key AND o.has_turn IS NULL
                   AND o.id > CASE WHEN w.has_turn THEN '00000000-0000-0000-0000-000000000000' ELSE w.id END
                 ORDER BY o.has_turn, o.id LIMIT 1)
                UNION ALL
                SELECT :"schema".next_unstarted(w.serial_key, CASE WHEN w.serial_turn IS NULL THEN w.id END)
                WHERE w.serial_key IS NOT NULL AND w.serial_turn IS NOT FALSE) AS behind)
        SELECT id FROM waiting);
END
$$;

-- Whether a job that has raised rota.Again waits for the duplicate that takes over. In an endless loop, such jobs would
-- pile up. So at HANDOVERS_MAX of queue/memory/duplicates.py, it waits only if a batch or another job needs an outcome.
CREATE FUNCTION :"schema".is_outcome_needed(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN (
        WITH RECURSIVE waiting(id, type) AS (
            SELECT of_job, 'duplicate'
            UNION
            SELECT d.job_id, d.type FROM waiting JOIN :"schema".dependencies AS d ON d.awaited_id BETWEEN waiting.id AND waiting.id)
        SELECT EXISTS (SELECT FROM waiting JOIN :"schema".open_jobs AS o ON o.id BETWEEN waiting.id AND waiting.id
                       WHERE waiting.type <> 'duplicate' OR o.batch_id IS NOT NULL)
            OR (SELECT count(*) < 100 FROM waiting));
END
$$;

-- For a running job with a queued-scope key that is about to be requeued: the job that does its work from here on. That
-- is its queued duplicate, or else itself. Null means that there is no duplicate. `was_seen` says that there was one,
-- even if it has been cancelled since. `repeats` says that the run has succeeded, and only asks for another.
CREATE FUNCTION :"schema".continuing_job(of_job uuid, was_seen boolean, repeats boolean) RETURNS uuid
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    job        :"schema".open_jobs;
    twin       :"schema".open_jobs;
    way        text;
    takes_over boolean;
BEGIN
    SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = of_job;
    SELECT * INTO twin FROM :"schema".open_jobs AS o
    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = coalesce(job.dedupe_key, job.replace_key);
    IF NOT FOUND THEN
        RETURN CASE WHEN was_seen THEN job.id END;
    END IF;
    way := coalesce(twin.on_duplicate, job.on_duplicate);
    takes_over := CASE
        WHEN job.kind IS DISTINCT FROM twin.kind OR 'merge' IN (way, job.on_duplicate) THEN false
        WHEN NOT :can_share(job, twin, twin.payload) THEN false
        WHEN :"schema".depends_on(twin.id, job.id) THEN false
        WHEN repeats THEN true
        WHEN way IS NULL AND job.payload <> twin.payload THEN false
        WHEN job.order_key = twin.order_key
             AND (twin.id < job.id OR :"schema".has_job_between(job.order_key, job.id, twin.id)) THEN false
        WHEN way IN ('replace', 'debounce') THEN coalesce(twin.replaced_as, twin.id) > coalesce(job.replaced_as, job.id)
        WHEN job.order_key IS NOT NULL AND job.order_key IS DISTINCT FROM twin.order_key THEN false
        -- The duplicate must be sure to run, and must not delay other jobs.
        ELSE twin.expires_at IS NULL AND twin.own_run_after IS NULL AND job.batch_id IS NULL AND NOT EXISTS (
            SELECT FROM :"schema".dependencies AS d WHERE d.awaited_id = job.id AND d.type <> 'duplicate') END;
    RETURN CASE WHEN takes_over THEN twin.id ELSE job.id END;
END
$$;

-- Makes a job that has just been requeued wait for the duplicate that does its work. It leaves the lines of its
-- keys, in which the duplicate may be next. start_or_cancel_dependents ends it.
CREATE FUNCTION :"schema".wait_for_duplicate(job :"schema".open_jobs, twin_id uuid, clock timestamptz) RETURNS void
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    UPDATE :"schema".open_jobs AS o
    SET own_run_after = clock, run_after = :never, expires_at = NULL, has_turn = false, serial_turn = false
    WHERE o.id = job.id;
    INSERT INTO :"schema".key_holds (until, type, key, job_id)
    SELECT clock, 'order', job.order_key, job.id WHERE job.order_key IS NOT NULL;
    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type) VALUES (job.id, twin_id, 0, 'duplicate');
END
$$;

-- Ends those of these locked jobs whose duplicate has ended, with its outcome. They get their key back, and after a
-- failure the payload that has replaced theirs, so that a manual retry does not restore outdated data.
CREATE FUNCTION :"schema".end_with_duplicates(ids uuid[], at timestamptz) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    outcome :"schema".dependencies;
    twin    :"schema".ended_jobs;
    batch   uuid;
BEGIN
    FOR outcome IN
        SELECT * FROM :"schema".dependencies AS d
        WHERE d.job_id = ANY (ids) AND d.step = '' AND d.position = 0 AND d.state IS NOT NULL
    LOOP
        SELECT * INTO twin FROM :"schema".ended_jobs AS e WHERE e.id = outcome.awaited_id;
        UPDATE :"schema".open_jobs AS o
        SET tenant = CASE WHEN o.tenant = twin.tenant THEN o.tenant END,
            trace = CASE WHEN o.tenant IS NULL OR o.tenant = twin.tenant THEN o.trace
                         ELSE :"schema".shared_trace(o.trace, twin.trace) END,
            started_at = coalesce(twin.started_at, o.started_at)
        WHERE o.id = outcome.job_id;
        UPDATE :"schema".open_jobs AS o
        SET payload = twin.payload, payload_notes = twin.payload_notes, received_notes = NULL,
            progress = CASE WHEN o.payload = twin.payload THEN o.progress END,
            again_progress = CASE WHEN o.payload = twin.payload THEN o.again_progress END
        WHERE o.id = outcome.job_id AND twin.state <> 'done' AND o.on_duplicate IS DISTINCT FROM 'queued';
        WITH ended AS (DELETE FROM :"schema".open_jobs AS o WHERE o.id = outcome.job_id RETURNING o.*)
        INSERT INTO :"schema".ended_jobs
            (state, finished_at, run_after, tries, last_error, progress, result, result_notes, :carried_columns)
        SELECT outcome.state, coalesce(at, greatest(now(), own_run_after)), own_run_after, tries,
               CASE WHEN outcome.state = 'done' THEN last_error
                    WHEN outcome.other_tenant THEN 'Its duplicate, a job of another tenant, ended as ' || outcome.state
                    ELSE outcome.error END,
               progress, outcome.result, outcome.result_notes, :carried_columns
        FROM ended;
        UPDATE :"schema".ended_jobs AS e SET dedupe_key = twin.dedupe_key, dedupe_scope = twin.dedupe_scope
        WHERE e.id = outcome.job_id RETURNING e.batch_id INTO batch;
        IF batch IS NOT NULL THEN
            :close_batches(ARRAY[batch], 1, at);
        END IF;
    END LOOP;
END
$$;

GRANT EXECUTE ON FUNCTION :"schema".only_appends, :"schema".is_held_up, :"schema".hold_until_commit,
    :"schema".awaits_commit, :"schema".raise_priority, :"schema".is_one_task, :"schema".can_rename TO PUBLIC;
