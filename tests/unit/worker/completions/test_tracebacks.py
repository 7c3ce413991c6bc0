"""What is stored about an exception, and which exceptions count as having the same cause."""

import asyncio
import json
import runpy
import traceback
from hashlib import sha256

import pytest

from rota.errors import JobTimeout, StepFailed
from rota.queue.failures import fingerprint, from_message
from rota.worker.completions.tracebacks import (
    TRACEBACK_BYTES_MAX,
    application_frames,
    class_name,
    failure_of,
    format_traceback,
    handler_frames,
    place_of,
)
from rota.worker.completions.transitions import describe_error


def caught(function, *args):
    try:
        function(*args)
    except BaseException as error:
        return error
    raise AssertionError("it did not raise")


def group_of(function, *args, kind="work"):
    return fingerprint(kind, failure_of(caught(function, *args)))


def fail(error):
    raise error


def refuse(name, *, known=True):
    if known:
        raise ValueError(f"The user {name} is blocked")
    raise ValueError(f"The user {name} is unknown")


def wrap(error):
    try:
        fail(error)
    except Exception as cause:
        raise RuntimeError("The import failed") from cause


def parse(order, customer):
    json.loads(order)
    json.loads(customer)


def recurse(depth):
    return recurse_too(depth - 1) if depth else {}["key"]


def recurse_too(depth):
    return recurse(depth)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("order 17 is late by 3.5 s", "order 90210 is late by 12 s"),
        ("no job 0192f0c1-7b5e-7c3a-9d41-3f6a2b8c5e70", "no job 11111111-2222-4333-8444-555555555555"),
        ("commit deadbeef is missing", "commit 3f6a2b8c is missing"),
        ("can't open 'a b.txt': it's locked", "can't open 'c.mp4': it's locked"),
        ("GET https://a.example/x failed", "GET https://b.example/y?z failed"),
        ("bounced: ann@example.com", "bounced: bob@example.org"),
        ("missing: 1, 2, 3", "missing: 4"),
        ("注文17が見つかりません", "注文4711が見つかりません"),
    ],
)
def test_variable_parts_of_a_message_do_not_change_the_group(one, other):
    assert group_of(fail, ValueError(one)) == group_of(fail, ValueError(other))
    assert from_message("rota.Fail", one) == from_message("rota.Fail", other)


def test_different_causes_classes_places_and_kinds_are_different_groups():
    groups = [
        group_of(fail, ValueError("disk full")),
        group_of(fail, ValueError("disk full"), kind="other"),
        group_of(fail, ValueError("permission denied")),
        group_of(fail, ValueError("注文17が見つかりません")),
        group_of(fail, ValueError("顧客17が無効です")),
        group_of(fail, OSError("disk full")),
        group_of(refuse, "ann"),
        group_of(lambda: refuse("ann", known=False)),
        group_of(wrap, OSError("disk full")),
        group_of(wrap, KeyError("a")),
        group_of(parse, "", "1"),
        group_of(parse, "1", ""),
    ]
    assert len(set(groups)) == len(groups)


def test_words_that_fill_a_template_and_the_depth_of_a_recursion_do_not_change_the_group():
    assert group_of(refuse, "ann") == group_of(refuse, "Bob Smith")
    assert group_of(recurse, 2) == group_of(recurse, 30)


def test_moving_code_to_other_lines_and_folders_keeps_the_group(tmp_path):
    def group(folder, before, key):
        path = tmp_path / folder / "shop.py"
        path.parent.mkdir()
        path.write_text(f"{before}def price(item):\n{before}    return item['{key}']\n")
        return group_of(runpy.run_path(str(path))["price"], {})

    assert group("v1", "", "net") == group("v2", "# A comment\n\n", "net") != group("v3", "", "gross")


def test_the_number_and_order_of_equal_members_of_an_exception_group_do_not_matter():
    def together(*errors):
        raise ExceptionGroup("tasks failed", [caught(fail, error) for error in errors])

    assert group_of(together, KeyError(1), OSError()) == group_of(together, OSError(), KeyError(2), KeyError(3))
    assert group_of(together, KeyError(1)) != group_of(together, OSError())
    text = failure_of(caught(together, KeyError(1), OSError("full"))).traceback
    assert "| KeyError: 1" in text and "| OSError: full" in text


