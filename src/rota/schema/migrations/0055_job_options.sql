-- Defines the options of a job to be added.

CREATE TYPE :"schema".new_job AS (
    kind text, priority integer, tenant text, dedupe_key text, dedupe_scope text, dedupe_window_s double precision,
    run_after timestamptz, delay_s double precision, max_tries integer, trace text, place text, execution_id text,
    parent_id uuid, batch_id uuid, timeout_s double precision, after uuid[], if_failed text, needs text,
    tenant_from uuid, baggage text, expires_at timestamptz, expires_s double precision,
    queue text, order_key text, limit_key text, key_concurrency integer, key_rate_count integer,
    key_rate_s double precision
);
