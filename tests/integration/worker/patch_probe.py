"""Finds the functions of Python and of libraries that Rota has replaced in this process."""

import asyncio
import functools
import os
import sys
from types import FunctionType, ModuleType

import rota

ROTA = os.path.join(os.path.dirname(rota.__file__), "")


def is_rotas(value):
    value = value.__func__ if type(value) in (staticmethod, classmethod) else value
    while issubclass(type(value), functools.partial):
        value = value.func
    return type(value) is FunctionType and value.__code__.co_filename.startswith(ROTA)


def in_object(path, owner):
    return {f"{path}.{name}" for name, value in list(vars(owner).items()) if is_rotas(value)}


def replaced(**instances):
    """Returns their dotted names. The keywords name further objects to search."""
    found = set()
    for key, module in list(sys.modules.items()):
        if type(module) is ModuleType and not key.startswith(("rota", "_rota", "shop", "__")):
            path = module.__name__
            found |= in_object(path, module)
            for name, value in list(vars(module).items()):
                if issubclass(type(value), type) and vars(value).get("__module__") == path:
                    found |= in_object(f"{path}.{name}", value)
    if loop := asyncio._get_running_loop():
        instances["loop"] = loop
    return sorted(found.union(*(in_object(*instance) for instance in instances.items())))
