"""Upgrades the last release while it works, checks that no job is lost, and reports the longest pauses."""

import argparse
import asyncio
import itertools
import json
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

from bench import machine
from bench.report import NotMeasured
from bench.server import Server, private_server
from bench.upgrade.deployment import LAST_RELEASE, RELEASES, ROTA, Deployment, extract_release

ENDED: Final = 1_000_000
QUICK_ENDED: Final = 20_000
BASELINE_S: Final = 20.0
"""How long the traffic is measured without a migration."""


def parse(args: Sequence[str]) -> argparse.Namespace:
    """Parses the command line and exits if it is invalid."""
    parser = argparse.ArgumentParser(prog="python -m bench upgrade", description=__doc__)
    add = parser.add_argument
    add("--quick", action="store_true", help="use small sizes, as a smoke test")
    add("--ended", type=int, metavar="N", help=f"ended jobs, of which 1%% have failed (default: {ENDED:,})")
    add("--failed", type=int, default=0, metavar="N", help="turn this many more of them into failed jobs")
    add("--queued", type=int, metavar="N", help="queued jobs that no worker serves (default: a tenth of the ended)")
    add("--json", type=Path, metavar="FILE", help="write the results to this file")
    add("--place", type=Path, metavar="FOLDER", help="where to put the database (default: the temporary directory)")
    options = parser.parse_args(args)
    if options.ended is None:
        options.ended = QUICK_ENDED if options.quick else ENDED
    if options.queued is None:
        options.queued = options.ended // 10
    if min(options.ended, options.queued) < 1 or not 0 <= options.failed <= options.ended:
        parser.error("--ended and --queued must be at least 1, and --failed between 0 and --ended")
    return options


def longest_pause_s(times: Iterable[float], start: float, end: float) -> float:
    """Returns the longest interval between two consecutive events that overlaps a period."""
    return max(
        later - earlier for earlier, later in itertools.pairwise(sorted(times)) if later > start and earlier < end
    )


def measure(server: Server, options: argparse.Namespace) -> dict[str, Any]:
    """Runs the upgrade and returns its results."""
    folder = server.folder / "deployment"
    release = extract_release(folder / "release", RELEASES[LAST_RELEASE])
    with Deployment(server.dsn(), folder, release) as deployment:
        deployment.install(ended=options.ended, queued=options.queued, failed=options.failed)
        asyncio.run(server.run("CHECKPOINT"))
        deployment.start_traffic()
        deployment.wait_for_traffic()
        migration = (*ROTA, "migrate", "up")
        periods = {}
        actions: tuple[tuple[str, Callable[[], None]], ...] = (
            ("without a migration", lambda: time.sleep(2 if options.quick else BASELINE_S)),
            ("during rota migrate up", lambda: deployment.start("migrate", *migration, old=False).wait()),
            ("while the workers are replaced", deployment.replace_workers),
        )
        for name, action in actions:
            print(f"measuring {name}", file=sys.stderr)
            start = time.time()
            action()
            periods[name] = (start, time.time())
            deployment.wait_for_traffic()
        deployment.finish()
        print((folder / "migrate.err").read_text(), end="", file=sys.stderr)
        enqueues, completions = deployment.enqueues().values(), deployment.completions()
        return {
            "sizes": {"ended": options.ended, "failed": options.failed, "queued": options.queued},
            "jobs": len(enqueues),
            "losses": deployment.losses(),
            "periods": {
                name: {
                    "duration_s": end - start,
                    "enqueue_pause_s": longest_pause_s(enqueues, start, end),
                    "completion_pause_s": longest_pause_s(completions, start, end),
                }
                for name, (start, end) in periods.items()
            },
        }


def main(args: Sequence[str]) -> int:
    """Runs the benchmark. Returns 1 if it could not be run or a job was lost, and 0 otherwise."""
    options = parse(args)
    try:
        with private_server(options.place) as server:
            results = measure(server, options) | {"machine": machine.facts(server.folder)}
    except NotMeasured as error:
        print(f"not measured: {error}", file=sys.stderr)
        return 1
    if options.json is not None:
        options.json.write_text(json.dumps(results, indent=2) + "\n")
    print(f"{'longest pause':32}{'enqueues':>12}{'completions':>14}{'in':>10}")
    for name, period in results["periods"].items():
        pauses = f"{period['enqueue_pause_s'] * 1000:9.0f} ms{period['completion_pause_s'] * 1000:11.0f} ms"
        print(f"{name:32}{pauses}{period['duration_s']:8.1f} s")
    print(
        "\n".join(results["losses"]) or f"All {results['jobs']:,} new jobs ran once, and the stored jobs are unchanged."
    )
    return 1 if results["losses"] else 0
