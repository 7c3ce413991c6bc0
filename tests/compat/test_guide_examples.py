"""The programs in the guides of each release print the same, and leave the same jobs, on that release and today."""

import difflib
import io
import json
import re
import subprocess
import sys
import tarfile
from contextlib import contextmanager

import psycopg
import pytest

from bench.upgrade.deployment import RELEASES
from tests.compat.deployment import HERE, VERSIONS
from tests.compat.releases import CURRENT
from tests.integration.programs import clean_environment
from tests.pages import ROOT, blocks_of

pytestmark = pytest.mark.slow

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


def examples_of(version, folder):
    """Returns the programs of each guide of a release, as pairs of a file name and its text."""
    archive = subprocess.check_output(["git", "archive", RELEASES[version], "docs/guide"], cwd=ROOT)
    examples, page = {}, folder / "page.md"
    with tarfile.open(fileobj=io.BytesIO(archive)) as guides:
        for member in guides:
            if member.name.endswith(".md"):
                page.write_bytes(guides.extractfile(member).read())
                if programs := [(block.program, block.text) for block in blocks_of(page) if block.program]:
                    examples[member.name.rpartition("/")[2]] = programs
    return examples


@pytest.fixture
def runner_of(default_server, environ_of, template_of, tmp_path):
    """Returns a context manager for a function that runs the programs of one page, and returns what each did."""

    @contextmanager
    def runner(version):
        def run(page, programs):
            folder, effects = tmp_path / version / page, []
            folder.mkdir(parents=True)
            with (
                default_server.database(template=template_of(version)) as dsn,
                psycopg.connect(dsn, autocommit=True) as conn,
            ):
                conn.execute(PHOTOS)
                for name, text in programs:
                    (file := folder / name).write_text(text)
                    print(json.dumps([str(file), dsn]), file=process.stdin, flush=True)
                    status = process.stdout.readline()
                    out, err = (file.with_suffix(suffix).read_text() for suffix in (".out", ".err"))
                    assert status == "0\n", f"{name} of {page} fails on {version}:\n{out}{err}"
                    jobs = sorted(IGNORED.sub("…", job) for (job,) in conn.execute(JOBS) if page not in UNAWAITED)
                    effects += (f"{page} {name}: {line}" for line in (*IGNORED.sub("…", out).splitlines(), *jobs))
            return effects

        argv, environ = [sys.executable, "-P", HERE / "example_runner.py"], clean_environment(environ_of(version))
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(argv, env=environ, text=True, start_new_session=True, **pipes) as process:
            yield run

    return runner


@pytest.mark.parametrize("version", VERSIONS)
def test_the_examples_of_a_release_do_the_same_today(version, runner_of, tmp_path):
    with runner_of(version) as run_released, runner_of(CURRENT) as run_current:
        earlier = [each for old in VERSIONS[: VERSIONS.index(version)] for each in examples_of(old, tmp_path).values()]
        new = {page: programs for page, programs in examples_of(version, tmp_path).items() if programs not in earlier}
        assert new
        then, now = ([line for page in new.items() for line in run(*page)] for run in (run_released, run_current))
    if differences := "\n".join(difflib.unified_diff(then, now, version, CURRENT, n=0, lineterm="")):
        pytest.fail(differences)
