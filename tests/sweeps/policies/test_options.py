"""Retention policies as files say them: what is accepted, and what a mistake is told."""

from typing import Any

import pytest

from redrive.domain.units import DAY
from redrive.errors import InvalidInput
from redrive.sweeps.policies.options import parse_policies
from redrive.sweeps.policies.policy import with_shared_sources

NOTES = {"table": "crm.note", "tenant": "tenant_id", "age": "created_at", "keep": "7y", "holds": False}


def test_policy_version_changes_with_the_retention_period_but_not_with_tuning_options() -> None:
    policy = parse_policies({"notes": NOTES})["notes"]
    assert (policy.table, policy.key, policy.keep_us, policy.holds) == ("crm.note", "id", 7 * 366 * DAY, None)
    longer_policy = parse_policies({"notes": {**NOTES, "keep": "8y"}})["notes"]
    assert policy.version != longer_policy.version
    tuning = {"batch": 7, "lock_timeout": "2s", "statement_timeout": "1m", "tenants": {"table": "a", "column": "id"}}
    tuned_policy = parse_policies({"notes": {**NOTES, **tuning}})["notes"]
    assert (tuned_policy.version, tuned_policy.lock_timeout, tuned_policy.statement_timeout) == (
        policy.version,
        2000,
        60_000,
    )


def test_a_policys_version_is_the_same_in_every_release() -> None:
    """Receipts have it. It depends on where other policies find holds, too."""
    holds = {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"}
    lines = {"table": "line", "holds": {"table": "line_hold", "object": "line_id"}}
    config = {
        "alone": {**NOTES, "table": "mail"},
        "notes": {**NOTES, "holds": holds, "children": [{"table": "crm.line", "column": "note_id"}]},
        "customers": {**NOTES, "holds": {**holds, "names": "customer_id"}, "database": "env:CRM"},
        "lines": {**NOTES, **lines, "age": "at", "unit": "ms", "anonymise": ["text"]},
    }
    policies = with_shared_sources(parse_policies(config))
    assert {name: policy.version for name, policy in policies.items()} == {
        "alone": "eb1f65f93049",
        "notes": "3fbca54dd66a",
        "customers": "ee35246af2c0",
        "lines": "7f5ec2c461f2",
    }


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"holds": None}, "holds must"),
        ({"table": "note; DROP TABLE note"}, "table is not a valid name"),
        ({"age": "created_at, id"}, "age is not a valid name"),
        ({"tenant": "crm.tenant_id"}, "tenant is not a valid name"),
        ({"keep": "5min"}, "keep must"),
        ({"keeps": "5m"}, "cleanup.notes: keeps is not a setting"),
        ({"holds": {"table": "hold", "objects": "x"}}, "holds.objects is not a setting"),
        ({"holds": {"table": "hold", "object": "x", "relased": "y"}}, "holds.relased is not a setting"),
        ({"batch": 0}, "batch must be a whole number from 1 to 5,000"),
        ({"lock_timeout": "1h"}, "lock_timeout must be from 1 ms to 10 minutes"),
        ({"unit": "minutes"}, "unit must be one of: s, ms, us"),
        ({"children": [{"table": "line"}]}, "children must be a list"),
        ({"anonymise": "mail"}, "anonymise must be a list"),
        ({"function": "shop:archive"}, "function must be a Python function"),
        ({"divide": "shop:by_year"}, "divide must be a Python function"),
        ({"tenants": "agency"}, "tenants must"),
        ({"tenants": {"table": "agency", "column": "a b"}}, "tenants.column is not a valid name"),
        ({"function": print, "anonymise": ["mail"]}, "function cannot be combined"),
        ({"holds": []}, "holds must"),
        ({"holds": {"table": "hold"}}, "holds must"),
        ({"where": " "}, "where must"),
        ({"key": ["id", "id"]}, "key lists"),
        ({"max_share": 20}, "max_share must"),
        ({"expires": "expires_at"}, "age and expires"),
        ({"tenant": False, "holds": {"table": "hold", "tenant": "org"}}, "tenant = false"),
        ({"tenants": {"table": "org", "column": "id", "keep": "months"}}, "tenants.unit"),
        ({"soft_delete": "gone", "children": [{"table": "a", "column": "b"}]}, "soft_delete cannot"),
        ({"health": {"query": 1}}, "health.query must be text"),
    ],
)
def test_invalid_option_is_named_in_the_error(change: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidInput) as raised:
        parse_policies({"notes": {**NOTES, **change}})
    assert message in raised.value.message


def test_policy_name_cannot_contain_a_colon() -> None:
    with pytest.raises(InvalidInput, match="colon"):
        parse_policies({"crm:notes": NOTES})


def test_cleanup_policy_must_specify_its_legal_holds_option() -> None:
    with pytest.raises(InvalidInput, match=r"cleanup\.notes: holds is missing") as raised:
        parse_policies({"notes": {name: value for name, value in NOTES.items() if name != "holds"}})
    assert raised.value.hint is not None


def test_cleanup_policy_hash_is_the_same_for_equal_periods_in_other_units_and_ignores_max_share_option() -> None:
    years, months = (
        parse_policies({"notes": {**NOTES, **change}})["notes"] for change in ({}, {"keep": "84mo", "max_share": "20%"})
    )
    assert (months.version, months.subject, months.max_share) == (years.version, years.subject, 0.2)


@pytest.mark.parametrize(
    "option",
    [
        {"where": "note = 'a; b'"},
        {"holds": {"column": "legal_hold"}},
        {"soft_delete": "deleted_at"},
        {"tenants": {"table": "org", "column": "id", "keep": "days", "unit": "d"}},
    ],
)
def test_sweep_cannot_continue_under_a_policy_that_lost_an_option_since_the_sweep_began(option: dict[str, Any]) -> None:
    original, current = (parse_policies({"notes": {**NOTES, **change}})["notes"] for change in (option, {}))
    assert (
        original.may_do(original.subject),
        current.may_do(original.subject),
        current.version == original.version,
    ) == (
        True,
        False,
        False,
    )
