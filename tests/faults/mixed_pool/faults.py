"""The faults of a mixed pool. To add one, write its script and declare what it may cost a job; see `Fault`."""

import contextlib
import functools
import itertools
import subprocess
import tempfile
from collections import Counter
from pathlib import Path

from tests.faults.mixed_pool.groups import Fault, Group
from tests.faults.mixed_pool.jobs import EXEC, RUNNER, TIMEOUT_S, Job, Style
from tests.faults.mixed_pool.machines import Machine
from tests.integration.object_servers import small_disk
from tests.runners.sessions import found_tools

FAULTS: list[Fault] = []
HANG = "exec /bin/sleep 3600"
CRASH = "kill -KILL $$"
STOPS = 3
STRIKES = 3
"""A machine rests when this many jobs have failed on it and succeeded elsewhere."""


def fault(*pools: str, **options):
    def register(script):
        FAULTS.append(Fault(script, pools, **options))
        return script

    return register


def has_old_and_new_ffmpeg() -> bool:
    return 0 < found_tools()[0].major <= 5


@functools.cache
def can_mount() -> bool:
    with tempfile.TemporaryDirectory() as folder, contextlib.suppress(OSError, subprocess.CalledProcessError):
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", folder], capture_output=True, check=True)
        subprocess.run(["umount", folder], check=True)
        return True
    return False


@fault(EXEC, RUNNER)
def missing_program(group: Group):
    machine = group.machine("missing")
    machine.program.unlink()
    machine.start()
    yield


@fault(EXEC, RUNNER, tries=1)
def deleted_program(group: Group):
    machine = group.machine("deleted")
    machine.start()
    machine.program.unlink()
    yield


@fault(EXEC)
def other_argument(group: Group):
    machine = group.machine("other")
    machine.argument = "length"
    machine.start()
    yield


@fault(RUNNER, tries=1)
def small_quota(group: Group):
    machine = group.machine("small")
    machine.settings["ROTA_RUNNER_QUOTA_MIB"] = "1"
    machine.start()
    yield


@fault(RUNNER, tries=1, is_possible=has_old_and_new_ffmpeg)
def older_ffmpeg(group: Group):
    machine = group.machine("older")
    machine.use(found_tools()[0])
    machine.start()
    yield


@fault(EXEC, RUNNER, tries=1)
def crash(group: Group):
    yield from fails_until_it_rests(group, group.machine("crashing"), CRASH)


@fault(EXEC, RUNNER, tries=1, limits=["call"])
def hang_until_the_call_times_out(group: Group):
    yield from fails_until_it_rests(group, group.machine("hanging"), HANG)


@fault(EXEC, RUNNER, tries=1, limits=["job", "step"])
def hang_until_the_job_times_out(group: Group):
    yield from fails_until_it_rests(group, group.machine("hanging"), HANG)


@fault(EXEC, RUNNER, tries=1, limits=["lease"])
def hang_until_the_job_stalls(group: Group):
    yield from fails_until_it_rests(group, group.machine("hanging"), HANG)


@fault(EXEC, RUNNER, tries=1, is_possible=can_mount)
def full_disk(group: Group):
    machine = group.machine("full")
    mount(group, machine.scratch, "size=64k")
    if group.plan.pool == RUNNER:
        machine.settings["ROTA_RUNNER_FLOOR_MIB"] = "0"
    machine.start()
    yield


@fault(EXEC, restarts=1, is_possible=can_mount)
def no_inodes(group: Group):
    machine = group.machine("inodes")
    mount(group, machine.scratch, "nr_inodes=1")
    machine.start()
    yield


@fault(EXEC, RUNNER, restarts=STOPS)
def orderly_stops(group: Group):
    machine = group.machine("stopping")
    machine.install(HANG)
    yield

    def most_visits() -> int:
        return max(Counter(machine.visitors()).values(), default=0)

    for stop in range(STOPS):
        machine.start()
        group.allow(lambda stop=stop: most_visits() > stop, at_most_s=TIMEOUT_S / 2)
        machine.stop()


@fault(EXEC, RUNNER, crowd=50)
def busy(group: Group):
    idle = group.machine("idle")
    idle.groups = ["other_jobs"]
    idle.start()
    yield
    group.outlast_timeouts()


@fault(EXEC, RUNNER, alone=True)
def absent(group: Group):
    group.starts_healthy = False
    yield
    group.outlast_timeouts()
    group.healthy.start()


@fault(EXEC, RUNNER, tries=1, alone=True)
def replaced(group: Group):
    old, new = group.machine("old"), group.machine("new")
    if (yield from fails_until_it_rests(group, old, CRASH)):
        old.stop()
        new.start()
        group.expect(lambda: old.name not in group.site.alerts(), "the alert of the replaced machine ends")


@fault(EXEC, tries=1, alone=True)
def repaired(group: Group):
    style = Style("none", check=False)
    group.site.declare(group.plan.name, EXEC, style)
    machine = group.machine("repaired")
    numbers = itertools.count(100)

    def has_returned() -> bool:
        group.site.enqueue_job(group.plan.name, EXEC, Job(next(numbers), style))
        return not rests(group, machine)

    if (yield from fails_until_it_rests(group, machine, "exit 1")):
        machine.install()
        group.site.sql("UPDATE rota.failing_machines SET trial_at = now() WHERE machine = %s RETURNING 1", machine.name)
        group.expect(has_returned, "the repaired machine returns, although all calls have check=False")


def mount(group: Group, folder: Path, options: str) -> None:
    group.site.stack.enter_context(small_disk(folder, f"{options},mode=700"))


def fails_until_it_rests(group: Group, machine: Machine, command: str):
    """The script of a machine that runs a command in place of each job. Returns whether the machine rests."""

    def has_enough_strikes() -> bool:
        good = {job_id for job, job_id in group.job_ids.items() if not job.is_bad}
        return len(good.intersection(machine.visitors())) >= STRIKES

    machine.install(command)
    machine.start()
    yield
    group.allow(has_enough_strikes)
    if command == HANG:
        group.outlast_timeouts()
    yield
    return has_enough_strikes() and group.expect(lambda: rests(group, machine), f"{machine.label} rests")


def rests(group: Group, machine: Machine) -> bool:
    query = "SELECT 1 FROM rota.failing_machines WHERE machine = %s AND resting_since IS NOT NULL"
    return bool(group.site.sql(query, machine.name))
