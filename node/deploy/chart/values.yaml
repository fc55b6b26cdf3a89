image:
  repository: shoal
  # By default the chart's appVersion. Quote a tag such as "1.0", which YAML would read as a number.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Pods: at least `owners`. New pods join, and surplus pods hand their keys over. 0 stops the cluster and removes no member:
# start it again with as many pods as before. An upgrade that leaves this value alone keeps what `kubectl scale` or an autoscaler has set.
# To change it after those, Helm 4 needs `--force-conflicts`.
replicas: 3
# Copies of each key. As many pods found the cluster, so keep this value: `shoal replicas` changes the copies later.
owners: 3

# Nodes fit max_memory to the memory limit: 1386MiB for 2Gi. They start a thread for each core of a cpu limit. Without one they start two
# for each requested core, and at least four. `settings: { threads: 16 }` overrides both.
resources:
  requests: { cpu: 500m }
  limits: { memory: 2Gi }

# Any settings of shoal.toml, such as `write_consistency: QUORUM` or `single_slot_databases: [0]`. A change restarts one pod at a time.
#
# The chart sets `cluster_port: 17379`, for Redis clients in cluster mode; "" closes that port. It names the addresses of pods, so its
# clients must run in the cluster, and with TLS check the Service's name. An image before 0.1.6 runs without the port.
settings: {}

# Opens port 26379 of the Service for clients of Redis Sentinel, and port 27379, where pods call themselves one Redis server.
# Sentinel names the addresses of pods, so its clients must run in the cluster, and with TLS check the Service's name.
sentinel: false

# A Secret with the keys `secret`, `password` and `tokens` (the files of SECURITY.md), and `metrics-token` for the
# ServiceMonitor. By default the chart creates one at install. `helm template` and Argo CD need your own, because they would
# create a new one each time.
existingSecret: ""
# A Secret with tls.crt, tls.key and ca.crt turns TLS on. The certificate must contain the name SERVICE.NAMESPACE.svc.
# To demand certificates of clients, add the setting `tls_client_ca_file: /run/shoal/tls/ca.crt`. Probes and Prometheus then show
# the pods' certificate, which must be valid for clients too.
tlsSecret: ""

# The label of Kubernetes nodes that names their zone. Reading it takes a ClusterRole; "" needs none and ignores zones.
zoneLabel: topology.kubernetes.io/zone
# By default the Service spreads clients over all ready pods. PreferSameZone (before Kubernetes 1.34, PreferClose) keeps them in their
# own zone, which saves traffic between zones. Choose it only with at least two pods in each zone: a pod that is cut off from the others
# stays ready, and the clients of its zone need another one to move to.
trafficDistribution: ""
clusterDomain: cluster.local
# Whether the primary addresses of pods are IPv6.
ipv6: false

# Each pod keeps its identity on a volume. Uninstalling deletes the volumes.
#
# Kubernetes lets no upgrade change the volumes of a StatefulSet. To change `storage.size` or `flash` later:
#   1. `kubectl delete statefulset NAME --cascade=orphan`, and upgrade.
#   2. For a new size, also raise the request of each existing PersistentVolumeClaim.
#   3. To add or remove flash, delete the pods one by one from 0 upwards, each once the last is ready again. Until then the
#      StatefulSet updates and replaces no pod.
storage:
  size: 1Gi
  className: ""
  # Keeps the data when all pods stop. Make `size` as large as the memory limit. Pods get 20 s for each GB of it to write their snapshot,
  # and twice that to load it.
  snapshots: false

# A second volume for the values that memory evicts: see MEMORY.md. Take a class of local disks.
flash:
  # The size of the volume; 0 is none. The log takes nine tenths of it, and leaves at least 300 MiB to the file system.
  gibibytes: 0
  className: ""

# A pod that runs `shoal backup --every`. Its volume outlasts the release.
backup:
  # Such as 1h; "" takes no backups.
  every: ""
  keep: 24
  # Room for four backups more than `keep`: the one that is being written, and three from before losses of keys.
  size: 32Gi
  className: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }

# How long a terminating pod waits for Services to stop sending it clients.
preStopSeconds: 5
# Surplus pods hand their keys over one after another, and all must finish within this time. A large volume with snapshots raises it.
terminationGracePeriodSeconds: 600

monitoring:
  # These two need the Prometheus operator.
  serviceMonitor: false
  alerts: false
  # A Secret with the tls.crt and tls.key that Prometheus shows in place of the pods' certificate.
  clientSecret: ""
  # A ConfigMap for Grafana's sidecar.
  dashboard: false
  # Labels that Prometheus and Grafana select these by.
  labels: {}

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: { type: RuntimeDefault }
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
