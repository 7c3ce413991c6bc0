"""Decides whether the failure of a step has caused the rollback of earlier steps, so that the job may still succeed.

The transaction must have held those steps when the handler received the failure. An explicit transaction ends with its
block, so its rollback shows that the failure has left that block. The rollback of an implicit one may be a forgotten
commit, so the handler must still be handling the failure when it makes its next call.
"""

from collections.abc import Container, Mapping


class Rollbacks:
    """The steps of one run whose transactions a failure may end.

    Attributes:
        pending: Each step whose transaction has seen a failure, with its class and whether the transaction is explicit.
    """

    def __init__(self) -> None:
        self.pending: dict[str, tuple[type[BaseException], bool]] = {}
        self._caused: set[str] = set()

    def note_failure(self, failure: type[BaseException], held: Mapping[str, bool]) -> None:
        """Records a failure. `held` has the steps in open transactions, each with whether that is explicit."""
        self.pending.update({name: (failure, is_explicit) for name, is_explicit in held.items()})

    def note_call(self, held: Container[str], handled: BaseException | None, *, is_alone: bool) -> None:
        """Records a later call, given the exception that its caller is handling. Another branch may be handling one."""
        for name, (failure, is_explicit) in self.pending.copy().items():
            if name not in held and (is_explicit or _includes(handled, failure)):
                self.pending.pop(name, None)
                self._caused.add(name)
            elif is_alone and not _includes(handled, failure):
                self.pending.pop(name, None)

    def forget(self, name: str) -> None:
        """Records that no failure so far explains the loss of a step."""
        self.pending.pop(name, None)
        self._caused.discard(name)

    def is_caused(self, name: str) -> bool:
        """Returns whether a failure has caused the rollback of a step."""
        pending = self.pending.get(name)
        return name in self._caused or (pending is not None and pending[1])


def _includes(error: BaseException | None, failure: type[BaseException]) -> bool:
    """Returns whether an exception is of a class, contains one that is, or was raised while one was handled."""
    left, seen = [error], set()
    while left:
        if (one := left.pop()) is None or id(one) in seen:
            continue
        if isinstance(one, failure):
            return True
        seen.add(id(one))
        left.append(one.__context__)
        if isinstance(one, BaseExceptionGroup):
            left += one.exceptions
    return False
