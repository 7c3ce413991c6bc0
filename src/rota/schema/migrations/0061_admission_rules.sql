-- Stores the cursors of keys, and finds the jobs that a cursor has not seen.

CREATE INDEX open_jobs_order_xact ON :"schema".open_jobs (hashtextextended(order_key, 0), key_xact)
    WHERE order_key IS NOT NULL AND key_xact IS NOT NULL;
CREATE INDEX open_jobs_limit_xact ON :"schema".open_jobs (hashtextextended(limit_key, 0), key_xact)
    WHERE limit_key IS NOT NULL AND key_stage IS NOT NULL AND key_xact IS NOT NULL;
CREATE INDEX open_jobs_limit_route ON :"schema".open_jobs
    (hashtextextended(limit_key, 0), hashtextextended(coalesce(queue, '') || ' ' || kind, 0),
     hashtextextended(coalesce(tenant, ''), 0))
    WHERE key_stage || '' = 'limit';

ALTER TABLE :"schema".key_holds
    ADD COLUMN starts integer,
    ADD COLUMN priority integer,
    ADD COLUMN due_at timestamptz,
    ADD COLUMN admitted uuid[],
    ADD COLUMN open_xacts xid8[],
    ADD COLUMN next_xact xid8,
    ADD COLUMN server_start timestamptz;

CREATE TYPE :"schema".admission AS (
    clock timestamptz, cursors_at timestamptz, keeps_places boolean, paused text[], pausers uuid[], stalled text[]
);
