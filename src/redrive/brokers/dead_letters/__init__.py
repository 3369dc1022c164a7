"""Imports dead letters from SQS, RabbitMQ and BullMQ, so that they can be replayed under a plan."""
