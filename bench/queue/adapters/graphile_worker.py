"""graphile-worker (Node) with its fastest settings for the drain: a local queue of 2,000, batched completions.

It deletes finished jobs, so it keeps no history.
"""

NODE = "graphile_worker"
OPTIONS = {"localQueue": 2000, "completeJobBatchDelay": 0}
PENDING = "SELECT EXISTS (SELECT FROM graphile_worker._private_jobs WHERE run_at <= now())"
