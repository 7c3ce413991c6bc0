"""Shortens a worker's log lines for a terminal. All other outputs keep the events and fields that alerts match on."""

from collections.abc import Mapping
from typing import Any, Final

from rota.model.ids import SHORT_ID

TEXTS: Final = {
    "pass added": "schedule added",
    "pass changed": "schedule changed",
    "pass removed: no live server has it in its code": "schedule removed: no live worker has it in its code",
    "no live server takes this kind": "no live worker runs this task",
    "a live server takes this kind again, or its work is gone": "this task has a worker again, or no due jobs",
    "job lost its lease to another server; stopped here": "job lost its lease to another worker; stopped here",
    "try failed around its handler": "try failed while decoding the arguments or encoding the result",
    "error of a suspended handler ignored": "error of a suspended task ignored",
}
FIELDS: Final = {"kind": "task", "holder": "worker", "is_pass": "is_schedule", "given_back": "requeued"}


def job_label(kind: str, job_id: object) -> str:
    """Names a job by its task and a prefix of its ID, which `rota jobs show` accepts."""
    return f"{kind}[{str(job_id)[:SHORT_ID]}]"


def short_line(full: Mapping[str, Any], job: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the line for a terminal. `job` has the fields of the job in whose context it was logged, if any."""
    line, logger = dict(full), str(full.get("logger_name"))
    # `rota.job` is the logger of `ctx.log`, whose texts and fields are the application's.
    is_from_rota = logger.startswith("rota.") and logger != "rota.job"
    if is_from_rota:
        _reword(line)
        if "kind" in line and "job_id" in line:
            job = {key: line.get(key) for key in ("job_id", "kind", "epoch")}
    if job:
        line = {key: value for key, value in line.items() if key not in job or value != job[key]}
        line["event"] = f"{job_label(job['kind'], job['job_id'])} {line.get('event', '')}"
    if is_from_rota:
        return {FIELDS.get(key, key): value for key, value in line.items() if key not in ("logger_name", "kinds")}
    return line


def _reword(line: dict[str, Any]) -> None:
    match line:
        case {"event": "try failed" | "step failed", "tries": tries, "max_tries": max_tries}:
            step = f"step {line.pop('step')}: " if "step" in line else ""
            line["event"] = f"{step}try {line.pop('tries')} of {line.pop('max_tries')} failed: {line.pop('error')}"
            if tries < max_tries:
                # A retry is routine. The error names its file and line, and the traceback is stored with the job.
                line["level"] = "warning"
                line.pop("exception", None)
        case {"event": "job failed"}:
            line["event"] = f"failed: {line.pop('error')}"
        case {"event": str(event)}:
            line["event"] = line.pop("message", None) or TEXTS.get(event, event)
