apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  # Scaling changes the cluster's membership. Read docs/kubernetes.md before editing this value.
  replicas: 3
  serviceName: coordd-nodes
  # Start all nodes in parallel, because a node is not ready until it has found its peers.
  podManagementPolicy: Parallel
  # A rolling update restarts one node at a time and waits for all nodes to be ready in between.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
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
      # Keep Kubernetes from injecting variables such as COORDD_PORT, which coordd would treat as unknown
      # settings.
      enableServiceLinks: false
      # On SIGTERM, coordd transfers leadership and exits within 20 s.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Never run two nodes on one machine. An evicted pod waits for a free machine, because Kubernetes would not
      # move it again later. Unlike minDomains, this rule holds for any number of replicas and needs no feature gate.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: coordd
                  app.kubernetes.io/instance: coordd
      topologySpreadConstraints:
        # Spread the nodes evenly if an overlay removes the rule above.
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
            # The next two settings apply only while the cluster is bootstrapping.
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
            # The node's memory budget. Set it to 90% of the limit below, to leave room for coordctl in this container.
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
          # Only /readyz depends on other nodes. A node is therefore never restarted just because it is waiting
          # for its peers, for example after a full outage.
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
          # These requests are for 1,000 client processes; see docs/sizing.md.
          # There is no CPU limit, because a throttled node cannot renew leases.
          resources:
            requests:
              cpu: 500m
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
        # Contains ca.crt, tls.crt and tls.key, the file names that cert-manager uses.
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
