"""A service is a declared command: its template, the input that callers may supply, and its limits. Pure.

A service turns a caller's job into a `Plan`, or refuses it. A caller can never raise a limit.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

import msgspec

from rota.errors import ArgumentsError
from rota.slots.digest import digest_of
from rota.slots.server.files import Files
from rota.slots.server.output import STDERR_BYTES_MAX
from rota.slots.server.template import (
    ARGUMENTS_BYTES_MAX,
    SCRATCH,
    SLOT,
    Arguments,
    ArgumentType,
    Template,
    Value,
    Word,
    fill_word,
)

DEFAULT_WAITGROUP: Final = "default"
"""The waitgroup of services that do not name one."""
TIMEOUT_S: Final = 3600.0
STALL_S: Final = 600.0
STDOUT_BYTES_MAX: Final = 64 * 1024**3
FILE_BYTES_MAX: Final = 64 * 1024**3
GRACE_S: Final = 5.0
"""The default limits of a service; see docs/guide/exec-servers.md."""
DATA_MARGIN_BYTES: Final = 512 * 1024**2
"""The minimum margin between a service's memory limit and the kernel's limit for each process.

The kernel also counts memory that is reserved but never touched, such as the stacks of 64 threads, and that should not
make a command fail.
"""
SIGNATURE_DIGITS: Final = 16
"""The length of a signature. Every HELLO has one for each service, and only a few are ever compared."""


@dataclass(frozen=True, slots=True)
class Waitgroup:
    """A named pool of slots that services share. `processes` commands can run at once."""

    name: str
    processes: int


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits at which a command is terminated.

    Attributes:
        timeout_s: The wall-clock limit.
        stall_s: How long it may go without input, output or CPU time; `None` for no limit.
        memory_bytes_max: The limit for all of its processes together; `None` for no limit.
        stdout_bytes_max: The limit on its output.
        grace_s: The time between SIGTERM and SIGKILL.
        input_bytes_max: The limit on each of its input files.
        output_bytes_max: The limit on each of its output files.
        stderr_bytes_max: How much of stderr its receipt holds. Writing more is no error.
    """

    timeout_s: float = TIMEOUT_S
    stall_s: float | None = STALL_S
    memory_bytes_max: int | None = None
    stdout_bytes_max: int = STDOUT_BYTES_MAX
    grace_s: float = GRACE_S
    input_bytes_max: int = FILE_BYTES_MAX
    output_bytes_max: int = FILE_BYTES_MAX
    stderr_bytes_max: int = STDERR_BYTES_MAX

    @property
    def data_bytes_max(self) -> int:
        """The kernel's memory limit for each process, or 0 for none. It caps growth between two usage samples."""
        limit = self.memory_bytes_max
        return 0 if limit is None else limit + max(limit, DATA_MARGIN_BYTES)


