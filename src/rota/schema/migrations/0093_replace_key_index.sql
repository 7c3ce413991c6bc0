-- Finds the newer jobs with the replace key of a job that is retried.

CREATE INDEX ended_jobs_replace_key ON :"schema".ended_jobs (replace_key, id) WHERE replace_key IS NOT NULL;
