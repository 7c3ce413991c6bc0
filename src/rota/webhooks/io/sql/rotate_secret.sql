-- Replaces a target's secret. The newest of the other secrets keep signing, for the overlap at most.
-- Parameters: $1 target uuid, $2 key bytea, $3 overlap_s float8, $4 the most old secrets to keep integer.
-- Rows: none.
-- Locks: the target's secrets. Run lock_target.sql first.
-- Index: webhook_secrets_target.
WITH old AS (
    DELETE FROM :"schema".webhook_secrets AS s WHERE s.target_id = $1::uuid RETURNING s.key, s.expires_at
)
INSERT INTO :"schema".webhook_secrets (target_id, key, expires_at)
(SELECT $1, old.key, least(old.expires_at, now() + make_interval(secs => $3::double precision))
 FROM old WHERE old.expires_at > now() AND old.key <> $2::bytea AND $3 > 0
 ORDER BY old.expires_at DESC LIMIT $4::integer)
UNION ALL
SELECT $1, $2, 'infinity'
