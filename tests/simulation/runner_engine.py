"""A simulated engine with a media session. It requests ops, retries, cancels and starts over."""

from typing import TYPE_CHECKING, Any
from uuid import UUID

from rota.runners.gateway.core import events as gateway_events
from tests.simulation.runner_store import NOT_CONNECTED, Row, needs_of

if TYPE_CHECKING:
    from tests.simulation.runner_fabric import Fabric

Request = tuple[str, dict[str, Any]]
"""An op and its arguments."""


class Engine:
    """One execution: opens a session, runs its ops in order and closes it. Starts over if the session is lost."""

    job_type = "video.compile"
    harmless: Request = ("stat", {"path": "a"})

    def __init__(self, fabric: "Fabric", name: str, target: str, org_id: str) -> None:
        self.fabric, self.name, self.target, self.org_id = fabric, name, target, org_id
        self.ops = fabric.random.randint(1, 5)
        self.cancels = fabric.random.random() < 0.15
        self.row: Row | None = None
        self.done_ops = 0
        self.done = False
        self.tries = self.lost = 0
        self.asked_at: dict[str, float] = {}
        self.used_ids: dict[str, str] = {}  # the id of an answered op, by session

    def begin(self) -> None:
        """Creates a new job for the next attempt."""
        row = self._new_row()
        self.fabric.store.rows[row.job_id] = row
        self._start(row)

    def _new_row(self) -> Row:
        fabric = self.fabric
        job_id = str(UUID(int=fabric.random.getrandbits(112) << 16, version=4))
        return Row(
            job_id,
            needs_of(self.target, self.org_id, self.job_type),
            self.name,
            fabric.time.now,
            fabric.random.choice([0, 0, 5]),
            idle_s=fabric.random.choice([60, 1800]),
        )

    def _start(self, row: Row) -> None:
        self.row, self.tries, self.done_ops = row, self.tries + 1, 0
        self.fabric.demand()
        self._wait()

    def _next_request(self) -> Request:
        return self.harmless

    def _wait(self) -> None:
        row = self.row
        assert row is not None
        random = self.fabric.random
        if row.state in ("cancelled", "done") and (self.cancels or self.done_ops >= self.ops):
            self.done = True
        elif row.ended_at is not None:
            self.lost += row.error not in ("disk_full", NOT_CONNECTED) and not self.cancels
            self.fabric.time.after(random.uniform(0.1, 2), self.begin)
        elif row.state == "running" or (row.state == "assigned" and random.random() < 0.1):
            if self.cancels and random.random() < 0.5:
                self._cancel()
                self.fabric.time.after(1, self._wait)
            else:
                self._op(f"{self.name}-{self.tries}-{self.done_ops}")
        else:
            self.fabric.time.after(0.5, self._wait)

    def _cancel(self) -> None:
        assert self.row is not None
        self.fabric.cancel(self.row.job_id, "user")

    def _op(self, op_id: str) -> None:
        row = self.row
        assert row is not None
        if row.session_id is None or row.ended_at is not None:
            self.fabric.time.after(0.5, self._wait)
            return
        gateway = self.fabric.balance()
        if gateway is None:
            self.fabric.time.after(1, lambda: self._op(op_id))
            return
        op, args = ("close", {}) if self.done_ops >= self.ops else self._next_request()
        if op != "close" and row.session_id in self.used_ids and self.fabric.random.random() < 0.1:
            self.fabric.ask(
                gateway, row.session_id, self.used_ids[row.session_id], ("close", {}), lambda _command: None
            )
        session_id = row.session_id
        self.asked_at[op_id] = self.fabric.time.now
        answered: list[Any] = []

        def answer(command: Any) -> None:
            if not answered:
                answered.append(command)
                self._answered(op_id, op, session_id, command)

        self.fabric.ask(gateway, session_id, op_id, (op, args), answer)
        if self.fabric.random.random() < 0.05:  # a concurrent request for another op
            self.fabric.ask(gateway, session_id, op_id + "-x", self.harmless, lambda _command: None)
        if self.cancels and self.fabric.random.random() < 0.3:
            self.fabric.time.after(self.fabric.random.uniform(0, 3), self._cancel)

    def _answered(self, op_id: str, op: str, session_id: str, command: Any) -> None:
        again_s = self.fabric.random.uniform(0.1, 1)
        match command:
            case gateway_events.AnswerOp(_, _, _, error):
                self.fabric.checks.answered(self, op_id, op, session_id, command)
                if error is None or error.code not in ("op_in_flight", "op_expired"):
                    self.done_ops += 1
                    self.used_ids[session_id] = op_id
                elif error.code == "op_expired":
                    self._cancel()
                self.fabric.time.after(again_s, self._wait)
            case gateway_events.RefuseOp(_, status, code) if status in (404, 410) or code == "op_cancelled":
                self.fabric.checks.refused(self, session_id)
                self.fabric.time.after(again_s, self._wait_for_the_end)
            case _:  # 409, 502 or 504: retry with the same op id
                self.fabric.time.after(again_s, lambda: self._op(op_id))

    def _wait_for_the_end(self) -> None:
        """Waits after a lost session, until its job ends."""
        row = self.row
        assert row is not None
        if row.ended_at is None and row.leased:
            self.fabric.time.after(2.0, self._wait)
        else:
            self._wait()
