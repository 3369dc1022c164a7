# ruff: noqa
# What the documentation of this release imports, and what is reached from there.
from redrive import AddressPolicy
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
from redrive import Rest
from redrive import Retry
from redrive import Sent
from redrive import SigningSecret
from redrive import Snooze
from redrive import Timeouts
from redrive import TooMuchWaiting
from redrive import UNIQUE
from redrive import Unknown
from redrive import WorkerSettings
from redrive import __version__
from redrive import receiver
from redrive.api import Api
from redrive.api.application import Api
from redrive.api.route import Row
from redrive.app import Redrive
from redrive.auth.tokens import TokenView
from redrive.auth.tokens import Tokens
from redrive.bridge.health import QueueStatus
from redrive.bridge.settings import QueueSettings
from redrive.cleanup.check import Finding
from redrive.cleanup.forecast import Forecast
from redrive.cleanup.impact import Impact
from redrive.cleanup.impact import TableImpact
from redrive.cleanup.policy import Child
from redrive.cleanup.policy import Health
from redrive.cleanup.policy import HoldSource
from redrive.cleanup.policy import Holds
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.policy import RowHold
from redrive.cleanup.policy import Tenants
from redrive.cleanup.policy import Via
from redrive.cleanup.report import Proof
from redrive.cleanup.report import SweepView
from redrive.cleanup.report import TenantView
from redrive.cleanup.rows import Rows
from redrive.cleanup.scope import Counts
from redrive.cleanup.scope import Scope
from redrive.cleanup.survey import HoldCount
from redrive.cleanup.sweeps import Due
from redrive.cleanup.sweeps import Sweeps
from redrive.cleanup.target import Target
from redrive.cli.main import app
from redrive.client import Client
from redrive.client.audit import RemoteAudit
from redrive.client.bulk import RemoteBulk
from redrive.client.client import Client
from redrive.client.destinations import RemoteDestinations
from redrive.client.gates import RemoteLimits
from redrive.client.gates import RemoteSchedules
from redrive.client.insight import RemoteHistory
from redrive.client.insight import RemoteInsight
from redrive.client.operations import RemoteNaming
from redrive.client.operations import RemoteOperations
from redrive.client.operations import RemotePausing
from redrive.client.recovery import RemoteLetters
from redrive.client.recovery import RemotePlans
from redrive.client.recovery import RemoteReleases
from redrive.client.sweeps import RemoteSweeps
from redrive.console import Console
from redrive.console.application import Console
from redrive.contrib.sentry import instrument
from redrive.doctor.diagnosis import Diagnosis
from redrive.doctor.diagnosis import Suspect
from redrive.doctor.entry import Entry
from redrive.doctor.entry import Step
from redrive.doctor.history import Budget
from redrive.doctor.history import Delivery
from redrive.doctor.history import Opened
from redrive.doctor.rules import Finding
from redrive.doctor.rules import Rule
from redrive.domain.actor import Actor
from redrive.domain.actor import Role
from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import Closed
from redrive.domain.delivery import Closing
from redrive.domain.delivery import DeadLetterState
from redrive.domain.delivery import Decided
from redrive.domain.delivery import Disposition
from redrive.domain.delivery import Enqueued
from redrive.domain.delivery import Hold
from redrive.domain.delivery import Lease
from redrive.domain.delivery import NewDelivery
from redrive.domain.delivery import NewEvent
from redrive.domain.delivery import Refusal
from redrive.domain.envelope import Decoders
from redrive.domain.gates import Gate
from redrive.domain.gates import GateKind
from redrive.domain.gates import Limit
from redrive.domain.gates import Rate
from redrive.domain.gates import WhenFull
from redrive.domain.identity import Unique
from redrive.domain.identity import event_id
from redrive.domain.identity import to_text
from redrive.domain.metrics import SweepBacklog
from redrive.domain.outcome import Category
from redrive.domain.outcome import Flag
from redrive.domain.outcome import Outcome
from redrive.domain.outcome import OutcomeKind
from redrive.domain.pending import Merge
from redrive.domain.pending import Mode
from redrive.domain.policy import Jitter
from redrive.domain.policy import OnUnknown
from redrive.domain.policy import Policy
from redrive.domain.ports import Claimed
from redrive.domain.ports import Extended
from redrive.domain.ports import Grant
from redrive.domain.ports import LeaseGuard
from redrive.domain.ports import Reaped
from redrive.domain.ports import Wants
from redrive.domain.recovery_rules import Ceiling
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import Progress
from redrive.domain.release import State
from redrive.domain.results import EncodedResult
from redrive.domain.results import JobProgress
from redrive.domain.schedule import CatchUp
from redrive.domain.schedule import Overlap
from redrive.domain.schedule import Schedule
from redrive.domain.signals import NoOp
from redrive.domain.signals import Permanent
from redrive.domain.signals import Retry
from redrive.domain.signals import Snooze
from redrive.domain.signals import Unknown
from redrive.domain.worker_report import AgesLeft
from redrive.domain.worker_report import DestinationTally
from redrive.domain.worker_report import EndTally
from redrive.domain.worker_report import TenantTally
from redrive.domain.worker_report import WorkerReport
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
from redrive.errors import RedriveError
from redrive.errors import ResultError
from redrive.errors import ResultTimeout
from redrive.errors import ResultUnavailable
from redrive.errors import TooMuchWaiting
from redrive.errors import Unauthenticated
from redrive.errors import UnknownHandler
from redrive.insight.explanation import Explanation
from redrive.insight.reasons import Reason
from redrive.insight.situation import FailingDestination
from redrive.insight.why import Because
from redrive.insight.why import Insight
from redrive.insight.why import Stands
from redrive.ledger.base import Accept
from redrive.ledger.base import Ledger
from redrive.ledger.base import Order
from redrive.ledger.base import Publish
from redrive.ledger.integrity.audit_chain import ChainReport
from redrive.ledger.integrity.audit_chain import Checkpoint
from redrive.ledger.integrity.audit_chain import Damage
from redrive.ledger.integrity.audit_chain import Wrong
from redrive.ledger.integrity.clock_repair import ClockRepair
from redrive.ledger.integrity.verify import Problem
from redrive.ledger.integrity.verify import Report
from redrive.ledger.limits.gates import GateView
from redrive.ledger.limits.pauses import Board
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.queries.criteria import DeadFilter
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.filters import DeliveryFilter
from redrive.ledger.queries.search import DeliveryFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.records import AttemptView
from redrive.ledger.records import Count
from redrive.ledger.records import DeadCount
from redrive.ledger.records import DeadLetterView
from redrive.ledger.records import DeliveryView
from redrive.ledger.records import DisabledDestination
from redrive.ledger.records import ErrorGroup
from redrive.ledger.records import PauseView
from redrive.ledger.records import StatusView
from redrive.ledger.records import TimelineEntry
from redrive.ledger.records import Unclaimed
from redrive.ledger.records import WorkerView
from redrive.ledger.stats.fairness import Figures
from redrive.ledger.stats.fairness import GateFigure
from redrive.ledger.stats.fairness import TenantFigure
from redrive.ledger.stats.fleet import DueView
from redrive.ledger.stats.fleet import EnvelopeView
from redrive.ledger.stats.fleet import Envelopes
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.stats.load import Load
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tables.retention import Purged
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.tables.retention import RetentionView
from redrive.ledger.tx import Tx
from redrive.ledger.tx import Undo
from redrive.operations.audit import Audit
from redrive.operations.audit_descriptions import Change
from redrive.operations.history import History
from redrive.operations.limits import Limits
from redrive.operations.naming import Meant
from redrive.operations.naming import Naming
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.operations.results import JobResult
from redrive.operations.results import Results
from redrive.producer.hooks import Hooks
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
from redrive.recovery.bulk import Bulk
from redrive.recovery.bulk_report import BulkReport
from redrive.recovery.dead_letters import Letters
from redrive.recovery.dead_letters import Seen
from redrive.recovery.evidence import Died
from redrive.recovery.evidence import Evidence
from redrive.recovery.obstacles import Obstacle
from redrive.recovery.plans import Difference
from redrive.recovery.plans import Item
from redrive.recovery.plans import Pacing
from redrive.recovery.plans import Plans
from redrive.recovery.preview import Group
from redrive.recovery.preview import Selection
from redrive.recovery.preview import Survey
from redrive.recovery.releases import Reason
from redrive.recovery.releases import Releases
from redrive.recovery.resend import Resend
from redrive.runtime.backlog import Rest
from redrive.runtime.sweep_handlers import Cleaning
from redrive.runtime.task_registry import TaskDecorator
from redrive.scheduling.schedules import OccurrenceView
from redrive.scheduling.schedules import ScheduleView
from redrive.scheduling.schedules import Schedules
from redrive.tasks.job import TaskJob
from redrive.tasks.options import EnqueueOptions
from redrive.tasks.task import Task
from redrive.testing import Clock
from redrive.testing import Sandbox
from redrive.testing.checker import Problem
from redrive.testing.checker import Report
from redrive.testing.checker import check
from redrive.testing.clock import Clock
from redrive.testing.evidence import ProducerLog
from redrive.testing.inbox import Inbox
from redrive.testing.receiver import Receiver
from redrive.testing.receiver import Seen
from redrive.testing.receiver import read_log
from redrive.testing.sandbox import Sandbox
from redrive.testing.sandbox import Work
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.handler import Sent
from redrive.webhooks.model import Destination
from redrive.webhooks.probe import Tried
from redrive.webhooks.publish import Event
from redrive.webhooks.removal import Removal
from redrive.webhooks.secrets import Secret
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.settings import SigningSecret
from redrive.webhooks.signing import SignatureInvalid
from redrive.webhooks.signing import generate_secret
from redrive.webhooks.signing import verify
from redrive.worker.context import Context
from redrive.worker.context import JobControl
from redrive.worker.jobs import HandlerOptions
from redrive.worker.jobs import JobHandler
from redrive.worker.settings import WorkerSettings
from redrive.worker.threads import Threads

