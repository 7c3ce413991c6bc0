-- Sums each error group over its tenants, so that listing the groups does not read a row for every tenant.
-- oldest program: 23

ALTER TABLE :"schema".error_counts
    ADD COLUMN totalled boolean NOT NULL DEFAULT false;  -- error_totals includes this row

-- The sums of the totalled rows of error_counts. Readers add the other rows, so a failing job updates no shared total.
-- A group has one row, and one more for each subtraction since the last rollup.
CREATE TABLE :"schema".error_totals (
    tries bigint NOT NULL,
    failed bigint NOT NULL,
    first_seen_at timestamptz,  -- null, like the next three, in a row that only subtracts
    last_seen_at timestamptz,
    last_tenant text,  -- whose row in error_counts has the latest sample
    kind text,
    fingerprint text NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (fingerprint, id)
) WITH (autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0.02);

-- Roles that may read the groups may read their totals.
DO $$
DECLARE
    reader text;
BEGIN
    FOR reader IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'error_counts'
          AND a.grantee <> c.relowner AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT SELECT ON :"schema".error_totals TO %s', reader);
    END LOOP;
END $$;

-- Replaces the unlocked rows of a group by their sum, and returns that row. If the sum is zero, there is none. The new
-- row is not totalled, so the totalled ones that it replaces are subtracted from error_totals.
CREATE OR REPLACE FUNCTION :"schema".merge_error_counts(of_fingerprint text, of_tenant text) RETURNS SETOF :"schema".error_counts
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
    AS $function$
BEGIN
    RETURN QUERY
    WITH merged AS (
        DELETE FROM :"schema".error_counts AS c WHERE c.ctid = ANY (ARRAY(
            SELECT free.ctid FROM :"schema".error_counts AS free
            WHERE free.fingerprint = of_fingerprint AND free.tenant = of_tenant FOR UPDATE SKIP LOCKED))
        RETURNING c.*
    ), subtracted AS (
        INSERT INTO :"schema".error_totals (tries, failed, fingerprint)
        SELECT -tries, -failed, fingerprint FROM merged WHERE totalled
    )
    INSERT INTO :"schema".error_counts
        (tries, failed, first_seen_at, last_seen_at, announced, fingerprint, tenant, kind, error_class, error)
    SELECT sum(tries), sum(failed), min(first_seen_at), max(last_seen_at), bool_or(announced), of_fingerprint, of_tenant,
           max(kind), max(error_class), (array_agg(error ORDER BY last_seen_at DESC NULLS LAST))[1]
    FROM merged HAVING sum(tries) <> 0 OR sum(failed) <> 0
    RETURNING *;
END
$function$;
