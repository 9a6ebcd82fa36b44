# Only works if the network plugin of the cluster enforces policies. The probes of the kubelet are
# always allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: coordd
      app.kubernetes.io/instance: coordd
  policyTypes: [Ingress]
  ingress:
    # The nodes talk to each other.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: coordd
              app.kubernetes.io/instance: coordd
      ports:
        - port: 7601
    # Programs in this namespace use the cluster. Another namespace, such as that of Prometheus, needs a
    # label: kubectl label namespace NAME coordd.dev/client=true
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              coordd.dev/client: "true"
      ports:
        - port: 7600
        - port: 7602
        - port: 7603
