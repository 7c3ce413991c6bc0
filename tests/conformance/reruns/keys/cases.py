"""Requests that always run, because few seeds draw them. Add a case here when a seed finds a fault."""

from typing import Final

from tests.conformance.reruns.keys.histories import LATER, History, Program, Request

FIRST: Final = Request(0)

CASES: Final = {
    "a newer version waits for a running one": (
        Program("replace"),
        History((FIRST, Request(10, in_a_run=True))),
    ),
    "a newer version waits for a sleeping one": (
        Program("debounce", "sleeps after a step"),
        History((FIRST, Request(10)), failing_writes=(2,)),
    ),
    "two jobs of a queued key do not run at once": (
        Program("queued", is_plain=True),
        History((FIRST, Request(10, in_a_run=True))),
    ),
    "a job waits for the commit of a dropped duplicate": (
        Program("queued"),
        History((FIRST, Request(0, "transaction"))),
    ),
    "a job that is stopping does not swallow a request": (
        Program("open"),
        History((FIRST, Request(10, "cancel and enqueue", in_a_run=True))),
    ),
    "a dropped request raises the priority": (
        Program("queued"),
        History((Request(0, priority=30), Request(0, priority=50))),
    ),
    "a merge that changes a field starts the job again": (
        Program("merge"),
        History((FIRST, Request(10)), failing_writes=(2,)),
    ),
    "a batch waits for the holder of a key": (
        Program("open", "sleeps after a step"),
        History((FIRST, Request(10, "batch"))),
    ),
    "a bulk retry skips an outdated version": (
        Program("replace"),
        History((FIRST, Request(30)), failing_writes=(0, 1)),
    ),
    "the results of a batch are complete or gone": (
        Program("queued"),
        History((Request(0, "batch"),), failing_writes=(0, 1)),
    ),
    "the deleted holder of a forever key can be joined": (
        Program("forever"),
        History((FIRST, Request(LATER, "join"))),
    ),
    "a job that joins its key's next job ends": (
        Program("replace", "joins its key's next job"),
        History((FIRST,)),
    ),
}
