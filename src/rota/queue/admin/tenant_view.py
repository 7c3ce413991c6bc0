"""Rewrites the explanation of a job for a tenant's user, who must learn nothing about other tenants.

An explanation for the deployment names the jobs that hold the slots and counts the jobs ahead. Only the blockers listed
here pass unchanged, so a new kind of blocker stays hidden until it is reviewed.
"""

from dataclasses import replace
from typing import Final

from rota.queue.monitor.blockers import Blocker
from rota.queue.monitor.explain import Explanation

_ABOUT_THE_JOB: Final = frozenset(
    {
        "not_due", "retry", "place", "tenant_limit", "done", "failed", "cancelled", "expired", "signal", "sleep",
        "step_retry", "not_woken", "more_waits", "message", "compensating", "deadline", "no_queue", "blocks_key",
        "rejected", "unknown_argument",
    }
)  # fmt: skip
"""The blockers whose words and details concern only the job and its tenant."""
_WITHOUT_DETAILS: Final = frozenset(
    {
        "running", "assigned", "overdue", "draining", "no_server", "no_gateway", "no_runner", "org_cap",
        "no_container", "bubblewrap_refused", "no_workspaces", "image_differs", "session_open", "session_waiting",
        "workspace_waiting", "workspace_held", "workspace_rebuilt", "join", "after", "cycle", "step", "outdated",
    }
)  # fmt: skip
"""The blockers whose words concern only the job and its tenant."""
_WAITING: Final = Blocker("waiting", "It is due, and starts when its turn comes and a slot is free.")
_REWORDED: Final = {
    "paused": Blocker("paused", "It does not start until a pause of its task, its queue, its tenant or all jobs ends."),
    "organisation_disabled": Blocker("organisation_disabled", "Its organisation is disabled for runners."),
    "no_taker": Blocker("no_taker", "No live worker runs this task."),
    "no_exec_server": Blocker("no_exec_server", "Its task needs an exec server, and none is connected."),
    "no_service": Blocker("no_service", "No connected exec server offers the services that its task needs."),
    "webhook_backoff": Blocker("webhook_backoff", "Its webhook target is backing off."),
    "webhook_rate": Blocker("webhook_rate", "Its webhook target has a rate limit."),
    "unique_key": Blocker("unique_key", "It waits for an earlier job with its unique key."),
    "open_transaction": Blocker("open_transaction", "It waits for an open transaction that has enqueued its key."),
    "order_key": Blocker("order_key", "It waits for the earlier jobs of its order key."),
    "order_blocked": Blocker("order_blocked", "An earlier job of its order key has failed, and blocks the key."),
    "key_limit": Blocker("key_limit", "It waits for the limit of its key."),
    "avoids_runners": Blocker("avoids_runners", "It avoids runners that are resting or have failed this work."),
    "no_fit": Blocker("no_fit", "No connected runner meets its requirements."),
}
_AT_A_STEP: Final = frozenset({"signal", "message", "sleep", "step_retry", "join", "more_waits", "rejected"})
_STEP_HIDDEN: Final = Blocker("step", "It is waiting at one of its steps.")


def for_tenant(explanation: Explanation, *, owned: bool = True) -> Explanation:
    """Returns the explanation without other jobs, counts, queue positions and commands for the terminal.

    Unless the job is `owned` by the tenant, it does not name the job's steps either.
    """
    gates: list[Blocker] = []
    for found in explanation.gates:
        gate = _STEP_HIDDEN if found.code in _AT_A_STEP and not owned else _rewritten(found)
        if gate not in gates:
            gates.append(gate)
    return Explanation(explanation.headline, [gate for gate in gates if gate is not _WAITING] or gates)


def _rewritten(gate: Blocker) -> Blocker:
    if gate.code in _ABOUT_THE_JOB:
        return replace(gate, opens=None)
    if gate.code in _WITHOUT_DETAILS:
        return Blocker(gate.code, gate.words)
    return _REWORDED.get(gate.code, _WAITING)
