"""Decides what a run does about records that the database has lost, as in a failover to an asynchronous standby.

A spawn and a step with `conn=` are lost together with their effects, so only a replay can make up for them. Any other
record only describes what has happened. A replay would repeat it, which is harmless unless a later step has taken
effect and is not repeated, such as `load` after `truncate`, or the job resumes from later progress. So those records
are stored again. If a run cannot do that, `gaps` fails the replay.
"""

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from rota.queue.steps import STEP, Step, StepState, StepType


class Loss(Struct, frozen=True):
    """What is missing from the records of a run.

    Attributes:
        names: The lost records, oldest first.
        has_effects: Whether the effect of one is lost too.
        to_restore: Those that a later effect depends on, and that can be stored again.
    """

    names: list[str] = []
    has_effects: bool = False
    to_restore: list[Step] = []


def loss_of(
    received: Sequence[Step],
    stored: Collection[str],
    *,
    with_conn: Collection[str],
    tried: Mapping[str, int],
    progress_step: int = 0,
) -> Loss:
    """Compares what a run has received with the store.

    Args:
        received: The steps that the run has ended, each with its turn.
        stored: The names of the steps that have ended in the store.
        with_conn: The steps that have committed together with their changes.
        tried: The `after_turn` of each step that has had a failed try, which may have had an effect.
        progress_step: The number of the step in or after which the run has last reported progress, or
            enqueued or sent something between steps.
    """
    lost = [step for step in received if step.name not in stored]
    atomic = {step.name for step in lost if step.type is StepType.SPAWN}
    atomic.update(step.name for step in lost if step.name in with_conn and step.state is StepState.DONE)

    effects = [step.after_turn or 0 for step in received if step.name in stored and step.type in (STEP, StepType.SPAWN)]
    last_effect = max([0, *effects, *tried.values()])
    followed = [step for step in lost if (step.turn or 0) <= last_effect or 0 < (step.number or 0) <= progress_step]
    to_restore = [step for step in followed if step.name not in atomic and _stands_alone(step)]
    return Loss([step.name for step in lost], bool(atomic), to_restore)


def _stands_alone(step: Step) -> bool:
    """A join and a received message have other rows, from which a replay gets the same outcome."""
    if step.type is StepType.RECEIVE:
        return step.state is not StepState.DONE
    return step.type is not StepType.JOIN
