# Quorate is in no public registry: build deploy/Dockerfile and push the image to yours.
image:
  repository: quorate
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Prefix of object names, up to 45 characters. Default: RELEASE-quorate, or RELEASE if it contains "quorate".
fullnameOverride: ""

# The initial number of members: 1, 3, 5 or 7. Fixed at installation, like clusterDomain and tls.enabled.
replicas: 3
# The number of pods after adding or removing members as docs/cluster/kubernetes.md describes: 1 to 7. Default: replicas.
members: null
clusterDomain: cluster.local
# Use "[::]" on IPv6 clusters.
listenAddress: 0.0.0.0

# With "existing", a member whose volume is empty never bootstraps a cluster. The chart records that by itself once a member is ready.
# Changing it restarts no pod.
clusterState: new
# A new install runs a Job that makes that record. Turn it off if you may not create a Role, and then set clusterState=existing yourself.
bootstrapJob: true

# An upgrade is refused if restarting a pod would cost the cluster its quorum. This allows it in one revision, which the error names.
allowOutageInRevision: 0

# Allow three times the sum of these two, plus 192 MiB in memory and plus 512 MB in storage.
quotaBackendBytes: 536870912
historyBudgetBytes: 67108864
# Whether to pass those two to the members: always, never or auto. Without them, the memory limit bounds the data.
# auto leaves them out if they do not fit that limit on a first install, or when an upgrade lowers it. helm template always passes them for auto.
# Flags that were left out stay out when you raise the limit. An upgrade keeps a quota above 2 GiB if the limit is still above 3 GiB.
# An install fails if it would pass values that do not fit, as auto does over existing claims, unless clusterState is "existing".
# A historyBudgetBytes of 0 is always passed.
quotaFlags: auto
resources:
  requests: { cpu: 250m, memory: 2Gi }
  limits: { memory: 2Gi }
# To change these later, see "Growing the volumes" in docs/cluster/kubernetes.md.
storage:
  size: 8Gi
  # Default: the cluster's default class.
  className: ""

# A new install must set this or tls.enabled. Without TLS, any pod that reaches the members can read and write all keys.
insecure: false
# Mutual TLS for clients and peers. Each Secret has the keys ca.crt, tls.crt and tls.key.
tls:
  enabled: false
  serverSecret: ""
  peerSecret: ""
  # The CN of the peer certificate. It keeps clients of the same CA off the peer port. The default is that of quorate certs.
  peerCommonName: quorate-member
  # For the jobs and kubectl exec. With authentication enabled, its CN must be a user with the root role.
  clientSecret: ""

backup:
  enabled: false
  # In UTC.
  schedule: "0 * * * *"
  # Number of files to retain.
  keep: 24
  timeoutSeconds: 1800
  # A Secret with the keys username and password, for a cluster with authentication but no TLS.
  userSecret: ""
  # Default: a new claim, NAME-backup, which helm uninstall keeps.
  existingClaim: ""
  storage:
    size: 20Gi
    className: ""
  # Also used by the restore job.
  resources:
    requests: { cpu: 100m, memory: 256Mi }

# On installation, restore a backup from this PersistentVolumeClaim.
restore:
  claim: ""
  # Default: the newest backup, if all are from one release.
  file: ""
  # Passes --no-users, which leaves the keys open to every client. It is needed for a backup that was saved without the root role.
  noUsers: false

# Additional flags of quorate serve, such as --log-level=debug. They are passed literally: $(NAME) is not expanded.
extraArgs: []

# For the pods of members and of Jobs. A Job with the sidecar of a service mesh may never complete.
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# Require a different node for each member, in addition to affinity. Set it in production. A member without a free node stays Pending.
oneMemberPerNode: false
# Default: prefer a different node for each member.
affinity: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
