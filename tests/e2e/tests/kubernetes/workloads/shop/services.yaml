apiVersion: v1
kind: ServiceAccount
metadata: {name: shop}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports: [{port: 8000}]
---
apiVersion: v1
kind: Service
metadata: {name: leader}
spec:
  selector: {app: shop, container-patterns/leader: "true"}
  ports: [{port: 8000}]
