-- Returns the jobs that were set aside for an older worker to their queues.

-- Only the claims of older workers use this table. Once it is locked, no further job is set aside for them.
DROP TABLE :"schema".refused_claims;

DO $put_back$
DECLARE
    kinds text[];
BEGIN
    -- A pause leaves set_aside_for null.
    UPDATE :"schema".open_jobs SET run_after = set_aside_due, set_aside_due = NULL, set_aside_for = NULL
    WHERE set_aside_for IS NOT NULL;
    kinds := ARRAY(SELECT DISTINCT key FROM :"schema".key_holds WHERE type = 'kind');

    DROP TRIGGER IF EXISTS put_back ON :"schema".key_holds;

    IF kinds <> '{}' THEN
        DELETE FROM :"schema".key_holds WHERE key = ANY (kinds) AND type = 'kind' AND reason IS NOT NULL;
        PERFORM pg_notify(:'channel', kind) FROM unnest(kinds) AS kind;
    END IF;
END
$put_back$;

-- A job can wait for the duplicate that does its work.
ALTER TABLE :"schema".dependencies DROP CONSTRAINT dependencies_type,
    ADD CONSTRAINT dependencies_type CHECK (type IN ('after', 'spawn', 'join', 'duplicate')) NOT VALID;
