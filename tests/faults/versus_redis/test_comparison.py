"""One Celery program runs on Redis and on Rota, with three workers each. The outcomes, runs and spread are the same."""

import shutil
import signal
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from random import Random

import psycopg
import pytest

from bench.everyday.redis_server import private_redis
from tests.faults.versus_redis.brokers import OnRedis, OnRota
from tests.faults.versus_redis.cluster import SETUPS, WORKERS, Cluster, Worker
from tests.faults.versus_redis.scenarios import ON_ALL_WORKERS, ON_ONE_WORKER, WAITING
from tests.faults.versus_redis.trial import Outcome, Trial
from tests.levels import sized
from tests.postgres_servers import unavailable

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]


def advantage(scenario, fact, on_redis, on_rota):
    """The list of the differences in Rota's favour. Returns None for any other difference."""
    match scenario, on_redis, on_rota:
        case _, _, 0 if fact == WAITING:
            return "On Redis, a busy worker can prefetch a task while another is idle."
        case "deployment" | "outage", Outcome("right" | "PENDING"), Outcome("right", runs=1, errbacks=0):
            return "Redis can repeat or lose a task when a worker's connection closes."
        case "mixture", Outcome("RETRY"), Outcome("right", 2, 0) | Outcome("MaxRetriesExceededError", 3, 1):
            return "On Redis, a retry can end before the previous run stores its state, which overwrites the result."
        # Any worker may run the errback, and a concurrent scenario may kill that one before it has recorded this.
        case "kill_with_backlog", Outcome("PENDING", runs=1), Outcome("WorkerLostError", runs=1, errbacks=1 | 2):
            return "On Redis, a killed task without acks_late stays pending, and its errback never runs."
    return None


@pytest.mark.timeout(1200)
@sized("rounds", 1, soak=5)
def test_a_celery_program_behaves_as_on_redis(clusters, seed, rounds):
    differences = []
    for redis, rota in zip(*concurrently(lambda cluster: play(cluster, seed, rounds), clusters), strict=True):
        for fact, on_redis in redis.facts.items():
            if (on_rota := rota.facts[fact]) != on_redis or (fact == WAITING and on_rota):
                line = f"{redis.name}, {fact}: {on_redis} on Redis, {on_rota} on Rota."
                if reason := advantage(redis.name.rpartition("_")[0], fact, on_redis, on_rota):
                    print(line, reason)
                else:
                    differences.append(line)
    assert not differences, "\n".join(["Rota differs from Redis:", *differences])


@pytest.fixture
def clusters(seed, migrated_dsn, tmp_path, fast_place):
    """The clusters on Redis and on Rota. Consecutive seeds go through all setups."""
    if not shutil.which("redis-server"):
        unavailable("redis", "redis-server is not installed")
    setup = SETUPS[(seed - 1) % len(SETUPS)]
    print(setup, "The workers' logs are in", tmp_path)
    with ExitStack() as stack:

        def socket_folder():
            """`tmp_path` can be too long for a socket's address."""
            return Path(stack.enter_context(tempfile.TemporaryDirectory(dir=fast_place)))

        def new_redis():
            return stack.enter_context(private_redis(socket_folder())).path

        def cluster(broker, backend=None):
            backend = backend or f"redis+socket://{new_redis()}"
            folder = tmp_path / broker.name
            return stack.enter_context(Cluster(broker, setup, backend=backend, folder=folder, links=socket_folder()))

        on_rota = OnRota(stack.enter_context(psycopg.connect(migrated_dsn, autocommit=True)), migrated_dsn)
        backend = "rota.contrib.celery:Backend" if setup.results_in_rota else None
        yield cluster(OnRedis(new_redis())), cluster(on_rota, backend)


def play(cluster, seed, rounds):
    """Runs each scenario once in each round, in a random order, and returns the trials."""
    random, trials = Random(seed), []

    def run(number, scenarios, *args):
        for scenario in scenarios:
            trial, started_at = Trial(cluster, f"{scenario.__name__}_{number}", seed), time.monotonic()
            scenario(trial, *args)
            trial.finish()
            trials.append(trial)
            print(f"{trial.name} took {time.monotonic() - started_at:.1f} s on {cluster.broker.name}: {trial.facts}")

    def shuffled(items):
        return random.sample(items, len(items))

    concurrently(Worker.start, cluster.workers)
    for number in range(rounds):
        for step in shuffled([*ON_ALL_WORKERS, ON_ONE_WORKER]):
            if step is ON_ONE_WORKER:
                concurrently(run, [number] * WORKERS, map(shuffled, step), shuffled(cluster.workers))
            else:
                run(number, [step])
    for worker in cluster.workers:
        worker.program.signal(signal.SIGTERM)
    assert [worker.program.status() for worker in cluster.workers] == [0] * WORKERS
    for trial in trials:
        trial.record_outcomes()
    return sorted(trials, key=lambda trial: trial.name)


def concurrently(function, *arguments):
    with ThreadPoolExecutor(WORKERS) as threads:
        return list(threads.map(function, *arguments))
