"""Draws enqueues with any options."""

from dataclasses import dataclass
from datetime import datetime, timedelta

import rota
from rota.model.stored_options import OPTIONS
from rota.queue.limits import Limits
from rota.queue.new_job import build_job

KINDS = {"plain": Limits(), "rated": Limits(rate=rota.Rate(2, 30)), "limited": Limits(fleet=2, tenant=1)}
QUEUES = ["urgent", "bulk"]
TENANTS = ["acme", "globex"]
ORDER_KEYS = ["ledger", "inbox"]
KEY_LIMITS = [
    rota.KeyLimit("mutex", concurrency=1),
    rota.KeyLimit("pair", concurrency=2, rate=rota.Rate(3, 20)),
    rota.KeyLimit("quota", rate=rota.Rate(2, 40)),
]
UNIQUE_KEYS = [
    rota.queued_key("queued"),
    rota.replace_key("replace"),
    rota.merge_key("merge"),
    rota.debounce_key("debounce", wait_s=3),
    rota.open_key("open"),
    rota.throttle_key("throttle", window_s=20),
    rota.forever_key("forever"),
]


def choices(now, jobs):
    """Returns the values of each option. An option that is missing here fails every history."""
    return {
        "priority": [-1, 5],
        "tenant": TENANTS,
        "dedupe": UNIQUE_KEYS + UNIQUE_KEYS[:3] * 2,
        "run_after": [now - timedelta(seconds=9), now + timedelta(seconds=9)],
        "delay_s": [2, 25],
        "max_tries": [1, 5],
        "timeout_s": [1, 60],
        "parent": [jobs[-1] if jobs else None],
        "after": [jobs[-1:], jobs[-3:-1]],
        "if_failed": ["run"],
        "metadata": [{"locale": "de"}, {"locale": "fr"}],
        "queue": QUEUES,
        "expires": [4.5, 50.5, now + timedelta(seconds=12.5)],
        "order_key": ORDER_KEYS,
        "key_limit": KEY_LIMITS,
    }


@dataclass(eq=False)
class Call:
    """One enqueue. Its options are attributes too, and None if it has left them out."""

    number: int
    kind: str
    options: dict
    at: datetime
    dropped: bool = False

    def __getattr__(self, name):
        if not any(option.name == name for option in OPTIONS):
            raise AttributeError(name)
        return self.options.get(name)

    @property
    def key(self):
        return self.dedupe and self.dedupe.key

    @property
    def due(self):
        return self.run_after or self.at + timedelta(seconds=self.delay_s or (self.key and self.dedupe.wait_s) or 0)

    def job(self):
        return build_job(self.kind, {"calls": [self.number]}, **self.options)


class Callers:
    """Each history uses some of the options and values often and the rest never, so that they meet (swarm testing)."""

    def __init__(self, random):
        self.random = random
        self.kinds = random.sample(sorted(KINDS), random.randint(1, 3))
        unused = [0] * random.choice([2, 12])
        self.odds = {option.name: random.choice([*unused, 0.3, 0.6, 0.9]) for option in OPTIONS}
        self.odds |= dict.fromkeys(random.sample(["dedupe", "order_key", "key_limit"], random.randint(1, 3)), 0.7)
        self.batch_odds = random.choice([0, 0, 0.7])
        self.picks = {name: [random.random() for _ in range(random.choice([1, 2, 6]))] for name in self.odds}
        self.key_tenants = {}
        self.count = 0

    def draw(self, now, jobs):
        random, values, options = self.random, choices(now, jobs), {}
        for name, odds in self.odds.items():
            value = values[name][int(random.choice(self.picks[name]) * len(values[name]))]
            if value and random.random() < odds:
                options[name] = value
        if "dedupe" in options and options["dedupe"].wait_s:
            options.pop("delay_s", None)
            options.pop("run_after", None)
        if "delay_s" in options:
            options.pop("run_after", None)
        if "after" not in options:
            options.pop("if_failed", None)
        if "dedupe" in options:
            # No two calls are equal, so tenants cannot share a key.
            options["tenant"] = self.key_tenants.setdefault(options["dedupe"], options.get("tenant"))
        self.count += 1
        return Call(self.count, random.choice(self.kinds), options, now)

    def repeat(self, call, now):
        self.count += 1
        return Call(self.count, call.kind, call.options, now)
