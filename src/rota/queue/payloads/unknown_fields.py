"""Finds a key of a stored value that its declared class does not have, as when newer code has written it."""

from typing import Any

from rota.queue.payloads import records
from rota.queue.payloads.codec import key_step
from rota.queue.payloads.plans import Plan, Shape


def find_unknown(stored: Any, plan: Plan, path: str = "$") -> str | None:
    """Returns the path of such a key in a JSON value, or None if it has none."""
    parts = [(stored, plan, path)]
    while parts:
        value, declared, at = parts.pop()
        if declared.is_any:
            continue
        if isinstance(value, list):
            parts += ((item, declared.item(index), f"{at}[{index}]") for index, item in enumerate(value))
        elif isinstance(value, dict):
            known = _known_keys(declared)
            for key, item in value.items():
                if known is not None and key not in known:
                    return at + key_step(key)
                parts.append((item, declared.entry(key), at + key_step(key)))
    return None


def _known_keys(plan: Plan) -> set[str] | None:
    """Returns None if the type takes any key, or no object at all."""
    known = None
    for member in plan.members:
        if member.is_typed_dict or member.shape is Shape.RECORD:
            if records.allows_extras(member.cls) or getattr(member.cls, "__pydantic_root_model__", False):
                return None
            tag = getattr(getattr(member.cls, "__struct_config__", None), "tag_field", None)
            known = {*(known or ()), *member.by_key, *([tag] if tag else [])}
        elif member.shape is Shape.MAPPING:
            return None
    return known
