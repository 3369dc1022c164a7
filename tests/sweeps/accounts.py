"""A help desk whose accounts have 54 child tables without foreign keys, after Chatwoot's schema."""

from typing import Any

import psycopg

ROWS_PER_ACCOUNT = 801
_ROWS_PER_TABLE = 40
_CHILDREN = {
    "inbox": ("contact_inbox", "conversation", "inbox_member", "working_hour", "campaign", "webhook"),
    "contact": ("contact_inbox", "conversation", "contact_note", "survey_response"),
    "conversation": ("message", "mention", "participant", "reporting_event", "applied_sla", "sla_event"),
    "message": ("attachment", "survey_response"),
}
"""The children of the tables that have a policy with legal holds."""
_RELATED_TABLES = list(dict.fromkeys([*_CHILDREN, *(child for children in _CHILDREN.values() for child in children)]))
_TABLES = [*_RELATED_TABLES, *(f"setting{number}" for number in range(54 - len(_RELATED_TABLES)))]
_FILLED_TABLES = _TABLES[:20]


def _policy(table: str, tenant: str, children: list[dict[str, str]]) -> dict[str, Any]:
    holds = {"table": "legal_hold", "object": f"{table}_id", "tenant": "account_id", "released": "released_at"}
    options = {"age": "deleted_at", "keep": "30d", "max_share": "100%"}
    return {"table": table, "tenant": tenant, **options, "holds": holds, "children": children}


ACCOUNT_POLICIES = {
    "account": _policy("account", "id", [{"table": table, "column": "account_id"} for table in _TABLES]),
    **{
        parent: _policy(parent, "account_id", [{"table": table, "column": f"{parent}_id"} for table in children])
        for parent, children in _CHILDREN.items()
    },
}
ACCOUNT_POLICIES["account"]["delete_unexpired"] = list(_CHILDREN)


def create_account_schema(url: str) -> None:
    """Create account 1, which has expired, and account 2. Row ``n`` of each table refers to the other rows ``n``."""
    objects = ", ".join(f"{table}_id bigint" for table in _CHILDREN)
    statements = [
        "CREATE TABLE account (id bigint PRIMARY KEY, deleted_at timestamptz)",
        "INSERT INTO account VALUES (1, '2020-01-01'), (2, NULL)",
        f"CREATE TABLE legal_hold (account_id bigint, {objects}, released_at timestamptz)",
    ]
    for table in _TABLES:
        parents = [parent for parent, children in _CHILDREN.items() if table in children]
        references = "".join(f"{parent}_id bigint, " for parent in parents)
        statements.append(f"CREATE TABLE {table} (id bigint, account_id bigint, {references}deleted_at timestamptz)")
        if table in _RELATED_TABLES:
            statements.append(f"ALTER TABLE {table} ADD PRIMARY KEY (id)")
        if table in _FILLED_TABLES:
            rows = f"generate_series(0, {2 * _ROWS_PER_TABLE - 1}) AS n"
            statements.append(f"INSERT INTO {table} SELECT n, 1 + n % 2{', n' * len(parents)} FROM {rows}")
    with psycopg.connect(url) as conn:
        conn.execute(";".join(statements))
