"""Sends a remote control command to Celery's workers, and answers it from the database for Rota's."""

import base64
import json
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any, Final

from kombu import Exchange, Queue, matcher, serialization
from kombu.utils.encoding import ensure_bytes

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.messages import JSON, Envelope, queue_name
from rota.contrib.celery.messaging import bus
from rota.contrib.celery.remote_control import control
from rota.errors import SettingsError
from rota.formats.hints import ROTA
from rota.queue.declarations.queues import WEBHOOK_QUEUE
from rota.queue.fleet.liveness import SEEN_EVERY_S

ANSWERS_S: Final = 2 * SEEN_EVERY_S
"""How long after its last registration a `rota worker` still counts as answering."""
NEED_CELERYS_WORKER: Final = frozenset(
    {
        "add_consumer",
        "autoscale",
        "cancel_consumer",
        "pool_grow",
        "pool_restart",
        "pool_shrink",
        "rate_limit",
        "revoke_by_stamped_headers",
        "shutdown",
        "time_limit",
    }
)
"""The commands that raise an error if only Rota's workers would get them."""


def send(broker: Broker, exchange: str, envelope: Envelope, celery_apps: Sequence[Any]) -> None:
    """Sends a command. If it asks for replies, they can then be read from `bus.REPLIES`."""
    command = _decode(envelope, envelope["content-type"])
    method, arguments, done = command["method"], command["arguments"], None
    if method in ("revoke", "terminate"):
        done = {"ok": control.revoke(broker, {"terminate": method == "terminate", **arguments}, celery_apps)}
    nodes = [row for row in bus.store(broker, exchange, "", envelope) if _is_for(row["node"], command)]
    workers = [row for row in nodes if row["is_worker"]]
    # It is the only command that celery beat answers.
    awaited = [row["node"] for row in (nodes if method == "ping" else workers)]
    if method in NEED_CELERYS_WORKER and not workers and _rota_nodes(broker, command, awaited):
        raise SettingsError(
            f"The remote control command {method!r} needs celery worker, but only rota worker is running. "
            f"For that, use {ROTA} jobs, {ROTA} pause or {ROTA} limit."
        )
    if "reply_to" not in command:
        return
    hosts = _rota_nodes(broker, command, awaited)
    answers: dict[str, Any] = {
        node: done or _answer(broker, command, node, host, celery_apps) for node, host in hosts.items()
    }
    served = [(row["node"], row["queues"]) for row in workers] + [(node, hosts[node]["queues"]) for node in hosts]
    if method == "scheduled":
        for node, job in _scheduled(broker, served, None):
            # Celery gives the timer of every task this priority.
            entry = {"eta": job["run_after"].isoformat(), "priority": 6, "request": _info(job, node)}
            answers.setdefault(node, []).append(entry)
    elif method == "query_task":
        for node, job in _scheduled(broker, served, list(map(str, arguments["ids"]))):
            answers.setdefault(node, {})[job["task_id"]] = ["scheduled", _info(job, node)]
    address = "{routing_key}.{exchange}".format(**command["reply_to"])
    template = envelope | {"headers": {"ticket": command["ticket"]}}
    bus.REPLIES[address] = Replies(broker, address, template, awaited, answers)


class Replies:
    """The replies to one command.

    Args:
        template: A reply with any body.
        awaited: The node of each `celery worker` that got the command.
        answers: What the database says for each node. It is added to that node's own reply.
    """

    def __init__(
        self, broker: Broker, address: str, template: Envelope, awaited: list[str], answers: Mapping[str, Any]
    ) -> None:
        self._broker, self._address, self._template, self._awaited = broker, address, template, awaited
        self._answers = {node: answer for node, answer in answers.items() if answer is not None}
        self._received = deque[Envelope]()

    def next(self, *, is_last: bool) -> Envelope | None:
        """Returns the next reply, if there is one. Raises `TimeoutError` once all nodes have replied."""
        if self._awaited and not self._received:
            ticket = self._template["headers"]["ticket"]
            self._received.extend(
                one for one in bus.receive(self._broker, self._address) if one["headers"]["ticket"] == ticket
            )
        if self._received:
            return self._with_answer(self._received.popleft())
        if is_last:
            self._awaited.clear()
        for node in sorted(self._answers.keys() - self._awaited):
            return _with_body(self._template, {node: self._answers.pop(node)})
        if not self._awaited:
            raise TimeoutError
        return None

    def _with_answer(self, envelope: Envelope) -> Envelope:
        ((node, reply),) = _decode(envelope, self._template["content-type"]).items()
        if node in self._awaited:
            self._awaited.remove(node)
        match reply, self._answers.pop(node, None):
            case list(), list() as answer:
                return _with_body(envelope, {node: reply + [one for one in answer if one not in reply]})
            case dict(), dict() as answer:
                return _with_body(envelope, {node: answer | reply})
        return envelope

    def pause_s(self, waited_s: float) -> float:
        """Returns the time until the next poll."""
        return min(0.005 + waited_s / 4, bus.POLL_S)

    def close(self) -> None:
        """Stops waiting. Late replies expire."""
        self._awaited.clear()


