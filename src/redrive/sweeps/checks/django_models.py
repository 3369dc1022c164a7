"""Compare a policy with Django's ``on_delete`` options, which run in Python and so do not appear in the schema."""

import json
import sys
from collections.abc import Iterator
from typing import Final

from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.checks.hold_check import Problem
from redrive.sweeps.policies.policy import last_name

_ACTIONS: Final = {
    "CASCADE": "delete",
    "SET_NULL": "set_null",
    **dict.fromkeys(("PROTECT", "RESTRICT", "SET_DEFAULT", "set_on_delete"), "keep"),
}
"""A child's ``action`` for each ``on_delete``. ``keep`` means no child, so that the reference keeps its parent."""
_EFFECTS: Final = {"delete": "deletes the child", "set_null": "clears the reference", "keep": "keeps the child"}


class ModelRelations:
    """The foreign keys of the Django project that runs in this process. Without a project, there are none."""

    def __init__(self) -> None:
        apps = getattr(sys.modules.get("django.apps"), "apps", None)
        models = apps.get_models(include_auto_created=True) if apps is not None and apps.ready else ()
        self._on_delete: dict[tuple[str, ...], str] = {}
        for field in (field for model in models for field in model._meta.local_concrete_fields):
            if hasattr(field.related_model, "_meta"):
                key = _key(field.model._meta.db_table, (field.column,), field.related_model._meta.db_table)
                self._on_delete[key] = getattr(field.remote_field.on_delete, "__name__", "")

    def action(self, table: str, columns: tuple[str, ...], parent: str) -> str | None:
        """Return ``delete``, ``set_null`` or ``keep``, or None if no model decides the reference's action."""
        return _ACTIONS.get(self._on_delete.get(_key(table, columns, parent), ""))


def _key(table: str, columns: tuple[str, ...], parent: str) -> tuple[str, ...]:
    return last_name(table).strip('"'), *columns, last_name(parent).strip('"')


def on_delete_problems(graph: Graph) -> Iterator[Problem]:
    """Warn of each reference that a sweep treats differently from its Django model."""
    actions = {
        reference.link: "keep"
        for node in graph.nodes
        for reference in node.references
        # Holds are never deleted with their row, and a tree is deleted leaves first.
        if not (reference.is_hold or reference.unless or reference.link.table == node.table)
    }
    actions |= {node.path[-1]: "delete" for node in graph.nodes[1:]} | dict.fromkeys(graph.nullified, "set_null")
    relations = ModelRelations()
    for link, action in actions.items():
        expected = relations.action(link.table, link.columns, link.parent)
        if expected is not None and expected != action:
            message = (
                f"{link.table}.{link.columns[0]} refers to {link.parent}: a sweep {_EFFECTS[action]}, "
                f"but the Django model's on_delete {_EFFECTS[expected]}"
            )
            entry = f'{{ table = "{link.table}", column = {json.dumps(link.columns[0])}, action = "{expected}" }}'
            fix = f"remove {link.table} from" if expected == "keep" else f"use {entry} in"
            yield False, message, f"to follow the model, {fix} the children of {link.parent}"
