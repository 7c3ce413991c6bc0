"""How a message names a hook that a child process cannot find."""

import pytest

from rota.worker.children.import_paths import HookPath, ModulePath


@pytest.mark.parametrize(
    ("hook_type", "name", "shown"),
    [
        ("lifespan", "connect", "lifespan hook 'connect'"),
        ("middleware", "Tracer.call", "middleware 'Tracer.call'"),
        ("enqueue_middleware", "create.<locals>.setup.<locals>.stamp", "enqueue middleware 'stamp'"),
    ],
)
def test_a_hook_is_named_by_its_type_and_without_its_enclosing_functions(hook_type, name, shown):
    assert str(HookPath(hook_type, name, ModulePath("shop"), 0, None)) == shown
