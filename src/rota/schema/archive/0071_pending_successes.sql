-- ctx.finish_with in a transaction whose snapshot is older than the job's last heartbeat.
-- oldest program: 23

-- The successes that have committed, but whose jobs are still leased. At REPEATABLE READ or SERIALIZABLE, a transaction
-- cannot delete a row that has changed since its snapshot, so a worker moves the job afterwards.
CREATE TABLE :"schema".pending_successes (
    job_id     uuid PRIMARY KEY,
    epoch      bigint NOT NULL,
    result     jsonb,
    follow_ups jsonb[],  -- as new_job: those that must wait until the job has freed its key
    payloads   jsonb[]
);

DO $$
DECLARE
    role text;
BEGIN
    FOR role IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.oid = ':"schema".tries'::regclass AND a.grantee <> c.relowner AND a.privilege_type = 'INSERT'
    LOOP
        EXECUTE format('GRANT INSERT ON :"schema".pending_successes TO %s', role);
    END LOOP;
END $$;

-- Whether this transaction can delete the job's row. If that depends on its snapshot, the row is locked.
CREATE FUNCTION :"schema".can_move_job(of_job uuid, of_epoch bigint) RETURNS boolean
    LANGUAGE plpgsql SET enable_seqscan TO 'off' AS $$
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
CREATE FUNCTION :"schema".defer_success(of_job uuid, of_epoch bigint, held_by text, result jsonb, jobs :"schema".new_job[],
                                        payloads jsonb[])
    RETURNS TABLE (batch_id uuid) LANGUAGE plpgsql SET enable_seqscan TO 'off' AS $$
DECLARE
    job   record;
    split record;
BEGIN
    SELECT o.started_at, o.heartbeat_at, o.leased_by, o.batch_id, o.dedupe_key, o.dedupe_scope INTO job
    FROM :"schema".open_jobs AS o
    WHERE o.id = of_job AND o.lease_epoch = of_epoch AND o.state || '' = 'leased'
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
    INSERT INTO :"schema".pending_successes VALUES (of_job, of_epoch, result, split.later_jobs, split.later_payloads);
    IF split.payloads IS NOT NULL THEN
        PERFORM FROM :"schema".add_jobs(split.jobs, split.payloads, NULL);
    END IF;
    IF split.later_payloads IS NOT NULL THEN
        -- An invalid follow-up must fail this transaction, so they are added without their keys and rolled back.
        BEGIN
            PERFORM FROM :"schema".add_jobs(
                ARRAY(SELECT jsonb_populate_record(NULL:: :"schema".new_job, f - '{dedupe_key,dedupe_scope,dedupe_window_s}'::text[])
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
CREATE FUNCTION :"schema".apply_successes() RETURNS void LANGUAGE plpgsql SET lock_timeout TO '20ms' AS $$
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
            SELECT kept.* FROM ended CROSS JOIN LATERAL :"schema".as_done(ended.j, success.result) AS kept;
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
    ended :"schema".ended_jobs := jsonb_populate_record(NULL:: :"schema".ended_jobs, to_jsonb(job));
BEGIN
    ended.state := 'done';
    ended.finished_at := now();
    ended.result := result;
    -- The conversion turns JSON's null into SQL's.
    ended.payload := job.payload;
    ended.progress := job.progress;
    RETURN ended;
END
$$;

-- They run with the caller's privileges.
GRANT EXECUTE ON FUNCTION :"schema".can_move_job, :"schema".defer_success, :"schema".apply_successes, :"schema".as_done
    TO PUBLIC;

-- For a worker's poll. Like the next function, it runs as the owner so that a worker needs no grant for it.
CREATE OR REPLACE FUNCTION :"schema".has_dependency_changes()
    RETURNS boolean LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET
        enable_seqscan TO 'off' SET enable_bitmapscan TO 'off' SET jit TO 'off'
AS $$
BEGIN
    PERFORM FROM :"schema".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 1;
    IF NOT FOUND THEN
        PERFORM FROM :"schema".pending_successes AS p ORDER BY p.job_id LIMIT 1;
    END IF;
    RETURN FOUND;
END
$$;

-- Applies the changes that their own transactions have left.
CREATE OR REPLACE FUNCTION :"schema".apply_left_dependency_changes()
    RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off' SET jit TO 'off'
AS $$
DECLARE
    xacts    xid8[];
    ids      bigint[];
    deadline timestamptz;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'rota: dependency changes can only be applied at the isolation level READ COMMITTED';
    END IF;
    -- Here, because the workers of every release call this function before they sweep.
    PERFORM :"schema".apply_successes();
    SELECT array_agg(c.xact), array_agg(c.id) INTO xacts, ids
    FROM (SELECT c.xact, c.id FROM :"schema".dependency_changes AS c ORDER BY c.xact, c.id LIMIT 10000
          FOR UPDATE SKIP LOCKED) AS c;
    IF ids IS NULL OR :"schema".apply_dependency_changes(xacts, ids, '20ms') THEN
        RETURN;
    END IF;
    -- One of them is blocked. With a random order, it cannot keep the others waiting for ever.
    deadline := clock_timestamp() + interval '200ms';
    PERFORM :"schema".apply_dependency_changes(ARRAY[c.xact], ARRAY[c.id], '1ms')
    FROM (SELECT * FROM unnest(xacts, ids) AS c(xact, id) ORDER BY random() OFFSET 0) AS c
    WHERE (SELECT clock_timestamp() < deadline WHERE c.id IS NOT NULL);
END
$$;
