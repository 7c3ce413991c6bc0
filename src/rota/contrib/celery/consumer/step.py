"""The bootstep that connects Celery's consumer to the sidecar. The transport adds it to every worker."""

import logging
import os
import threading
from contextlib import suppress
from functools import partial
from typing import Any, Final

from celery import bootsteps
from celery.utils.nodenames import worker_direct
from celery.worker import state as worker_state
from kombu.utils import json as kombu_json

from rota.app.ignored import log_ignored
from rota.contrib.celery import passwords, settings, versions
from rota.contrib.celery.broker import broker_of, is_rota
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.consumer.deliveries import Deliveries
from rota.contrib.celery.consumer.link import Link
from rota.contrib.celery.consumer.shared_pool import PoolClient
from rota.contrib.celery.messages import queue_name
from rota.contrib.celery.messaging import bus
from rota.contrib.celery.messaging.channel import MAILBOXES
from rota.contrib.celery.worker import chart, housekeeping
from rota.contrib.celery.worker.node import Node
from rota.io.logs.log import get_logger
from rota.io.logs.sources import log_sources
from rota.tasks.io.foreign_tasks import celery_signature

WAIT_S: Final = 0.2
"""The longest wait for the sidecar between two checks for a shutdown."""

log = get_logger("rota.worker")