def test_a_timeout_has_one_group_wherever_it_interrupts():
    async def first():
        await asyncio.sleep(9)

    async def second():
        await asyncio.Event().wait()

    async def limited(step):
        async with asyncio.timeout(0):
            await step()

    def run(step):
        asyncio.run(limited(step))

    assert group_of(run, first) == group_of(run, second)


def test_the_class_has_its_module_and_the_traceback_has_the_chain():
    failure = failure_of(caught(wrap, asyncio.InvalidStateError("odd")))
    assert failure.error_class == "RuntimeError"
    assert "InvalidStateError: odd\n\nThe above exception was the direct cause" in failure.traceback
    assert failure.traceback.endswith("RuntimeError: The import failed")
    assert failure_of(asyncio.InvalidStateError()).error_class == "asyncio.exceptions.InvalidStateError"


def test_secrets_are_removed_and_unstorable_characters_are_escaped():
    error = caught(fail, OSError("postgres://ann:hun" + "ter2@db/x?sig=abc password=" + "xyzzy \0 \ud800"))
    text = failure_of(error).traceback
    assert text.endswith("OSError: postgres://ann:…@db/x?… password=… \\x00 \\ud800")
    assert "hunter2" not in describe_error(error) and "xyzzy" not in describe_error(error)


def test_a_long_traceback_keeps_both_ends():
    deep = failure_of(caught(recurse, 200)).traceback
    assert len(deep.encode()) <= TRACEBACK_BYTES_MAX and "bytes omitted" in deep
    assert deep.startswith("Traceback (most recent call last)") and deep.endswith("KeyError: 'key'")

    wordy = failure_of(caught(wrap, ValueError("start " + "é " * 500_000 + "end"))).traceback
    assert len(wordy.encode()) <= TRACEBACK_BYTES_MAX
    assert all(part in wordy for part in ("in fail\n", "ValueError: start", "é end", "in wrap\n", "The import failed"))


def test_an_exception_whose_methods_raise_or_whose_chain_loops_is_described():
    class Broken(Exception):
        def __str__(self):
            raise SystemExit

    assert failure_of(caught(fail, Broken())).error_class.endswith(".Broken")
    looped = ValueError("again")
    looped.__cause__ = looped
    assert failure_of(looped).traceback == "ValueError: again"


def hashed(*origins):
    return sha256("\n".join(origins).encode()).hexdigest()


def test_the_cause_is_stable_because_stored_groups_are_hashes_of_it():
    functions = "test_tracebacks.py:caught test_tracebacks.py:wrap"
    literal = 'raiseRuntimeError("Theimportfailed")fromcause'
    assert failure_of(caught(wrap, OSError("disk 7 is full"))).cause == hashed(
        "OSError test_tracebacks.py:wrap test_tracebacks.py:fail raiseerror raiseerror disk # is full",
        f"RuntimeError {functions} {literal} {literal} ",
    )
    assert failure_of(ExceptionGroup("all", [KeyError()])).cause == hashed("ExceptionGroup    all", "KeyError    ")
    assert failure_of(SystemExit("bye")).cause == hashed("SystemExit    bye")


@pytest.mark.parametrize("error", [JobTimeout("late"), asyncio.CancelledError("late")])
def test_the_cause_of_an_interruption_is_its_class_alone(error):
    assert failure_of(caught(fail, error)).cause == hashed(class_name(error))


def test_a_context_counts_unless_it_is_suppressed():
    error = ValueError()
    error.__context__ = KeyError()
    assert failure_of(error).cause == hashed("KeyError    ", "ValueError    ")
    error.__suppress_context__ = True
    assert failure_of(error).cause == hashed("ValueError    ")


@pytest.mark.parametrize(("before", "counts"), [(99, True), (100, False)])
def test_only_the_first_hundred_exceptions_of_a_chain_count(before, counts):
    error = KeyError()
    for _ in range(before):
        error, cause = ValueError(), error
        error.__cause__ = cause
    assert failure_of(error).cause == hashed(*["KeyError    "] * counts, "ValueError    ")


