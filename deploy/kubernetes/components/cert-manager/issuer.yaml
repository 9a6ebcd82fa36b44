# You provide the CA, so that a running cluster can adopt cert-manager without changing what its clients trust.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  ca:
    secretName: coordd-issuer
