-- Lists the connected runners, and stores the labels that a runner job requires or prefers.

ALTER TABLE :"schema".runner_jobs
    ADD COLUMN required_labels text[] NOT NULL DEFAULT '{}',
    ADD COLUMN preferred_labels text[] NOT NULL DEFAULT '{}',
    ADD COLUMN last_try boolean NOT NULL DEFAULT false;
ALTER TABLE :"schema".gateways ADD COLUMN lists_runners boolean NOT NULL DEFAULT false;

CREATE UNLOGGED TABLE :"schema".runner_connections (
    runner_id         text    PRIMARY KEY,
    gateway_instance  text    NOT NULL,
    target            text    NOT NULL,
    org_id            text,
    job_types         text[]  NOT NULL,
    runtime_digest    text,
    fontset_key       numeric[],
    output_bytes_max  bigint  NOT NULL,
    templates         text[],
    labels            text[]  NOT NULL,
    declined          uuid[]  NOT NULL DEFAULT '{}',
    takes_work        boolean NOT NULL,
    slots             integer NOT NULL,
    org_cap           integer
);
CREATE INDEX runner_connections_gateway ON :"schema".runner_connections (gateway_instance, target);
