-- The credits that a runner job reserves when it is created, and the lease of the engine that created it.
--
-- Adding these columns changes only the catalog. The gateways price the open jobs that have no price.

ALTER TABLE :"schema".runner_jobs
    ADD COLUMN price            numeric,        -- in credits, at the prices of the time of creation
    ADD COLUMN units            jsonb,          -- what the price is for
    ADD COLUMN ran_before       boolean NOT NULL DEFAULT false,  -- a runner ended an earlier try, which is not free
    ADD COLUMN engine_lease_s   integer,
    ADD COLUMN engine_until     timestamptz;    -- after this, a job that waits for the same execution cancels this one

-- One row for each open runner job and for each usage record.
CREATE VIEW :"schema".runner_credits AS
SELECT o.id AS job_id, o.tenant AS org_id, o.place AS target, o.kind AS job_type, 'reserved' AS state,
       coalesce(r.price, 0) AS reserved, 0::numeric AS settled, NULL::timestamptz AS settled_at
FROM :"schema".runner_jobs AS r JOIN :"schema".open_jobs AS o ON o.id = r.job_id
WHERE NOT r.usage_recorded
UNION ALL
SELECT u.job_id, u.org_id, u.target, u.job_type, CASE u.failure_class WHEN 'platform' THEN 'refunded' ELSE 'charged' END,
       0, u.credits, u.recorded_at
FROM :"schema".usage_records AS u;

-- The roles that may read the usage records may read the view.
DO $$
DECLARE
    reader text;
BEGIN
    FOR reader IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
        WHERE c.oid = (quote_ident(:'schema') || '.usage_records')::regclass AND a.grantee <> c.relowner
          AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE 'GRANT SELECT ON :"schema".runner_credits TO ' || reader;
    END LOOP;
END
$$;
