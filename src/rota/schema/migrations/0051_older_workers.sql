-- Records the program of each worker, and the program that a job needs.

ALTER TABLE :"schema".open_jobs
    ADD COLUMN needs         text,
    ADD COLUMN set_aside_for integer,
    ADD COLUMN set_aside_due timestamptz;
ALTER TABLE :"schema".ended_jobs ADD COLUMN needs text;
ALTER TABLE :"schema".servers
    ADD COLUMN program integer;

CREATE UNLOGGED TABLE :"schema".refused_claims (
    job_id  uuid PRIMARY KEY,
    kind    text NOT NULL,
    program integer NOT NULL
);
