apiVersion: v1
kind: ServiceAccount
metadata:
  name: shop
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: shop
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
    spec:
      serviceAccountName: shop
      # The default token is for the Kubernetes API, and coordd does not accept it.
      automountServiceAccountToken: false
      # The user ID comes from the image, or from OpenShift.
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: shop
          # Replace the image and command with your own. This command becomes the leader and prints leader changes.
          image: coordd
          imagePullPolicy: IfNotPresent
          command: [coordctl, elect, shop/leader, --, coordctl, elect, --observe, shop/leader]
          env:
            - name: COORD_ENDPOINTS
              value: coordd.default.svc:7600
            - name: COORD_CACERT
              value: /var/run/secrets/coordd/ca.crt
            - name: COORD_TOKEN_FILE
              value: /var/run/secrets/coordd/token
          resources:
            requests:
              cpu: 10m
              memory: 128Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            # Do not use subPath. The kubelet does not update such mounts, so the token would expire.
            - name: coordd
              mountPath: /var/run/secrets/coordd
              readOnly: true
      volumes:
        - name: coordd
          projected:
            sources:
              - serviceAccountToken:
                  path: token
                  audience: coordd
                  expirationSeconds: 3600
              - configMap:
                  name: coordd-ca
