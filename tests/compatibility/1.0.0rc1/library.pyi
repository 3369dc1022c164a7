# ruff: noqa
# What the documentation of this release imports, and what is reached from there.
from redrive import Actor
from redrive import AddressPolicy
from redrive import BurstResult
from redrive import Conflict
from redrive import Context
from redrive import Destination
from redrive import DestinationSettings
from redrive import Event
from redrive import InvalidInput
from redrive import Jitter
from redrive import Job
from redrive import JobSpec
from redrive import LedgerBusy
from redrive import LedgerError
from redrive import NoOp
from redrive import NotFound
from redrive import OnUnknown
from redrive import Permanent
from redrive import Policy
from redrive import Publication
from redrive import Redrive
from redrive import RedriveError
from redrive import Retry
from redrive import Role
from redrive import SignatureFormat
from redrive import SigningSecret
from redrive import Timeouts
from redrive import TooMuchWaiting
from redrive import UNIQUE
from redrive import UnconfirmedDelivery
from redrive import Unknown
from redrive import WorkerSettings
from redrive import __version__
from redrive import current_context
from redrive import receiver
from redrive.adoption.records import EnvironmentChange
from redrive.app import Redrive
from redrive.auth.tokens import SessionRevocation
from redrive.auth.tokens import TokenView
from redrive.auth.tokens import Tokens
from redrive.bridge.health import QueueStatus
from redrive.bridge.settings import QueueSettings
from redrive.cleanup.archives.archive_report import ArchiveView
from redrive.cleanup.archives.requested_erasure import ArchiveErasureReport
from redrive.cleanup.archives.requested_erasure import SweepErasure
from redrive.cleanup.checks.check import PolicyFinding
from redrive.cleanup.policies.policy import AfterDelete
from redrive.cleanup.policies.policy import Child
from redrive.cleanup.policies.policy import DeclaredReference
from redrive.cleanup.policies.policy import Health
from redrive.cleanup.policies.policy import HoldSource
from redrive.cleanup.policies.policy import Holds
from redrive.cleanup.policies.policy import RetentionPolicy
from redrive.cleanup.policies.policy import RowHold
from redrive.cleanup.policies.policy import Tenants
from redrive.cleanup.policies.policy import Via
from redrive.cleanup.reports.forecast import Forecast
from redrive.cleanup.reports.report import ReceiptVerification
from redrive.cleanup.reports.report import SweepView
from redrive.cleanup.reports.report import TenantView
from redrive.cleanup.restores.restore import RestoreConflict
from redrive.cleanup.restores.restore import RestoreReport
from redrive.cleanup.restores.restore_triggers import RestoreTrigger
from redrive.cleanup.runs.counting import TenantBacklog
from redrive.cleanup.selection.impact import Impact
from redrive.cleanup.selection.impact import TableImpact
from redrive.cleanup.selection.survey import HoldCount
from redrive.cleanup.setup.rehearsal import PolicyRehearsal
from redrive.cleanup.sweeps import Sweeps
from redrive.cli.main import app
from redrive.client import Client
from redrive.client.audit import RemoteAudit
from redrive.client.batches import RemoteBatch
from redrive.client.batches import RemoteBatches
from redrive.client.bulk import RemoteBulk
from redrive.client.client import Client
from redrive.client.destinations import RemoteDestinations
from redrive.client.endpoints import RemoteEndpoints
from redrive.client.erasures import RemoteErasures
from redrive.client.gates import RemoteLimits
from redrive.client.gates import RemoteSchedules
from redrive.client.insight import RemoteFailures
from redrive.client.insight import RemoteHistory
from redrive.client.insight import RemoteInsight
from redrive.client.operations import RemoteHangs
from redrive.client.operations import RemoteNaming
from redrive.client.operations import RemoteOperations
from redrive.client.operations import RemotePausing
from redrive.client.recoveries import RemoteRecoveries
from redrive.client.recovery import RemoteDeadLetters
from redrive.client.recovery import RemotePlans
from redrive.client.recovery import RemoteReleases
from redrive.client.sweeps import RemoteSweeps
from redrive.client.tenant_schedules import RemoteTenantSchedules
from redrive.client.tokens import RemoteTokens
from redrive.console import Console
from redrive.console.application import Console
from redrive.console.server import AsgiServer
from redrive.contrib.alembic import ignore_redrive_tables
from redrive.contrib.celery import capture
from redrive.contrib.flask import FlaskRedrive
from redrive.contrib.flask.extension import FlaskRedrive
from redrive.contrib.sentry import instrument
from redrive.doctor.diagnosis import Diagnosis
from redrive.doctor.diagnosis import ProblemGroup
from redrive.doctor.entry import LogEntry
from redrive.doctor.entry import LogStep
from redrive.doctor.history import AttemptSeries
from redrive.doctor.history import LoggedDelivery
from redrive.doctor.history import SeriesReason
from redrive.doctor.rules import DoctorFinding
from redrive.doctor.rules import Rule
from redrive.domain.actor import Actor
from redrive.domain.actor import Role
from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import DeadLetterState
from redrive.domain.delivery import Disposition
from redrive.domain.delivery import HoldReason
from redrive.domain.delivery import NewDelivery
from redrive.domain.failure_cause import FailureCause
from redrive.domain.gates import Gate
from redrive.domain.gates import GateKind
from redrive.domain.gates import Limit
from redrive.domain.gates import Rate
from redrive.domain.gates import WhenFull
from redrive.domain.identity import Unique
from redrive.domain.identity import event_id
from redrive.domain.identity import to_text
from redrive.domain.job_options import JobOptions
from redrive.domain.message import MessageMetadata
from redrive.domain.metrics import SweepBacklog
from redrive.domain.ordering import Ordering
from redrive.domain.outcome import Category
from redrive.domain.outcome import ExceptionText
from redrive.domain.outcome import Flag
from redrive.domain.outcome import Outcome
from redrive.domain.outcome import OutcomeKind
from redrive.domain.pending import Merge
from redrive.domain.pending import MergeMode
from redrive.domain.policy import Jitter
from redrive.domain.policy import OnUnknown
from redrive.domain.policy import Policy
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.recovery_rules import ReplayLimit
from redrive.domain.release import ReplayProgress
from redrive.domain.release import ReplayState
from redrive.domain.results import EncodedResult
from redrive.domain.results import JobProgress
from redrive.domain.schedule import CatchUp
from redrive.domain.schedule import Overlap
from redrive.domain.schedule import Schedule
from redrive.domain.services import JobTypeRule
from redrive.domain.services import ServiceRules
from redrive.domain.signals import NoOp
from redrive.domain.signals import Permanent
from redrive.domain.signals import Retry
from redrive.domain.signals import Unknown
from redrive.domain.stack import ExceptionRelation
from redrive.domain.stack import ExceptionTrace
from redrive.domain.stack import StackFrame
from redrive.endpoints.blockers import EndpointBlocker
from redrive.endpoints.records import Endpoint
from redrive.endpoints.records import EndpointAttempt
from redrive.endpoints.records import EndpointDelivery
from redrive.endpoints.records import EndpointDeliveryPage
from redrive.endpoints.records import EventPayload
from redrive.endpoints.records import RecoveryResult
from redrive.endpoints.records import ResumeResult
from redrive.endpoints.service import Endpoints
from redrive.erasure.engine import TenantEraser
from redrive.erasure.records import ErasureRemainder
from redrive.erasure.records import TenantErasure
from redrive.erasure.service import Erasures
from redrive.errors import ConfigError
from redrive.errors import Conflict
from redrive.errors import EnvironmentMismatch
from redrive.errors import Forbidden
from redrive.errors import ForbiddenAddress
from redrive.errors import InvalidInput
from redrive.errors import JobCancelled
from redrive.errors import JobFailed
from redrive.errors import LedgerBusy
from redrive.errors import LedgerCorrupt
from redrive.errors import LedgerError
from redrive.errors import LedgerFull
from redrive.errors import LedgerReadOnly
from redrive.errors import LedgerUnavailable
from redrive.errors import LedgerVersion
from redrive.errors import MaybeDone
from redrive.errors import NotALedger
from redrive.errors import NotFound
from redrive.errors import PayloadInvalid
from redrive.errors import PayloadTooLarge
from redrive.errors import QuotaExceeded
from redrive.errors import RateLimited
from redrive.errors import RedriveError
from redrive.errors import ResultError
from redrive.errors import ResultTimeout
from redrive.errors import ResultUnavailable
from redrive.errors import TooMuchWaiting
from redrive.errors import TransactionTooLong
from redrive.errors import Unauthenticated
from redrive.errors import UnknownHandler
from redrive.insight.explanation import Explanation
from redrive.insight.failures.records import AffectedTenant
from redrive.insight.failures.records import FailureGroup
from redrive.insight.failures.records import FailureKind
from redrive.insight.failures.records import FailureReport
from redrive.insight.failures.records import FailureState
from redrive.insight.failures.records import FailureTotal
from redrive.insight.failures.records import FailureTrend
from redrive.insight.failures.service import Failures
from redrive.insight.health.records import BlockerCode
from redrive.insight.health.records import BlockerSeverity
from redrive.insight.health.records import BlockerTotal
from redrive.insight.health.records import HealthReport
from redrive.insight.health.records import WorkBlocker
from redrive.insight.health.stuck_tenants import StuckReason
from redrive.insight.reasons import StateReason
from redrive.insight.situation import FailingDestination
from redrive.insight.why import Insight
from redrive.insight.why import StateCount
from redrive.insight.why import StatusExplanation
from redrive.ledger.integrity.audit_chain import ChainReport
from redrive.ledger.integrity.audit_chain import Checkpoint
from redrive.ledger.integrity.audit_chain import InvalidAuditEntry
from redrive.ledger.integrity.audit_chain import TamperingKind
from redrive.ledger.integrity.clock_repair import ClockRepair
from redrive.ledger.integrity.verify import IntegrityProblem
from redrive.ledger.integrity.verify import IntegrityReport
from redrive.ledger.lifecycle.expected_causes import ExpectedCause
from redrive.ledger.limits.gates import GateView
from redrive.ledger.limits.pauses import ActivePauses
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.search import DeliveryFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.records import AttemptView
from redrive.ledger.records import Count
from redrive.ledger.records import DeadLetterCount
from redrive.ledger.records import DeadLetterView
from redrive.ledger.records import DeliveryView
from redrive.ledger.records import DisabledDestination
from redrive.ledger.records import ErrorGroup
from redrive.ledger.records import PauseView
from redrive.ledger.records import SearchPage
from redrive.ledger.records import StatusView
from redrive.ledger.records import TimelineEntry
from redrive.ledger.records import UnclaimedWork
from redrive.ledger.records import WorkerView
from redrive.ledger.stats.fairness import FleetStatistics
from redrive.ledger.stats.fairness import LimitStatistics
from redrive.ledger.stats.fairness import TenantStatistics
from redrive.ledger.stats.fleet import DueView
from redrive.ledger.stats.fleet import EnvelopeView
from redrive.ledger.stats.fleet import Envelopes
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.stats.load import Load
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tables.batches import BatchCallback
from redrive.ledger.tables.batches import BatchMember
from redrive.ledger.tables.batches import BatchView
from redrive.ledger.tables.batches import MemberResult
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tables.retention import PurgeCounts
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tables.retention import RetentionView
from redrive.operations.audit import Audit
from redrive.operations.audit_descriptions import AuditChange
from redrive.operations.batches import BatchLink
from redrive.operations.batches import BatchMemberPage
from redrive.operations.batches import BatchPage
from redrive.operations.batches import BatchResultPage
from redrive.operations.batches import Batches
from redrive.operations.hangs import Hangs
from redrive.operations.hangs import Interruption
from redrive.operations.hangs import LiveStack
from redrive.operations.history import History
from redrive.operations.limits import Limits
from redrive.operations.naming import Naming
from redrive.operations.naming import ResolvedScopes
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.operations.results import JobResult
from redrive.operations.results import Results
from redrive.portal import Portal
from redrive.portal.application import Portal
from redrive.producer.hooks import Hooks
from redrive.producer.job_spec import EnqueueOptions
from redrive.producer.job_spec import JobSpec
from redrive.producer.producer import Producer
from redrive.producer.results import Job
from redrive.producer.results import Publication
from redrive.receiver import DUPLICATE
from redrive.receiver import Inbox
from redrive.receiver import Message
from redrive.receiver import SignatureInvalid
from redrive.receiver import sign
from redrive.receiver import verify
from redrive.receiver.inbox import Inbox
from redrive.receiver.message import Message
from redrive.recovery.blocks import RecoveryBlock
from redrive.recovery.bulk import Bulk
from redrive.recovery.bulk_report import BulkReport
from redrive.recovery.dead_letters import DeadLetters
from redrive.recovery.dead_letters import DiscardPreview
from redrive.recovery.evidence import FailureBaseline
from redrive.recovery.evidence import PreflightResult
from redrive.recovery.export import ExportPage
from redrive.recovery.obstacles import Obstacle
from redrive.recovery.plans import Pacing
from redrive.recovery.plans import PlanDiff
from redrive.recovery.plans import Plans
from redrive.recovery.plans import ReplayItem
from redrive.recovery.preview import PlanPreview
from redrive.recovery.preview import PreviewGroup
from redrive.recovery.preview import Selection
from redrive.recovery.recoveries import Recoveries
from redrive.recovery.recovery_report import RecoveryPreview
from redrive.recovery.recovery_report import RecoveryReport
from redrive.recovery.releases import Releases
from redrive.recovery.releases import ReplayReasonCount
from redrive.recovery.resend import Resend
from redrive.runtime.backlog import BurstResult
from redrive.runtime.sweep_handlers import CleanupPolicies
from redrive.runtime.task_defaults import TaskDefaults
from redrive.runtime.task_registry import TaskDecorator
from redrive.scheduling.schedules import OccurrenceView
from redrive.scheduling.schedules import ScheduleView
from redrive.scheduling.schedules import Schedules
from redrive.scheduling.tenant_schedules import TenantScheduleView
from redrive.scheduling.tenant_schedules import TenantSchedules
from redrive.tasks.batch import Batch
from redrive.tasks.job import TaskJob
from redrive.tasks.task import Task
from redrive.testing import Clock
from redrive.testing import Sandbox
from redrive.testing import SandboxReceiver
from redrive.testing.checker import CheckerProblem
from redrive.testing.checker import CheckerReport
from redrive.testing.checker import check
from redrive.testing.clock import Clock
from redrive.testing.evidence import ProducerLog
from redrive.testing.inbox import SandboxReceiver
from redrive.testing.receiver import Receiver
from redrive.testing.receiver import RecordedRequest
from redrive.testing.receiver import read_log
from redrive.testing.sandbox import DjangoTask
from redrive.testing.sandbox import Sandbox
from redrive.testing.sandbox import SandboxDelivery
from redrive.verbs.cancellation import CancelReport
from redrive.verbs.entry import NamedTask
from redrive.verbs.filters import CancelFilterOptions
from redrive.verbs.filters import FilterOptions
from redrive.verbs.pauses import ResumeReport
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.endpoint_template import CatalogEntry
from redrive.webhooks.endpoint_template import EndpointTemplate
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.handler import UnconfirmedDelivery
from redrive.webhooks.internal_settings import ReleasedEventType
from redrive.webhooks.model import Destination
from redrive.webhooks.probe import ProbeResult
from redrive.webhooks.proxy_setting import ProxyConfig
from redrive.webhooks.publish import Event
from redrive.webhooks.removal import RemovalImpact
from redrive.webhooks.secret_keys import SecretKeys
from redrive.webhooks.secrets import Secret
from redrive.webhooks.secrets import SecretRef
from redrive.webhooks.sender.request import Proxy
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.settings import SigningSecret
from redrive.webhooks.signature_formats import OutgoingWebhook
from redrive.webhooks.signature_formats import SignatureFormat
from redrive.webhooks.signing import SignatureInvalid
from redrive.webhooks.signing import generate_secret
from redrive.webhooks.signing import verify
from redrive.webhooks.signing_config import SigningConfig
from redrive.webhooks.stored_secrets import RekeyResult
from redrive.worker.context import Context
from redrive.worker.settings import WorkerSettings

DUPLICATE: dict
UNIQUE: Unique
__version__: str
app: Typer
receiver: module

def capture(
    celery_app: Celery,
    app: Redrive,
    *,
    name: str = "celery",
    tenant: TenantFunction | None = None,
    idempotent: bool = False,
    watch: float | timedelta | str = "1h",
    store_error_message: bool = False,
) -> None: ...
def check(
    producer_log: Lines,
    ledger_at: Path | str,
    requests: Lines,
    effects: Lines | None = None,
    *,
    drained: bool = True,
    grace_s: float = 5.0,
) -> Report: ...
def current_context() -> Context | None: ...
def event_id(tenant: str, key: Key) -> bytes: ...
def generate_secret() -> str: ...
def ignore_redrive_tables(
    connection: Connection, target_metadata: MetaData | Sequence[MetaData] | None
) -> Callable[[str | None, str, Mapping[Any, str | None]], bool]: ...
def instrument(app: Redrive, *, report_retries: bool = True, send_payloads: bool = False) -> None: ...
def read_log(path: Path) -> list[Seen]: ...
def sign(
    secret: str, body: bytes | str, *, message_id: str | None = None, now: float | None = None
) -> dict[str, str]: ...
def to_text(prefix: str, raw: bytes) -> str: ...
def verify(
    keys: Secret | str | Sequence[Secret | str],
    headers: Mapping[str, str],
    body: bytes,
    *,
    now: float,
    tolerance_s: int = 300,
    endpoint_id: str | None = None,
) -> None: ...

class Actor(str):
    def within(self, tenant: str | None) -> Actor: ...
    def check_tenant(self, tenant: str) -> None: ...
    def may_access_tenant(self, tenant: str) -> bool: ...
    def may_publish(self, event_type: str | None) -> bool: ...
    is_unrestricted: bool
    def may_touch(self, tenant: str) -> bool: ...
    sees_all: bool

class AddressPolicy:
    @classmethod
    def build(
        cls, allowed_private: Iterable[str] = (), allowed_ports: Iterable[int] = (443,), allow_http: bool = False
    ) -> AddressPolicy: ...
    def for_service(self, port: int) -> AddressPolicy: ...
    def judge(self, address: object) -> str | None: ...
    def __init__(
        self,
        allowed_private: tuple[IPNetwork, ...] = (),
        allowed_ports: frozenset[int] = frozenset(),
        allow_http: bool = False,
    ) -> None: ...
    allowed_private: tuple[IPNetwork, ...]
    allowed_ports: frozenset[int]
    allow_http: bool

class AffectedTenant:
    tenant: str
    count: int
    def as_dict(self) -> dict[str, Any]: ...

class AfterDelete:
    def __init__(
        self,
        handler: str,
        columns: tuple[str, ...] = (),
        table: str | None = None,
        check_reuse: bool | tuple[str, ...] = True,
        skip_if_in_use: bool = False,
    ) -> None: ...
    handler: str
    columns: tuple[str, ...]
    table: str | None
    check_reuse: bool | tuple[str, ...]
    skip_if_in_use: bool

class ArchiveErasureReport:
    tenant: str
    preview: bool
    erased: int
    remaining: int
    sweeps: tuple[SweepErasure, ...]
    withheld_jobs: int
    unsearched_tables: tuple[str, ...]
    shared_policies: tuple[str, ...]
    problems: tuple[str, ...]
    other_tenant_policies: tuple[str, ...]
    ambiguous_policies: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class ArchiveView:
    def describe(self) -> list[str]: ...
    def __init__(
        self,
        records: int = 0,
        held: int = 0,
        restored: int = 0,
        erased: int = 0,
        first_expires_at: int | None = None,
        expires_at: int | None = None,
        erased_at: int | None = None,
        pending_jobs: int = 0,
    ) -> None: ...
    records: int
    held: int
    restored: int
    erased: int
    first_expires_at: int | None
    expires_at: int | None
    erased_at: int | None
    pending_jobs: int
    def as_dict(self) -> dict[str, Any]: ...

class AttemptView:
    def __init__(
        self,
        id: str,
        number: int,
        generation: int,
        fence: int,
        worker: str | None,
        started_at: int,
        ended_at: int,
        duration_us: int,
        outcome: str,
        category: str,
        status: int | None,
        retry_after_us: int | None,
        next_at: int | None,
        deferrals: int,
        flags: tuple[str, ...],
        excerpt: str | None,
        error: str | None = None,
        location: str | None = None,
        message: str | None = None,
        stack: tuple[ExceptionTrace, ...] = (),
    ) -> None: ...
    id: str
    number: int
    generation: int
    fence: int
    worker: str | None
    started_at: int
    ended_at: int
    duration_us: int
    outcome: str
    category: str
    status: int | None
    retry_after_us: int | None
    next_at: int | None
    deferrals: int
    flags: tuple[str, ...]
    excerpt: str | None
    error: str | None
    location: str | None
    message: str | None
    stack: tuple[ExceptionTrace, ...]
    def as_dict(self) -> dict[str, Any]: ...

