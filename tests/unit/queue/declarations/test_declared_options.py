"""Which of a task's `priority`, its `options` and the options of an enqueue applies."""

import pytest

import rota
from rota.queue.declarations.declared_options import DeclaredOptions, overridden

DEBOUNCE = rota.debounce_key("k", wait_s=1)


@pytest.mark.parametrize(
    ("declared", "options"),
    [
        (DeclaredOptions(0), {"priority": 0}),
        (DeclaredOptions(None, lambda text: {"tenant": text}), {"tenant": "{}"}),
        (DeclaredOptions(15, lambda _: {"priority": 0}), {"priority": 0}),
        (DeclaredOptions(15, lambda _: {"priority": None, "dedupe": None}), {"priority": 15}),
    ],
)
def test_the_function_overrides_the_priority_unless_it_returns_none(declared, options):
    assert declared.for_payload("{}") == options


@pytest.mark.parametrize(
    ("given", "options"),
    [
        ({}, {"tenant": "a", "delay_s": 5}),
        ({"tenant": None}, {"tenant": None, "delay_s": 5}),
        ({"run_after": "noon"}, {"tenant": "a", "run_after": "noon"}),
        ({"dedupe": DEBOUNCE}, {"tenant": "a", "dedupe": DEBOUNCE}),
        ({"dedupe": None}, {"tenant": "a", "delay_s": 5, "dedupe": None}),
    ],
)
def test_an_enqueue_overrides_each_option_that_it_names(given, options):
    assert overridden({"tenant": "a", "delay_s": 5}, given) == options
