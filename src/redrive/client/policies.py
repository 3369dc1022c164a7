"""Retry policies in requests."""

from __future__ import annotations

import json
from typing import Any

from redrive.domain.policy import DURATION_FIELDS, Policy, inherited_fields


def encode_policy(policy: Policy) -> dict[str, Any]:
    """Convert a policy to request format. Durations carry their unit, so that the server accepts any value."""
    return {**json.loads(policy.spec()), **{name: f"{getattr(policy, name)}us" for name in DURATION_FIELDS}}


def encode_job_policy(policy: Policy) -> dict[str, Any]:
    """Convert one job's policy. The server takes null fields from the handler."""
    inherited = dict.fromkeys(inherited_fields(policy))
    return encode_policy(policy) | ({**inherited, "count_throttled": policy.count_throttled} if inherited else {})
