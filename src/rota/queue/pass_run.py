"""The payload of a periodic task. Declaring any task needs it, but not the cron library."""

from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, slots=True)
class PassRun:
    """The payload of a task that `@app.cron` or `@app.every` runs.

    Attributes:
        due_at: The scheduled time of this run, however late it starts. For a manual run, the time of the request.
    """

    due_at: datetime
