"""The shared state as the watchdog reads it, and the suspects that follow from it."""

import os
import threading
import time
from uuid import UUID

import pytest

from rota.model.ids import JobId
from rota.worker.io.leases.watchdog_process import (
    BUSY_TICKS,
    ENTRIES_MAX,
    ID_BYTES,
    STATE_BYTES,
    Snapshot,
    busy_threads,
    thread_ticks,
)
from rota.worker.io.leases.watchdog_state import WatchdogState

MAIN = 100
NONE: set[int] = set()


def job(number: int) -> JobId:
    return JobId(UUID(int=(1 << 120) + number))


def step(state: WatchdogState, job_id: JobId) -> None:
    state.memory[:ID_BYTES] = job_id.bytes


def read(state: WatchdogState) -> Snapshot:
    """Reads the state from its file descriptor, as the watchdog does after a kill."""
    return Snapshot.of(os.pread(state.descriptor, STATE_BYTES, 0))


def suspects(state: WatchdogState, *busy: int) -> set[str]:
    return read(state).suspects(set(busy), main=MAIN)


def ids(*numbers: int) -> set[str]:
    return {job(number).hex for number in numbers}


def test_there_is_no_suspect_when_nothing_runs() -> None:
    state = WatchdogState()
    assert suspects(state) == suspects(state, MAIN) == NONE
    assert state.stepping is None


def test_the_job_being_stepped_is_the_suspect_until_the_step_ends() -> None:
    state = WatchdogState()
    step(state, job(1))
    assert suspects(state) == suspects(state, MAIN) == ids(1)
    assert state.stepping == job(1).bytes
    state.words[0] = 0
    assert suspects(state) == suspects(state, MAIN) == NONE
    assert state.stepping is None


def test_the_job_in_the_busy_thread_is_the_suspect() -> None:
    state = WatchdogState()
    entries = [state.add(job(number), thread=200 + number) for number in (2, 3)]
    assert suspects(state, 203) == ids(3)
    step(state, job(1))
    assert suspects(state, MAIN) == ids(1)
    assert suspects(state, 203) == ids(3), "the job being stepped only waits for the GIL"
    assert suspects(state, 202, 203) == ids(2, 3)
    assert suspects(state, 202, 999) == NONE, "it may be a thread that some job has started"
    state.remove(entries[1])
    assert suspects(state, 203) == NONE, "the thread belongs to no job"
    assert state.add(job(4), thread=204) == entries[1], "the entry is reused"
    assert suspects(state, 204) == ids(4)


def test_there_is_no_suspect_if_the_event_loop_is_busy_between_steps() -> None:
    state = WatchdogState()
    state.add(job(2), thread=202)
    assert suspects(state, MAIN) == suspects(state, MAIN, 202) == NONE, "it may be a task that some job has started"


def test_all_executing_jobs_are_suspects_if_no_thread_is_busy() -> None:
    state = WatchdogState()
    state.add(job(2), thread=202)
    assert suspects(state) == NONE, "or it is a task that a coroutine has started"
    step(state, job(1))
    assert suspects(state) == ids(1, 2)


def test_a_job_in_a_child_process_is_listed_but_not_suspected() -> None:
    state = WatchdogState()
    step(state, job(1))
    state.add(job(5))
    assert suspects(state) == ids(1)
    assert read(state).children == [job(5).hex]


def test_there_is_no_suspect_while_the_entries_overflow() -> None:
    state = WatchdogState()
    step(state, job(0))
    entries = [state.add(job(number), thread=number) for number in range(1, ENTRIES_MAX + 1)]
    assert len(suspects(state)) == 1 + ENTRIES_MAX
    overflow = [state.add(job(number), thread=number) for number in (5000, 5001)]
    assert suspects(state) == suspects(state, MAIN) == NONE
    for entry in overflow:
        state.remove(entry)
    assert len(suspects(state)) == 1 + ENTRIES_MAX
    for entry in entries:
        state.remove(entry)
    assert suspects(state) == ids(0)


def test_the_file_descriptor_is_closed_with_the_object() -> None:
    state = WatchdogState()
    descriptor = state.descriptor
    del state
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(descriptor)


def test_a_thread_that_used_cpu_time_between_samples_is_busy() -> None:
    before = {1: 10, 2: 10, 3: 10}
    assert busy_threads(before, {1: 10, 2: 10 + BUSY_TICKS, 3: 10 + BUSY_TICKS - 1, 4: 99}) == {2}
    assert busy_threads({}, before) == NONE, "there was no sample"


def test_thread_cpu_time_is_read_from_proc() -> None:
    if not os.path.exists(f"/proc/{os.getpid()}/task"):
        assert thread_ticks(os.getpid()) == {}
        return
    found, ended = list[int](), threading.Event()

    def compute() -> None:
        found.append(threading.get_native_id())
        while not ended.is_set():
            sum(range(10_000))

    thread = threading.Thread(target=compute)
    before = thread_ticks(os.getpid())
    thread.start()
    try:
        gives_up_at = time.monotonic() + 60
        while thread_ticks(os.getpid()).get(found[0] if found else 0, 0) < BUSY_TICKS:
            assert time.monotonic() < gives_up_at
            time.sleep(0.01)
        assert found[0] in busy_threads({found[0]: 0, **before}, thread_ticks(os.getpid()))
    finally:
        ended.set()
        thread.join()
    assert thread_ticks(0) == {}
