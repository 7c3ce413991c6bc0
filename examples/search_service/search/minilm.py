"""The model all-MiniLM-L6-v2, on the ONNX runtime tract."""

import numpy as np
import tract
from huggingface_hub import hf_hub_download
from tokenizers import Padding, Tokenizer, Truncation

REPOSITORY = "Xenova/all-MiniLM-L6-v2"
TOKENS_MAX = 256


class MiniLM:
    """Downloads the model's 90 MB into Hugging Face's cache unless they are there, and loads them."""

    def __init__(self) -> None:
        self._tokenizer = Tokenizer.from_file(hf_hub_download(REPOSITORY, "tokenizer.json")).compile()
        self._network = tract.onnx().load(hf_hub_download(REPOSITORY, "onnx/model.onnx")).into_model().into_runnable()

    def encode(self, texts: list[str]) -> list[list[float]]:
        """Returns a vector of length 1 for each text."""
        encodings = self._tokenizer.encode_batch(texts, padding=Padding(), truncation=Truncation(TOKENS_MAX))
        ids = np.array([each.ids for each in encodings], dtype=np.int64)
        mask = np.array([each.attention_mask for each in encodings], dtype=np.int64)
        tokens = self._network.run([ids, mask, np.zeros_like(ids)])[0].to_numpy()
        sums = (tokens * mask[:, :, np.newaxis]).sum(axis=1)
        vectors: list[list[float]] = (sums / np.linalg.norm(sums, axis=1, keepdims=True)).tolist()
        return vectors
