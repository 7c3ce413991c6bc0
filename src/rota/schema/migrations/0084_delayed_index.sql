-- Finds the delayed Celery tasks that have become due.

CREATE INDEX open_jobs_delayed ON :"schema".open_jobs (run_after)
    WHERE run_after > created_at AND execution_id IS NOT NULL AND state = 'queued' AND place = 'worker'
      AND placed_epoch IS DISTINCT FROM lease_epoch AND lease_epoch = coalesce(released_epoch, 0);