class Rota(bootsteps.StartStopStep):
    """Celery stops and starts this step again after a connection error. The sidecar lives as long as the worker."""

    requires = ("celery.worker.consumer.tasks:Tasks",)

    def include_if(self, consumer: Any) -> bool:
        """Leaves alone the workers of other brokers."""
        return is_rota(consumer.app.connection_for_read())

    def create(self, consumer: Any) -> None:
        """Starts the sidecar, which then loads while Celery starts its pool."""
        celery, self._consumer = consumer.app, consumer
        versions.check(versions.OF_WORKERS)
        settings.check(celery)
        passwords.hide_in_replies()
        self._broker, mailbox = broker_of(celery.connection_for_read()), celery.control.mailbox
        self._select_queues(celery)
        _ = self._broker.app.target  # It raises if no database is set.
        exchange = mailbox.exchange.name if celery.conf.worker_enable_remote_control else None
        self._mailbox = mailbox.get_queue(consumer.hostname).name
        MAILBOXES.setdefault(self._mailbox, None)
        self._link = link = Link(self._broker.app.settings, node=consumer.hostname, exchange=exchange)
        self._deliveries = Deliveries(consumer, self._broker, link)
        self._channel: Any = None
        self._wanted: object = None
        self._queues: dict[str, str] = {}
        self._roles: dict[str, str] = {}
        self._signatures: dict[str, str] = {}
        self._commands: list[str] = []
        self._replies: list[protocol.Publish] | None = None
        self._is_ready, self._stopping = False, threading.Event()
        bus.RELAYS[os.getpid(), self._broker] = self._publish
        self._broker.in_sidecar = PoolClient(link.address, link.secret).fetch

    def _publish(self, exchange: str | None, key: str, envelope: str) -> None:
        send = self._link.send if exchange or self._replies is None else self._replies.append
        send(protocol.Publish(exchange, key, envelope))

    def _select_queues(self, celery: Any) -> None:
        queues, names = celery.amqp.queues, chart.queues(celery, self._broker.app.settings)
        served = names or list(queues.consume_from)
        for name in set(names).difference(queues, queues.aliases):
            queues.add(queues.new_missing(name))
        # Before Celery 5.7, looking up the tasks' routes would add their queues to a worker without a selection.
        queues.select(served)
        settings.check_queues(celery, list(map(queue_name, served)))
        if celery.conf.worker_direct:
            queues.select_add(worker_direct(self._consumer.hostname))

    def start(self, consumer: Any) -> None:
        """Hooks into the consumer's loop, once the sidecar has reached the database."""
        self._channel, self._wanted = consumer.task_consumer.channel, None
        self._channel.on_settled, consumer.connection.transport.wait = self._deliveries.on_settled, self._wait
        if not self._is_ready:
            self._start_once(consumer)

    def _start_once(self, consumer: Any) -> None:
        log_sources()
        log_ignored(self._broker.app, runs_tasks=False)
        for name, reason in settings.ignored_by_celery_worker(
            consumer.app, self._broker.options, self._broker.app.settings
        ):
            log.warning("a Celery setting is not honoured", setting=name, reason=reason)
        self._update([queue.name for queue in consumer.task_consumer.queues])
        while not self._is_ready:
            worker_state.maybe_shutdown()
            self._read_ready([self._link.control], WAIT_S)
        node = Node(consumer.app, self._broker, consumer.hostname, consumer.controller.concurrency)
        loops = [(self._deliveries.watch_shutdown, 0.0)]
        housekeeping.start(
            node, loops, self._stopping, queues=lambda: self._queues, eventer=lambda: consumer.event_dispatcher
        )
        if consumer.pool.is_green:
            # The consumer's own greenlet blocks while the pool is full.
            consumer.pool.spawn_n(self._serve_control)

    def register_with_event_loop(self, _consumer: Any, hub: Any) -> None:
        """Celery calls this for all pools but gevent and eventlet."""
        hub.on_tick.add(self._tick)
        hub.add_reader(self._link.tasks, self._read, self._link.tasks)
        hub.add_reader(self._link.control, self._read_ready, [self._link.control], 0)

    def stop(self, consumer: Any) -> None:
        """Gives back the prefetched tasks. Running ones keep their leases."""
        self._channel, self._queues = None, {}
        if consumer.hub is not None:
            consumer.hub.on_tick.discard(self._tick)
            consumer.hub.remove(self._link.tasks)
            consumer.hub.remove(self._link.control)
        self._deliveries.drop_prefetched()
        self._link.send(protocol.Drain())

    def shutdown(self, consumer: Any) -> None:
        """Ends the sidecar. If a thread is still running a task, the sidecar stays until this process exits."""
        self._stopping.set()
        self._deliveries.watch_shutdown()
        self._broker.in_sidecar = None
        bus.RELAYS.pop((os.getpid(), self._broker), None)
        if self._link.is_open and (consumer.pool.uses_semaphore or not self._deliveries.has_running()):
            self._link.close()

    def info(self, consumer: Any) -> dict[str, Any]:
        """Replaces the broker's entry in `inspect stats`, whose host name is the whole URL with its password."""
        shown = {"hostname": self._broker.app.target.shown, "transport": "rota", "alternates": []}
        return {
            "broker": {name: value for name, value in consumer.conninfo.info().items() if name != "password"} | shown
        }

    def _tick(self) -> None:
        if self._channel is not None:
            self._update(self._channel.consumed)
        if self._commands and not self._consumer.pool.is_green:
            self._run_commands()

    def _update(self, queues: list[str]) -> None:
        """Tells the sidecar of any change in the worker's queues, tasks or size."""
        consumer = self._consumer
        # An older gevent pool counts only its busy greenlets.
        size = None if consumer.pool.is_green else consumer.pool.num_processes
        concurrency = consumer.controller.max_concurrency or size or consumer.pool.limit
        window = self._channel.qos.prefetch_count
        if (wanted := (queues, len(consumer.strategies), window, concurrency)) == self._wanted:
            return
        self._wanted = wanted
        order = settings.queue_order(consumer.app)
        self._queues = {queue_name(name): name for name in (order or list)(queues) if not name.endswith(".pidbox")}
        for kind in consumer.strategies.keys() - self._roles.keys():
            self._roles[kind] = settings.kind_options(consumer.app.tasks[kind])["queue"]
            self._signatures[kind] = celery_signature(consumer.app.tasks[kind]).as_json()
        if consumer.app.conf.get("worker_disable_prefetch"):
            window = concurrency
        once = frozenset(kind for kind in self._roles if _starts_once(consumer.app.tasks.get(kind)))
        self._link.send(
            protocol.Consume(
                list(self._queues),
                self._roles,
                window,
                concurrency,
                consumer.pool.is_green,
                order is not None,
                once,
                self._signatures,
            )
        )

    def _wait(self, timeout_s: float) -> bool:
        """Serves a worker without an event loop."""
        self._tick()
        link = self._link
        self._read_ready([link.tasks] if self._consumer.pool.is_green else [link.control, link.tasks], timeout_s)
        return True

    def _serve_control(self) -> None:
        with suppress(OSError):  # The shutdown has closed the socket.
            while self._link.is_open:
                self._read_ready([self._link.control], WAIT_S)
                self._run_commands()

    def _read_ready(self, descriptors: list[int], timeout_s: float) -> None:
        for descriptor in self._link.ready(descriptors, timeout_s):
            self._read(descriptor)

    def _read(self, descriptor: int) -> None:
        for message in self._link.receive(descriptor):
            match message:
                case protocol.Deliver():
                    self._deliver(message)
                case protocol.Command():
                    self._commands.append(message.envelope)
                case protocol.Stop():
                    self._deliveries.stop(message.tag)
                case protocol.Log():
                    logging.getLogger(message.name).log(message.level, "%s", message.text)
                case protocol.Ready():
                    self._is_ready = True

    def _deliver(self, job: protocol.Deliver) -> None:
        pool = self._consumer.pool
        if not (pool.uses_semaphore or pool.is_green):
            # The solo pool has just run the previous task in this thread.
            self._read_ready([self._link.control], 0)
            self._run_commands()
        worker_state.maybe_shutdown()
        if (queue := self._queues.get(job.queue)) is None:
            self._link.send(protocol.Ended(job.tag, started=False))
        else:
            self._deliveries.receive(job, partial(self._channel.deliver, queue=queue))

    def _run_commands(self) -> None:
        while self._commands and (channel := MAILBOXES.get(self._mailbox)) and channel.consumed:
            self._replies = replies = list[protocol.Publish]()
            try:
                channel.deliver(kombu_json.loads(self._commands.pop(0)), self._mailbox)
                self._apply_deferred()
            finally:
                self._replies = None
                for reply in replies:
                    self._link.send(reply)

    def _apply_deferred(self) -> None:
        """Puts a command into effect before its reply. `cancel_consumer` leaves that to the loop, which may be busy."""
        self._consumer.perform_pending_operations()
        for call in filter(None, self._consumer.hub._pop_ready() if self._consumer.hub else ()):
            call()
        if self._channel is not None:
            self._update(self._channel.consumed)


def _starts_once(task: Any) -> bool:
    """Returns whether a task must not run twice, and waits for nothing but a slot."""
    return task is not None and task.Strategy == settings.DEFAULT_STRATEGY and not (task.acks_late or task.rate_limit)
