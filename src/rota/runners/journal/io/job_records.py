"""What the database knows about a job that has a workspace."""

from dataclasses import dataclass
from uuid import UUID

from rota.io.postgres.database import Database
from rota.io.postgres.statements import Statements


@dataclass(frozen=True, slots=True)
class StoredJobRecords:
    """Implements `rota.interfaces.command_owners.JobRecords`."""

    database: Database
    job_id: UUID

    async def repeated_steps(self) -> set[str]:
        """See `JobRecords.repeated_steps`."""
        return {row["step"] for row in await self._statements.fetch("repeated_steps.sql", [self.job_id])}

    async def interrupted_runs(self) -> set[int]:
        """See `JobRecords.interrupted_runs`."""
        return {row["epoch"] for row in await self._statements.fetch("interrupted_runs.sql", [self.job_id])}

    @property
    def _statements(self) -> Statements:
        return Statements(self.database, "rota.runners.journal.io.sql")