DUPLICATE: dict
UNIQUE: Unique
__version__: str
app: Typer
receiver: module

def check(
    producer_log: Lines,
    ledger_at: Path | str,
    requests: Lines,
    effects: Lines | None = None,
    *,
    drained: bool = True,
    grace_s: float = 5.0,
) -> Report: ...
def event_id(tenant: str, key: Key) -> bytes: ...
def generate_secret() -> str: ...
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

class Accept:
    def __init__(self, path: str, producer: str, items: Sequence[NewDelivery]) -> None: ...
    path: str
    producer: str
    items: Sequence[NewDelivery]

class Actor(str):
    def may_touch(self, tenant: str) -> bool: ...
    def may_publish(self, event_type: str | None) -> bool: ...
    sees_all: bool

class AddressPolicy:
    @classmethod
    def build(
        cls, allowed_private: Iterable[str] = (), allowed_ports: Iterable[int] = (443,), allow_http: bool = False
    ) -> AddressPolicy: ...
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

class AgesLeft:
    handler: str
    policy_version: int
    left_us: Sequence[int]
    def __init__(_cls, handler: str, policy_version: int, left_us: Sequence[int]) -> None: ...

class Api:
    def __init__(
        self,
        app: Redrive,
        *,
        resolve_actor: ResolveActor | None = None,
        origin: str | None = None,
        rate: str = "1000/s",
        most_bytes: int | None = None,
        read_config: bool = True,
    ) -> None: ...
    async def answer(self, request: Request, by_method: Mapping[str, Row]) -> Response: ...
    recovery: Any

class AttemptView:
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
    def as_dict(self) -> dict[str, Any]: ...

class Audit:
    def list(
        self, filters: AuditFilter | None = None, *, after: str | None = None, limit: int = 50, actor: str = "library"
    ) -> Page[Change]: ...
    def lately(self, since: int) -> tuple[Count, int]: ...
    def export(self, filters: AuditFilter | None = None) -> Iterator[AuditEntry]: ...
    def refuse(self, actor: str, doing: str, why: str) -> int: ...
    def checkpoint(self) -> Checkpoint: ...
    def verify(
        self, checkpoints: str | Iterable[Checkpoint] = (), progress: Callable[[int, int], None] | None = None
    ) -> ChainReport: ...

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
    def as_dict(self) -> dict[str, Any]: ...

class Board:
    def over(self, handler: str, destination: str, tenant: str) -> list[PauseView]: ...
    pauses: tuple[PauseView, ...]
    credentials: Mapping[str, str]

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
    ) -> None: ...
    table: str
    column: Columns
    sources: tuple[HoldSource, ...]
    where: str | None
    holds: tuple[Holds | RowHold, ...]
    children: tuple[Child, ...]

class Claimed:
    leases: list[Lease]
    dwells: list[int]
    look_at: int | None
    more: bool
    probes: frozenset[int]
    solo: bool
    closed: bool
    full: bool
    lock_wait_us: int

class Cleaning:
    def add(self, policies: Mapping[str, Any]) -> None: ...
    def serve_schedules(self) -> None: ...
    def target(self, policy: str) -> Target: ...
    def close(self) -> None: ...
    sweeps: Any

class Client:
    def __init__(self, url: str, token: str, *, timeout_s: float = 30.0, patience_s: float = 30.0) -> None: ...
    def close(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
    ) -> Publication: ...
    def publish_many(self, events: Iterable[Event]) -> list[Publication]: ...
    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique,
        tenant: str = "default",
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
    ) -> Job: ...
    def enqueue_many(self, specs: Iterable[JobSpec], *, allow_unknown: bool = False) -> list[Job]: ...
    operations: RemoteOperations
    destinations: RemoteDestinations
    plans: RemotePlans
    releases: RemoteReleases
    bulk: RemoteBulk
    letters: RemoteLetters
    limits: RemoteLimits
    schedules: RemoteSchedules
    sweeps: RemoteSweeps
    insight: RemoteInsight
    history: RemoteHistory
    def examine(self) -> Diagnosis: ...
    audit: RemoteAudit
    ledger: Any

class ClockRepair:
    repaired: bool
    before_at: int
    after_at: int
    def as_dict(self) -> dict[str, Any]: ...

class Closed(str):
    APPLIED = "applied"
    ALREADY = "already"
    LATE_ACCEPTED = "late_accepted"
    EVIDENCE = "evidence"
    MISSING = "missing"
    LATER = "later"

class Closing:
    @classmethod
    def of(cls, lease: Lease, outcome: Outcome, u: float, duration_us: int) -> Closing: ...
    seq: int
    fence: int
    generation: int
    attempt: int
    started_at: int
    deferrals: int
    outcome: Outcome
    u: float
    duration_us: int
    min_delay_us: int
    delivery_id: bytes
    lease: Lease | None
    def __init__(
        _cls,
        seq: int,
        fence: int,
        generation: int,
        attempt: int,
        started_at: int,
        deferrals: int,
        outcome: Outcome,
        u: float,
        duration_us: int,
        min_delay_us: int = 0,
        delivery_id: bytes = b"",
        lease: Lease | None = None,
    ) -> None: ...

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
    generation: int
    attempt: int
    max_attempts: int
    fence: int
    ambiguous: bool
    def holds_lease(self) -> bool: ...
    def progress(self, done: int, total: int | None = None, message: str = "") -> None: ...
    def cancel_requested(self) -> bool: ...
    async def cancel_requested_async(self) -> bool: ...
    def close_in(self, connection: Any, *, no_op: bool = False, result: object = None) -> None: ...
    async def close_in_async(self, connection: Any, *, no_op: bool = False, result: object = None) -> None: ...

