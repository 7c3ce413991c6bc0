-- Groups the counted leases into generations, so that a count skips the dead index entries of those that have ended.
-- oldest program: 23

ALTER TABLE :"schema".open_jobs
    ADD COLUMN lease_generation bigint;  -- of a counted lease; null is generation 0, which every count includes

-- One row for each kind with a concurrency limit. A new generation begins after about a hundred claimed jobs. It gets
-- a new row, which a claim finds without passing the dead ones.
CREATE TABLE :"schema".lease_generations (
    kind text NOT NULL,
    generation bigint NOT NULL,  -- what new leases get
    earlier bigint[] NOT NULL,  -- the generations that still had leases when this one began
    PRIMARY KEY (kind, generation)
) WITH (autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0);

-- Roles that may count the starts of jobs get the same access.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role, a.privilege_type
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND c.relname = 'starts'
          AND a.grantee <> c.relowner AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON :"schema".lease_generations TO %s', given.privilege_type, given.role);
    END LOOP;
END $$;
