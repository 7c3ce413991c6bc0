-- Jobs can be claimed by their queue, and such a claim can record their starts.

CREATE INDEX open_jobs_queue_next ON :"schema".open_jobs (queue COLLATE "C", priority DESC, run_after, id)
    WHERE state = 'queued' AND place = 'worker' AND queue IS NOT NULL;
ALTER TABLE :"schema".open_jobs ADD COLUMN start_claim bigint;
