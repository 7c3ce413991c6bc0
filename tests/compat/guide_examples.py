"""Runs the programs in the guides of a release, and describes what they print and which jobs they leave.

`examples.txt` in a release's folder has that description for the release's own code.
"""

import io
import json
import re
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import psycopg

from bench.upgrade.deployment import RELEASES
from tests.compat.deployment import HERE, VERSIONS, source_of
from tests.integration.programs import clean_environment, run_rota
from tests.pages import ROOT, blocks_of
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


def _examples_of(version, folder):
    """Returns the programs of each guide of a release, as pairs of a file name and its text."""
    try:
        archive = subprocess.check_output(["git", "archive", RELEASES[version], "docs/guide"], cwd=ROOT)
    except (OSError, subprocess.CalledProcessError):
        unavailable("history", f"the guides of {version} need git and a clone with the whole history")
    examples, page = {}, folder / "page.md"
    with tarfile.open(fileobj=io.BytesIO(archive)) as guides:
        for member in guides:
            if member.name.endswith(".md"):
                page.write_bytes(guides.extractfile(member).read())
                if programs := [(block.program, block.text) for block in blocks_of(page) if block.program]:
                    examples[member.name.rpartition("/")[2]] = programs
    return examples


def effects(version, folder, new_database, environ):
    """Runs the pages whose programs a release added or changed, and returns what they did, as lines.

    Args:
        version: The release whose guides to read.
        folder: An empty folder.
        new_database: Returns a context manager for the DSN of a migrated database. Each page gets its own.
        environ: Selects the code that runs the programs. If it is empty, that is this checkout.
    """
    earlier = [each for old in VERSIONS[: VERSIONS.index(version)] for each in _examples_of(old, folder).values()]
    pages = {page: programs for page, programs in _examples_of(version, folder).items() if programs not in earlier}
    argv, lines = [sys.executable, "-P", HERE / "example_runner.py"], []
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, env=clean_environment(environ), text=True, start_new_session=True, **pipes) as runner:
        for page, programs in pages.items():
            with new_database() as dsn:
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


def record(version, server):
    """Runs a release's examples on its own code and schema, and stores their effects."""
    environ = {"PYTHONPATH": str(source_of(version))}
    with tempfile.TemporaryDirectory() as folder, server.database() as dsn:
        done = run_rota(["migrate", "up"], folder=Path(folder), environ={"ROTA_DSN": dsn, **environ})
        assert done.status == 0, done.err
        template = psycopg.conninfo.conninfo_to_dict(dsn)["dbname"]
        lines = effects(version, Path(folder), lambda: server.database(template=template), environ)
    (HERE / version / "examples.txt").write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
