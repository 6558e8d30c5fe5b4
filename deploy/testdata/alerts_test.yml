# Input for 'promtool test rules'. A case without exp_alerts expects none.
rule_files: [../alerts.yml]
tests:
  - name: an election, a lost quorum, then the loss of all nodes
    interval: 1m
    input_series:
      - {series: 'orch_raft_leader{job="orch", instance="n1"}', values: 1 0 0 0 0 stale}
      - {series: 'orch_raft_leader{job="orch", instance="n2"}', values: 0 0 1 0 0 stale}
    alert_rule_test:
      - {alertname: NoLeader, eval_time: 1m}
      - {alertname: NoLeader, eval_time: 2m}
      - alertname: NoLeader
        eval_time: 4m
        exp_alerts:
          - exp_labels: {job: orch, severity: critical}
            exp_annotations: {summary: "The cluster has no leader. Start or repair the missing nodes."}
      - {alertname: NoMetrics, eval_time: 9m}
      - alertname: NoMetrics
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No orch node reports metrics. Check the machines and the scrape configuration."}

  - name: services, with a follower that is out of date
    interval: 1m
    input_series:
      - {series: 'orch_raft_leader{job="orch", instance="n1"}', values: 1+0x9}
      - {series: 'orch_raft_leader{job="orch", instance="n2"}', values: 0+0x9}
      - {series: 'orch_service_containers_healthy{job="orch", instance="n1", service="db"}', values: 0+0x9}
      - {series: 'orch_service_containers_desired{job="orch", instance="n1", service="db"}', values: 1+0x9}
      - {series: 'orch_service_containers_healthy{job="orch", instance="n1", service="web"}', values: 1+0x9}
      - {series: 'orch_service_containers_desired{job="orch", instance="n1", service="web"}', values: 2+0x9}
      - {series: 'orch_service_containers_healthy{job="orch", instance="n1", service="stopped"}', values: 0+0x9}
      - {series: 'orch_service_containers_desired{job="orch", instance="n1", service="stopped"}', values: 0+0x9}
      - {series: 'orch_service_containers_healthy{job="orch", instance="n1", service="fine"}', values: 2+0x9}
      - {series: 'orch_service_containers_desired{job="orch", instance="n1", service="fine"}', values: 2+0x9}
      - {series: 'orch_service_containers_healthy{job="orch", instance="n2", service="fine"}', values: 0+0x9}
      - {series: 'orch_service_containers_desired{job="orch", instance="n2", service="fine"}', values: 2+0x9}
      - {series: 'orch_service_containers_healthy{job="orch", instance="n2", service="stopped"}', values: 1+0x9}
      - {series: 'orch_service_containers_desired{job="orch", instance="n2", service="stopped"}', values: 2+0x9}
    alert_rule_test:
      - alertname: ServiceDown
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: orch, severity: critical, service: db}
            exp_annotations: {summary: "db has no healthy container. Run 'orchctl ps'."}
      - {alertname: ServiceDegraded, eval_time: 4m}
      - alertname: ServiceDegraded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: orch, severity: warning, service: web}
            exp_annotations: {summary: "web has too few healthy containers. Run 'orchctl ps'."}

  - name: a busy service does not hide the errors of a quiet one
    interval: 1m
    input_series:
      - {series: 'orch_proxy_requests_total{job="orch", instance="n1", service="web", code="404"}', values: 0+9x9}
      - {series: 'orch_proxy_requests_total{job="orch", instance="n2", service="web", code="502"}', values: 0+1x9}
      - {series: 'orch_proxy_requests_total{job="orch", instance="n1", service="busy", code="200"}', values: 0+9000x9}
      - {series: 'orch_proxy_requests_total{job="orch", instance="n1", service="busy", code="500"}', values: 0+9x9}
    alert_rule_test:
      - alertname: HighErrorRate
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: orch, severity: warning, service: web}
            exp_annotations: {summary: "web fails 10% of its requests. Run 'orchctl logs web'."}

  - name: a container that hangs raises an alert, and long polls that work raise none
    interval: 1m
    input_series:
      - {series: 'orch_proxy_requests_total{job="orch", service="web"}', values: 0+60x9}
      - {series: 'orch_proxy_requests_total{job="orch", service="chat"}', values: 0+60x9}
      - series: 'orch_proxy_long_waits{job="orch", service="web", number="1", outcome="abandoned"}'
        values: 30+0x9
      - series: 'orch_proxy_long_waits{job="orch", service="web", number="1", outcome="answered"}'
        values: 0+0x9
      - series: 'orch_proxy_long_waits{job="orch", service="web", number="2", outcome="abandoned"}'
        values: 0+0x9
      - series: 'orch_proxy_long_waits{job="orch", service="web", number="2", outcome="answered"}'
        values: 60+0x9
      - series: 'orch_proxy_long_waits{job="orch", service="chat", number="1", outcome="abandoned"}'
        values: 30+0x9
      - series: 'orch_proxy_long_waits{job="orch", service="chat", number="1", outcome="answered"}'
        values: 60+0x9
    alert_rule_test:
      - alertname: ClientsGiveUp
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: orch, severity: warning, service: web}
            exp_annotations: {summary: "Clients give up waiting for web. Run 'orchctl status'."}

  - name: one alert for each problem, until it ends
    interval: 1m
    input_series:
      - {series: 'orch_impaired{job="orch", instance="n1", what="node", subject="n3"}', values: 1+0x5 stale}
      - {series: 'orch_impaired{job="orch", instance="n2", what="node", subject="n3"}', values: 1+0x5 stale}
      - {series: 'orch_impaired{job="orch", instance="n1", what="backup", subject="data/copy"}', values: 1+0x9}
      - {series: 'orch_impaired{job="orch", instance="n1", what="disk"}', values: 1+0x9}
      - {series: 'orch_impaired{job="orch", instance="n1", what="restarted"}', values: 1+0x9}
      - {series: 'orch_impaired{job="orch", instance="n1", what="service down", subject="shop"}', values: 1+0x9}
    alert_rule_test:
      - alertname: NodeDead
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: orch, severity: warning, subject: n3}
            exp_annotations: {summary: "Node n3 is dead. Start it, or remove it with 'orchctl node rm'."}
      - {alertname: NodeDead, eval_time: 6m}
      - alertname: BackupOverdue
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: orch, severity: warning, subject: data/copy}
            exp_annotations: {summary: "data/copy is overdue. Run 'orchctl status'."}
      - alertname: Impaired
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: orch, severity: warning, what: disk}
            exp_annotations: {summary: "Problem: disk. Run 'orchctl status' on a node that has it in orch_impaired."}
