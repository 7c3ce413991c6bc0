"""Handles op requests on a runner: one op at a time per session, and each op executed only once.

An op's arguments are validated against the types in `rota.runners.ops` before anything else uses them. Results and
errors are cached, and a request that repeats an op ID gets the cached answer whatever its op and arguments are. While
the runner is disconnected, no response is sent; the gateway repeats the request after the reconnect.
"""

from typing import Final

from rota.errors import ProtocolError
from rota.runners import messages, ops
from rota.runners.agent import events
from rota.runners.agent.events import Answer
from rota.runners.agent.jobs import HeldJob, HeldJobs, State
from rota.runners.agent.op_cache import Repeat
from rota.runners.agent.outbox import Outbox
from rota.runners.codes import OpCode, Outcome
from rota.runners.frames import Frame, encode
from rota.runners.messages import OpError

LARGE_RESULT_BYTES: Final = 256 * 1024
"""A result with less text than this always fits into a frame, because JSON escaping grows text at most sixfold."""
PROGRESS_EVERY_S: Final = 1.0


class AgentOps:
    """Handles op requests and their results.

    Args:
        outbox: Collects the resulting commands.
        jobs: The jobs that this runner holds.
    """

    def __init__(self, outbox: Outbox, jobs: HeldJobs) -> None:
        self._outbox = outbox
        self._jobs = jobs

    def requested(self, frame: Frame, request: messages.OpRequest) -> None:
        """Handles an op request from the gateway, which may be a repeat."""
        held = self._jobs.by_id.get(frame.job_id or "")
        if held is None or held.state is State.ENDING:
            return
        if held.session_id is None:
            held.session_id = frame.session_id
        if held.session_id != frame.session_id:
            return
        if held.state is State.DONE:
            self._jobs.send_final_messages(held)
            return
        match held.log.ask(request.op_id):
            case Repeat.NEW:
                self._start(held, request)
            case Repeat.KEPT:
                self._outbox.emit(events.LoadResult(held.job_id, held.epoch, request.op_id))
            case Repeat.EXPIRED:
                self._respond(held, request.op_id, _EXPIRED)
            case Repeat.BUSY:
                text = f"Op {held.log.running} is in flight; a session handles one at a time."
                self._respond(held, request.op_id, _failed(OpCode.OP_IN_FLIGHT, text, retryable=True))
            case Repeat.RUNNING:
                return  # the response is sent when the op ends

    def _start(self, held: HeldJob, request: messages.OpRequest) -> None:
        try:
            args = ops.args_of(held.assign.job_type, request.op, {} if request.args is None else request.args)
        except ProtocolError as error:
            self.ended(events.OpEnded(held.job_id, held.epoch, request.op_id, _failed(error.code, str(error))))
            return
        if request.op == "close":
            held.log.ended(request.op_id)
            done = self._response(held, request.op_id, Answer({}))
            self._jobs.end(held, "closed", (done, self._jobs.complete(held, Outcome.SUCCEEDED)))
            return
        run = events.RunOp(
            held.job_id, held.epoch, held.assign.job_type, request.op_id, request.op, args, float(request.timeout_sec)
        )
        self._jobs.start_op(held, run)

    def ended(self, event: events.OpEnded) -> None:
        """Caches and sends the result of an op that has ended."""
        held = self._jobs.get(event.job_id, event.epoch)
        if held is None or held.state is not State.RUNNING:
            return
        evicted = held.log.ended(event.op_id)
        if evicted is None:
            return
        answer = self._limit_size(held, event.op_id, event.answer)
        self._outbox.emit(events.CacheResult(held.job_id, held.epoch, event.op_id, answer))
        for op_id in evicted:
            self._outbox.emit(events.EvictResult(held.job_id, held.epoch, op_id))
        self._respond(held, event.op_id, answer)

    def progressed(self, event: events.OpProgressed) -> None:
        """Forwards an op's progress to the gateway, at most once per `PROGRESS_EVERY_S`."""
        held = self._jobs.get(event.job_id, event.epoch)
        if held is None or held.state is not State.RUNNING or not self._outbox.is_open:
            return
        if self._outbox.now < held.progress_at:
            return
        held.progress_at = self._outbox.now + PROGRESS_EVERY_S
        self._outbox.send(
            messages.Progress(
                lease_epoch=held.epoch,
                job_token=held.assign.job_token,
                stage=event.stage,
                op_id=event.op_id,
                percent=event.percent,
                detail=event.detail,
                output_tail=event.output_tail,
            ),
            held.job_id,
        )

    def result_loaded(self, event: events.ResultLoaded) -> None:
        """Answers a repeated request with the cached result."""
        held = self._jobs.get(event.job_id, event.epoch)
        if held is not None and held.state is State.RUNNING:
            self._respond(held, event.op_id, event.answer or _EXPIRED)

    def _respond(self, held: HeldJob, op_id: str, answer: Answer) -> None:
        """Sends an op's response if the connection is open. Otherwise, the gateway will repeat the request."""
        if self._outbox.is_open:
            self._outbox.send(self._response(held, op_id, answer), held.job_id, held.session_id)

    def _response(self, held: HeldJob, op_id: str, answer: Answer) -> messages.OpResponse:
        return messages.OpResponse(
            lease_epoch=held.epoch,
            job_token=held.assign.job_token,
            op_id=op_id,
            ok=answer.error is None,
            result=(answer.result or {}) if answer.error is None else None,
            error=answer.error,
        )

    def _limit_size(self, held: HeldJob, op_id: str, answer: Answer) -> Answer:
        """Returns the outcome, or an error if it is too large for a frame, so that sending it cannot fail later."""
        result = answer.result or {}
        characters = sum(len(value) for value in result.values() if isinstance(value, str))
        if characters < LARGE_RESULT_BYTES and "entries" not in result:
            return answer
        try:
            encode(Frame("", self._response(held, op_id, answer), held.job_id, held.session_id))
        except ProtocolError as error:
            return _failed(OpCode.OUTPUT_TOO_LARGE if "entries" in result else OpCode.FILE_TOO_LARGE, str(error))
        return answer


def _failed(code: str, message: str, *, retryable: bool = False) -> Answer:
    return Answer(error=OpError(code=code, message=message, retryable=retryable))


_EXPIRED: Final = _failed(
    OpCode.OP_EXPIRED, "This op was already executed, and its result has been evicted from the cache."
)
