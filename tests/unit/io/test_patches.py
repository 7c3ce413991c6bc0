"""Installing and undoing a patch."""

import traceback
from types import SimpleNamespace

import pytest

from rota.errors import RotaError
from rota.io import patches
from rota.io.process.cleanup import observers


class Library:
    def send(self, message):
        return message


def shouting(original):
    return lambda *args: original(*args).upper()


def test_an_undo_restores_an_own_and_an_inherited_function():
    child = type("Child", (Library,), {})
    for owner in (child, Library):
        before = dict(vars(owner))
        undo = patches.install(owner, "send", shouting, reason="shout", takes=["message"])
        assert child().send("a") == "A"
        undo()
        assert dict(vars(owner)) == before


def test_an_undo_keeps_a_later_patch_of_the_program():
    library = Library()
    undo = patches.install(library, "send", shouting, reason="shout")
    library.send = own = shouting(library.send)
    undo()
    assert library.send is own


@pytest.mark.parametrize(("name", "takes"), [("post", ()), ("send", ["text"])])
def test_a_function_that_the_library_lacks_is_named(name, takes):
    with pytest.raises(RotaError, match=rf"no Library\.{name}\(.*needs to shout"):
        patches.install(Library, name, shouting, reason="shout", takes=takes)


def test_an_observer_that_a_module_has_kept_behaves_like_the_original():
    module, calls = SimpleNamespace(__name__="module", parse=int.__call__), []
    undo = observers.before(module, "parse", calls.append, reason="count")
    importer = type("Importer", (), {"parse": module.parse})()
    with pytest.raises(ValueError, match="invalid literal") as raised:
        importer.parse("x")
    assert [frame.filename for frame in traceback.extract_tb(raised.tb)] == [__file__]
    undo()
    assert (importer.parse("1"), calls) == (1, ["x"])
