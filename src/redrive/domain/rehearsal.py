"""The tenants that ``redrive ledger rehearse`` reserves. Diagnosis and tuning leave out their staged failures."""

from __future__ import annotations

from typing import Final

REHEARSAL_TENANTS: Final = ("redrive-rehearsal-a", "redrive-rehearsal-b")
