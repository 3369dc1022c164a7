# Scales the Deployment in kubernetes.yaml with KEDA. Remove "replicas" from that file, and let Prometheus scrape redrive.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shop-worker
spec:
  scaleTargetRef:
    name: shop-worker
  minReplicaCount: 1 # runs schedules and reclaims expired leases
  maxReplicaCount: 20
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus.monitoring:9090
        # The slots that limits allow workers to use. A backlog behind a limit does not add workers.
        query: max(redrive_deliveries_startable{job="redrive"}) + max(redrive_deliveries{job="redrive", disposition="leased"})
        threshold: "16" # concurrent attempts per worker: its threads for sync handlers, otherwise its slots
        ignoreNullValues: "false" # do not scale down when metrics are missing
