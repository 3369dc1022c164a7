"""Webhooks, jobs and cleanup sweeps that survive crashes, have finite retry budgets and can be replayed safely.

Start with ``Redrive``, the application object. This package also exports its settings classes, the handler context and
signals, result types and errors. Names are imported on first use, so importing the package loads no database driver,
HTTP client, CLI or web framework.
"""

lazy from redrive.app import Redrive
lazy from redrive.domain.actor import Actor, Role
lazy from redrive.domain.breaker import BreakerRules
lazy from redrive.domain.failure import Failure
lazy from redrive.domain.identity import UNIQUE
lazy from redrive.domain.policy import Jitter, OnUnknown, Policy
lazy from redrive.domain.signals import NoOp, Permanent, Retry, Signal, Snooze, Unknown
lazy from redrive.endpoints.records import Endpoint
lazy from redrive.errors import (
    ConfigError,
    Conflict,
    EnvironmentMismatch,
    Forbidden,
    ForbiddenAddress,
    InvalidInput,
    JobCancelled,
    JobFailed,
    LedgerBusy,
    LedgerCopied,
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
lazy from redrive.jobs.producer.job_spec import JobSpec
lazy from redrive.jobs.producer.results import Job, Publication
lazy from redrive.jobs.tasks.batch import Batch
lazy from redrive.jobs.tasks.job import TaskJob
lazy from redrive.jobs.tasks.task import Task
lazy from redrive.ledger.tables.retention import RetentionRules
lazy from redrive.runtime.backlog import BurstResult
lazy from redrive.webhooks.endpoint_template import EndpointTemplate
lazy from redrive.webhooks.guard import AddressPolicy
lazy from redrive.webhooks.handler import UnconfirmedDelivery
lazy from redrive.webhooks.model import Destination
lazy from redrive.webhooks.publish import Event
lazy from redrive.webhooks.sender.request import Timeouts
lazy from redrive.webhooks.settings import DestinationSettings, SigningSecret
lazy from redrive.webhooks.signature_formats import OutgoingWebhook, SignatureFormat
lazy from redrive.worker.context import Context, LeaseLost, current_context
lazy from redrive.worker.settings import WorkerSettings

__version__ = "1.0.0rc3.dev0"
"""The installed version of redrive."""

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
    "Failure",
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
    "LedgerCopied",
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