def test_a_member_that_is_repeated_hides_no_other():
    same = KeyError()
    assert failure_of(ExceptionGroup("", [OSError(), same, same])).cause == hashed(
        "ExceptionGroup    ", "KeyError    ", "OSError    "
    )


def test_a_failure_names_the_step_that_raised_it():
    assert (failure_of(StepFailed("", step="pay")).step, failure_of(KeyError()).step) == ("pay", None)


def test_the_main_module_has_the_same_name_in_a_child_process():
    assert class_name(type("Odd", (Exception,), {"__module__": "__rota_child__"})()) == "__main__.Odd"


def test_a_long_name_or_message_loses_its_middle():
    def with_length(length):
        return failure_of(type("A" + "x" * (length - 2) + "Z", (Exception,), {"__module__": "builtins"})()).error_class

    assert len(with_length(300)) == 300
    assert with_length(301) == f"A{'x' * 82}\n… 51 bytes omitted …\n{'x' * 166}Z"
    text = format_traceback(ValueError("é" * 3000 + "."))
    assert text == f"ValueError: {'é' * 668}\n… 1,968 bytes omitted …\n{'é' * 1348}."


def test_an_exception_that_cannot_be_formatted_is_still_stored():
    class Hidden(Exception):
        @property
        def __cause__(self):
            raise KeyboardInterrupt

        __suppress_context__ = True

    failure = failure_of(Hidden())
    assert (failure.cause, failure.step) == (hashed(""), None)
    assert failure.traceback.endswith(".Hidden: its traceback cannot be formatted: that raises KeyboardInterrupt")


def raised_through(*modules):
    """Returns an error with one frame for each module, which is a name and a folder."""
    function = None
    for name, folder in reversed(modules):
        names = {"__name__": name, "__package__": name.rpartition(".")[0], "inner": function}
        exec(compile("def call(): inner()", f"{folder}{name}.py", "exec"), names)
        function = names["call"]
    error = caught(function)
    return error.with_traceback(error.__traceback__.tb_next)


def modules_of(entry):
    return [frame.f_globals["__name__"] for frame, _ in traceback.walk_tb(entry)]


WORKER, TASKS = ("rota.worker.run", "/src/"), ("asyncio.tasks", "/lib/")
SHOP, LIBRARY = ("store.shop", "/srv/"), ("stripe.api", "/venv/site-packages/")


def test_the_frames_of_the_worker_are_left_out():
    error = raised_through(TASKS, WORKER, SHOP, WORKER, LIBRARY, TASKS)
    assert modules_of(handler_frames(error)) == ["store.shop", "rota.worker.run", "stripe.api", "asyncio.tasks"]
    assert modules_of(application_frames(error)) == ["store.shop", "rota.worker.run", "stripe.api"]
    assert format_traceback(error).splitlines()[1] == '  File "/srv/store.shop.py", line 1, in call'


@pytest.mark.parametrize(
    ("modules", "place"),
    [
        ([WORKER, SHOP, LIBRARY], "store.shop"),
        ([SHOP, ("generated.code", "")], "store.shop"),
        ([SHOP, ("rota.formats.text", "/src/")], "store.shop"),
        ([("rota.demo.tasks", "/venv/site-packages/"), LIBRARY], "rota.demo.tasks"),
        ([WORKER, LIBRARY, WORKER], "stripe.api"),
        ([WORKER, ("rota.steps.run", "/src/")], "rota.steps.run"),
    ],
)
def test_the_place_of_an_error_is_in_the_application_if_possible(modules, place):
    assert place_of(raised_through(*modules)) == f"{place}.py:1"


def look_up(prices):
    currency = "eur"
    price = prices[currency]
    return round(price)


def test_only_the_statement_that_raised_counts_and_not_its_neighbours():
    functions, statement = "test_tracebacks.py:caught test_tracebacks.py:look_up", "price=prices[currency]"
    assert failure_of(caught(look_up, {})).cause == hashed(f"KeyError {functions} {statement} {statement} #")


def test_an_error_that_was_never_raised_has_no_place():
    assert place_of(KeyError()) is None
