-- Records the jobs that were cancelled with their children, so that later children are cancelled too.

CREATE TABLE :"schema".cancelled_parents (
    job_id uuid NOT NULL,
    reason text NOT NULL,
    CONSTRAINT cancelled_parents_pkey PRIMARY KEY (job_id)
);
