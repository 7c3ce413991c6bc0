"""What happens to the workers and their tasks. A scenario does not know its broker, and asserts nothing.

Gates hold tasks until the workers are in a known state, and the facts are counts and orders, so they do not depend on
the machine's speed. A pause only gives a fault the time to show.
"""

import signal
import time
from datetime import UTC, datetime, timedelta

from tests.faults.versus_redis.cluster import SHARED_QUEUES, SLOTS, WORKERS
from tests.integration.celery_apps.rig import kill_tree
from tests.integration.programs import WAIT_S, until

WAITING = "tasks that wait while a slot is free"
RESUME_S = 28.0
"""More than a lease, and less than the time after which Rota starts the next of several suspects."""


def burst(trial, delay_s=None):
    """Idle workers get as many long tasks as they have slots."""
    queues = SHARED_QUEUES[: trial.random.randint(1, 2)]
    time.sleep(1)
    eta = delay_s and _in(delay_s)
    ids = [trial.send(trial.random.choice(queues), gated=True, eta=eta) for _ in range(WORKERS * SLOTS)]
    trial.facts[WAITING] = len(ids) - trial.count_starts(
        ids, expected=len(ids), timeout_s=trial.cluster.broker.spread_s
    )


def delayed_burst(trial):
    """The tasks of a burst become due at the same instant, however slow the sender is."""
    burst(trial, delay_s=0.5)


def mixture(trial):
    """Bursts of short and long tasks, some of which are delayed, retry, are rejected or fail."""
    random, due = trial.random, {}
    endings = [{}, {}, {"fails": True}, {"retries": 1}, {"retries": 3}, {"task": "late", "requeues": True}]
    for _ in range(3):
        for _ in range(random.randint(5, 15)):
            eta = _in(random.random()) if random.random() < 0.2 else None
            sleep_s = random.choice([0, 0, 0.02, 0.3])
            due[trial.send(random.choice(SHARED_QUEUES), eta=eta, sleep_s=sleep_s, **random.choice(endings))] = eta
        time.sleep(random.random() / 3)
    trial.finish()
    early = [one["id"] for one in trial.starts(due) if due[one["id"]] and one["at"] < due[one["id"]].timestamp() - 0.1]
    trial.facts["tasks that start before they are due"] = early


def deployment(trial):
    """While all workers are busy and have a backlog, one main process gets SIGTERM."""
    workers, random = trial.cluster.workers, trial.random
    for worker in workers:
        _occupy(trial, worker)
    for _ in range(random.randint(30, 40)):
        trial.send(random.choice(SHARED_QUEUES), sleep_s=random.choice([0, 0.1]))
    worker = random.choice(workers)
    worker.program.signal(signal.SIGTERM)
    worker.program.says("Warm shutdown")
    trial.open_gate()
    trial.facts["exit status"] = worker.program.status()
    worker.start()


def outage(trial):
    """Tasks finish during an outage that can outlast their leases, and an idle worker can reconnect first."""
    idle, *busy = workers = trial.random.sample(trial.cluster.workers, WORKERS)
    for worker in busy:
        trial.wait_for_starts([trial.send(worker.low, task, gated=True) for task in ("early", "late")])
    for worker in workers:
        worker.refuse_connections()
    trial.cluster.broker.disconnect_all()
    trial.open_gate()
    time.sleep(trial.cluster.setup.recovery_s)
    idle.allow_connections()
    time.sleep(trial.random.uniform(1, 2))
    for worker in busy:
        worker.allow_connections()
    trial.wait_for_starts([trial.send(worker.low) for worker in workers])


def countdown(trial, worker):
    """A task becomes due behind a backlog that was sent after it, and another expires there."""
    eta = _in(1.5)
    _occupy(trial, worker, "early")
    delayed = trial.send(worker.low, eta=eta, expires=WAIT_S)
    backlog = [trial.send(worker.low, "early", sleep_s=0.05) for _ in range(trial.random.randint(30, 40))]
    trial.send(worker.low, expires=1)
    time.sleep(2)
    trial.finish()
    order = [one["id"] for one in trial.starts([delayed, *backlog])]
    trial.facts["the due task overtakes the end of the backlog"] = delayed in order[:-5]


