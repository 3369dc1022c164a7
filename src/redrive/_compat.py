"""Released module paths and names, resolved to the ones that replaced them.

An old name and its new name give the same object, so ``isinstance`` and old pickles keep working. No warning is
emitted, because applications may treat warnings as errors. ``hatch_build.py`` generates type stubs from both tables:
``MOVED`` for modules, and :data:`redrive._renamed.RENAMED` for the names in them.

Both tables are closed. Never remove a row, and add none: stable names and modules are no longer renamed or moved.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any, Final

from redrive._renamed import RENAMED as RENAMED

MOVED: Final[dict[str, str]] = {
    "redrive.accepting": "redrive.app",
    "redrive.api.answers": "redrive.api.responses",
    "redrive.api.door": "redrive.api.authorization",
    "redrive.api.routes.choosing": "redrive.api.routes.pagination",
    "redrive.api.routes.letters": "redrive.api.routes.dead_letters",
    "redrive.api.site": "redrive.api.application",
    "redrive.api.table": "redrive.api.router",
    "redrive.background": "redrive.runtime.periodic",
    "redrive.cleaning": "redrive.runtime.sweep_handlers",
    "redrive.cleanup.admission": "redrive.cleanup.runs.admission",
    "redrive.cleanup.archive": "redrive.cleanup.archives.archive",
    "redrive.cleanup.archive_check": "redrive.cleanup.setup.archive_check",
    "redrive.cleanup.archive_ddl": "redrive.cleanup.setup.archive_ddl",
    "redrive.cleanup.archive_format": "redrive.cleanup.archive_storage.archive_format",
    "redrive.cleanup.archive_graphs": "redrive.cleanup.archives.archive_graphs",
    "redrive.cleanup.archive_holds": "redrive.cleanup.archives.archive_holds",
    "redrive.cleanup.archive_index": "redrive.cleanup.archive_storage.archive_index",
    "redrive.cleanup.archive_keys": "redrive.cleanup.archive_storage.archive_keys",
    "redrive.cleanup.archive_migration": "redrive.cleanup.archives.archive_migration",
    "redrive.cleanup.archive_originals": "redrive.cleanup.archives.archive_originals",
    "redrive.cleanup.archive_relation": "redrive.cleanup.archive_storage.archive_relation",
    "redrive.cleanup.archive_report": "redrive.cleanup.archives.archive_report",
    "redrive.cleanup.archive_store": "redrive.cleanup.archive_storage.archive_store",
    "redrive.cleanup.archive_tables": "redrive.cleanup.database.archive_tables",
    "redrive.cleanup.archive_values": "redrive.cleanup.database.archive_values",
    "redrive.cleanup.archived_references": "redrive.cleanup.catalog.archived_references",
    "redrive.cleanup.batch": "redrive.cleanup.deletion.batch",
    "redrive.cleanup.cancellation": "redrive.cleanup.runs.cancellation",
    "redrive.cleanup.check": "redrive.cleanup.checks.check",
    "redrive.cleanup.claims": "redrive.cleanup.archives.claims",
    "redrive.cleanup.cleaner": "redrive.cleanup.deletion.cleaner",
    "redrive.cleanup.columns": "redrive.cleanup.database.columns",
    "redrive.cleanup.conditions": "redrive.cleanup.legal_holds.conditions",
    "redrive.cleanup.confirmation": "redrive.cleanup.runs.confirmation",
    "redrive.cleanup.counting": "redrive.cleanup.runs.counting",
    "redrive.cleanup.custom_partitions": "redrive.cleanup.selection.custom_partitions",
    "redrive.cleanup.ddl": "redrive.cleanup.database.ddl",
    "redrive.cleanup.division": "redrive.cleanup.selection.custom_partitions",
    "redrive.cleanup.erasure": "redrive.cleanup.archives.erasure",
    "redrive.cleanup.evidence": "redrive.cleanup.reports.report",
    "redrive.cleanup.expiring_batch": "redrive.cleanup.archives.expiring_batch",
    "redrive.cleanup.explain": "redrive.cleanup.checks.explain",
    "redrive.cleanup.forecast": "redrive.cleanup.reports.forecast",
    "redrive.cleanup.graph": "redrive.cleanup.catalog.graph",
    "redrive.cleanup.guard": "redrive.cleanup.database.guard",
    "redrive.cleanup.health": "redrive.cleanup.deletion.health",
    "redrive.cleanup.hold_advice": "redrive.cleanup.checks.hold_advice",
    "redrive.cleanup.hold_check": "redrive.cleanup.checks.hold_check",
    "redrive.cleanup.hold_history": "redrive.cleanup.legal_holds.hold_history",
    "redrive.cleanup.hold_sources": "redrive.cleanup.legal_holds.hold_sources",
    "redrive.cleanup.holds": "redrive.cleanup.legal_holds.holds",
    "redrive.cleanup.identifiers": "redrive.cleanup.database.identifiers",
    "redrive.cleanup.impact": "redrive.cleanup.selection.impact",
    "redrive.cleanup.indexes": "redrive.cleanup.checks.indexes",
    "redrive.cleanup.installation": "redrive.cleanup.setup.installation",
    "redrive.cleanup.joins": "redrive.cleanup.catalog.joins",
    "redrive.cleanup.key_search": "redrive.cleanup.archives.key_search",
    "redrive.cleanup.known_policies": "redrive.cleanup.archives.known_policies",
    "redrive.cleanup.ledger_retention": "redrive.cleanup.reports.ledger_retention",
    "redrive.cleanup.lifecycle": "redrive.cleanup.setup.lifecycle",
    "redrive.cleanup.links": "redrive.cleanup.catalog.links",
    "redrive.cleanup.listing": "redrive.cleanup.reports.listing",
    "redrive.cleanup.monitor": "redrive.cleanup.reports.monitor",
    "redrive.cleanup.naming": "redrive.cleanup.policies.naming",
    "redrive.cleanup.obstacles": "redrive.cleanup.checks.obstacles",
    "redrive.cleanup.options": "redrive.cleanup.policies.options",
    "redrive.cleanup.outbox": "redrive.cleanup.archive_storage.outbox",
    "redrive.cleanup.outbox_relay": "redrive.cleanup.runs.outbox_relay",
    "redrive.cleanup.own": "redrive.cleanup.reports.ledger_retention",
    "redrive.cleanup.ownership": "redrive.cleanup.catalog.ownership",
    "redrive.cleanup.periods": "redrive.cleanup.catalog.periods",
    "redrive.cleanup.planner": "redrive.cleanup.checks.planner",
    "redrive.cleanup.policy": "redrive.cleanup.policies.policy",
    "redrive.cleanup.policy_records": "redrive.cleanup.catalog.policy_records",
    "redrive.cleanup.polymorphic": "redrive.cleanup.checks.polymorphic",
    "redrive.cleanup.positions": "redrive.cleanup.runs.positions",
    "redrive.cleanup.privileges": "redrive.cleanup.checks.privileges",
    "redrive.cleanup.references": "redrive.cleanup.catalog.references",
    "redrive.cleanup.rehearsal": "redrive.cleanup.setup.rehearsal",
    "redrive.cleanup.rejections": "redrive.cleanup.deletion.rejections",
    "redrive.cleanup.removal": "redrive.cleanup.deletion.removal",
    "redrive.cleanup.replication": "redrive.cleanup.checks.replication",
    "redrive.cleanup.report": "redrive.cleanup.reports.report",
    "redrive.cleanup.requested_erasure": "redrive.cleanup.archives.requested_erasure",
    "redrive.cleanup.restore": "redrive.cleanup.restores.restore",
    "redrive.cleanup.restore_batch": "redrive.cleanup.restores.restore_batch",
    "redrive.cleanup.restore_comparison": "redrive.cleanup.restores.restore_comparison",
    "redrive.cleanup.restore_conflicts": "redrive.cleanup.restores.restore_conflicts",
    "redrive.cleanup.restore_options": "redrive.cleanup.restores.restore_options",
    "redrive.cleanup.restore_rehearsal": "redrive.cleanup.restores.restore_rehearsal",
    "redrive.cleanup.restore_schema": "redrive.cleanup.restores.restore_schema",
    "redrive.cleanup.restore_statements": "redrive.cleanup.restores.restore_statements",
    "redrive.cleanup.restore_triggers": "redrive.cleanup.restores.restore_triggers",
    "redrive.cleanup.row_rate": "redrive.cleanup.deletion.row_rate",
    "redrive.cleanup.row_security": "redrive.cleanup.catalog.row_security",
    "redrive.cleanup.row_tenants": "redrive.cleanup.restores.row_tenants",
    "redrive.cleanup.rows": "redrive.cleanup.selection.rows",
    "redrive.cleanup.schema": "redrive.cleanup.catalog.schema",
    "redrive.cleanup.scope": "redrive.cleanup.policies.scope",
    "redrive.cleanup.stranded_archives": "redrive.cleanup.archives.stranded_archives",
    "redrive.cleanup.suggest": "redrive.cleanup.checks.suggest",
    "redrive.cleanup.survey": "redrive.cleanup.selection.survey",
    "redrive.cleanup.table_resolution": "redrive.cleanup.catalog.table_resolution",
    "redrive.cleanup.tables": "redrive.cleanup.database.tables",
    "redrive.cleanup.target": "redrive.cleanup.selection.target",
    "redrive.cleanup.tenant_counts": "redrive.cleanup.selection.tenant_counts",
    "redrive.cleanup.times": "redrive.cleanup.database.times",
    "redrive.cleanup.trial": "redrive.cleanup.checks.hold_check",
    "redrive.cleanup.triggers": "redrive.cleanup.setup.triggers",
    "redrive.cleanup.validation": "redrive.cleanup.catalog.validation",
    "redrive.cli.accept": "redrive.cli.commands.enqueue",
    "redrive.cli.audit": "redrive.cli.commands.audit",
    "redrive.cli.backup": "redrive.cli.commands.backup",
    "redrive.cli.dead": "redrive.cli.commands.dead",
    "redrive.cli.delivery": "redrive.cli.commands.delivery",
    "redrive.cli.destination": "redrive.cli.commands.destination",
    "redrive.cli.doctor": "redrive.cli.commands.doctor",
    "redrive.cli.envelope": "redrive.cli.commands.envelope",
    "redrive.cli.letters": "redrive.cli.commands.dead_resolve",
    "redrive.cli.limit": "redrive.cli.commands.limit",
    "redrive.cli.metrics": "redrive.cli.commands.metrics",
    "redrive.cli.pause": "redrive.cli.commands.pause",
    "redrive.cli.plan": "redrive.cli.commands.plan",
    "redrive.cli.purge": "redrive.cli.commands.purge",
    "redrive.cli.redrives": "redrive.cli.commands.redrive_output",
    "redrive.cli.registering": "redrive.cli.destination_setup",
    "redrive.cli.release": "redrive.cli.commands.release",
    "redrive.cli.replay": "redrive.cli.commands.replay",
    "redrive.cli.retention": "redrive.cli.commands.retention",
    "redrive.cli.schedule": "redrive.cli.commands.schedule",
    "redrive.cli.schema": "redrive.cli.commands.schema",
    "redrive.cli.setup": "redrive.cli.commands.setup",
    "redrive.cli.status": "redrive.cli.commands.status",
    "redrive.cli.sweep": "redrive.cli.commands.sweep",
    "redrive.cli.timeline": "redrive.cli.commands.timeline",
    "redrive.cli.token": "redrive.cli.commands.token",
    "redrive.cli.verify": "redrive.cli.commands.verify",
    "redrive.cli.why": "redrive.cli.commands.why",
    "redrive.cli.work": "redrive.cli.commands.worker",
    "redrive.config": "redrive.config.settings",
    "redrive.config_values": "redrive.config.parsers",
    "redrive.console.choosing": "redrive.console.filters",
    "redrive.console.failing": "redrive.console.error_page",
    "redrive.console.late": "redrive.console.background_queries",
    "redrive.console.pages.signs": "redrive.console.pages.legend",
    "redrive.console.scraping": "redrive.console.metrics",
    "redrive.console.site": "redrive.console.application",
    "redrive.console.visit": "redrive.console.request_context",
    "redrive.console.words": "redrive.console.formatting",
    "redrive.daemon": "redrive.process.threads",
    "redrive.doctor.doubles": "redrive.doctor.duplicates",
    "redrive.domain.deal": "redrive.domain.round_robin",
    "redrive.due": "redrive.runtime.backlog",
    "redrive.effects": "redrive.runtime.job_ledger",
    "redrive.enqueue": "redrive.producer.job_spec",
    "redrive.failpoint": "redrive.process.failpoint",
    "redrive.fork": "redrive.process.fork",
    "redrive.handlers": "redrive.runtime.registry",
    "redrive.insight.answers": "redrive.insight.destination_health",
    "redrive.insight.glance": "redrive.insight.bounded_queries",
    "redrive.ledger.admission": "redrive.ledger.limits.admission",
    "redrive.ledger.audit": "redrive.ledger.tables.audit",
    "redrive.ledger.chain": "redrive.ledger.integrity.audit_chain",
    "redrive.ledger.clock": "redrive.ledger.statements",
    "redrive.ledger.close": "redrive.ledger.lifecycle.close",
    "redrive.ledger.counters": "redrive.ledger.tables.counters",
    "redrive.ledger.credentials": "redrive.ledger.limits.credentials",
    "redrive.ledger.criteria": "redrive.ledger.queries.criteria",
    "redrive.ledger.deaths": "redrive.ledger.lifecycle.dead_letter_log",
    "redrive.ledger.doubts": "redrive.ledger.stats.in_doubt",
    "redrive.ledger.effects": "redrive.ledger.queries.ambiguity",
    "redrive.ledger.entries": "redrive.ledger.tables.history",
    "redrive.ledger.evidence": "redrive.ledger.integrity.dead_letters",
    "redrive.ledger.figures": "redrive.ledger.stats.fairness",
    "redrive.ledger.filters": "redrive.ledger.queries.filters",
    "redrive.ledger.fleet": "redrive.ledger.stats.fleet",
    "redrive.ledger.fold": "redrive.ledger.integrity.fold",
    "redrive.ledger.gate_upkeep": "redrive.ledger.maintenance.gate_cleaner",
    "redrive.ledger.gated_work": "redrive.ledger.stats.throttled",
    "redrive.ledger.gates": "redrive.ledger.limits.gates",
    "redrive.ledger.gauges": "redrive.ledger.stats.gauges",
    "redrive.ledger.halting": "redrive.ledger.lifecycle.halt",
    "redrive.ledger.leftover": "redrive.ledger.lifecycle.cancelled_claims",
    "redrive.ledger.load": "redrive.ledger.stats.load",
    "redrive.ledger.lookup": "redrive.ledger.queries.builder",
    "redrive.ledger.maintenance": "redrive.ledger.maintenance.election",
    "redrive.ledger.maintenance.refused_sweeps": "redrive.ledger.maintenance.sweep_outcomes",
    "redrive.ledger.names": "redrive.ledger.limits.gate_names",
    "redrive.ledger.old_cursors": "redrive.ledger.queries.legacy_cursors",
    "redrive.ledger.pace": "redrive.ledger.limits.adaptive_rate",
    "redrive.ledger.pauses": "redrive.ledger.limits.pauses",
    "redrive.ledger.policies": "redrive.ledger.tables.policies",
    "redrive.ledger.postgres.hot": "redrive.ledger.postgres.hot_path",
    "redrive.ledger.postgres.look": "redrive.ledger.postgres.polling",
    "redrive.ledger.postgres.orders": "redrive.ledger.postgres.batch_writer",
    "redrive.ledger.postgres.turns": "redrive.ledger.postgres.round_robin",
    "redrive.ledger.purge": "redrive.ledger.maintenance.purge",
    "redrive.ledger.query_plans": "redrive.ledger.statements",
    "redrive.ledger.reap": "redrive.ledger.lifecycle.reap",
    "redrive.ledger.redrives": "redrive.ledger.tables.redrives",
    "redrive.ledger.registry": "redrive.ledger.tables.destinations",
    "redrive.ledger.repair": "redrive.ledger.integrity.clock_repair",
    "redrive.ledger.report": "redrive.ledger.lifecycle.worker_report",
    "redrive.ledger.retention": "redrive.ledger.tables.retention",
    "redrive.ledger.rota": "redrive.ledger.lifecycle.round_robin",
    "redrive.ledger.schedule_timing": "redrive.ledger.tables.schedule_timing",
    "redrive.ledger.schedules": "redrive.ledger.tables.schedules",
    "redrive.ledger.schema": "redrive.ledger.queries.schema",
    "redrive.ledger.search": "redrive.ledger.queries.search",
    "redrive.ledger.stats.stuck_tenants": "redrive.insight.health.stuck_tenants",
    "redrive.ledger.status": "redrive.ledger.stats.status",
    "redrive.ledger.switched": "redrive.ledger.limits.destination_state",
    "redrive.ledger.timeline": "redrive.ledger.queries.timeline",
    "redrive.ledger.verify": "redrive.ledger.integrity.verify",
    "redrive.limits": "redrive.config.limits",
    "redrive.operations.changes": "redrive.operations.audit_descriptions",
    "redrive.operations.desk": "redrive.operations.operator_api",
    "redrive.operations.refusals": "redrive.auth.denials",
    "redrive.operations.tokens": "redrive.auth.tokens",
    "redrive.operations.visitors": "redrive.auth.resolver",
    "redrive.producer": "redrive.producer.producer",
    "redrive.recovery.letters": "redrive.recovery.dead_letters",
    "redrive.recovery.limits": "redrive.operations.limits",
    "redrive.recovery.naming": "redrive.operations.naming",
    "redrive.recovery.operations": "redrive.operations.operator_api",
    "redrive.recovery.pausing": "redrive.operations.pausing",
    "redrive.recovery.survey": "redrive.recovery.preview",
    "redrive.rejections": "redrive.producer.rejections",
    "redrive.results": "redrive.producer.results",
    "redrive.running": "redrive.runtime.runner",
    "redrive.runtime.recover_entry": "redrive.verbs.entry",
    "redrive.webhooks.sender.odd_head": "redrive.webhooks.sender.lenient_parser",
    "redrive.webhooks.trust": "redrive.webhooks.privileged_settings",
    "redrive.worker.django": "redrive.worker.scopes.django",
    "redrive.worker.django_limit": "redrive.worker.scopes.django_limit",
    "redrive.worker.django_reuse": "redrive.worker.scopes.django_reuse",
    "redrive.worker.garbage": "redrive.runtime.gc_tuning",
    "redrive.worker.processes": "redrive.runtime.supervisor",
    "redrive.worker.quiet": "redrive.worker.exclusive",
    "redrive.worker.script": "redrive.runtime.main_guard",
    "redrive.worker.solo": "redrive.runtime.isolation",
}


class _MovedModuleFinder:
    """An import hook that keeps the old paths of moved modules working.

    It is consulted last, so a real module or package with the old name takes precedence.
    """

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return ModuleSpec(name, self) if name in MOVED else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        # A thread that imports the same path meanwhile may be handed this placeholder.
        vars(module)["__getattr__"] = forward(name)
        sys.modules[name] = import_module(MOVED[name])

    def get_code(self, name: str) -> CodeType:
        """Return code that runs the new module, for ``python -m``."""
        return compile(f"import runpy; runpy.run_module({MOVED[name]!r}, None, '__main__', True)", name, "exec")


def forward(old: str) -> Callable[[str], Any]:
    """Return a module ``__getattr__`` that reads from the module that replaced ``old``."""

    def lookup(name: str) -> Any:
        if name == "__all__":
            return [attribute for attribute in vars(import_module(MOVED[old])) if not attribute.startswith("_")]
        if name.startswith("__") or f"{old}.{name}" in MOVED.values():
            raise AttributeError(f"module {old!r} has no attribute {name!r}")
        return getattr(import_module(MOVED[old]), name)

    return lookup


def lazy_names(module: str, source: str, *names: str) -> Callable[[str], Any]:
    """Return a ``__getattr__`` for ``module`` that imports some names from ``source`` on first use."""

    def lookup(name: str) -> Any:
        if name not in names:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return getattr(import_module(source), name)

    return lookup


_NEW_NAMES: Final = {new for renames in RENAMED.values() for new in renames.values()}


def add_aliases(namespace: dict[str, Any]) -> None:
    """Add to a module's globals the released names of everything that it defines, imports or exports lazily."""
    aliases = {
        old: name
        for name in _NEW_NAMES.intersection(namespace)
        for old, new in RENAMED.get(getattr(namespace[name], "__module__", ""), {}).items()
        if new == name and "." not in old
    }
    for old, new in RENAMED.get(namespace["__name__"], {}).items():
        owner, _, member = old.rpartition(".")
        if owner:
            alias_member(namespace[owner], member, new)
        else:
            aliases[old] = new
    for old, new in aliases.items():
        if new in namespace:
            namespace.setdefault(old, namespace[new])
        if new in namespace.get("__all__", ()):
            namespace["__all__"] = [*namespace["__all__"], old]
    if lazy := {old: new for old, new in aliases.items() if new not in namespace}:
        lookup = namespace["__getattr__"]
        namespace["__getattr__"] = lambda name: lookup(lazy.get(name, name))


