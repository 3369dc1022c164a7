"""A Celery application on redrive, against the same application on RabbitMQ."""
