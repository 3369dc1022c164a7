"""The argument and result types of the public API, such as filters, reports and the management APIs' classes.

Names are imported on first use. The modules that define them are internal, and may move in any release.
"""

lazy from redrive.access.audit import Audit
lazy from redrive.access.audit_descriptions import AuditChange
lazy from redrive.access.resolver import ResolveActor
lazy from redrive.access.tokens import SessionRevocation, Tokens, TokenView
lazy from redrive.app import Redrive
lazy from redrive.brokers.health import QueueStatus
lazy from redrive.brokers.settings import QueueSettings
lazy from redrive.client.batches import RemoteBatch
lazy from redrive.contrib.celery.letters import TenantFunction
lazy from redrive.domain.actor import Actor, Role
lazy from redrive.domain.breaker import BreakerRules
lazy from redrive.domain.delivery import DeadLetterCause, DeadLetterState, Disposition, HoldReason
lazy from redrive.domain.envelope import Decoder
lazy from redrive.domain.etags import ETag
lazy from redrive.domain.failure import Failure
lazy from redrive.domain.failure_cause import FailureCause
lazy from redrive.domain.filters import DeliveryFilterOptions, FilterOptions, NamedTask, ScopeOptions, UnfinishedOptions
lazy from redrive.domain.identity import Key, KeyPart, Unique
lazy from redrive.domain.job_options import RetryOn
lazy from redrive.domain.limits import Gate, GateKind, Limit, LiteralGate, Rate, WhenFull
lazy from redrive.domain.message import MessageMetadata
lazy from redrive.domain.ordering import OnDead, OrderKey
lazy from redrive.domain.outcome import Category, ExceptionText, Flag, Outcome, OutcomeKind
lazy from redrive.domain.pending import IfPending
lazy from redrive.domain.policy import Jitter, OnUnknown, Policy, ResolvedPolicy
lazy from redrive.domain.recovery_rules import ApprovalThreshold, RecoveryRules, ReplayLimit
lazy from redrive.domain.release import ReplayProgress, ReplayState
lazy from redrive.domain.results import EncodedResult, JobProgress
lazy from redrive.domain.schedule import CatchUp, Overlap, Schedule
lazy from redrive.domain.services import JobTypeRule, ServiceRules
lazy from redrive.domain.signals import NoOp, Permanent, Retry, Unknown
lazy from redrive.domain.stack import ExceptionRelation, ExceptionTrace, StackFrame
lazy from redrive.domain.timing import Cron, Every, Timing
lazy from redrive.domain.units import Microseconds
lazy from redrive.domain.values import Duration
lazy from redrive.endpoints.blockers import EndpointBlocker
lazy from redrive.endpoints.records import (
    Endpoint,
    EndpointAttempt,
    EndpointDelivery,
    EndpointDeliveryPage,
    EndpointWait,
    EventPayload,
    MissedCounts,
    RecoveryResult,
    ResumeResult,
    SendObstacle,
)
lazy from redrive.endpoints.service import Endpoints
lazy from redrive.health.blockers.records import BlockerCode, BlockerSeverity, BlockerTotal, HealthReport, WorkBlocker
lazy from redrive.health.blockers.stuck_tenants import StuckReason
lazy from redrive.health.explanation import Explanation
lazy from redrive.health.failures.records import (
    AffectedTenant,
    FailureGroup,
    FailureKind,
    FailureReport,
    FailureState,
    FailureTotal,
    FailureTrend,
)
lazy from redrive.health.failures.service import Failures
lazy from redrive.health.outlook import BacklogOutlook, WaitReason
lazy from redrive.health.reasons import StateReason
lazy from redrive.health.situation import DestinationState, FailingDestination, OverallStatus, OverviewResponse
lazy from redrive.health.why import Insight, StateCount, StatusExplanation
lazy from redrive.jobs.batches import Batches, BatchLink, BatchMemberPage, BatchPage, BatchResultPage
lazy from redrive.jobs.producer.hooks import Hooks
lazy from redrive.jobs.producer.job_spec import EnqueueOptions, JobSpec
lazy from redrive.jobs.producer.results import Job, Publication
lazy from redrive.jobs.results import JobResult, Results
lazy from redrive.jobs.schedules.service import OccurrenceView, Schedules, ScheduleView
lazy from redrive.jobs.schedules.tenant_schedules import TenantSchedules, TenantScheduleView
lazy from redrive.jobs.tasks.batch import Batch
lazy from redrive.jobs.tasks.job import TaskJob
lazy from redrive.jobs.tasks.task import Task
lazy from redrive.ledger.base import Ledger
lazy from redrive.ledger.integrity.audit_chain import ChainReport, Checkpoint, InvalidAuditEntry, TamperingKind
lazy from redrive.ledger.integrity.clock_repair import ClockRepair
lazy from redrive.ledger.integrity.verify import IntegrityProblem, IntegrityReport
lazy from redrive.ledger.lifecycle.expected_causes import ExpectedCause
lazy from redrive.ledger.limits.limit_scopes import LimitView
lazy from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
lazy from redrive.ledger.queries.search import Page
lazy from redrive.ledger.records import (
    AttemptView,
    Count,
    DeadLetterCount,
    DeadLetterView,
    DeliveryView,
    DisabledDestination,
    ErrorGroup,
    PageTuple,
    PauseView,
    SearchPage,
    TimelineEntry,
    UnclaimedWork,
    WorkerView,
)
lazy from redrive.ledger.stats.fairness import FleetStatistics, LimitStatistics, TenantStatistics
lazy from redrive.ledger.stats.fleet import DueView, Envelopes, EnvelopeView, ListedWorker, Route
lazy from redrive.ledger.stats.load import Load
lazy from redrive.ledger.stats.status import StatusView
lazy from redrive.ledger.tables.audit import AuditEntry
lazy from redrive.ledger.tables.batches import BatchCallback, BatchMember, BatchView, MemberResult
lazy from redrive.ledger.tables.replay_plans import ReplayView
lazy from redrive.ledger.tables.retention import PurgeCounts, RetentionRules, RetentionView
lazy from redrive.operations.adoption.records import EnvironmentChange
lazy from redrive.operations.bulk.report import BulkReport, SeenRetry
lazy from redrive.operations.cancel.entry import CancelOptions
lazy from redrive.operations.cancel.report import CancellationPreview, CancelReport, SeenCancellation
lazy from redrive.operations.dead_letters.export import ExportPage
lazy from redrive.operations.dead_letters.selected import DiscardPreview, SeenDeadLetters
lazy from redrive.operations.dead_letters.service import DeadLetters
lazy from redrive.operations.deliveries.hangs import Hangs, Interruption, LiveStack
lazy from redrive.operations.deliveries.records import PayloadView, RetentionResponse
lazy from redrive.operations.deliveries.service import Operations
lazy from redrive.operations.erasure.records import ErasureRemainder, TenantErasure
lazy from redrive.operations.erasure.service import Erasures
lazy from redrive.operations.limits.naming import Naming
lazy from redrive.operations.limits.scopes import LimitScope, ResolvedScopes
lazy from redrive.operations.limits.service import BlockedScope, LimitOptions, Limits
lazy from redrive.operations.pause.report import ActivePause, NewPause, ResumePreview, ResumeReport
lazy from redrive.operations.recover.entry import RecoveryOptions
lazy from redrive.operations.recover.report import RecoveryPreview, RecoveryReport, SeenRecovery
lazy from redrive.operations.replays.blocks import RecoveryBlock
lazy from redrive.operations.replays.evidence import FailureBaseline, PreflightResult
lazy from redrive.operations.replays.obstacles import Obstacle
lazy from redrive.operations.replays.pacing import Pacing
lazy from redrive.operations.replays.plans import PlanDiff, Plans, ReplayItem
lazy from redrive.operations.replays.preview import PlanPreview, PreviewGroup, SeenPlan, Selection
lazy from redrive.operations.replays.releases import Releases, ReplayReasonCount
lazy from redrive.operations.resend.entry import ResendOptions
lazy from redrive.operations.retry.entry import RetryOptions
lazy from redrive.operations.show.history import History
lazy from redrive.portal.access import ResolveTenant
lazy from redrive.receiver.message import HasItems
lazy from redrive.runtime.backlog import BurstResult
lazy from redrive.runtime.sweep_handlers import CleanupPolicies
lazy from redrive.runtime.task_registry import TaskDecorator
lazy from redrive.sweeps.archives.archive_report import ArchiveView
lazy from redrive.sweeps.archives.requested_erasure import ArchiveErasureReport, ArchiveSelection, SweepErasure
lazy from redrive.sweeps.archives.tenant_moves import TenantMoveReport
lazy from redrive.sweeps.catalog.triggers import RestoreTrigger
lazy from redrive.sweeps.checks.check import PolicyFinding
lazy from redrive.sweeps.policies.policy import (
    AfterDelete,
    Child,
    Columns,
    DeclaredReference,
    Divide,
    Function,
    Health,
    Holds,
    HoldSource,
    RetentionPolicy,
    RowHold,
    Tenants,
    Via,
)
lazy from redrive.sweeps.reports.forecast import Forecast
lazy from redrive.sweeps.reports.report import ReceiptVerification, SweepView, TenantView
lazy from redrive.sweeps.restores.restore import RestoreConflict, RestoreReport
lazy from redrive.sweeps.restores.restore_options import RestoreChoices
lazy from redrive.sweeps.runs.counting import TenantBacklog
lazy from redrive.sweeps.selection.impact import Impact
lazy from redrive.sweeps.selection.survey import HoldCount, TableImpact
lazy from redrive.sweeps.service import Sweeps
lazy from redrive.sweeps.setup.rehearsal import PolicyRehearsal
lazy from redrive.testing.inbox import SandboxRequest
lazy from redrive.testing.sandbox import DjangoTask, SandboxDelivery
lazy from redrive.tuning.doctor.diagnosis import Diagnosis, ProblemGroup
lazy from redrive.tuning.doctor.entry import LogEntry, LogStep
lazy from redrive.tuning.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason
lazy from redrive.tuning.doctor.rules import DoctorFinding, Rule
lazy from redrive.webhooks.destinations import Destinations
lazy from redrive.webhooks.endpoint_template import CatalogEntry, EndpointTemplate
lazy from redrive.webhooks.guard import AddressPolicy, IPNetwork
lazy from redrive.webhooks.handler import Confirm, UnconfirmedDelivery
lazy from redrive.webhooks.headers import Headers
lazy from redrive.webhooks.internal_settings import ReleasedEventType
lazy from redrive.webhooks.model import Destination
lazy from redrive.webhooks.observation import Fault, Observation, Phase, Response, TransportFailure
lazy from redrive.webhooks.probe import ProbeResult
lazy from redrive.webhooks.proxy_setting import ProxySetting
lazy from redrive.webhooks.publish import Event
lazy from redrive.webhooks.removal import RemovalImpact
lazy from redrive.webhooks.secrets import SecretRef
lazy from redrive.webhooks.sender.request import Proxy, Timeouts
lazy from redrive.webhooks.settings import DestinationSettings, SigningSecret
lazy from redrive.webhooks.signature_formats import OutgoingWebhook
lazy from redrive.webhooks.signing import Reason
lazy from redrive.webhooks.stored_secrets import RekeyResult
lazy from redrive.worker.context import Context
lazy from redrive.worker.jobs import ConfirmFunction, HandlerOptions, TaskDefaults
lazy from redrive.worker.settings import WorkerSettings

