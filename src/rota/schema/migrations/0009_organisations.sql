-- Stores the organisations that may not use runners.

CREATE TABLE :"schema".disabled_organisations (
    org_id              text        NOT NULL,
    disabled_at         timestamptz NOT NULL,
    reason              text,
    CONSTRAINT disabled_organisations_pkey PRIMARY KEY (org_id)
);
