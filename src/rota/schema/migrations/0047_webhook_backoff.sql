-- Gives each webhook target a backoff, a rate and headers, and finds deliveries by the type of their event.

CREATE INDEX webhook_emitted_events_type ON :"schema".webhook_emitted_events (lower(type COLLATE "C"), id, tenant);
CREATE INDEX webhook_event_deliveries_held ON :"schema".webhook_event_deliveries (target_id) WHERE state = 'held';

ALTER TABLE :"schema".webhook_targets
    ADD COLUMN backoff_until timestamptz,
    ADD COLUMN backoffs integer NOT NULL DEFAULT 0,
    ADD COLUMN probed_at timestamptz,
    ADD COLUMN counted_at timestamptz,
    ADD COLUMN failed_delivery_id uuid,
    ADD COLUMN recovered_at timestamptz,
    ADD COLUMN rate_per_second double precision,
    ADD COLUMN rate_opens_at timestamptz,
    ADD COLUMN header_names text[] NOT NULL DEFAULT '{}';

CREATE TABLE :"schema".webhook_headers (
    target_id uuid PRIMARY KEY REFERENCES :"schema".webhook_targets ON DELETE CASCADE,
    header_values text[] NOT NULL
);
