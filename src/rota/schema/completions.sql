-- The successes that have committed, but whose jobs are still leased. At REPEATABLE READ or SERIALIZABLE, a transaction
-- cannot delete a row that has changed since its snapshot, so a worker moves the job afterwards.
CREATE TABLE :"schema".pending_successes (
    job_id       uuid PRIMARY KEY,
    epoch        bigint NOT NULL,
    result       jsonb,
    follow_ups   jsonb[],  -- as new_job: those that must wait until the job has freed its key
    payloads     jsonb[],
    result_notes text
);

-- Ends jobs that went well under their first lease and have nothing to say: no try, no result, no progress. These need
-- no join with what is given, so the primary key is walked once, in the order of the ids. It is a function for the
-- sake of its settings: by a bitmap, rows would be locked in the order of the heap, and meet a cancel in a deadlock.
-- Parameters: ids; holder (null: any worker); over_at: null for the database's clock.
-- Answers: refused: the ids that were not written; batches: those that the others belong to. Null stands for none.
CREATE FUNCTION :"schema".succeed(ids uuid[], holder text, over_at timestamptz, OUT refused uuid[], OUT batches uuid[])
    RETURNS record LANGUAGE plpgsql SET enable_bitmapscan = off SET enable_seqscan = off AS $function$
DECLARE
    written uuid[];
