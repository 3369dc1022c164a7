# One relay runs permanently, and KEDA starts a burst worker for each ticket. The Secret "shop" holds
# REDRIVE_LEDGER (a PostgreSQL URL) and REDRIVE_MECHANISM (redis://redis.default:6379/0?queue=shop-tickets).
# The relay sends tickets only for startable deliveries, so a backlog behind a limit does not add workers.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-relay
spec:
  replicas: 1
  selector:
    matchLabels: {app: shop-relay}
  template:
    metadata:
      labels: {app: shop-relay}
    spec:
      containers:
        - name: relay
          image: shop
          command: ["redrive", "worker", "relay", "--app", "shop:app"]
          envFrom:
            - secretRef: {name: shop}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata:
  name: shop-worker
spec:
  pollingInterval: 5
  maxReplicaCount: 20
  scalingStrategy:
    strategy: accurate # running workers have already removed their tickets
  triggers:
    - type: redis
      metadata:
        address: redis.default:6379
        listName: shop-tickets
        listLength: "1"
  jobTargetRef:
    template:
      spec:
        restartPolicy: Never
        containers:
          - name: worker
            image: shop
            command: ["redrive", "worker", "--app", "shop:app", "--burst", "--linger", "2s"]
            envFrom:
              - secretRef: {name: shop}
