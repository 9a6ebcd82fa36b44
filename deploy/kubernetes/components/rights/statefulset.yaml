# Kustomize moves a patch's list items to the front. Listing the unchanged items too preserves their positions, which
# JSON patches in your overlay might depend on.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordd
spec:
  template:
    spec:
      # The nodes use this token to fetch the API server's public keys. By default, every service account can read
      # them through the system:service-account-issuer-discovery role.
      automountServiceAccountToken: true
      containers:
        - name: coordd
          env:
            - name: POD_NAME
            - name: POD_NAMESPACE
            - name: GOMEMLIMIT
            - name: COORDD_CERT_FILE
            - name: COORDD_KEY_FILE
            - name: COORDD_TRUSTED_CA_FILE
            - name: COORDD_CLIENT_CERT_AUTH
              value: "false"
            - name: COORDD_PEER_CERT_FILE
            - name: COORDD_PEER_KEY_FILE
            - name: COORDD_PEER_TRUSTED_CA_FILE
            - name: COORD_CACERT
            # In this container, coordctl runs as the administrator.
            - name: COORD_CERT
              value: /etc/coordd/admin/tls.crt
            - name: COORD_KEY
              value: /etc/coordd/admin/tls.key
            - name: COORDD_CREDENTIALS_FILE
              value: /etc/coordd/credentials/credentials.json
            # Client certificates are optional, so /metrics needs its own protection.
            - name: COORDD_METRICS_AUTH
              value: "true"
          volumeMounts:
            - mountPath: /var/lib/coordd
            - mountPath: /etc/coordd/tls
            - name: credentials
              mountPath: /etc/coordd/credentials
              readOnly: true
            - name: admin
              mountPath: /etc/coordd/admin
              readOnly: true
      volumes:
        - name: tls
        - name: credentials
          configMap:
            name: coordd-credentials
            defaultMode: 0440
        - name: admin
          secret:
            secretName: coordd-admin
            defaultMode: 0440