class Count:
    count: int
    more: bool
    def as_dict(self) -> dict[str, Any]: ...

class Counts:
    blocked: int
    due: int
    free: int
    held: int
    blocked_by: Mapping[str, int]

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
    ) -> None: ...
    accepted_since: int | None
    accepted_until: int | None
    dead_since: int | None
    dead_until: int | None
    error: str | None
    location: str | None
    response_lost: bool | None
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
    def as_dict(self) -> dict[str, Any]: ...

class Decided(str):
    CREATED = "created"
    DUPLICATE = "duplicate"
    CONFLICT = "conflict"
    REFUSED = "refused"

class Decoders:
    def __init__(self, by_version: Mapping[int, Decoder] | None = None) -> None: ...
    versions: frozenset[int]
    def decode(self, version: int, content_type: str, body: bytes, expected_hash: bytes) -> Any: ...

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
        *,
        accepted_since: int | None = None,
        accepted_until: int | None = None,
        dead_since: int | None = None,
        dead_until: int | None = None,
        error: str | None = None,
        location: str | None = None,
        response_lost: bool | None = None,
    ) -> None: ...
    accepted_since: int | None
    accepted_until: int | None
    dead_since: int | None
    dead_until: int | None
    error: str | None
    location: str | None
    response_lost: bool | None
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

class DeliveryView:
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
    def as_dict(self) -> dict[str, Any]: ...

class Destination:
    removed: bool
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

class DestinationSettings:
    def digest(self) -> str: ...
    def public(self) -> Mapping[str, Any]: ...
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
    ) -> None: ...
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

class DestinationTally:
    destination: str
    succeeded: int
    failed: int
    succeeded_started_at: int | None
    failed_started_at: int | None
    refused: int
    throttled: int
    longest_us: int
    def __init__(
        _cls,
        destination: str,
        succeeded: int,
        failed: int,
        succeeded_started_at: int | None,
        failed_started_at: int | None,
        refused: int = 0,
        throttled: int = 0,
        longest_us: int = 0,
    ) -> None: ...

class Destinations:
    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "library",
        reason: str | None = None,
    ) -> Destination: ...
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
    def get(self, name: str, *, tenant: str = "default") -> Destination: ...
    def list(self, *, tenant: str | None = None, removed: bool = False) -> list[Destination]: ...
    def preview_removal(self, name: str, *, tenant: str = "default", actor: str = "library") -> Removal: ...
    def remove(self, name: str, *, reason: str, tenant: str = "default", actor: str = "library") -> Removal: ...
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
    def set_schema(
        self,
        event_type: str,
        schema: object | None,
        *,
        actor: str = "library",
        reason: str | None = None,
        current: object | None = ellipsis(),
    ) -> None: ...
    def schemas(self) -> dict[str, Any]: ...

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
    def __init__(self, json: str | None = None, omitted: str | None = None) -> None: ...
    json: str | None
    omitted: str | None

class EndTally:
    handler: str
    destination: str
    outcome: str
    category: str
    attempts: int
    by_duration: Sequence[int]
    duplicates: int
    duration_us: int
    def __init__(
        _cls,
        handler: str,
        destination: str,
        outcome: str,
        category: str,
        attempts: int,
        by_duration: Sequence[int] = (),
        duplicates: int = 0,
        duration_us: int = 0,
    ) -> None: ...

class EnqueueOptions:
    key: Key | Unique
    tenant: str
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

class Enqueued:
    seq: int
    delivery_id: bytes
    decided: Decided
    refusal: Refusal | None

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

class EnvironmentMismatch(LedgerError, RedriveError, Exception, BaseException):
    code = "environment_mismatch"
    exit_status = 4
    http_status = 403
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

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
    def as_dict(self) -> dict[str, Any]: ...

class Event:
    def __init__(
        self,
        event_type: str,
        payload: Any,
        event_id: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
    ) -> None: ...
    event_type: str
    payload: Any
    event_id: Key | Unique
    tenant: str
    scope: str | None
    content_type: str
    occurred_at: datetime | None

class Evidence:
    def __init__(self, name: str, ok: bool, text: str, destination: str = "") -> None: ...
    name: str
    ok: bool
    text: str
    destination: str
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

class Extended:
    lost: set[int]
    untouched: frozenset[int]

class FailingDestination:
    destination: str
    name: str
    since_at: int | None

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
    def as_dict(self) -> dict[str, Any]: ...

class Gate:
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
    def as_dict(self) -> dict[str, Any]: ...

class Grant:
    handler: str
    envelope_version: int
    policy: Policy
    idempotent: bool
    def __init__(_cls, handler: str, envelope_version: int, policy: Policy, idempotent: bool = False) -> None: ...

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

class HandlerOptions:
    policy: Policy
    timeout: float | timedelta | str | None
    unknown: OnUnknown | str | None
    confirm: ConfirmFunction | None
    outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown] | None
    decoders: dict[int, Decoder] | None
    envelope_version: int
    idempotent: bool
    store_error_message: bool
    store_result: bool
    isolate: bool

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

class History:
    def event(self, event_id: str) -> Sequence[TimelineEntry]: ...
    def destination(self, destination_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def deaths(self, destination_id: str) -> Sequence[TimelineEntry]: ...
    def redrive(self, redrive_id: str) -> Sequence[TimelineEntry]: ...

class Hold(int):
    NONE = 0
    DESTINATION_DISABLED = 1
    OPERATOR = 2

class HoldCount:
    table: str
    source: str
    open: int
    protected: int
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
    def first(self, connection: Any, message_id: str) -> bool: ...
    def prune(self, connection: Any, limit: int = 1000) -> int: ...
    def create(self, connection: Any) -> None: ...
    async def first_async(self, connection: Any, message_id: str) -> bool: ...
    async def prune_async(self, connection: Any, limit: int = 1000) -> int: ...
    async def create_async(self, connection: Any) -> None: ...
    table: Any

class Insight:
    def why(
        self,
        target: str | None = None,
        *,
        destination: str | None = None,
        tenant: str | None = None,
        handler: str | None = None,
        credential: str | None = None,
    ) -> Because: ...
    def explain(self, delivery_id: str, *, actor: str = "library") -> Explanation: ...
    def closed(self, found: Sequence[GateView], now: int) -> list[str]: ...
    def failing(self) -> list[FailingDestination]: ...
    def figures(self, window_us: int = 300000000) -> Figures: ...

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
    def as_dict(self) -> dict[str, Any]: ...

class Jitter(str):
    FULL = "full"
    EQUAL = "equal"
    NONE = "none"

class Job:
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

class JobControl:
    def encode_result(self, lease: Lease, value: object) -> EncodedResult | None: ...
    def report_progress(self, lease: Lease, progress: JobProgress) -> None: ...
    async def flush_progress(self, lease: Lease) -> None: ...
    def cancel_requested(self, lease: Lease) -> bool: ...
    async def cancel_requested_async(self, lease: Lease) -> bool: ...
    def __init__(self, *args, **kwargs) -> None: ...

class JobFailed(ResultError, RedriveError, Exception, BaseException):
    code = "job_failed"
    exit_status = 1
    http_status = 500
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class JobHandler:
    def __init__(
        self,
        name: str,
        function: Function,
        *,
        policy: Policy,
        timeout_s: float | None,
        decoders: Decoders,
        write_version: int,
        outcomes: dict[type[BaseException], Retry | Permanent | NoOp | Unknown],
        confirm: ConfirmFunction | None,
        threads: Callable[[], Threads],
        close_in: CloseIn,
        close_in_async: CloseInAsync,
        was_closed: WasClosed,
        stopped: Stopped,
        idempotent: bool = False,
        store_error_message: bool = False,
        store_result: bool = False,
        isolate: bool = False,
        control: JobControl | None = None,
    ) -> None: ...
    envelope_versions: frozenset[int]
    mapped_exceptions: tuple[type[BaseException], ...]
    grant: Grant
    async def execute(self, lease: Lease, guard: LeaseGuard, call: Call | None = None) -> Outcome | None: ...
    def is_stopped(self, lease: Lease) -> bool: ...
    name: Any
    function: Any
    policy: Any
    timeout_s: Any
    decoders: Any
    write_version: Any
    confirm: Any
    idempotent: Any
    isolate: Any
    store_result: Any
    dump_result: Any
    is_async: Any
    admit: Any

class JobProgress:
    def __init__(self, done: int, total: int | None, message: str) -> None: ...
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
        key: Key | Unique = None,
        tenant: str = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
    ) -> None: ...
    handler: str
    payload: Any
    key: Key | Unique
    tenant: str
    scope: str | None
    destination: str
    delay: float | timedelta | str | None
    at: datetime | None
    priority: int
    policy: Policy | None
    if_pending: IfPending | None
    debounce: float | timedelta | str | None
    max_wait: float | timedelta | str | None