def alias_member(owner: Any, old: str, new: str) -> None:
    """Make ``old`` another name for a member of a class. A subclass that overrides either name overrides both."""
    if new in getattr(owner, "__members__", ()):
        member = owner[new]
        setattr(owner, old, member)
        owner._member_map_[old] = member
        return
    setattr(owner, old, _member_alias(vars(owner).get(new), new))
    _hide_from_dir(owner, old)
    previous_hook = vars(owner).get("__init_subclass__")

    def share_override(subclass: Any, /, **options: Any) -> None:
        overrides = vars(subclass)
        if old in overrides and new not in overrides:
            setattr(subclass, new, overrides[old])
        elif new in overrides and old not in overrides:
            setattr(subclass, old, _member_alias(overrides[new], new))
        if previous_hook is None:
            super(owner, subclass).__init_subclass__(**options)
        else:
            previous_hook.__func__(subclass, **options)

    owner.__init_subclass__ = classmethod(share_override)


def _hide_from_dir(owner: Any, name: str) -> None:
    """Leave a member out of ``dir()`` of a class's instances, and so out of tab completion."""
    previous_dir = vars(owner).get("__dir__")

    def list_members(self: Any) -> list[str]:
        members = previous_dir(self) if previous_dir else super(owner, self).__dir__()
        return [member for member in members if member != name]

    owner.__dir__ = list_members


