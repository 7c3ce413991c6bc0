"""A name, a handler or a wrapper of a handler resolves to its task."""

import functools

import pytest

from rota.errors import EnqueueError
from rota.queue.declarations.registry import Registry, kind_of, registry_of
from rota.queue.job import NewJob
from rota.queue.new_job import KindRules

MAIL = KindRules("mail", max_tries=3)


@pytest.fixture
def send():
    def send(): ...

    return send


def registry_with(function, rules=MAIL):
    registry = Registry()
    registry.add(function, rules)
    return registry


def test_a_name_a_handler_and_its_wrapper_resolve_to_the_same_rules(send):
    registry = registry_with(send)
    for target in ("mail", send, functools.wraps(send)(lambda: None)):
        assert registry.resolve(target) is registry.rules_of(target) is MAIL


def test_another_programs_task_has_only_a_name(send):
    registry = registry_with(send)
    assert registry.resolve("other") == registry.rules_of("other") == KindRules("other")
    assert registry.payload_type("other") is None


def test_a_built_job_is_passed_through():
    job = NewJob("mail")
    assert Registry().resolve(job) is job


def test_only_a_function_can_be_found(send):
    registry = registry_with(send)
    assert [registry.find(target) for target in (send, "mail", [], print)] == [MAIL, None, None, None]


def test_a_method_stands_for_its_task_only_on_the_same_object():
    class Mailer:
        def send(self): ...

    first, second = Mailer(), Mailer()
    registry = registry_with(first.send)
    assert registry.find(first.send) is MAIL
    assert registry.find(second.send) is None


def test_the_handler_of_another_app_is_accepted_only_on_request(send):
    registry_with(send)
    assert Registry().resolve(send, any_app=True) is MAIL
    with pytest.raises(EnqueueError, match="send is not a task of this app"):
        Registry().resolve(send)


def test_a_handler_with_different_names_in_two_apps_needs_its_app(send):
    first = registry_with(send)
    registry_with(send)
    assert kind_of(send) == "mail"
    registry_with(send, KindRules("letter"))
    assert kind_of(send, first) == "mail"
    with pytest.raises(EnqueueError, match="Several apps register send, as letter and mail"):
        kind_of(send)


def test_the_options_of_using_are_not_dropped_silently(send):
    registry = registry_with(send)
    configured = functools.wraps(send)(lambda: None)
    configured.__rota_options__ = {"priority": 5}
    with pytest.raises(EnqueueError, match="apply only to the task's own methods"):
        registry.resolve(configured)


def test_a_result_is_decoded_by_its_task_or_else_as_json():
    registry = Registry()
    registry.result_decoders["mail"] = len
    assert (registry.decode_result("mail", "[7]"), registry.decode_result("other", "[7]")) == (3, [7])


def test_a_child_process_prefers_the_app_with_the_workers_tasks_and_else_the_newest(send):
    older, newer = registry_with(send), registry_with(send)
    older.add(lambda: None, KindRules("other"))
    assert registry_of(send, kind="mail", fingerprint=older.fingerprint) is older
    assert registry_of(send, kind="mail", fingerprint=-1) is newer
    assert registry_of(send, kind="other", fingerprint=older.fingerprint).find(send) is None
