# Evict only one pod at a time when draining machines, so that the cluster keeps its quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: coordd
      app.kubernetes.io/instance: coordd
