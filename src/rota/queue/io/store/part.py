"""The state that the parts of `Store` share."""

from rota.io.postgres.database import Database
from rota.model.ids import Holder
from rota.queue.conditions import ALL_QUEUES, Served
from rota.queue.io.statements import queue_statements
from rota.reflection.lazy_attribute import lazy_attribute
lazy from rota.queue.io.schedules import SqlSchedules
lazy from rota.queue.io.steps import SqlSteps
lazy from rota.queue.io.streams import SqlStreams


class StorePart:
    """The base of each part. `Store` describes the arguments."""

    def __init__(self, database: Database, *, holder: Holder | None = None, served: Served = ALL_QUEUES) -> None:
        self.served = served
        self.database = database
        self.holder = holder
        self._sql = queue_statements(database)

    @lazy_attribute
    def schedules(self) -> SqlSchedules:
        """The stored schedules."""
        return SqlSchedules(self._sql)

    @lazy_attribute
    def steps(self) -> SqlSteps:
        """The steps and signals of jobs."""
        return SqlSteps(self._sql, self.holder)

    @lazy_attribute
    def streams(self) -> SqlStreams:
        """The items that jobs emit."""
        return SqlStreams(self._sql, self.holder)