class Lease:
    seq: int
    delivery_id: bytes
    handler: str
    tenant: str
    scope: str | None
    destination: str
    generation: int
    attempt: int
    max_attempts: int
    deadline_at: int
    fence: int
    started_at: int
    leased_until: int
    deferrals: int
    ambiguous: bool
    envelope_version: int
    content_type: str
    payload: bytes
    payload_hash: bytes
    policy_version: int
    event_id: bytes | None
    event_type: str | None
    occurred_at: int | None
    def __init__(
        _cls,
        seq: int,
        delivery_id: bytes,
        handler: str,
        tenant: str,
        scope: str | None,
        destination: str,
        generation: int,
        attempt: int,
        max_attempts: int,
        deadline_at: int,
        fence: int,
        started_at: int,
        leased_until: int,
        deferrals: int,
        ambiguous: bool,
        envelope_version: int,
        content_type: str,
        payload: bytes,
        payload_hash: bytes,
        policy_version: int,
        event_id: bytes | None,
        event_type: str | None,
        occurred_at: int | None,
    ) -> None: ...

class LeaseGuard:
    on_unknown: OnUnknown | None
    def start(self) -> None: ...
    def occupy(self, until: Awaitable[object]) -> None: ...
    def holds(self) -> bool: ...
    def __init__(self, *args, **kwargs) -> None: ...

class Ledger:
    where: str
    def close(self) -> None: ...
    def expire_connections(self, idle_s: float) -> None: ...
    def take(self, order: Order[R], rejected: Mapping[str, int]) -> R: ...
    async def take_async(self, order: Order[R], rejected: Mapping[str, int]) -> R: ...
    def take_parts(self, parts: Callable[[], Iterable[Accept]]) -> dict[int, Enqueued] | None: ...
    def take_in(self, connection: Any, order: Order[R]) -> R: ...
    async def take_in_async(self, connection: Any, order: Order[R]) -> R: ...
    def take_own(self, tx: Tx, now: int, order: Order[R]) -> R: ...
    def accept_own(self, tx: Tx, now: int, items: Sequence[NewDelivery]) -> list[Enqueued]: ...
    async def transact(self, operation: Operation[T], point: str = "operator") -> T: ...
    def transact_sync(self, operation: Operation[T], point: str = "operator") -> T: ...
    def run_in(self, connection: Any, operation: Operation[T]) -> T: ...
    async def run_in_async(self, connection: Any, operation: Operation[T]) -> T: ...
    def read_sync(self, query: Callable[[Any], T]) -> T: ...
    def peek_sync(self, query: Callable[[Any], T]) -> T: ...
    async def read(self, query: Callable[[Any], T]) -> T: ...
    def extend_sync(self, worker: int, leases: Sequence[tuple[int, int]], lease_us: int) -> Extended: ...
    def subscribe(self, listener: Callable[[], None]) -> Callable[[], None]: ...
    def check_structure(self) -> list[str]: ...
    def repair_clock(self, operation: Callable[[Tx, int, int], T]) -> T: ...
    async def register_worker(
        self,
        name: str,
        routes: Iterable[tuple[str, int]],
        grants: Sequence[Grant] = (),
        slots: int = 0,
        app_version: str | None = None,
    ) -> int: ...
    async def retire_worker(self, worker: int) -> None: ...
    async def claim(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: Wants,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = unheard,
    ) -> Claimed: ...
    async def report(self, worker: int, report: WorkerReport, rules: BreakerRules) -> frozenset[str]: ...
    async def leftover(self, worker: int) -> list[Lease]: ...
    async def close_attempts(self, worker: int, closings: Sequence[Closing]) -> list[Closed]: ...
    async def extend(self, worker: int, leases: Sequence[tuple[int, int]], lease_us: int) -> set[int]: ...
    async def reap(
        self, limit: int, u: Sequence[float], routes: Iterable[tuple[str, int]], lost_by: Callable[[int], int] = at_once
    ) -> Reaped: ...
    async def overdue(self) -> bool: ...
    async def next_due(self, routes: Sequence[tuple[str, int]], after: int = -1) -> int | None: ...
    async def outstanding(self, routes: Sequence[tuple[str, int]]) -> bool: ...
    def stamp(self) -> int: ...
    def estimate(self) -> int: ...
    async def now(self) -> int: ...
    async def policy(self, version: int) -> Policy: ...
    def __init__(self, *args, **kwargs) -> None: ...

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
    def look(self, selection: Selection, *, actor: str = "library") -> Seen: ...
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
    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "library", doubts_settled: bool = False
    ) -> str: ...

class Limit:
    empty: bool
    digest: str
    def __init__(
        self,
        rate: Rate | None = None,
        burst: int | None = None,
        concurrency: int | None = None,
        weight: int = 1,
        max_waiting: int | None = None,
        when_full: WhenFull = WhenFull.REFUSE,
    ) -> None: ...
    rate: Rate | None
    burst: int | None
    concurrency: int | None
    weight: int
    max_waiting: int | None
    when_full: WhenFull

class Limits:
    def list(self) -> list[GateView]: ...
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

class Mode(str):
    KEEP = "keep"
    REPLACE = "replace"
    RESCHEDULE = "reschedule"
    DEBOUNCE = "debounce"

class Naming:
    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False) -> Meant: ...
    def unknown(self, filters: DeadFilter | DeliveryFilter) -> NotFound | None: ...
    def labels(self) -> dict[str, str]: ...
    def destinations(self, actor: str = "library") -> dict[str, tuple[str, str]]: ...

class NewDelivery:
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
    ) -> None: ...

