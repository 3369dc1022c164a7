# promtool test rules alerts_test.yml: each alert fires when it should, and stays quiet when it should not.
# "stale" is a missed scrape.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: unclaimed work
    interval: 1m
    input_series:
      - {series: redrive_oldest_due_age_seconds, values: "0+60x12 stale 840+60x6"}
      - {series: redrive_build_info, values: "1x20"}
    alert_rule_test:
      - {alertname: RedriveOldestDueTooOld, eval_time: 8m, exp_alerts: []}
      - alertname: RedriveOldestDueTooOld
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: Work has been due for 15m 0s, and no worker has claimed it.
              action: redrive why
              runbook: docs/reference/metrics.md#redriveoldestduetooold
      - {alertname: RedriveMetricsAbsent, eval_time: 15m, exp_alerts: []}

  - name: one destination is down, one is busy, one is healthy
    interval: 1m
    input_series:
      - series: redrive_attempts_total{handler="webhook", tenant="default", destination="down", outcome="retryable", category="connect"}
        values: "7x60 7+0.1x120"
      - series: redrive_attempts_total{handler="mail", tenant="", destination="", outcome="retryable", category="handler_error"}
        values: "7x60 7+0.1x120"
      - series: redrive_attempts_total{handler="webhook", tenant="default", destination="busy", outcome="retryable", category="http_429"}
        values: "0+9x180"
      - series: redrive_attempts_total{handler="webhook", tenant="default", destination="well", outcome="delivered", category="ok"}
        values: "0+50x180"
      - series: redrive_attempts_total{handler="webhook", tenant="default", destination="well", outcome="retryable", category="http_5xx"}
        values: "0+2x180"
    alert_rule_test:
      - {alertname: RedriveAttemptsWithoutDeliveries, eval_time: 3h, exp_alerts: []}

  - name: a bug in one handler, a customer's outage and two stuck tenants start together, and end after two minutes
    interval: 15s
    input_series:
      - series: redrive_failure_deliveries{kind="handler", state="failing", handler="mail"}
        values: "5+10x8 stale"
      - series: redrive_failure_age_seconds{kind="handler", state="failing", handler="mail"}
        values: "0+15x8 stale"
      - series: redrive_failure_deliveries{kind="destination", state="failing", handler="webhook", tenant="o'neill; rm $(HOME)", destination="crm"}
        values: "1x8 stale"
      - series: redrive_failure_age_seconds{kind="destination", state="failing", handler="webhook", tenant="o'neill; rm $(HOME)", destination="crm"}
        values: "0+15x8 stale"
      - series: redrive_failure_deliveries{kind="tenant", state="failing", tenant="acme"}
        values: "60x8 stale"
      - series: redrive_failure_age_seconds{kind="tenant", state="failing", tenant="acme"}
        values: "0+15x8 stale"
      - series: redrive_failure_deliveries{kind="tenant", state="stuck", tenant="zoe"}
        values: "_x2 9x6 stale"
      - series: redrive_failure_age_seconds{kind="tenant", state="stuck", tenant="zoe"}
        values: "_x2 30+15x6 stale"
    alert_rule_test:
      - {alertname: RedriveHandlerFailing, eval_time: 0s, exp_alerts: []}
      - {alertname: RedriveDestinationFailing, eval_time: 0s, exp_alerts: []}
      - {alertname: RedriveTenantStuck, eval_time: 0s, exp_alerts: []}
      - alertname: RedriveHandlerFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, kind: handler, state: failing, handler: mail}
            exp_annotations:
              summary: Handler mail is failing, with 45 waiting or dead.
              action: redrive failures
              runbook: docs/reference/metrics.md#redrivehandlerfailing
      - alertname: RedriveDestinationFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: ticket, kind: destination, state: failing, handler: webhook, tenant: o'neill; rm $(HOME), destination: crm}
            exp_annotations:
              summary: Destination crm of tenant o'neill; rm $(HOME) is failing, with 1 waiting or dead.
              action: redrive failures --tenant='o'\''neill; rm $(HOME)'
              runbook: docs/reference/metrics.md#redrivedestinationfailing
      - alertname: RedriveTenantStuck
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: page, kind: tenant, state: failing, tenant: acme}
            exp_annotations:
              summary: Tenant acme is failing, with 60 waiting or dead.
              action: redrive failures --tenant='acme'
              runbook: docs/reference/metrics.md#redrivetenantstuck
          - exp_labels: {severity: page, kind: tenant, state: stuck, tenant: zoe}
            exp_annotations:
              summary: Tenant zoe is stuck, with 9 waiting or dead.
              action: redrive failures --tenant='zoe'
              runbook: docs/reference/metrics.md#redrivetenantstuck
      - {alertname: RedriveHandlerFailing, eval_time: 5m, exp_alerts: []}
      - {alertname: RedriveDestinationFailing, eval_time: 5m, exp_alerts: []}
      - {alertname: RedriveTenantStuck, eval_time: 5m, exp_alerts: []}

  - name: a brief fault, a paused and a recovered handler, and a single broken job
    interval: 1m
    input_series:
      - series: redrive_failure_deliveries{kind="destination", state="failing", handler="webhook", tenant="acme", destination="crm"}
        values: "200 stale"
      - series: redrive_failure_age_seconds{kind="destination", state="failing", handler="webhook", tenant="acme", destination="crm"}
        values: "4 stale"
      - series: redrive_failure_deliveries{kind="handler", state="paused", handler="mail"}
        values: "90x20"
      - series: redrive_failure_age_seconds{kind="handler", state="paused", handler="mail"}
        values: "600+60x20"
      - series: redrive_failure_deliveries{kind="handler", state="recovered", handler="sync"}
        values: "90x20"
      - series: redrive_failure_age_seconds{kind="handler", state="recovered", handler="sync"}
        values: "600+60x20"
      - series: redrive_failure_deliveries{kind="handler", state="failing", handler="bill"}
        values: "1x20"
      - series: redrive_failure_age_seconds{kind="handler", state="failing", handler="bill"}
        values: "30+60x20"
    alert_rule_test:
      - {alertname: RedriveDestinationFailing, eval_time: 1m, exp_alerts: []}
      - {alertname: RedriveHandlerFailing, eval_time: 14m, exp_alerts: []}
      - alertname: RedriveHandlerFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page, kind: handler, state: failing, handler: bill}
            exp_annotations:
              summary: Handler bill is failing, with 1 waiting or dead.
              action: redrive failures
              runbook: docs/reference/metrics.md#redrivehandlerfailing

  - name: a forgotten dead letter, and a backlog that no worker counts
    interval: 1m
    input_series:
      - {series: 'redrive_open_dead_letter_age_seconds{by="tenant", tenant="acme"}', values: "86000+60x30"}
      - {series: 'redrive_open_dead_letter_age_seconds{by="tenant", tenant="zoe"}', values: "0+60x30"}
      - {series: 'redrive_open_dead_letter_age_seconds{by="handler", handler="mail"}', values: "86000+60x30"}
      - {series: redrive_failures_complete, values: "1x5 0x25"}
    alert_rule_test:
      - {alertname: RedriveDeadLettersOld, eval_time: 10m, exp_alerts: []}
      - alertname: RedriveDeadLettersOld
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, by: tenant, tenant: acme}
            exp_annotations:
              summary: Tenant acme has a dead letter that has been open for over a day.
              action: redrive failures --tenant='acme'
              runbook: docs/reference/metrics.md#redrivedeadlettersold
      - {alertname: RedriveFailuresIncomplete, eval_time: 15m, exp_alerts: []}
      - alertname: RedriveFailuresIncomplete
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: Only part of the backlog is examined for failures, so alerts about them may be missing.
              action: redrive worker list
              runbook: docs/reference/metrics.md#redrivefailuresincomplete

  - name: attempts rise, and nothing new is delivered
    interval: 1m
    input_series:
      - series: redrive_attempts_total{handler="mail", tenant="", destination="", outcome="retryable", category="handler_error"}
        values: "0+10x120"
      - series: redrive_attempts_total{handler="sync", tenant="", destination="", outcome="delivered", category="receiver_duplicate"}
        values: "0+20x120"
      - series: redrive_attempts_total{handler="sync", tenant="", destination="", outcome="delivered", category="ok"}
        values: "0+1x120"
      - series: redrive_attempts_total{handler="report", tenant="", destination="", outcome="delivered", category="ok"}
        values: "0+10x120"
      - series: redrive_attempts_total{handler="report", tenant="", destination="", outcome="retryable", category="handler_error"}
        values: "0+10x120"
    alert_rule_test:
      - alertname: RedriveAttemptsWithoutDeliveries
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: page, handler: mail}
            exp_annotations:
              summary: 600 attempts for mail in the last hour, and fewer than 10% delivered anything new.
              action: redrive doctor
              runbook: docs/reference/metrics.md#redriveattemptswithoutdeliveries
          - exp_labels: {severity: page, handler: sync}
            exp_annotations:
              summary: 1.26k attempts for sync in the last hour, and fewer than 10% delivered anything new.
              action: redrive doctor
              runbook: docs/reference/metrics.md#redriveattemptswithoutdeliveries

  - name: new dead letters during a replay
    interval: 1m
    input_series:
      - {series: redrive_dead_letters_total, values: "100x60 100+1x60 160x120"}
      - {series: 'redrive_deliveries{disposition="dead"}', values: "100x60 100-1x60 40x120"}
    alert_rule_test:
      - {alertname: RedriveDeadLettersGrowing, eval_time: 1h, exp_alerts: []}
      - alertname: RedriveDeadLettersGrowing
        eval_time: 121m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 60 deliveries were dead-lettered in the last hour.
              action: redrive dead count
              runbook: docs/reference/metrics.md#redrivedeadlettersgrowing
      - {alertname: RedriveDeadLettersGrowing, eval_time: 4h, exp_alerts: []}

  - name: expected dead letters, and later an incident
    interval: 1m
    input_series:
      - {series: redrive_dead_letters_total, values: "0+1x180"}
      - {series: 'redrive_blockers{code="dead_letters", severity="info", scope="handler"}', values: "1x180"}
      - {series: 'redrive_blockers{code="dead_letters", severity="incident", scope="all"}', values: "_x100 1x80"}
    alert_rule_test:
      - {alertname: RedriveDeadLettersGrowing, eval_time: 90m, exp_alerts: []}
      - alertname: RedriveDeadLettersGrowing
        eval_time: 2h
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 60 deliveries were dead-lettered in the last hour.
              action: redrive dead count
              runbook: docs/reference/metrics.md#redrivedeadlettersgrowing

  - name: pauses that were forgotten
    interval: 1m
    input_series:
      - {series: 'redrive_destination_paused{tenant="default", destination="acme", why="paused"}', values: "1x800 stale 1x800"}
      - {series: 'redrive_pauses{over="all"}', values: "0x60 1x50 stale 1x48 0x1600"}
      - {series: 'redrive_pauses{over="tenant"}', values: "1x1600"}
    alert_rule_test:
      - {alertname: RedriveDestinationPausedTooLong, eval_time: 23h, exp_alerts: []}
      - alertname: RedriveDestinationPausedTooLong
        eval_time: 25h
        exp_alerts:
          - exp_labels: {severity: ticket, tenant: default, destination: acme, why: paused}
            exp_annotations:
              summary: acme of tenant default has been paused for a day.
              action: redrive why --destination='acme' --tenant='default'
              runbook: docs/reference/metrics.md#redrivedestinationpausedtoolong
      - {alertname: RedriveEverythingPaused, eval_time: 1h, exp_alerts: []}
      - alertname: RedriveEverythingPaused
        eval_time: 130m
        exp_alerts:
          - exp_labels: {severity: page, over: all}
            exp_annotations:
              summary: All work has been paused for an hour.
              action: redrive status
              runbook: docs/reference/metrics.md#redriveeverythingpaused
      - {alertname: RedriveEverythingPaused, eval_time: 3h, exp_alerts: []}

  - name: a halted replay
    interval: 1m
    input_series:
      - {series: 'redrive_releases{state="halted"}', values: "0x10 1x12 stale 1x16"}
      - {series: 'redrive_releases{state="releasing"}', values: "1x40"}
    alert_rule_test:
      - {alertname: RedriveReleaseHalted, eval_time: 20m, exp_alerts: []}
      - alertname: RedriveReleaseHalted
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, state: halted}
            exp_annotations:
              summary: A replay was halted, manually or because too many deliveries failed again.
              action: redrive replay list
              runbook: docs/reference/metrics.md#redrivereleasehalted

  - name: a queue that is paused, and later cannot be consumed
    interval: 1m
    input_series:
      - {series: 'redrive_blockers{code="not_consumed", severity="warning", scope="handler"}', values: "1x20 stale"}
      - {series: 'redrive_blockers{code="not_consumed", severity="incident", scope="handler"}', values: "_x25 1x15"}
    alert_rule_test:
      - {alertname: RedriveQueueNotConsumed, eval_time: 20m, exp_alerts: []}
      - alertname: RedriveQueueNotConsumed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: page, code: not_consumed, scope: handler}
            exp_annotations:
              summary: Workers do not consume or import a broker's queue, or have rejected its messages.
              action: redrive status
              runbook: docs/reference/metrics.md#redrivequeuenotconsumed

  - name: incidents that leave no due or failed delivery
    interval: 1m
    input_series:
      - {series: 'redrive_blocker_age_seconds{code="schedule_stuck", severity="incident", scope="schedule"}', values: "0+60x20"}
      - {series: 'redrive_blocker_age_seconds{code="hanging", severity="incident", scope="handler"}', values: "0+60x14 stale 960+60x4"}
      - {series: 'redrive_blocker_age_seconds{code="paused", severity="warning", scope="handler"}', values: "0+60x20"}
      - {series: 'redrive_blocker_age_seconds{code="dead_letters", severity="incident", scope="handler"}', values: "0+60x20"}
      # A fleet that scales to zero often has no worker for a few seconds.
      - {series: 'redrive_blocker_age_seconds{code="no_worker", severity="incident", scope="all"}', values: "10x20"}
    alert_rule_test:
      - {alertname: RedriveIncident, eval_time: 10m, exp_alerts: []}
      - alertname: RedriveIncident
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, code: schedule_stuck, scope: schedule}
            exp_annotations:
              summary: An incident with the code schedule_stuck has lasted for 20m 0s.
              action: redrive status
              runbook: docs/reference/metrics.md#redriveincident
          - exp_labels: {severity: page, code: hanging, scope: handler}
            exp_annotations:
              summary: An incident with the code hanging has lasted for 20m 0s.
              action: redrive status
              runbook: docs/reference/metrics.md#redriveincident

  - name: workers that die
    interval: 1m
    input_series:
      - {series: redrive_leases_expired_total, values: "3x30 3+1x30"}
    alert_rule_test:
      - {alertname: RedriveLeasesExpiring, eval_time: 30m, exp_alerts: []}
      - alertname: RedriveLeasesExpiring
        eval_time: 1h
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: Workers crashed or lost the database during 15 attempts in the last 15 minutes.
              action: redrive worker list
              runbook: docs/reference/metrics.md#redriveleasesexpiring

  - name: a stalled scheduler
    interval: 1m
    input_series:
      - {series: redrive_scheduler_last_tick_timestamp_seconds, values: "0+60x10 600x11 stale 600x7"}
    alert_rule_test:
      - {alertname: RedriveSchedulerStalled, eval_time: 10m, exp_alerts: []}
      - alertname: RedriveSchedulerStalled
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: A schedule was due 15m 0s ago and has not been processed.
              action: redrive schedule list
              runbook: docs/reference/metrics.md#redriveschedulerstalled

  - name: missing metrics
    interval: 1m
    input_series:
      - {series: redrive_build_info, values: "1x10"}
    alert_rule_test:
      - {alertname: RedriveMetricsAbsent, eval_time: 10m, exp_alerts: []}
      - alertname: RedriveMetricsAbsent
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: Metrics from redrive are missing, so its other alerts cannot fire.
              action: redrive status
              runbook: docs/reference/metrics.md#redrivemetricsabsent

  - name: a policy without a complete sweep, beside a healthy one and an idle one
    interval: 5m
    input_series:
      - {series: 'redrive_sweep_overdue_rows{policy="notes"}', values: "40x400 stale 40x200"}
      - {series: 'redrive_sweep_last_complete_timestamp_seconds{policy="notes"}', values: "0x602"}
      - {series: 'redrive_sweep_overdue_rows{policy="healthy"}', values: "40x602"}
      - {series: 'redrive_sweep_last_complete_timestamp_seconds{policy="healthy"}', values: "0x300 90000x302"}
      - {series: 'redrive_sweep_overdue_rows{policy="idle"}', values: "0x602"}
      - {series: 'redrive_sweep_last_complete_timestamp_seconds{policy="idle"}', values: "0x602"}
    alert_rule_test:
      - {alertname: RedriveSweepOverdue, eval_time: 47h, exp_alerts: []}
      - alertname: RedriveSweepOverdue
        eval_time: 49h
        exp_alerts:
          - exp_labels: {severity: ticket, policy: notes}
            exp_annotations:
              summary: Policy notes has 40 overdue rows and no recent complete sweep.
              action: redrive sweep list notes
              runbook: docs/reference/metrics.md#redrivesweepoverdue

  - name: a swept database that cannot be read
    interval: 1m
    input_series:
      - {series: 'redrive_sweep_metrics_up{policy="notes"}', values: "1x10 0x40"}
    alert_rule_test:
      - {alertname: RedriveSweepMetricsDown, eval_time: 30m, exp_alerts: []}
      - alertname: RedriveSweepMetricsDown
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: ticket, policy: notes}
            exp_annotations:
              summary: The overdue rows of policy notes cannot be counted.
              action: redrive sweep check notes
              runbook: docs/reference/metrics.md#redrivesweepmetricsdown

  - name: a sudden outage, beside old failures, an expired series and a healthy environment
    interval: 1m
    input_series:
      - {series: 'redrive_workers{job="live"}', values: "1x75 stale 1x80"}
      - {series: 'redrive_workers{job="staging"}', values: "1x157"}
      - series: redrive_attempts_total{job="live", handler="webhook", destination="crm", outcome="delivered", category="ok"}
        values: "900x75 stale 900x80"
      - series: redrive_attempts_total{job="live", handler="webhook", destination="crm", outcome="permanent", category="http_4xx"}
        values: "_x70 200x5 stale 200x80"
      - series: redrive_attempts_total{job="live", handler="webhook", destination="old", outcome="permanent", category="http_4xx"}
        values: "500x75 stale 500x80"
      - series: redrive_attempts_total{job="live", handler="webhook", destination="expired", outcome="permanent", category="http_4xx"}
        values: "500x65 stale"
      - series: redrive_attempts_total{job="staging", handler="webhook", destination="crm", outcome="delivered", category="ok"}
        values: "0+100x157"
    alert_rule_test:
      - alertname: RedriveAttemptsWithoutDeliveries
        eval_time: 86m
        exp_alerts:
          - exp_labels: {severity: page, job: live, handler: webhook}
            exp_annotations:
              summary: 200 attempts for webhook in the last hour, and fewer than 10% delivered anything new.
              action: redrive doctor
              runbook: docs/reference/metrics.md#redriveattemptswithoutdeliveries
      - {alertname: RedriveAttemptsWithoutDeliveries, eval_time: 135m, exp_alerts: []}

  - name: one environment disappears while another is redeployed
    interval: 1m
    input_series:
      - {series: 'redrive_build_info{environment="production", instance="a"}', values: "1x10 stale"}
      - {series: 'redrive_build_info{environment="staging", instance="b", version="1"}', values: "1x10 stale"}
      - {series: 'redrive_build_info{environment="staging", instance="c", version="2"}', values: "_x12 1x20"}
    alert_rule_test:
      - alertname: RedriveMetricsAbsent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, environment: production}
            exp_annotations: &absent
              summary: Metrics from redrive are missing, so its other alerts cannot fire.
              action: redrive status
              runbook: docs/reference/metrics.md#redrivemetricsabsent

  - name: an exporter that was never scraped
    interval: 1m
    alert_rule_test:
      - alertname: RedriveMetricsAbsent
        eval_time: 6m
        exp_alerts:
          - {exp_labels: {severity: page}, exp_annotations: *absent}
