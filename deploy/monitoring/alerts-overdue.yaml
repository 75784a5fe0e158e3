# Prometheus alert rules for overdue or failing tasks, entities, partitions and schedules. Load them beside alerts.yaml, and adjust the thresholds.
groups:
  - name: quorate-overdue
    rules:
      - alert: QuorateTaskRunningLong
        expr: max by (namespace, quorate_task_type) (quorate_task_oldest_running_age_seconds) > 1800
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A handler of {{ $labels.quorate_task_type }} has run for {{ $value | humanizeDuration }}. Find it in the dashboard, and limit it with runMs."
      - alert: QuorateTasksUnserved
        expr: |
          max by (namespace, quorate_task_type) (quorate_task_unserved) > 0
          unless on (namespace, quorate_task_type) quorate_task_paused == 1
          unless on (namespace, quorate_task_type) quorate_entity_overdue_seconds
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.quorate_task_type }} has {{ $value }} tasks that no worker claims. `quorate workers` shows whether its workers are missing, paused or unavailable, and why."
      # A waiting task is counted at each check. `for` exceeds the range, so that a short rolling deploy fires nothing.
      - alert: QuorateTaskChangedPath
        expr: sum by (namespace, quorate_task_type) (increase(quorate_task_postponements_total{quorate_task_reason="CHANGED_PATH"}[5m])) > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "Tasks of {{ $labels.quorate_task_type }} wait because the handler no longer follows their stored steps. Roll back, or put the change behind task.patched()."
      - alert: QuorateTasksPostponed
        expr: |
          sum by (namespace, quorate_task_type, quorate_task_reason) (
            increase(quorate_task_postponements_total{quorate_task_reason!~"CHANGED_PATH|ENDPOINT_BUSY"}[5m])
            unless min_over_time(quorate_task_workers_unavailable[5m]) > 0
          ) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Workers cannot run tasks of {{ $labels.quorate_task_type }} ({{ $labels.quorate_task_reason }}). The tasks' status has the cause."
      # Without a task, a worker cannot learn that it has recovered. It therefore counts only while it gives tasks back.
      - alert: QuorateWorkerUnavailable
        expr: |
          sum by (namespace, quorate_task_type, quorate_task_reason) (
            quorate_task_workers_unavailable and increase(quorate_task_postponements_total[3m]) > 0
          ) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} workers of {{ $labels.quorate_task_type }} have stopped claiming tasks ({{ $labels.quorate_task_reason }}). `quorate workers` shows the reason."
      # A step's own retries fail no task. `for` exceeds the range, so that a short burst of failures fires nothing.
      - alert: QuorateStepFailing
        expr: |
          sum by (namespace, quorate_task_type, quorate_step_name) (rate(quorate_step_failures_total[5m]))
            / sum by (namespace, quorate_task_type, quorate_step_name) (
              rate(quorate_step_failures_total[5m]) or rate(quorate_step_successes_total[5m])
            ) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the attempts of the step {{ $labels.quorate_step_name }} in {{ $labels.quorate_task_type }} fail. The dashboard shows the latest error."
      - alert: QuorateEntitiesOverdue
        expr: |
          max by (namespace, quorate_entity_type, quorate_entity_work) (
            quorate_entity_overdue_seconds unless on (namespace, quorate_task_type) quorate_task_paused == 1
          ) > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.quorate_entity_work }} of the entities {{ $labels.quorate_entity_type }} are overdue. Call start() in a process that keeps running, or raise its concurrency."
      # An alarm is retried at least every 5 minutes. `for` exceeds the range, so that a short rolling deploy fires nothing.
      - alert: QuorateEntitiesFailing
        expr: sum by (namespace, quorate_entity_type, quorate_entity_work) (increase(quorate_entity_retries_total[6m])) > 0
        for: 8m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.quorate_entity_work }} of the entities {{ $labels.quorate_entity_type }} keep failing. `quorate incidents` shows a key and its error."
      - alert: QuorateEntityMessagesFailed
        expr: sum by (namespace, quorate_entity_type) (increase(quorate_entity_messages_failed_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Messages to the entities {{ $labels.quorate_entity_type }} have failed, and will not be retried. `quorate incidents` shows a key and its error."
      - alert: QuoratePartitionsFailing
        expr: max by (namespace, quorate_partitions_name) (quorate_partitions_failing) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The handlers of {{ $value }} partitions of {{ $labels.quorate_partitions_name }} keep failing. The dashboard shows their process and error."
      # A handover leaves a partition without an owner for a moment.
      - alert: QuoratePartitionsUnowned
        expr: max by (namespace, quorate_partitions_name) (quorate_partitions_unowned) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.quorate_partitions_name }} have no owner. `quorate partitions list` shows the processes that have joined."
      - alert: QuorateScheduleOverdue
        expr: max by (namespace, quorate_schedule_name) (quorate_schedule_overdue_seconds) > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The schedule {{ $labels.quorate_schedule_name }} was due {{ $value | humanizeDuration }} ago. Run `quorate worker --schedules`, or read the scheduler's warnings."
      - alert: QuorateScheduleMissed
        expr: min by (namespace, quorate_schedule_name, quorate_schedule_reason) (quorate_schedule_last_missed_age_seconds) < 900
        labels: { severity: warning }
        annotations:
          summary: "The schedule {{ $labels.quorate_schedule_name }} dropped a run ({{ $labels.quorate_schedule_reason }}). Check the scheduler and the previous run."
      - alert: QuorateSchedulesUnreadable
        expr: quorate_schedule_unreadable > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read all schedules. Its QUORATE_METRICS warning has the cause."
