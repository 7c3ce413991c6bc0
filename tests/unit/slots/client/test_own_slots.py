"""When a wait for a slot is the fault of the job itself."""

from rota.slots.client.claim_share import Instance
from rota.slots.client.own_slots import Held, blocks_itself

RUN, STEP = ("job", "1"), ("job", "1", "encode")
SERVER = Instance("a", {"cat": "all", "say": "all", "ocr": "heavy"}, {"all": 2, "heavy": 1})


def blocks(second, *, owner=STEP, instances=(SERVER,)):
    return blocks_itself(owner, "say", 120, held=[Held(RUN, "a", "cat", 500), second], instances=instances)


def test_the_commands_of_the_step_and_of_its_task_count():
    assert blocks(Held(STEP, "a", "say", 120))
    assert blocks(Held(RUN, "a", "cat", 119.5), owner=RUN)


def test_a_slot_that_anything_else_could_use_leaves_the_try():
    for other in [(), ("other", "1"), ("job", "0"), (*RUN, "sibling")]:
        assert not blocks(Held(other, "a", "say", 120))
    assert not blocks(Held(STEP, "a", "say", 118))
    assert not blocks(Held(STEP, "a", "ocr", 120))
    assert not blocks(Held(STEP, "a", "say", 120), instances=[SERVER, Instance("b", {"say": "all"}, {"all": 1})])
