-- Streams: the values that a handler emits for its callers, in order. See rota.queue.streams.

-- One row for each job that has emitted something. It is deleted with its job.
CREATE TABLE :"schema".streams (
    job_id      uuid    NOT NULL,
    items       bigint  NOT NULL DEFAULT 0,
    bytes       bigint  NOT NULL DEFAULT 0,
    -- The last append. One that is repeated, because its reply was lost, adds nothing.
    epoch       bigint  NOT NULL DEFAULT 0,
    sequence    bigint  NOT NULL DEFAULT 0,
    retried_at  bigint  NOT NULL DEFAULT 0,  -- the number of items when the job was last retried by hand
    is_full     boolean NOT NULL DEFAULT false,  -- the last append was cut short by a limit
    has_steps   boolean NOT NULL DEFAULT false,  -- the handler has called a step, so its next run is a replay
    CONSTRAINT streams_pkey PRIMARY KEY (job_id)
) WITH (fillfactor = 70);

CREATE TABLE :"schema".stream_items (
    job_id      uuid        NOT NULL,
    number      bigint      NOT NULL,  -- its offset, from 0 and without gaps
    epoch       bigint      NOT NULL,
    emitted_at  timestamptz NOT NULL,
    tries       integer     NOT NULL,  -- the try of its step, or outside steps of the job
    -- Outside steps: it is item number `place` after the call of the step `after_step`, or of the handler if that is
    -- empty. Both are null inside a step, and once that step has been cleared.
    place       integer,
    after_step  text COLLATE "C",
    step        text,  -- the step whose function emitted it
    value       text        NOT NULL,  -- JSON. As jsonb, its keys would be reordered.
    CONSTRAINT stream_items_pkey PRIMARY KEY (job_id, number)
);
CREATE INDEX stream_items_places ON :"schema".stream_items (job_id, after_step, place) WHERE place IS NOT NULL;

-- Appends the items of one run, a JSON array of Emitted, and returns an Appended: stored, full, busy or lost.
-- rota.queue.streams.repeats has the rule for the items that a replay emits again.
CREATE FUNCTION :"schema".append_to_stream(of_job uuid, of_epoch bigint, holder text, of_sequence bigint, given jsonb,
                                           items_max bigint, bytes_max bigint, clock timestamptz)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    stream :"schema".streams;
