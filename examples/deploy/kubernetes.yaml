apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-worker
spec:
  replicas: 3
  selector:
    matchLabels: {app: shop-worker}
  template:
    metadata:
      labels: {app: shop-worker}
    spec:
      terminationGracePeriodSeconds: 30 # longer than the drain
      containers:
        - name: worker
          image: shop
          command: ["redrive", "worker", "--drain", "20s"]
          env:
            - name: REDRIVE_APP
              value: shop:jobs
            - name: REDRIVE_LEDGER
              valueFrom:
                secretKeyRef: {name: shop-ledger, key: url}
          readinessProbe: # checks the configuration and the ledger connection
            exec:
              command: ["redrive", "check"]
            periodSeconds: 60
            timeoutSeconds: 10