__all__ = [
    "ActivePause", "Actor", "AddressPolicy", "AffectedTenant", "AfterDelete", "ApprovalThreshold",
    "ArchiveErasureReport", "ArchiveSelection", "ArchiveView", "AttemptSeries", "AttemptView", "Audit", "AuditChange",
    "AuditEntry", "AuditFilter", "BacklogOutlook", "Batch", "BatchCallback", "BatchLink",
    "BatchMember", "BatchMemberPage", "BatchPage",
    "BatchResultPage", "BatchView", "Batches", "BlockedScope", "BlockerCode", "BlockerSeverity", "BlockerTotal",
    "BreakerRules", "BulkReport", "BurstResult", "CancelOptions", "CancelReport", "CancellationPreview", "CatalogEntry",
    "CatchUp", "Category", "ChainReport", "Checkpoint", "Child", "CleanupPolicies", "ClockRepair", "Columns", "Confirm",
    "ConfirmFunction", "Context", "Count", "Cron", "DeadLetterCause", "DeadLetterCount", "DeadLetterFilter",
    "DeadLetterState", "DeadLetterView", "DeadLetters", "DeclaredReference", "Decoder", "DeliveryFilter",
    "DeliveryFilterOptions", "DeliveryView", "Destination", "DestinationSettings", "DestinationState", "Destinations",
    "Diagnosis", "DisabledDestination", "DiscardPreview", "Disposition", "Divide", "DjangoTask", "DoctorFinding",
    "DueView", "Duration", "ETag", "EncodedResult", "Endpoint", "EndpointAttempt", "EndpointBlocker",
    "EndpointDelivery", "EndpointDeliveryPage", "EndpointTemplate", "EndpointWait", "Endpoints", "EnqueueOptions",
    "EnvelopeView",
    "Envelopes", "EnvironmentChange", "ErasureRemainder", "Erasures", "ErrorGroup", "Event", "EventPayload", "Every",
    "ExceptionRelation", "ExceptionText", "ExceptionTrace", "ExpectedCause", "Explanation", "ExportPage",
    "FailingDestination", "Failure", "FailureBaseline", "FailureCause", "FailureGroup", "FailureKind", "FailureReport",
    "FailureState", "FailureTotal", "FailureTrend", "Failures", "Fault", "FilterOptions", "Flag", "FleetStatistics",
    "Forecast", "Function", "Gate", "GateKind", "HandlerOptions", "Hangs", "HasItems", "Headers", "Health",
    "HealthReport", "History", "HoldCount", "HoldReason", "HoldSource", "Holds", "Hooks", "IPNetwork", "IfPending",
    "Impact", "Insight", "IntegrityProblem", "IntegrityReport", "Interruption", "InvalidAuditEntry", "Jitter", "Job",
    "JobProgress", "JobResult", "JobSpec", "JobTypeRule", "Key", "KeyPart", "Ledger", "Limit", "LimitOptions",
    "LimitScope", "LimitStatistics", "LimitView", "Limits", "ListedWorker", "LiteralGate", "LiveStack", "Load",
    "LogEntry", "LogStep", "LoggedDelivery", "MemberResult", "MessageMetadata", "Microseconds", "MissedCounts",
    "NamedTask", "Naming",
    "NewPause", "NoOp", "Observation", "Obstacle", "OccurrenceView", "OnDead", "OnUnknown", "Operations", "OrderKey",
    "Outcome", "OutcomeKind", "OutgoingWebhook", "OverallStatus", "Overlap", "OverviewResponse", "Pacing", "Page",
    "PageTuple", "PauseView", "PayloadView", "Permanent", "Phase", "PlanDiff", "PlanPreview", "Plans", "Policy",
    "PolicyFinding", "PolicyRehearsal", "PreflightResult", "PreviewGroup", "ProbeResult", "ProblemGroup", "Proxy",
    "ProxySetting", "Publication", "PurgeCounts", "QueueSettings", "QueueStatus", "Rate", "Reason",
    "ReceiptVerification", "RecoveryBlock", "RecoveryOptions", "RecoveryPreview", "RecoveryReport", "RecoveryResult",
    "RecoveryRules", "Redrive", "RekeyResult", "ReleasedEventType", "Releases", "RemoteBatch", "RemovalImpact",
    "ReplayItem", "ReplayLimit", "ReplayProgress", "ReplayReasonCount", "ReplayState", "ReplayView", "ResendOptions",
    "ResolveActor", "ResolveTenant", "ResolvedPolicy", "ResolvedScopes", "Response", "RestoreChoices",
    "RestoreConflict", "RestoreReport", "RestoreTrigger", "Results", "ResumePreview", "ResumeReport", "ResumeResult",
    "RetentionPolicy", "RetentionResponse", "RetentionRules", "RetentionView", "Retry", "RetryOn", "RetryOptions",
    "Role", "Route", "RowHold", "Rule", "SandboxDelivery", "SandboxRequest", "Schedule", "ScheduleView", "Schedules",
    "ScopeOptions", "SearchPage", "SecretRef", "SeenCancellation", "SeenDeadLetters", "SeenPlan", "SeenRecovery",
    "SeenRetry", "Selection", "SendObstacle", "SeriesReason", "ServiceRules", "SessionRevocation", "SigningSecret",
    "StackFrame",
    "StateCount", "StateReason", "StatusExplanation", "StatusView", "StuckReason", "SweepErasure", "SweepView",
    "Sweeps", "TableImpact", "TamperingKind", "Task", "TaskDecorator", "TaskDefaults", "TaskJob", "TenantBacklog",
    "TenantErasure", "TenantFunction", "TenantMoveReport", "TenantScheduleView", "TenantSchedules", "TenantStatistics",
    "TenantView", "Tenants", "TimelineEntry", "Timeouts", "Timing", "TokenView", "Tokens", "TransportFailure",
    "UnclaimedWork", "UnconfirmedDelivery", "UnfinishedOptions", "Unique", "Unknown", "Via", "WaitReason",
    "WhenFull", "WorkBlocker", "WorkerSettings", "WorkerView",
]  # fmt: skip