BEGIN
    PERFORM FROM :"schema".open_jobs AS o
    WHERE o.id = of_job AND o.lease_epoch = of_epoch AND :unindexed(o.state) = 'leased'
      AND o.leased_by = coalesce(holder, o.leased_by)
    FOR KEY SHARE SKIP LOCKED;
    IF NOT FOUND THEN
        PERFORM FROM :"schema".open_jobs AS o
        WHERE o.id = of_job AND o.lease_epoch = of_epoch AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce(holder, o.leased_by);
        RETURN CASE WHEN FOUND THEN 'busy' ELSE 'lost' END;
    END IF;
    SELECT s.* INTO stream FROM :"schema".streams AS s WHERE s.job_id = of_job FOR NO KEY UPDATE;
    IF NOT FOUND THEN
        INSERT INTO :"schema".streams (job_id) VALUES (of_job) ON CONFLICT DO NOTHING;
        SELECT s.* INTO stream FROM :"schema".streams AS s WHERE s.job_id = of_job FOR NO KEY UPDATE;
    END IF;
    IF (stream.epoch, stream.sequence) < (of_epoch, of_sequence) THEN
        WITH emitted AS MATERIALIZED (
            SELECT * FROM ROWS FROM (jsonb_to_recordset(given)
                AS (value text, step text, tries integer, after_step text, place integer, calls integer)) WITH ORDINALITY
        ), fresh AS MATERIALIZED (
            SELECT e.*, stream.items + row_number() OVER so_far AS items,
                   stream.bytes + sum(octet_length(e.value)) OVER so_far AS bytes
            FROM emitted AS e
            WHERE e.value IS NOT NULL AND CASE WHEN e.place IS NULL OR NOT stream.has_steps THEN true ELSE (
                SELECT true FROM :"schema".stream_items AS i
                WHERE i.job_id = of_job AND i.after_step = e.after_step AND i.place = e.place
                  AND (i.value = e.value OR i.number + 0 >= stream.retried_at AND e.calls < (
                      SELECT count(s.number) FROM :"schema".steps AS s WHERE s.job_id = of_job))
                LIMIT 1) IS NULL END
            WINDOW so_far AS (ORDER BY e.ordinality)
        ), added AS (
            INSERT INTO :"schema".stream_items
                (job_id, number, epoch, emitted_at, tries, place, after_step, step, value)
            SELECT of_job, f.items - 1, of_epoch, clock, f.tries, f.place, f.after_step, f.step, f.value
            FROM fresh AS f WHERE f.items <= items_max AND f.bytes <= bytes_max
            RETURNING octet_length(value) AS bytes
        )
        UPDATE :"schema".streams AS s
        SET items = s.items + total.items, bytes = s.bytes + total.bytes, epoch = of_epoch, sequence = of_sequence,
            is_full = total.items < (SELECT count(*) FROM fresh),
            has_steps = s.has_steps OR EXISTS (SELECT FROM emitted AS e WHERE e.calls > 0)
        FROM (SELECT count(*) AS items, coalesce(sum(added.bytes), 0) AS bytes FROM added) AS total
        WHERE s.job_id = of_job
        RETURNING s.is_full INTO stream.is_full;
        -- A connection that listens shares this lock. If there is none, the next one waits for this commit.
        IF NOT pg_try_advisory_xact_lock(hashtextextended(:'schema' || '_streams', 0)) THEN
            PERFORM pg_notify(:'schema' || '_streams', of_job::text);
        END IF;
    END IF;
    RETURN CASE WHEN stream.is_full THEN 'full' ELSE 'stored' END;
END
$$;

-- The code that follows cleared steps runs anew, so its items are not repetitions.
CREATE FUNCTION :"schema".forget_stream_places()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    steps_left boolean;
BEGIN
    UPDATE :"schema".streams AS t
    SET has_steps = EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = NEW.job_id AND s.number IS NOT NULL)
    WHERE t.job_id = NEW.job_id
    RETURNING t.has_steps INTO steps_left;
    IF FOUND THEN
        UPDATE :"schema".stream_items AS i SET place = NULL, after_step = NULL
        WHERE i.job_id = NEW.job_id AND i.place IS NOT NULL AND NOT (i.after_step = '' AND steps_left)
          AND (SELECT s.number FROM :"schema".steps AS s WHERE s.job_id = NEW.job_id AND s.name = i.after_step) IS NULL;
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER steps_cleared AFTER INSERT OR UPDATE ON :"schema".step_generations
FOR EACH ROW EXECUTE FUNCTION :"schema".forget_stream_places();

-- Deletes the streams of the jobs that have left ended_jobs, unless they are open again. As a trigger, it also covers
-- programs that know no streams. job_rows.sql deletes the items.
CREATE FUNCTION :"schema".delete_streams()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    with_stream uuid[] := ARRAY(SELECT s.job_id FROM :"schema".streams AS s
                                WHERE s.job_id = ANY (ARRAY(SELECT d.id FROM deleted AS d)));
    gone        uuid[];
BEGIN
    IF cardinality(with_stream) > 0 THEN
        gone := ARRAY(SELECT given.id FROM unnest(with_stream) AS given(id)
                      WHERE (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = given.id) IS NULL);
        DELETE FROM :"schema".streams AS s WHERE s.job_id = ANY (gone);
        UPDATE :"schema".streams AS s SET retried_at = s.items WHERE s.job_id = ANY (with_stream);
    END IF;
    RETURN NULL;
END
$$;
-- Last, so that workers wait only for the commit.
CREATE TRIGGER streams_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
FOR EACH STATEMENT EXECUTE FUNCTION :"schema".delete_streams();
