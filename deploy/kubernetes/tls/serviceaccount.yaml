# This dedicated service account keeps coordd from inheriting permissions granted to the "default" account. Only the
# rights component mounts its token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
automountServiceAccountToken: false