class NewEvent:
    event_id: bytes
    event_key: str
    event_type: str
    tenant: str
    payload: bytes
    payload_hash: bytes
    content_type: str
    scope: str | None
    envelope_version: int
    occurred_at: int | None
    destination: str | None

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
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = 50
    ) -> Page[DeliveryView]: ...
    def show(self, delivery_id: str, *, actor: str = "library") -> DeliveryView: ...
    def cursor(self, following: str | None) -> str | None: ...
    def begins(self, after: str | None) -> str | None: ...
    def named(self, text: str, tenants: Collection[str] | None = None) -> Sequence[DeliveryView]: ...
    def policy(self, delivery_id: str) -> Policy: ...
    def attempts(self, delivery_id: str) -> Sequence[AttemptView]: ...
    def timeline(self, delivery_id: str, *, actor: str = "library") -> Sequence[TimelineEntry]: ...
    def flagged(self, delivery_ids: Iterable[str]) -> list[str]: ...
    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]: ...
    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult: ...
    def has_result(self, delivery_id: str) -> bool: ...
    def progress(self, delivery_id: str) -> JobProgress | None: ...
    def payload_size(self, delivery_id: str) -> int | None: ...
    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None: ...
    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None: ...
    def cancel(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool: ...
    pausing: Pausing
    naming: Naming
    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = 50
    ) -> Page[DeadLetterView]: ...
    def dead_counts(self, filters: DeadFilter | None = None) -> Sequence[DeadCount]: ...
    def dead_errors(self, filters: DeadFilter | None = None) -> Sequence[ErrorGroup]: ...
    def destination_names(self) -> dict[str, str]: ...
    def status(self) -> StatusView: ...
    def due(self) -> DueView: ...
    def workers(self) -> Sequence[ListedWorker]: ...
    def envelopes(self) -> Envelopes: ...
    def retention(self) -> RetentionView: ...
    def purge(
        self,
        rules: RetentionRules,
        *,
        actor: str,
        limit: int | None = None,
        dry_run: bool = False,
        reason: str | None = None,
    ) -> Purged: ...
    def verify(self, progress: Callable[[int, int], None] | None = None) -> Report: ...
    def repair_clock(self, *, actor: str, reason: str | None = None) -> ClockRepair: ...

class Order:
    def __init__(self, path: str, producer: str) -> None: ...
    path: str
    producer: str

class Outcome:
    def __init__(
        self,
        kind: OutcomeKind,
        category: Category,
        status: int | None = None,
        retry_after_us: int | None = None,
        flags: Flag = Flag.NONE,
        excerpt: str | None = None,
        disable_destination: bool = False,
        block_destination: bool = False,
        error: str | None = None,
        location: str | None = None,
        message: str | None = None,
        result: EncodedResult | None = None,
    ) -> None: ...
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

class OutcomeKind(str):
    DELIVERED = "delivered"
    NO_OP = "no_op"
    RETRYABLE = "retryable"
    PERMANENT = "permanent"
    UNKNOWN = "unknown"
    INTERRUPTED = "interrupted"
    DEFERRED = "deferred"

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
    def board(self) -> Board: ...
    def hold(self, delivery_id: str, *, reason: str, actor: str = "library", wait_s: float = 0.0) -> None: ...
    def release(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool: ...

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
    def rules(self) -> RecoveryRules: ...
    def approve_over(
        self, most: int | None, *, reason: str, actor: str = "library", seen: RecoveryRules | None = None
    ) -> None: ...
    def look(self, selection: Selection | Resend, *, actor: str = "library", unpaused: bool = False) -> Survey: ...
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
    def list(self, *, before: int | None = None, limit: int = 50, actor: str = "library") -> Sequence[RedriveView]: ...
    def show(self, redrive_id: str, *, actor: str = "library") -> RedriveView: ...
    def items(
        self, redrive_id: str, *, actor: str = "library", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]: ...
    def diff(self, redrive_id: str, *, actor: str = "library") -> Difference: ...
    def approve(self, redrive_id: str, *, reason: str, actor: str, digest: str | None = None) -> RedriveView: ...
    def reject(self, redrive_id: str, *, reason: str, actor: str) -> RedriveView: ...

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
    def ceiling(self, attempt: int) -> int: ...
    def delay(self, attempt: int, u: float, retry_after: int | None = None) -> int: ...
    def spec(self) -> str: ...
    version: int
    @staticmethod
    def from_spec(text: str) -> Policy: ...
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
    def on_record(self, path: str, producer: str) -> Self: ...
    hooks: Hooks
    url: str
    place: str
    def init(self) -> list[str]: ...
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
        key: Key | Unique,
        tenant: str = "default",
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
    ) -> Job: ...
    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    async def enqueue_async(self, handler: str, payload: Any = None, **arguments: Any) -> Job: ...
    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    def accept(self, items: Sequence[NewDelivery]) -> list[Job]: ...
    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        connection: Any = None,
    ) -> Publication: ...
    def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    def tell(self, event_type: str, payload: Any, event_id: Any, tenant: str) -> Publication: ...
    async def publish_async(
        self, event_type: str, payload: Any, *, connection: Any = None, **arguments: Any
    ) -> Publication: ...
    async def publish_many_async(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    def correction(self, view: DeliveryView, payload: Any, policy: Policy) -> Accept | Publish: ...
    environment: Any
    max_payload_bytes: Any
    path: Any
    producer: Any
    rejections: Any

class Progress:
    under_way: int
    to_go: int
    ended: int
    def since(self, released: int, delivered: int, failed: int) -> Progress: ...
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

class Publication:
    event_id: str
    created: bool
    deliveries: tuple[str, ...]

class Publish:
    path: str
    producer: str
    events: Sequence[NewEvent]
    fan_out: FanOutOf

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
    def as_dict(self) -> dict[str, Any]: ...

class QueueSettings:
    handler: str
    is_fifo: bool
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

class Rate:
    interval_ns: int
    per_second: float
    default_burst: int
    @classmethod
    def parse(cls, text: str) -> Rate: ...
    def __init__(self, tokens: int, per_us: int) -> None: ...
    tokens: int
    per_us: int

class Reaped:
    expired_leases: int
    expired_ages: int
    more: bool
    lost: tuple[tuple[str, str], ...]

class RecoveryRules:
    @classmethod
    def parse(cls, raw: RecoveryRules | Mapping[str, Any]) -> Self: ...
    def tightened_by(self, other: RecoveryRules) -> RecoveryRules: ...
    def needs_second(self, count: int) -> bool: ...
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
    ) -> None: ...
    def close(self) -> None: ...
    address_policy: AddressPolicy
    destinations: Destinations
    limits: Limits
    operations: Operations
    audit: Audit
    insight: Insight
    history: History
    def examine(self) -> Diagnosis: ...
    def metrics(self) -> str: ...
    def queue_status(self) -> list[QueueStatus]: ...
    tokens: Tokens
    bulk: Bulk
    plans: Plans
    releases: Releases
    schedules: Schedules
    letters: Letters
    cleaning: Cleaning
    sweeps: Sweeps
    def run(
        self, *, until_idle: bool = False, burst: bool = False, linger: float | timedelta | str = 0.0
    ) -> Rest | None: ...
    async def work(
        self,
        *,
        until_idle: bool = False,
        burst: bool = False,
        linger: float | timedelta | str = 0.0,
        stop: asyncio.Event | None = None,
    ) -> Rest | None: ...
    mechanism: Any
    retention: Any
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
    def add_queues(self, queues: Mapping[str, Any]) -> None: ...
    def send(
        self,
        queue: str,
        body: Any,
        *,
        key: Key | Unique,
        headers: Mapping[str, Any] | None = None,
        group: str | None = None,
        tenant: str = "default",
        scope: str | None = None,
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        connection: Any = None,
    ) -> Job: ...
    async def send_async(self, queue: str, body: Any, *, connection: Any = None, **arguments: Any) -> Job: ...
    def correction(self, view: DeliveryView, payload: Any, policy: Policy) -> Accept | Publish: ...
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
    def on_record(self, path: str, producer: str) -> Self: ...
    hooks: Hooks
    url: str
    place: str
    def init(self) -> list[str]: ...
    def hurry(self) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique,
        tenant: str = "default",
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
    ) -> Job: ...
    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    async def enqueue_async(self, handler: str, payload: Any = None, **arguments: Any) -> Job: ...
    async def enqueue_many_async(
        self, specs: Iterable[JobSpec], *, connection: Any = None, allow_unknown: bool = False
    ) -> list[Job]: ...
    def accept(self, items: Sequence[NewDelivery]) -> list[Job]: ...
    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        connection: Any = None,
    ) -> Publication: ...
    def publish_many(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
    async def publish_async(
        self, event_type: str, payload: Any, *, connection: Any = None, **arguments: Any
    ) -> Publication: ...
    async def publish_many_async(self, events: Iterable[Event], *, connection: Any = None) -> list[Publication]: ...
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

class Refusal:
    gate: Gate
    ceiling: int
    waiting: int
    needed: int
    room_us: int | None
    called: str
    opens_at: int | None
    measured: bool

class Releases:
    def start(self, redrive_id: str, *, actor: str = "library", attended: bool = False) -> RedriveView: ...
    def halt(self, redrive_id: str, *, reason: str, actor: str = "library") -> RedriveView: ...
    def halt_all(self, *, reason: str, actor: str = "library") -> list[str]: ...
    def resume(
        self, redrive_id: str, *, reason: str, actor: str = "library", rate: Rate | None = None, attended: bool = False
    ) -> RedriveView: ...
    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "library") -> RedriveView: ...
    def end(self, redrive_id: str, *, reason: str, actor: str = "library") -> RedriveView: ...
    def going_out(self, *, actor: str = "library") -> Sequence[RedriveView]: ...
    def reasons(self, redrive_id: str) -> Sequence[Reason]: ...
    def obstacles(self, redrive_id: str, *, actor: str = "library") -> Sequence[Obstacle]: ...
    def canary(self, redrive_id: str) -> Mapping[str, int]: ...
    def run(self, stop: threading.Event) -> None: ...
    def advance(self) -> bool: ...
    def watch(
        self, redrive_id: str, *, stop: threading.Event, wait_s: float, seen: Callable[[RedriveView], None]
    ) -> RedriveView: ...
    def step(self, redrive_id: str) -> float: ...

