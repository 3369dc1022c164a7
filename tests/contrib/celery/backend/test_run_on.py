"""The call of ``run_on``, and the calls that need no ledger."""

import pytest
from celery import Celery, group

from redrive import InvalidInput, Redrive
from redrive.contrib.celery import run_on
from redrive.errors import ConfigError

pytestmark = pytest.mark.promise("celery-calls")


@pytest.fixture
def celery(tmp_path):
    """An application whose ledger does not exist, so that any use of it raises."""
    application = Celery("shop", set_as_current=False, fixups=[])
    run_on(application, Redrive(f"sqlite:///{tmp_path}/missing.db"))
    return application


def test_run_on_does_not_load_celerys_configuration(celery):
    assert (celery.configured, celery.finalized) == (False, False)


def test_eager_and_direct_calls_need_no_ledger(celery):
    @celery.task(bind=True, shared=False)
    def export(self, count):
        self.update_state(state="PROGRESS", meta={"done": 0})
        return count + 1

    assert export(1) == export.apply([1]).get() == 2
    celery.conf.update(task_always_eager=True, task_store_eager_result=True)
    export.store_eager_result = True
    assert (export.s(1) | export.s()).delay().get() == 3
    assert group(export.s(1), export.s(2)).delay().get() == [2, 3]
    assert celery.AsyncResult(export.delay(5).id).get() == 6


def test_wrong_arguments_and_a_second_call_are_refused(celery):
    app, other = celery.redrive_bridge.app, Celery(set_as_current=False, fixups=[])
    with pytest.raises(InvalidInput, match="celery_app"):
        run_on(app, other)
    with pytest.raises(InvalidInput, match="sensitive"):
        run_on(other, app, sensitive="yes")
    with pytest.raises(ConfigError, match="already"):
        run_on(other, app)
