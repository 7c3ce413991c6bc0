"""Which exceptions `retry_on` and `fail_on` keep from being retried."""

import sys
from types import SimpleNamespace

import pytest

from rota.errors import JobTimeout, NotNow
from rota.queue.declarations.error_rules import ancestry_of, as_tuple, class_faults, forbid_retry
from rota.queue.outcomes import Fail, Retry


def is_final(*classes, retry_on=None, fail_on=None):
    return forbid_retry([ancestry_of(one.__new__(one)) for one in classes], retry_on=retry_on, fail_on=fail_on)


def error_in(module):
    return type("Declined", (Exception,), {"__module__": module})


@pytest.mark.parametrize(
    ("raised", "retry_on", "fail_on", "final"),
    [
        ([KeyError], None, None, False),
        ([KeyError], None, [LookupError], True),
        ([LookupError], None, [KeyError], False),
        ([KeyError], [LookupError], None, False),
        ([ValueError], [LookupError], None, True),
        ([ValueError], [], None, True),
        ([KeyError], [KeyError], [LookupError], True),
        ([KeyError, ValueError], [KeyError], None, True),
        ([KeyError, ValueError], None, [ValueError], True),
        ([JobTimeout], [], None, False),
        ([JobTimeout], [], [JobTimeout], True),
        ([], [], [Exception], False),
    ],
)
def test_an_error_is_final_if_it_matches_fail_on_or_misses_retry_on(raised, retry_on, fail_on, final):
    assert is_final(*raised, retry_on=retry_on, fail_on=fail_on) is final


def test_classes_match_by_module_and_name():
    assert is_final(error_in("shop"), fail_on=[error_in("shop")])
    assert not is_final(error_in("bank"), fail_on=[error_in("shop")])


def test_the_renamed_classes_of_a_factory_do_not_match_each_other():
    renamed = error_in("shop")
    renamed.__name__ = "Expired"
    assert not is_final(renamed, fail_on=[error_in("shop")])


@pytest.mark.parametrize(("spec", "module"), [(None, "__main__"), (SimpleNamespace(name="shop.main"), "shop.main")])
def test_a_class_of_the_main_module_has_the_same_name_in_a_child_process(monkeypatch, spec, module):
    for name in ("__main__", "__rota_child__"):
        monkeypatch.setitem(sys.modules, name, SimpleNamespace(__spec__=spec))
    assert is_final(error_in("__rota_child__"), fail_on=[error_in("__main__")])
    assert is_final(error_in("__rota_child__"), fail_on=[error_in(module)])


@pytest.mark.parametrize(
    ("option", "given"),
    [("retry_on", None), ("retry_on", KeyError), ("retry_on", [Retry, NotNow]), ("fail_on", (Fail, KeyboardInterrupt))],
)
def test_a_class_or_a_tuple_or_list_of_classes_is_valid(option, given):
    assert list(class_faults(option, as_tuple(given))) == []


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ("KeyError", "has fail_on='KeyError'"),
        ([KeyError()], "has KeyError() in fail_on"),
        (int, "has <class 'int'> in fail_on"),
        (Retry, "has Retry in fail_on, but that is not an error"),
        ([KeyError, NotNow], "has NotNow in fail_on, but that is not an error"),
    ],
)
def test_anything_but_an_error_class_is_a_fault(given, message):
    [(holds, fault)] = class_faults("fail_on", as_tuple(given))
    assert not holds
    assert fault.startswith(message)
