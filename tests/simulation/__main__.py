"""Runs seeded simulations: `./dev sim [claims|flow|steps|slots|runners|runner-pool|waits] [SEED] [--count N]`.

By default it simulates workers that share a database. `flow` adds passes, batches, child jobs, limits and pauses;
`steps` runs handlers with steps and changing code; `slots` simulates exec servers and their clients; `runners`
simulates gateways, runners and engines; `waits` simulates workers whose jobs wait for runners; `claims` checks when
workers claim, and which jobs. A seed determines the run.
"""

import argparse
import secrets
import sys
from typing import Final

from tests.simulation.checks import InvariantViolation
from tests.simulation.plays import CLAIMS, FLEETS, FLOW, RUNNER_POOL, RUNNERS, SERVERS, STEPS, WAITS

PLAYS: Final = {play.word: play for play in (SERVERS, CLAIMS, FLOW, STEPS, FLEETS, RUNNERS, RUNNER_POOL, WAITS)}


def main() -> int:
    usage = f"./dev sim [{'|'.join(filter(None, PLAYS))}] [SEED] [--count N]"
    parser = argparse.ArgumentParser(prog="./dev sim", usage=usage, description=__doc__)
    parser.add_argument("seed", nargs="?", type=int, help="the first seed (default: a random one)")
    parser.add_argument("--count", type=int, default=None, help="the number of runs (default: 1 with a seed, else 200)")
    word = next(iter(sys.argv[1:2]), "")
    play = PLAYS.get(word, SERVERS)
    options = parser.parse_args(sys.argv[2:] if play.word else None)
    first = secrets.randbelow(10**12) if options.seed is None else options.seed
    count = options.count or (200 if options.seed is None else 1)
    for seed in range(first, first + count):
        try:
            summary = play.run(seed)
        except InvariantViolation as error:
            print(play.failure_message(seed, error), file=sys.stderr)
            return 1
        if count == 1:
            print(
                f"seed {seed}: {summary.jobs} jobs, {summary.starts} runs, {summary.faults} faults, "
                f"{summary.virtual_s:.0f} virtual seconds: every invariant held"
            )
    if count > 1:
        print(f"seeds {first} to {first + count - 1}: every invariant held in {count} histories")
    return 0


if __name__ == "__main__":
    sys.exit(main())
