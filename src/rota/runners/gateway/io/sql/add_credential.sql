-- Adds a pool secret and makes the earlier ones expire after the overlap. Notifies the gateways, which recheck their
-- pool runners.
-- Parameters: $1 hash bytea, $2 overlap_s float8, $3 now timestamptz or null.
-- Rows: none.
-- Locks: all rows of the table.
-- Index: pool_credentials_pkey.
WITH clock AS MATERIALIZED (
    SELECT coalesce($3::timestamptz, now()) AS now
), older AS (
    UPDATE :"schema".pool_credentials AS p
    SET expires_at = least(p.expires_at, clock.now + make_interval(secs => $2))
    FROM clock WHERE p.credential_hash <> $1
), audited AS (
    INSERT INTO :"schema".runner_audit (at, event, detail)
    SELECT clock.now, 'pool credential made', 'those before end in ' || $2::bigint || ' s' FROM clock
), notified AS (
    SELECT pg_notify(:'schema' || '_runners', 'credential:') FROM clock
)
INSERT INTO :"schema".pool_credentials (credential_hash, created_at) SELECT $1, clock.now FROM clock
WHERE (SELECT count(*) FROM notified) > 0
ON CONFLICT DO NOTHING
