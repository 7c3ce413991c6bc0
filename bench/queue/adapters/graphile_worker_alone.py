"""graphile-worker with one commit per completion."""

NODE = "graphile_worker"
OPTIONS = {"localQueue": 2000, "completeJobBatchDelay": -1}
PENDING = "SELECT EXISTS (SELECT FROM graphile_worker._private_jobs WHERE run_at <= now())"
