# This policy requires a network plugin that enforces network policies. Kubelet probes are always allowed.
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
    # Allow traffic between coordd nodes.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: coordd
              app.kubernetes.io/instance: coordd
      ports:
        - port: 7601
    # Allow clients in this namespace. To allow another namespace, such as the one that runs Prometheus, label
    # it: kubectl label namespace NAME coordd.dev/client=true
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              coordd.dev/client: "true"
      ports:
        - port: 7600
        - port: 7602
        - port: 7603
