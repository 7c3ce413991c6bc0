"""Turns texts into vectors. Each text is a job of its own, and many jobs share one call of the model."""

from typing import Protocol

import rota

type Vector = list[float]

blueprint = rota.Blueprint()


class Model(Protocol):
    """An embedding model."""

    def encode(self, texts: list[str]) -> list[Vector]:
        """Returns a vector of length 1 for each text."""


@rota.resource
def load_model() -> Model:
    """Runs once in each worker that gets a job of `embed`. No other process imports the model's libraries."""
    from search.minilm import MiniLM  # noqa: PLC0415

    return MiniLM()


@blueprint.chunk_task(size=32, wait_s=0.05, limit=1)
def embed(texts: list[str], model: Model = rota.Depends(load_model)) -> list[Vector | rota.Fail]:
    """Returns an entry for each text. A `Fail` among them fails only the job of its text."""
    usable = [text for text in texts if _has_words(text)]
    vectors = dict(zip(usable, model.encode(usable), strict=True)) if usable else {}
    return [vectors[text] if text in vectors else rota.Fail("The text has no words") for text in texts]


def _has_words(text: str) -> bool:
    return any(character.isalnum() for character in text)
