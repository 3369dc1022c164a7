"""Retry policies in requests."""

from __future__ import annotations

import json
from typing import Any

from redrive.domain.policy import DURATION_FIELDS, Policy


def encode_policy(policy: Policy) -> dict[str, Any]:
    """Convert a policy to request format. Durations carry their unit, so that the server accepts any value."""
    return {**json.loads(policy.spec()), **{name: f"{getattr(policy, name)}us" for name in DURATION_FIELDS}}