class RemoteAudit:
    def list(
        self, filters: AuditFilter | None = None, *, after: str | None = None, limit: int = 50
    ) -> Page[Change]: ...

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
    def list(self, *, tenant: str | None = None, removed: bool = False) -> list[Destination]: ...
    def get(self, name: str, *, tenant: str = "default") -> Destination: ...
    def add(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
    ) -> Destination: ...
    def change(
        self,
        name: str,
        settings: DestinationSettings,
        *,
        tenant: str = "default",
        actor: str = "",
        reason: str | None = None,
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
    def preview_removal(self, name: str, *, tenant: str = "default", actor: str = "") -> Removal: ...
    def remove(self, name: str, *, reason: str, tenant: str = "default", actor: str = "") -> Removal: ...
    def test(self, name: str, *, tenant: str = "default", actor: str = "", reason: str | None = None) -> Tried: ...
    def schemas(self) -> dict[str, Any]: ...
    def set_schema(
        self, event_type: str, schema: object | None, *, actor: str = "", reason: str | None = None
    ) -> None: ...

class RemoteHistory:
    def event(self, event_id: str) -> Sequence[TimelineEntry]: ...
    def destination(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]: ...
    def deaths(self, destination_id: str) -> Sequence[TimelineEntry]: ...
    def redrive(self, redrive_id: str) -> Sequence[TimelineEntry]: ...

class RemoteInsight:
    def why(
        self,
        target: str | None = None,
        *,
        destination: str | None = None,
        tenant: str | None = None,
        handler: str | None = None,
        credential: str | None = None,
    ) -> Because: ...
    def explain(self, delivery_id: str) -> Explanation: ...
    def closed(self, found: Sequence[GateView], now: int) -> list[str]: ...
    def failing(self) -> list[FailingDestination]: ...
    def figures(self, window_us: int = 300000000) -> Figures: ...

class RemoteLetters:
    def look(self, selection: Selection, *, actor: str = "") -> Seen: ...
    def approve_discard(
        self, selection: Selection, *, reason: str, actor: str = "", seen: Seen | None = None
    ) -> Seen: ...
    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "", doubts_settled: bool = False
    ) -> str: ...
    def discard(
        self, selection: Selection, *, reason: str, actor: str = "", applied: bool = False, seen: Seen | None = None
    ) -> int: ...

class RemoteLimits:
    def list(self) -> list[GateView]: ...
    def set(self, gate: Gate, *, reason: str | None = None, actor: str = "", **changes: Any) -> GateView: ...
    def clear(self, gate: Gate, *, reason: str | None = None, actor: str = "") -> None: ...
    def unblock(self, gate: Gate, *, reason: str, actor: str = "") -> None: ...

class RemoteNaming:
    def destinations(self) -> dict[str, tuple[str, str]]: ...
    def unknown(self, filters: DeadFilter | DeliveryFilter) -> NotFound | None: ...
    def labels(self) -> dict[str, str]: ...
    def meant(self, gate: Gate, *, tenant: str | None = None, as_is: bool = False) -> Meant: ...

class RemoteOperations:
    def search(
        self, filters: DeliveryFilter | None = None, *, after: str | None = None, limit: int = 50
    ) -> Page[DeliveryView]: ...
    def show(self, delivery_id: str) -> DeliveryView: ...
    def attempts(self, delivery_id: str) -> Sequence[AttemptView]: ...
    def timeline(self, delivery_id: str) -> Sequence[TimelineEntry]: ...
    def payload(self, delivery_id: str, *, actor: str | None = None) -> tuple[str, bytes]: ...
    def result(self, delivery_id: str, *, actor: str | None = None) -> JobResult: ...
    def progress(self, delivery_id: str) -> JobProgress | None: ...
    def cancel(self, delivery_id: str, *, reason: str, actor: str = "") -> bool: ...
    def dead(
        self, filters: DeadFilter | None = None, *, after: str | None = None, limit: int = 50
    ) -> Page[DeadLetterView]: ...
    def dead_counts(self, filters: DeadFilter | None = None) -> Sequence[DeadCount]: ...
    def dead_errors(self, filters: DeadFilter | None = None) -> Sequence[ErrorGroup]: ...
    def status(self) -> StatusView: ...
    def due(self) -> DueView: ...
    def retention(self) -> RetentionView: ...
    def envelopes(self) -> Envelopes: ...
    def workers(self) -> Sequence[ListedWorker]: ...
    def destination_names(self) -> dict[str, str]: ...
    naming: RemoteNaming
    pausing: RemotePausing
    def flagged(self, delivery_ids: Iterable[str]) -> list[str]: ...
    def look_alike(self, key: Key, identities: Callable[[Key], bytes], *, event: bool = False) -> Key | None: ...
    def event_payload(self, tenant: str, key: Key) -> tuple[str, bytes] | None: ...

class RemotePausing:
    def board(self) -> Board: ...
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

