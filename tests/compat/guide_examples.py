"""Runs the programs in the guides of a release, and describes what they print and which jobs they leave.

`examples.txt` in a release's folder has that description for the release's own code.
"""

import itertools
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import psycopg

from bench.upgrade.deployment import RELEASES
from tests.compat.deployment import HERE, VERSIONS
from tests.integration.programs import clean_environment
from tests.pages import GUIDES, ROOT, blocks_of
from tests.postgres_servers import unavailable

JOBS = """
    SELECT (kind, state, payload, result, tenant, priority, max_tries, dedupe_key)::text FROM rota.jobs
    WHERE kind NOT IN (SELECT name FROM rota.passes)
"""
UNAWAITED = ("deploying.md", "frameworks.md")
"""The pages whose programs stop a worker without waiting for its jobs, so that only their output is certain."""
PHOTOS = "CREATE TABLE photos (number integer)"
"""The jobs of an example of 0.1.0 would race to create this table, and the loser would wait for its retry."""
IGNORED = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\d-]{10}T[\d:]{8}\.\d+|(?<=ExecFailed: ).*")
"""IDs, measured times, and the wording of an error message."""


def _guides_of(version, folder):
    """Returns the pages of a release's guide. A release without a commit is this checkout."""
    if version not in RELEASES:
        return GUIDES
    try:
        archive = subprocess.check_output(["git", "archive", f"{RELEASES[version]}:docs/guide"], cwd=ROOT)
    except OSError, subprocess.CalledProcessError:
        unavailable("history", f"the guides of {version} need git and a clone with the whole history")
    (folder / version).mkdir()
    subprocess.run(["tar", "-x", "-C", folder / version], input=archive, check=True)
    return sorted((folder / version).glob("*.md"))


def _examples_of(version, folder):
    """Returns the programs of each guide of a release, as pairs of a file name and its text."""
    return {
        page.name: programs
        for page in _guides_of(version, folder)
        if (programs := [(block.program, block.text) for block in blocks_of(page) if block.program])
    }


def effects(version, folder, server):
    """Runs the pages whose programs a release added or changed on this checkout, and returns what they did, as lines.

    Args:
        version: The release whose guides to read.
        folder: An empty folder.
        server: The PostgreSQL server, on which each page gets its own migrated database.
    """
    before = itertools.takewhile(lambda old: old != version, VERSIONS)
    earlier = [each for old in before for each in _examples_of(old, folder).values()]
    pages = {page: programs for page, programs in _examples_of(version, folder).items() if programs not in earlier}
    argv, lines = [sys.executable, "-P", HERE / "example_runner.py"], []
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, env=clean_environment({}), text=True, start_new_session=True, **pipes) as runner:
        for page, programs in pages.items():
            with server.database(template=server.template()) as dsn:
                lines += _run_page(runner, folder / page, programs, dsn)
    return lines


def _run_page(runner, folder, programs, dsn):
    folder.mkdir()
    page = folder.name
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(PHOTOS)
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


def describe(version, server):
    """Returns the text of `examples.txt` for the release that this checkout is."""
    with tempfile.TemporaryDirectory() as folder:
        return "".join(f"{line}\n" for line in effects(version, Path(folder), server))
