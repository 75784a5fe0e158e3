# Prometheus alert rules for Quorate's workers. docs/reference/metrics.md explains them.
# Adjust the thresholds to your workload.
# Every process reports the whole backlog of a type, so gauges are aggregated with max, and counters with sum.
# Load alerts-overdue.yaml too. Its alerts cover the task types of entities, which have quorate_entity_overdue_seconds.
groups:
  - name: quorate-workers
    rules:
      - alert: QuorateBacklogGrowing
        expr: |
          max by (namespace, quorate_task_type) (quorate_task_runnable) > 100
          and max by (namespace, quorate_task_type) (quorate_task_runnable)
            > max by (namespace, quorate_task_type) (quorate_task_runnable offset 5m)
          unless on (namespace, quorate_task_type) quorate_task_paused == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.quorate_task_type }} has {{ $value }} runnable tasks, and the number is rising. Add workers or raise their concurrency."
      - alert: QuorateTasksWaiting
        expr: |
          max by (namespace, quorate_task_type) (quorate_task_oldest_runnable_age_seconds) > 300
          unless on (namespace, quorate_task_type) quorate_task_paused == 1
          unless on (namespace, quorate_task_type) quorate_entity_overdue_seconds
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A task of {{ $labels.quorate_task_type }} has been runnable for {{ $value | humanizeDuration }}. Check its workers with `quorate workers`."
      - alert: QuorateTasksFailing
        expr: |
          sum by (namespace, quorate_task_type) (rate(quorate_task_outcomes_total{quorate_task_outcome="failed"}[10m]))
            / sum by (namespace, quorate_task_type) (rate(quorate_task_outcomes_total{quorate_task_outcome=~"done|failed"}[10m]))
            > 0.05
          unless on (namespace, quorate_task_type) quorate_entity_overdue_seconds
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the tasks of {{ $labels.quorate_task_type }} fail. The dashboard shows their errors."
      - alert: QuorateSessionsLost
        expr: increase(quorate_sessions_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lost a session with its locks and tasks. Look for a blocked event loop or an outage of the store."
      - alert: QuorateBacklogUnreadable
        expr: quorate_queue_unreadable > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot read its backlog. Check the store and the client's permissions."
      - alert: QuorateWorkersDown
        expr: absent(up{job="quorate-worker"} == 1)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No worker can be scraped, so the other alerts cannot fire. Check the workers and their --metrics-host."
