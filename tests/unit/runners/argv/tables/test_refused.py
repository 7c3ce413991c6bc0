"""The reasons for what the gate leaves out."""

from rota.runners.argv.tables.options import RULES
from rota.runners.argv.tables.refused import OPTIONS as REFUSED


def test_refused_options_have_no_rule() -> None:
    assert not set(REFUSED) & set(RULES)
