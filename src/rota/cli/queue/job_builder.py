"""Turns the JSON values and the options of `rota jobs add` into validated jobs."""

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from rota.app import App
from rota.cli.queue.names import suggestion
from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.formats.hints import ROTA
from rota.model.stored_options import with_fields
from rota.queue.admin.manual import check_kind
from rota.queue.arguments.option_fields import JOB_FIELDS, as_options, given_fields
from rota.queue.job import NewJob
from rota.queue.new_job import ANY_PAYLOAD, build_job
from rota.queue.payloads.payload_type import check_entered
from rota.settings import shortened
lazy from rota.worker.handlers.task_arguments import split_fields


@with_fields(JOB_FIELDS)
class JobFields(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A job as one JSON line describes it. `key` is short for `dedupe_key`, and a line may say `kind` for `task`."""

    task: str
    payload: Any = None
    key: str | None = None


class JobBuilder:
    """Builds jobs, and validates them against the program's handlers if there is a program.

    Args:
        app: The program's app, or one without handlers.
        defaults: The kind and the options from the command line.
        program: The name of the program, or None.
        whole_jobs: Whether each value has the fields of `JobFields`. Otherwise it is a payload.

    Raises:
        SettingsError: The kind or an option is invalid.
    """

    def __init__(self, app: App, defaults: JobFields, *, program: str | None, whole_jobs: bool) -> None:
        self._app = app
        self._defaults = defaults
        self._program = program
        self._whole_jobs = whole_jobs
        self._decoders: dict[str, Callable[[str], Any]] = {}
        if not whole_jobs:
            # A mistake on the command line must not be blamed on the first line of a file.
            try:
                self._decoder_of(defaults.task)
                self._options = as_options(given_fields(defaults))
                build_job(defaults.task, ANY_PAYLOAD, **self._options)
            except (EnqueueError, PayloadError) as error:
                raise SettingsError(str(error)) from None

    def build(self, text: str | None) -> NewJob:
        """Returns the job for the text of a JSON value, or for no payload.

        Raises:
            EnqueueError: The kind or an option is invalid.
            PayloadError: The payload does not fit the task's type.
        """
        value = None if text is None else msgspec.json.decode(text)
        fields = self._fields_of(value) if self._whole_jobs else self._defaults
        decode = self._decoder_of(fields.task)
        if self._whole_jobs:
            payload = fields.payload
            options = as_options(given_fields(fields))
        else:
            payload = value
            options = self._options
        job = self._app.new(fields.task, payload, **options)
        if text is not None and payload is not None:
            # Decoding has rounded the numbers, so the given text is stored unless the app has changed the payload.
            exact = text
            if self._whole_jobs:
                exact = bytes(split_fields(text)["payload"]).decode()
            if exact != job.payload and msgspec.json.decode(job.payload) == payload:
                job = msgspec.structs.replace(job, payload=exact)
        decode(job.payload)  # This raises if the payload does not fit the task's type.
        return job

    def refuse_array_of_jobs(self, text: str) -> None:
        """Raises `EnqueueError` if the only value of a file is an array of objects, which may be meant as many jobs."""
        value = msgspec.json.decode(text)
        if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
            raise EnqueueError(
                "An array could be one payload or many jobs. For many, convert it to JSON lines with jq -c '.[]'. "
                "For one, give it as an argument."
            )

    def _fields_of(self, value: Any) -> JobFields:
        if not isinstance(value, dict) or not value.keys() & {"task", "kind"}:
            raise EnqueueError('The job has no task. Give TASK, or write lines like {"task": "a", "payload": {}}.')
        if "kind" in value:
            if "task" in value:
                raise EnqueueError("Give task or kind, not both.")
            value = dict(value)
            value["task"] = value.pop("kind")
        names = JobFields.__struct_fields__
        for name in value:
            if name not in names:
                hint = suggestion(name, names) or f" The fields are {', '.join(names)}."
                raise EnqueueError(f"Unknown field {shortened(name)!r}.{hint}")
        if "key" in value:
            if "dedupe_key" in value:
                raise EnqueueError("Give key or dedupe_key, not both.")
            value = value | {"dedupe_key": value["key"]}
        try:
            return msgspec.convert(msgspec.structs.asdict(self._defaults) | value, JobFields)
        except msgspec.ValidationError as error:
            raise EnqueueError(f"{error}.") from None

    def _decoder_of(self, kind: str) -> Callable[[str], Any]:
        """Checks the name of a task, and returns the function that checks its payloads."""
        if kind in self._decoders:
            return self._decoders[kind]
        if kind.lstrip().startswith("{"):
            raise EnqueueError(f"The task is missing. It comes before the payload: {ROTA} jobs add TASK JSON.")
        check_kind(kind, passes=self._app._passes, run_now=f"{ROTA} schedules run {kind}")
        handlers = self._app._handlers
        if self._program is not None and kind not in handlers:
            tasks = shortened(", ".join(sorted(handlers))) or "none"
            hint = suggestion(kind, handlers) or f" Its tasks: {tasks}."
            raise EnqueueError(
                f"{self._program} has no task {shortened(kind)!r}.{hint} For another program's task, add --no-app."
            )
        payload_type = handlers[kind].kind.payload_type if kind in handlers else Any
        self._decoders[kind] = partial(check_entered, payload_type)
        return self._decoders[kind]
