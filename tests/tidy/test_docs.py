"""Links in the pages resolve, tables render, and every decision record is in the index."""

import re
from pathlib import Path

import pytest

from tests.pages import ROOT, name_of
from tests.tidy.files import assert_none, files
from tools.docs import site
from tools.docs.markup import anchor_of

pytestmark = pytest.mark.ci


def prose_of(page: Path) -> str:
    return re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)


def anchors(page: Path) -> set[str]:
    return {anchor_of(heading.strip()) for heading in re.findall(r"^#+ (.+)$", prose_of(page), flags=re.MULTILINE)}


def test_links_and_anchors_resolve() -> None:
    links = [
        (page, target)
        for page in files(*site.PAGES)
        for target in re.findall(r"(?<![!\w])\[[^\]]*\]\(([^)\s]+)\)", page.read_text())
        if not re.match(r"[a-z]+:", target)
    ]
    assert links
    offenders = []
    for page, target in links:
        file, _, anchor = target.partition("#")
        path = (page.parent / file).resolve() if file else page
        if not path.exists() or (anchor and path.suffix == ".md" and anchor not in anchors(path)):
            offenders.append(f"{name_of(page)}: {target}")
    assert_none("Broken links", offenders)


def test_each_table_has_a_heading_and_rows_of_its_width() -> None:
    """A row after an empty line is rendered as text, and surplus cells are cut off."""
    tables = [
        (page, block.splitlines())
        for page in files(*site.PAGES)
        for block in re.findall(r"(?:^\|.*\n?)+", prose_of(page), flags=re.MULTILINE)
    ]
    assert tables
    offenders = [
        f"{name_of(page)}: {lines[0][:80]}"
        for page, lines in tables
        if not re.fullmatch(r"\|(?::?-+:?\|)+", "".join(lines[1:2]))
        or len({len(re.findall(r"(?<!\\)\|", line)) for line in lines}) > 1
    ]
    assert_none("Malformed tables", offenders)


def test_code_fences_are_paired() -> None:
    """A block that lacks a fence is rendered as text, and the tests of the examples miss it."""
    offenders = [
        name_of(page)
        for page in files(*site.PAGES)
        if len(re.findall(r"^ *```", page.read_text(), flags=re.MULTILINE)) % 2
    ]
    assert_none("Unpaired code fences", offenders)


def test_the_navigation_of_the_site_has_exactly_the_pages() -> None:
    listed = re.findall(r'"([^"]+\.md)"', site.CONFIG.read_text())
    assert sorted(listed) == sorted(map(name_of, files(*site.PAGES)))


def test_paths_named_in_pages_and_source_exist() -> None:
    """Pages name modules relative to a package, so any file whose path ends that way counts."""
    sources = files("src/**/*.py", "src/**/*.sql", "tests/**/*.py", "tools/**/*.py", "bench/**/*.py")
    existing = [f"/{name_of(path)}" for path in sources]
    offenders = [
        f"{name_of(page)}: {path}"
        for page in files("docs/[A-Z]*.md", "docs/adr/*.md", "docs/protocol/*.md")
        for path in re.findall(r"`(\w[\w/]*\.(?:py|sql))`", page.read_text())
        if not any(name.endswith(f"/{path}") for name in existing)
    ]
    offenders += [
        f"{name_of(source)}: {path}"
        for source in files("src/**/*.py", "src/**/io/sql/**/*.sql")
        for path in re.findall(r"\bdocs/[\w/-]+\.md", source.read_text())
        if not (ROOT / path).is_file()
    ]
    assert_none("Missing files", offenders)


def test_each_decision_is_in_the_index() -> None:
    index = (ROOT / "docs/adr/README.md").read_text()
    numbers = re.findall(r"^\| (\d{4}) \|", index, flags=re.MULTILINE)
    assert numbers == [f"{number:04}" for number in range(1, len(numbers) + 1)]
    assert_none(
        "Not in the index", [page.name for page in files("docs/adr/[0-9]*.md") if f"({page.name})" not in index]
    )


def test_each_decision_has_the_usual_sections() -> None:
    offenders = [
        f"{page.name}: {heading}"
        for page in files("docs/adr/[0-9]*.md")
        for heading in ("Context", "Decision", "Consequences", "Alternatives")
        if not re.search(rf"^## {heading}", page.read_text(), flags=re.MULTILINE)
    ]
    assert_none("Missing sections", offenders)