def _member_alias(member: Any, name: str) -> Any:
    """Return a method or property unchanged, or a property that forwards to the instance attribute ``name``."""
    if callable(member) or isinstance(member, classmethod | property):
        return member
    return property(
        getattr(member, "__get__", None) or (lambda self: getattr(self, name)),
        lambda self, value: setattr(self, name, value),
        lambda self: delattr(self, name),
    )


class _AliasingFinder:
    """An import hook that has :func:`add_aliases` called on each of redrive's modules. Other finders locate them."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if not name.startswith("redrive."):
            return None
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            if hasattr(finder, "find_spec") and (spec := finder.find_spec(name, path, target)):
                if spec.origin is not None:  # not an old module path or a folder of data files
                    spec.loader = _AliasingLoader(spec.loader)  # type: ignore[assignment]
                return spec
        return None


class _AliasingLoader:
    """Stands in for a module's loader until the module is executed."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
        add_aliases(vars(module))


_ALIASING_FINDER: Final = _AliasingFinder()


def install_aliasing_finder() -> None:
    """Put the hook that adds released names before all other import hooks, which would bypass it."""
    sys.meta_path[:] = [_ALIASING_FINDER, *(finder for finder in sys.meta_path if finder is not _ALIASING_FINDER)]


install_aliasing_finder()
sys.meta_path.append(_MovedModuleFinder())