class RemotePlans:
    def look(self, selection: Selection | Resend, *, actor: str = "") -> Survey: ...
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
    def rules(self) -> RecoveryRules: ...
    def approve_over(self, most: int | None, *, reason: str, actor: str = "") -> None: ...
    def list(self, *, limit: int = 50, actor: str = "") -> Sequence[RedriveView]: ...
    def show(self, redrive_id: str, *, actor: str = "") -> RedriveView: ...
    def items(
        self, redrive_id: str, *, actor: str = "", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]: ...
    def diff(self, redrive_id: str, *, actor: str = "") -> Difference: ...
    def approve(self, redrive_id: str, *, reason: str, actor: str = "", digest: str | None = None) -> RedriveView: ...
    def reject(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView: ...

class RemoteReleases:
    def start(self, redrive_id: str, *, actor: str = "", attended: bool = False) -> RedriveView: ...
    def halt(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView: ...
    def halt_all(self, *, reason: str, actor: str = "") -> list[str]: ...
    def resume(
        self, redrive_id: str, *, reason: str, actor: str = "", rate: Rate | None = None, attended: bool = False
    ) -> RedriveView: ...
    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "") -> RedriveView: ...
    def end(self, redrive_id: str, *, reason: str, actor: str = "") -> RedriveView: ...
    def reasons(self, redrive_id: str) -> Sequence[Reason]: ...
    def obstacles(self, redrive_id: str, *, actor: str = "") -> Sequence[Obstacle]: ...
    def watch(
        self, redrive_id: str, *, stop: threading.Event, wait_s: float, seen: Callable[[RedriveView], None]
    ) -> RedriveView: ...

class RemoteSchedules:
    def list(self) -> Sequence[ScheduleView]: ...
    def timing(self, name: str) -> Timing: ...
    def next(self, name: str, count: int = 10) -> Sequence[int]: ...
    def history(self, name: str, *, decision: str | None = None, limit: int = 100) -> Sequence[OccurrenceView]: ...
    def run(
        self, name: str, at: datetime | None = None, *, reason: str | None = None, actor: str = ""
    ) -> OccurrenceView: ...
    def backfill(
        self, name: str, since: datetime, until: datetime, *, reason: str | None = None, actor: str = ""
    ) -> int: ...
    def pause(self, name: str, *, reason: str, actor: str = "") -> ScheduleView: ...
    def resume(self, name: str, *, reason: str | None = None, actor: str = "") -> ScheduleView: ...
    def remove(self, name: str, *, reason: str, actor: str = "") -> ScheduleView: ...

class RemoteSweeps:
    def policy_names(self) -> Sequence[str]: ...
    def check(self, policy: str | None = None) -> Sequence[Finding]: ...
    def impact(self, policy: str, at: datetime | None = None) -> Impact: ...
    def plan(self, policy: str, at: datetime | None = None) -> Iterator[Due]: ...
    def forecast(self, policy: str) -> Forecast: ...
    def run(self, policy: str, at: datetime | None = None, *, actor: str = "") -> SweepView: ...
    def latest(self, policy: str | None = None, limit: int = 100) -> Sequence[SweepView]: ...
    def show(self, sweep: str) -> SweepView: ...
    def tenants(self, sweep: str) -> Iterator[TenantView]: ...
    def verify(self, sweep: str) -> Proof: ...
    def confirm(self, sweep: str, *, reason: str, actor: str = "") -> SweepView: ...
    def cancel(self, sweep: str, *, reason: str, actor: str = "") -> SweepView: ...
    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "") -> SweepView: ...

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
    ) -> None: ...
    deliveries: tuple[str, ...]
    tenant: str | None
    destination: str | None
    event_type: str | None
    event_id: str | None
    since: int | None
    until: int | None
    backfill: bool

class Rest:
    next_due_at: int | None
    next_due_us: int | None
    due_elsewhere: Count
    kept_back: Count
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

class RetentionPolicy:
    key_columns: tuple[str, ...]
    all_holds: tuple[Holds | RowHold, ...]
    source: HoldSource | None
    row_sources: tuple[HoldSource, ...]
    child_sources: tuple[HoldSource, ...]
    sources: tuple[HoldSource, ...]
    deletes: bool
    periods: Tenants | None
    version: str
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
    ) -> None: ...
    delivered: int | None
    no_op: int | None
    dead: int | None
    cancelled: int | None
    identity: int | None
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
    VIEWER = 0
    OPERATOR = 1
    APPROVER = 2
    ADMIN = 3

class Row:
    def __init__(
        self,
        method: str,
        path: str,
        act: Callable[..., Any],
        role: Role,
        *,
        edits: bool = False,
        by_tenants: bool = False,
        by_events: bool = False,
    ) -> None: ...
    name: str
    summary: str
    is_async: bool
    in_path: list[str]
    method: Any
    path: Any
    act: Any
    role: Any
    edits: Any

class RowHold:
    def __init__(self, column: str | None = None, where: str | None = None) -> None: ...
    column: str | None
    where: str | None

class Rows:
    @classmethod
    def of(cls, db: Connection, policy: RetentionPolicy) -> Self: ...
    def choose(self, scope: Scope) -> Any: ...
    def see(self, scope: Scope) -> Any: ...
    def still(self, scope: Scope) -> Any: ...
    def there(self, scope: Scope) -> Any: ...
    def remove(self, scope: Scope) -> Any: ...
    def remove_next(self, scope: Scope) -> Any: ...
    def left(self, scope: Scope) -> Any: ...
    def count(self, db: Connection, scope: Scope) -> Counts: ...
    def lives(self, scope: Scope) -> Any: ...
    def tenant_cutoff(self, scope: Scope) -> Any: ...
    def period_bounds(self, db: Connection, tenant: Value, cutoff_at: int) -> dict[str, int]: ...
    def tenants(self, after: Value | None, cutoff_at: int, limit: int) -> Asked: ...
    def named(self, scope: Scope) -> Any: ...
    def border(self, scope: Scope) -> Any: ...
    def pieces(self, db: Connection, rest: Scope) -> Iterator[Scope]: ...
    def free(self, scope: Scope) -> Test: ...
    def due(self, scope: Scope) -> Test: ...
    def parameters(self, scope: Scope, keys: Sequence[Key] | None = None, **more: Value | bytes) -> dict[str, Any]: ...
    held_by_key: bool
    def lock_children(self, child: Child, keys: Sequence[Value]) -> Asked: ...
    def remove_children(self, child: Child, keys: Sequence[Value]) -> Asked: ...
    graph: Any
    schema: Any
    policy: Any
    conditions: Any
    built: Any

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
    def as_dict(self) -> dict[str, Any]: ...

class Schedules:
    def list(self) -> Sequence[ScheduleView]: ...
    def rules(self, name: str) -> Schedule | None: ...
    def next(self, name: str, count: int = 10) -> Sequence[int]: ...
    def timing(self, name: str) -> Timing: ...
    def history(
        self, name: str, *, decision: str | None = None, limit: int = 100, before: int | None = None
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

class Scope:
    @classmethod
    def of(cls, bounds: Mapping[str, Any], cutoff_at: int) -> Self: ...
    def beyond(self, place: Place | None) -> Scope: ...
    def __init__(
        self,
        tenant: Value,
        cutoff_at: int,
        after: Place | None = None,
        upto: Place | None = None,
        since_at: int | None = None,
        as_of: int | None = None,
    ) -> None: ...
    tenant: Value
    cutoff_at: int
    after: Place | None
    upto: Place | None
    since_at: int | None
    as_of: int | None

class Secret:
    def __init__(self, value: bytes) -> None: ...
    def reveal(self) -> bytes: ...

class Seen:
    def __init__(
        self,
        count: int,
        digest: str,
        numbers: tuple[int, ...] = (),
        needs_approval: bool = False,
        approver: str | None = None,
    ) -> None: ...
    count: int
    digest: str
    numbers: tuple[int, ...]
    needs_approval: bool
    approver: str | None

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
    ) -> None: ...
    filter: DeadFilter
    deliveries: tuple[str, ...] | None
    doubts_settled: bool
    generations: int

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

class SignatureInvalid(RedriveError, Exception, BaseException):
    code = "signature_invalid"
    http_status = 401
    reason: Any
    exit_status = 1
    def as_dict(self) -> dict[str, str | float | None]: ...
    message: Any
    param: Any
    hint: Any

class SigningSecret:
    def __init__(self, ref: str, until: int | None = None) -> None: ...
    ref: str
    until: int | None

