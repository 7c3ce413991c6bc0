"""The code that is timed. As a script, it prints the milliseconds of each workload named in its arguments."""

import copy
import json
import sys
import time
from collections.abc import Callable
from typing import Final

import django
from django.apps import apps
from django.template import Context, Template

REPETITIONS: Final = 15
ORDERS: Final = [
    {"id": number, "lines": [{"sku": f"s{line}", "count": line} for line in range(5)]} for number in range(500)
]
PAGE: Final = "{% for order in orders %}{% for line in order.lines %}{{ line.sku|upper }}{% endfor %}{% endfor %}"


def query() -> None:
    """Sends short queries, on which a wrapper of the cursor would weigh most."""
    rows = apps.get_model("contenttypes.ContentType").objects
    for _ in range(100):
        rows.get(app_label="contenttypes")


WORKLOADS: Final[dict[str, Callable[[], object]]] = {
    "deepcopy": lambda: copy.deepcopy(ORDERS),
    "orm": query,
    "templates": lambda: Template(PAGE).render(Context({"orders": ORDERS})),
}


def measure(names: list[str]) -> dict[str, float]:
    """Returns the least CPU time of each workload, in milliseconds. Other processes can only add to it."""

    def once(name: str) -> float:
        began = time.thread_time()
        WORKLOADS[name]()
        return 1000 * (time.thread_time() - began)

    return {name: min(once(name) for _ in range(REPETITIONS)) for name in names}


if __name__ == "__main__":
    django.setup()
    print(json.dumps(measure(sys.argv[1:])))
