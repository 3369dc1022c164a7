"""An application whose projects cascade to 52 tables by 124 paths, and have one child without a foreign key."""

from typing import Any

import psycopg

CHILDREN_PER_PROJECT = 740
_ROWS_PER_TABLE = 20
_EMPTY_TABLES = 16
_FEATURES = 6
_FEATURE_TABLES = {
    "dataset": (),
    "item": ("dataset",),
    "run": ("dataset",),
    "result": ("item", "run"),
    "score": ("result",),
    "tag": ("dataset",),
}
"""The tables of each feature, with those that they refer to besides the project."""
PROJECT_POLICIES: dict[str, dict[str, Any]] = {
    "projects": {
        "table": "project",
        "tenant": "organization_id",
        "age": "deleted_at",
        "keep": "30d",
        "archive": "30d",
        "holds": {"table": "legal_hold", "object": "project_id", "tenant": "organization_id"},
        "children": [{"table": "media", "column": "project_id", "holds": {"column": "on_hold"}}],
    }
}
_SCHEMA = """
CREATE TABLE project (id text PRIMARY KEY, organization_id text NOT NULL, deleted_at timestamptz);
CREATE INDEX ON project (organization_id, deleted_at, id);
CREATE TABLE legal_hold (organization_id text, project_id text);
CREATE INDEX ON legal_hold (project_id);
CREATE TABLE media (id text PRIMARY KEY, project_id text, on_hold boolean);
CREATE INDEX ON media (project_id)
"""


def create_project_schema(url: str, expired: int, live: int) -> None:
    """Create the projects ``p1``, ``p2`` and so on of one organization, of which the first have expired."""
    rows = f"FROM project, generate_series(1, {_ROWS_PER_TABLE}) AS n, concat(id, '/', n) AS row_id"
    statements = [
        _SCHEMA,
        f"INSERT INTO project SELECT 'p' || n, 'acme', CASE WHEN n <= {expired} THEN date '2020-01-01' END"
        f" FROM generate_series(1, {expired + live}) AS n",
        f"INSERT INTO media SELECT row_id, id, false {rows}",
        *(_create_table(f"setting{number}", []) for number in range(_EMPTY_TABLES)),
    ]
    for feature in range(_FEATURES):
        for name, parents in _FEATURE_TABLES.items():
            statements.append(_create_table(f"{name}{feature}", [f"{parent}{feature}" for parent in parents]))
            statements.append(f"INSERT INTO {name}{feature} SELECT row_id, id{', row_id' * len(parents)} {rows}")
    with psycopg.connect(url) as conn:
        conn.execute(";".join([*statements, "ANALYZE"]))


def _create_table(name: str, parents: list[str]) -> str:
    parents = ["project", *parents]
    references = ", ".join(f"{parent}_id text REFERENCES {parent} ON DELETE CASCADE" for parent in parents)
    data = "name text DEFAULT 'name', metadata jsonb DEFAULT '{}', created_at timestamptz DEFAULT now()"
    indexes = ";".join(f"CREATE INDEX ON {name} ({parent}_id)" for parent in parents)
    return f"CREATE TABLE {name} (id text PRIMARY KEY, {references}, {data}); {indexes}"
