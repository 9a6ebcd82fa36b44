apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordd
spec:
  template:
    spec:
      # Allow all nodes to run on one machine, as in kind or minikube.
      affinity: null
      containers:
        - name: coordd
          env:
            - name: COORDD_INSECURE_ALLOW_REMOTE
              value: "true"
            - { name: COORDD_CERT_FILE, $patch: delete }
            - { name: COORDD_KEY_FILE, $patch: delete }
            - { name: COORDD_TRUSTED_CA_FILE, $patch: delete }
            - { name: COORDD_CLIENT_CERT_AUTH, $patch: delete }
            - { name: COORDD_PEER_CERT_FILE, $patch: delete }
            - { name: COORDD_PEER_KEY_FILE, $patch: delete }
            - { name: COORDD_PEER_TRUSTED_CA_FILE, $patch: delete }
            - { name: COORD_CACERT, $patch: delete }
            - { name: COORD_CERT, $patch: delete }
            - { name: COORD_KEY, $patch: delete }
          startupProbe:
            httpGet:
              scheme: HTTP
          livenessProbe:
            httpGet:
              scheme: HTTP
          readinessProbe:
            httpGet:
              scheme: HTTP
          volumeMounts:
            - { mountPath: /etc/coordd/tls, $patch: delete }
      volumes:
        - { name: tls, $patch: delete }
