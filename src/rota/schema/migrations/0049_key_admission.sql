-- Finds the jobs that have start conditions.

CREATE INDEX open_jobs_queue ON :"schema".open_jobs (kind, queue COLLATE "C", run_after)
    WHERE queue IS NOT NULL AND state = 'queued';
CREATE INDEX open_jobs_expiry ON :"schema".open_jobs (expires_at) WHERE expires_at IS NOT NULL AND started_at IS NULL;
CREATE INDEX open_jobs_unexamined ON :"schema".open_jobs (run_after, id)
    WHERE coalesce(order_key, limit_key) IS NOT NULL AND key_stage IS NULL;
CREATE INDEX open_jobs_order_key ON :"schema".open_jobs (order_key, has_turn, id) WHERE order_key IS NOT NULL;
CREATE INDEX open_jobs_limit_key ON :"schema".open_jobs (limit_key, key_stage, priority DESC, parked_at, id)
    WHERE limit_key IS NOT NULL;
CREATE INDEX key_holds_key ON :"schema".key_holds (key, type, reason, until) WHERE reason IS NOT NULL;
