-- The schema supports the workers of one previous release.
-- oldest program: 74

-- Only the claims of older workers use this table. Once it is locked, no further job is set aside for them.
DROP TABLE :"schema".refused_claims;

DO $put_back$
DECLARE
    kinds text[];
BEGIN
    -- These two scans come before the locks that workers wait for. A pause leaves set_aside_for null.
    UPDATE :"schema".open_jobs SET run_after = set_aside_due, set_aside_due = NULL, set_aside_for = NULL
    WHERE set_aside_for IS NOT NULL;
    kinds := ARRAY(SELECT DISTINCT key FROM :"schema".key_holds WHERE type = 'kind');

    -- Each of these locks its table. Workers use the tables in the same order.
    DROP TRIGGER complete_follow_up ON :"schema".batches;
    DROP TRIGGER complete_scheduled_run ON :"schema".schedules;
    DROP TRIGGER put_back ON :"schema".key_holds;

    IF kinds <> '{}' THEN
        DELETE FROM :"schema".key_holds WHERE key = ANY (kinds) AND type = 'kind' AND reason IS NOT NULL;
        PERFORM pg_notify(:'channel', kind) FROM unnest(kinds) AS kind;
    END IF;
END
$put_back$;

DROP FUNCTION :"schema".set_aside, :"schema".put_back, :"schema".complete_follow_up, :"schema".complete_scheduled_run,
    :"schema".admit_jobs, :"schema".admit_in_order, :"schema".admit_within_limits, :"schema".claim_turns,
    :"schema".may_start, :"schema".set_child_conditions, :"schema".write_spawn;

-- A job can wait for the duplicate that does its work.
ALTER TABLE :"schema".dependencies DROP CONSTRAINT dependencies_type,
    ADD CONSTRAINT dependencies_type CHECK (type IN ('after', 'spawn', 'join', 'duplicate')) NOT VALID;
