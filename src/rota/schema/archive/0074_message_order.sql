-- A message that is sent at REPEATABLE READ or SERIALIZABLE does not overtake a handover.
-- oldest program: 23

-- For each open key, the job that was last sent a message at REPEATABLE READ or SERIALIZABLE. Such a sender leaves its
-- handover to a worker's poll. The next one writes the same row, so it either sees that handover or fails.
CREATE TABLE :"schema".last_recipients (
    job_id     uuid NOT NULL,
    is_changed boolean NOT NULL DEFAULT false,  -- the message before that one went to another job
    dedupe_key text PRIMARY KEY
) WITH (fillfactor = 70);
CREATE INDEX last_recipients_job ON :"schema".last_recipients (job_id);

-- Completes the handovers to a job that were left to a worker's poll, so that no new message overtakes them. The query
-- makes serializable senders conflict, so they only run it if the job is new to its key. An upsert takes no predicate lock.
CREATE OR REPLACE FUNCTION :"schema".take_over(of_job uuid, key text, at timestamptz) RETURNS void LANGUAGE plpgsql AS $$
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
    -- A sender that has locked the row is giving it to another job.
    DELETE FROM :"schema".last_recipients AS r
    WHERE r.dedupe_key = ANY (ARRAY(SELECT l.dedupe_key FROM :"schema".last_recipients AS l WHERE l.job_id = ANY (gone)
                                    FOR UPDATE SKIP LOCKED));
    RETURN NULL;
END
$$;
