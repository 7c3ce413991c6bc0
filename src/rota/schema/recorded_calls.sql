-- The enqueues, signals, messages, wake-ups and webhook events of a task between its steps, which a replay must not repeat.
-- queue/recorded_calls.py has the rules.

-- A row commits together with the effect of its call, so it is in the database of that effect, which may not be the
-- job's. The rows are deleted with their job, and when all its steps are cleared.
CREATE TABLE :"schema".recorded_calls (
    job_id     uuid    NOT NULL,
    epoch      bigint  NOT NULL,  -- the last run that has made the call
    position   integer NOT NULL,  -- among that run's calls after the step, from 0
    after_step text COLLATE "C" NOT NULL,  -- empty before the first step
    digest     text COLLATE "C" NOT NULL,  -- of the arguments
    keys       text COLLATE "C",  -- a digest of the call's keys, if they decide what it repeats
    reply      text,  -- JSON. Null if the call has failed.
    proof      uuid,  -- the call counts only if this job or event exists, because it may have been rolled back
    former_digests text[],  -- these three are the Likeness of queue/recorded_calls.py; null from the previous release
    outlines   text[],
    version    text,
    CONSTRAINT recorded_calls_pkey PRIMARY KEY (job_id, after_step, position, digest)
);
CREATE INDEX recorded_calls_digest ON :"schema".recorded_calls (job_id, after_step, digest, epoch);

-- Whether a job or a webhook event exists. The caller may have no right to read either.
CREATE FUNCTION :"schema".proof_exists(proof uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN :"schema".job_exists(proof) OR EXISTS (SELECT FROM :"schema".webhook_emitted_events AS e WHERE e.id = proof);
END
$$;

-- Whether a row stands for a call that has taken effect since the run `since`.
CREATE FUNCTION :"schema".call_counts(recorded :"schema".recorded_calls, since bigint) RETURNS boolean
    LANGUAGE plpgsql AS $$
BEGIN
    IF recorded.epoch < since OR recorded.reply IS NULL THEN
        RETURN false;
    ELSIF recorded.proof IS NULL THEN
        RETURN true;
    END IF;
    RETURN :"schema".proof_exists(recorded.proof);
END
$$;

-- Returns the digest under which an earlier run has recorded a call: its own, unless a deploy has changed its tasks.
CREATE FUNCTION :"schema".recorded_digest(
    of_job uuid, of_epoch bigint, of_step text, of_position integer, of_digest text, since bigint,
    of_former_digests text[], of_outlines text[], of_version text, of_size integer
) RETURNS text LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    candidate text;
BEGIN
    FOREACH candidate IN ARRAY of_digest || of_former_digests LOOP
        PERFORM FROM :"schema".recorded_calls AS c
        WHERE (c.job_id, c.after_step, c.digest) = (of_job, of_step, candidate) AND c.epoch < of_epoch
          AND :"schema".call_counts(c, since) LIMIT 1;
        IF FOUND THEN
            RETURN candidate;
        END IF;
    END LOOP;
    SELECT c.digest INTO candidate FROM :"schema".recorded_calls AS c
    WHERE (c.job_id, c.after_step, c.position) = (of_job, of_step, of_position) AND :"schema".call_counts(c, since)
      AND (of_digest = ANY (c.former_digests) OR c.digest = ANY (of_former_digests)
           OR c.version IS DISTINCT FROM of_version
              AND coalesce(c.outlines && of_outlines, json_array_length(c.reply::json -> 0) = of_size))
    ORDER BY c.epoch DESC LIMIT 1;
    RETURN coalesce(candidate, of_digest);
END
$$;

-- Returns the reply of an earlier run's equal call, which this run thereby uses up. Otherwise it adds a row for the
-- reply, unless the call `is_strict` and an earlier run has made another one in its place, and none with its keys.
-- A rollback undoes either. It waits for an open transaction in which an earlier run has made the call.
CREATE FUNCTION :"schema".begin_call(
    of_job uuid, of_epoch bigint, of_step text, of_position integer, of_digest text, since bigint, is_strict boolean,
    of_keys text, OUT earlier text, OUT differs boolean
) LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    differs := false;
    IF of_position = 0 THEN
        DELETE FROM :"schema".recorded_calls WHERE ctid = ANY (ARRAY(
            SELECT c.ctid FROM :"schema".recorded_calls AS c
            WHERE c.job_id = of_job AND c.after_step = of_step AND c.epoch < since FOR UPDATE SKIP LOCKED));
    END IF;
    DELETE FROM :"schema".recorded_calls AS c
    WHERE (c.job_id, c.after_step, c.position, c.digest) = (of_job, of_step, of_position, of_digest)
      AND NOT :"schema".call_counts(c, since);

    IF since < of_epoch AND NOT EXISTS (
        SELECT FROM :"schema".recorded_calls AS c
        WHERE (c.job_id, c.after_step, c.position, c.digest) = (of_job, of_step, of_position, of_digest)
    ) THEN
        UPDATE :"schema".recorded_calls SET epoch = of_epoch, position = of_position, proof = NULL
        WHERE ctid = (SELECT c.ctid FROM :"schema".recorded_calls AS c
                      WHERE (c.job_id, c.after_step, c.digest) = (of_job, of_step, of_digest) AND c.epoch < of_epoch
                        AND :"schema".call_counts(c, since)
                      ORDER BY c.position LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING reply INTO earlier;
        differs := earlier IS NULL AND is_strict AND EXISTS (
            SELECT FROM :"schema".recorded_calls AS c
            WHERE (c.job_id, c.after_step, c.position) = (of_job, of_step, of_position) AND c.epoch < of_epoch
              AND c.digest <> of_digest AND (c.keys = of_keys) IS NOT TRUE AND :"schema".call_counts(c, since));
        IF differs AND of_keys IS NOT NULL THEN
            differs := NOT EXISTS (
                SELECT FROM :"schema".recorded_calls AS c
                WHERE (c.job_id, c.after_step, c.keys) = (of_job, of_step, of_keys) AND :"schema".call_counts(c, since));
        END IF;
        IF earlier IS NOT NULL OR differs THEN
            RETURN;
        END IF;
    END IF;

    INSERT INTO :"schema".recorded_calls AS c (job_id, epoch, position, after_step, digest, keys)
    VALUES (of_job, of_epoch, of_position, of_step, of_digest, of_keys)
    ON CONFLICT ON CONSTRAINT recorded_calls_pkey DO UPDATE SET epoch = greatest(c.epoch, of_epoch), proof = NULL
    RETURNING c.reply INTO earlier;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".proof_exists, :"schema".call_counts, :"schema".begin_call,
    :"schema".recorded_digest TO PUBLIC;

-- Deletes the calls of a job that has no steps left. They no longer count, so a locked row may stay.
CREATE FUNCTION :"schema".forget_calls() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM :"schema".recorded_calls WHERE ctid = ANY (ARRAY(
        SELECT c.ctid FROM :"schema".recorded_calls AS c
        WHERE c.job_id = NEW.job_id
          AND NOT EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = NEW.job_id AND s.number IS NOT NULL)
        FOR UPDATE SKIP LOCKED));
    RETURN NULL;
END
$$;
CREATE TRIGGER forget_calls AFTER INSERT OR UPDATE ON :"schema".step_generations
    FOR EACH ROW EXECUTE FUNCTION :"schema".forget_calls();
