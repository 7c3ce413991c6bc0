"""Checks the admin API against its own OpenAPI document, with valid and invalid requests from Schemathesis."""

import asyncio
import sys

import pytest

from rota.console.accounts.io.store import Accounts
from rota.console.accounts.io.tokens import Tokens
from tests.integration.console.history import fill, shop
from tests.integration.console.routes import SIGNATURES
from tests.integration.console.sites import serving

pytestmark = pytest.mark.soak

CHECKS = (
    "not_a_server_error",
    "status_code_conformance",
    "content_type_conformance",
    "response_schema_conformance",
    "unsupported_method",
)
"""Which requests are accepted is not checked: that also depends on the jobs, and text parameters are lenient."""

HOOKS = """
from urllib.parse import urlencode

import schemathesis


@schemathesis.hook
def filter_case(context, case):
    # The HTTP server refuses a URL of 64 KiB in plain text, before the API sees it.
    return not isinstance(case.query, dict) or len(urlencode(case.query, doseq=True, errors="replace")) < 60_000
"""

CONFIG = """
hooks = "./hooks.py"

[dictionaries.ids]
values = {ids}

[dictionaries.spare_ids]
values = {spare_ids}

[parameters]
"path.id" = {{ dictionary = "ids", probability = 0.7 }}
"path.fingerprint" = "{fingerprint}"
"path.name" = "{account}"

# These delete the other tenant's things, so that the remaining operations still find theirs.
[[operations]]
include-method = "DELETE"
parameters = {{ "path.id" = {{ dictionary = "spare_ids" }}, "path.name" = "{spare_account}" }}

# This would otherwise find and revoke the checker's own token.
[[operations]]
include-path = "/api/tokens/{{id}}"
parameters = {{ "path.id" = 1 }}
"""


@pytest.fixture
async def site(migrated_dsn):
    """No worker runs during the check, so no generated webhook URL is ever dialled."""
    async with serving(shop(migrated_dsn), prefix="") as running:
        yield running


@pytest.mark.timeout(900)
async def test_the_api_conforms_to_its_openapi_document(site, tmp_path):
    things, spare = (await fill(site)).values()
    database = await site.app._database()
    await Accounts(database).add("checker", role="admin", payloads=True)
    _, token = await Tokens(database).create("checker", "schemathesis")
    (tmp_path / "hooks.py").write_text(HOOKS)
    config = tmp_path / "schemathesis.toml"
    config.write_text(
        CONFIG.format(
            ids=things.ids,
            fingerprint=things.fingerprints[0],
            account=things.account,
            spare_ids=spare.ids,
            spare_account=spare.account,
        )
    )
    checking = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "schemathesis.cli",
        "--config-file",
        str(config),
        "run",
        f"{site.url}/api/openapi.json",
        "--header",
        f"Authorization: Bearer {token}",
        "--checks",
        ",".join(CHECKS),
        "--phases",
        "coverage,fuzzing",
        "--max-examples",
        "5",
        "--generation-deterministic",
        "--suppress-health-check",
        "all",
        "--no-color",
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        cwd=tmp_path,
    )
    try:
        report = (await checking.communicate())[0].decode()
    finally:
        if checking.returncode is None:
            checking.kill()
            await checking.wait()
    assert checking.returncode == 0, report
    assert f"Tested: {len(SIGNATURES)}" in report, report
