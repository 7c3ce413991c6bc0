"""Gives the tests Rota's in-memory queue as `rota_queue`, and a fake in place of the model."""

import pytest
from search.background import app
from search.embedding import load_model

pytest_plugins = ["rota.testing.fixtures"]


class FakeModel:
    """Has one dimension for each of a few words, and records its calls."""

    def __init__(self):
        self.calls = []

    def encode(self, texts):
        self.calls.append(texts)
        if "poison" in texts:
            raise ValueError("The model cannot read one of the texts")
        return [[float(word in text) for word in ("tea", "coffee")] for text in texts]


@pytest.fixture
def rota_app():
    return app


@pytest.fixture(autouse=True)
def model(rota_queue):
    fake = FakeModel()
    rota_queue.override(load_model, fake)
    return fake
