# For the nodes, which act as both servers and clients on the peer port.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordd-tls
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  secretName: coordd-tls
  commonName: coordd
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef: { kind: Issuer, name: coordd }
  dnsNames:
    # The transformer in ./namespace replaces "default" in the first two names.
    - coordd.default.svc
    - "*.coordd-nodes.default.svc"
    - coordd
    # For kubectl exec and kubectl port-forward.
    - localhost
  ipAddresses: [127.0.0.1]
---
# For programs, if access control is disabled. The common name matches the one from "coordctl cert init".
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordd-client
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  secretName: coordd-client
  commonName: admin
  usages: [digital signature, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef: { kind: Issuer, name: coordd }
---
# For the administrator of the rights component.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordd-admin
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  secretName: coordd-admin
  commonName: coordd-admin
  usages: [digital signature, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef: { kind: Issuer, name: coordd }
---
# For Prometheus.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: coordd-metrics
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  secretName: coordd-metrics
  commonName: coordd-metrics
  usages: [digital signature, client auth]
  privateKey: { algorithm: ECDSA, rotationPolicy: Always }
  issuerRef: { kind: Issuer, name: coordd }
