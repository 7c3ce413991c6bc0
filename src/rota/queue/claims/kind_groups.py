"""The kinds of a refill, in a form that is built once and sent with every statement."""

from collections import defaultdict
from collections.abc import Iterable
from itertools import accumulate

from rota.queue.declarations.kind_settings import KindSettings


class KindGroups:
    """Kinds without fleet-wide limits, grouped by the options that a claim needs.

    Attributes:
        parameters: The parameters of refill_only.sql that describe the kinds.
    """

    def __init__(self, kinds: Iterable[KindSettings]) -> None:
        self.by_name = {kind.name: kind for kind in kinds}
        self.names = frozenset(self.by_name)
        groups = defaultdict[tuple[float, int, bool], list[str]](list)
        for name, kind in self.by_name.items():
            escaped = name.replace("\\", "\\\\").replace('"', '\\"')
            groups[kind.lease_s, kind.max_tries, kind.at_most_once].append(f'"{escaped}"')
        self.parameters = {
            "kinds": "{" + ",".join([name for names in groups.values() for name in names]) + "}",
            "group_starts": list(accumulate(map(len, groups.values()), initial=1)),
            "lease_s": [lease_s for lease_s, _, _ in groups],
            "max_tries": [max_tries for _, max_tries, _ in groups],
            "at_most_once": [at_most_once for _, _, at_most_once in groups],
        }
