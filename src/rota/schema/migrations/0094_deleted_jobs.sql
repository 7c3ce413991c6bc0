-- Lets retention delete the rows of a large job in parts.
-- oldest program: 74
-- routines: a7c8b5a61e

CREATE TABLE :"schema".deleted_jobs (
    job_id uuid NOT NULL,
    CONSTRAINT deleted_jobs_pkey PRIMARY KEY (job_id)
);
