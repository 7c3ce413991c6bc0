"""The Celery application of Rota 0.6.0. Adapt it to changes of the interface, but never its stored data."""

import sys

from celery import Celery
from kombu import Exchange, Queue

app = Celery("bakery", broker="rota://")
FLOUR = Exchange("flour", type="topic")


@app.task(name="bakery.bake")
def bake(flour):
    return f"{flour} bread"


def bind():
    """Declares a queue, as another service would. Only the database knows its binding afterwards."""
    with app.connection_for_write() as connection:
        Queue("bakery", FLOUR, routing_key="flour.*")(connection).declare()


def send():
    with app.producer_or_acquire() as producer:
        bake.apply_async(["rye"], exchange=FLOUR, routing_key="flour.rye", producer=producer, declare=[])


if __name__ == "__main__":
    globals()[sys.argv[1]]()
