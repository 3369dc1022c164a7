# Prometheus alert rules for redrive. Each alert has a first command to run (action) and a runbook.
# Add this file to rule_files, and test it with: promtool test rules alerts_test.yml
# The template "q" shell-quotes names, which are user input.
# Gauges are read with last_over_time(), so that a missed scrape does not reset an alert.
groups:
  - name: redrive
    rules:
      # Attempts in the last hour. increase() ignores a new series' first value, which may be a whole outage.
      # A series is new if some scrape in this hour lacked it (every scrape has redrive_workers) and it did not exist before.
      - record: redrive:attempts:increase1h
        expr: |
          (
            max_over_time(redrive_attempts_total[1h])
            and count_over_time(redrive_attempts_total[1h])
              < ignoring (handler, tenant, destination, outcome, category) group_left count_over_time(redrive_workers[1h])
            unless last_over_time(redrive_attempts_total[1h] offset 1h)
          )
          or increase(redrive_attempts_total[1h])

      - alert: RedriveOldestDueTooOld
        expr: last_over_time(redrive_oldest_due_age_seconds[5m]) > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Work has been due for {{ $value | humanizeDuration }}, and no worker has claimed it.
          action: redrive why
          runbook: docs/reference/metrics.md#redriveoldestduetooold

      - alert: RedriveAttemptsWithoutDeliveries
        expr: |
          sum without (tenant, destination, outcome, category) (redrive:attempts:increase1h) > 100
          and 10 * (
            sum without (tenant, destination, outcome, category) (
              redrive:attempts:increase1h{outcome=~"delivered|no_op", category!="receiver_duplicate"}
            )
            or 0 * sum without (tenant, destination, outcome, category) (redrive:attempts:increase1h)
          )
          < sum without (tenant, destination, outcome, category) (redrive:attempts:increase1h)
        for: 15m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ $value | humanize }} attempts for {{ $labels.handler }} in the last hour, and fewer than 10%
            delivered anything new.
          action: redrive doctor
          runbook: docs/reference/metrics.md#redriveattemptswithoutdeliveries

      - alert: RedriveDeadLettersGrowing
        expr: |
          increase(redrive_dead_letters_total[1h]) > 10
          unless ignoring(code, severity, scope) (
            redrive_blockers{code="dead_letters", severity="info", scope=~"handler|destination"} > 0
            unless ignoring(severity, scope) redrive_blockers{code="dead_letters", severity="incident"} > 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanize }} deliveries were dead-lettered in the last hour."
          action: redrive dead count
          runbook: docs/reference/metrics.md#redrivedeadlettersgrowing

      - alert: RedriveDeadLettersOld
        expr: last_over_time(redrive_open_dead_letter_age_seconds{by="tenant"}[5m]) > 86400
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Tenant {{ $labels.tenant }} has a dead letter that has been open for over a day.
          action: >-
            redrive failures {{ define "q" }}'{{ reReplaceAll "'" "'\\''" . }}'{{- end }}--tenant={{ template "q" $labels.tenant }}
          runbook: docs/reference/metrics.md#redrivedeadlettersold

      - alert: RedriveFailuresIncomplete
        expr: last_over_time(redrive_failures_complete[5m]) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: Only part of the backlog is examined for failures, so alerts about them may be missing.
          action: redrive worker list
          runbook: docs/reference/metrics.md#redrivefailuresincomplete

      - alert: RedriveDestinationPausedTooLong
        expr: last_over_time(redrive_destination_paused[5m]) == 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.destination }} of tenant {{ $labels.tenant }} has been {{ $labels.why }} for a day."
          action: >-
            redrive why {{ define "q" }}'{{ reReplaceAll "'" "'\\''" . }}'{{- end }}--destination={{ template "q" $labels.destination }}{{ with $labels.tenant }} --tenant={{ template "q" . }}{{- end }}
          runbook: docs/reference/metrics.md#redrivedestinationpausedtoolong

      - alert: RedriveEverythingPaused
        expr: last_over_time(redrive_pauses{over="all"}[5m]) > 0
        for: 1h
        labels: {severity: page}
        annotations:
          summary: All work has been paused for an hour.
          action: redrive status
          runbook: docs/reference/metrics.md#redriveeverythingpaused

      - alert: RedriveReleaseHalted
        expr: last_over_time(redrive_releases{state="halted"}[5m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: A replay was halted, manually or because too many deliveries failed again.
          action: redrive replay list
          runbook: docs/reference/metrics.md#redrivereleasehalted

      - alert: RedriveQueueNotConsumed
        expr: last_over_time(redrive_blockers{code="not_consumed", severity="incident"}[5m]) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: Workers do not consume or import a broker's queue, or have rejected its messages.
          action: redrive status
          runbook: docs/reference/metrics.md#redrivequeuenotconsumed

      # Other rules report the excluded codes.
      - alert: RedriveIncident
        expr: |
          last_over_time(redrive_blocker_age_seconds{severity="incident", code!~"failing|dead_letters|not_consumed"}[3m]) > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: An incident with the code {{ $labels.code }} has lasted for {{ $value | humanizeDuration }}.
          action: redrive status
          runbook: docs/reference/metrics.md#redriveincident

      - alert: RedriveLeasesExpiring
        expr: increase(redrive_leases_expired_total[15m]) > 5
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Workers crashed or lost the database during {{ $value | humanize }} attempts in the last 15 minutes.
          action: redrive worker list
          runbook: docs/reference/metrics.md#redriveleasesexpiring

      - alert: RedriveSchedulerStalled
        expr: time() - last_over_time(redrive_scheduler_last_tick_timestamp_seconds[5m]) > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: A schedule was due {{ $value | humanizeDuration }} ago and has not been processed.
          action: redrive schedule list
          runbook: docs/reference/metrics.md#redriveschedulerstalled

      - alert: RedriveSweepOverdue
        expr: |
          last_over_time(redrive_sweep_overdue_rows[15m]) > 0
          and time() - last_over_time(redrive_sweep_last_complete_timestamp_seconds[15m]) > 86400
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: Policy {{ $labels.policy }} has {{ $value | humanize }} overdue rows and no recent complete sweep.
          action: redrive sweep list {{ $labels.policy }}
          runbook: docs/reference/metrics.md#redrivesweepoverdue

      - alert: RedriveSweepMetricsDown
        expr: last_over_time(redrive_sweep_metrics_up[15m]) == 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: The overdue rows of policy {{ $labels.policy }} cannot be counted.
          action: redrive sweep check {{ $labels.policy }}
          runbook: docs/reference/metrics.md#redrivesweepmetricsdown

      # Each environment seen in the last week is checked separately.
      - alert: RedriveMetricsAbsent
        expr: |
          max by (job, environment) (last_over_time(redrive_build_info[7d]))
          unless max by (job, environment) (redrive_build_info)
          or absent_over_time(redrive_build_info[7d])
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Metrics from redrive are missing, so its other alerts cannot fire.
          action: redrive status
          runbook: docs/reference/metrics.md#redrivemetricsabsent

  # redrive has already told these failures from transient ones, so the rules do not wait.
  - name: redrive-failures
    interval: 10s
    rules:
      - alert: RedriveHandlerFailing
        expr: |
          last_over_time(redrive_failure_deliveries{kind="handler", state="failing"}[2m])
          and last_over_time(redrive_failure_age_seconds[2m]) >= 30
          and (last_over_time(redrive_failure_deliveries[2m]) >= 5 or last_over_time(redrive_failure_age_seconds[2m]) >= 900)
        for: 0s
        labels: {severity: page}
        annotations:
          summary: Handler {{ $labels.handler }} is failing, with {{ $value | humanize }} waiting or dead.
          action: redrive failures
          runbook: docs/reference/metrics.md#redrivehandlerfailing

      - alert: RedriveDestinationFailing
        expr: |
          last_over_time(redrive_failure_deliveries{kind="destination", state="failing"}[2m])
          and last_over_time(redrive_failure_age_seconds[2m]) >= 30
        for: 0s
        labels: {severity: ticket}
        annotations:
          summary: >-
            Destination {{ $labels.destination }} of tenant {{ $labels.tenant }} is failing, with
            {{ $value | humanize }} waiting or dead.
          action: >-
            redrive failures {{ define "q" }}'{{ reReplaceAll "'" "'\\''" . }}'{{- end }}--tenant={{ template "q" $labels.tenant }}
          runbook: docs/reference/metrics.md#redrivedestinationfailing

      - alert: RedriveTenantStuck
        expr: |
          last_over_time(redrive_failure_deliveries{kind="tenant", state=~"failing|stuck"}[2m])
          and last_over_time(redrive_failure_age_seconds[2m]) >= 30
        for: 0s
        labels: {severity: page}
        annotations:
          summary: Tenant {{ $labels.tenant }} is {{ $labels.state }}, with {{ $value | humanize }} waiting or dead.
          action: >-
            redrive failures {{ define "q" }}'{{ reReplaceAll "'" "'\\''" . }}'{{- end }}--tenant={{ template "q" $labels.tenant }}
          runbook: docs/reference/metrics.md#redrivetenantstuck
