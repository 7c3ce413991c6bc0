-- The names of the fields whose values a job has lost, for example by a correction or a restart.
--
-- The job's errors, log and keys may still quote those values, so the console hides them if it hides one of the names:
-- see queue/admin/io/masks.py. Triggers record the names, because a writer need not know which fields are hidden.

-- Has a row once a worker or a console has run with console_hidden_fields. Until then, the triggers do nothing.
CREATE TABLE :"schema".hiding_fields (
    is_on boolean     NOT NULL DEFAULT true,
    since timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT hiding_fields_pkey PRIMARY KEY (is_on)
);

-- Rows are only added, so that no writer waits for another.
CREATE TABLE :"schema".removed_fields (
    job_id uuid NOT NULL,
    id     uuid NOT NULL DEFAULT gen_random_uuid(),
    names  text[],  -- may have JSON's escapes. `args[0]` is a positional argument, `args[*]` any. Null: any name.
    CONSTRAINT removed_fields_pkey PRIMARY KEY (job_id, id)
);

-- The keys in JSON text, at any depth. It does not parse the text, because jsonb refuses some JSON.
-- A text that would hold its job's lock for too long gives one null, which stands for any name.
CREATE FUNCTION :"schema".field_names(json_text text) RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(json_text) > 131072 THEN '{NULL}' ELSE ARRAY(
        SELECT DISTINCT token[1] FROM regexp_matches(json_text, '"((?:[^"\\]|\\.)*)"(\s*:)?', 'g') AS token
        WHERE token[2] IS NOT NULL) END
$$;

-- Each string and number of a payload, once for each field or positional argument that contains it.
CREATE FUNCTION :"schema".field_values(payload jsonb) RETURNS TABLE(name text, value jsonb)
    LANGUAGE sql IMMUTABLE AS $$
    SELECT field.name, scalar
    FROM (
        SELECT member.key, member.value
        FROM jsonb_path_query(payload, 'strict $.** ? (@.type() == "object")') AS object, jsonb_each(object) AS member
        UNION ALL
        SELECT 'args[' || argument.number - 1 || ']', argument.value
        FROM jsonb_path_query(payload, 'strict $.args[*]', silent => true) WITH ORDINALITY AS argument(value, number)
    ) AS field(name, value),
    jsonb_path_query(field.value, 'strict $.** ? (@.type() == "string" || @.type() == "number")') AS scalar
$$;

-- Records names that the job does not have yet. A job gets at most 100 rows of 500 names, however long it runs.
CREATE FUNCTION :"schema".add_removed_fields(of_job uuid, removed text[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF removed = '{}' THEN
        RETURN;
    END IF;
    INSERT INTO :"schema".removed_fields (job_id, names)
    SELECT of_job,
           CASE WHEN count(*) < 100 AND cardinality(removed) <= 500 AND array_position(removed, NULL) IS NULL THEN removed END
    FROM :"schema".removed_fields AS r WHERE r.job_id = of_job
    HAVING bool_or(r.names IS NULL OR r.names @> removed) IS NOT TRUE;
END
$$;

CREATE FUNCTION :"schema".payload_replaced() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    removed text[] := '{}';
BEGIN
    IF NOT EXISTS (SELECT FROM :"schema".hiding_fields) THEN
        RETURN NULL;
    END IF;
    IF OLD.payload <> NEW.payload THEN
        -- Comparing larger payloads would hold the job's lock for too long.
        IF octet_length(OLD.payload::text) + octet_length(NEW.payload::text) > 16384 THEN
            removed := :"schema".field_names(OLD.payload::text) || ARRAY['args[*]'];
        ELSE
            removed := ARRAY(SELECT DISTINCT lost.name
                             FROM (SELECT * FROM :"schema".field_values(OLD.payload)
                                   EXCEPT SELECT * FROM :"schema".field_values(NEW.payload)) AS lost);
        END IF;
    END IF;
    IF split_part(OLD.trace, chr(10), 2) IS DISTINCT FROM split_part(NEW.trace, chr(10), 2) THEN
        removed := removed || :"schema".field_names(split_part(OLD.trace, chr(10), 2));
    END IF;
    IF OLD.progress IS DISTINCT FROM NEW.progress THEN
        removed := removed || :"schema".field_names(OLD.progress::text);
    END IF;
    PERFORM :"schema".add_removed_fields(OLD.id, removed);
    RETURN NULL;
END
$$;
-- A job that a duplicate changes before its first run has quoted nothing yet. Each requeue sets the payload, so a
-- large one is read only by the function.
CREATE TRIGGER payload_replaced AFTER UPDATE OF payload ON :"schema".open_jobs FOR EACH ROW
    WHEN (CASE WHEN OLD.replaced_as IS DISTINCT FROM NEW.replaced_as THEN OLD.lease_epoch > 0
               WHEN pg_column_size(OLD.payload) > 2000 THEN true
               ELSE OLD.payload <> NEW.payload END)
    EXECUTE FUNCTION :"schema".payload_replaced();

CREATE FUNCTION :"schema".value_removed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM :"schema".hiding_fields) THEN
        RETURN NULL;
    END IF;
    IF TG_OP = 'UPDATE' AND OLD.result IN (NEW.result, (SELECT r.value FROM :"schema".rejected_values AS r
                                                        WHERE r.job_id = OLD.job_id ORDER BY r.number DESC LIMIT 1)) THEN
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM :"schema".jobs AS j WHERE j.id = OLD.job_id AND j.lease_epoch > 0) THEN
        PERFORM :"schema".add_removed_fields(OLD.job_id, :"schema".field_names(OLD.result));
    END IF;
    RETURN NULL;
END
$$;
-- Its name makes it fire after value_rejected, which keeps the value. Retention, which sets rota.job_rows_max, deletes
-- only the steps of deleted jobs.
CREATE TRIGGER value_removed AFTER UPDATE OF result OR DELETE ON :"schema".steps FOR EACH ROW
    WHEN (strpos(OLD.result, '{') > 0 AND coalesce(current_setting('rota.job_rows_max', true), '') = '')
    EXECUTE FUNCTION :"schema".value_removed();
