"""Gives Python 3.14 the parts of 3.15 that Rota uses. `translation.py` installs this file as `sitecustomize`."""

import base64
import builtins
import sys
from types import ModuleType

from typing_extensions import sentinel


class LazyNames(dict):
    """The builtins of a module with lazy imports. Python looks here for each name that the module has not bound."""

    def __init__(self, namespace):
        super().__init__()
        self._namespace = namespace
        self.imports = {}

    def defer(self, name, statement):
        """Runs an import statement when the name that it binds is first used."""
        self._namespace.pop(name, None)
        self.imports.setdefault(name, []).append(statement)

    def __missing__(self, name):
        if name not in self.imports:
            return vars(builtins)[name]
        exec("\n".join(self.imports[name]), self._namespace)
        return self._namespace[name]


class LazyModule(ModuleType):
    """A module whose lazy imports are attributes too."""

    def __getattr__(self, name):
        if name not in self.__builtins__.imports:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}", name=name, obj=self)
        return self.__builtins__[name]

    def __dir__(self):
        return list({*super().__dir__(), *self.__builtins__.imports})


def run_lazily(source, filename, namespace):
    """Runs a translated module. It needs a frame of its own, because a running frame's builtins cannot change."""
    namespace["__builtins__"] = LazyNames(namespace)
    module = sys.modules.get(namespace["__name__"])
    if module is not None and vars(module) is namespace:
        module.__class__ = LazyModule
    exec(compile(source, filename, "exec"), namespace)


class FrozenDict(dict):
    """Stands in for `frozendict`. Unlike that, it is a `dict`, which lets `json` and msgspec encode it."""

    def _refuse(self, *_args, **_kwargs):
        raise TypeError("a frozendict cannot be changed")

    __setitem__ = __delitem__ = clear = pop = popitem = setdefault = update = _refuse

    def __hash__(self):
        return hash(frozenset(self.items()))

    def __or__(self, other):
        return FrozenDict({**self, **other})

    __ior__ = __or__

    def __reduce__(self):
        return FrozenDict, (dict(self),)

    @classmethod
    def fromkeys(cls, keys, value=None):
        return cls(dict.fromkeys(keys, value))


def with_optional_padding(encode):
    def call(data, *args, padded=True):
        return encode(data, *args) if padded else encode(data, *args).rstrip(b"=")

    return call


def b64decode(text, altchars=None, validate=False, *, padded=True, ignorechars=None, _decode=base64.b64decode):
    data = text.encode("ascii") if isinstance(text, str) else bytes(text)
    if ignorechars is not None:
        data, validate = data.translate(None, ignorechars), True
    if not padded:
        data += b"=" * (-len(data) % 4)
    return _decode(data, altchars, validate)


def urlsafe_b64decode(text, *, padded=False):
    return b64decode(text, b"-_", padded=padded)


def install():
    vars(builtins).update(__run_lazily__=run_lazily, frozendict=FrozenDict, sentinel=sentinel)
    base64.b64decode, base64.urlsafe_b64decode = b64decode, urlsafe_b64decode
    base64.urlsafe_b64encode = with_optional_padding(base64.urlsafe_b64encode)


if __name__ == "sitecustomize":
    install()
