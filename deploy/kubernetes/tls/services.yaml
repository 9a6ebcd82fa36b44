# For programs: COORD_ENDPOINTS=coordd:7600. It leads to any node that is ready. From there the client
# learns the addresses of all nodes, and connects to the leader.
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
# Gives each node a name that stays when its pod gets another address: coordd-0.coordd-nodes and so on.
apiVersion: v1
kind: Service
metadata:
  name: coordd-nodes
  labels:
    app.kubernetes.io/name: coordd
    app.kubernetes.io/instance: coordd
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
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