@dataclass(frozen=True, slots=True)
class Plan:
    """A command that is ready to run. `paths` pairs each path argument with the folder that must contain it."""

    argv: tuple[str, ...]
    env: Mapping[str, str]
    limits: Limits
    paths: tuple[tuple[str, str], ...] = ()
    success_codes: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Service:
    """One declared command.

    Attributes:
        name: The name that callers request.
        template: The command line.
        waitgroup: The waitgroup whose slots it uses.
        limits: The limits at which it is terminated.
        env: The command's environment. Nothing is inherited from the exec server.
        env_types: The variables that a caller may set, with their types.
        files: The files that the command reads and writes in its working directory.
        success_codes: The exit statuses besides 0 that mean success.
        slot_numbers: The values that `{slot}` can take; empty if the service does not use it.
    """

    name: str
    template: Template
    waitgroup: str = DEFAULT_WAITGROUP
    limits: Limits = field(default_factory=Limits)
    env: Mapping[str, Word] = field(default_factory=dict)
    env_types: Mapping[str, ArgumentType] = field(default_factory=dict)
    files: Files = field(default_factory=Files)
    success_codes: frozenset[int] = frozenset()
    slot_numbers: range = range(0)
    _fixed: Plan | None = field(init=False, default=None, repr=False, compare=False)

    def __post_init__(self) -> None:
        words = (*self.template.words, *self.env.values())
        if (
            not self.template.types
            and not self.env_types
            and all(p.placeholder is None for word in words for p in word)
        ):
            # Without placeholders, the plan can be computed once.
            object.__setattr__(self, "_fixed", self._plan((), "", 0, {}, None))

    @property
    def program(self) -> str:
        """The program: an absolute path, or a name that is looked up on the exec server's PATH."""
        return "".join(piece.literal for piece in self.template.words[0])

    @property
    def signature(self) -> str:
        """A digest of the rules that a call must match. Two services with the same one refuse the same calls.

        Clients see it, so it leaves out all that may hold a secret: the command's words, `env` and default values.
        """
        template = self.template
        rules = (
            [(name, _accepted(declared)) for name, declared in template.types.items()],
            {name: declared and _accepted(declared) for name, declared in template.options.items()},
            {name: _accepted(declared) for name, declared in self.env_types.items()},
            template.leading_placeholders(),
            self.files,
            self.limits.input_bytes_max,
        )
        return digest_of(msgspec.json.encode(rules, order="deterministic"))[-SIGNATURE_DIGITS:]

    def plan(
        self,
        args: Arguments,
        *,
        scratch: str,
        slot: int = 0,
        env: Mapping[str, Value] | None = None,
        timeout_s: float | None = None,
    ) -> Plan:
        """Returns the plan for one job.

        Args:
            args: The arguments, by name or as a list; see `Template.fill`.
            scratch: The command's working directory.
            slot: The number of its slot.
            env: The variables that the caller sets.
            timeout_s: The caller's own time limit. It can only shorten the service's.

        Raises:
            ArgumentsError: An argument, a variable or the timeout is invalid.
        """
        if self._fixed is not None and not args and not env and timeout_s is None:
            return self._fixed
        return self._plan(args, scratch, slot, env or {}, timeout_s)

    def _plan(
        self, args: Arguments, scratch: str, slot: int, env: Mapping[str, Value], timeout_s: float | None
    ) -> Plan:
        if timeout_s is not None and not timeout_s > 0:
            raise ArgumentsError(f"timeout_s is {timeout_s:g}: use more than 0 seconds, or leave it out.")
        limits = self.limits
        if timeout_s is not None and timeout_s < limits.timeout_s:
            limits = replace(limits, timeout_s=timeout_s)
        filled = self.template.fill(args, scratch=scratch, slot=slot)
        return Plan(filled.argv, self._env(env, scratch, slot), limits, filled.paths, self.success_codes)

    def _env(self, given: Mapping[str, Value], scratch: str, slot: int) -> dict[str, str]:
        env = {name: fill_word(word, {SCRATCH: scratch, SLOT: str(slot)}) for name, word in self.env.items()}
        for name, declared in self.env_types.items():
            if declared.default is not None:
                env[name] = declared.default
        for name, value in given.items():
            if name not in self.env_types:
                known = ", ".join(self.env_types) or "none"
                raise ArgumentsError(
                    f"The variable '{name[:80]}' cannot be set for this service; it lets callers set {known}."
                )
            try:
                env[name] = self.env_types[name].text(value)
            except ArgumentsError as error:
                raise ArgumentsError(f"The variable '{name}' is invalid: {error}.") from None
        if sum(len(name) + len(value.encode()) + 2 for name, value in env.items()) > ARGUMENTS_BYTES_MAX:
            raise ArgumentsError(f"The environment is over {ARGUMENTS_BYTES_MAX:,} bytes.")
        return env


def _accepted(declared: ArgumentType) -> ArgumentType:
    """Returns a type without the value of its default."""
    return declared if declared.default is None else replace(declared, default="")
