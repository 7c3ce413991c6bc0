"""The state that the parts of `Store` share."""

from rota.io.postgres.database import Database
from rota.model.ids import Holder
from rota.queue.conditions import ALL_QUEUES, Served
from rota.queue.io.schedules import SqlSchedules
from rota.queue.io.statements import queue_statements
from rota.queue.io.steps import SqlSteps
from rota.queue.io.streams import SqlStreams


class StorePart:
    """The base of each part. `Store` describes the arguments."""

    def __init__(self, database: Database, *, holder: Holder | None = None, served: Served = ALL_QUEUES) -> None:
        self.served = served
        self.database = database
        self.holder = holder
        self._sql = queue_statements(database)
        self.schedules = SqlSchedules(self._sql)
        self.steps = SqlSteps(self._sql, holder)
        self.streams = SqlStreams(self._sql, holder)

    @property
    def _served(self) -> tuple[tuple[str, ...] | None, tuple[str, ...] | None]:
        return self.served.queues, self.served.guests
