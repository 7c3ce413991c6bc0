"""Spaces and invisible characters in typed names."""

import pytest

from rota.formats.typed_names import is_blank, trimmed


@pytest.mark.parametrize("padding", ["", "  ", "\t\n", "\u00a0", "\u200b", "\ufeff \u2060", "\u200e\u3000", "\u3164"])
def test_what_shows_nothing_is_blank_and_is_trimmed_only_at_the_ends(padding):
    assert is_blank(padding)
    assert trimmed(padding) == ""
    assert not is_blank(f"{padding}0")
    assert trimmed(f"{padding}Acme{padding}Ltd{padding}") == f"Acme{padding}Ltd"
