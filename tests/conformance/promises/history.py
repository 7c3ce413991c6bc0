"""A random history of enqueues, operator actions and worker faults on one store, in simulated time."""

import re
from random import Random
from uuid import UUID, uuid4

from msgspec import structs

from rota.queue.admin.actions import Action, Actor
from rota.queue.admin.io.actions import JobActions
from rota.queue.admin.tenant_view import for_tenant
from rota.queue.conditions import Conditions, Served
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.job import ENDED, ClaimRequest, NewJob, Outcome, Scope, State
from rota.queue.monitor.explain import explain
from rota.queue.monitor.io.conditions import check_conditions
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import PauseScope
from rota.queue.steps import Join
from tests.conformance.promises.calls import KEY_LIMITS, KINDS, ORDER_KEYS, QUEUES, TENANTS, Callers
from tests.conformance.promises.oracle import Oracle
from tests.conformance.queues import HOLDER
from tests.conformance.step_calls import write

LEASE_S = 100
SAME_CAUSE = {"retry": "not_due", "order_blocked": "order_key"}
UNSUCCESSFUL = (State.FAILED, State.CANCELLED, State.EXPIRED)


class History:
    def __init__(self, queue, seed):
        self.queue, self.seed, self.random = queue, seed, Random(seed)
        self.oracle, self.callers = Oracle(queue), Callers(self.random)
        self.running = {}
        self.joins = {}
        self.holders = []  # The jobs for which batches have placeholders, in order.
        self.log = []
        # Triggers read the real clock, and rate limits have slices.
        queue.now = queue.at(7200).replace(minute=0, second=0, microsecond=0)

    async def run(self, steps=50):
        usual = {self.enqueue: self.random.choice([4, 10]), self.work: 6, self.end_try: 7, self.wait: 3}
        rare = [self.cancel, self.retry, self.move, self.pause, self.deploy, self.hold_key, self.follow_doctor]
        rare += [self.join, self.interrupt]
        weights = usual | {action: self.random.choice([0, 1]) for action in rare}
        if not self.queue.memory and self.random.random() < 0.3:
            weights[self.use_cursors] = 2
        try:
            await self.deploy()
            for action in self.random.choices(list(weights), list(weights.values()), k=steps):
                await action()
                await self.observe()
            await self.drain()
        except Exception as error:
            error.add_note("\n".join([*self.log, f"ROTA_DEV_SEED={self.seed}"]))
            raise

    def note(self, *words):
        self.log.append(" ".join(map(str, [self.queue.now.time(), *words])))

    async def call(self, name, *args, **options):
        return await self.queue.call(name, *args, now=self.queue.now, **options)

    async def observe(self):
        rows = [row for row in await self.queue.rows() if row.kind in KINDS]
        placeholders = [row for row in rows if row.batch_id and row.id not in self.oracle.jobs]
        self.oracle.observe([row for row in rows if row not in placeholders])
        for row, holder in zip(sorted(placeholders, key=lambda row: row.id), self.holders, strict=True):
            assert row.lease_epoch == 0, f"the placeholder for {holder} has run"
            assert row.state in ENDED or holder.state not in ENDED, f"a batch still waits for {holder}"
            self.oracle.check_outcome(holder, row)
        for job_id, answer in (await self.queue.results(*self.oracle.jobs)).items():
            self.oracle.check_outcome(self.oracle.jobs[job_id], answer)
        for parent, job in list(self.joins.items()):
            (outcome,) = await self.awaited(parent, "join")
            assert (outcome.state is not None) == (job.state in ENDED), f"a join sees {outcome} of {job}"
            self.oracle.check_outcome(job, outcome)
            if outcome.state:
                del self.joins[parent]

    async def awaited(self, job_id, step=None):
        found = self.queue.inner.steps.dependencies(job_id, step)
        return found if self.queue.memory else await found

    async def requeued(self, job):
        """Finds out whether the job has left its work to a duplicate."""
        job.state = State.QUEUED
        for one in await self.awaited(job.id):
            if (other := self.oracle.jobs[one.id]) not in job.after:
                self.oracle.handed_over(job, other)

    def pick(self, *states):
        return self.random.choice(self.oracle.in_state(*states) or [None])

    # Applications

    async def enqueue(self, calls=None):
        self.queue.advance(0.01)
        calls = calls or [
            self.callers.draw(self.queue.now, list(self.oracle.jobs)) for _ in range(self.random.choice([1, 1, 3]))
        ]
        jobs = [call.job() for call in calls]
        if self.random.random() < self.callers.batch_odds:
            conn = {} if self.queue.memory else {"conn": None}
            await self.call("begin_batch", batch := uuid4(), jobs=len(jobs), then=NewJob("report"), **conn)
            jobs = [structs.replace(job, batch_id=batch) for job in jobs]
        results = await self.call("enqueue_many", jobs) if jobs[1:] else [await self.call("enqueue", jobs[0])]
        for call, result in zip(calls, results, strict=True):
            self.note("enqueue", call.number, call.kind, call.options, result.id, result.created)
            self.oracle.enqueued(call, result)
            if jobs[0].batch_id and not result.created:
                self.holders.append(self.oracle.jobs[result.id])

    async def join(self):
        if (job := self.pick(*State)) and "default" not in {name for _, name in self.oracle.paused}:
            self.note("join", job.id)
            parent = await self.queue.add("parent", conditions=Conditions(queue="default"))
            lease = await self.queue.claim_one(parent, kind="parent", lease_s=86_400, holder="parents:1:aa")
            await write(self.queue, Join(lease, "join", 1, (job.id,)))
            self.joins[parent] = job

    async def hold_key(self):
        key, seconds = self.random.choice(KEY_LIMITS).key, self.random.choice([5, 30])
        self.note("hold", key, seconds)
        await self.call("hold_key", key, for_s=seconds)
        self.oracle.held_keys[key] = max(self.queue.at(seconds), self.oracle.held_keys.get(key, self.queue.now))

    # Workers

    async def deploy(self, queues=None):
        queues = ("default", *(queues or self.random.sample(QUEUES, self.random.randint(0, 2))))
        self.note("serve", queues)
        self.oracle.served = set(queues)
        if self.queue.memory:
            self.queue.memory.fleet.queues = queues
        else:
            self.queue.inner = Store(self.queue.inner.database, served=Served(queues, ()))
        await self.queue.call("leave", HOLDER)
        await self.register()

    async def register(self):
        limits = {kind: one.as_dict() for kind, one in KINDS.items()}
        server = Server(
            HOLDER, "here", 1, "1", ", ".join(self.oracle.served), dict.fromkeys(KINDS, 99), {}, limits=limits
        )
        declared = {kind: DeclaredKind(["default"], one) for kind, one in limits.items()}
        await self.call("serve", server, running={}, declared=declared)

    async def admit(self):
        for _ in range(20):
            due_s = (await self.call("admit")).due_s
            if due_s is None or due_s > 0:
                return await self.observe()
        raise AssertionError("admission never comes to rest")

    async def use_cursors(self):
        """Makes admission work as under an old snapshot, where an admitted job does not keep its place."""
        self.note("cursors")
        self.oracle.keeps_places = False
        await self.queue.inner.database.fetch(
            "WITH every_key AS (INSERT INTO rota.key_holds (until, type, key, reason, due_at, server_start) "
            "VALUES ('9998-01-01', 'cursor', '', 'all', '-infinity', pg_postmaster_start_time())) "
            "SELECT rota.save_key_cursors($1, $2, $3)",
            ORDER_KEYS,
            [limit.key for limit in KEY_LIMITS],
            self.queue.now,
        )

    async def start(self, kinds):
        """Starts a job of the first of these kinds that has one, and returns whether there was any."""
        await self.admit()
        for kind in kinds:
            if ("kind", kind) not in self.oracle.paused:
                request = ClaimRequest(kind, 1, LEASE_S, 3, limits=KINDS[kind])
                for job in await self.call("claim_turns" if request.limits else "claim", [request], holder=HOLDER):
                    self.note("start", job.id, job.payload)
                    self.oracle.started(job, self.queue.at(LEASE_S))
                    self.running[job.id] = job
                    return True
        return False

    async def work(self):
        if self.random.random() < 0.5:
            await self.start([self.random.choice(self.callers.kinds)])
            return
        await self.start_all()
        if not self.queue.memory and (job := self.pick(State.QUEUED)):
            await self.check_why(job)

    async def start_all(self):
        """Starts every job that nothing forbids. A limit key may take two seconds to pass its place on."""
        for _ in range(4):
            while await self.start(self.callers.kinds):
                pass
            if not (free := [job for job in self.oracle.in_state(State.QUEUED) if not any(self.oracle.obstacles(job))]):
                return
            await self.wait(2)
            await self.observe()
        raise AssertionError(f"nothing forbids the start of {free[0]}")

    async def interrupt(self):
        """Repeats the enqueue of a running job, whose try then does not succeed."""
        if (job := self.pick(State.LEASED)) and job.id in self.running:
            await self.enqueue([self.callers.repeat(job.calls[0], self.queue.at(0.01))])
            await self.end_try(self.random.choice(["retry", "release", "crash"]), job.id)

    async def end_try(self, way=None, job_id=None):
        if not self.running:
            return
        if way is None and self.random.random() < 0.3:
            await self.enqueue()
        claimed = self.running.pop(job_id or self.random.choice(sorted(self.running)))
        job, keyed = self.oracle.jobs[claimed.id], claimed.dedupe_scope is Scope.QUEUED
        way = way or self.random.choice(["done", "done", "done", "retry", "retry", "failed", "release", "crash"])
        self.note(way, job.id)
        if way == "crash":
            return
        result = str(len(self.log)) if way == "done" else None
        if way == "release":
            state = await self.queue.release_one(claimed.lease, keyed=keyed)
        else:
            state = await self.queue.finish_one(
                claimed.lease, Outcome(way), wait_s=5, keyed=keyed, error="Broken", result=result
            )
        assert (state is not None) == (job.state is State.LEASED), f"{job} is not fenced"
        if state is not None:
            job.stops_at, job.due = None, self.queue.at(5 if way == "retry" else 0)
            job.may_end_as.add(way)
            job.result = result
        if state is State.QUEUED:
            await self.requeued(job)

    async def wait(self, seconds=None):
        self.queue.advance(seconds or self.random.choice([1, 3, 10, 40, 110]))
        await self.register()
        for swept in await self.queue.sweep():
            self.note("swept", swept.lease.job_id, swept.state)
            if swept.state is State.QUEUED:
                await self.requeued(self.oracle.jobs[swept.lease.job_id])
            if swept.state is State.FAILED:
                assert swept.tries >= (await self.queue.row(swept.lease.job_id)).max_tries
                self.oracle.jobs[swept.lease.job_id].may_end_as.add(State.FAILED)

    # Operators

    async def cancel(self):
        if job := self.pick(State.QUEUED, State.LEASED):
            self.note("cancel", job.id)
            job.may_end_as.add(State.CANCELLED)
            await self.queue.cancel(job.id)

    async def retry(self, job=None):
        if not (job := job or self.pick(State.QUEUED, *UNSUCCESSFUL)):
            return False
        outcome = (await self.queue.retry(job.id)).outcome
        self.note("retry by hand", job.id, outcome)
        if outcome == "queued":
            job.was_reopened |= not job.holds_order
            job.may_end_as.clear()
            if job.state in ENDED:
                job.stand_in = None
            job.state, job.due, job.is_untouched, job.was_skipped = State.QUEUED, self.queue.now, False, False
            job.was_retried |= job.ended_at is not None
        return outcome == "queued"

    async def move(self):
        if job := self.pick(State.QUEUED):
            change = self.random.choice([{"priority": 9}, {"delay_s": 15}, {"queue": self.random.choice(QUEUES)}])
            self.note("move", job.id, change)
            await self.queue.move(job.id, **change)
            job.options |= change
            job.due, job.is_untouched = max(job.due, self.queue.at(change.get("delay_s", 0))), False

    async def pause(self, pause=None):
        names = {"kind": self.callers.kinds, "tenant": TENANTS, "queue": [*QUEUES, "default"]}
        scope = self.random.choice(list(names))
        scope, name = pause = pause or self.random.choice(
            [*sorted(self.oracle.paused), (scope, self.random.choice(names[scope]))]
        )
        self.oracle.paused ^= {pause}
        self.note("paused", self.oracle.paused)
        if pause in self.oracle.paused:
            await self.call("pause", PauseScope(scope), name, paused_by="test")
        else:
            await self.call("resume", PauseScope(scope), name)

    async def check_why(self, job):
        row = await self.queue.row(job.id)
        why = explain(await MonitorQueries(self.queue.inner.database).facts(row, now=self.queue.now))
        causes = set(self.oracle.obstacles(job))
        assert causes & {SAME_CAUSE.get(gate.code, gate.code) for gate in why.gates}, f"{why} omits {causes} for {job}"
        assert not re.search(r"9999-01|\d{6} d\b", str(why)), f"{why} shows an internal time"
        for other in self.oracle.jobs.values():
            if job.tenant and other.tenant not in (None, job.tenant):
                seen = str(for_tenant(why))
                assert other.tenant not in seen and str(other.id) not in seen, f"{job.tenant} sees {other} in {seen}"

    async def follow_doctor(self):
        """Runs one of the commands of each finding. The in-memory store has no doctor."""
        if self.queue.memory:
            blocking = [
                job for job in self.oracle.in_state(State.FAILED) if job.options.get("order_key") and job.holds_order
            ]
            findings = [f"rota jobs skip {job.id}" for job in blocking]
        else:
            findings = sorted(map(str, await check_conditions(self.queue.inner.database)))
        for commands in filter(None, (re.findall(r"rota jobs (\w+) ([-0-9a-f]{36})", one) for one in findings)):
            command, job_id = self.random.choice(commands)
            job = self.oracle.jobs[UUID(job_id)]
            self.note("advice", command, job.id)
            if command == "retry":
                worked = await self.retry(job)
            elif command == "skip":
                worked = job.was_skipped = await self.call("skip", [job.id]) == [job.id]
            else:
                actions = JobActions(self.queue.inner.database)
                (result,) = await actions.apply(Action(command), [job.id], actor=Actor("test", None))
                raise AssertionError(f"the advice to {command} keeps no record, or is refused: {result.outcome}")
            assert worked, f"refused advice: rota jobs {command} for {job}"
            if command == "retry":
                return  # The job has its unique key again, which can change the other findings.

    async def drain(self):
        """With workers for all queues, no pauses and the doctor's advice, every job ends."""
        await self.deploy(QUEUES)
        for pause in sorted(self.oracle.paused):
            await self.pause(pause)
        for _ in range(2 * len(self.oracle.jobs) + 5):
            await self.start_all()
            if all(job.state in ENDED for job in self.oracle.jobs.values()):
                return
            if not self.running:
                await self.follow_doctor()
                await self.observe()
                await self.wait(LEASE_S + 1)
                await self.observe()
            while self.running:
                await self.end_try("done")
                await self.observe()
        raise AssertionError(f"it never ends: {self.oracle.in_state(State.QUEUED)[0]}")
