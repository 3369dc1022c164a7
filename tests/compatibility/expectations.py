"""The source under test, and its intended differences from the recorded sessions."""

from __future__ import annotations

from pathlib import Path

import redrive

SOURCE = Path(redrive.__file__).parents[1]
_WEEKEND = "webhooks were given up after hours, and outlive a weekend now"
IN_DOUBT = "an exception that nobody classified may have come after the effect"
_OF_APPLICATION = "it said the default where the application says otherwise, and its workers follow that"
_TWICE = "[(1, 'retryable', 'handler_error', ()), (2, 'retryable', 'handler_error', ())]"
_SYNC = (
    "[('sync', 'ambiguous', 'handler_error'), ('sync', '%s', 'handler_error'), "
    "('sync', 'permanent', 'payload_invalid')]"
)
_DEAD_CHARGE = "dlv_6770e4p5np6qzqnamxm9s0k0c4"
ON_PURPOSE = {
    "`redrive status -o json`: accepted was 32, and is {'count': 32, 'more': False}": "0.2.0 counts to a bound",
    f"`python orders.py`: its answer[42] was {f'invoice large dead 2 False {_TWICE}'!r}, "
    f"and is {f'invoice large dead 2 True {_TWICE}'!r}": IN_DOUBT,
    f"`python orders.py`: its answer[23] was {_SYNC % 'attempts_exhausted'!r}, "
    f"and is {_SYNC % 'ambiguous'!r}": IN_DOUBT,
    "settings.slots.value was 100, and is 10": _OF_APPLICATION,
    "settings.solo_children.value was None, and is 0": _OF_APPLICATION,
    "origin was 'default', and is 'app shop:app'": _OF_APPLICATION,
    "--key task-7 -o json`: items[0].envelope_version was 1, and is 4": "0.6.0 must not rebuild a captured task",
    "rows.attempt was 2, and is 3": "an imported message's failure is stored as an attempt",
    "rows.foreign_queue was 1, and is 2": "an import also records which queues share the dead-letter queue",
    "rows.maintenance was 0, and is 1": "workers record their ledger's file, which tells the original from a copy",
    "job.lane was 'retry', and is 'fresh'": "a job that stops at a checkpoint keeps its place in the queue",
    "handler was 'django.default', and is 'tasks.export'": "each Django task has its own handler",
    "normal!, low!, by payload, ada, new', and is 'finished, async, high!, by payload, normal!, low!, ada, new'": (
        "a queue's own handler takes turns with the handlers of its tasks"
    ),
    **dict.fromkeys(
        (f"--tenant globex -o json`: {part}[0].state was 'inactive', and is 'failing'" for part in ("items", "totals")),
        "a dead letter that stops a sequence is not inactive",
    ),
    **dict.fromkeys(
        (
            "`python seed.py -o json`: its answer[0].count was 1, and is 2",
            "`python seed.py -o json`: its answer[0].waiting was 1, and is 2",
            "`python seed.py -o json`: its answer[0].blockers gained dead_letters blk_4f31bb13b6395943",
            *(f"health.{part}[1].severity was 'warning', and is 'incident'" for part in ("totals", "blockers")),
            *(f"health.{part}[1].scope was 'tenant', and is 'handler'" for part in ("totals", "blockers")),
            "health.blockers[1].id was 'blk_dddbaaacdc62c5dd', and is 'blk_4f31bb13b6395943'",
            "health.blockers[1].name was 'globex', and is 'charge'",
            "health.blockers[1].command was 'redrive failures --tenant globex', and is \"redrive recover --handler "
            "charge --category rejected --error - --location 'shop.py in charge' --tenant globex\"",
            f"health.blockers[1].delivery was None, and is '{_DEAD_CHARGE}'",
        ),
        "a new dead letter is an incident",
    ),
    "max_attempts was 8, and is 24": _WEEKEND,
    "policy.max_age was 259200000000, and is 604800000000": _WEEKEND,
    "policy_version was '2574771323966617761', and is '2973221980644504153'": _WEEKEND,
    "policy_version was '6929616854522908126', and is '5920154984718602591'": "jobs outlive a night now",
    "policy_version was '8571161615956054111', and is '2480153598966338501'": "an interrupted Django task runs again",
    ' --tenant globex --include-retryable"': "recover_command includes the jobs that their own policy retries",
    **dict.fromkeys(
        (
            "dead_letters.export[0][0].effect was 'none', and is 'in_doubt'",
            "dead_letters.export[0][0].ambiguity was None, and is 'idempotent'",
        ),
        "a job that raised an exception that retry_on excludes may have partly run",
    ),
}
"""What was changed on purpose, as the failing test says it or as that ends, and why."""