def _is_for(node: str, command: Mapping[str, Any]) -> bool:
    if command["destination"]:
        return node in command["destination"]
    return not (command["pattern"] and command["matcher"]) or bool(
        matcher.match(node, command["pattern"], command["matcher"])
    )


def _rota_nodes(broker: Broker, command: Mapping[str, Any], others: Sequence[str]) -> dict[str, Any]:
    """Returns the rows of hosts.sql by node. A host also answers to any worker's name that no other process has."""
    hosts = {row["host"]: row for row in broker.fetch("hosts.sql", ANSWERS_S)}
    return {
        node: host
        for node in command["destination"] or [f"celery@{name}" for name in hosts]
        if (host := hosts.get(node.rpartition("@")[2])) and _is_for(node, command)
        if node.startswith("celery@") or not (node in others or node.startswith("celerybeat@"))
    }


def _answer(broker: Broker, command: Mapping[str, Any], node: str, host: Any, celery_apps: Sequence[Any]) -> Any:
    """Returns the reply of a host's `rota worker` processes, or None if they have none."""
    arguments = command["arguments"]
    match command["method"]:
        case "registered":
            return [kind for kind in host["kinds"] if not kind.startswith(("celery.", "rota."))]
        case "active":
            return [_info(job, node, safe=arguments.get("safe")) for job in broker.fetch("active.sql", host["host"])]
        case "query_task":
            jobs = [job for job in broker.fetch("active.sql", host["host"]) if job["task_id"] in arguments["ids"]]
            return {job["task_id"]: ["active", _info(job, node)] for job in jobs}
        case "active_queues":
            known = {queue_name(name): queue for app in celery_apps for name, queue in app.amqp.queues.items()}
            names = sorted(name for name in set(host["queues"]) if name != WEBHOOK_QUEUE or name in known)
            return [known.get(name, Queue(name, Exchange(name), name)).as_dict(recurse=True) for name in names]
    return {"ping": {"ok": "pong"}, "reserved": [], "scheduled": []}.get(command["method"])


def _scheduled(broker: Broker, served: Sequence[tuple[str, list[str]]], ids: list[str] | None) -> list[tuple[str, Any]]:
    """Returns each job that waits for its time, with the first node that serves its queue."""
    nodes = {queue: node for node, queues in reversed(served) for queue in queues}
    return [(nodes[job["queue"]], job) for job in broker.fetch("scheduled.sql", list(nodes), ids)]


def _info(job: Mapping[str, Any], node: str, *, safe: bool | None = None) -> dict[str, Any]:
    arguments = {name: job[name] if safe else json.loads(job[name]) for name in ("args", "kwargs")}
    route = {"exchange": "", "routing_key": job["queue"], "priority": abs(job["priority"]), "redelivered": False}
    return {
        "id": job["task_id"],
        "name": job["kind"],
        "type": job["kind"],
        **arguments,
        "hostname": node,
        "time_start": job["started_at"] and job["started_at"].timestamp(),
        "acknowledged": job["acknowledged"],
        "delivery_info": route,
        "worker_pid": None,
    }


def _decode(envelope: Envelope, accepted: str) -> Any:
    body, accept = base64.b64decode(envelope["body"]), [accepted, JSON]
    return serialization.loads(body, envelope["content-type"], envelope["content-encoding"], accept=accept)


def _with_body(envelope: Envelope, value: Any) -> Envelope:
    _, encoding, body = serialization.dumps(value, serialization.registry.type_to_name[envelope["content-type"]])
    return envelope | {"body": base64.b64encode(ensure_bytes(body)), "content-encoding": encoding}
