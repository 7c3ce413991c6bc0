-- ctx.finish_with in a transaction whose snapshot is older than the job's last heartbeat.

CREATE TABLE :"schema".pending_successes (
    job_id     uuid PRIMARY KEY,
    epoch      bigint NOT NULL,
    result     jsonb,
    follow_ups jsonb[],
    payloads   jsonb[]
);
