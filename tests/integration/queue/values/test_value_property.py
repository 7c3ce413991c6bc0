"""A value arrives equal to what was sent and of the same type, in every run, or its sender gets an error.

Each seed draws a type and a value, which program.py sends in every way. Four processes follow each other: the sender,
a worker, a reader of the results, and another worker that replays the jobs. `ROTA_DEV_SEED` is the first seed.
"""

import itertools
import json
import sys
from collections import defaultdict

import pytest

from tests.integration.programs import run
from tests.integration.sites import Site
from tests.levels import sized
from tests.pages import ROOT

PROGRAM = "tests.integration.queue.values.program"
BATCH_SEEDS_MAX = 200
"""The seeds that share their processes. Each seed adds two tasks to a worker."""
WAYS = [
    *(
        f"{way} {typing}"
        for way in ("argument", "step", "signal", "message", "result", "join")
        for typing in ("typed", "untyped")
    ),
    "metadata untyped",
]
FINISHED_WORK = ("step", "result", "join")
"""Here the reader of a risky value may get the error, instead of its sender."""


def run_stages(site, seeds):
    """Yields each report as its seed, way, stage, outcome and detail."""
    worker = ["worker", f"{PROGRAM}:app", "--burst"]
    for stage in ("send", "run", "read", "replay"):
        environ = {"PYTHONPATH": str(ROOT), "VALUE_SEEDS": f"{seeds[0]} {seeds[-1] + 1}", "VALUE_STAGE": stage}
        if stage in ("run", "replay"):
            done = site.rota(*worker, **environ)
        else:
            argv = [sys.executable, "-c", f"from {PROGRAM} import {stage}; {stage}()"]
            done = run(argv, folder=site.folder, environ=site.environ | environ)
        assert done.status == 0, f"{stage} of seeds {seeds[0]} to {seeds[-1]}: {done.err[-5000:]}"

        reports = site.folder / f"{stage}.jsonl"
        for line in reports.read_text().splitlines() if reports.exists() else ():
            seed, way, outcome, detail = json.loads(line)
            yield seed, way, stage, outcome, detail


def fault_in(reports, way, *, is_risky):
    """Returns how the reports of one seed and way break the rule, or None."""
    for stage, outcome, detail in reports:
        is_allowed = outcome == "refused" or (outcome == "unreadable" and way.startswith(FINISHED_WORK))
        if outcome != "arrived" and not (is_risky and is_allowed):
            return f"{outcome} in stage {stage!r}: {detail}"

    stages = {stage for stage, _, _ in reports}
    expected = {"read"} if way.startswith("result") else {"run", "replay"}
    if stages not in (expected, {"send"}):
        return f"seen in the stages {sorted(stages)}, instead of {sorted(expected)}"
    if len({outcome == "arrived" for _, outcome, _ in reports}) > 1:
        return f"the runs differ: {reports}"
    return None


def describe(faults, cases):
    lines = [f"{way}: seeds {list(by_seed)}" for way, by_seed in faults.items()]
    for way, by_seed in faults.items():
        lines.append(f"\n== {way}")
        for seed, fault in by_seed.items():
            case = cases[seed]
            lines += [f"seed {seed}: {fault}", f"    type  {case.annotation!r}", f"    value {case.value!r}"]
            lines += [f"    class {line}" for line in case.classes]
    return "\n".join(lines)


@pytest.mark.timeout(900)
@sized("count", 60, soak=2000)
def test_a_value_arrives_as_it_was_sent_or_is_refused(default_server, tmp_path, seed, count):
    from tests.integration.queue.values.generator import case_of

    cases = {number: case_of(number) for number in range(seed, seed + count)}
    reports = defaultdict(list)
    for seeds in itertools.batched(cases, BATCH_SEEDS_MAX, strict=False):
        with (
            default_server.database(template=default_server.template()) as dsn,
            Site(tmp_path / f"from-{seeds[0]}", dsn) as site,
        ):
            for number, way, *report in run_stages(site, seeds):
                reports[number, way].append(report)

    faults = defaultdict(dict)
    for way, (number, case) in itertools.product([*WAYS, "workflow"], cases.items()):
        # The workflow itself is reported only if it fails.
        is_reported = way in WAYS or reports[number, way]
        if is_reported and (fault := fault_in(reports[number, way], way, is_risky=case.is_risky)):
            faults[way][number] = fault
    if faults:
        pytest.fail(describe(faults, cases), pytrace=False)

    for way in WAYS:
        arrived = sum(reports[number, way][0][1] == "arrived" for number in cases)
        assert arrived > count / 2, way
    assert sum(case.is_risky for case in cases.values()) > count / 20
