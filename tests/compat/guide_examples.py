"""Runs the programs in the guides of a release, and describes what they print and which jobs they leave.

`examples.txt` in the last release's folder has that description for the release's own code.
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import psycopg

from bench.upgrade.deployment import RELEASES
from tests.compat.deployment import HERE
from tests.integration.programs import clean_environment
from tests.pages import GUIDES, ROOT, blocks_of
from tests.postgres_servers import unavailable

JOBS = """
    SELECT (kind, state, payload, result, tenant, priority, max_tries, dedupe_key)::text FROM rota.jobs
    WHERE kind NOT IN (SELECT name FROM rota.passes)
"""
UNAWAITED = ("deploying.md", "frameworks.md")
"""The pages whose programs stop a worker without waiting for its jobs, so that only their output is certain."""
IGNORED = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\d-]{10}T[\d:]{8}\.\d+|(?<=ExecFailed: ).*")
"""IDs, measured times, and the wording of an error message."""


def guides_of(version, folder):
    """Writes the pages of a release's guide into a new folder, and returns them."""
    try:
        archive = subprocess.check_output(["git", "archive", f"{RELEASES[version]}:docs/guide"], cwd=ROOT)
    except OSError, subprocess.CalledProcessError:
        unavailable("history", f"the guides of {version} need git and a clone with the whole history")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    return sorted(folder.glob("*.md"))


def effects(pages, folder, server):
    """Runs the programs of these pages on this checkout, and returns what they did, as lines.

    Args:
        pages: The paths of the guide's pages.
        folder: The folder in which each page gets its own.
        server: The PostgreSQL server, on which each page gets its own migrated database.
    """
    argv, lines = [sys.executable, "-P", HERE / "example_runner.py"], []
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, env=clean_environment({}), text=True, start_new_session=True, **pipes) as runner:
        for page in pages:
            programs = [(block.program, block.text) for block in blocks_of(page) if block.program]
            if not programs:
                continue
            with server.database(template=server.template()) as dsn:
                lines += _run_page(runner, folder / page.name, programs, dsn)
    return lines


def _run_page(runner, folder, programs, dsn):
    folder.mkdir()
    page = folder.name
    with psycopg.connect(dsn, autocommit=True) as conn:
        for name, text in programs:
            (file := folder / name).write_text(text)
            print(json.dumps([str(file), dsn]), file=runner.stdin, flush=True)
            status = runner.stdout.readline()
            out, err = (file.with_suffix(suffix).read_text() for suffix in (".out", ".err"))
            assert status == "0\n", f"{name} of {page} fails:\n{out}{err}"
            jobs = sorted(IGNORED.sub("…", job) for (job,) in conn.execute(JOBS) if page not in UNAWAITED)
            yield from (f"{page} {name}: {line}".rstrip() for line in (*IGNORED.sub("…", out).splitlines(), *jobs))


def recorded(version):
    """Returns the effects of a release's examples on that release."""
    return (HERE / version / "examples.txt").read_text(encoding="utf-8").splitlines()


def describe(server):
    """Returns the text of `examples.txt` for the release that this checkout is."""
    with tempfile.TemporaryDirectory() as folder:
        return "".join(f"{line}\n" for line in effects(GUIDES, Path(folder), server))
