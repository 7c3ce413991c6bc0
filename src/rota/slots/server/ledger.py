"""Counts the slots of one waitgroup that are in use, in total and by service. This module is pure.

A slot is in use from its offer until the offer ends or the command's processes are dead. The ledger never hands out
more slots than exist, and never releases one that was not taken. If a reload shrinks the waitgroup, more slots than
exist may be in use until enough commands have ended.
"""


class Ledger:
    """The slot counts of a waitgroup with `processes` slots (at least 1)."""

    __slots__ = ("by_service", "in_use", "processes")

    def __init__(self, processes: int) -> None:
        assert processes >= 1, processes
        self.processes = processes
        self.in_use = 0
        self.by_service: dict[str, int] = {}  # Only services that hold a slot.

    @property
    def free(self) -> int:
        """The number of free slots."""
        return max(0, self.processes - self.in_use)

    def take(self, service: str) -> None:
        """Reserves one slot."""
        assert self.in_use < self.processes, "no slot is free"
        self.in_use += 1
        self.by_service[service] = self.by_service.get(service, 0) + 1

    def give_back(self, service: str) -> None:
        """Releases one slot."""
        left = self.by_service[service] - 1
        if left:
            self.by_service[service] = left
        else:
            del self.by_service[service]
        self.in_use -= 1
