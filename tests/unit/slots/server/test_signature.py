"""A service's signature follows the rules for its calls, and nothing that may hold a secret."""

import pytest

from rota.slots.server.config import read_exec_config

SERVICE = """
[services.tool]
command = ["tool", "--key=one", "{size}", "{title}"]
args = { size = "int 1..9 = 5", title = "text" }
env = { KEY = "one" }
accepts_env = { MODE = "word = one" }
inputs = ["in"]
outputs = ["out"]
input_max = 100
timeout_s = 60
"""


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("one", "two", True),
        ('["tool"', '["/opt/tool", "--quiet"', True),
        ("= 5", "= 6", True),
        ("60", "70", True),
        (" = 5", "", False),
        ("1..9", "1..8", False),
        ("title", "name", False),
        ('size = "int 1..9 = 5", title = "text"', 'title = "text", size = "int 1..9 = 5"', False),
        ('"{title}"', '"--", "{title}"', False),
        ('"{title}"', '"--title={title}"', False),
        ("MODE", "LEVEL", False),
        ('"in"', '"source"', False),
        ('"out"', '"target"', False),
        ("100", "200", False),
    ],
)
def test_only_the_rules_for_calls_change_the_signature(old, new, is_same):
    before, after = (read_exec_config(text).services["tool"] for text in (SERVICE, SERVICE.replace(old, new)))
    assert (before.signature == after.signature) is is_same
