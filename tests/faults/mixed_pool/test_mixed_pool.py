"""The same jobs run on a pool of healthy, idle machines and on a mixed one, and end in the same way.

Each pool has a database, two workers, a gateway, exec servers and runners. For each job, Rota promises:

- If it succeeds on the healthy pool, it succeeds on the mixed one, with the same result.
- Bad input fails on both, and is not passed around without end.
- Its sessions are charged once.
- A busy or absent machine neither starts it again nor uses a try, however long the wait is beside the timeout.
- An orderly stop starts it again, but uses no try. A server that refuses the call does neither.
- Any other broken machine can cost it one try, because a failure alone does not show whose fault it is. So a job
  succeeds only if it has more tries than there are broken machines, as it has here.

Two things are left to the task. A command that hangs needs a timeout. A command that really ran and failed with
`check=False` is the task's to judge: these tasks raise an error, and are retried.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from tests.faults.mixed_pool.faults import FAULTS
from tests.faults.mixed_pool.groups import Group, Plan
from tests.faults.mixed_pool.jobs import EXEC, LIMITS, MAX_TRIES, RUNNER, Job, Outcome, Style, draw_jobs
from tests.faults.mixed_pool.machines import ExecServer, Runner
from tests.faults.mixed_pool.sites import site_of
from tests.integration.programs import until
from tests.postgres_servers import unavailable
from tests.runners.sessions import found_tools

pytestmark = [pytest.mark.ci, pytest.mark.timeout(900)]
GROUPS_OF_A_POOL = 4
THREADS = 4
"""How many machines start at once, and how many jobs the healthy pool gets at once."""


@pytest.mark.parametrize("pool", [EXEC, RUNNER])
def test_each_fault_once(compare, seed, pool):
    """A crash is combined with a busy machine, for which the retries then wait."""
    by_name = {fault.name: fault for fault in FAULTS}
    groups = {name: [fault] for name, fault in by_name.items()}
    groups["crash"].append(by_name["busy"])
    compare(Random(seed), [(pool, faults) for faults in groups.values() if pool in faults[0].pools])


@pytest.mark.soak
def test_drawn_faults(compare, seed):
    random, choices = Random(seed), []
    for pool in (EXEC, RUNNER):
        faults = [fault for fault in FAULTS if pool in fault.pools]
        for first in random.sample(faults, GROUPS_OF_A_POOL):
            if first.alone or random.random() < 0.2:
                choices.append((pool, [first]))
                continue
            second = random.choice([fault for fault in faults if fault.combines_with(first)])
            choices.append((pool, sorted([first, second], key=FAULTS.index)))
    compare(random, choices)


@pytest.fixture
def compare(default_server, tmp_path, seed):
    """Runs a group of jobs for each pool and list of faults, and fails with the differences."""
    if not found_tools() or found_tools()[-1].major < 7:
        unavailable("ffmpeg8", "no recent ffmpeg is installed")

    lines = []

    def run_on(play, plans):
        started_at = time.monotonic()
        database = default_server.database(template=default_server.template())
        with database as dsn, site_of(dsn, tmp_path / play.__name__) as site:
            found = play(site, plans)
        print(f"The {play.__name__} pool took {time.monotonic() - started_at:.0f} s.")
        lines.extend(f"A worker of the {play.__name__} pool logged: {line}" for line in site.internal_errors())
        return found

    def compare(random, choices):
        plans = draw_plans(random, choices)
        print(*plans, f"The logs are in {tmp_path}", sep="\n")
        reference = run_on(healthy, plans)
        outcomes, problems = run_on(mixed, plans)
        for plan in plans:
            lines.extend([f"{plan}: {problem}" for problem in problems[plan.name]])
            for job in plan.jobs:
                expected, found = reference[plan.name][job], outcomes[plan.name][job]
                if difference := difference_of(plan, job, expected, found):
                    lines.extend([f"{plan}: {difference}", f"  {job}", f"  healthy: {expected}", f"  mixed: {found}"])
        if lines:
            pytest.fail("\n".join([f"The pools differ with ROTA_DEV_SEED={seed}:", *lines]), pytrace=False)

    return compare


def draw_plans(random: Random, choices) -> list[Plan]:
    """Draws the jobs. Faults that this computer cannot produce are left out afterwards, so the rest stays the same."""
    plans = []
    for number, (pool, faults) in enumerate(choices):
        limits = [limit for limit in LIMITS if all(limit in fault.limits for fault in faults)]
        jobs = draw_jobs(random, pool, limits)
        if pool == RUNNER and len(faults) == 1:
            style = Style(random.choice(["none", "job"]))
            jobs += [Job(number, style, "text") for number in range(len(jobs), len(jobs) + faults[0].crowd)]
        plan = Plan(f"group{number}", pool, faults, jobs)
        if all(fault.is_possible() for fault in faults):
            plans.append(plan)
        else:
            print(f"Left out, because it needs root or ffmpeg 5: {plan}")
    return plans


def healthy(site, plans):
    """Runs the jobs on one exec server and one runner, never more at once than they have slots."""
    for pool, machine_class in ((EXEC, ExecServer), (RUNNER, Runner)):
        if groups := [plan.name for plan in plans if plan.pool == pool]:
            machine_class(site, pool, groups).start()
    start_workers(site, plans)

    def run(plan, job):
        job_id = site.enqueue_job(plan.name, plan.pool, job)
        until(lambda: site.have_ended(job_id), f"{job} of {plan} ends on the healthy pool")
        return site.outcome(job_id)

    with ThreadPoolExecutor(THREADS) as threads:
        runs = {plan.name: {job: threads.submit(run, plan, job) for job in plan.jobs} for plan in plans}
    return {name: {job: run.result() for job, run in jobs.items()} for name, jobs in runs.items()}


def mixed(site, plans):
    """Runs all groups at once, and returns the outcomes and the problems of each."""
    groups = {plan.name: Group(site, plan) for plan in plans}
    with ThreadPoolExecutor(THREADS) as threads:
        list(threads.map(Group.prepare, groups.values()))
    start_workers(site, plans)
    with ThreadPoolExecutor(len(groups)) as threads:
        list(threads.map(Group.occupy, groups.values()))
        outcomes = dict(zip(groups, threads.map(Group.run, groups.values()), strict=True))
    return outcomes, {name: group.problems for name, group in groups.items()}


def start_workers(site, plans):
    for plan in plans:
        for job in plan.jobs:
            site.declare(plan.name, plan.pool, job.style)
    site.start_workers()


def difference_of(plan: Plan, job: Job, expected: Outcome, found: Outcome) -> str | None:
    """Returns the first promise that is broken for a job."""
    tries = sum(fault.tries for fault in plan.faults)
    restarts = sum(fault.restarts for fault in plan.faults)
    if job.is_bad and job.style.step and tries:
        # After a failure on each machine it can hang again, and a job's tries are counted apart from its step's.
        restarts += MAX_TRIES - 1
    if expected.state != ("failed" if job.is_bad else "done"):
        return f"the job has the state {expected.state} on the healthy pool"
    if found.state != expected.state:
        return f"the job has the state {found.state}"
    if found.result != expected.result:
        return "the result differs"
    if found.tries > expected.tries + tries:
        return "the job has used too many tries"
    if found.starts > expected.starts + tries + restarts:
        return "the job has started too often"
    if plan.pool == RUNNER and (expected.credits, found.credits) != (1, 1):
        return "the job is not charged once"
    return None
