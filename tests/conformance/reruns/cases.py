"""Histories that always run, because few seeds draw them. Add one here when a seed finds a fault."""

from typing import Final

from tests.conformance.reruns.histories import Fault, History, Retry
from tests.conformance.reruns.programs import Dependent, OnFailure, Program
from tests.conformance.reruns.recipes import DAY, Approval, Auction, Children, Import, Offer, Order, Trip

IMPORT_FAILS: Final = (Fault("0:page-4"),)
IMPORT_FAILS_ONCE: Final = (Fault("0:page-4", times=1),)
HOTEL_FAILS: Final = (Fault("0:hotel"),)
SHIPPING_FAILS: Final = (Fault("0:ship"),)

CASES: Final = {
    "a plain retry resumes at the checkpoint": (
        Program((Import(0),)),
        History(IMPORT_FAILS, (Retry("plain"),)),
    ),
    "a restart clears the checkpoint": (
        Program((Import(0),)),
        History(IMPORT_FAILS, (Retry("restart"),)),
    ),
    "a retry from an earlier step clears the checkpoint": (
        Program((Import(0),)),
        History(IMPORT_FAILS, (Retry("from step", "0:truncate"),)),
    ),
    "a retry from a later step keeps the checkpoint": (
        Program((Import(0, "between steps"), Trip(1))),
        History((Fault("1:hotel"),), (Retry("from step", "1:flight"),)),
    ),
    "a replacing duplicate clears the checkpoint": (
        Program((Import(0, "without steps"),), key="replace"),
        History(IMPORT_FAILS_ONCE, duplicate=True),
    ),
    "a debounced duplicate clears the checkpoint": (
        Program((Import(0, "without steps"),), key="debounce"),
        History(IMPORT_FAILS_ONCE, duplicate=True),
    ),
    "a merge and Again keep the checkpoint": (
        Program((Import(0, "with Again"),), key="merge"),
        History(IMPORT_FAILS_ONCE, duplicate=True),
    ),
    "an interrupted undo needs a choice": (
        Program((Order(0),), OnFailure.UNDO_STEPS),
        History((*SHIPPING_FAILS, Fault("0:charge-undo", "times out")), (Retry("plain"),)),
    ),
    "an undo that has lost its lease needs a choice": (
        Program((Order(0),), OnFailure.UNDO_STEPS),
        History((*SHIPPING_FAILS, Fault("0:charge-undo", "loses its lease")), (Retry("plain"),)),
    ),
    "the plan names an on_failure job": (
        Program((Trip(0),), OnFailure.UNDO_TASK),
        History(HOTEL_FAILS, (Retry("plain"),)),
    ),
    "the plan names a job that except has enqueued": (
        Program((Trip(0),), OnFailure.UNDO_ENQUEUE),
        History(HOTEL_FAILS, (Retry("plain"),)),
    ),
    "the plan names the signals that a restart discards": (
        Program((Order(0),), OnFailure.UNDO_STEPS),
        History(SHIPPING_FAILS, (Retry("restart"),)),
    ),
    "a restart can keep the signals": (
        Program((Order(0),), OnFailure.UNDO_STEPS),
        History(SHIPPING_FAILS, (Retry("restart", keep_signals=True),)),
    ),
    "a retry from the second call of a race repeats the whole race": (
        Program((Offer(0, sleep_first=True),)),
        History((Fault("0:answer"),), (Retry("from step", "0:accepted"),)),
    ),
    "a suspended job can be retried from the second call of a race": (
        Program((Auction(0, sleep_first=True),)),
        History(retries=(Retry("from step", "0:bid-1"),), impatient_at=40),
    ),
    "a dependent keeps its time": (
        Program((Trip(0),), dependent=Dependent(start=3 * DAY)),
        History(HOTEL_FAILS, (Retry("plain"),)),
    ),
    "a dependent keeps its deadline": (
        Program((Trip(0),), dependent=Dependent(within=55)),
        History(HOTEL_FAILS, (Retry("plain", delay=60),)),
    ),
    "the plan names a newer job": (
        Program((Import(0, "without steps"),), key="replace"),
        History(IMPORT_FAILS, newer_job=True),
    ),
    "the plan of a job with steps names a newer job": (
        Program((Import(0),), key="replace"),
        History(IMPORT_FAILS, newer_job=True),
    ),
    "a step that a failover has lost does not run after a later one": (
        Program((Import(0), Approval(1))),
        History((Fault("0:truncate", "meets a failover", times=1),)),
    ),
    "a step that a failover has lost does not run after a later checkpoint": (
        Program((Import(0),)),
        History((Fault("0:truncate", "meets a failover", times=1), *IMPORT_FAILS_ONCE)),
    ),
    "a step that a failover has lost does not run after a checkpoint between steps": (
        Program((Import(0, "between steps"),)),
        History((Fault("0:truncate", "meets a failover", times=1), *IMPORT_FAILS_ONCE)),
    ),
    "a job replays after a failover has lost a spawn": (
        Program((Children(0),)),
        History((Fault("0:child-1", "meets a failover", times=1),)),
    ),
    "a late worker gets all bids that came in time": (
        Program((Auction(0, sleep_first=True),)),
        History(no_worker=range(10, 60)),
    ),
    "a late worker gets no late bid": (
        Program((Auction(0),)),
        History(no_worker=range(10, 60)),
    ),
    "a late worker gets no late signal": (
        Program((Offer(0, accepted_at=50),)),
        History(no_worker=range(60)),
    ),
}
