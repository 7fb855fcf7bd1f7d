"""Masking of real configuration files, statements and commands hides secrets and nothing else."""

from __future__ import annotations

import json
from xml.sax.saxutils import quoteattr

import pytest

from tests.support.builders.masking_samples import samples
from zkdash.config.masking import MaskingConfig
from zkdash.znodes.masking import mask
from zkdash.znodes.masking.rules import MaskingRules

RULES = MaskingRules(MaskingConfig())
ROUNDS = 4
"""How many sets of secrets are tried with each sample."""


@pytest.mark.gate
def test_secrets_are_masked() -> None:
    leaked = set()
    for sample in samples("secret.txt"):
        for seed in range(ROUNDS):
            text, secrets = sample.filled(seed)
            assert secrets, sample.name
            for value in (text, json.dumps({"inside": text}), json.dumps({"inside": f"first line\n{text}"})):
                shown = mask(value.encode(), sample.path, RULES).decode()
                leaked |= {(sample.name, secret, shown) for secret in secrets if secret in shown}
    assert not leaked


@pytest.mark.gate
@pytest.mark.long
def test_secret_field_is_masked_directly_after_any_value() -> None:
    leaked = set()
    for sample in (*samples("secret.txt"), *samples("harmless.txt")):
        text, _ = sample.filled(0)
        values = [text, *text.splitlines()]
        fields = [{"a": value, "password": "hunter2", "b": value, "credentials": {"c": "hunter2"}} for value in values]
        tags = [f"<a b={quoteattr(value)} password='hunter2'/>" for value in values]
        for document in (json.dumps(fields, separators=(",", ":")), f"<all>{''.join(tags)}</all>"):
            shown = mask(document.encode(), "/app/config", RULES).decode()
            if "hunter2" in shown:
                leaked.add((sample.name, shown))
    assert not leaked


def test_ordinary_configuration_stays_readable() -> None:
    ordinary = samples("harmless.txt")
    shown = [(sample.name, mask(sample.text.encode(), sample.path, RULES).decode()) for sample in ordinary]
    assert shown == [(sample.name, sample.text) for sample in ordinary]
    for sample in ordinary:
        inside = json.dumps({"inside": sample.text}).encode()
        assert mask(inside, "/app/config", RULES) is inside, sample.name
