-- Deletes retention periods, unless a process has confirmed them since they were read.
-- Parameters, per row: $1 setting text[], $2 kind text[], $3 keep_s float8[], $4 seen_at timestamptz[].
-- Rows: none.
-- Locks: the deleted rows, FOR UPDATE SKIP LOCKED.
-- Index: retention_periods_pkey.
DELETE FROM :"schema".retention_periods WHERE ctid = ANY (ARRAY(
    SELECT p.ctid FROM :"schema".retention_periods AS p
    WHERE (p.setting, p.kind, p.keep_s, p.seen_at) IN (
        SELECT * FROM unnest($1::text[], $2::text[], $3::double precision[], $4::timestamptz[]))
    FOR UPDATE SKIP LOCKED))