BEGIN
    WITH ended AS (
        DELETE FROM :"schema".open_jobs AS j
        WHERE j.id = ANY (ids) AND j.lease_epoch = 1 AND :unindexed(j.state) = 'leased'
          AND j.leased_by = coalesce(holder, j.leased_by)
        RETURNING run_after, tries, last_error, progress, :success_columns
    ), kept AS (
        INSERT INTO :"schema".ended_jobs (run_after, tries, last_error, progress, :success_columns, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $function$;

-- Like succeed, with results, as part of a claim. Returns the ids that it has written. A claim must not wait or fail for
-- a completion, so this leaves out a locked row, and a job whose end affects other jobs. As a strict function, it costs
-- nothing in a claim without completions.
CREATE FUNCTION :"schema".succeed_with_claim(ids uuid[], results jsonb[], holder text, OUT written uuid[])
    RETURNS uuid[] LANGUAGE plpgsql STRICT AS $function$
BEGIN
    WITH ended AS (
        DELETE FROM :"schema".open_jobs AS j
        WHERE j.id = ANY (ARRAY(
            SELECT o.id FROM :"schema".open_jobs AS o
            WHERE o.id = ANY (ids) AND o.lease_epoch = 1 AND :unindexed(o.state) = 'leased' AND o.leased_by = holder
              AND o.awaited IS NOT TRUE AND num_nonnulls(o.batch_id, o.order_key, o.limit_key) = 0
            FOR UPDATE SKIP LOCKED))
        RETURNING run_after, tries, last_error, progress, :carried_columns
    ), kept AS (
        INSERT INTO :"schema".ended_jobs (run_after, tries, last_error, progress, :carried_columns, finished_at, state, result)
        SELECT ended.*, now(), 'done', results[array_position(ids, ended.id)] FROM ended
        RETURNING id
    )
    SELECT array_agg(id) INTO written FROM kept;
END $function$;

-- Ends jobs with one commit for each. finish_each.sql describes the parameters.
CREATE PROCEDURE :"schema".finish_each(IN ids uuid[], IN epochs bigint[], IN outcomes text[], IN errors text[],
    IN results jsonb[], IN moved jsonb[], IN over_at timestamptz, IN hows text[], IN held_by text,
    INOUT refused integer[] DEFAULT NULL, INOUT batches uuid[] DEFAULT NULL)
    LANGUAGE plpgsql AS $procedure$
DECLARE
    bare  boolean := 1 = ALL (epochs) AND num_nonnulls(outcomes, errors, results, moved) = 0;
    usual boolean;
BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        IF bare THEN
            WITH ended AS (
                DELETE FROM :"schema".open_jobs AS j
                WHERE j.id = ids[n] AND j.lease_epoch = 1 AND :unindexed(j.state) = 'leased'
                  AND j.leased_by = coalesce(held_by, j.leased_by) AND j.batch_id IS NULL
                RETURNING run_after, tries, last_error, progress, :success_columns
            )
            INSERT INTO :"schema".ended_jobs (run_after, tries, last_error, progress, :success_columns, finished_at, state)
            SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended;
            -- A job that belongs to a batch, or whose lease does not match, takes the general path below.
            IF FOUND THEN
                COMMIT;
                CONTINUE;
            END IF;
        END IF;
        WITH ended AS (
            DELETE FROM :"schema".open_jobs AS j
            WHERE j.id = ids[n] AND j.lease_epoch = epochs[n] AND :unindexed(j.state) = 'leased'
              AND j.leased_by = coalesce(held_by, j.leased_by)
            RETURNING j.*
        )
        INSERT INTO :"schema".ended_jobs AS e
            (state, finished_at, run_after, tries, last_error, progress, result, compensates, :success_columns)
        SELECT coalesce(outcomes[n], 'done'), coalesce(over_at, now()), run_after, tries, coalesce(errors[n], last_error),
               coalesce(moved[n], progress), results[n], compensates, :success_columns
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
END $procedure$;

-- Whether this transaction can delete the job's row. If that depends on its snapshot, the row is locked.
CREATE FUNCTION :"schema".can_move_job(of_job uuid, of_epoch bigint) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        BEGIN
            PERFORM FROM :"schema".open_jobs AS o WHERE o.id = of_job AND o.lease_epoch = of_epoch FOR UPDATE;
        EXCEPTION WHEN serialization_failure THEN
            RETURN false;
        END;
    END IF;
    RETURN true;
END
$$;

-- Records a success and adds its follow-ups without changing the job's row. Returns no row if the lease is not held.
-- Until the commit, the fence is the lock: it ignores heartbeats, but fails after a statement that has locked the row
-- FOR UPDATE and changed it, as a sweep, a release and a cancellation do. From then on, the fence is the row in tries:
-- every release of Rota inserts the same key when it ends the lease with another outcome.
CREATE FUNCTION :"schema".add_pending_success(of_job uuid, of_epoch bigint, held_by text, result jsonb, notes text,
    jobs :"schema".new_job[], payloads jsonb[]) RETURNS TABLE (batch_id uuid)
    LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    job   record;
    split record;
BEGIN
    SELECT o.started_at, o.heartbeat_at, o.leased_by, o.batch_id, o.dedupe_key, o.dedupe_scope INTO job
    FROM :"schema".open_jobs AS o
    WHERE o.id = of_job AND o.lease_epoch = of_epoch AND :unindexed(o.state) = 'leased'
      AND o.leased_by = coalesce(held_by, o.leased_by) AND o.cancel_asked_at IS NULL
    FOR KEY SHARE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    INSERT INTO :"schema".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended)
    VALUES (of_job, of_epoch, job.started_at, job.heartbeat_at, clock_timestamp(), job.leased_by, 'done');
    -- A follow-up with the job's own key would be its duplicate. It waits, with those behind it in its order key.
    SELECT array_agg(jobs[n] ORDER BY n) FILTER (WHERE NOT waits) AS jobs,
           array_agg(payloads[n] ORDER BY n) FILTER (WHERE NOT waits) AS payloads,
           array_agg(to_jsonb(jobs[n]) ORDER BY n) FILTER (WHERE waits) AS later_jobs,
           array_agg(payloads[n] ORDER BY n) FILTER (WHERE waits) AS later_payloads
    INTO split FROM (
        SELECT f.ordinality AS n,
               bool_or(job.dedupe_scope = 'open' AND f.dedupe_scope = 'open' AND f.dedupe_key = job.dedupe_key)
                   OVER (PARTITION BY f.order_key, CASE WHEN f.order_key IS NULL THEN f.ordinality END
                         ORDER BY f.ordinality) IS TRUE AS waits
        FROM unnest(jobs) WITH ORDINALITY AS f
    ) AS given;
    INSERT INTO :"schema".pending_successes VALUES (of_job, of_epoch, result, split.later_jobs, split.later_payloads, notes);
    IF split.payloads IS NOT NULL THEN
        PERFORM FROM :"schema".add_jobs(split.jobs, split.payloads, NULL);
    END IF;
    IF split.later_payloads IS NOT NULL THEN
        -- An invalid follow-up must fail this transaction, so they are added without the job's key and rolled back.
        BEGIN
            PERFORM FROM :"schema".add_jobs(
                ARRAY(SELECT jsonb_populate_record(NULL:: :"schema".new_job, CASE
                          WHEN f ->> 'dedupe_key' = job.dedupe_key AND f ->> 'dedupe_scope' = 'open'
                          THEN f - '{dedupe_key,dedupe_scope}'::text[] ELSE f END)
                      FROM unnest(split.later_jobs) AS f),
                split.later_payloads, NULL);
            RAISE SQLSTATE 'RT000';
        EXCEPTION WHEN SQLSTATE 'RT000' THEN
        END;
    END IF;
    RETURN QUERY SELECT job.batch_id;
END
$$;

-- Ends the jobs of the pending successes as done. It copies the columns by name.
CREATE FUNCTION :"schema".apply_successes() RETURNS void LANGUAGE plpgsql SET lock_timeout = '20ms' AS $$
DECLARE
    success :"schema".pending_successes;
BEGIN
    FOR success IN SELECT * FROM :"schema".pending_successes AS p ORDER BY p.job_id LIMIT 1000 FOR UPDATE SKIP LOCKED LOOP
        BEGIN
            WITH ended AS (
                DELETE FROM :"schema".open_jobs AS j WHERE j.id = success.job_id AND j.lease_epoch = success.epoch
                RETURNING j
            )
            INSERT INTO :"schema".ended_jobs
            SELECT kept.* FROM ended CROSS JOIN LATERAL jsonb_populate_record(
                :"schema".as_done(ended.j, success.result), jsonb_build_object('result_notes', success.result_notes)) AS kept;
            IF FOUND AND success.payloads IS NOT NULL THEN
                PERFORM FROM :"schema".add_jobs(
                    ARRAY(SELECT jsonb_populate_record(NULL:: :"schema".new_job, f) FROM unnest(success.follow_ups) AS f),
                    success.payloads, NULL);
            END IF;
            DELETE FROM :"schema".tries AS t WHERE t.job_id = success.job_id AND t.epoch = 1 AND success.epoch = 1;
            DELETE FROM :"schema".pending_successes AS p WHERE p.job_id = success.job_id;
        EXCEPTION WHEN OTHERS THEN
            -- The next poll tries again. Until then the sweep must leave the job alone, or it would fail for all jobs.
            UPDATE :"schema".open_jobs AS j
            SET lease_until = clock_timestamp() + interval '1 minute', cancel_asked_at = NULL,
                last_error = CASE SQLSTATE WHEN '55P03' THEN j.last_error
                                           ELSE 'The job has succeeded, but cannot be ended yet: ' || SQLERRM END
            WHERE j.id = (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = success.job_id FOR NO KEY UPDATE SKIP LOCKED);
        END;
    END LOOP;
END
$$;

-- The row of ended_jobs for a row of open_jobs that has succeeded.
CREATE FUNCTION :"schema".as_done(job :"schema".open_jobs, result jsonb) RETURNS :"schema".ended_jobs
    LANGUAGE plpgsql STABLE AS $$
DECLARE
    payload jsonb := job.payload;
    ended   :"schema".ended_jobs;
BEGIN
    job.payload := NULL;  -- The conversion would rebuild it.
    ended := jsonb_populate_record(ended, to_jsonb(job));
    ended.payload := payload;
    ended.state := 'done';
    ended.finished_at := now();
    ended.result := result;
    -- The conversion turns JSON's null into SQL's.
    ended.progress := job.progress;
    RETURN ended;
END
$$;
