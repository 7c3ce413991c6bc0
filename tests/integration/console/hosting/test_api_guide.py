"""The examples of docs/guide/admin-api.md run against `rota console`."""

import json
import os
import shlex
import shutil
import sys
from pathlib import Path

import pytest

from tests.integration.console.hosting.servers import console_process
from tests.integration.console.sites import PASSWORD
from tests.integration.programs import run
from tests.pages import ROOT, blocks_of
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.soak


def test_the_examples_run_and_the_error_is_the_documented_one(tmp_path, migrated_dsn, psql):
    if shutil.which("curl") is None:
        unavailable("curl", "curl is not installed")
    blocks = blocks_of(ROOT / "docs/guide/admin-api.md")
    (program,), (error,) = ([block.text for block in blocks if block.language == one] for one in ("python", "json"))
    script = "\n".join(
        [
            "rota accounts add ops --role admin --payloads",
            *(block.text for block in blocks if block.language == "sh"),
            "unset SSL_CERT_FILE",
            f"echo; python -c {shlex.quote(program)}",
            'api "$API/jobs?limit=1000" || true',
        ]
    )
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    with console_process(tmp_path, ROTA_DSN=migrated_dsn) as (_, url):
        done = run(
            ["sh", "-ec", script.replace("http://127.0.0.1:8770/", url)],
            folder=tmp_path,
            environ={"ROTA_DSN": migrated_dsn, "PATH": path, "no_proxy": "*"},
            stdin=PASSWORD,
        )
    assert done.status == 0, done.out + done.err
    *_, responses, listed, refusal = done.out.splitlines()
    job_id = psql(migrated_dsn, "SELECT id FROM rota.jobs WHERE kind = 'send_email' AND tenant = 'acme'")
    assert '{"jobs":[],"failed":[]}' in responses and '"openapi":' in responses
    assert responses.count(job_id) == 2, "enqueued, and found by its payload"
    assert listed == f"{job_id} queued"
    assert json.loads(refusal) == json.loads(error)
