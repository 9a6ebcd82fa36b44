# coordd does not use the Kubernetes API. This dedicated service account mounts no token and keeps coordd from
# inheriting permissions granted to the "default" account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
automountServiceAccountToken: false
