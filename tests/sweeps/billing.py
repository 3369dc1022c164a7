"""A billing application whose invoices inherit their customers' legal holds by 32 paths."""

import tomllib
from pathlib import Path
from typing import Any

import psycopg

_FOLDER = Path(__file__).parent / "applications" / "billing"
EXPIRED_PER_ORGANIZATION = 12


def create_billing_schema(url: str, organizations: int) -> None:
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute("SELECT set_config('billing.organization_count', %s, false)", [str(organizations)])
        conn.execute((_FOLDER / "schema.sql").read_bytes())


def billing_policies() -> dict[str, dict[str, Any]]:
    return tomllib.loads((_FOLDER / "policies.toml").read_text(encoding="utf-8"))
