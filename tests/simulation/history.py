"""Simulates one history: workers share a database, faults occur for a while, and then all jobs are left to end."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from random import Random

from rota.model.ids import Holder
from rota.queue.job import NewJob, State, forever_key, open_key, queued_key
from tests.simulation.checks import Checks
from tests.simulation.scripts import KINDS, PLAIN, Program
from tests.simulation.server import Server
from tests.simulation.world import RELIABLE, World

FAULTS_S = 90.0
CALM_S = 3600.0
JOBS = 30
SERVERS = 3


@dataclass(frozen=True, slots=True)
class Summary:
    """The statistics of one history, printed when it is replayed."""

    seed: int
    jobs: int
    starts: int
    faults: int
    virtual_s: float


@dataclass(slots=True)
class Faults:
    """Injects faults, and restarts the workers that have exited.

    Attributes:
        servers: The current worker processes.
        program: The program that they run.
        more: Additional faults, by name.
        server_class: The kind of worker process.
        count: The number of faults so far.
        started: The processes started so far.
    """

    world: World
    checks: Checks
    servers: list[Server]
    program: Program = PLAIN
    more: Mapping[str, Callable[[], None]] = field(default_factory=dict)
    server_class: type[Server] = Server
    count: int = 0
    started: list[Server] = field(default_factory=list)

    def start(self) -> Server:
        """Starts a worker process."""
        number = len(self.started) + 1
        holder = Holder(f"server:{number}:{self.world.random.getrandbits(16):04x}")
        # A lease clock counts from the machine's boot: it is positive, and only differences are meaningful.
        offset_s = self.world.random.uniform(1.0, 2e6)
        self.started.append(
            self.server_class(self.world, checks=self.checks, holder=holder, offset_s=offset_s, program=self.program)
        )
        return self.started[-1]

    def inject(self) -> None:
        """Injects one fault and schedules the next."""
        if self.world.now_s >= FAULTS_S:
            return
        random = self.world.random
        number = random.randrange(len(self.servers))
        server = self.servers[number]
        self.count += 1
        match random.choice(("crash", "pause", "pause", "stop", "away", "cancel", "retry", *self.more)):
            case "crash":
                server.crash()
            case "pause":
                server.pause(random.uniform(0.1, 40))
            case "stop":
                server.stop()
            case "away":
                self.world.outage_until_s = self.world.now_s + random.uniform(0.5, 45)
            case "cancel":
                ids = list(self.checks.open_jobs())
                if ids and self.world.now_s >= self.world.outage_until_s:
                    self.world.statement("cancel", [random.choice(ids)])
            case "retry":
                failed = [i for i, row in self.world.rows().items() if row.state in (State.FAILED, State.CANCELLED)]
                if failed and self.world.now_s >= self.world.outage_until_s:
                    self.world.statement("retry", random.choice(failed))
            case other if self.world.now_s >= self.world.outage_until_s:
                self.more[other]()
        self.world.after(random.expovariate(1 / 5), self.inject)

    def supervise(self) -> None:
        """Restarts every process that has exited, under a new holder name."""
        for number, server in enumerate(self.servers):
            if not server.alive:
                self.servers[number] = self.start()
        self.world.after(1.0, self.supervise)


def run(seed: int) -> Summary:
    """Simulates one history. Raises an `AssertionError` if an invariant is violated."""
    random = Random(seed)
    world = World(random)
    checks = Checks(world)
    faults = Faults(world, checks, [])

    def add() -> None:
        if world.now_s < world.outage_until_s:
            world.after(1.0, add)
            return
        key = f"key-{random.randrange(4)}"
        dedupe = random.choice(
            (None, None, None, open_key(key), queued_key(key), forever_key(f"once-{random.random()}"))
        )
        world.statement(
            "enqueue",
            NewJob(
                random.choice(list(KINDS)),
                priority=random.choice((0, 0, 10)),
                dedupe=dedupe,
                delay_s=random.choice((0, 0, 0, random.uniform(0, 20))),
                max_tries=random.choice((None, 1, 2)),
            ),
        )

    for _ in range(JOBS):
        world.after(random.uniform(0, FAULTS_S * 0.8), add)
    return play(seed, faults, jobs=JOBS)


def play(seed: int, faults: Faults, *, jobs: int) -> Summary:
    """Runs a history whose enqueues are already scheduled. Raises an `AssertionError` if an invariant is violated."""
    world, checks = faults.world, faults.checks
    faults.servers = [faults.start() for _ in range(SERVERS)]
    world.after(world.random.expovariate(1 / 5), faults.inject)
    faults.supervise()
    world.run(FAULTS_S)
    world.network, world.outage_until_s = RELIABLE, 0.0
    world.run(FAULTS_S + CALM_S, done=lambda: world.now_s > FAULTS_S + 30 and not any(checks.open_jobs()))
    checks.ended()
    return Summary(seed, jobs, checks.starts, faults.count, world.now_s)
