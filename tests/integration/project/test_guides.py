"""What the pages say is so: their programs run as they stand, and their SQL.

A Python block whose first line is `# name.py` is a program: it is written to that file. In the README and in the first
guide the shell blocks run it, line by line and in the order of the page; in the other guides it is run by itself, and
a text block right below it is what it prints. What needs no database is in `tests/tidy/test_pages.py`.
"""

import re
from pathlib import Path
from typing import Final

import pytest

from tests.integration.project.reader import place
from tests.pages import GUIDES, ROOT, blocks_of, name_of

WALKED: Final = frozenset({"README.md", "docs/guide/first-job.md"})
"""The pages whose shell blocks run what stands above them."""

ELSEWHERE: Final = frozenset(
    f"docs/guide/{name}.md"
    for name in (
        "argv-gate", "command-line", "django", "exec-calls", "exec-servers", "load-balancers", "object-stores",
        "runner-machines", "runners", "sizing-slots",
    )
)  # fmt: skip
"""Guides that are tested elsewhere: one needs a project around it (`test_django.py`), some exec servers
(`test_exec_jobs.py`, `test_exec_guide.py`, `test_balancers.py`), two show commands
(`tests/runners/test_check_argv.py`, `test_cli_input.py`), two need a gateway (`test_runner_command.py`,
`test_runners_whole.py`)."""


def test_the_first_guide_does_what_it_says(tmp_path: Path, dsn: str) -> None:
    with place(tmp_path, dsn) as here:
        here.walk(blocks_of(ROOT / "docs/guide/first-job.md"))
        assert re.search(r"greet +failed +1/3 .*The payload does not fit .*`name`", here.said)
        assert re.search(r"flaky +done +2/2 .*took", here.said)
        reason = here.ask("SELECT last_error FROM rota.jobs WHERE kind = 'flaky'")
        assert f"`{reason}`" in (ROOT / "docs/guide/first-job.md").read_text()
        assert here.ask("SELECT count(*) FROM rota.jobs WHERE state = 'done'") == 3


@pytest.mark.parametrize("page", [page for page in GUIDES if name_of(page) not in WALKED | ELSEWHERE], ids=name_of)
def test_the_programs_of_a_guide_run(page: Path, tmp_path: Path, migrated_dsn: str) -> None:
    blocks = blocks_of(page)
    programs = [block for block in blocks if block.program is not None]
    assert programs
    with place(tmp_path, migrated_dsn) as here:
        for block, below in zip(blocks, [*blocks[1:], None], strict=True):
            if block.program is None:
                continue
            (tmp_path / block.program).write_text(block.text)
            printed = here.run(f"python {block.program}")
            if below is not None and below.language == "text":
                assert printed == below.text, f"{name_of(page)}:{block.line}"


def test_the_outcomes_in_the_guide_become_what_it_says(tmp_path: Path, migrated_dsn: str) -> None:
    with place(tmp_path, migrated_dsn) as here:
        for block in blocks_of(ROOT / "docs/guide/handlers.md"):
            if block.program is not None:
                (tmp_path / block.program).write_text(block.text)
        here.run("python try_films.py")
        ended = here.ask(
            "SELECT string_agg(concat_ws(' ', kind, state, tries, coalesce(last_error, result::text)), ', ' "
            "ORDER BY kind, state) FROM rota.jobs"
        )
    assert ended == (
        "checksum done 1 3, index done 1 3, publish cancelled 2 withdrawn, "
        'publish failed 1 a temporary file is never published, tick done 1, transcode done 1 {"parts": 3}'
    )
