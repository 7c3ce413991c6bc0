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
    RETURN CASE WHEN duplicate.dedupe_scope = 'merge' AND job.limit_key <> duplicate.limit_key THEN false
                WHEN duplicate.order_key IS NULL THEN true
                WHEN job.order_key IS DISTINCT FROM duplicate.order_key OR job.kind <> duplicate.kind
                  OR previous <> job.id THEN false
                ELSE NOT :"schema".has_job_between(job.order_key, job.id, new_id) END;
END
$$;

-- Applies job `number` of an enqueue to the job that holds its key. The result is joined if that job stands in for it.
-- Otherwise the key may be free, and the result is follows if the new job must wait for the old one, so that the
-- payload which it was to replace does not take effect last.
CREATE FUNCTION :"schema".apply_duplicate(job_id uuid, duplicate :"schema".new_job, new_id uuid, new_payload jsonb, number bigint,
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

-- For a running job with a queued-scope key that is about to be requeued: whether a queued duplicate does its work, so
-- that it can end as done. If false, it is requeued without its key. Null means that there is no duplicate. `was_seen`
-- says that there was one, even if it has been claimed since.
CREATE FUNCTION :"schema".duplicate_takes_over(job_id uuid, was_seen boolean) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    job  :"schema".open_jobs;
    twin :"schema".open_jobs;
    way  text;
BEGIN
    SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = job_id;
    SELECT * INTO twin FROM :"schema".open_jobs AS o
    WHERE o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = job.dedupe_key;
    IF NOT FOUND AND NOT was_seen THEN
        RETURN NULL;
    END IF;
    way := coalesce(twin.on_duplicate, job.on_duplicate);
    RETURN CASE
        WHEN 'merge' IN (way, job.on_duplicate) OR way IS NULL AND job.payload <> twin.payload THEN false
        WHEN job.order_key IS NOT NULL AND twin.id IS NULL THEN false
        WHEN job.order_key = twin.order_key
             AND (job.kind <> twin.kind OR twin.id < job.id OR :"schema".has_job_between(job.order_key, job.id, twin.id))
            THEN false
        WHEN way IN ('replace', 'debounce')
            THEN (coalesce(twin.replaced_as, twin.id) > coalesce(job.replaced_as, job.id)) IS NOT FALSE
        WHEN job.order_key IS NOT NULL AND job.order_key IS DISTINCT FROM twin.order_key THEN false
        -- The duplicate must be sure to run, and no other job may take the end of this one for finished work.
        ELSE twin.expires_at IS NULL AND twin.own_run_after IS NULL AND job.batch_id IS NULL AND job.awaited IS NOT TRUE END;
END
$$;

-- Makes one new job wait for its `after`, and for the end of the job `passed` in any state.
CREATE FUNCTION :"schema".hold_job(job_id uuid, after uuid[], if_failed text, passed uuid) RETURNS void
    LANGUAGE plpgsql AS $$
BEGIN
    IF coalesce(after, '{}') = '{}' THEN
        after := ARRAY[passed];
        if_failed := 'run';
    END IF;
    PERFORM :"schema".hold_after(array_fill(1, ARRAY[cardinality(after)]), after, ARRAY[if_failed], ARRAY[job_id], '{t}');
    IF passed <> ALL (after) THEN
        INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type)
        VALUES (hold_job.job_id, passed, cardinality(after) + 1, 'after');
    END IF;
END
$$;
