"""Selects the facts about SQL that a manual offers to programs. The rest of the schema may change in any release."""

import re

from rota.io.postgres import grants

PAGES = ("README.md", "docs/guide/*.md", "docs/operations/*.md", "docs/reference/*.md")
GRANT = re.compile(r"^(?:GRANT|REVOKE) [^;]*;", flags=re.MULTILINE)
NAME = re.compile(r"\brota\.([a-z_]+)\b")


def only_documented(facts, root):
    """Returns the facts without those about SQL that the manual in the checkout `root` does not name.

    A name that appears only in a grant must exist, but its columns or arguments may change. A column counts if a
    section names both it and its table.
    """
    pages = [page.read_text(encoding="utf-8") for pattern in PAGES for page in root.glob(pattern)]
    mentioned = {name for page in pages for name in NAME.findall(page)}
    mentioned |= set(NAME.findall(grants.script("any", grants.Use, schema="rota").replace('"', "")))
    sections = [section for page in pages for section in re.split(r"(?m)^#{2,} ", GRANT.sub("", page))]
    described = {}
    for section in sections:
        code = " ".join(re.findall(r"(?s)```.*?```|`[^`]*`", section))
        for name in NAME.findall(section):
            described.setdefault(name, set()).update(re.findall(r"\w+", code))

    def is_offered(fact):
        match fact.split():
            case ["sql", "relation" | "routine", name]:
                return name in mentioned
            case ["sql", "routine", name, *_]:
                return name.removesuffix(":") in described
            case ["sql", "column", name, *_]:
                table, _, column = name.partition(".")
                return column in described.get(table, ())
        return True

    return set(filter(is_offered, facts))
