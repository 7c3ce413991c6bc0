"""Histories that always run, because few seeds draw them. Add one here when a seed finds a fault."""

from typing import Final

from tests.conformance.reruns.histories import Fault, History, Retry
from tests.conformance.reruns.programs import Dependent, OnFailure, Program
from tests.conformance.reruns.recipes import (
    DAY,
    Approval,
    Auction,
    Checkout,
    Children,
    Import,
    Newsletter,
    Offer,
    Order,
    Reminders,
    Render,
    Review,
    Transfer,
    Trip,
)

IMPORT_FAILS: Final = (Fault("0:page-4"),)
IMPORT_FAILS_ONCE: Final = (Fault("0:page-4", times=1),)
HOTEL_FAILS: Final = (Fault("0:hotel"),)
SHIPPING_FAILS: Final = (Fault("0:ship"),)
IMPORT_LOSES_TRUNCATE: Final = (Fault("0:truncate", "meets a failover", times=1),)
DEBIT_IS_ROLLED_BACK: Final = (Fault("0:debit", "is rolled back", times=1),)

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
        History(IMPORT_FAILS_ONCE, duplicate=True, only_adds=True),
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
        History(IMPORT_LOSES_TRUNCATE),
    ),
    "a step that a failover has lost does not run after a later checkpoint": (
        Program((Import(0),)),
        History((*IMPORT_LOSES_TRUNCATE, *IMPORT_FAILS_ONCE)),
    ),
    "a step that a failover has lost does not run after a checkpoint between steps": (
        Program((Import(0, "between steps"),)),
        History((*IMPORT_LOSES_TRUNCATE, *IMPORT_FAILS_ONCE)),
    ),
    "a stopped run leaves no checkpoint after a lost step": (
        Program((Import(0),)),
        History((*IMPORT_LOSES_TRUNCATE, Fault("0:page-4", "times out", times=1))),
    ),
    "a stopped run leaves no checkpoint between steps after a lost step": (
        Program((Import(0, "between steps"),)),
        History((*IMPORT_LOSES_TRUNCATE, Fault("0:page-4", "times out", times=1))),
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
    "a debit that is rolled back runs again": (
        Program((Transfer(0),), is_plain=True),
        History(DEBIT_IS_ROLLED_BACK),
    ),
    "a debit that the global session rolls back fails the job": (
        Program((Transfer(0, "SQLAlchemy", passes_conn=False),), is_plain=True),
        History(DEBIT_IS_ROLLED_BACK),
    ),
    "a rollback is noticed although its run is cancelled": (
        Program((Transfer(0, "SQLAlchemy", passes_conn=False), Approval(1))),
        History((*DEBIT_IS_ROLLED_BACK, Fault("0:receipt", "is cancelled", times=1)), (Retry("plain"),)),
    ),
    "a join raises the failure of a child": (
        Program((Children(0),)),
        History((Fault("0:child-0"),)),
    ),
    "a replay does not repeat an enqueue": (
        Program((Reminders(0),)),
        History(),
    ),
    "an enqueue after a step that a failover has lost is not repeated": (
        Program((Reminders(0),)),
        History((Fault("0:open", "meets a failover", times=1),)),
    ),
    "a signal that has lost its race is refused": (
        Program((Offer(0, accepted_at=50), Approval(1, approved_at=60))),
        History(),
    ),
    "a lost race still refuses its signal after a retry": (
        Program((Offer(0, accepted_at=50),)),
        History((Fault("0:answer", "loses its lease", times=2),), (Retry(),)),
    ),
    "a retry from a deadline restarts its open race": (
        Program((Offer(0, accepted_at=50),)),
        History(retries=(Retry("from step", "0:closed"),), cancel_at=40),
    ),
    "a job that returns after a cancel is not done without a rolled-back step": (
        Program((Transfer(0, library="SQLAlchemy", passes_conn=False), Newsletter(1))),
        History((*DEBIT_IS_ROLLED_BACK, Fault("1:lookup-0", "is cancelled with its children", times=1))),
    ),
    "a race waits for the commit of a signal that was sent in time": (
        Program((Offer(0, accepted_at=40),)),
        History(slow_commits=True),
    ),
    "the loser of a race does not win after a retry": (
        Program((Review(0),)),
        History((Fault("0:settle"),), (Retry("from step", "0:reject"),), no_worker=range(10, 30)),
    ),
    "the plan names the steps of a parallel branch": (
        Program((Checkout(0),)),
        History((Fault("0:label"),), (Retry("from step", "0:label"),)),
    ),
    "a run that is stopped after a failover leaves no gap": (
        Program((Import(0), Trip(1))),
        History((*IMPORT_LOSES_TRUNCATE, Fault("1:flight", "times out", times=1))),
    ),
    "a cancel reaches the children that come later": (
        Program((Newsletter(0),), is_plain=True),
        History((Fault("0:lookup-0", "is cancelled with its children", times=1),)),
    ),
    "a cancelled job compensates, and a plain retry does not complete it": (
        Program((Order(0, paid_at=30),), compensates=True),
        History(retries=(Retry("plain"),), cancel_at=10),
    ),
    "a postponed step suspends the job": (
        Program((Render(0),)),
        History((Fault("0:render", "finds no slot"),)),
    ),
    "a merge that changes a field clears the checkpoint": (
        Program((Import(0, "without steps"),), key="merge"),
        History(IMPORT_FAILS_ONCE, duplicate=True),
    ),
    "a bulk retry skips a job whose work was undone": (
        Program((Trip(0),), OnFailure.UNDO_TASK),
        History(HOTEL_FAILS, (Retry("in bulk"),)),
    ),
    "retention keeps the dependent of a failed job": (
        Program((Trip(0),), dependent=Dependent()),
        History(HOTEL_FAILS, (Retry("plain", delay=2 * DAY),), retention=True),
    ),
}