class Snooze(Retry, Signal, Exception, BaseException):
    def __init__(self, delay: float | timedelta | str) -> None: ...
    after_us: Any
    block: Any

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

class Step(str):
    ENQUEUED = "enqueued"
    STARTED = "started"
    FAILED = "failed"
    DELIVERED = "delivered"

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

class Suspect:
    findings: tuple[Finding, ...]
    delivery: Delivery
    alike: int
    attempts: int
    of_destination: bool

class SweepBacklog:
    overdue: int
    completed_at: int | None

class SweepView:
    is_whole: bool
    open: int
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
    def as_dict(self) -> dict[str, Any]: ...

class Sweeps:
    def policy_names(self) -> Sequence[str]: ...
    def policy(self, name: str) -> RetentionPolicy: ...
    def suggest(self, table: str, *, database: str | None = None) -> str: ...
    def install(self) -> Sequence[str]: ...
    def check(self, policy: str | None = None) -> Sequence[Finding]: ...
    def impact(self, policy: str, at: datetime | None = None) -> Impact: ...
    def plan(self, policy: str, at: datetime | None = None, after: str | None = None) -> Iterator[Due]: ...
    def explain(self, policy: str, at: datetime | None = None) -> Sequence[str]: ...
    def forecast(self, policy: str) -> Forecast: ...
    def run(self, policy: str, at: datetime | None = None, *, actor: str | None = None) -> SweepView: ...
    def confirm(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView: ...
    def cancel(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView: ...
    def resume(self, sweep: str, *, reason: str | None = None, actor: str = "library") -> SweepView: ...
    def latest(
        self, policy: str | None = None, limit: int = 100, *, after: str | None = None
    ) -> Sequence[SweepView]: ...
    def show(self, sweep: str) -> SweepView: ...
    def problem(self, policy: str) -> str | None: ...
    def backlogs(self) -> Mapping[str, SweepBacklog | None]: ...
    def tenants(self, sweep: str, after: str | None = None) -> Iterator[TenantView]: ...
    def broken(self, one: SweepView) -> str | None: ...
    def receipts(self, sweep: str) -> int: ...
    def verify(self, sweep: str) -> Proof: ...
    cleaner: Any

class TableImpact:
    table: str
    affected: int
    total: int
    share: float
    def as_dict(self) -> dict[str, Any]: ...

class Target:
    def writing(
        self, *, lock_ms: int = 500, statement_ms: int = 15000, idle_ms: int = 10000
    ) -> Iterator[Connection]: ...
    def altering(self, alter: Callable[[Connection], object]) -> None: ...
    def reading(self, *, statement_ms: int = 0, snapshot: bool = False) -> Iterator[Connection]: ...
    def trying(self) -> Iterator[Connection]: ...
    def rows(self, policy: RetentionPolicy) -> Rows: ...
    def close(self, *, inherited: bool = False) -> None: ...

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

class TaskJob:
    def result(self, timeout: float | timedelta | str | None = None) -> Any: ...
    async def result_async(self, timeout: float | timedelta | str | None = None) -> Any: ...
    delivery_id: str
    created: bool
    state: str | None
    replaced: str | None

class TenantFigure:
    tenant: str
    weight: int
    served: int
    per_second: float
    dwell_us: int
    dwell_max_us: int
    def as_dict(self) -> dict[str, Any]: ...

class TenantTally:
    tenant: str
    served: int
    dwell_us: int
    dwell_max_us: int
    def __init__(_cls, tenant: str, served: int, dwell_us: int, dwell_max_us: int) -> None: ...

class TenantView:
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
    def as_dict(self) -> dict[str, Any]: ...

class Tenants:
    def __init__(self, table: str, column: str, keep: str | None = None, unit: str = "d") -> None: ...
    table: str
    column: str
    keep: str | None
    unit: str

class Threads:
    def close(self) -> None: ...
    def __init__(self, limit: int, name: str) -> None: ...
    def submit(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]: ...
    def start(self, function: Callable[[], T]) -> asyncio.Future[T]: ...
    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None: ...
    def replace(self, stuck: Future[Any]) -> None: ...

class TimelineEntry:
    at: int
    kind: str
    text: str
    facts: dict[str, Any]
    def as_dict(self) -> dict[str, Any]: ...

class Timeouts:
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
    def list(self) -> Sequence[TokenView]: ...
    def revoke(self, token_id: str, *, reason: str | None = None, actor: str = "library") -> TokenView: ...
    def link(self, name: str, role: Role) -> str: ...
    def sign_in(self, secret: str) -> str: ...
    def sign_out(self, secret: str) -> None: ...
    def actor(self, secret: str, *, source: str = "api") -> Actor: ...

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

class Tried:
    delivered: bool
    def as_dict(self) -> dict[str, Any]: ...
    observation: Observation
    outcome: Outcome
    duration_us: int

class Tx:
    dialect: Dialect
    after_commit: list[Callable[[], None]]
    def rows(self, sql: str, params: Params = ()) -> list[Row]: ...
    def run(self, sql: str, params: Params = ()) -> int: ...
    def post(self, sql: str, params: Params = ()) -> None: ...
    def many(self, sql: str, params: Sequence[Params]) -> int: ...
    def savepoint(self) -> AbstractContextManager[Undo]: ...
    def refused(self, exc: Exception) -> bool: ...
    def __init__(self, *args, **kwargs) -> None: ...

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
    def as_dict(self) -> dict[str, Any]: ...

class Undo:
    def undo(self) -> None: ...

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

class Wants:
    fresh: int
    retry: int
    redrive: int
    def __init__(_cls, fresh: int, retry: int = 0, redrive: int = 0) -> None: ...

class WhenFull(int):
    REFUSE = 0
    FLAG = 1

class WorkerReport:
    tenants: Sequence[TenantTally]
    destinations: Sequence[DestinationTally]
    claims: int
    empty: int
    lock_wait_us: int
    attempts: int
    busy_us: int
    ends: Sequence[EndTally]
    succeeded: Sequence[AgesLeft]
    stuck: Sequence[tuple[str, int]] | None
    def __init__(
        _cls,
        tenants: Sequence[TenantTally] = (),
        destinations: Sequence[DestinationTally] = (),
        claims: int = 0,
        empty: int = 0,
        lock_wait_us: int = 0,
        attempts: int = 0,
        busy_us: int = 0,
        ends: Sequence[EndTally] = (),
        succeeded: Sequence[AgesLeft] = (),
        stuck: Sequence[tuple[str, int]] | None = None,
    ) -> None: ...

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
    ) -> None: ...
    def runs(self, handler: str) -> bool: ...
    def for_threads(self) -> WorkerSettings: ...
    children: int
    spare: int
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
    def reach(self, at_us: int) -> None: ...

class testing_Inbox:
    port: int
    url: str
    def answer(
        self, status: int, *, headers: Mapping[str, str] | None = None, body: bytes = b"", times: int = 1
    ) -> None: ...
    def close(self) -> None: ...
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
    def __init__(self, app: Redrive, *, ledger: str | None = None, clock: Clock | None = None) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def drain(self, *, may_die: bool = False) -> None: ...
    async def drain_async(self, *, may_die: bool = False) -> None: ...
    def dead(self) -> Sequence[DeadLetterView]: ...
    def work(self, name: str | Task[..., Any] | None = None, *, connection: Any = None) -> list[Work]: ...
    def assert_enqueued(
        self,
        name: str | Task[..., Any],
        payload: Any = _Anything(),
        *,
        times: int | None = None,
        connection: Any = None,
        **fields: Any,
    ) -> Work: ...
    def inbox(self, *event_types: str, tenant: str = "default") -> Inbox: ...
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
