"""``verify`` finds the sequences that a replay of 0.6.0 has reordered."""

import json

import pytest
from tests.compatibility import record
from tests.compatibility.replayed_sequence import replay_sequence

from redrive import Redrive

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("sequence-dead-letters")]


def problems(url):
    with Redrive(url, environment="test") as app:
        app.init()
        return [
            (problem.rule, app.operations.show(problem.delivery).key) for problem in app.operations.verify().problems
        ]


def test_verify_names_the_job_that_overtook_a_replay_of_0_6_0(url, tmp_path):
    record.extract(record.commits()["0.6.0"], tmp_path / "source")
    assert json.loads(record.run(tmp_path / "source", "replayed_sequence", url)) == [0, 3, 1, 2]
    assert problems(url) == [("order", "3")]


def test_same_replay_now_keeps_the_order_and_verifies(url):
    assert replay_sequence(url) == [0, 1, 2, 3]
    assert problems(url) == []
