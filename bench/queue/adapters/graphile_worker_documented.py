"""graphile-worker with its documented performance settings: a local queue of 500 and batched completions."""

NODE = "graphile_worker"
OPTIONS = {"localQueue": 500, "completeJobBatchDelay": 0}
PENDING = "SELECT EXISTS (SELECT FROM graphile_worker._private_jobs WHERE run_at <= now())"
