"""Entry point of `python -m bench NAME [OPTIONS]` and `./dev bench NAME`. Each NAME is a subpackage."""

import importlib
import signal
import sys

NAMES = (
    "application", "queue", "shapes", "everyday", "steps", "slots", "runners", "workspaces", "console", "upgrade",
    "fleet", "wakeups", "hosted", "own_code", "values", "chunks",
)  # fmt: skip


def main() -> int:
    """Runs the benchmark named by the first argument, passing it the remaining arguments."""
    name, *args = sys.argv[1:] or ["--help"]
    if name in NAMES:
        module = importlib.import_module(f"bench.{name}.main")
        status: int = module.main(args)
        return status
    stream = sys.stdout if name in ("-h", "--help") else sys.stderr
    print(f"usage: python -m bench NAME [OPTIONS]\nNAME is one of: {', '.join(NAMES)}", file=stream)
    return 0 if stream is sys.stdout else 2


if __name__ == "__main__":
    # Treat SIGTERM like Ctrl-C, so that servers are stopped and their directories removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    raise SystemExit(main())