class Audit:
    def list(
        self, filters: AuditFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Page[Change]: ...
    def recent_activity(self, since: int, *, actor: str = "library") -> tuple[Count, int]: ...
    def export(self, filters: AuditFilter | None = None, *, actor: str = "library") -> Iterator[AuditEntry]: ...
    def refuse(self, actor: str, doing: str, why: str) -> int: ...
    def checkpoint(self, *, actor: str = "library") -> Checkpoint: ...
    def verify(
        self,
        checkpoints: str | Iterable[Checkpoint] = (),
        progress: Callable[[int, int], None] | None = None,
        *,
        actor: str = "library",
    ) -> ChainReport: ...
    def lately(self, since: int, *, actor: str = "library") -> tuple[Count, int]: ...

class AuditEntry:
    def __init__(
        self,
        entry: int,
        at: int,
        actor: str,
        role: str | None,
        source: str | None,
        action: str,
        target: str,
        reason: str | None,
        before: str | None,
        after: str | None,
        digest: str,
    ) -> None: ...
    entry: int
    at: int
    actor: str
    role: str | None
    source: str | None
    action: str
    target: str
    reason: str | None
    before: str | None
    after: str | None
    digest: str
    def as_dict(self) -> dict[str, Any]: ...

class AuditFilter:
    def __init__(
        self,
        actor: str | None = None,
        action: str | None = None,
        target: str | None = None,
        text: str | None = None,
        source: str | None = None,
        since: int | None = None,
        until: int | None = None,
    ) -> None: ...
    actor: str | None
    action: str | None
    target: str | None
    text: str | None
    source: str | None
    since: int | None
    until: int | None

class Batch:
    def add(self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False) -> int: ...
    async def add_async(
        self, specs: Iterable[JobSpec] | AsyncIterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> int: ...
    def status(self) -> BatchView: ...
    def cancel(self, *, reason: str) -> BatchView: ...
    def members(self, state: str | None = None) -> Iterator[BatchMember]: ...
    def results(self, task: Task[..., Any] | str | None = None, *, only_successful: bool = False) -> Iterator[Any]: ...
    def results_async(
        self, task: Task[..., Any] | str | None = None, *, only_successful: bool = False
    ) -> AsyncIterator[Any]: ...
    id: Any
    tenant: Any
    created: Any

class BatchCallback:
    name: str
    handler: str
    delivery: str | None
    enqueued_at: int | None
    state: str | None
    def as_dict(self) -> dict[str, Any]: ...

class BatchLink:
    batch: str
    role: str
    def as_dict(self) -> dict[str, Any]: ...

class BatchMember:
    delivery: str
    handler: str
    state: str
    deleted: bool
    def as_dict(self) -> dict[str, Any]: ...

class BatchMemberPage:
    items: tuple[BatchMember, ...]
    next: str | None
    def as_dict(self) -> dict[str, Any]: ...

class BatchPage:
    items: tuple[BatchView, ...]
    next: str | None
    def as_dict(self) -> dict[str, Any]: ...

class BatchResultPage:
    items: tuple[MemberResult, ...]
    next: str | None
    def as_dict(self) -> dict[str, Any]: ...

class BatchView:
    id: str
    tenant: str
    key: str | None
    handler: str | None
    state: str
    total: int
    waiting: int
    running: int
    succeeded: int
    dead: int
    cancelled: int
    callbacks: tuple[BatchCallback, ...]
    created_at: int
    completed_at: int | None
    closed_at: int | None
    cancelled_at: int | None
    cancelled_by: str | None
    cancel_reason: str | None
    purged_at: int | None
    def as_dict(self) -> dict[str, Any]: ...

class Batches:
    def list(
        self,
        *,
        tenant: str | None = None,
        state: str | None = None,
        handler: str | None = None,
        key: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> BatchPage: ...
    def show(self, batch_id: str, *, actor: str = "library") -> BatchView: ...
    def members(
        self,
        batch_id: str,
        *,
        state: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> BatchMemberPage: ...
    def results(
        self, batch_id: str, *, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> BatchResultPage: ...
    def of_delivery(self, delivery_id: str, *, actor: str = "library") -> Sequence[BatchLink]: ...
    def cancel(self, batch_id: str, *, reason: str, actor: str = "library") -> BatchView: ...

class Because:
    kind: str
    target: str
    name: str
    now_at: int
    text: str
    code: str
    since_at: int | None
    until_at: int | None
    also: tuple[Reason, ...]
    delivery: str | None
    live: tuple[Stands, ...]
    load: Load | None
    goes_on: bool
    remedies: tuple[str, ...]
    blockers: tuple[WorkBlocker, ...]
    def as_dict(self) -> dict[str, Any]: ...

class BlockerCode(str):
    NO_WORKER = "no_worker"
    HANGING = "hanging"
    UNSERVED = "unserved"
    SEQUENCE_STOPPED = "sequence_stopped"
    SECRETS_EXPIRED = "secrets_expired"
    UNREACHABLE = "unreachable"
    NOT_STARTING = "not_starting"
    SCHEDULE_STUCK = "schedule_stuck"
    REPLAY_HALTED = "replay_halted"
    SERVICES_DIFFER = "services_differ"
    ROWS_REMAIN = "rows_remain"
    SWEEP_REFUSED = "sweep_refused"
    PAUSED = "paused"
    ERASURE_OVERDUE = "erasure_overdue"
    NOT_CONSUMED = "not_consumed"
    OVERLOAD = "overload"
    CONCURRENCY = "concurrency"
    RATE = "rate"
    DISABLED = "disabled"
    HELD = "held"
    BREAKER_OPEN = "breaker_open"
    THROTTLED = "throttled"
    FAILING = "failing"
    SLOWED = "slowed"
    UNSENT = "unsent"
    DEAD_LETTERS = "dead_letters"

class BlockerSeverity(str):
    INCIDENT = "incident"
    WARNING = "warning"
    INFO = "info"

class BlockerTotal:
    code: BlockerCode
    severity: BlockerSeverity
    scope: str
    blockers: int
    waiting: Count
    since_at: int
    def as_dict(self) -> dict[str, Any]: ...

class Board:
    def for_delivery(self, handler: str, destination: str, tenant: str) -> list[PauseView]: ...
    def over(self, handler: str, destination: str, tenant: str) -> list[PauseView]: ...
    pauses: tuple[PauseView, ...]
    credentials: Mapping[str, str]
    django_queues: Mapping[str, str]

class BreakerRules:
    def window_start(self, now: int, longest_us: int) -> int: ...
    def open_for(self, opens: int) -> int: ...
    def __init__(
        self,
        enabled: bool = True,
        share: float = 0.8,
        volume: int = 50,
        window_us: int = 30000000,
        open_us: int = 30000000,
        open_most_us: int = 600000000,
        disable_us: int | None = 432000000000,
        probe_us: int = 3600000000,
    ) -> None: ...
    enabled: bool
    share: float
    volume: int
    window_us: int
    open_us: int
    open_most_us: int
    disable_us: int | None
    probe_us: int

class Budget:
    at: int
    ended_at: int
    def first(self, field: str) -> str: ...
    job: str
    opened: Opened
    entries: tuple[Entry, ...]
    attempts: int
    highest: int
    allowed: int | None
    failed_at: int | None
    delivered_at: int | None

class Bulk:
    def preview_retry(
        self, deliveries: Deliveries, *, rate: Rate | str | None = None, actor: str = "library"
    ) -> BulkReport: ...
    def retry(
        self,
        deliveries: Deliveries,
        *,
        reason: str,
        rate: Rate | str | None = None,
        actor: str = "library",
        seen: BulkReport | None = None,
    ) -> BulkReport: ...
    def preview_cancel(self, deliveries: Deliveries, *, actor: str = "library") -> BulkReport: ...
    def cancel(
        self, deliveries: Deliveries, *, reason: str, actor: str = "library", seen: BulkReport | None = None
    ) -> BulkReport: ...

class BulkReport:
    has_effect: bool
    blocked: int
    already_due: int
    def skips(self) -> list[tuple[int, str]]: ...
    def notes(self) -> Iterator[str]: ...
    def warnings(self) -> Iterator[str]: ...
    def __init__(
        self,
        selected_at: int,
        count: int = 0,
        destinations: Mapping[str, int] = ...,
        skipped: Mapping[str, int] = ...,
        sample: tuple[str, ...] = (),
        ambiguous: int | None = None,
        ambiguities: Mapping[str, int] = ...,
        applied: int | None = None,
        running: int = 0,
        last_attempt: int = 0,
        rate: str | None = None,
        last_due_at: int | None = None,
        breakers: tuple[str, ...] = (),
        tenants: Mapping[str, int] = ...,
        event_types: Mapping[str, int] = ...,
        dead_letters: int = 0,
    ) -> None: ...
    selected_at: int
    count: int
    destinations: Mapping[str, int]
    skipped: Mapping[str, int]
    sample: tuple[str, ...]
    ambiguous: int | None
    ambiguities: Mapping[str, int]
    applied: int | None
    running: int
    last_attempt: int
    rate: str | None
    last_due_at: int | None
    breakers: tuple[str, ...]
    tenants: Mapping[str, int]
    event_types: Mapping[str, int]
    dead_letters: int
    def as_dict(self) -> dict[str, Any]: ...

class CancelFilterOptions:
    scope: str | None
    event_type: str | None
    event_id: str | None
    key: str | None
    lock: OrderKey | None
    sequence: OrderKey | None
    category: str | None
    error: str | None
    location: str | None
    status: int | None
    cause: str | None
    ambiguous: bool | None
    response_lost: bool | None
    generation: int | None
    redrive: str | None
    since: datetime | timedelta | str | None
    until: datetime | timedelta | str | None
    accepted_since: datetime | timedelta | str | None
    accepted_until: datetime | timedelta | str | None
    dead_since: datetime | timedelta | str | None
    dead_until: datetime | timedelta | str | None
    state: str | Sequence[str] | None
    held: bool | None

class CancelReport:
    cancelled: int
    running: int
    skipped: Mapping[str, int]
    replay: RedriveView | None

class CatalogEntry:
    def __init__(
        self, name: str, description: str = "", example: str | None = None, version: int | None = None
    ) -> None: ...
    name: str
    description: str
    example: str | None
    version: int | None
    def as_dict(self) -> dict[str, Any]: ...

class CatchUp(str):
    LATEST = "latest"
    ALL = "all"
    SKIP = "skip"

class Category(str):
    OK = "ok"
    NOTHING_TO_DO = "nothing_to_do"
    RECEIVER_DUPLICATE = "receiver_duplicate"
    CONFIRMED = "confirmed"
    DNS = "dns"
    CONNECT = "connect"
    TLS = "tls"
    PROXY = "proxy"
    TIMEOUT_UNSENT = "timeout_unsent"
    FORBIDDEN_ADDRESS = "forbidden_address"
    TIMEOUT_SENT = "timeout_sent"
    CONNECTION_LOST = "connection_lost"
    BAD_RESPONSE = "bad_response"
    HTTP_GATEWAY = "http_gateway"
    CREDENTIAL_REFUSED = "credential_refused"
    HTTP_429 = "http_429"
    HTTP_5XX = "http_5xx"
    HTTP_4XX = "http_4xx"
    HTTP_3XX = "http_3xx"
    GONE = "gone"
    PAYLOAD_INVALID = "payload_invalid"
    POLICY = "policy"
    REJECTED = "rejected"
    HANDLER_ERROR = "handler_error"
    HANDLER_TIMEOUT = "handler_timeout"
    RETRY_REQUESTED = "retry_requested"
    CONFIRM_FAILED = "confirm_failed"
    UNDECODABLE = "undecodable"
    UNKNOWN_HANDLER = "unknown_handler"
    WORKER_LOST = "worker_lost"
    SHUTDOWN = "shutdown"
    DESTINATION_DISABLED = "destination_disabled"
    THROTTLED = "throttled"
    OWN_FAULT = "own_fault"
    AGE = "age"
    CONSUMER_REJECTED = "consumer_rejected"
    DELIVERY_LIMIT = "delivery_limit"
    MESSAGE_EXPIRED = "message_expired"
    QUEUE_OVERFLOW = "queue_overflow"
    JOB_FAILED = "job_failed"
    UNSPECIFIED = "unspecified"
    POSSIBLE_COPY = "possible_copy"

class Ceiling:
    def tightened_by(self, other: Ceiling) -> Ceiling: ...
    def __init__(self, deliveries: int, rate: Rate) -> None: ...
    deliveries: int
    rate: Rate

class ChainReport:
    ok: bool
    def as_dict(self) -> dict[str, Any]: ...
    entries: int
    wrong: tuple[Wrong, ...]
    more: int
    checkpoint: str | None
    redacted: int
    new_redactions: tuple[int, ...]

class Change:
    @classmethod
    def of(cls, entry: AuditEntry, names: Mapping[str, str]) -> Self: ...
    def as_dict(self) -> dict[str, Any]: ...
    entry: AuditEntry
    did: str
    change: str

class Checkpoint:
    @classmethod
    def parse(cls, text: str) -> Self: ...
    def __init__(self, environment: str, entry: int, at: int, digest: bytes) -> None: ...
    environment: str
    entry: int
    at: int
    digest: bytes

class Child:
    def __init__(
        self,
        table: str,
        column: Columns,
        sources: tuple[HoldSource, ...] = (),
        where: str | None = None,
        holds: tuple[Holds | RowHold, ...] = (),
        children: tuple[Child, ...] = (),
        set_null: tuple[Child, ...] = (),
    ) -> None: ...
    table: str
    column: Columns
    sources: tuple[HoldSource, ...]
    where: str | None
    holds: tuple[Holds | RowHold, ...]
    children: tuple[Child, ...]
    set_null: tuple[Child, ...]

class Cleaning:
    def add(self, policies: Mapping[str, Any]) -> None: ...
    def serve_schedules(self) -> None: ...
    def target(self, policy: str) -> Target: ...
    def tenant_eraser(self) -> TenantEraser: ...
    def close(self) -> None: ...
    known: Any
    sweeps: Any
    late_jobs: Any
    upkeep: Any

class Client:
    def __init__(
        self,
        url: str,
        token: str,
        *,
        timeout_s: float = 30.0,
        patience_s: float = 30.0,
        proxy: str | ProxySetting | None = None,
    ) -> None: ...
    def close(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique = Unique.UNIQUE,
        tenant: str | int = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        destination: str | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        delay: timedelta | float | str | None = None,
        at: datetime | None = None,
        version: int | None = None,
        channels: Sequence[str] = (),
    ) -> Publication: ...
    def publish_many(self, events: Iterable[Event]) -> list[Publication]: ...
    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique = Unique.UNIQUE,
        tenant: str | int = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        allow_unknown: bool = False,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        pool: str | None = None,
        timeout: float | timedelta | str | None = None,
        retry_on: RetryOn | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> Job: ...
    def enqueue_many(self, specs: Iterable[JobSpec], *, allow_unknown: bool = False) -> list[Job]: ...
    def batch(
        self,
        specs: Iterable[JobSpec],
        *,
        on_success: JobSpec | None = None,
        on_complete: JobSpec | None = None,
        key: Key | Unique = Unique.UNIQUE,
        tenant: str | None = None,
        allow_unknown: bool = False,
    ) -> RemoteBatch: ...
    def get_batch(self, batch_id: str) -> RemoteBatch: ...
    batches: RemoteBatches
    operations: RemoteOperations
    destinations: RemoteDestinations
    def endpoints(self, tenant: str | int | None = None) -> RemoteEndpoints: ...
    plans: RemotePlans
    releases: RemoteReleases
    bulk: RemoteBulk
    recoveries: RemoteRecoveries
    dead_letters: RemoteLetters
    limits: RemoteLimits
    schedules: RemoteSchedules
    tenant_schedules: RemoteTenantSchedules
    erasures: RemoteErasures
    tokens: RemoteTokens
    sweeps: RemoteSweeps
    insight: RemoteInsight
    failures: RemoteFailures
    history: RemoteHistory
    def diagnose(self) -> Diagnosis: ...
    audit: RemoteAudit
    def examine(self) -> Diagnosis: ...
    letters: RemoteLetters
    ledger: Any
    def erase_tenant(
        self,
        tenant: str | int,
        *,
        reason: str,
        missing_ok: bool = False,
        wait: float | timedelta | str = "1m",
        progress: Callable[[TenantErasure], object] | None = None,
        actor: str = "library",
    ) -> TenantErasure: ...
    def recover(
        self,
        ids: str | Iterable[str] = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask | None = None,
        destination: str | None = None,
        tenant: str | int | None = ellipsis(),
        include_retryable: bool = False,
        allow_in_doubt: bool = False,
        generations: int | None = None,
        rate: Rate | str | None = None,
        resume: bool = False,
        actor: str = "library",
        **filters: Unpack[FilterOptions],
    ) -> RecoveryReport: ...
    def resend(
        self,
        ids: str | Iterable[str] = ellipsis(),
        /,
        *,
        reason: str,
        destination: str | None = None,
        tenant: str | int = ellipsis(),
        event_type: str | None = None,
        event_id: str | None = ellipsis(),
        since: datetime | timedelta | str | None = None,
        until: datetime | timedelta | str | None = None,
        backfill: bool = False,
        include_received: bool = False,
        allow_in_doubt: bool = False,
        rate: Rate | str | None = None,
        canary: int | None = None,
        halt_at: int | None = None,
        attempts: int | None = None,
        actor: str = "library",
    ) -> RedriveView | None: ...
    def correct(
        self,
        delivery_id: str,
        payload: Any,
        *,
        reason: str,
        allow_in_doubt: bool = False,
        tenant: str | int = ellipsis(),
        actor: str = "library",
    ) -> DeliveryView: ...
    def pause(
        self,
        subject: str = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask | None = ellipsis(),
        destination: str | None = ellipsis(),
        tenant: str | int = ellipsis(),
        credential: str | None = None,
        everything: bool = False,
        as_is: bool = False,
        duration: float | timedelta | str | None = None,
        age: Literal["run", "stop"] = "run",
        replace: bool = False,
        wait: float | timedelta | str | None = None,
        actor: str = "library",
    ) -> PauseView | DeliveryView | RedriveView: ...
    def resume(
        self,
        subject: str = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask | None = ellipsis(),
        destination: str | None = ellipsis(),
        tenant: str | int = ellipsis(),
        credential: str | None = None,
        everything: bool = False,
        as_is: bool = False,
        force: bool = False,
        actor: str = "library",
    ) -> ResumeReport: ...
    def cancel(
        self,
        ids: str | Iterable[str] = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask = ellipsis(),
        destination: str = ellipsis(),
        tenant: str | int = ellipsis(),
        dead: bool = False,
        resolved: Literal["applied"] | None = None,
        actor: str = "library",
        **filters: Unpack[CancelFilterOptions],
    ) -> CancelReport: ...
    def show(self, subject: str, /, *, tenant: str | int = ellipsis(), actor: str = "library") -> Any: ...

class ClockRepair:
    repaired: bool
    before_at: int
    after_at: int
    def as_dict(self) -> dict[str, Any]: ...

class ConfigError(InvalidInput, RedriveError, Exception, BaseException):
    code = "config"
    exit_status = 2
    http_status = 422
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Conflict(RedriveError, Exception, BaseException):
    code = "conflict"
    exit_status = 6
    http_status = 409
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Console:
    def __init__(
        self,
        app: Redrive,
        *,
        resolve_actor: ResolveActor | None = None,
        origin: str | None = None,
        read_config: bool = True,
    ) -> None: ...
    recovery: Any

class Context:
    delivery_id: str
    attempt_id: str
    handler: str
    tenant: str
    scope: str | None
    destination: str
    pool: str
    metadata: dict[str, Any]
    message: MessageMetadata
    generation: int
    attempt: int
    max_attempts: int
    fence: int
    ambiguous: bool
    stopping: bool
    saved: Any
    def checkpoint(self, value: object, connection: Any = None) -> None: ...
    async def checkpoint_async(self, value: object, connection: Any = None) -> None: ...
    def holds_lease(self) -> bool: ...
    def progress(self, done: int, total: int | None = None, message: str = "") -> None: ...
    def cancel_requested(self) -> bool: ...
    async def cancel_requested_async(self) -> bool: ...
    def complete_in(self, connection: Any, *, no_op: bool = False, result: object = None) -> None: ...
    async def complete_in_async(self, connection: Any, *, no_op: bool = False, result: object = None) -> None: ...
    def close_in(self, connection: Any, *, no_op: bool = False, result: object = None) -> None: ...
    async def close_in_async(self, connection: Any, *, no_op: bool = False, result: object = None) -> None: ...

class Count:
    count: int
    more: bool
    def as_dict(self) -> dict[str, Any]: ...

class Damage(str):
    EDITED = "edited"
    REMOVED = "removed"
    REORDERED = "reordered"
    INSERTED = "inserted"
    TRUNCATED = "truncated"
    REWRITTEN = "rewritten"

class DeadCount:
    destination: str
    cause: str
    category: str
    count: int
    oldest_at: int
    newest_at: int
    def as_dict(self) -> dict[str, Any]: ...

class DeadFilter:
    def __init__(
        self,
        tenant: str | None = None,
        scope: str | None = None,
        destination: str | None = None,
        handler: str | None = None,
        cause: str | None = None,
        category: str | None = None,
        state: DeadLetterState | None = DeadLetterState.OPEN,
        event_type: str | None = None,
        since: int | None = None,
        until: int | None = None,
        ambiguous: bool | None = None,
        status: int | None = None,
        generation: int | None = None,
        deliveries: Sequence[str] | None = None,
        event_types: Sequence[str] | None = None,
        redrive: str | None = None,
        event_key: str | None = None,
        key: str | None = None,
        *,
        accepted_since: int | None = None,
        accepted_until: int | None = None,
        dead_since: int | None = None,
        dead_until: int | None = None,
        error: str | None = None,
        location: str | None = None,
        response_lost: bool | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
    ) -> None: ...
    accepted_since: int | None
    accepted_until: int | None
    dead_since: int | None
    dead_until: int | None
    error: str | None
    location: str | None
    response_lost: bool | None
    lock: OrderKey | None
    sequence: OrderKey | None
    tenant: str | None
    scope: str | None
    destination: str | None
    handler: str | None
    cause: str | None
    category: str | None
    state: DeadLetterState | None
    event_type: str | None
    since: int | None
    until: int | None
    ambiguous: bool | None
    status: int | None
    generation: int | None
    deliveries: Sequence[str] | None
    event_types: Sequence[str] | None
    redrive: str | None
    event_key: str | None
    key: str | None

class DeadLetterState(str):
    OPEN = "open"
    REDRIVEN = "redriven"
    DISCARDED = "discarded"

class DeadLetterView:
    display_key: str
    number: int
    delivery: str
    generation: int
    replay_id: str | None
    state: str
    handler: str
    tenant: str
    scope: str | None
    destination: str
    event_id: str | None
    event_type: str | None
    cause: str
    category: str
    attempts: int
    first_at: int | None
    last_at: int | None
    ambiguous: bool
    policy_version: str
    died_at: int
    effect: str
    last_error: str | None
    last_status: int | None
    first_queued_at: int
    envelope_version: int
    last_location: str | None
    ambiguity: str | None
    key: str
    lock: str | None
    sequence: str | None
    def as_dict(self) -> dict[str, Any]: ...

class DeclaredReference:
    def __init__(self, table: str, columns: tuple[str, ...], to: str, referred: tuple[str, ...] = ()) -> None: ...
    table: str
    columns: tuple[str, ...]
    to: str
    referred: tuple[str, ...]

class Delivery:
    attempts: int
    delivered: bool
    event: str
    destination: str
    budgets: tuple[Budget, ...]
    inferred: bool

class DeliveryFilter:
    def __init__(
        self,
        tenant: str | None = None,
        scope: str | None = None,
        destination: str | None = None,
        handler: str | None = None,
        dispositions: Sequence[Disposition] | None = None,
        held: bool | None = None,
        hold: Hold | None = None,
        event_type: str | None = None,
        event_key: str | None = None,
        key: str | None = None,
        category: str | None = None,
        since: int | None = None,
        until: int | None = None,
        ambiguous: bool | None = None,
        event_types: Sequence[str] | None = None,
        redrive: str | None = None,
        due_at: int | None = None,
        cause: str | None = None,
        status: int | None = None,
        generation: int | None = None,
        active_since: int | None = None,
        *,
        accepted_since: int | None = None,
        accepted_until: int | None = None,
        dead_since: int | None = None,
        dead_until: int | None = None,
        error: str | None = None,
        location: str | None = None,
        response_lost: bool | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
    ) -> None: ...
    accepted_since: int | None
    accepted_until: int | None
    dead_since: int | None
    dead_until: int | None
    error: str | None
    location: str | None
    response_lost: bool | None
    lock: OrderKey | None
    sequence: OrderKey | None
    tenant: str | None
    scope: str | None
    destination: str | None
    handler: str | None
    dispositions: Sequence[Disposition] | None
    held: bool | None
    hold: Hold | None
    event_type: str | None
    event_key: str | None
    key: str | None
    category: str | None
    since: int | None
    until: int | None
    ambiguous: bool | None
    event_types: Sequence[str] | None
    redrive: str | None
    due_at: int | None
    cause: str | None
    status: int | None
    generation: int | None
    active_since: int | None

class DeliveryView:
    display_key: str
    has_retry_budget: bool
    def is_delayed(self, now: int) -> bool: ...
    def __init__(
        self,
        id: str,
        handler: str,
        tenant: str,
        scope: str | None,
        destination: str,
        key: str,
        event_id: str | None,
        event_type: str | None,
        event_key: str | None,
        disposition: str,
        hold: str | None,
        generation: int,
        attempt: int,
        max_attempts: int,
        deadline_at: int,
        available_at: int,
        fence: int,
        lane: str,
        priority: int,
        last_category: str | None,
        ambiguous: bool,
        cancel_requested: bool,
        deferrals: int,
        first_queued_at: int,
        first_due_at: int,
        content_type: str,
        envelope_version: int,
        policy_version: str,
        worker: str | None,
        started_at: int | None,
        lease_expires_at: int | None,
        effect: str = Verdict.NONE,
        last_error: str | None = None,
        last_status: int | None = None,
        last_location: str | None = None,
        ambiguity: str | None = None,
        throttled: int = 0,
        lock: str | None = None,
        sequence: str | None = None,
        event_version: int | None = None,
    ) -> None: ...
    id: str
    handler: str
    tenant: str
    scope: str | None
    destination: str
    key: str
    event_id: str | None
    event_type: str | None
    event_key: str | None
    disposition: str
    hold: str | None
    generation: int
    attempt: int
    max_attempts: int
    deadline_at: int
    available_at: int
    fence: int
    lane: str
    priority: int
    last_category: str | None
    ambiguous: bool
    cancel_requested: bool
    deferrals: int
    first_queued_at: int
    first_due_at: int
    content_type: str
    envelope_version: int
    policy_version: str
    worker: str | None
    started_at: int | None
    lease_expires_at: int | None
    effect: str
    last_error: str | None
    last_status: int | None
    last_location: str | None
    ambiguity: str | None
    throttled: int
    lock: str | None
    sequence: str | None
    event_version: int | None
    def as_dict(self) -> dict[str, Any]: ...

class Destination:
    removed: bool
    is_internal: bool
    etag: str
    def as_dict(self) -> dict[str, Any]: ...
    destination_id: str
    tenant: str
    name: str
    enabled: bool
    settings: DestinationSettings
    disabled_at: int | None
    disabled_why: str | None
    created_at: int
    receiver_duplicates: int
    probe_seq: int | None
    is_endpoint: bool
    service: ServiceRules | None

class DestinationSettings:
    allows_text_keys: bool
    def expiring_secrets(self, now: int, until: int) -> tuple[SigningSecret, ...]: ...
    def address_policy(self, guard: AddressPolicy) -> AddressPolicy: ...
    def digest(self) -> str: ...
    def redacted(self) -> Mapping[str, Any]: ...
    def __init__(
        self,
        url: str,
        event_types: tuple[str, ...] = (),
        scope: str | None = None,
        policy: Policy = Policy(
            max_attempts=24,
            max_age=604800000000,
            base=5000000,
            factor=4.0,
            cap=28800000000,
            floor=1000000,
            jitter=Jitter.EQUAL,
            retry_after_cap=86400000000,
            on_unknown=OnUnknown.RETRY,
            count_throttled=False,
        ),
        timeouts: Timeouts = ...,
        headers: tuple[tuple[str, str], ...] = (),
        secrets: tuple[SigningSecret, ...] = (),
        acknowledge: str = "2xx",
        duplicate_status: int | None = None,
        duplicate_header: str = "webhook-duplicate",
        overrides: tuple[tuple[str, str], ...] = (),
        certificate: str = "permanent",
        confirm: str | None = None,
        allow_http: bool = False,
        ca_file: str | None = None,
        client_cert_file: str | None = None,
        client_key_file: str | None = None,
        proxy: str | None = None,
        proxy_authorization: str | None = None,
        excerpt: int = 0,
        max_response_body: int = 65536,
        credential_scope: str | None = None,
        signatures: tuple[str, ...] = ("standard",),
        channels: tuple[str, ...] = (),
        reports_outcomes: bool = False,
    ) -> None: ...
    def public(self) -> Mapping[str, Any]: ...
    url: str
    event_types: tuple[str, ...]
    scope: str | None
    policy: Policy
    timeouts: Timeouts
    headers: tuple[tuple[str, str], ...]
    secrets: tuple[SigningSecret, ...]
    acknowledge: str
    duplicate_status: int | None
    duplicate_header: str
    overrides: tuple[tuple[str, str], ...]
    certificate: str
    confirm: str | None
    allow_http: bool
    ca_file: str | None
    client_cert_file: str | None
    client_key_file: str | None
    proxy: str | None
    proxy_authorization: str | None
    excerpt: int
    max_response_body: int
    credential_scope: str | None
    signatures: tuple[str, ...]
    channels: tuple[str, ...]
    reports_outcomes: bool

class Destinations:
    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
        internal: bool = False,
    ) -> Destination: ...
    def update(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
        current: DestinationSettings | None = None,
    ) -> Destination: ...
    def rotate_secret(
        self,
        name: str,
        ref: str,
        *,
        overlap_us: int,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
    ) -> Destination: ...
    def get(self, name: str, *, tenant: str = "default", actor: str = "library") -> Destination: ...
    def list(
        self, *, tenant: str | None = None, removed: bool = False, actor: str = "library"
    ) -> list[Destination]: ...
    def preview_removal(self, name: str, *, tenant: str = "default", actor: str = "library") -> Removal: ...
    def remove(self, name: str, *, reason: str, tenant: str = "default", actor: str = "library") -> Removal: ...
    def release_type(self, event_type: str, *, reason: str, actor: str = "library") -> ReleasedEventType: ...
    def disable(
        self,
        name: str,
        *,
        reason: str,
        tenant: str = "default",
        actor: str = "library",
        progress: Callable[[int], None] | None = None,
    ) -> int: ...
    def enable(
        self,
        name: str,
        *,
        tenant: str = "default",
        actor: str = "library",
        progress: Callable[[int], None] | None = None,
        reason: str | None = None,
    ) -> int: ...
    def test(
        self, name: str, *, tenant: str = "default", actor: str = "library", reason: str | None = None
    ) -> Tried: ...
    def rekey(self, *, actor: str = "library", reason: str | None = None) -> RekeyResult: ...
    def set_schema(
        self,
        event_type: str,
        schema: object | None,
        *,
        actor: str = "library",
        reason: str | None = None,
        current: object | None = ellipsis(),
        version: int | None = None,
    ) -> None: ...
    def schemas(self, *, actor: str = "library") -> dict[str, Any]: ...
    def version_schemas(self, *, actor: str = "library") -> dict[tuple[str, int], Any]: ...
    def change(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
        current: DestinationSettings | None = None,
    ) -> Destination: ...

class Diagnosis:
    def as_dict(self) -> dict[str, Any]: ...
    entries: int
    first_at: int
    last_at: int
    deliveries: int
    attempts: int
    suspects: tuple[Suspect, ...]
    notes: tuple[str, ...]

class Died:
    destination: str
    name: str
    newest_at: int
    failed_in: Mapping[str, Sequence[str | None]]
    def __init__(
        _cls, destination: str, name: str, newest_at: int, failed_in: Mapping[str, Sequence[str | None]]
    ) -> None: ...

class Difference:
    gone: Mapping[str, int]
    left_out: Mapping[str, int]
    new: int
    def as_dict(self) -> dict[str, Any]: ...

class DisabledDestination:
    destination: str
    tenant: str
    name: str
    disabled_at: int | None
    why: str | None
    by_customer: bool
    def as_dict(self) -> dict[str, Any]: ...

class Disposition(int):
    WAITING = 0
    LEASED = 1
    DELIVERED = 2
    NO_OP = 3
    DEAD = 4
    CANCELLED = 5

class Due:
    removable: int
    tenant: str
    eligible: int
    held: int
    blocked: int
    def as_dict(self) -> dict[str, Any]: ...

class DueView:
    now_at: int
    due: Count
    oldest_due_us: int | None
    next_due_at: int | None
    next_due_us: int | None
    kept_back: Count
    leased: int
    expired_leases: int
    startable: Count
    def as_dict(self) -> dict[str, Any]: ...

class EncodedResult:
    json: str | None
    omitted: str | None

class Endpoint:
    def __init__(
        self,
        id: str,
        tenant: str,
        url: str,
        description: str,
        event_types: tuple[str, ...],
        header_names: tuple[str, ...],
        signatures: tuple[str, ...],
        status: str,
        first_failure_at: int | None,
        disabled_reason: str | None,
        disabled_at: int | None,
        rotation_overlaps: bool,
        previous_secret_expires_at: int | None,
        created_at: int,
        secret: str | None = None,
        blocked_by: str | None = None,
        channels: tuple[str, ...] = (),
    ) -> None: ...
    id: str
    tenant: str
    url: str
    description: str
    event_types: tuple[str, ...]
    header_names: tuple[str, ...]
    signatures: tuple[str, ...]
    status: str
    first_failure_at: int | None
    disabled_reason: str | None
    disabled_at: int | None
    rotation_overlaps: bool
    previous_secret_expires_at: int | None
    created_at: int
    secret: str | None
    blocked_by: str | None
    channels: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class EndpointAttempt:
    @classmethod
    def of(cls, number: int, view: AttemptView, url_changed_at: int = 0) -> EndpointAttempt: ...
    number: int
    succeeded: bool
    http_status: int | None
    error: str | None
    response: str | None
    started_at: int
    duration_us: int
    used_previous_url: bool
    def as_dict(self) -> dict[str, Any]: ...

class EndpointBlocker:
    code: str
    message: str
    waiting: Count
    delivery_id: str | None
    def as_dict(self) -> dict[str, Any]: ...

class EndpointDelivery:
    @classmethod
    def of(
        cls, view: DeliveryView, blocked_until: int = 0, blocked_by: str | None = None, *, is_delayed: bool = False
    ) -> EndpointDelivery: ...
    id: str
    endpoint_id: str
    event_id: str
    event_type: str
    status: str
    is_example: bool
    http_status: int | None
    error: str | None
    next_attempt_at: int | None
    created_at: int
    blocked_by: str | None
    is_delayed: bool
    event_version: int | None
    def as_dict(self) -> dict[str, Any]: ...

class EndpointDeliveryPage:
    items: tuple[EndpointDelivery, ...]
    next: str | None
    def as_dict(self) -> dict[str, Any]: ...

class EndpointTemplate:
    @classmethod
    def parse(cls, table: EndpointTemplate | Mapping[str, Any]) -> Self: ...
    catalog: tuple[CatalogEntry, ...]
    def apply(self, settings: DestinationSettings, *, own_signatures: bool = False) -> DestinationSettings: ...
    def __init__(
        self,
        *,
        event_types: Mapping[str, Any] | tuple[CatalogEntry, ...] = (),
        policy: Policy = Policy(
            max_attempts=24,
            max_age=604800000000,
            base=5000000,
            factor=4.0,
            cap=28800000000,
            floor=1000000,
            jitter=Jitter.EQUAL,
            retry_after_cap=86400000000,
            on_unknown=OnUnknown.RETRY,
            count_throttled=False,
        ),
        timeouts: Timeouts = Timeouts(dns=5.0, connect=5.0, tls=5.0, first_byte=15.0, total=30.0),
        headers: Mapping[str, str] | Headers = (),
        proxy: str | None = None,
        proxy_authorization: str | None = None,
        ca_file: str | None = None,
        signatures: tuple[str, ...] = ("standard",),
        overrides: tuple[tuple[str, str], ...] = (
            ("3xx", "retryable"),
            ("400-409", "retryable"),
            ("411-499", "retryable"),
        ),
        certificate: str = "retryable",
        excerpt: int = 500,
        max_endpoints: int = 20,
        resend_limit: Rate | str = "60/min",
        recover_limit: Rate | str = "10/h",
        recover_pace: Rate | str = "20/s",
        recover_window: _Duration | None = "30d",
        change_limit: Rate | str = "60/min",
        notify: str | None = None,
        notify_destination: str | None = None,
        failing_after: _Duration = "15m",
        disable_after: _Duration | None = "5d",
    ) -> None: ...
    event_types: Mapping[str, Any] | tuple[CatalogEntry, ...]
    policy: Policy
    timeouts: Timeouts
    headers: Mapping[str, str] | Headers
    proxy: str | None
    proxy_authorization: str | None
    ca_file: str | None
    signatures: tuple[str, ...]
    overrides: tuple[tuple[str, str], ...]
    certificate: str
    excerpt: int
    max_endpoints: int
    resend_limit: Rate | str
    recover_limit: Rate | str
    recover_pace: Rate | str
    recover_window: _Duration | None
    change_limit: Rate | str
    notify: str | None
    notify_destination: str | None
    failing_after: _Duration
    disable_after: _Duration | None

class Endpoints:
    def create(
        self,
        url: str,
        *,
        event_types: Sequence[str] = (),
        channels: Sequence[str] = (),
        headers: Mapping[str, str] | None = None,
        description: str = "",
        secret: str | None = None,
        signatures: Sequence[str] | None = None,
        idempotency_key: str | None = None,
        actor: str = "library",
    ) -> Endpoint: ...
    def list(self, *, actor: str = "library") -> Sequence[Endpoint]: ...
    def get(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint: ...
    def update(
        self,
        endpoint: str | Endpoint,
        *,
        url: str | None = None,
        event_types: Sequence[str] | None = None,
        channels: Sequence[str] | None = None,
        headers: Mapping[str, str | None] | None = None,
        description: str | None = None,
        signatures: Sequence[str] | None = None,
        actor: str = "library",
    ) -> Endpoint: ...
    def disable(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint: ...
    def enable(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint: ...
    def resume(self, endpoint: str | Endpoint, *, actor: str = "library") -> ResumeResult: ...
    def remove(self, endpoint: str | Endpoint, *, actor: str = "library") -> None: ...
    def reveal_secret(self, endpoint: str | Endpoint, *, actor: str = "library") -> str: ...
    def rotate_secret(
        self,
        endpoint: str | Endpoint,
        *,
        secret: str | None = None,
        overlap: timedelta | int | str = "24h",
        actor: str = "library",
    ) -> Endpoint: ...
    def portal_link(
        self,
        portal_url: str,
        *,
        user: str = "customer",
        expires_in: timedelta | float | str = "15m",
        read_only: bool = False,
        actor: str = "library",
    ) -> str: ...
    def event_types(self, *, actor: str = "library") -> Sequence[CatalogEntry]: ...
    def deliveries(
        self,
        endpoint: str | Endpoint,
        *,
        status: str | None = None,
        event_type: str | None = None,
        event_id: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> EndpointDeliveryPage: ...
    def blockers(self, endpoint: str | Endpoint, *, actor: str = "library") -> Sequence[EndpointBlocker]: ...
    def delivery(self, delivery_id: str, *, actor: str = "library") -> EndpointDelivery: ...
    def attempts(self, delivery_id: str, *, actor: str = "library") -> Sequence[EndpointAttempt]: ...
    def payload(self, delivery_id: str, *, actor: str = "library") -> EventPayload | None: ...
    def send_example(
        self, endpoint: str | Endpoint, event_type: str | None = None, *, actor: str = "library"
    ) -> EndpointDelivery: ...
    def resend(self, delivery_id: str, *, actor: str = "library") -> EndpointDelivery: ...
    def recover(
        self,
        endpoint: str | Endpoint,
        *,
        since: datetime | timedelta | str,
        until: datetime | timedelta | str | None = None,
        actor: str = "library",
    ) -> RecoveryResult: ...
    def erase_payload(self, event_id: identity.Key, *, actor: str = "library") -> None: ...
    tenant: Any

class EnqueueOptions:
    key: Key | Unique
    tenant: str | int
    scope: str | None
    destination: str
    delay: float | timedelta | str | None
    at: datetime | None
    priority: int
    policy: Policy | None
    connection: Any
    if_pending: IfPending | None
    debounce: float | timedelta | str | None
    max_wait: float | timedelta | str | None
    lock: OrderKey | None
    sequence: OrderKey | None
    on_dead: OnDead
    pool: str | None
    timeout: float | timedelta | str | None
    retry_on: RetryOn | None
    metadata: Mapping[str, Any] | None

class Entry:
    at: int
    job: str
    step: Step
    attempt: int | None
    event: str
    destination: str
    payload: str
    producer: str
    release: str
    replay_of: str
    max_attempts: int | None
    retry_at: int | None
    expires_at: int | None
    error: str

class EnvelopeView:
    handler: str
    envelope_version: int
    policy_version: str | None
    waiting: Count
    leased: Count
    held: Count
    oldest_at: int | None
    workers: int
    worker_versions: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class Envelopes:
    now_at: int
    items: tuple[EnvelopeView, ...]
    complete: bool
    def as_dict(self) -> dict[str, Any]: ...

class EnvironmentChange:
    state: str
    ledger: str
    previous_environment: str
    environment: str
    migrations: int
    counts: Mapping[str, int]
    swept_databases: tuple[str, ...]
    queues: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class EnvironmentMismatch(LedgerError, RedriveError, Exception, BaseException):
    code = "environment_mismatch"
    exit_status = 4
    http_status = 403
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class ErasureRemainder:
    def __init__(self, kind: str, count: int | None, reason: str, name: str | None = None) -> None: ...
    kind: str
    count: int | None
    reason: str
    name: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Erasures:
    def preview(self, tenant: str, *, missing_ok: bool = False, actor: str = "library") -> TenantErasure: ...
    def start(self, tenant: str, *, reason: str, missing_ok: bool = False, actor: str = "library") -> TenantErasure: ...
    def advance(self, tenant: str, *, actor: str = "library") -> TenantErasure: ...
    def show(self, tenant: str, *, actor: str = "library") -> TenantErasure: ...
    def unfinished(self, *, actor: str = "library") -> Sequence[TenantErasure]: ...

class ErrorGroup:
    filters: dict[str, str]
    handler: str
    error: str | None
    location: str | None
    count: int
    oldest_at: int
    newest_at: int
    example: str
    message: str | None
    task: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Event:
    def __init__(
        self,
        event_type: str,
        payload: Any,
        event_id: Key | Unique = Unique.UNIQUE,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        destination: str | None = None,
        *,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        delay: timedelta | float | str | None = None,
        at: datetime | None = None,
        version: int | None = None,
        channels: Sequence[str] = (),
    ) -> None: ...
    event_type: str
    payload: Any
    event_id: Key | Unique
    tenant: str
    scope: str | None
    content_type: str
    occurred_at: datetime | None
    destination: str | None
    sequence: OrderKey | None
    on_dead: OnDead
    delay: timedelta | float | str | None
    at: datetime | None
    version: int | None
    channels: Sequence[str]

class EventPayload:
    content_type: str
    body: str
    def as_dict(self) -> dict[str, Any]: ...

class Evidence:
    def __init__(self, name: str, ok: bool, text: str, destination: str = "") -> None: ...
    name: str
    ok: bool
    text: str
    destination: str
    def as_dict(self) -> dict[str, Any]: ...

class ExceptionRelation(str):
    RAISED = "raised"
    CAUSE = "cause"
    CONTEXT = "context"
    MEMBER = "member"

class ExceptionText:
    message: str
    traceback: str
    stack: str

class ExceptionTrace:
    title: str
    def __init__(
        self, error: str, frames: tuple[StackFrame, ...], relation: ExceptionRelation = ExceptionRelation.RAISED
    ) -> None: ...
    error: str
    frames: tuple[StackFrame, ...]
    relation: ExceptionRelation

class ExpectedCause:
    cause: FailureCause
    subject: str
    filters: dict[str, str | int]
    id: str
    tenant: str | None
    handler: str
    destination: str | None
    destination_name: str | None
    task: str | None
    category: str
    status: int | None
    error: str | None
    location: str | None
    marked_at: int
    actor: str
    reason: str
    dead_letters: Count
    oldest_at: int | None
    surging_since_at: int | None
    def as_dict(self) -> dict[str, Any]: ...

class Explanation:
    code: str
    since_at: int | None
    summary: str
    state: str
    next_step: str
    effect: str
    command: str | None
    def as_dict(self) -> dict[str, Any]: ...

class ExportPage:
    items: tuple[dict[str, Any], ...]
    next: str | None
    def as_dict(self) -> dict[str, Any]: ...

class FailingDestination:
    destination: str
    name: str
    since_at: int | None

class FailureCause:
    @classmethod
    def of(
        cls,
        handler: str,
        destination: str | None,
        task: str | None,
        category: str,
        status: int | None,
        error: str | None,
        location: str | None,
    ) -> FailureCause: ...
    filters: dict[str, str | int]
    handler: str
    destination: str | None
    task: str | None
    category: str
    status: int | None
    error: str | None
    function: str | None

class FailureGroup:
    subject: str
    is_imported: bool
    gate: Gate
    recover_command: str | None
    cancel_command: str | None
    pause_command: str
    id: str
    kind: FailureKind
    name: str
    cause: str
    state: FailureState
    handler: str | None
    destination: str | None
    tenant: str | None
    category: str | None
    status: int | None
    error: str | None
    location: str | None
    task: str | None
    event_types: tuple[str, ...]
    message: str | None
    stuck_reason: StuckReason | None
    waiting: int
    dead: int
    blocked: int
    more: bool
    first_seen_at: int
    last_seen_at: int
    tenant_count: int
    top_tenants: tuple[AffectedTenant, ...]
    handler_count: int
    trend: FailureTrend
    series: tuple[int, ...]
    example: str
    in_doubt: bool
    partial: bool
    succeeded_at: int | None
    tested_at: int | None
    new_version: str | None
    can_recover: bool
    paused: bool
    filters: dict[str, str | int]
    def as_dict(self) -> dict[str, Any]: ...

class FailureKind(str):
    DESTINATION = "destination"
    HANDLER = "handler"
    TENANT = "tenant"

class FailureReport:
    active: int
    now_at: int
    as_of_at: int
    complete: bool
    total: int
    totals: tuple[FailureTotal, ...]
    groups: tuple[FailureGroup, ...]
    def as_dict(self) -> dict[str, Any]: ...

class FailureState(str):
    FAILING = "failing"
    STUCK = "stuck"
    RECOVERED = "recovered"
    INACTIVE = "inactive"
    RETRYING = "retrying"

class FailureTotal:
    kind: FailureKind
    state: FailureState
    groups: int
    def as_dict(self) -> dict[str, Any]: ...

class FailureTrend(str):
    RISING = "rising"
    STEADY = "steady"
    FALLING = "falling"

class Failures:
    def list(self, *, tenant: str | None = None, limit: int = 100, actor: str = "library") -> FailureReport: ...
    def get(self, failure_id: str, *, tenant: str | None = None, actor: str = "library") -> FailureGroup: ...

class Figures:
    now_at: int
    since_at: int
    window_us: int
    tenants: tuple[TenantFigure, ...]
    jain: float | None
    jain_waiting: float | None
    waiting_tenants: int
    kept_back_tenants: int
    served: int
    dwell_us: int | None
    dwell_max_us: int | None
    claims: int
    empty_share: float | None
    lock_wait_us: float | None
    attempts: int
    attempt_us: int | None
    workers: int
    slots: int
    slots_used: float | None
    gates: tuple[GateFigure, ...]
    def as_dict(self) -> dict[str, Any]: ...

class FilterOptions:
    scope: str | None
    event_type: str | None
    event_id: str | None
    key: str | None
    lock: OrderKey | None
    sequence: OrderKey | None
    category: str | None
    error: str | None
    location: str | None
    status: int | None
    cause: str | None
    ambiguous: bool | None
    response_lost: bool | None
    generation: int | None
    redrive: str | None
    since: datetime | timedelta | str | None
    until: datetime | timedelta | str | None
    accepted_since: datetime | timedelta | str | None
    accepted_until: datetime | timedelta | str | None
    dead_since: datetime | timedelta | str | None
    dead_until: datetime | timedelta | str | None

class Flag(int):
    NONE = 0
    LATE = 1
    RECEIVER_DUPLICATE = 2
    RESPONSE_TRUNCATED = 4
    CONFIRMED = 8
    CLOSED_IN_HANDLER = 16
    RULED_OUT = 32
    TOLD_TO_WAIT = 64
    SNOOZED = 128
    FINAL = 256

class FlaskRedrive:
    def __init__(self, jobs: Redrive, *, bind: bool = True) -> None: ...
    def init_app(self, app: Flask) -> None: ...
    def console(
        self,
        *,
        resolve_actor: Callable[[Request], object] | None = None,
        origin: str | None = None,
        command: str = "flask redrive",
    ) -> Blueprint: ...
    def portal(
        self, *, name: str, resolve_tenant: Callable[[Request], object] | None = None, **options: Any
    ) -> Blueprint: ...
    jobs: Any

class Forbidden(RedriveError, Exception, BaseException):
    code = "forbidden"
    exit_status = 4
    http_status = 403
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class ForbiddenAddress(InvalidInput, RedriveError, Exception, BaseException):
    code = "forbidden_address"
    exit_status = 2
    http_status = 422
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Forecast:
    too_long: bool
    policy: str
    partitions: int | None
    partition_us: int | None
    slots: int
    rate: str | None
    per_second: float | None
    bound: str
    takes_us: int | None
    period_us: int | None
    row_rate: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Gate:
    @staticmethod
    def for_tenant(tenant: str | int, *, handler: str | None = None) -> Gate: ...
    handler: str | None
    subject: str
    is_template: bool
    template: Gate | None
    kind: GateKind
    name: str
    def __init__(_cls, kind: GateKind, name: str = "") -> None: ...

class GateFigure:
    kind: str
    name: str
    rate: str | None
    tokens: int | None
    burst: int | None
    per_second: float | None
    rate_used: float | None
    concurrency: int | None
    in_use: int
    places_used: float | None
    handler: str | None
    inherited: tuple[str, ...]
    exempt: bool
    def as_dict(self) -> dict[str, Any]: ...

class GateKind(int):
    ALL = 0
    HANDLER = 1
    DESTINATION = 2
    TENANT = 3
    CREDENTIAL = 4

class GateView:
    gate: Gate
    limit: Limit
    in_force: bool
    full: bool
    def __init__(
        self,
        kind: str,
        name: str,
        rate: str | None,
        burst: int | None,
        tokens: int | None,
        concurrency: int | None,
        in_use: int,
        utilisation: float | None,
        weight: int,
        max_waiting: int | None,
        when_full: str,
        origin: str | None,
        limited_by: str | None,
        limited_at: int | None,
        blocked_at: int | None,
        blocked_until_at: int | None,
        blocked_why: str | None,
        paused: bool,
        paused_until_at: int | None,
        breaker: str,
        breaker_since_at: int | None,
        breaker_until_at: int | None,
        next_token_at: int | None,
        *,
        handler: str | None = None,
        inherited: tuple[str, ...] = (),
        exempt: bool = False,
    ) -> None: ...
    kind: str
    name: str
    rate: str | None
    burst: int | None
    tokens: int | None
    concurrency: int | None
    in_use: int
    utilisation: float | None
    weight: int
    max_waiting: int | None
    when_full: str
    origin: str | None
    limited_by: str | None
    limited_at: int | None
    blocked_at: int | None
    blocked_until_at: int | None
    blocked_why: str | None
    paused: bool
    paused_until_at: int | None
    breaker: str
    breaker_since_at: int | None
    breaker_until_at: int | None
    next_token_at: int | None
    handler: str | None
    inherited: tuple[str, ...]
    exempt: bool
    def as_dict(self) -> dict[str, Any]: ...

class Group:
    def __init__(
        self,
        destination: str,
        category: str,
        matches: int,
        left_out: int,
        again: int,
        in_doubt: int,
        recognised: bool = False,
    ) -> None: ...
    destination: str
    category: str
    matches: int
    left_out: int
    again: int
    in_doubt: int
    recognised: bool
    def as_dict(self) -> dict[str, Any]: ...

class Hangs:
    def stacks(
        self, *, handler: str | None = None, tenant: str | None = None, actor: str = "library"
    ) -> Sequence[LiveStack]: ...
    def interrupt(
        self,
        handler: str,
        *,
        reason: str,
        tenant: str | None = None,
        pause: bool = False,
        include_active: bool = False,
        actor: str = "library",
    ) -> Interruption: ...

class Health:
    def __init__(
        self,
        replica_lag_us: int | None = None,
        wal_backlog: int | None = None,
        vacuum: bool = False,
        query: str | None = None,
    ) -> None: ...
    replica_lag_us: int | None
    wal_backlog: int | None
    vacuum: bool
    query: str | None

class HealthReport:
    problems: list[WorkBlocker]
    now_at: int
    healthy: bool
    complete: bool
    totals: tuple[BlockerTotal, ...]
    blockers: tuple[WorkBlocker, ...]
    def as_dict(self) -> dict[str, Any]: ...

class History:
    def event(self, event_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def destination(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def dead_letters(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def redrive(self, redrive_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def deaths(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...

class Hold(int):
    NONE = 0
    DESTINATION_DISABLED = 1
    OPERATOR = 2
    BLOCKED = 3

class HoldCount:
    table: str
    source: str
    open: int
    protected: int
    covered: int
    def as_dict(self) -> dict[str, Any]: ...

class HoldSource:
    named: Columns
    def __init__(
        self,
        table: str,
        key: Columns,
        tenant: str | Via | None,
        age: str,
        unit: str | None,
        holds: Holds | RowHold,
        elsewhere: bool = False,
    ) -> None: ...
    table: str
    key: Columns
    tenant: str | Via | None
    age: str
    unit: str | None
    holds: Holds | RowHold
    elsewhere: bool

class Holds:
    def __init__(
        self,
        table: str,
        object: Columns | None = None,
        tenant: str | None = None,
        released: str | None = None,
        names: Columns | None = None,
        active: str | None = None,
        where: str | None = None,
    ) -> None: ...
    table: str
    object: Columns | None
    tenant: str | None
    released: str | None
    names: Columns | None
    active: str | None
    where: str | None

class Hooks:
    def around_enqueue(self, function: EnqueueMiddleware) -> EnqueueMiddleware: ...
    def around_job(self, function: JobMiddleware) -> JobMiddleware: ...
    def on_dead_letter(self, function: DeadLetterHook) -> DeadLetterHook: ...
    def on_worker_start(self, function: WorkerHook) -> WorkerHook: ...
    def on_worker_stop(self, function: WorkerHook) -> WorkerHook: ...
    registered: Any

class Impact:
    policy: str
    action: str
    keep_us: int
    cutoff_at: int
    tenant_periods: bool
    tables: tuple[TableImpact, ...]
    holds: tuple[HoldCount, ...]
    held: int
    blocked_by: dict[str, int]
    max_share: float | None
    over_limit: str | None
    warning: str | None
    upper_bound: bool
    archive_us: int | None
    invalid_period_tenants: tuple[str, ...]
    over_limit_tenants: tuple[str, ...]
    stuck_by: dict[str, int]
    without_tenant: int
    refusal: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Inbox:
    def __init__(
        self,
        source: str = "",
        *,
        keep: timedelta | float | str | None = "365d",
        metadata: MetaData | None = None,
        clock: Callable[[], float] = time,
    ) -> None: ...
    def record_if_new(self, connection: Any, message_id: str) -> bool: ...
    def prune(self, connection: Any, limit: int = 1000) -> int: ...
    def create(self, connection: Any) -> None: ...
    async def record_if_new_async(self, connection: Any, message_id: str) -> bool: ...
    async def prune_async(self, connection: Any, limit: int = 1000) -> int: ...
    async def create_async(self, connection: Any) -> None: ...
    def first(self, connection: Any, message_id: str) -> bool: ...
    async def first_async(self, connection: Any, message_id: str) -> bool: ...
    table: Any

class Insight:
    def health(self, *, tenant: str | None = None, limit: int = 20, actor: str = "library") -> HealthReport: ...
    def why(
        self,
        target: str | None = None,
        *,
        destination: str | None = None,
        tenant: str | None = None,
        handler: str | None = None,
        credential: str | None = None,
        actor: str = "library",
    ) -> Because: ...
    def explain(self, delivery_id: str, *, actor: str = "library") -> Explanation: ...
    def describe_blocks(self, found: Sequence[GateView], now: int, *, actor: str = "library") -> list[str]: ...
    def failing_destinations(self, *, actor: str = "library") -> list[FailingDestination]: ...
    def statistics(self, window_us: int = 300000000, *, actor: str = "library") -> Figures: ...
    def closed(self, found: Sequence[GateView], now: int, *, actor: str = "library") -> list[str]: ...
    def failing(self, *, actor: str = "library") -> list[FailingDestination]: ...
    def figures(self, window_us: int = 300000000, *, actor: str = "library") -> Figures: ...

class Interruption:
    deliveries: tuple[str, ...]
    left_active: int
    on_old_workers: int
    paused_kind: str | None
    paused_name: str | None
    def as_dict(self) -> dict[str, Any]: ...

class InvalidInput(RedriveError, Exception, BaseException):
    code = "invalid_input"
    exit_status = 2
    http_status = 422
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Item:
    delivery: str | None
    state: str
    why: str | None
    at: int | None
    in_doubt: bool
    event: str | None
    original: str | None
    tenant: str | None
    event_id: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Jitter(str):
    FULL = "full"
    EQUAL = "equal"
    NONE = "none"

class Job:
    id: str
    delivery_id: str
    created: bool
    state: str | None
    replaced: str | None

class JobCancelled(ResultError, RedriveError, Exception, BaseException):
    code = "job_cancelled"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class JobFailed(ResultError, RedriveError, Exception, BaseException):
    code = "job_failed"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class JobOptions:
    named_pool: str | None
    def over(self, earlier: JobOptions) -> JobOptions: ...
    pool: str | None
    timeout_us: int | None
    retry_on: tuple[str, ...] | None
    metadata: str | None
    message: str | None
    reuse_check: str | None
    swept_tenant: str | None
    def __init__(
        _cls,
        pool: str | None = None,
        timeout_us: int | None = None,
        retry_on: tuple[str, ...] | None = None,
        metadata: str | None = None,
        message: str | None = None,
        reuse_check: str | None = None,
        swept_tenant: str | None = None,
    ) -> None: ...

class JobProgress:
    done: int
    total: int | None
    message: str

class JobResult:
    state: str
    value: Any
    omitted: str | None

class JobSpec:
    def __init__(
        self,
        handler: str,
        payload: Any = None,
        key: Key | Unique = Unique.UNIQUE,
        tenant: _Tenant = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
        *,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        pool: str | None = None,
        timeout: float | timedelta | str | None = None,
        retry_on: RetryOn | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> None: ...
    handler: str
    payload: Any
    key: Key | Unique
    tenant: _Tenant
    scope: str | None
    destination: str
    delay: float | timedelta | str | None
    at: datetime | None
    priority: int
    policy: Policy | None
    if_pending: IfPending | None
    debounce: float | timedelta | str | None
    max_wait: float | timedelta | str | None
    lock: OrderKey | None
    sequence: OrderKey | None
    on_dead: OnDead
    pool: str | None
    timeout: float | timedelta | str | None
    retry_on: RetryOn | None
    metadata: Mapping[str, Any] | None

class JobTypeRule:
    pattern: str
    timeout_s: float
    policy: Policy
    concurrency: int | None

class LedgerBusy(LedgerError, RedriveError, Exception, BaseException):
    code = "ledger_busy"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class LedgerCorrupt(LedgerError, RedriveError, Exception, BaseException):
    code = "ledger_corrupt"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class LedgerError(RedriveError, Exception, BaseException):
    code = "ledger"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class LedgerFull(LedgerError, RedriveError, Exception, BaseException):
    code = "ledger_full"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class LedgerReadOnly(LedgerError, RedriveError, Exception, BaseException):
    code = "ledger_read_only"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class LedgerUnavailable(LedgerError, RedriveError, Exception, BaseException):
    code = "ledger_unavailable"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class LedgerVersion(LedgerError, RedriveError, Exception, BaseException):
    code = "ledger_version"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Letters:
    def list(
        self,
        *,
        handler: str | None = None,
        destination: str | None = None,
        tenant: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> Sequence[DeadLetterView]: ...
    def preview(self, selection: Selection, *, actor: str = "library") -> Seen: ...
    def approve_discard(self, selection: Selection, *, reason: str, actor: str, seen: Seen | None = None) -> Seen: ...
    def discard(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        applied: bool = False,
        seen: Seen | None = None,
    ) -> int: ...
    def acknowledge(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        seen: Seen | None = None,
        expected: bool = False,
    ) -> int: ...
    def list_expected(self, *, tenant: str | None = None, actor: str = "library") -> Sequence[ExpectedCause]: ...
    def unmark(self, cause_id: str, *, reason: str, actor: str = "library") -> ExpectedCause: ...
    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "library", doubts_settled: bool = False
    ) -> str: ...
    def export(self, filters: DeadFilter | None = None, *, actor: str = "library") -> Iterator[dict[str, Any]]: ...
    def export_page(
        self, filters: DeadFilter | None = None, *, after: str | None = None, actor: str = "library"
    ) -> ExportPage: ...
    def look(self, selection: Selection, *, actor: str = "library") -> Seen: ...

class Limit:
    empty: bool
    digest: str
    def inherited_from(self, template: Limit) -> Limit: ...
    def __init__(
        self,
        rate: Rate | None = None,
        burst: int | None = None,
        concurrency: int | None = None,
        weight: int = 1,
        max_waiting: int | None = None,
        when_full: WhenFull = WhenFull.REFUSE,
        exempt: bool = False,
    ) -> None: ...
    rate: Rate | None
    burst: int | None
    concurrency: int | None
    weight: int
    max_waiting: int | None
    when_full: WhenFull
    exempt: bool

class Limits:
    def list(self, *, actor: str = "library") -> list[GateView]: ...
    def set(
        self,
        gate: Gate,
        *,
        reason: str | None = None,
        actor: str = "library",
        seen: Limit | None = None,
        **changes: Any,
    ) -> GateView: ...
    def clear(
        self, gate: Gate, *, reason: str | None = None, actor: str = "library", seen: Limit | None = None
    ) -> None: ...
    def unblock(self, gate: Gate, *, reason: str, actor: str = "library") -> None: ...
    def apply(self, *, actor: str = "configuration") -> None: ...

class ListedWorker:
    name: str
    host: str
    pid: int
    version: str
    routes: tuple[Route, ...]
    started_at: int
    seen_at: int
    leases: int
    stale: bool
    silent: bool
    app_version: str | None
    slots: int
    webhook_slots: int
    pools: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class LiveStack:
    handler: str
    stalled: bool
    since_at: int
    location: str | None
    frames: tuple[StackFrame, ...]
    deliveries: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class Load:
    kind: str
    name: str
    whose: str
    workers: int
    slots: int
    attempt_us: int | None
    rate: str | None
    rate_of: str | None
    concurrency: int | None
    concurrency_of: str | None
    permit_at: str | None
    admit_at: str | None
    per_second: float | None
    bound: str
    window_us: int
    arrivals_per_second: float
    attempts_each: float
    offered_per_second: float
    waiting: Count
    drain_us: int | None
    over: bool
    uses_webhook_slots: bool
    def as_dict(self) -> dict[str, Any]: ...

class MaybeDone(RedriveError, Exception, BaseException):
    code = "maybe_done"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Meant:
    gates: tuple[Gate, ...]
    seen: tuple[bool, ...]
    near: str | None
    other: bool

class MemberResult:
    delivery: str
    handler: str
    state: str
    value: Any
    omitted: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Merge:
    key_id: bytes
    mode: Mode
    max_wait: int
    def __init__(_cls, key_id: bytes, mode: Mode, max_wait: int = 0) -> None: ...

class Message:
    def json(self) -> Any: ...
    id: str
    sent_at: int
    body: bytes
    event_id: str | None
    event_type: str | None
    event_version: int | None

class MessageMetadata:
    headers: Mapping[str, Any]
    properties: Mapping[str, Any]
    exchange: str | None
    routing_key: str | None
    group: str | None
    truncated: bool

class Mode(str):
    KEEP = "keep"
    REPLACE = "replace"
    RESCHEDULE = "reschedule"
    DEBOUNCE = "debounce"

class NamedTask:
    def __init__(self, *args, **kwargs) -> None: ...

class Naming:
    def resolve(
        self, gate: Gate, *, tenant: str | None = None, as_is: bool = False, actor: str = "library"
    ) -> Meant: ...
    def unknown(self, filters: DeadFilter | DeliveryFilter, *, actor: str = "library") -> NotFound | None: ...
    def labels(self, *, actor: str = "library") -> dict[str, str]: ...
    def destinations(self, actor: str = "library") -> dict[str, tuple[str, str]]: ...
    def destination_key(
        self, name: str, *, tenant: str | None = None, handler: str | None = None, actor: str = "library"
    ) -> str: ...
    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False, actor: str = "library") -> Meant: ...

class NewDelivery:
    def with_options(self, options: JobOptions) -> NewDelivery: ...
    delivery_id: bytes
    handler: str
    tenant: str
    destination: str
    policy: Policy
    payload_hash: bytes
    payload: bytes | None
    content_type: str
    scope: str | None
    envelope_version: int
    priority: int
    delay_us: int
    available_at: int | None
    hold: Hold
    key_text: str
    parent: bytes | None
    merge: Merge | None
    budget: tuple[int, int] | None
    ordering: Ordering | None
    pool: str | None
    options: JobOptions | None
    def __init__(
        _cls,
        delivery_id: bytes,
        handler: str,
        tenant: str,
        destination: str,
        policy: Policy,
        payload_hash: bytes,
        payload: bytes | None,
        content_type: str = "application/json",
        scope: str | None = None,
        envelope_version: int = 1,
        priority: int = 2,
        delay_us: int = 0,
        available_at: int | None = None,
        hold: Hold = Hold.NONE,
        key_text: str = "",
        parent: bytes | None = None,
        merge: Merge | None = None,
        budget: tuple[int, int] | None = None,
        ordering: Ordering | None = None,
        pool: str | None = None,
        options: JobOptions | None = None,
    ) -> None: ...

class NoOp(Signal, Exception, BaseException): ...

class NotALedger(LedgerError, RedriveError, Exception, BaseException):
    code = "not_a_ledger"
    http_status = 503
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class NotFound(RedriveError, Exception, BaseException):
    code = "not_found"
    http_status = 404
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Obstacle:
    code: str
    text: str
    id: str
    def as_dict(self) -> dict[str, Any]: ...

class OccurrenceView:
    schedule: str
    due_at: int
    decision: str
    decided_at: int
    actor: str | None
    delivery: str | None
    disposition: str | None
    def as_dict(self) -> dict[str, Any]: ...

class OnUnknown(str):
    RETRY = "retry"
    HOLD = "hold"
    CONFIRM = "confirm"

class Opened(str):
    FIRST = "first"
    NEW_ID = "new_id"
    COUNTED_ANEW = "counted_anew"
    REPLAYED = "replayed"

class Operations:
    def search(
        self,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> Page[DeliveryView]: ...
    def find(
        self,
        text: str,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = 50,
        keys_only: bool = False,
        actor: str | None = None,
    ) -> SearchPage: ...
    def show(self, delivery_id: str, *, actor: str = "library") -> DeliveryView: ...
    def cursor(self, following: str | None) -> str | None: ...
    def decode_cursor(self, after: str | None) -> str | None: ...
    def find_by_key(
        self, text: str, tenants: Collection[str] | None = None, *, actor: str = "library"
    ) -> Sequence[DeliveryView]: ...
    def policy(self, delivery_id: str, *, actor: str = "library") -> Policy: ...
    def attempts(self, delivery_id: str, *, actor: str = "library") -> Sequence[AttemptView]: ...
    def timeline(self, delivery_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def exceeded_limits(self, delivery_ids: Iterable[str]) -> list[str]: ...
    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]: ...
    def arguments(self, deliveries: Sequence[str], *, actor: str | None = None) -> dict[str, str]: ...
    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult: ...
    def metadata(self, delivery_id: str, *, actor: str | None = None) -> dict[str, Any]: ...
    def has_result(self, delivery_id: str, *, actor: str = "library") -> bool: ...
    def progress(self, delivery_id: str, *, actor: str = "library") -> JobProgress | None: ...
    def payload_size(self, delivery_id: str, *, actor: str = "library") -> int | None: ...
    def find_similar_key(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None: ...
    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None: ...
    def cancel(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool: ...
    hangs: Hangs
    pausing: Pausing
    naming: Naming
    def dead_letters(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Page[DeadLetterView]: ...
    def dead_letter_counts(
        self, filters: DeadFilter | None = None, *, actor: str = "library"
    ) -> Sequence[DeadCount]: ...
    def dead_letter_errors(
        self, filters: DeadFilter | None = None, *, actor: str = "library"
    ) -> Sequence[ErrorGroup]: ...
    def destination_names(self, *, actor: str = "library") -> dict[str, str]: ...
    def status(self, *, actor: str = "library") -> StatusView: ...
    def due(self, *, actor: str = "library") -> DueView: ...
    def workers(self, *, actor: str = "library") -> Sequence[ListedWorker]: ...
    def envelopes(self, *, actor: str = "library") -> Envelopes: ...
    def retention(self, *, actor: str = "library") -> RetentionView: ...
    def purge(
        self,
        rules: RetentionRules,
        *,
        actor: str,
        limit: int | None = None,
        dry_run: bool = False,
        reason: str | None = None,
    ) -> Purged: ...
    def verify(self, progress: Callable[[int, int], None] | None = None, *, actor: str = "library") -> Report: ...
    def repair_clock(self, *, actor: str, reason: str | None = None) -> ClockRepair: ...
    def begins(self, after: str | None) -> str | None: ...
    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Page[DeadLetterView]: ...
    def dead_counts(self, filters: DeadFilter | None = None, *, actor: str = "library") -> Sequence[DeadCount]: ...
    def dead_errors(self, filters: DeadFilter | None = None, *, actor: str = "library") -> Sequence[ErrorGroup]: ...
    def flagged(self, delivery_ids: Iterable[str]) -> list[str]: ...
    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None: ...
    def named(
        self, text: str, tenants: Collection[str] | None = None, *, actor: str = "library"
    ) -> Sequence[DeliveryView]: ...

class Ordering:
    lock: str | None
    sequence: str | None
    blocks_when_dead: bool
    position: int | None
    def __init__(
        _cls, lock: str | None, sequence: str | None, blocks_when_dead: bool = False, position: int | None = None
    ) -> None: ...

class Outcome:
    kind: OutcomeKind
    category: Category
    status: int | None
    retry_after_us: int | None
    flags: Flag
    excerpt: str | None
    disable_destination: bool
    block_destination: bool
    error: str | None
    location: str | None
    message: str | None
    result: EncodedResult | None
    stack: str | None
    is_outage: bool
    may_be_running: bool
    exception_text: ExceptionText | None

class OutcomeKind(str):
    DELIVERED = "delivered"
    NO_OP = "no_op"
    RETRYABLE = "retryable"
    PERMANENT = "permanent"
    UNKNOWN = "unknown"
    INTERRUPTED = "interrupted"
    DEFERRED = "deferred"

class OutgoingWebhook:
    def __init__(
        self,
        id: str,
        timestamp: int,
        event_id: str,
        event_type: str,
        tenant: str,
        destination: str,
        attempt: int,
        url: str,
        body: bytes,
        secrets: tuple[str, ...],
    ) -> None: ...
    id: str
    timestamp: int
    event_id: str
    event_type: str
    tenant: str
    destination: str
    attempt: int
    url: str
    body: bytes
    secrets: tuple[str, ...]

class Overlap(str):
    BUFFER_ONE = "buffer_one"
    SKIP = "skip"
    ALLOW = "allow"

class Pacing:
    def __init__(
        self, rate: Rate = Rate(tokens=10, per_us=1000000), canary: int = 20, halt_percent: int = 5, attempts: int = 3
    ) -> None: ...
    rate: Rate
    canary: int
    halt_percent: int
    attempts: int

class Page:
    items: list[T]
    next: str | None

class PauseView:
    over_at: int | None
    def in_force(self, now: int) -> bool: ...
    number: int
    kind: str
    name: str
    actor: str
    reason: str
    age: str
    paused_at: int
    until_at: int | None
    ended_at: int | None
    ended_by: str | None
    ended_why: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Pausing:
    def pause(
        self,
        gate: Gate,
        *,
        reason: str,
        actor: str = "library",
        for_us: int | None = None,
        stop_age: bool = False,
        replace: bool = False,
    ) -> PauseView: ...
    def resume(
        self, gate: Gate, *, reason: str, actor: str = "library", progress: Callable[[int], None] | None = None
    ) -> PauseView: ...
    def in_doubt(self, gate: Gate, *, actor: str = "library", paused: bool = False) -> Count | None: ...
    def active_pauses(self, *, tenant: str | None = None, actor: str = "library") -> Board: ...
    def hold(self, delivery_id: str, *, reason: str, actor: str = "library", wait_s: float = 0.0) -> None: ...
    def release(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool: ...
    def board(self, *, tenant: str | None = None, actor: str = "library") -> Board: ...

class PayloadInvalid(InvalidInput, RedriveError, Exception, BaseException):
    code = "payload_invalid"
    exit_status = 2
    http_status = 422
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class PayloadTooLarge(InvalidInput, RedriveError, Exception, BaseException):
    code = "payload_too_large"
    http_status = 413
    exit_status = 2
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Permanent(Signal, Exception, BaseException):
    def __init__(self, category: Category | object = Category.REJECTED, *reason: object) -> None: ...
    category: Any
    reason: Any

class Plans:
    def rules(self, *, actor: str = "library") -> RecoveryRules: ...
    def set_approval_threshold(
        self, most: int | None, *, reason: str, actor: str = "library", seen: RecoveryRules | None = None
    ) -> None: ...
    def preview(self, selection: Selection | Resend, *, actor: str = "library", unpaused: bool = False) -> Survey: ...
    def create(
        self,
        selection: Selection | Resend,
        *,
        reason: str,
        actor: str = "library",
        pacing: Pacing | None = None,
        seen: Survey | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> RedriveView: ...
    def list(
        self, *, before: int | None = None, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Sequence[RedriveView]: ...
    def show(self, redrive_id: str, *, actor: str = "library") -> RedriveView: ...
    def items(
        self, redrive_id: str, *, actor: str = "library", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]: ...
    def diff(self, redrive_id: str, *, actor: str = "library") -> Difference: ...
    def approve(self, redrive_id: str, *, reason: str, actor: str, digest: str | None = None) -> RedriveView: ...
    def reject(self, redrive_id: str, *, reason: str, actor: str) -> RedriveView: ...
    def approve_over(
        self, most: int | None, *, reason: str, actor: str = "library", seen: RecoveryRules | None = None
    ) -> None: ...
    def look(self, selection: Selection | Resend, *, actor: str = "library", unpaused: bool = False) -> Survey: ...

class Policy:
    def __init__(
        self,
        max_attempts: int = 24,
        max_age: int | timedelta | str = 172800000000,
        base: int | timedelta | str = 1000000,
        factor: float = 2.0,
        cap: int | timedelta | str = 10800000000,
        floor: int | timedelta | str = 0,
        jitter: Jitter | str = Jitter.EQUAL,
        retry_after_cap: int | timedelta | str = 86400000000,
        on_unknown: OnUnknown | str = OnUnknown.RETRY,
        count_throttled: bool = False,
    ) -> None: ...
    def max_delay(self, attempt: int) -> int: ...
    def delay(self, attempt: int, u: float, retry_after: int | None = None) -> int: ...
    def spec(self) -> str: ...
    version: int
    @staticmethod
    def from_spec(text: str) -> Policy: ...
    def ceiling(self, attempt: int) -> int: ...
    max_attempts: int
    max_age: int
    base: int
    factor: float
    cap: int
    floor: int
    jitter: Jitter
    retry_after_cap: int
    on_unknown: OnUnknown
    count_throttled: bool

class PolicyRehearsal:
    policy: str
    findings: tuple[Finding, ...]
    deleted: int
    restored: int | None
    skipped: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Portal:
    def __init__(
        self,
        app: Redrive,
        *,
        name: str,
        logo: str | None = None,
        color: str = "#4f46e5",
        resolve_tenant: ResolveTenant | None = None,
        login_url: str | None = None,
        back_url: str | None = None,
        origin: str | None = None,
        embed_origins: Sequence[str] = (),
        color_scheme: str = "light",
    ) -> None: ...

class Problem:
    delivery: str | None
    rule: str
    message: str
    def as_dict(self) -> dict[str, Any]: ...

class Producer:
    def __init__(
        self,
        ledger: str,
        *,
        environment: str,
        handlers: Mapping[str, JobHandler],
        max_payload_bytes: int,
        producer: str | None,
        path: str,
        clock: Callable[[], int] | None,
    ) -> None: ...
    def attributed_to(self, path: str, producer: str) -> Self: ...
    hooks: Hooks
    url: str
    place: str
    def init(self, *, progress: Callable[[str], None] | None = None) -> list[str]: ...
    ledger: Ledger
    def close(self) -> None: ...
    def hurry(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique = Unique.UNIQUE,
        tenant: str | int = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        pool: str | None = None,
        timeout: float | timedelta | str | None = None,
        retry_on: RetryOn | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> Job: ...
    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    async def enqueue_async(
        self, handler: str, payload: Any = None, *, allow_unknown: bool = False, **arguments: Unpack[EnqueueOptions]
    ) -> Job: ...
    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    def accept(self, items: Sequence[NewDelivery]) -> list[Job]: ...
    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique = Unique.UNIQUE,
        tenant: str | int = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        connection: Any = None,
        destination: str | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        delay: timedelta | float | str | None = None,
        at: datetime | None = None,
        version: int | None = None,
        channels: Sequence[str] = (),
    ) -> Publication: ...
    def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    def publish_system_event(
        self, event_type: str, payload: Any, event_id: Any, tenant: str, destination: str | None = None
    ) -> Publication: ...
    async def publish_async(
        self, event_type: str, payload: Any, *, connection: Any = None, **arguments: Any
    ) -> Publication: ...
    async def publish_many_async(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    def correction(self, view: DeliveryView, payload: Any, policy: Policy) -> Accept | Publish: ...
    def current_transaction(self) -> Any: ...
    def on_record(self, path: str, producer: str) -> Self: ...
    def tell(
        self, event_type: str, payload: Any, event_id: Any, tenant: str, destination: str | None = None
    ) -> Publication: ...
    environment: Any
    max_payload_bytes: Any
    path: Any
    producer: Any
    rejections: Any

class Progress:
    in_flight: int
    remaining: int
    ended: int
    def since(self, released: int, delivered: int, failed: int) -> Progress: ...
    to_go: int
    under_way: int
    selected: int
    released: int
    skipped: int
    delivered: int
    failed: int

class Proof:
    sweep: str
    receipts: int
    deleted: int
    digest: str
    problems: tuple[str, ...]
    def as_dict(self) -> dict[str, Any]: ...

class Proxy:
    host: str
    port: int
    authorization: bytes | None
    by_name: bool
    public_only: bool

class ProxyConfig:
    def choose(
        self, own: str | None = None, read: Callable[[SecretRef], Secret] = resolve, *, is_internal: bool = False
    ) -> Proxy | None: ...
    default: ProxySetting | None
    by_name: bool

class Publication:
    id: str
    event_id: str
    created: bool
    deliveries: tuple[str, ...]
    warning: str | None

class Purged:
    deliveries: int
    anything: bool
    delivered: int
    no_op: int
    dead: int
    cancelled: int
    events: int
    identities_forgotten: int
    events_forgotten: int
    more: bool
    dry_run: bool
    workers: int
    replays: int
    pauses: int
    removed_endpoints: int
    def as_dict(self) -> dict[str, Any]: ...

class QueueSettings:
    handler: str
    is_fifo: bool
    sends_in_order: bool
    consumes_in_order: bool
    dead_queue: str
    def tls_context(self) -> ssl.SSLContext: ...
    def resolve_url(self) -> str: ...
    def __init__(
        self,
        name: str,
        kind: str,
        url: str = "",
        queue: str = "",
        dead: str | None = None,
        exchange: str = "",
        routing_key: str = "",
        region: str | None = None,
        prefix: str = "bull",
        group: str = "redrive",
        reclaim: float = 30.0,
        ca_file: str | None = None,
        cert_file: str | None = None,
        key_file: str | None = None,
        timeout: float = 10.0,
        policy: Policy = Policy(
            max_attempts=24,
            max_age=172800000000,
            base=1000000,
            factor=2.0,
            cap=10800000000,
            floor=0,
            jitter=Jitter.EQUAL,
            retry_after_cap=86400000000,
            on_unknown=OnUnknown.RETRY,
            count_throttled=False,
        ),
        max_message: int | None = None,
        consume: str | None = None,
        key: str | None = None,
        tenant: str | None = None,
        max_backlog: int = 10000,
        auto_import: bool = False,
        idempotent: bool = False,
        watch: float | None = None,
        sandboxed: bool = False,
        default_origin: bool = False,
        bindings: tuple[tuple[str, str], ...] | None = None,
        start: str | None = None,
        unroutable: str | None = None,
        ordered: bool | None = None,
        body: str = "json",
        unwrap_sns: bool = False,
        store_headers: str = "auto",
        store_error_message: bool = False,
        adapter: Callable[[QueueSettings], Any] | None = None,
        find_tenants: Callable[[Any], set[str]] | None = None,
        reader: Callable[[QueueSettings], Any] | None = None,
        sqs_addresses: tuple[str, ...] = (),
    ) -> None: ...
    name: str
    kind: str
    url: str
    queue: str
    dead: str | None
    exchange: str
    routing_key: str
    region: str | None
    prefix: str
    group: str
    reclaim: float
    ca_file: str | None
    cert_file: str | None
    key_file: str | None
    timeout: float
    policy: Policy
    max_message: int | None
    consume: str | None
    key: str | None
    tenant: str | None
    max_backlog: int
    auto_import: bool
    idempotent: bool
    watch: float | None
    sandboxed: bool
    default_origin: bool
    bindings: tuple[tuple[str, str], ...] | None
    start: str | None
    unroutable: str | None
    ordered: bool | None
    body: str
    unwrap_sns: bool
    store_headers: str
    store_error_message: bool
    adapter: Callable[[QueueSettings], Any] | None
    find_tenants: Callable[[Any], set[str]] | None
    reader: Callable[[QueueSettings], Any] | None
    sqs_addresses: tuple[str, ...]

class QueueStatus:
    is_up: bool
    depth: str
    summary: str
    name: str
    kind: str
    consume: str | None
    messages: int | None
    dead_messages: int | None
    state: str
    problem: str | None
    advice: str | None
    def as_dict(self) -> dict[str, Any]: ...

class QuotaExceeded(RedriveError, Exception, BaseException):
    code = "quota_exceeded"
    http_status = 409
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Rate:
    interval_ns: int
    per_second: float
    default_burst: int
    @classmethod
    def parse(cls, text: str) -> Rate: ...
    def __init__(self, tokens: int, per_us: int) -> None: ...
    tokens: int
    per_us: int

class RateLimited(QuotaExceeded, RedriveError, Exception, BaseException):
    code = "rate_limited"
    http_status = 429
    def as_dict(self) -> dict[str, str | float | None]: ...
    retry_after_s: Any
    exit_status = 1
    message: Any
    param: Any
    hint: Any

class Recoveries:
    def preview(
        self,
        selection: Selection,
        *,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        selected_at: int | None = None,
        actor: str = "library",
    ) -> RecoveryPreview: ...
    def start(
        self,
        selection: Selection,
        *,
        reason: str,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        seen: RecoveryPreview | tuple[int, str] | None = None,
        actor: str = "library",
    ) -> RecoveryReport: ...

class RecoveryBlock:
    gate: Gate
    def __init__(self, state: str, kind: str, name: str, label: str, since_at: int, reason: str) -> None: ...
    state: str
    kind: str
    name: str
    label: str
    since_at: int
    reason: str
    def as_dict(self) -> dict[str, Any]: ...

class RecoveryPreview:
    has_effect: bool
    left_out: int
    def __init__(
        self,
        selected_at: int,
        digest: str,
        retry: BulkReport,
        replay: Survey,
        blocks: tuple[RecoveryBlock, ...],
        resume: bool,
        breakers: tuple[str, ...],
        needs_approval: bool,
        refusal: str | None,
    ) -> None: ...
    selected_at: int
    digest: str
    retry: BulkReport
    replay: Survey
    blocks: tuple[RecoveryBlock, ...]
    resume: bool
    breakers: tuple[str, ...]
    needs_approval: bool
    refusal: str | None
    def as_dict(self) -> dict[str, Any]: ...

class RecoveryReport:
    retried: int
    last_due_at: int | None
    replay: RedriveView | None
    lifted: tuple[str, ...]
    breakers: tuple[str, ...]
    left_out: int
    newly_dead: int
    repeated: bool
    left_out_reasons: Mapping[str, int]
    def as_dict(self) -> dict[str, Any]: ...

class RecoveryResult:
    retried: int
    replayed: int
    more: bool
    def as_dict(self) -> dict[str, Any]: ...

class RecoveryRules:
    @classmethod
    def parse(cls, raw: RecoveryRules | Mapping[str, Any]) -> Self: ...
    def tightened_by(self, other: RecoveryRules) -> RecoveryRules: ...
    def needs_second(self, count: int) -> bool: ...
    def discard_needs_approval(self, count: int) -> bool: ...
    def needs_approval(self, count: int, tenant_count: int, role: Role) -> bool: ...
    def ceiling(self, role: Role) -> Ceiling | None: ...
    def __init__(
        self,
        approve_over: int | None = 1000,
        proof_for: frozenset[str] = frozenset(),
        good_for: int = 7200000000,
        operator: Ceiling = Ceiling(deliveries=5000, rate=Rate(tokens=10, per_us=1000000)),
        approver: Ceiling = Ceiling(deliveries=100000, rate=Rate(tokens=100, per_us=1000000)),
        approve_discard_over: int | None = None,
    ) -> None: ...
    approve_over: int | None
    proof_for: frozenset[str]
    good_for: int
    operator: Ceiling
    approver: Ceiling
    approve_discard_over: int | None

class Redrive:
    def __init__(
        self,
        ledger: str = "sqlite:///redrive.db",
        *,
        environment: str = "development",
        mechanism: str = "database",
        worker: WorkerSettings | None = None,
        max_payload_bytes: int = 1048576,
        address_policy: AddressPolicy | None = None,
        endpoint_address_policy: AddressPolicy | None = None,
        retention: RetentionRules | Mapping[str, Any] | None = None,
        limits: Mapping[Gate, Limit] | Mapping[str, Any] | None = None,
        schedules: Mapping[str, Schedule] | Mapping[str, Any] | None = None,
        recovery: RecoveryRules | Mapping[str, Any] | None = None,
        cleanup: Mapping[str, RetentionPolicy] | Mapping[str, Any] | None = None,
        queues: Mapping[str, QueueSettings] | Mapping[str, Any] | None = None,
        producer: str | None = None,
        path: str = "library",
        clock: Callable[[], int] | None = None,
        random: Callable[[], float] | None = None,
        check_schemas: bool = False,
        secret_keys: str | Sequence[str] | None = None,
        signature_formats: Mapping[str, Any] | None = None,
        endpoint_template: EndpointTemplate | Mapping[str, Any] | None = None,
        task_defaults: TaskDefaults | Mapping[str, Any] | None = None,
        inherit_tenant: bool = False,
        alerts: str | None = None,
        alert_error_message: bool = False,
        public_url: str | None = None,
        proxy: str | None = None,
        proxy_by_name: bool = False,
        log_url: str | None = None,
    ) -> None: ...
    retention: RetentionRules | None
    has_explicit_retention: bool
    def set_default_retention(self, rules: RetentionRules, since: datetime | None = None) -> None: ...
    def close(self) -> None: ...
    address_policy: AddressPolicy
    endpoint_address_policy: AddressPolicy | None
    destinations: Destinations
    def endpoints(self, tenant: str | int) -> Endpoints: ...
    limits: Limits
    operations: Operations
    audit: Audit
    insight: Insight
    failures: Failures
    history: History
    def diagnose(self) -> Diagnosis: ...
    def metrics(self) -> str: ...
    def queue_status(self) -> list[QueueStatus]: ...
    tokens: Tokens
    bulk: Bulk
    recoveries: Recoveries
    plans: Plans
    releases: Releases
    schedules: Schedules
    dead_letters: Letters
    tenant_schedules: TenantSchedules
    cleanup_policies: Cleaning
    sweeps: Sweeps
    erasures: Erasures
    def run(
        self,
        *,
        until_idle: bool = False,
        burst: bool = False,
        linger: float | timedelta | str = 0.0,
        pool: str | Sequence[str] | None = None,
    ) -> Rest | None: ...
    async def work(
        self,
        *,
        until_idle: bool = False,
        burst: bool = False,
        linger: float | timedelta | str = 0.0,
        stop: asyncio.Event | None = None,
        pool: str | Sequence[str] | None = None,
    ) -> Rest | None: ...
    cleaning: Cleaning
    def examine(self) -> Diagnosis: ...
    letters: Letters
    inherit_tenant: Any
    mechanism: Any
    alerts: Any
    alert_error_message: Any
    public_url: Any
    log_url: Any
    recovery: Any
    check_schemas: Any
    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Task[..., Any] | TaskDecorator: ...
    def correction(self, view: DeliveryView, payload: Any, policy: Policy) -> Accept | Publish: ...
    def add_queues(self, queues: Mapping[str, Any]) -> None: ...
    def send(
        self,
        queue: str,
        body: Any,
        *,
        key: Key | Unique = Unique.UNIQUE,
        headers: Mapping[str, Any] | None = None,
        group: str | None = None,
        tenant: str = "default",
        scope: str | None = None,
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        connection: Any = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        routing_key: str | None = None,
        properties: Mapping[str, Any] | None = None,
    ) -> Job: ...
    async def send_async(self, queue: str, body: Any, *, connection: Any = None, **arguments: Any) -> Job: ...
    def configure_webhooks(
        self,
        *,
        secret_keys: str | Sequence[str] | None = None,
        signature_formats: Mapping[str, Any] | None = None,
        endpoint_template: EndpointTemplate | Mapping[str, Any] | None = None,
        proxy: str | ProxySetting | None = None,
        proxy_by_name: bool | None = None,
    ) -> None: ...
    def signer(self, name: str) -> Callable[[F], F]: ...
    signing: SigningConfig
    def batch(
        self,
        specs: Iterable[JobSpec],
        *,
        on_success: JobSpec | None = None,
        on_complete: JobSpec | None = None,
        key: Key | Unique = Unique.UNIQUE,
        tenant: str | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
    ) -> Batch: ...
    async def batch_async(
        self,
        specs: Iterable[JobSpec] | AsyncIterable[JobSpec],
        *,
        on_success: JobSpec | None = None,
        on_complete: JobSpec | None = None,
        key: Key | Unique = Unique.UNIQUE,
        tenant: str | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
    ) -> Batch: ...
    def get_batch(self, batch_id: str) -> Batch: ...
    def current_batch(self) -> Batch: ...
    async def current_batch_async(self) -> Batch: ...
    batches: Batches
    def bind(self, engine: Engine | AsyncEngine, *, ledger_parameters: Mapping[str, str] | None = None) -> None: ...
    def handler(
        self,
        name: str,
        *,
        policy: Policy = Policy(
            max_attempts=24,
            max_age=172800000000,
            base=1000000,
            factor=2.0,
            cap=10800000000,
            floor=0,
            jitter=Jitter.EQUAL,
            retry_after_cap=86400000000,
            on_unknown=OnUnknown.RETRY,
            count_throttled=False,
        ),
        max_attempts: int | None = None,
        timeout: float | timedelta | str | None = None,
        unknown: OnUnknown | str | None = None,
        confirm: ConfirmFunction | None = None,
        outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown] | None = None,
        decoders: dict[int, Decoder] | None = None,
        envelope_version: int = 1,
        idempotent: bool = False,
        store_error_message: bool = False,
        store_result: bool = False,
        isolate: bool = False,
        pool: str | None = None,
        priority: int = 2,
        retry_on: RetryOn | None = None,
    ) -> Callable[[F], F]: ...
    def schedule(
        self,
        name: str,
        *,
        cron: str | None = None,
        every: float | timedelta | str | None = None,
        timezone: str = "UTC",
        jitter: float | timedelta | str = 0,
        catch_up: str = "latest",
        window: float | timedelta | str = "1d",
        overlap: str = "buffer_one",
        payload: Mapping[str, Any] | None = None,
        tenant: str = "default",
        **options: Unpack[HandlerOptions],
    ) -> Callable[[F], F]: ...
    def confirm(self, name: str) -> Callable[[Confirm], Confirm]: ...
    worker_settings: WorkerSettings
    results: Results
    is_sandboxed: bool
    handlers: tuple[str, ...]
    known_schedules: Mapping[str, Schedule]
    random: Callable[[], float]
    configured_schedules: Any
    def erase_tenant(
        self,
        tenant: str | int,
        *,
        reason: str,
        missing_ok: bool = False,
        wait: float | timedelta | str = "1m",
        progress: Callable[[TenantErasure], object] | None = None,
        actor: str = "library",
    ) -> TenantErasure: ...
    def recover(
        self,
        ids: str | Iterable[str] = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask | None = None,
        destination: str | None = None,
        tenant: str | int | None = ellipsis(),
        include_retryable: bool = False,
        allow_in_doubt: bool = False,
        generations: int | None = None,
        rate: Rate | str | None = None,
        resume: bool = False,
        actor: str = "library",
        **filters: Unpack[FilterOptions],
    ) -> RecoveryReport: ...
    def resend(
        self,
        ids: str | Iterable[str] = ellipsis(),
        /,
        *,
        reason: str,
        destination: str | None = None,
        tenant: str | int = ellipsis(),
        event_type: str | None = None,
        event_id: str | None = ellipsis(),
        since: datetime | timedelta | str | None = None,
        until: datetime | timedelta | str | None = None,
        backfill: bool = False,
        include_received: bool = False,
        allow_in_doubt: bool = False,
        rate: Rate | str | None = None,
        canary: int | None = None,
        halt_at: int | None = None,
        attempts: int | None = None,
        actor: str = "library",
    ) -> RedriveView | None: ...
    def correct(
        self,
        delivery_id: str,
        payload: Any,
        *,
        reason: str,
        allow_in_doubt: bool = False,
        tenant: str | int = ellipsis(),
        actor: str = "library",
    ) -> DeliveryView: ...
    def pause(
        self,
        subject: str = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask | None = ellipsis(),
        destination: str | None = ellipsis(),
        tenant: str | int = ellipsis(),
        credential: str | None = None,
        everything: bool = False,
        as_is: bool = False,
        duration: float | timedelta | str | None = None,
        age: Literal["run", "stop"] = "run",
        replace: bool = False,
        wait: float | timedelta | str | None = None,
        actor: str = "library",
    ) -> PauseView | DeliveryView | RedriveView: ...
    def resume(
        self,
        subject: str = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask | None = ellipsis(),
        destination: str | None = ellipsis(),
        tenant: str | int = ellipsis(),
        credential: str | None = None,
        everything: bool = False,
        as_is: bool = False,
        force: bool = False,
        actor: str = "library",
    ) -> ResumeReport: ...
    def cancel(
        self,
        ids: str | Iterable[str] = ellipsis(),
        /,
        *,
        reason: str,
        handler: str | NamedTask = ellipsis(),
        destination: str = ellipsis(),
        tenant: str | int = ellipsis(),
        dead: bool = False,
        resolved: Literal["applied"] | None = None,
        actor: str = "library",
        **filters: Unpack[CancelFilterOptions],
    ) -> CancelReport: ...
    def show(self, subject: str, /, *, tenant: str | int = ellipsis(), actor: str = "library") -> Any: ...
    def adopt_ledger(
        self,
        from_environment: str,
        *,
        reason: str | None = None,
        force: bool = False,
        progress: Callable[[str], None] | None = None,
        actor: str = "library",
    ) -> EnvironmentChange: ...
    def rename_environment(
        self,
        from_environment: str,
        *,
        reason: str | None = None,
        force: bool = False,
        progress: Callable[[str], None] | None = None,
        actor: str = "library",
    ) -> EnvironmentChange: ...
    def attributed_to(self, path: str, producer: str) -> Self: ...
    hooks: Hooks
    url: str
    place: str
    def init(self, *, progress: Callable[[str], None] | None = None) -> list[str]: ...
    def hurry(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique = Unique.UNIQUE,
        tenant: str | int = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        connection: Any = None,
        allow_unknown: bool = False,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        pool: str | None = None,
        timeout: float | timedelta | str | None = None,
        retry_on: RetryOn | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> Job: ...
    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    async def enqueue_async(
        self, handler: str, payload: Any = None, *, allow_unknown: bool = False, **arguments: Unpack[EnqueueOptions]
    ) -> Job: ...
    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    def accept(self, items: Sequence[NewDelivery]) -> list[Job]: ...
    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique = Unique.UNIQUE,
        tenant: str | int = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        connection: Any = None,
        destination: str | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead = "continue",
        delay: timedelta | float | str | None = None,
        at: datetime | None = None,
        version: int | None = None,
        channels: Sequence[str] = (),
    ) -> Publication: ...
    def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    async def publish_async(
        self, event_type: str, payload: Any, *, connection: Any = None, **arguments: Any
    ) -> Publication: ...
    async def publish_many_async(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    def current_transaction(self) -> Any: ...
    def on_record(self, path: str, producer: str) -> Self: ...
    environment: Any
    max_payload_bytes: Any
    path: Any
    producer: Any

class RedriveError(Exception, BaseException):
    code = "error"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class RedriveView:
    progress: Progress
    awaits_approval: bool
    has_imports: bool
    is_resend: bool
    copies_messages: bool
    target_queue: str | None
    creates_deliveries: bool
    statement_prefix: str
    recover_failed_command: str | None
    def may_resume(self, now: int) -> bool: ...
    def standing(self, now: int) -> State: ...
    def as_dict(self) -> dict[str, Any]: ...
    def __init__(
        self,
        number: int,
        id: str,
        state: State,
        created_at: int,
        expires_at: int,
        author: str,
        reason: str,
        selection: dict[str, Any],
        shown: dict[str, Any],
        digest: str,
        selected: int,
        attempts: int,
        canary: int,
        halt_percent: int,
        rate: Rate,
        needs_approval: bool,
        approver: str | None,
        approved_at: int | None,
        approved_why: str | None,
        started_at: int | None,
        pace: Rate,
        full_ns: int,
        reached: int,
        released: int,
        skipped: int,
        delivered: int,
        failed: int,
        decided_at: int | None,
        decided_by: str | None,
        decided_why: str | None,
        ended_at: int | None,
        resumed_from: tuple[int, int, int],
    ) -> None: ...
    number: int
    id: str
    state: State
    created_at: int
    expires_at: int
    author: str
    reason: str
    selection: dict[str, Any]
    shown: dict[str, Any]
    digest: str
    selected: int
    attempts: int
    canary: int
    halt_percent: int
    rate: Rate
    needs_approval: bool
    approver: str | None
    approved_at: int | None
    approved_why: str | None
    started_at: int | None
    pace: Rate
    full_ns: int
    reached: int
    released: int
    skipped: int
    delivered: int
    failed: int
    decided_at: int | None
    decided_by: str | None
    decided_why: str | None
    ended_at: int | None
    resumed_from: tuple[int, int, int]

class RekeyResult:
    key_id: str
    encrypted: int
    unreadable: int
    def as_dict(self) -> dict[str, Any]: ...

class ReleasedEventType:
    event_type: str
    was_private: bool
    def as_dict(self) -> dict[str, Any]: ...

class Releases:
    def start(self, redrive_id: str, *, actor: str = "library", attended: bool = False) -> RedriveView: ...
    def halt(self, redrive_id: str, *, reason: str, actor: str = "library") -> RedriveView: ...
    def halt_all(self, *, reason: str, actor: str = "library") -> list[str]: ...
    def resume(
        self, redrive_id: str, *, reason: str, actor: str = "library", rate: Rate | None = None, attended: bool = False
    ) -> RedriveView: ...
    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "library") -> RedriveView: ...
    def end(self, redrive_id: str, *, reason: str, actor: str = "library") -> RedriveView: ...
    def list_running(self, *, actor: str = "library") -> Sequence[RedriveView]: ...
    def reasons(self, redrive_id: str, *, actor: str = "library") -> Sequence[Reason]: ...
    def errors(self, redrive_id: str, *, actor: str = "library") -> Sequence[ErrorGroup]: ...
    def obstacles(self, redrive_id: str, *, actor: str = "library") -> Sequence[Obstacle]: ...
    def canary(self, redrive_id: str, *, actor: str = "library") -> Mapping[str, int]: ...
    def run(self, stop: threading.Event) -> None: ...
    def advance(self) -> bool: ...
    def watch(
        self,
        redrive_id: str,
        *,
        stop: threading.Event,
        wait_s: float,
        seen: Callable[[RedriveView], None],
        actor: str = "library",
    ) -> RedriveView: ...
    def step(self, redrive_id: str) -> float: ...
    def going_out(self, *, actor: str = "library") -> Sequence[RedriveView]: ...

class RemoteAudit:
    def list(
        self, filters: AuditFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Page[Change]: ...

class RemoteBatch:
    def add(self, specs: Iterable[JobSpec], *, allow_unknown: bool = False) -> int: ...
    def status(self) -> BatchView: ...
    def cancel(self, *, reason: str) -> BatchView: ...
    def members(self, state: str | None = None) -> Iterator[BatchMember]: ...
    def results(self, task: str | None = None, *, only_successful: bool = False) -> Iterator[Any]: ...
    id: Any
    tenant: Any
    created: Any

class RemoteBatches:
    def list(
        self,
        *,
        tenant: str | None = None,
        state: str | None = None,
        handler: str | None = None,
        key: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "",
    ) -> BatchPage: ...
    def show(self, batch_id: str, *, actor: str = "") -> BatchView: ...
    def members(
        self, batch_id: str, *, state: str | None = None, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> BatchMemberPage: ...
    def results(
        self, batch_id: str, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> BatchResultPage: ...
    def of_delivery(self, delivery_id: str, *, actor: str = "") -> Sequence[BatchLink]: ...
    def cancel(self, batch_id: str, *, reason: str, actor: str = "") -> BatchView: ...

class RemoteBulk:
    def preview_retry(
        self, deliveries: Deliveries, *, rate: Rate | str | None = None, actor: str = ""
    ) -> BulkReport: ...
    def retry(
        self,
        deliveries: Deliveries,
        *,
        reason: str,
        rate: Rate | str | None = None,
        actor: str = "",
        seen: BulkReport | None = None,
    ) -> BulkReport: ...
    def preview_cancel(self, deliveries: Deliveries, *, actor: str = "") -> BulkReport: ...
    def cancel(
        self, deliveries: Deliveries, *, reason: str, actor: str = "", seen: BulkReport | None = None
    ) -> BulkReport: ...

class RemoteDestinations:
    def preview_removal(self, name: str, *, tenant: str = "default", actor: str = "") -> Removal: ...
    def remove(self, name: str, *, reason: str, tenant: str = "default", actor: str = "") -> Removal: ...
    def release_type(self, event_type: str, *, reason: str, actor: str = "") -> ReleasedEventType: ...
    def list(self, *, tenant: str | None = None, removed: bool = False, actor: str = "") -> list[Destination]: ...
    def get(self, name: str, *, tenant: str = "default", actor: str = "") -> Destination: ...
    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
        internal: bool = False,
    ) -> Destination: ...
    def update(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
        current: DestinationSettings | None = None,
    ) -> Destination: ...
    def rotate_secret(
        self,
        name: str,
        ref: str,
        *,
        overlap_us: int,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
    ) -> Destination: ...
    def disable(
        self,
        name: str,
        *,
        reason: str,
        tenant: str = "default",
        actor: str = "",
        progress: Callable[[int], None] | None = None,
    ) -> int: ...
    def enable(
        self,
        name: str,
        *,
        tenant: str = "default",
        actor: str = "",
        progress: Callable[[int], None] | None = None,
        reason: str | None = None,
    ) -> int: ...
    def test(self, name: str, *, tenant: str = "default", actor: str = "", reason: str | None = None) -> Tried: ...
    def schemas(self, *, actor: str = "") -> dict[str, Any]: ...
    def version_schemas(self, *, actor: str = "") -> dict[tuple[str, int], Any]: ...
    def set_schema(
        self,
        event_type: str,
        schema: object | None,
        *,
        actor: str = "",
        reason: str | None = None,
        current: object | None = ellipsis(),
        version: int | None = None,
    ) -> None: ...
    def change(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
        current: DestinationSettings | None = None,
    ) -> Destination: ...

class RemoteEndpoints:
    def create(
        self,
        url: str,
        *,
        event_types: Sequence[str] = (),
        channels: Sequence[str] = (),
        headers: Mapping[str, str] | None = None,
        description: str = "",
        secret: str | None = None,
        signatures: Sequence[str] | None = None,
        idempotency_key: str | None = None,
        actor: str = "library",
    ) -> Endpoint: ...
    def list(self, *, actor: str = "library") -> Sequence[Endpoint]: ...
    def get(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint: ...
    def update(
        self,
        endpoint: str | Endpoint,
        *,
        url: str | None = None,
        event_types: Sequence[str] | None = None,
        channels: Sequence[str] | None = None,
        headers: Mapping[str, str | None] | None = None,
        description: str | None = None,
        signatures: Sequence[str] | None = None,
        actor: str = "library",
    ) -> Endpoint: ...
    def disable(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint: ...
    def enable(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint: ...
    def resume(self, endpoint: str | Endpoint, *, actor: str = "library") -> ResumeResult: ...
    def remove(self, endpoint: str | Endpoint, *, actor: str = "library") -> None: ...
    def reveal_secret(self, endpoint: str | Endpoint, *, actor: str = "library") -> str: ...
    def rotate_secret(
        self,
        endpoint: str | Endpoint,
        *,
        secret: str | None = None,
        overlap: timedelta | int | str = "24h",
        actor: str = "library",
    ) -> Endpoint: ...
    def portal_link(
        self,
        portal_url: str,
        *,
        user: str = "customer",
        expires_in: timedelta | float | str = "15m",
        read_only: bool = False,
        actor: str = "library",
    ) -> str: ...
    def event_types(self, *, actor: str = "library") -> Sequence[CatalogEntry]: ...
    def deliveries(
        self,
        endpoint: str | Endpoint,
        *,
        status: str | None = None,
        event_type: str | None = None,
        event_id: str | None = None,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> EndpointDeliveryPage: ...
    def delivery(self, delivery_id: str, *, actor: str = "library") -> EndpointDelivery: ...
    def blockers(self, endpoint: str | Endpoint, *, actor: str = "library") -> Sequence[EndpointBlocker]: ...
    def attempts(self, delivery_id: str, *, actor: str = "library") -> Sequence[EndpointAttempt]: ...
    def payload(self, delivery_id: str, *, actor: str = "library") -> EventPayload | None: ...
    def send_example(
        self, endpoint: str | Endpoint, event_type: str | None = None, *, actor: str = "library"
    ) -> EndpointDelivery: ...
    def resend(self, delivery_id: str, *, actor: str = "library") -> EndpointDelivery: ...
    def recover(
        self,
        endpoint: str | Endpoint,
        *,
        since: datetime | timedelta | str,
        until: datetime | timedelta | str | None = None,
        actor: str = "library",
    ) -> RecoveryResult: ...
    def erase_payload(self, event_id: identity.Key, *, actor: str = "library") -> None: ...
    tenant: Any

class RemoteErasures:
    def preview(self, tenant: str, *, missing_ok: bool = False, actor: str = "") -> TenantErasure: ...
    def start(self, tenant: str, *, reason: str, missing_ok: bool = False, actor: str = "") -> TenantErasure: ...
    def advance(self, tenant: str, *, actor: str = "") -> TenantErasure: ...
    def show(self, tenant: str, *, actor: str = "") -> TenantErasure: ...
    def unfinished(self, *, actor: str = "") -> Sequence[TenantErasure]: ...

class RemoteFailures:
    def list(self, *, tenant: str | None = None, limit: int = 100, actor: str = "") -> FailureReport: ...
    def get(self, failure_id: str, *, tenant: str | None = None, actor: str = "") -> FailureGroup: ...

class RemoteHangs:
    def stacks(
        self, *, handler: str | None = None, tenant: str | None = None, actor: str = ""
    ) -> Sequence[LiveStack]: ...
    def interrupt(
        self,
        handler: str,
        *,
        reason: str,
        tenant: str | None = None,
        pause: bool = False,
        include_active: bool = False,
        actor: str = "",
    ) -> Interruption: ...

class RemoteHistory:
    def event(self, event_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...
    def destination(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...
    def dead_letters(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...
    def redrive(self, redrive_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...
    def deaths(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...

class RemoteInsight:
    def health(self, *, tenant: str | None = None, limit: int = 20, actor: str = "") -> HealthReport: ...
    def why(
        self,
        target: str | None = None,
        *,
        destination: str | None = None,
        tenant: str | None = None,
        handler: str | None = None,
        credential: str | None = None,
        actor: str = "",
    ) -> Because: ...
    def explain(self, delivery_id: str, *, actor: str = "") -> Explanation: ...
    def statistics(self, window_us: int = 300000000, *, actor: str = "") -> Figures: ...
    def describe_blocks(self, found: Sequence[GateView], now: int, *, actor: str = "") -> list[str]: ...
    def failing_destinations(self, *, actor: str = "") -> list[FailingDestination]: ...
    def closed(self, found: Sequence[GateView], now: int, *, actor: str = "") -> list[str]: ...
    def failing(self, *, actor: str = "") -> list[FailingDestination]: ...
    def figures(self, window_us: int = 300000000, *, actor: str = "") -> Figures: ...

class RemoteLetters:
    def list(
        self,
        *,
        handler: str | None = None,
        destination: str | None = None,
        tenant: str | None = None,
        limit: int = 50,
        actor: str = "",
    ) -> Sequence[DeadLetterView]: ...
    def preview(self, selection: Selection, *, actor: str = "") -> Seen: ...
    def acknowledge(
        self, selection: Selection, *, reason: str, actor: str = "", seen: Seen | None = None, expected: bool = False
    ) -> int: ...
    def list_expected(self, *, tenant: str | None = None, actor: str = "") -> Sequence[ExpectedCause]: ...
    def unmark(self, cause_id: str, *, reason: str, actor: str = "") -> ExpectedCause: ...
    def approve_discard(
        self, selection: Selection, *, reason: str, actor: str = "", seen: Seen | None = None
    ) -> Seen: ...
    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "", doubts_settled: bool = False
    ) -> str: ...
    def export(self, filters: DeadFilter | None = None, *, actor: str = "") -> Iterator[dict[str, Any]]: ...
    def export_page(
        self, filters: DeadFilter | None = None, *, after: str | None = None, actor: str = ""
    ) -> ExportPage: ...
    def discard(
        self, selection: Selection, *, reason: str, actor: str = "", applied: bool = False, seen: Seen | None = None
    ) -> int: ...
    def look(self, selection: Selection, *, actor: str = "") -> Seen: ...

class RemoteLimits:
    def list(self, *, actor: str = "") -> list[GateView]: ...
    def set(
        self, gate: Gate, *, reason: str | None = None, actor: str = "", seen: Limit | None = None, **changes: Any
    ) -> GateView: ...
    def clear(self, gate: Gate, *, reason: str | None = None, actor: str = "", seen: Limit | None = None) -> None: ...
    def unblock(self, gate: Gate, *, reason: str, actor: str = "") -> None: ...

class RemoteNaming:
    def destinations(self, actor: str = "") -> dict[str, tuple[str, str]]: ...
    def unknown(self, filters: DeadFilter | DeliveryFilter, *, actor: str = "") -> NotFound | None: ...
    def labels(self, *, actor: str = "") -> dict[str, str]: ...
    def resolve(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False, actor: str = "") -> Meant: ...
    def destination_key(
        self, name: str, *, tenant: str | None = None, handler: str | None = None, actor: str = ""
    ) -> str: ...
    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False, actor: str = "") -> Meant: ...

class RemoteOperations:
    def show(self, delivery_id: str, *, actor: str = "") -> DeliveryView: ...
    def attempts(self, delivery_id: str, *, actor: str = "") -> Sequence[AttemptView]: ...
    def timeline(self, delivery_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...
    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult: ...
    def metadata(self, delivery_id: str, *, actor: str | None = None) -> dict[str, Any]: ...
    def arguments(self, deliveries: Sequence[str], *, actor: str | None = None) -> dict[str, str]: ...
    def progress(self, delivery_id: str, *, actor: str = "") -> JobProgress | None: ...
    def cancel(self, delivery_id: str, *, reason: str, actor: str = "") -> bool: ...
    def status(self, *, actor: str = "") -> StatusView: ...
    def due(self, *, actor: str = "") -> DueView: ...
    def envelopes(self, *, actor: str = "") -> Envelopes: ...
    def workers(self, *, actor: str = "") -> Sequence[ListedWorker]: ...
    def search(
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Page[DeliveryView]: ...
    def find(
        self,
        text: str,
        filters: DeliveryFilter | None = None,
        *,
        after: str | None = None,
        limit: int = 50,
        keys_only: bool = False,
        actor: str | None = None,
    ) -> SearchPage: ...
    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]: ...
    def dead_letters(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Page[DeadLetterView]: ...
    def dead_letter_counts(self, filters: DeadFilter | None = None, *, actor: str = "") -> Sequence[DeadCount]: ...
    def dead_letter_errors(self, filters: DeadFilter | None = None, *, actor: str = "") -> Sequence[ErrorGroup]: ...
    def retention(self, *, actor: str = "") -> RetentionView: ...
    def destination_names(self, *, actor: str = "") -> dict[str, str]: ...
    naming: RemoteNaming
    hangs: RemoteHangs
    pausing: RemotePausing
    def exceeded_limits(self, delivery_ids: Iterable[str]) -> list[str]: ...
    def find_similar_key(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None: ...
    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None: ...
    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Page[DeadLetterView]: ...
    def dead_counts(self, filters: DeadFilter | None = None, *, actor: str = "") -> Sequence[DeadCount]: ...
    def dead_errors(self, filters: DeadFilter | None = None, *, actor: str = "") -> Sequence[ErrorGroup]: ...
    def flagged(self, delivery_ids: Iterable[str]) -> list[str]: ...
    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None: ...

class RemotePausing:
    def active_pauses(self, *, tenant: str | None = None, actor: str = "") -> Board: ...
    def pause(
        self,
        gate: Gate,
        *,
        reason: str,
        actor: str = "",
        for_us: int | None = None,
        stop_age: bool = False,
        replace: bool = False,
    ) -> PauseView: ...
    def resume(
        self, gate: Gate, *, reason: str, actor: str = "", progress: Callable[[int], None] | None = None
    ) -> PauseView: ...
    def in_doubt(self, gate: Gate, *, actor: str = "", paused: bool = False) -> Count | None: ...
    def hold(self, delivery_id: str, *, reason: str, actor: str = "", wait_s: float = 0.0) -> None: ...
    def release(self, delivery_id: str, *, reason: str, actor: str = "") -> bool: ...
    def board(self, *, tenant: str | None = None, actor: str = "") -> Board: ...

class RemotePlans:
    def show(self, redrive_id: str, *, actor: str = "") -> RedriveView: ...
    def diff(self, redrive_id: str, *, actor: str = "") -> Difference: ...
    def preview(self, selection: Selection | Resend, *, actor: str = "", unpaused: bool = False) -> Survey: ...
    def create(
        self,
        selection: Selection | Resend,
        *,
        reason: str,
        actor: str = "",
        pacing: Pacing | None = None,
        seen: Survey | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> RedriveView: ...
    def rules(self, *, actor: str = "") -> RecoveryRules: ...
    def set_approval_threshold(
        self, most: int | None, *, reason: str, actor: str = "", seen: RecoveryRules | None = None
    ) -> None: ...
    def list(
        self, *, before: int | None = None, after: str | None = None, limit: int = 50, actor: str = ""
    ) -> Sequence[RedriveView]: ...
    def items(
        self, redrive_id: str, *, actor: str = "", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]: ...
    def approve(self, redrive_id: str, *, reason: str, actor: str = "", digest: str | None = None) -> RedriveView: ...
    def reject(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView: ...
    def approve_over(
        self, most: int | None, *, reason: str, actor: str = "", seen: RecoveryRules | None = None
    ) -> None: ...
    def look(self, selection: Selection | Resend, *, actor: str = "", unpaused: bool = False) -> Survey: ...

class RemoteRecoveries:
    def preview(
        self,
        selection: Selection,
        *,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        selected_at: int | None = None,
        actor: str = "",
    ) -> RecoveryPreview: ...
    def start(
        self,
        selection: Selection,
        *,
        reason: str,
        rate: Rate | str | None = None,
        resume: bool = False,
        attended: bool = False,
        seen: RecoveryPreview | tuple[int, str] | None = None,
        actor: str = "",
    ) -> RecoveryReport: ...

class RemoteReleases:
    def start(self, redrive_id: str, *, actor: str = "", attended: bool = False) -> RedriveView: ...
    def halt(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView: ...
    def halt_all(self, *, reason: str, actor: str = "") -> list[str]: ...
    def resume(
        self, redrive_id: str, *, reason: str, actor: str = "", rate: Rate | None = None, attended: bool = False
    ) -> RedriveView: ...
    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "") -> RedriveView: ...
    def end(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView: ...
    def reasons(self, redrive_id: str, *, actor: str = "") -> Sequence[Reason]: ...
    def errors(self, redrive_id: str, *, actor: str = "") -> Sequence[ErrorGroup]: ...
    def obstacles(self, redrive_id: str, *, actor: str = "") -> Sequence[Obstacle]: ...
    def watch(
        self,
        redrive_id: str,
        *,
        stop: threading.Event,
        wait_s: float,
        seen: Callable[[RedriveView], None],
        actor: str = "",
    ) -> RedriveView: ...

class RemoteSchedules:
    def list(self, *, actor: str = "") -> Sequence[ScheduleView]: ...
    def run(
        self, name: str, at: datetime | None = None, *, reason: str | None = None, actor: str = ""
    ) -> OccurrenceView: ...
    def backfill(
        self, name: str, since: datetime, until: datetime, *, reason: str | None = None, actor: str = ""
    ) -> int: ...
    def pause(self, name: str, *, reason: str, actor: str = "") -> ScheduleView: ...
    def resume(self, name: str, *, reason: str | None = None, actor: str = "") -> ScheduleView: ...
    def remove(self, name: str, *, reason: str, actor: str = "") -> ScheduleView: ...
    def timing(self, name: str, *, actor: str = "") -> Timing: ...
    def next(self, name: str, count: int = 10, *, actor: str = "") -> Sequence[int]: ...
    def history(
        self, name: str, *, decision: str | None = None, limit: int = 100, before: int | None = None, actor: str = ""
    ) -> Sequence[OccurrenceView]: ...

class RemoteSweeps:
    def policy_names(self, *, actor: str = "") -> Sequence[str]: ...
    def check(self, policy: str | None = None, *, actor: str = "") -> Sequence[Finding]: ...
    def rehearse(self, policy: str | None = None, *, actor: str = "") -> Sequence[PolicyRehearsal]: ...
    def impact(self, policy: str, at: datetime | None = None, *, actor: str = "") -> Impact: ...
    def forecast(self, policy: str, *, actor: str = "") -> Forecast: ...
    def run(self, policy: str, at: datetime | None = None, *, actor: str | None = "") -> SweepView: ...
    def show(self, sweep: str, *, actor: str = "") -> SweepView: ...
    def verify(self, sweep: str, *, actor: str = "") -> Proof: ...
    def confirm(self, sweep: str, *, reason: str, actor: str = "") -> SweepView: ...
    def cancel(self, sweep: str, *, reason: str, actor: str = "") -> SweepView: ...
    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "") -> SweepView: ...
    def extend(
        self, sweep: str, *, until: datetime, reason: str, tenant: str | None = None, actor: str = ""
    ) -> SweepView: ...
    def preview_erase(
        self,
        tenant: str,
        *,
        table: str | None = None,
        key: Mapping[str, Any] | None = None,
        policies: tuple[str, ...] | None = None,
        actor: str = "",
    ) -> ArchiveErasureReport: ...
    def erase(
        self,
        tenant: str,
        *,
        reason: str,
        table: str | None = None,
        key: Mapping[str, Any] | None = None,
        policies: tuple[str, ...] | None = None,
        actor: str = "",
    ) -> ArchiveErasureReport: ...
    def preview_restore(
        self,
        sweep: str,
        *,
        tenant: str | None = None,
        discard_dropped_columns: bool = False,
        allow_cross_tenant: bool = False,
        allow_incomplete: bool = False,
        triggers: str | None = None,
        values: Mapping[str, Any] | None = None,
        rename_tables: Mapping[str, str] | None = None,
        rename_columns: Mapping[str, str] | None = None,
        actor: str = "",
    ) -> RestoreReport: ...
    def restore(
        self,
        sweep: str,
        *,
        reason: str,
        tenant: str | None = None,
        discard_dropped_columns: bool = False,
        allow_cross_tenant: bool = False,
        allow_incomplete: bool = False,
        triggers: str | None = None,
        values: Mapping[str, Any] | None = None,
        rename_tables: Mapping[str, str] | None = None,
        rename_columns: Mapping[str, str] | None = None,
        actor: str = "",
    ) -> RestoreReport: ...
    def plan(
        self, policy: str, at: datetime | None = None, after: str | None = None, *, actor: str = ""
    ) -> Iterator[Due]: ...
    def latest(
        self, policy: str | None = None, limit: int = 100, *, after: str | None = None, actor: str = ""
    ) -> Sequence[SweepView]: ...
    def tenants(self, sweep: str, after: str | None = None, *, actor: str = "") -> Iterator[TenantView]: ...

class RemoteTenantSchedules:
    def set(
        self,
        name: str,
        handler: str | None = None,
        *,
        tenant: str = "default",
        cron: str | None = None,
        every: timedelta | str | None = None,
        timezone: str = "UTC",
        payload: dict[str, Any] | None = None,
        catch_up: str = "latest",
        window: timedelta | str = "1d",
        overlap: str = "buffer_one",
        jitter: timedelta | str = "0s",
        event_type: str | None = None,
        destination: str | None = None,
        version: int | None = None,
        allow_unknown: bool = False,
        reason: str | None = None,
        actor: str = "",
    ) -> TenantScheduleView: ...
    def get(self, name: str, *, tenant: str = "default", actor: str = "") -> TenantScheduleView: ...
    def run(
        self,
        name: str,
        at: datetime | None = None,
        *,
        tenant: str = "default",
        reason: str | None = None,
        actor: str = "",
    ) -> OccurrenceView: ...
    def pause(self, name: str, *, tenant: str = "default", reason: str, actor: str = "") -> TenantScheduleView: ...
    def resume(
        self, name: str, *, tenant: str = "default", reason: str | None = None, actor: str = ""
    ) -> TenantScheduleView: ...
    def delete(
        self, name: str, *, tenant: str = "default", reason: str | None = None, actor: str = ""
    ) -> TenantScheduleView: ...
    def payload(self, name: str, *, tenant: str = "default", actor: str = "") -> dict[str, Any]: ...
    def list(
        self, *, tenant: str | None = None, after: str | None = None, limit: int = 100, actor: str = ""
    ) -> Page[TenantScheduleView]: ...
    def history(
        self,
        name: str,
        *,
        tenant: str = "default",
        decision: str | None = None,
        limit: int = 100,
        before: datetime | None = None,
        actor: str = "",
    ) -> Sequence[OccurrenceView]: ...

class RemoteTokens:
    def revoke_sessions(
        self, *, tenant: str | None = None, user: str | None = None, reason: str | None = None, actor: str = ""
    ) -> SessionRevocation: ...

class Removal:
    destination_id: str
    waiting: int
    running: int
    dead_letters: int
    def as_dict(self) -> dict[str, Any]: ...

class Report:
    ok: bool
    checked: int
    problems: tuple[Problem, ...]
    total: int
    def as_dict(self) -> dict[str, Any]: ...

class Resend:
    def as_dict(self) -> dict[str, Any]: ...
    def __init__(
        self,
        *,
        deliveries: tuple[str, ...] = (),
        tenant: str | None = None,
        destination: str | None = None,
        event_type: str | None = None,
        event_id: str | None = None,
        since: int | None = None,
        until: int | None = None,
        backfill: bool = False,
        include_received: bool = False,
        doubts_settled: bool = False,
    ) -> None: ...
    deliveries: tuple[str, ...]
    tenant: str | None
    destination: str | None
    event_type: str | None
    event_id: str | None
    since: int | None
    until: int | None
    backfill: bool
    include_received: bool
    doubts_settled: bool

class Rest:
    next_due_at: int | None
    next_due_us: int | None
    due_elsewhere: Count
    kept_back: Count
    def as_dict(self) -> dict[str, Any]: ...

class RestoreConflict:
    tenant: str
    key: str
    table: str
    kind: str
    detail: str
    hint: str
    def as_dict(self) -> dict[str, Any]: ...

class RestoreReport:
    sweep: str
    preview: bool
    restored: int
    tenants: int
    rows: dict[str, int]
    references: int
    references_skipped: int
    conflicted: int
    conflicts: tuple[RestoreConflict, ...]
    stopped_partitions: int
    warning: str | None
    related_sweeps: tuple[str, ...]
    triggers: tuple[RestoreTrigger, ...]
    references_cleared: int
    def as_dict(self) -> dict[str, Any]: ...

class RestoreTrigger:
    table: str
    name: str
    kind: str
    event: str
    def as_dict(self) -> dict[str, Any]: ...

class ResultError(RedriveError, Exception, BaseException):
    code = "result"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class ResultTimeout(ResultError, RedriveError, TimeoutError, OSError, Exception, BaseException):
    code = "result_timeout"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class ResultUnavailable(ResultError, RedriveError, Exception, BaseException):
    code = "result_unavailable"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Results:
    def __init__(self, ledger: Ledger, run_pending: Callable[[], Awaitable[None]] | None = None) -> None: ...
    def wait(self, delivery_id: str, timeout: float | timedelta | str | None = None) -> Any: ...
    async def wait_async(self, delivery_id: str, timeout: float | timedelta | str | None = None) -> Any: ...

class ResumeReport:
    ended: Literal["pause", "hold", "halt", "disabled", "block"]
    pause: PauseView | None
    in_doubt: Count | None
    still_disabled: bool

class ResumeResult:
    replayed: int
    rescheduled: int
    superseded: int
    def as_dict(self) -> dict[str, Any]: ...

class RetentionPolicy:
    sweeps_without_tenant: bool
    key_columns: tuple[str, ...]
    age_is_expression: bool
    age_columns: tuple[str, ...]
    all_holds: tuple[Holds | RowHold, ...]
    source: HoldSource | None
    row_sources: tuple[HoldSource, ...]
    child_sources: tuple[HoldSource, ...]
    sources: tuple[HoldSource, ...]
    deletes: bool
    periods: Tenants | None
    version: str
    def has_rules_of(self, version: str) -> bool: ...
    subject: str
    def may_do(self, subject: str) -> bool: ...
    def __init__(
        self,
        name: str,
        table: str,
        tenant: str | Via | None,
        age: str,
        keep_us: int,
        holds: Holds | None,
        key: Columns = "id",
        unit: str | None = None,
        children: tuple[Child, ...] = (),
        anonymise: tuple[tuple[str, str | int | None], ...] = (),
        function: Function | None = None,
        database: str | None = None,
        enabled: bool = True,
        batch: int = 5000,
        partition: int = 50000,
        divide: Divide | None = None,
        tenants: Tenants | None = None,
        health: Health = Health(replica_lag_us=None, wal_backlog=None, vacuum=False, query=None),
        lock_timeout: int = 500,
        statement_timeout: int = 15000,
        others: tuple[HoldSource, ...] = (),
        where: str | None = None,
        extra_holds: tuple[Holds | RowHold, ...] = (),
        expires: bool = False,
        soft_delete: str | None = None,
        max_share: float | None = None,
        peers: tuple[RetentionPolicy, ...] = (),
        archive_us: int | None = None,
        after_delete: tuple[AfterDelete, ...] = (),
        max_attempts: int | None = None,
        max_age_us: int | None = None,
        rate: Rate | None = None,
        not_owned_by: tuple[str, ...] = (),
        delete_unexpired: tuple[str, ...] = (),
        allow_scans: bool = False,
        set_null: tuple[Child, ...] = (),
        history_us: int | None = None,
        timezone: str | None = None,
        references: tuple[DeclaredReference, ...] = (),
        not_references: tuple[str, ...] = (),
        without_tenant: str | None = None,
    ) -> None: ...
    name: str
    table: str
    tenant: str | Via | None
    age: str
    keep_us: int
    holds: Holds | None
    key: Columns
    unit: str | None
    children: tuple[Child, ...]
    anonymise: tuple[tuple[str, str | int | None], ...]
    function: Function | None
    database: str | None
    enabled: bool
    batch: int
    partition: int
    divide: Divide | None
    tenants: Tenants | None
    health: Health
    lock_timeout: int
    statement_timeout: int
    others: tuple[HoldSource, ...]
    where: str | None
    extra_holds: tuple[Holds | RowHold, ...]
    expires: bool
    soft_delete: str | None
    max_share: float | None
    peers: tuple[RetentionPolicy, ...]
    archive_us: int | None
    after_delete: tuple[AfterDelete, ...]
    max_attempts: int | None
    max_age_us: int | None
    rate: Rate | None
    not_owned_by: tuple[str, ...]
    delete_unexpired: tuple[str, ...]
    allow_scans: bool
    set_null: tuple[Child, ...]
    history_us: int | None
    timezone: str | None
    references: tuple[DeclaredReference, ...]
    not_references: tuple[str, ...]
    without_tenant: str | None

class RetentionRules:
    @classmethod
    def parse(cls, raw: RetentionRules | Mapping[str, Any] | str) -> Self: ...
    def items(self) -> Iterator[tuple[str, int | None]]: ...
    def of(self, disposition: Disposition) -> int | None: ...
    longest: int
    shortest: int | None
    window: str
    def __init__(
        self,
        delivered: int | None = None,
        no_op: int | None = None,
        dead: int | None = None,
        cancelled: int | None = None,
        identity: int | None = 31536000000000,
        removed_endpoints: int | None = None,
    ) -> None: ...
    delivered: int | None
    no_op: int | None
    dead: int | None
    cancelled: int | None
    identity: int | None
    removed_endpoints: int | None
    def as_dict(self) -> dict[str, Any]: ...

class RetentionView:
    oldest_at: int | None
    ran_at: int | None
    purged: int
    def as_dict(self) -> dict[str, Any]: ...

class Retry(Signal, Exception, BaseException):
    def __init__(self, after: float | timedelta | str | None = None, *, block: bool = False) -> None: ...
    after_us: Any
    block: Any

class Role(int):
    PORTAL = -2
    CUSTOMER = -1
    VIEWER = 0
    OPERATOR = 1
    APPROVER = 2
    ADMIN = 3

class RowHold:
    def __init__(self, column: str | None = None, where: str | None = None) -> None: ...
    column: str | None
    where: str | None

class Rule(str):
    ATTEMPTS_RISE = "attempts_rise"
    SEVERAL_IDS = "several_ids"
    COUNT_FELL = "count_fell"
    TWO_PRODUCERS = "two_producers"
    REPLAY_OF_REPLAY = "replay_of_replay"
    AGE_TOO_SHORT = "age_too_short"
    NEVER_SUCCEEDS = "never_succeeds"
    ONLY_JUST = "only_just"
    NO_WORKER = "no_worker"
    STUCK_PLAN = "stuck_plan"
    NO_LIMIT = "no_limit"
    ENQUEUE_LOOP = "enqueue_loop"
    STRANDED_ARCHIVE = "stranded_archive"

class Schedule:
    def __init__(
        self,
        name: str,
        timing: Timing,
        handler: str,
        payload: Mapping[str, Any] = ...,
        tenant: str = "default",
        catch_up: CatchUp = CatchUp.LATEST,
        window_us: int = 86400000000,
        overlap: Overlap = Overlap.BUFFER_ONE,
        jitter_us: int = 0,
        event_type: str | None = None,
        destination: str | None = None,
        version: int | None = None,
    ) -> None: ...
    name: str
    timing: Timing
    handler: str
    payload: Mapping[str, Any]
    tenant: str
    catch_up: CatchUp
    window_us: int
    overlap: Overlap
    jitter_us: int
    event_type: str | None
    destination: str | None
    version: int | None

class ScheduleView:
    def trouble(self, now: int) -> str | None: ...
    name: str
    timing: str
    handler: str
    next_at: int
    running: bool
    live: bool
    last: OccurrenceView | None
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None
    sweep_problem: str | None
    conflict: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Schedules:
    def list(self, *, actor: str = "library") -> Sequence[ScheduleView]: ...
    def rules(self, name: str) -> Schedule | None: ...
    def next(self, name: str, count: int = 10, *, actor: str = "library") -> Sequence[int]: ...
    def timing(self, name: str, *, actor: str = "library") -> Timing: ...
    def history(
        self,
        name: str,
        *,
        decision: str | None = None,
        limit: int = 100,
        before: int | None = None,
        actor: str = "library",
    ) -> Sequence[OccurrenceView]: ...
    def run(
        self, name: str, at: datetime | None = None, *, reason: str | None = None, actor: str = "library"
    ) -> OccurrenceView: ...
    def backfill(
        self, name: str, since: datetime, until: datetime, *, reason: str | None = None, actor: str = "library"
    ) -> int: ...
    def pause(self, name: str, *, reason: str, actor: str = "library") -> ScheduleView: ...
    def resume(self, name: str, *, reason: str | None = None, actor: str = "library") -> ScheduleView: ...
    def remove(self, name: str, *, reason: str, actor: str = "library") -> ScheduleView: ...

class SearchPage:
    items: tuple[DeliveryView, ...]
    next: str | None
    reached_at: int | None
    payloads_searched: bool
    def as_dict(self) -> dict[str, Any]: ...

class Secret:
    def __init__(self, value: bytes) -> None: ...
    def reveal(self) -> bytes: ...

class SecretKeys:
    current_id: str
    def readable_ids(self) -> set[str]: ...
    def explain_missing_key(self) -> str: ...
    def encrypt(self, value: bytes, context: bytes) -> str: ...
    def decrypt(self, ciphertext: str, context: bytes) -> Secret: ...

class SecretRef:
    def __init__(self, kind: Literal["env", "file", "stored"], name: str) -> None: ...
    kind: Literal["env", "file", "stored"]
    name: str

class Seen:
    def __init__(
        self,
        count: int,
        digest: str,
        numbers: tuple[int, ...] = (),
        needs_approval: bool = False,
        approver: str | None = None,
        tenants: Mapping[str, int] = ...,
        deliveries: tuple[str, ...] = (),
        event_types: Mapping[str, int] = ...,
        checkpoints: int = 0,
    ) -> None: ...
    count: int
    digest: str
    numbers: tuple[int, ...]
    needs_approval: bool
    approver: str | None
    tenants: Mapping[str, int]
    deliveries: tuple[str, ...]
    event_types: Mapping[str, int]
    checkpoints: int

class Selection:
    def as_dict(self) -> dict[str, Any]: ...
    @classmethod
    def of(cls, stored: Mapping[str, Any], named: Sequence[str]) -> Self | None: ...
    def __init__(
        self,
        filter: DeadFilter = ...,
        deliveries: tuple[str, ...] | None = None,
        doubts_settled: bool = False,
        generations: int = 3,
        *,
        to: str | None = None,
        include_retryable: bool = False,
    ) -> None: ...
    filter: DeadFilter
    deliveries: tuple[str, ...] | None
    doubts_settled: bool
    generations: int
    to: str | None
    include_retryable: bool

class Sent:
    delivery_id: str
    event_type: str
    event_id: str
    tenant: str
    scope: str | None
    destination: str
    generation: int
    attempt: int
    payload: bytes

class Server:
    def __init__(
        self,
        site: ASGIApp,
        host: str,
        port: int,
        *,
        only: bool,
        trusted_proxies: Sequence[str] | None = None,
        name: str = "console",
    ) -> None: ...
    address: str
    def close(self) -> None: ...

class ServiceRules:
    def rule_for(self, event_type: str | None) -> JobTypeRule | None: ...
    def is_long(self, event_type: str) -> bool: ...
    def concurrency_of(self, event_type: str) -> int | None: ...
    def as_dict(self) -> dict[str, Any]: ...
    job_types: tuple[str, ...]
    timeout_s: float
    concurrency: int
    types: tuple[JobTypeRule, ...]
    is_declared: bool
    long_type_count: int
    success_status: int | None
    allow_html: bool

class SessionRevocation:
    links: int
    sessions: int
    def as_dict(self) -> dict[str, Any]: ...

class SignatureFormat:
    def sign(self, webhook: OutgoingWebhook) -> dict[str, str]: ...
    def key(self, secret: str) -> bytes: ...
    def __init__(
        self,
        header: str = "",
        content: str = "{body}",
        algorithm: str = "sha256",
        encoding: str = "hex",
        value: str = "{signature}",
        prefix: str = "",
        separator: str | None = None,
        decode_key: bool = False,
        headers: Mapping[str, str] = (),
    ) -> None: ...
    header: str
    content: str
    algorithm: str
    encoding: str
    value: str
    prefix: str
    separator: str | None
    decode_key: bool
    headers: Mapping[str, str]

class SignatureInvalid(RedriveError, Exception, BaseException):
    code = "signature_invalid"
    http_status = 401
    reason: Any
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class SigningConfig:
    keys: SecretKeys
    schemes: Mapping[str, Scheme]
    proxy: ProxyConfig

class SigningSecret:
    def __init__(self, ref: str, until: int | None = None) -> None: ...
    ref: str
    until: int | None

class StackFrame:
    def __init__(self, file: str, line: int, function: str, in_app: bool = True, omitted_before: int = 0) -> None: ...
    file: str
    line: int
    function: str
    in_app: bool
    omitted_before: int

class Stands:
    state: str
    count: Count
    first_at: int
    def as_dict(self) -> dict[str, Any]: ...

class State(str):
    PLANNED = "planned"
    REJECTED = "rejected"
    RELEASING = "releasing"
    HALTED = "halted"
    DONE = "done"
    ENDED = "ended"
    EXPIRED = "expired"

class StatusView:
    def as_dict(self) -> dict[str, Any]: ...
    environment: str
    schema_version: int
    created_at: int
    now_at: int
    skew_us: int
    accepted: Count
    dispositions: dict[str, Count]
    due: Count
    oldest_due_us: int | None
    oldest_lease_us: int | None
    expired_leases: int
    held: Count
    disabled: tuple[DisabledDestination, ...]
    pauses: tuple[PauseView, ...]
    dead_letters_open: Count
    workers: tuple[WorkerView, ...]
    unclaimed: tuple[Unclaimed, ...]
    rejections: dict[str, int]
    duplicates: Count
    conflicts: Count
    receiver_duplicates: int
    wal_defect: str | None
    overloads: tuple[Any, ...]
    closed: tuple[Any, ...]
    closed_total: int
    held_singly: Count
    stuck_handlers: dict[str, int]
    held_in_order: Count

class Step(str):
    ENQUEUED = "enqueued"
    STARTED = "started"
    FAILED = "failed"
    DELIVERED = "delivered"

class StuckReason(str):
    PAUSED = "paused"
    CONCURRENCY = "concurrency"
    RATE = "rate"
    HANGING = "hanging"

class Survey:
    def without_change(self, *, restart_counts: bool) -> list[str]: ...
    selected: int
    in_doubt: int
    def as_dict(self) -> dict[str, Any]: ...
    def __init__(
        self,
        groups: tuple[Group, ...],
        left_out: Mapping[str, int],
        tenants: tuple[str, ...],
        oldest_at: int | None,
        newest_at: int | None,
        sample: tuple[str, ...],
        digest: str,
        evidence: tuple[Evidence, ...],
        causes: tuple[str, ...],
        destinations: tuple[str, ...] = (),
        event_types: tuple[str, ...] = (),
        returning: int = 0,
        applied: tuple[str, ...] = (),
        letters: tuple[tuple[int, int, bool], ...] = (),
        died: tuple[Died, ...] = (),
        ambiguities: Mapping[str, int] = ...,
        *,
        to: str | None = None,
        copies_messages: bool = False,
        retryable: int = 0,
        retryable_left_out: int = 0,
        last_replay: int = 0,
        admin_command: str | None = None,
        order_warnings: tuple[str, ...] = (),
        chord_members: int = 0,
        resume_commands: tuple[str, ...] = (),
        checkpoints: int = 0,
    ) -> None: ...
    groups: tuple[Group, ...]
    left_out: Mapping[str, int]
    tenants: tuple[str, ...]
    oldest_at: int | None
    newest_at: int | None
    sample: tuple[str, ...]
    digest: str
    evidence: tuple[Evidence, ...]
    causes: tuple[str, ...]
    destinations: tuple[str, ...]
    event_types: tuple[str, ...]
    returning: int
    applied: tuple[str, ...]
    letters: tuple[tuple[int, int, bool], ...]
    died: tuple[Died, ...]
    ambiguities: Mapping[str, int]
    to: str | None
    copies_messages: bool
    retryable: int
    retryable_left_out: int
    last_replay: int
    admin_command: str | None
    order_warnings: tuple[str, ...]
    chord_members: int
    resume_commands: tuple[str, ...]
    checkpoints: int

class Suspect:
    findings: tuple[Finding, ...]
    delivery: Delivery
    alike: int
    attempts: int
    of_destination: bool

class SweepBacklog:
    overdue: int
    completed_at: int | None

class SweepErasure:
    sweep: str
    erased: int
    held: int
    referenced: int
    def as_dict(self) -> dict[str, Any]: ...

class SweepView:
    is_complete: bool
    is_whole: bool
    open: int
    def describe_remainder(self) -> dict[str, str]: ...
    def __init__(
        self,
        id: str,
        policy: str,
        policy_version: str,
        due_at: int,
        cutoff_at: int,
        began_at: int,
        admitted_at: int | None,
        ended_at: int | None,
        cancelled_at: int | None,
        cancelled_by: str | None,
        cancelled_why: str | None,
        partitions: int,
        done: int,
        deleted: int,
        children: int,
        held: int,
        narrowed: int,
        duration_us: int | None = None,
        disabled: int = 0,
        blocked: int = 0,
        awaits_confirmation: bool = False,
        problem: str | None = None,
        archive: ArchiveView | None = None,
        invalid_periods: int = 0,
        stopped: int = 0,
        unconfirmed_tenants: tuple[str, ...] = (),
        unreadable: int = 0,
        held_without_hold: int = 0,
        waiting: int = 0,
        stuck: int = 0,
        stuck_by: dict[str, int] = ...,
        without_tenant: int = 0,
        orphans: dict[str, int] = ...,
    ) -> None: ...
    id: str
    policy: str
    policy_version: str
    due_at: int
    cutoff_at: int
    began_at: int
    admitted_at: int | None
    ended_at: int | None
    cancelled_at: int | None
    cancelled_by: str | None
    cancelled_why: str | None
    partitions: int
    done: int
    deleted: int
    children: int
    held: int
    narrowed: int
    duration_us: int | None
    disabled: int
    blocked: int
    awaits_confirmation: bool
    problem: str | None
    archive: ArchiveView | None
    invalid_periods: int
    stopped: int
    unconfirmed_tenants: tuple[str, ...]
    unreadable: int
    held_without_hold: int
    waiting: int
    stuck: int
    stuck_by: dict[str, int]
    without_tenant: int
    orphans: dict[str, int]
    def as_dict(self) -> dict[str, Any]: ...

class Sweeps:
    def policy_names(self, *, actor: str = "library") -> Sequence[str]: ...
    def policy(self, name: str) -> RetentionPolicy: ...
    def find_policy(self, name: str) -> RetentionPolicy | None: ...
    def suggest(self, table: str, *, database: str | None = None, actor: str = "library") -> str: ...
    def install(
        self,
        *,
        database: str | None = None,
        forget: Sequence[str] = (),
        allow_published: bool = False,
        actor: str = "library",
    ) -> Sequence[str]: ...
    def install_sql(
        self, *, database: str | None = None, forget: Sequence[str] = (), actor: str = "library"
    ) -> str: ...
    def uninstall(
        self, *, database: str | None = None, force: bool = False, reason: str | None = None, actor: str = "library"
    ) -> bool: ...
    def uninstall_sql(self, *, database: str | None = None, force: bool = False, actor: str = "library") -> str: ...
    def check(self, policy: str | None = None, *, actor: str = "library") -> Sequence[Finding]: ...
    def rehearse(self, policy: str | None = None, *, actor: str = "library") -> Sequence[PolicyRehearsal]: ...
    def impact(self, policy: str, at: datetime | None = None, *, actor: str = "library") -> Impact: ...
    def plan(
        self, policy: str, at: datetime | None = None, after: str | None = None, *, actor: str = "library"
    ) -> Iterator[Due]: ...
    def explain(self, policy: str, at: datetime | None = None, *, actor: str = "library") -> Sequence[str]: ...
    def forecast(self, policy: str, *, actor: str = "library") -> Forecast: ...
    def run(self, policy: str, at: datetime | None = None, *, actor: str | None = None) -> SweepView: ...
    def confirm(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView: ...
    def cancel(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView: ...
    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "library") -> SweepView: ...
    def preview_restore(
        self,
        sweep: str,
        *,
        tenant: str | None = None,
        discard_dropped_columns: bool = False,
        allow_cross_tenant: bool = False,
        allow_incomplete: bool = False,
        triggers: str | None = None,
        values: Mapping[str, Any] | None = None,
        rename_tables: Mapping[str, str] | None = None,
        rename_columns: Mapping[str, str] | None = None,
        actor: str = "library",
    ) -> RestoreReport: ...
    def restore(
        self,
        sweep: str,
        *,
        reason: str,
        tenant: str | None = None,
        discard_dropped_columns: bool = False,
        allow_cross_tenant: bool = False,
        allow_incomplete: bool = False,
        triggers: str | None = None,
        values: Mapping[str, Any] | None = None,
        rename_tables: Mapping[str, str] | None = None,
        rename_columns: Mapping[str, str] | None = None,
        actor: str = "library",
    ) -> RestoreReport: ...
    def extend(
        self, sweep: str, *, until: datetime, reason: str, tenant: str | None = None, actor: str = "library"
    ) -> SweepView: ...
    def export(
        self, sweep: str, *, tenant: str | None = None, reason: str | None = None, actor: str = "library"
    ) -> Iterator[dict[str, Any]]: ...
    def preview_erase(
        self,
        tenant: str,
        *,
        table: str | None = None,
        key: Mapping[str, Any] | None = None,
        policies: tuple[str, ...] | None = None,
        actor: str = "library",
    ) -> ArchiveErasureReport: ...
    def erase(
        self,
        tenant: str,
        *,
        reason: str,
        table: str | None = None,
        key: Mapping[str, Any] | None = None,
        policies: tuple[str, ...] | None = None,
        actor: str = "library",
    ) -> ArchiveErasureReport: ...
    def latest(
        self, policy: str | None = None, limit: int = 100, *, after: str | None = None, actor: str = "library"
    ) -> Sequence[SweepView]: ...
    def show(self, sweep: str, *, actor: str = "library") -> SweepView: ...
    def describe_problem(self, policy: str) -> str | None: ...
    def backlogs(self) -> Mapping[str, SweepBacklog | None]: ...
    def tenants(self, sweep: str, after: str | None = None, *, actor: str = "library") -> Iterator[TenantView]: ...
    def describe_failure(self, one: SweepView) -> str | None: ...
    def receipts(self, sweep: str, *, actor: str = "library") -> int: ...
    def verify(self, sweep: str, *, actor: str = "library") -> Proof: ...
    def broken(self, one: SweepView) -> str | None: ...
    def problem(self, policy: str) -> str | None: ...
    cleaner: Any
    schedule_interval: Any

class TableImpact:
    table: str
    affected: int
    total: int
    share: float
    def as_dict(self) -> dict[str, Any]: ...

class Task:
    def __init__(
        self, app: Producer, name: str, function: Callable[..., R], results: Callable[[], Results] | None
    ) -> None: ...
    def using(self, **options: Unpack[EnqueueOptions]) -> Self: ...
    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> TaskJob[R]: ...
    async def enqueue_async(self, /, *args: P.args, **kwargs: P.kwargs) -> TaskJob[R]: ...
    def job(self, delivery_id: str) -> TaskJob[R]: ...
    def spec(self, /, *args: P.args, **kwargs: P.kwargs) -> JobSpec: ...
    name: Any
    function: Any

class TaskDecorator: ...

class TaskDefaults:
    policy: Policy
    max_attempts: int | None
    timeout: float | timedelta | str | None
    unknown: OnUnknown | str | None
    outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown] | None
    idempotent: bool
    store_error_message: bool
    store_result: bool
    isolate: bool
    pool: str | None
    priority: int
    retry_on: RetryOn | None

class TaskJob:
    def cancel(self, *, reason: str = "cancelled by the application") -> bool: ...
    def result(self, timeout: float | timedelta | str | None = None) -> Any: ...
    async def result_async(self, timeout: float | timedelta | str | None = None) -> Any: ...
    delivery_id: str
    created: bool
    state: str | None
    replaced: str | None
    id: str

class TenantEraser:
    def preview(self, tenant: str) -> TenantErasure: ...
    def start(self, tenant: str, *, actor: str, reason: str) -> TenantErasure: ...
    def run(
        self, tenant: str, *, timeout_s: float | None = None, progress: Callable[[TenantErasure], None] | None = None
    ) -> TenantErasure: ...
    def run_in_worker(self, tenant: str, timeout_s: float) -> TenantErasure: ...
    def status(self, tenant: str) -> TenantErasure | None: ...
    def unfinished(self) -> list[TenantErasure]: ...

class TenantErasure:
    def __init__(
        self,
        *,
        tenant: str,
        state: Literal["preview", "running", "done"],
        counts: dict[str, int],
        remaining: tuple[ErasureRemainder, ...] = (),
        step: str | None = None,
        waiting_for: str | None = None,
        actor: str | None = None,
        reason: str | None = None,
        started_at: int | None = None,
        finished_at: int | None = None,
    ) -> None: ...
    tenant: str
    state: Literal["preview", "running", "done"]
    counts: dict[str, int]
    remaining: tuple[ErasureRemainder, ...]
    step: str | None
    waiting_for: str | None
    actor: str | None
    reason: str | None
    started_at: int | None
    finished_at: int | None
    def as_dict(self) -> dict[str, Any]: ...

class TenantFigure:
    tenant: str
    weight: int
    served: int
    per_second: float
    dwell_us: int
    dwell_max_us: int
    def as_dict(self) -> dict[str, Any]: ...

class TenantScheduleView:
    def trouble(self, now: int) -> str | None: ...
    tenant: str
    name: str
    timing: str
    handler: str
    catch_up: str
    window_us: int
    overlap: str
    jitter_us: int
    next_at: int
    running: bool
    last: OccurrenceView | None
    error: str | None
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None
    event_type: str | None
    destination: str | None
    version: int | None
    def as_dict(self) -> dict[str, Any]: ...

class TenantSchedules:
    def set(
        self,
        name: str,
        handler: str | None = None,
        *,
        tenant: str = "default",
        cron: str | None = None,
        every: timedelta | str | None = None,
        timezone: str = "UTC",
        payload: dict[str, Any] | None = None,
        catch_up: str = "latest",
        window: timedelta | str = "1d",
        overlap: str = "buffer_one",
        jitter: timedelta | str = "0s",
        event_type: str | None = None,
        destination: str | None = None,
        version: int | None = None,
        allow_unknown: bool = False,
        reason: str | None = None,
        actor: str = "library",
    ) -> TenantScheduleView: ...
    def get(self, name: str, *, tenant: str = "default", actor: str = "library") -> TenantScheduleView: ...
    def payload(self, name: str, *, tenant: str = "default", actor: str = "library") -> dict[str, Any]: ...
    def list(
        self, *, tenant: str | None = None, after: str | None = None, limit: int = 100, actor: str = "library"
    ) -> Page[TenantScheduleView]: ...
    def history(
        self,
        name: str,
        *,
        tenant: str = "default",
        decision: str | None = None,
        limit: int = 100,
        before: datetime | None = None,
        actor: str = "library",
    ) -> Sequence[OccurrenceView]: ...
    def run(
        self,
        name: str,
        at: datetime | None = None,
        *,
        tenant: str = "default",
        reason: str | None = None,
        actor: str = "library",
    ) -> OccurrenceView: ...
    def pause(
        self, name: str, *, tenant: str = "default", reason: str, actor: str = "library"
    ) -> TenantScheduleView: ...
    def resume(
        self, name: str, *, tenant: str = "default", reason: str | None = None, actor: str = "library"
    ) -> TenantScheduleView: ...
    def delete(
        self, name: str, *, tenant: str = "default", reason: str | None = None, actor: str = "library"
    ) -> TenantScheduleView: ...

class TenantView:
    is_only_waiting: bool
    tenant: str
    state: str
    eligible: int
    deleted: int
    held: int
    narrowed: int
    remaining: int
    problem: str | None
    delivery: str
    failed: int
    policy_version: str | None
    hold_version: int | None
    took_us: int | None
    blocked: int
    waiting: int
    stuck: int
    def as_dict(self) -> dict[str, Any]: ...

class Tenants:
    def __init__(
        self, table: str, column: str, keep: str | None = None, unit: str = "d", forever: str | None = None
    ) -> None: ...
    table: str
    column: str
    keep: str | None
    unit: str
    forever: str | None

class TimelineEntry:
    at: int
    kind: str
    text: str
    facts: dict[str, Any]
    def as_dict(self) -> dict[str, Any]: ...

class Timeouts:
    def for_job(self, timeout_s: float) -> Timeouts: ...
    def __init__(
        self, dns: float = 5.0, connect: float = 5.0, tls: float = 5.0, first_byte: float = 15.0, total: float = 30.0
    ) -> None: ...
    dns: float
    connect: float
    tls: float
    first_byte: float
    total: float

class TokenView:
    id: str
    actor: str
    role: str
    tenants: tuple[str, ...] | None
    event_types: tuple[str, ...] | None
    created_at: int
    created_by: str
    expires_at: int
    revoked_at: int | None
    revoked_by: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Tokens:
    def create(
        self,
        name: str,
        role: Role,
        *,
        tenants: Iterable[str] | None = None,
        event_types: Iterable[str] | None = None,
        lasts_us: int = 7776000000000,
        actor: str = "library",
    ) -> tuple[str, TokenView]: ...
    def list(self, *, actor: str = "library") -> Sequence[TokenView]: ...
    def revoke(self, token_id: str, *, reason: str | None = None, actor: str = "library") -> TokenView: ...
    def revoke_sessions(
        self, *, tenant: str | None = None, user: str | None = None, reason: str | None = None, actor: str = "library"
    ) -> SessionRevocation: ...
    def create_sign_in_link(self, name: str, role: Role) -> str: ...
    def create_portal_link(self, name: str, tenant: str, lasts_us: int, *, read_only: bool = False) -> str: ...
    def sign_in(self, secret: str, *, source: str = "console") -> str: ...
    def sign_out(self, secret: str) -> None: ...
    def authenticate(self, secret: str, *, source: str = "api") -> Actor: ...
    def actor(self, secret: str, *, source: str = "api") -> Actor: ...
    def link(self, name: str, role: Role) -> str: ...

class TooMuchWaiting(RedriveError, Exception, BaseException):
    code = "too_much_waiting"
    http_status = 429
    retryable: bool
    def as_dict(self) -> dict[str, str | float | None]: ...
    retry_after_s: Any
    exit_status = 1
    message: Any
    param: Any
    hint: Any

class TransactionTooLong(InvalidInput, RedriveError, Exception, BaseException):
    code = "transaction_too_long"
    exit_status = 2
    http_status = 422
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Tried:
    delivered: bool
    def as_dict(self) -> dict[str, Any]: ...
    observation: Observation
    outcome: Outcome
    duration_us: int

class Unauthenticated(RedriveError, Exception, BaseException):
    code = "unauthenticated"
    exit_status = 4
    http_status = 401
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Unclaimed:
    handler: str
    envelope_version: int
    waiting: Count
    pool: str | None
    def as_dict(self) -> dict[str, Any]: ...

class Unique:
    UNIQUE = "UNIQUE"

class Unknown(Signal, Exception, BaseException): ...

class UnknownHandler(InvalidInput, RedriveError, Exception, BaseException):
    code = "unknown_handler"
    exit_status = 2
    http_status = 422
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class Via:
    def __init__(self, via: tuple[str, ...], column: str) -> None: ...
    via: tuple[str, ...]
    column: str

class WhenFull(int):
    REFUSE = 0
    FLAG = 1

class WorkBlocker:
    is_expected: bool
    next_step: str
    id: str
    code: BlockerCode
    severity: BlockerSeverity
    scope: str
    name: str
    tenant: str | None
    since_at: int
    waiting: Count
    summary: str
    remedy: str
    command: str | None
    delivery: str | None
    last_died_at: int | None
    def as_dict(self) -> dict[str, Any]: ...

class WorkerSettings:
    def __init__(
        self,
        slots: int = 100,
        lease_s: float | timedelta | str = 30.0,
        reap_s: float | timedelta | str = 1.0,
        poll_s: float | timedelta | str = 5.0,
        drain_s: float | timedelta | str = 20.0,
        threads: int | None = None,
        retry_share: float = 0.25,
        solo_children: int | None = None,
        solo_app: str | None = None,
        breaker: BreakerRules = BreakerRules(
            enabled=True,
            share=0.8,
            volume=50,
            window_us=30000000,
            open_us=30000000,
            open_most_us=600000000,
            disable_us=432000000000,
            probe_us=3600000000,
        ),
        spare_slots: int | None = None,
        app_version: str | None = None,
        handlers: Sequence[str] = (),
        exclude_handlers: Sequence[str] = (),
        webhook_slots: int | None = None,
        *,
        pools: Sequence[str] = (),
        max_jobs: int | None = None,
        max_memory: int | None = None,
        prefetch: bool = False,
    ) -> None: ...
    recycles: bool
    def runs(self, handler: str, django_queues: Collection[str] = ()) -> bool: ...
    def for_threads(self) -> WorkerSettings: ...
    def with_default_slots(self, slots: int) -> WorkerSettings: ...
    has_default_slots: bool
    webhook_limit: int
    children: int
    spare: int
    overflow_slots: int
    thread_limit: int
    slots: int
    lease_s: float
    reap_s: float
    poll_s: float
    drain_s: float
    threads: int | None
    retry_share: float
    solo_children: int | None
    solo_app: str | None
    breaker: BreakerRules
    spare_slots: int | None
    app_version: str | None
    handlers: tuple[str, ...]
    exclude_handlers: tuple[str, ...]
    webhook_slots: int | None
    pools: tuple[str, ...]
    max_jobs: int | None
    max_memory: int | None
    prefetch: bool

class WorkerView:
    name: str
    host: str
    pid: int
    version: str
    routes: tuple[tuple[str, int], ...]
    started_at: int
    seen_at: int
    def as_dict(self) -> dict[str, Any]: ...

class Wrong:
    entry: int
    how: Damage
    message: str
    def as_dict(self) -> dict[str, Any]: ...

class cleanup_Finding:
    policy: str
    stops: bool
    what: str
    hint: str | None
    is_note: bool
    is_consequence: bool
    def as_dict(self) -> dict[str, Any]: ...

class doctor_Finding:
    advice: str
    rule: Rule
    evidence: str
    command: str

class insight_Reason:
    code: str
    text: str
    since_at: int | None
    until_at: int | None
    over: str | None
    def as_dict(self) -> dict[str, Any]: ...

class recovery_Reason:
    state: str
    why: str
    count: int
    latest_at: int
    def as_dict(self) -> dict[str, Any]: ...

class testing_Clock:
    def __init__(self, start: datetime | None = None) -> None: ...
    now: datetime
    def advance(self, by: float | timedelta | str) -> None: ...
    def advance_to(self, at_us: int) -> None: ...
    def reach(self, at_us: int) -> None: ...

class testing_DjangoTask:
    module_path: str
    func: Callable[..., Any]
    takes_context: bool
    def __init__(self, *args, **kwargs) -> None: ...

class testing_Inbox:
    def __init__(self) -> None: ...
    port: int
    url: str
    def queue_response(
        self, status: int, *, headers: Mapping[str, str] | None = None, body: bytes = b"", times: int = 1
    ) -> None: ...
    def close(self) -> None: ...
    def answer(
        self, status: int, *, headers: Mapping[str, str] | None = None, body: bytes = b"", times: int = 1
    ) -> None: ...
    secret: Any
    requests: Any
    daemon_threads: Any

class testing_Problem:
    rule: str
    delivery: str
    message: str

class testing_ProducerLog:
    def tried(self, *, deliveries: Sequence[str] = (), event: str | None = None) -> None: ...
    def acknowledged(
        self, deliveries: Sequence[str], body_sha256: str | None = None, event: str | None = None
    ) -> None: ...
    def __init__(self, path: Path | str) -> None: ...
    def close(self) -> None: ...

class testing_Receiver:
    def __init__(
        self,
        folder: Path | str | None = None,
        *,
        script: Script | None = None,
        secrets: Sequence[str] = (),
        host: str = "127.0.0.1",
        port: int = 0,
    ) -> None: ...
    pid: int | None
    def start(self) -> None: ...
    def url(self, path: str) -> str: ...
    def requests(self) -> list[Seen]: ...
    def stop(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    folder: Any
    log: Any
    host: Any
    port: Any

class testing_Report:
    ok: bool
    def summary(self) -> dict[str, int]: ...
    counts: Mapping[str, int]
    problems: tuple[Problem, ...]

class testing_Sandbox:
    def __init__(
        self, app: Redrive, *, ledger: str | None = None, clock: Clock | None = None, eager: bool = False
    ) -> None: ...
    eager: bool
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def drain(self, *, may_die: bool = False, interrupt: bool = False) -> None: ...
    async def drain_async(self, *, may_die: bool = False, interrupt: bool = False) -> None: ...
    def run_for(self, duration: float | timedelta | str, *, may_die: bool = False) -> None: ...
    async def run_for_async(self, duration: float | timedelta | str, *, may_die: bool = False) -> None: ...
    def dead_letters(self) -> Sequence[DeadLetterView]: ...
    def deliveries(
        self, name: str | Task[..., Any] | DjangoTask | None = None, *, connection: Any = None
    ) -> list[Work]: ...
    def assert_enqueued(
        self,
        name: str | Task[..., Any] | DjangoTask,
        payload: Any = _Anything(),
        *,
        times: int | None = None,
        connection: Any = None,
        **fields: Any,
    ) -> Work: ...
    def inbox(self, *event_types: str, tenant: str = "default") -> Inbox: ...
    def dead(self) -> Sequence[DeadLetterView]: ...
    def work(self, name: str | Task[..., Any] | DjangoTask | None = None, *, connection: Any = None) -> list[Work]: ...
    app: Any
    clock: Any

class testing_Seen:
    at_us: int
    path: str
    delivery: str
    event: str
    event_type: str
    attempt: str
    attempt_id: str
    body_sha256: str
    bytes: int
    signature: Literal["ok", "missing", "bad", "unchecked"]
    answer: int | Literal["hang", "rst", "close"]
    effect: bool
    n: int

class testing_Work:
    view: DeliveryView
    payload: Any
    pool: str | None
