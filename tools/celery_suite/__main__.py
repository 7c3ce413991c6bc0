"""Runs Celery's canvas and task integration tests on Celery and on Rota, and compares the outcomes."""

import argparse
import contextlib
import json
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Mapping
from importlib.metadata import version
from pathlib import Path
from typing import Final

from rota.errors import RotaError
from tools.celery_suite.runner import FILES, Outcomes, Run, download_tests, read_outcomes, start_system
from tools.celery_suite.systems import SYSTEMS

PROGRESS_INTERVAL_S: Final = 15
REASON_CHARS_MAX: Final = 160  # the pytest log has the rest


def main() -> int:
    """Returns 1 if a system passes too few tests, and 2 if a run is incomplete."""
    parser = argparse.ArgumentParser(prog="./dev celery-suite", description=__doc__)
    parser.add_argument(
        "--systems",
        nargs="+",
        choices=SYSTEMS,
        default=list(SYSTEMS),
        help="rota is `rota worker`, and is compared with celery. celery-on-rota is Celery's worker in the tests' "
        "process, and is compared with celery-embedded. Results are in Redis, or with the suffix -results in "
        "PostgreSQL (default: all)",
    )
    parser.add_argument("-k", default="", metavar="EXPRESSION", help="select tests, as in pytest")
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="keep logs here, and reuse Celery's outcomes")
    args = parser.parse_args()
    if shutil.which("redis-server") is None:
        parser.error("redis-server is not on the PATH: install it (Debian: apt install redis-server).")
    for system in args.systems:
        baseline, file = SYSTEMS[system].baseline, baseline_file(system)
        if baseline not in args.systems and not (args.logs and (args.logs / file).exists()):
            parser.error(f"{system} has no baseline: add {baseline} to --systems, or name a --logs folder with {file}.")
    logs = Path(args.logs or tempfile.mkdtemp(prefix="rota-celery-logs-")).resolve()
    logs.mkdir(parents=True, exist_ok=True)
    print(f"Running the tests of Celery {version('celery')}. Logs: {logs}", file=sys.stderr)
    source = download_tests(version("celery"))
    with contextlib.ExitStack() as stack:
        runs = {
            system: stack.enter_context(start_system(system, source=source, logs=logs, keyword=args.k))
            for system in SYSTEMS
            if system in args.systems
        }
        wait_for(runs, logs)
        incomplete = [system for system, run in runs.items() if run.tests.poll() not in (0, 1)]

    outcomes = {system: read_outcomes(logs / f"{system}.json") for system in runs}
    stored = {system: logs / baseline_file(system) for system in runs}
    for system, tests in outcomes.items():
        if not SYSTEMS[system].on_rota and system not in incomplete:
            # A run with -k keeps the stored outcomes of the other tests.
            stored[system].write_text(json.dumps(read_outcomes(stored[system]) | tests, indent=1))
    shares = {name: report(name, tests, read_outcomes(stored[name])) for name, tests in outcomes.items() if tests}
    for system in incomplete:
        print(f"{system} stopped early or ran no tests: see {logs / system}.*.log.", file=sys.stderr)
    return 2 if incomplete else int(any(share < SYSTEMS[system].share_min for system, share in shares.items()))


def baseline_file(system: str) -> str:
    """Returns the name of the file with the outcomes of a system's baseline."""
    return f"baseline{SYSTEMS[system].baseline.removeprefix('celery')}-{version('celery')}.json"


def wait_for(runs: Mapping[str, Run], logs: Path) -> None:
    """Prints the progress until all runs have ended."""
    elapsed_s = 0
    while running := [system for system, run in runs.items() if run.is_running()]:
        time.sleep(1)
        elapsed_s += 1
        if elapsed_s % PROGRESS_INTERVAL_S == 0:
            counts = (f"{system}: {summarize(read_outcomes(logs / f'{system}.json'))}" for system in running)
            print(f"{elapsed_s:4} s  {' | '.join(counts)}", file=sys.stderr)


def summarize(outcomes: Outcomes) -> str:
    counts = Counter(status for status, _ in outcomes.values())
    passed = f"{counts.pop('passed', 0)} of {len(outcomes)} passed"
    return ", ".join([passed, *(f"{count} {status}" for status, count in sorted(counts.items()))])


def report(system: str, outcomes: Outcomes, baseline: Outcomes) -> float:
    """Prints a system's outcomes, and returns the share of Celery's passes that it passes too."""
    print(f"\n{system}")
    for file in FILES:
        in_file = {test: outcome for test, outcome in outcomes.items() if test.startswith(file)}
        print(f"  {Path(file).name}: {summarize(in_file)}")
    if unknown := outcomes.keys() - baseline.keys():
        print(f"  {len(unknown)} tests have no baseline: add {SYSTEMS[system].baseline} to --systems to compare them.")
    expected = [test for test, (status, _) in baseline.items() if status == "passed" and test in outcomes]
    missed = [test for test in expected if outcomes[test][0] != "passed"]
    passed = len(expected) - len(missed)
    share = passed / max(len(expected), 1)
    print(f"  {passed} of Celery's {len(expected)} passes ({share:.1%})")
    for test in missed:
        status, reason = outcomes[test]
        if status != "not run":
            print(f"  {status} {test.removeprefix('t/integration/')}: {' '.join(reason.split())[:REASON_CHARS_MAX]}")
    return share


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))  # Unwinding stops the child processes.
    try:
        sys.exit(main())
    except (OSError, RotaError, subprocess.CalledProcessError) as error:
        print(f"The suite could not run: {error}", file=sys.stderr)
        sys.exit(2)
