# Clients connect to this service with COORD_ENDPOINTS=coordd:7600. It routes to any ready node. The client then
# discovers the other nodes and connects to the leader.
apiVersion: v1
kind: Service
metadata:
  name: coordd
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  selector:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
  ports:
    - name: client
      port: 7600
      targetPort: client
    - name: admin
      port: 7602
      targetPort: admin
    - name: redis
      port: 7603
      targetPort: redis
---
# This headless service gives each node a stable DNS name, such as coordd-0.coordd-nodes.
apiVersion: v1
kind: Service
metadata:
  name: coordd-nodes
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  clusterIP: None
  # Nodes must be able to find each other before they can become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
  ports:
    - name: client
      port: 7600
      targetPort: client
    - name: peer
      port: 7601
      targetPort: peer
    - name: admin
      port: 7602
      targetPort: admin