def queue_order(trial, worker):
    """A worker's second queue gets a backlog, and then its first queue does."""
    window, size = trial.cluster.setup.window, trial.random.randint(24, 30)
    _occupy(trial, worker)
    low, high = ([trial.send(queue, sleep_s=0.02) for _ in range(size)] for queue in (worker.low, worker.high))
    trial.finish()
    first_half = [one["id"] for one in trial.starts(low + high)][: size + window]
    trial.facts["the first queue goes first"] = len(set(high).intersection(first_half)) >= size - SLOTS


def consumers(trial, worker):
    """A worker whose prefetch window is full gets more queues, and loses them before it has a free slot."""
    broker = trial.cluster.broker
    own = [trial.send(worker.low, "late", gated=True) for _ in range(trial.cluster.setup.window)]
    until(lambda: broker.queued([worker.low]) == 0, "the prefetch window is full")
    queues = [f"{trial.name}_{number}" for number in range(trial.random.randint(2, 3))]
    ids = [trial.send(queue) for queue in queues * 2]
    for queue in queues:
        worker.command("add_consumer", queue)
    time.sleep(2)
    trial.facts["tasks held beyond the window"] = len(ids) - broker.queued(queues)
    for queue in queues:
        worker.command("cancel_consumer", queue)
    trial.open_gate()
    trial.wait_for_starts([*own, trial.send(worker.low)])
    trial.facts["tasks run after cancel_consumer"] = len(trial.starts(ids))
    for queue in queues:
        worker.command("add_consumer", queue)


def terminations(trial, worker):
    """Three deployments send SIGTERM to all processes. Threads survive that, so their tasks end in the first."""
    ids = _occupy(trial, worker, "late")
    if trial.cluster.setup.pool == "prefork":
        _interrupt(trial, worker, ids, [worker.terminate_all] * 3)
        return
    worker.terminate_all()
    worker.program.says("Warm shutdown")
    trial.open_gate()
    _restart(trial, worker, ids)


def kills(trial, worker):
    """A worker with long `acks_late` tasks is killed twice."""
    _interrupt(trial, worker, _occupy(trial, worker, "late"), [lambda: kill_tree(worker.program.pid)] * 2)


def kill_with_backlog(trial, worker):
    """A worker is killed while it runs tasks without `acks_late`, and has prefetched others."""
    trial.interrupted = set(_occupy(trial, worker, "early"))
    ids = [trial.send(worker.low) for _ in range(trial.random.randint(1, 10))]
    time.sleep(1)
    kill_tree(worker.program.pid)
    _restart(trial, worker, ids)


ON_ALL_WORKERS = (burst, delayed_burst, mixture, deployment, outage)
ON_ONE_WORKER = ((terminations,), (kills,), (countdown, queue_order, consumers, kill_with_backlog))
"""Each worker gets one of these groups, and the groups run at the same time."""


def _in(seconds):
    return datetime.now(UTC) + timedelta(seconds=seconds)


def _occupy(trial, worker, task=None):
    """Fills a worker's slots with gated tasks."""
    ids = [trial.send(worker.low, task, gated=True) for _ in range(SLOTS)]
    trial.wait_for_starts(ids)
    return ids


def _restart(trial, worker, ids):
    worker.program.status()
    trial.cluster.broker.recover(ids)
    worker.start()


def _interrupt(trial, worker, ids, stops):
    for number, stop in enumerate(stops, 1):
        before = len(trial.starts(ids))
        stop()
        _restart(trial, worker, ids)
        after = trial.count_starts(ids, expected=before + len(ids), timeout_s=RESUME_S)
        trial.facts[f"tasks that resume after interruption {number}"] = after - before
    trial.facts["redelivered"] = [one["redelivered"] for one in trial.starts(ids)]
