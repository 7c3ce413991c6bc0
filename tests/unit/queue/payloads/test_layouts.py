"""Models of one class share what is noted on their unset fields, as far as that is true for each."""

from pydantic import BaseModel

from rota.queue.payloads.note import ANY_VALUE, checksum_of
from rota.queue.payloads.noted import decoder, note_of
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.writer import ARGUMENT, write


class Cart(BaseModel):
    items: list[str] = []
    coupon: str | None = None


def test_a_default_that_was_changed_in_place_stays_unset():
    changed = Cart()
    changed.items.append("pen")
    carts = [Cart(), changed, Cart(coupon=None)]
    text = write(carts, plan_of(list[Cart]), ARGUMENT, what="payload")

    assert [note_of(text).part(index).unset["items"] for index in range(3)] == [
        checksum_of([]),
        ANY_VALUE,
        checksum_of([]),
    ]
    got = decoder(list[Cart])(text)
    assert got == carts
    assert [cart.model_fields_set for cart in got] == [set(), set(), {"coupon"}]


class OpenCart(Cart, extra="allow"):
    pass


def test_extra_fields_do_not_change_the_note_that_other_models_share():
    for cart in (OpenCart(b=1, a=2), OpenCart(a=2, b=1), OpenCart()):
        note = note_of(write(cart, plan_of(OpenCart), ARGUMENT, what="payload"))
        assert note.order[2:] == tuple(cart.model_extra)
        assert note.unset.keys() == {"items", "coupon"}
