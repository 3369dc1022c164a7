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
      volumes:
        - {name: tmp, emptyDir: {}}
      containers:
        - name: worker
          image: shop
          command: ["redrive", "worker", "--drain", "20s", "--probe", "0.0.0.0:8790"]
          securityContext:
            readOnlyRootFilesystem: true
          volumeMounts: # large batches use a temporary file
            - {name: tmp, mountPath: /tmp}
          env:
            - name: REDRIVE_APP
              value: shop:jobs
            - name: REDRIVE_LEDGER
              valueFrom:
                secretKeyRef: {name: shop-ledger, key: url}
          startupProbe: # allows two minutes to import the application
            httpGet: {path: /live, port: 8790}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe: # restarts a hung worker; a database outage does not fail it
            httpGet: {path: /live, port: 8790}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe: # holds a rollout until the new workers can claim deliveries
            httpGet: {path: /ready, port: 8790}
            periodSeconds: 5
            timeoutSeconds: 5
