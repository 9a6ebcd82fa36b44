apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  # To change this number, read docs/kubernetes.md first: the members of the cluster change with it.
  replicas: 3
  serviceName: coordd-nodes
  # All nodes start at once, because none is ready before it has found the others.
  podManagementPolicy: Parallel
  # An update restarts one node after the other, each when all are ready again.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: coordd
      app.kubernetes.io/instance: coordd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: coordd
        app.kubernetes.io/instance: coordd
    spec:
      serviceAccountName: coordd
      automountServiceAccountToken: false
      # Without this, Kubernetes sets COORDD_PORT and others, which coordd takes for unknown settings.
      enableServiceLinks: false
      # coordd hands over its leadership, and ends after 20 s at the latest.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        # Two nodes share a machine only if there are fewer than three machines.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: coordd
              app.kubernetes.io/instance: coordd
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: coordd
              app.kubernetes.io/instance: coordd
      containers:
        - name: coordd
          image: coordd
          imagePullPolicy: IfNotPresent
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/coordd
            - --listen-client=:7600
            - --listen-peer=:7601
            - --listen-admin=:7602
            - --listen-redis=:7603
            - --advertise-client=$(POD_NAME).coordd-nodes.$(POD_NAMESPACE).svc:7600
            - --advertise-peer=$(POD_NAME).coordd-nodes.$(POD_NAMESPACE).svc:7601
            # These two have effect only until the cluster has formed.
            - --join=coordd-0.coordd-nodes.$(POD_NAMESPACE).svc:7601,coordd-1.coordd-nodes.$(POD_NAMESPACE).svc:7601,coordd-2.coordd-nodes.$(POD_NAMESPACE).svc:7601
            - --bootstrap-expect=3
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Nine tenths of the memory limit below: Go then frees memory in time.
            - name: GOMEMLIMIT
              value: 460MiB
            - name: COORDD_CERT_FILE
              value: /etc/coordd/tls/tls.crt
            - name: COORDD_KEY_FILE
              value: /etc/coordd/tls/tls.key
            - name: COORDD_TRUSTED_CA_FILE
              value: /etc/coordd/tls/ca.crt
            - name: COORDD_CLIENT_CERT_AUTH
              value: "true"
            - name: COORDD_PEER_CERT_FILE
              value: /etc/coordd/tls/tls.crt
            - name: COORDD_PEER_KEY_FILE
              value: /etc/coordd/tls/tls.key
            - name: COORDD_PEER_TRUSTED_CA_FILE
              value: /etc/coordd/tls/ca.crt
            # For coordctl in this container: kubectl exec coordd-0 -- coordctl status
            - name: COORD_CACERT
              value: /etc/coordd/tls/ca.crt
            - name: COORD_CERT
              value: /etc/coordd/tls/tls.crt
            - name: COORD_KEY
              value: /etc/coordd/tls/tls.key
          ports:
            - name: client
              containerPort: 7600
            - name: peer
              containerPort: 7601
            - name: admin
              containerPort: 7602
            - name: redis
              containerPort: 7603
          # Only /readyz depends on the other nodes. So no node is restarted because it waits for them, for
          # example after all machines were off.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
              scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
              scheme: HTTPS
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
              scheme: HTTPS
            periodSeconds: 3
            timeoutSeconds: 2
            failureThreshold: 3
          # There is no limit for processors: a node that has to pause renews no leases.
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/coordd
            - name: tls
              mountPath: /etc/coordd/tls
              readOnly: true
      volumes:
        # The files ca.crt, tls.crt and tls.key, as cert-manager names them too.
        - name: tls
          secret:
            secretName: coordd-tls
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: coordd
          app.kubernetes.io/instance: coordd
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
