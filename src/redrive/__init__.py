"""Webhooks, jobs and cleanup sweeps that survive crashes, have finite retry budgets and can be replayed safely.

Start with ``Redrive``, the application object. This package also exports its settings classes, the handler context and
signals, result types and errors. Names are imported on first use, so importing the package loads no database driver,
HTTP client, CLI or web framework.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from redrive.app import Redrive
    from redrive.domain.actor import Actor, Role
    from redrive.domain.breaker import BreakerRules
    from redrive.domain.identity import UNIQUE
    from redrive.domain.policy import Jitter, OnUnknown, Policy
    from redrive.domain.signals import NoOp, Permanent, Retry, Signal, Snooze, Unknown
    from redrive.endpoints.records import Endpoint
    from redrive.errors import (
        ConfigError,
        Conflict,
        EnvironmentMismatch,
        Forbidden,
        ForbiddenAddress,
        InvalidInput,
        JobCancelled,
        JobFailed,
        LedgerBusy,
        LedgerCorrupt,
        LedgerError,
        LedgerFull,
        LedgerReadOnly,
        LedgerUnavailable,
        LedgerVersion,
        MaybeDone,
        NotALedger,
        NotFound,
        PayloadInvalid,
        PayloadTooLarge,
        QuotaExceeded,
        RateLimited,
        RedriveError,
        ResultError,
        ResultTimeout,
        ResultUnavailable,
        TooMuchWaiting,
        TransactionTooLong,
        Unauthenticated,
        UnknownHandler,
    )
    from redrive.ledger.tables.retention import RetentionRules
    from redrive.producer.job_spec import JobSpec
    from redrive.producer.results import Job, Publication
    from redrive.runtime.backlog import BurstResult
    from redrive.tasks.batch import Batch
    from redrive.tasks.job import TaskJob
    from redrive.tasks.task import Task
    from redrive.webhooks.destinations import Destination
    from redrive.webhooks.endpoint_template import EndpointTemplate
    from redrive.webhooks.guard import AddressPolicy
    from redrive.webhooks.handler import UnconfirmedDelivery
    from redrive.webhooks.publish import Event
    from redrive.webhooks.sender.request import Timeouts
    from redrive.webhooks.settings import DestinationSettings, SigningSecret
    from redrive.webhooks.signature_formats import OutgoingWebhook, SignatureFormat
    from redrive.worker.context import Context, LeaseLost, current_context
    from redrive.worker.settings import WorkerSettings

__version__ = "1.0.0rc2.dev0"
"""The installed version of redrive."""

_EXPORTS_BY_MODULE = {
    "redrive.app": "Redrive",
    "redrive.domain.actor": "Actor Role",
    "redrive.domain.breaker": "BreakerRules",
    "redrive.domain.identity": "UNIQUE",
    "redrive.domain.policy": "Jitter OnUnknown Policy",
    "redrive.domain.signals": "NoOp Permanent Retry Signal Snooze Unknown",
    "redrive.runtime.backlog": "BurstResult",
    "redrive.producer.job_spec": "JobSpec",
    "redrive.errors": "ConfigError Conflict EnvironmentMismatch Forbidden ForbiddenAddress InvalidInput LedgerBusy"
    " LedgerCorrupt LedgerError LedgerFull LedgerReadOnly LedgerUnavailable LedgerVersion MaybeDone NotALedger NotFound"
    " PayloadInvalid PayloadTooLarge RedriveError TooMuchWaiting Unauthenticated UnknownHandler"
    " QuotaExceeded RateLimited JobCancelled JobFailed ResultError ResultTimeout ResultUnavailable TransactionTooLong",
    "redrive.ledger.tables.retention": "RetentionRules",
    "redrive.producer.results": "Job Publication",
    "redrive.tasks.batch": "Batch",
    "redrive.tasks.job": "TaskJob",
    "redrive.tasks.task": "Task",
    "redrive.webhooks.destinations": "Destination",
    "redrive.endpoints.records": "Endpoint",
    "redrive.webhooks.endpoint_template": "EndpointTemplate",
    "redrive.webhooks.signature_formats": "OutgoingWebhook SignatureFormat",
    "redrive.webhooks.guard": "AddressPolicy",
    "redrive.webhooks.handler": "UnconfirmedDelivery",
    "redrive.webhooks.publish": "Event",
    "redrive.webhooks.sender.request": "Timeouts",
    "redrive.webhooks.settings": "DestinationSettings SigningSecret",
    "redrive.worker.context": "Context LeaseLost current_context",
    "redrive.worker.settings": "WorkerSettings",
}
_MODULE_BY_EXPORT = {name: module for module, names in _EXPORTS_BY_MODULE.items() for name in names.split()}

__all__ = [
    "UNIQUE",
    "Actor",
    "AddressPolicy",
    "Batch",
    "BreakerRules",
    "BurstResult",
    "ConfigError",
    "Conflict",
    "Context",
    "Destination",
    "DestinationSettings",
    "Endpoint",
    "EndpointTemplate",
    "EnvironmentMismatch",
    "Event",
    "Forbidden",
    "ForbiddenAddress",
    "InvalidInput",
    "Jitter",
    "Job",
    "JobCancelled",
    "JobFailed",
    "JobSpec",
    "LeaseLost",
    "LedgerBusy",
    "LedgerCorrupt",
    "LedgerError",
    "LedgerFull",
    "LedgerReadOnly",
    "LedgerUnavailable",
    "LedgerVersion",
    "MaybeDone",
    "NoOp",
    "NotALedger",
    "NotFound",
    "OnUnknown",
    "OutgoingWebhook",
    "PayloadInvalid",
    "PayloadTooLarge",
    "Permanent",
    "Policy",
    "Publication",
    "QuotaExceeded",
    "RateLimited",
    "Redrive",
    "RedriveError",
    "ResultError",
    "ResultTimeout",
    "ResultUnavailable",
    "RetentionRules",
    "Retry",
    "Role",
    "Signal",
    "SignatureFormat",
    "SigningSecret",
    "Snooze",
    "Task",
    "TaskJob",
    "Timeouts",
    "TooMuchWaiting",
    "TransactionTooLong",
    "Unauthenticated",
    "UnconfirmedDelivery",
    "Unknown",
    "UnknownHandler",
    "WorkerSettings",
    "__version__",
    "current_context",
]


def __getattr__(name: str) -> object:
    from importlib import import_module

    module = _MODULE_BY_EXPORT.get(name)
    if module is None:
        raise AttributeError(f"module 'redrive' has no attribute {name!r}")
    value = getattr(import_module(module), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return __all__
