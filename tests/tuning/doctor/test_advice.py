"""What the doctor advises on a ledger is a command that there is, with the names filled in."""

import pytest
from tests.support.commands import unknown_commands
from tests.support.policies import full_policy
from tests.tuning.doctor.histories import HOOK, job

from redrive import Policy
from redrive.tuning.doctor.advice import AdviceTarget, chosen_again, with_advice
from redrive.tuning.doctor.diagnosis import examine
from redrive.tuning.doctor.entry import LogEntry
from redrive.tuning.doctor.rules import ADVICE, Rule

COMMON_FIELDS = {"event": "order-1", "destination": HOOK, "max_attempts": 3}
LATE = {"retry_at": 2_000_000_000_000_000, "expires_at": 1_766_491_260_000_000}
WEBHOOK = AdviceTarget("--destination accounting --tenant acme", "accounting --tenant acme")
JOB = AdviceTarget("--handler pay")


def loop() -> list[LogEntry]:
    return [entry for number in range(6) for entry in job(f"order-1-{number}", 600 * number, "fff", **COMMON_FIELDS)]


def replays() -> list[LogEntry]:
    first = job("dlv_a", 0, "fff", **COMMON_FIELDS)
    return [
        *first,
        *(entry for at in (600, 1200) for entry in job("dlv_a", at, "fff", replay_of="dlv_a", **COMMON_FIELDS)),
    ]


def several_jobs(outcomes: str) -> list[LogEntry]:
    jobs = [job(f"j{n}", 10 * n, outcomes, event=f"e{n}", destination=HOOK, max_attempts=3) for n in range(6)]
    recovered = job("saved", 0, "fd", event="e", destination="elsewhere", max_attempts=3)
    return [entry for job_entries in [*jobs, recovered] for entry in job_entries]


@pytest.mark.promise("doctor-on-the-ledger")
@pytest.mark.parametrize(
    ("entries", "rule", "webhook_command", "job_command"),
    [
        (
            loop(),
            Rule.ATTEMPTS_RISE,
            "redrive pause --destination accounting --tenant acme --reason ...",
            "redrive pause --handler pay --reason ...",
        ),
        (loop(), Rule.SEVERAL_IDS, ADVICE[Rule.SEVERAL_IDS], ADVICE[Rule.SEVERAL_IDS]),
        (replays(), Rule.REPLAY_OF_REPLAY, "redrive show dlv_a", "redrive show dlv_a"),
        (
            job("late", 0, "f", **COMMON_FIELDS, **LATE),
            Rule.AGE_TOO_SHORT,
            "redrive destination change accounting --tenant acme --max-age 120s --reason ...",
            ADVICE[Rule.AGE_TOO_SHORT],
        ),
        (
            several_jobs("fff"),
            Rule.NEVER_SUCCEEDS,
            "redrive destination test accounting --tenant acme",
            "redrive pause --handler pay --reason ...",
        ),
        (
            several_jobs("ffd"),
            Rule.ONLY_JUST,
            "redrive destination change accounting --tenant acme --max-attempts 6 --reason ...",
            ADVICE[Rule.ONLY_JUST],
        ),
    ],
)
def test_each_finding_suggests_a_valid_command_to_run(
    entries: list[LogEntry], rule: Rule, webhook_command: str, job_command: str
) -> None:
    for target, expected in ((WEBHOOK, webhook_command), (JOB, job_command)):
        advice = [
            finding.advice
            for suspect in examine(entries).suspects
            for finding in with_advice(suspect, target).findings
            if finding.rule is rule
        ]
        assert advice == [expected]
        assert unknown_commands(expected) == []


def test_replay_plan_filter_is_rendered_as_an_equivalent_cli_command() -> None:
    selection = {"destination": "ac me", "event_type": "order.*", "since": 1_766_491_200_000_000, "generations": 3}
    command, since = chosen_again(selection), "2025-12-23T12:00:00.000000Z"
    assert command == f"redrive replay plan --destination 'ac me' --event-type 'order.*' --since {since}"
    assert unknown_commands(command.replace("'", "")) == []
    assert chosen_again({"deliveries": 3}) == "redrive dead count"
    assert chosen_again({"destination": "a", "event_types": ["order.*"]}) == "redrive dead count", "no option says that"


@pytest.mark.parametrize("entries", [several_jobs("ffd"), job("late", 0, "f", **COMMON_FIELDS, **LATE)])
def test_advice_never_lowers_a_budget_that_was_raised_after_the_failures(entries: list[LogEntry]) -> None:
    def changes(policy: Policy) -> list[str]:
        suspects = [with_advice(suspect, WEBHOOK._replace(policy=policy)) for suspect in examine(entries).suspects]
        return [finding.advice for suspect in suspects for finding in suspect.findings if "change" in finding.advice]

    assert changes(full_policy(max_attempts=3, max_age="1m"))
    assert not changes(full_policy(max_attempts=24, max_age="7d"))
