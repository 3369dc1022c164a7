"""The tenants that ``redrive ledger rehearse`` reserves. Diagnosis and tuning leave out their staged failures."""

from typing import Final

REHEARSAL_TENANTS: Final = ("redrive-rehearsal-a", "redrive-rehearsal-b")
