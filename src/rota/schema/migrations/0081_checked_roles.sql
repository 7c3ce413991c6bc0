-- Records the roles whose grants are complete, so that a revoked privilege stays revoked.

-- If a worker has ever registered, its start has completed the grants of all roles. The numbers are those of grant_rules.
UPDATE :"schema".migrations SET checked_roles = ARRAY(
    SELECT a.grantee FROM pg_class AS c CROSS JOIN aclexplode(c.relacl) AS a
    WHERE c.oid = ':"schema".open_jobs'::regclass AND a.privilege_type = 'DELETE' AND a.grantee <> c.relowner)
WHERE number IN (15, 27, 51, 75) AND grants_pending IS NULL AND pg_relation_size(':"schema".declared_kinds') > 0;
