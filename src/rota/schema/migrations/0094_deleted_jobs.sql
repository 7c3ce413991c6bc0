-- Lets retention delete the rows of a large job in parts.

CREATE TABLE :"schema".deleted_jobs (
    job_id uuid NOT NULL,
    CONSTRAINT deleted_jobs_pkey PRIMARY KEY (job_id)
);
