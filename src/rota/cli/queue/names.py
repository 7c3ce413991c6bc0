"""The names of kinds and states as users type them: synonyms, and suggestions for misspellings."""

from collections.abc import Iterable, Mapping
from typing import Final

import click

from rota.formats.known_names import closest, shown
from rota.formats.vocabulary import label
from rota.io.postgres.database import Database
from rota.queue.job import State
from rota.queue.monitor.substates import Substate
lazy from rota.cli.messages import warn
lazy from rota.queue.monitor.io.queries import MonitorQueries

_SYNONYMS: Final[Mapping[State | Substate, tuple[str, ...]]] = {
    State.QUEUED: ("pending", "waiting", "enqueued", "todo"),
    State.LEASED: ("running", "active", "started", "executing", "doing", "busy"),
    State.DONE: ("succeeded", "success", "successful", "completed", "complete", "finished"),
    State.FAILED: ("failure", "error", "errored", "dead", "discarded"),
    State.CANCELLED: ("canceled", "revoked", "aborted"),
    State.EXPIRED: (),
    Substate.RETRYING: ("retry", "retryable"),
    Substate.SUSPENDED: (),
    Substate.WAITING_FOR_KEY: (),
    Substate.SCHEDULED: ("delayed",),
}


def _states_by_word() -> dict[str, State | Substate]:
    states = {}
    for state, synonyms in _SYNONYMS.items():
        for word in (state.value, *synonyms):
            states[word] = state
    return states


_STATES: Final = _states_by_word()


def parse_states(values: Iterable[str]) -> tuple[State | Substate, ...]:
    """Reads the values of `--state`: names or synonyms of states, in any case, separated by commas.

    Raises:
        click.BadParameter: A word is not a state.
    """
    states = []
    for value in values:
        words = value.replace(",", " ").split()
        for word in words or [value]:  # An empty value is an error.
            if word.lower() not in _STATES:
                known = ", ".join(map(label, _SYNONYMS))
                raise click.BadParameter(
                    f"{word!r} is not one of {known}.{suggestion(word, _STATES)}", param_hint="'--state'"
                )
            states.append(_STATES[word.lower()])
    return tuple(dict.fromkeys(states))


def suggestion(name: str, known: Iterable[str]) -> str:
    """Returns ` Did you mean X?` for the closest known name, or an empty string if none is close."""
    close = closest(name, known)
    return "" if close is None else f" Did you mean {shown(close)}?"


async def warn_about_unknown_kinds(database: Database, kinds: Iterable[str], *, as_json: bool) -> None:
    """Warns about each kind that is not in use. This is not an error, because its worker may not be deployed yet."""
    given = dict.fromkeys(kinds)
    if not given:
        return
    known = await MonitorQueries(database).known_kinds()
    for kind in given:
        if kind not in known:
            hint = suggestion(kind, known)
            warn(f"Unknown task {kind!r}: no worker, schedule or recent job has it.{hint}", as_json=as_json)
