# Prometheus alerting rules. Scrape every server under the job name "muster".
groups:
  - name: muster
    rules:
      - alert: MusterAgentDown
        expr: up{job="muster"} == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is unreachable. Run bootstrap status on another server."}
      - alert: MusterNoControlPlane
        expr: max by (job, kind) (muster_problem{kind=~"no-control-plane|etcd-no-majority|etcd-full"})
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The Kubernetes API cannot accept writes: {{ $labels.kind }}. Run bootstrap status."}
      - alert: MusterProblem
        expr: max by (job, kind) (muster_problem)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "muster detected a problem: {{ $labels.kind }}. Run bootstrap status."}
      - alert: MusterProbesFailing
        expr: count by (job, path) (muster_probe_targets_failing > 0)
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.path }} probes are failing on {{ $value }} servers. Run bootstrap doctor --cluster."}
      - alert: MusterUpgradeRolledBack
        expr: muster_upgrade_rolled_back == 1
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} rolled back an upgrade ({{ $labels.component }}), so the rollout has stopped on all servers. Run bootstrap status."}
      - alert: MusterUpkeepStuck
        expr: time() - muster_upkeep_state_timestamp_seconds{state="running"} > 2 * 3600
        labels: {severity: warning}
        annotations: {summary: "The {{ $labels.task }} of {{ $labels.instance }} has been running for two hours. Run bootstrap status."}
      - alert: MusterEtcdNearQuota
        expr: muster_etcd_size_bytes / (muster_etcd_quota_bytes > 0) >= 0.8
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "etcd on {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its quota and will reject writes at 100%. Run bootstrap status."}
      - alert: MusterRouterDown
        expr: max by (job, router) (muster_bgp_session_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "No server has a BGP session with {{ $labels.router }}."}
      - alert: MusterLinkAddressUnheld
        expr: max by (job, address) (muster_link_elastic_ip_holder_known) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No control plane holds {{ $labels.address }}. Run bootstrap status."}
      - alert: MusterLinkServiceUnheld
        expr: max by (job) (muster_link_service_addresses_unheld) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Some servers know no holder for the address of a Service. Run bootstrap status."}
      - alert: MusterLinkAddressHeldTwice
        expr: sum by (job, address) (muster_link_address_held) > 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Several servers hold {{ $labels.address }}, so the network is dropping their broadcasts. Run bootstrap status."}
      - alert: MusterLinkAddressConflict
        expr: max by (job, address) (muster_link_address_conflict) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Another host is answering for {{ $labels.address }}. Run bootstrap status for its MAC address."}
      - alert: MusterLinkAddressFlapping
        expr: sum by (job, address) (muster_link_address_recent_failovers) >= 4
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.address }} keeps moving between servers. Run bootstrap status."}
      - alert: MusterCertificateEnds
        expr: muster_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "A certificate on {{ $labels.instance }} expires within three weeks and has not been renewed."}
      - alert: MusterCAEnds
        expr: min by (job) (muster_ca_expiry_timestamp_seconds) - time() < 180 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "A cluster CA expires within six months. Run bootstrap rotate ca."}
      - alert: MusterSnapshotOld
        expr: time() - max by (job) (muster_snapshot_timestamp_seconds < time() + 600) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The newest etcd snapshot is more than two days old."}
      - alert: MusterDrainBlocked
        expr: time() - muster_drain_blocked_timestamp_seconds > 15 * 60
        labels: {severity: warning}
        annotations: {summary: "The drain of {{ $labels.instance }} is blocked. Run bootstrap status to see which pods are blocking it."}
      - alert: MusterSnapshotUploadFailing
        expr: muster_snapshot_upload_failing == 1
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot upload etcd snapshots to S3. Run bootstrap status for details."}
      - alert: MusterKeepsRepairing
        expr: increase(muster_repairs_total[1h]) > 20
        labels: {severity: warning}
        annotations: {summary: "muster is repeatedly recreating a resource ({{ $labels.what }}) on {{ $labels.instance }}. Check what is removing it."}
      - alert: MusterRefusesServers
        expr: increase(muster_refusals_total[15m]) > 0
        labels: {severity: info}
        annotations: {summary: "A server was rejected or is waiting for approval. Run bootstrap status for details."}
