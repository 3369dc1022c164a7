"""Retry policies in requests."""

from __future__ import annotations

import json
from typing import Any

from redrive.domain.policy import DURATION_FIELDS, Policy, omits_on_unknown


def encode_policy(policy: Policy) -> dict[str, Any]:
    """Convert a policy to request format. Durations carry their unit, so that the server accepts any value."""
    return {**json.loads(policy.spec()), **{name: f"{getattr(policy, name)}us" for name in DURATION_FIELDS}}


def encode_job_policy(policy: Policy) -> dict[str, Any]:
    """Convert one job's policy. The server takes a null ``on_unknown`` from the handler."""
    omitted = {"on_unknown": None, "count_throttled": policy.count_throttled} if omits_on_unknown(policy) else {}
    return encode_policy(policy) | omitted
