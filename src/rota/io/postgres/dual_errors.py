"""Errors that both `except rota.DatabaseError` and a clause for the driver's own class catch."""

from functools import cache
from typing import Any

from rota.errors import RotaError


def also_as(error: RotaError, original: Exception) -> RotaError:
    """Returns an error that also has the class and the fields, such as `sqlstate`, of the driver's exception."""
    dual = _new(type(error), type(original), error.args)
    vars(dual).update(vars(original))
    return dual


def _new(own: type, of_driver: type, args: tuple[Any, ...]) -> RotaError:
    return _dual_class(own, of_driver)(*args)


@cache
def _dual_class(own: type[RotaError], of_driver: type[Exception]) -> type[RotaError]:
    def reduce(error: RotaError) -> tuple[Any, ...]:
        return _new, (own, of_driver, error.args), vars(error)

    # Logs and error groups show it as Rota's class.
    members = {"__module__": own.__module__, "__str__": Exception.__str__, "__reduce__": reduce}
    return type(own.__name__, (own, of_driver), members)
