"""Stores the tasks that are sent inside kombu's `Producer.batch()` in one commit. It needs kombu 5.7."""

from contextvars import copy_context
from typing import Any, Final

from kombu.exceptions import BatchPublishError, OperationalError
from kombu.utils.functional import retry_over_time

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.messages import Envelope
from rota.errors import DatabaseAway
from rota.io import tracing
from rota.queue.job import NewJob

PAYLOAD_CHARS_MAX: Final = 16 * 1024 * 1024
"""A batch of large messages is flushed at this size, so that its statement stays far below the command timeout."""
_RETRY_POLICY: Final = ("max_retries", "interval_start", "interval_step", "interval_max")


class FlushError(BatchPublishError, OperationalError):
    """Both kombu's error for a batch, and the one that Celery documents for a send during an outage."""


class PublishBatch:
    """The unsent tasks of one thread's outermost block. kombu handles nesting, and refuses sends after `discard`."""

    def __init__(self, channel: Any, broker: Broker, max_size: int) -> None:
        self.channel = channel
        self._options = channel.connection.client.transport_options
        self._broker = broker
        self._max_size = max_size
        self._context, self._baggage = copy_context(), _baggage()
        self._jobs: list[NewJob] = []
        self._chars = 0
        self._error: BaseException | None = None

    def publish(self, message: Envelope, **options: Any) -> None:
        """Routes a message, and flushes if the batch is full."""
        self._check_usable()
        jobs: list[NewJob] = []
        # All jobs of a flush get the OpenTelemetry baggage of the first send.
        buffer = jobs if _baggage() == self._baggage else None
        self.channel.basic_publish(message, buffer=buffer, **options)
        self._jobs += jobs
        self._chars += sum(len(job.payload) for job in jobs)
        if len(self._jobs) >= self._max_size or self._chars >= PAYLOAD_CHARS_MAX:
            self.flush()

    def flush(self) -> None:
        """Stores all unsent tasks or none."""
        self._check_usable()
        # kombu copies the retry policy of each send into the transport options.
        policy = {"max_retries": 0} | {name: self._options[name] for name in _RETRY_POLICY if name in self._options}
        try:
            self._context.run(retry_over_time, self._broker.enqueue_many, DatabaseAway, [self._jobs], **policy)
        except BaseException as error:
            self._error = error
            # After a `DatabaseAway`, kombu would repeat only the last send.
            if isinstance(error, DatabaseAway):
                raise FlushError(f"A flush has stored either all its tasks or none: {error}") from error
            raise
        self.discard()

    def discard(self) -> None:
        """Drops the unsent tasks."""
        self._jobs, self._chars = [], 0

    close = discard

    def _check_usable(self) -> None:
        if self._error is not None:
            raise FlushError("An earlier flush of this batch has failed. Begin a new batch.") from self._error


def _baggage() -> str | None:
    return None if tracing.tracer() is None else tracing.current_baggage()
