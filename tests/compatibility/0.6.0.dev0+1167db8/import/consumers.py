"""The brokers' consumers. ``fail`` dead-letters a message on each broker, and ``read`` prints the replayed messages."""

import asyncio
import json
import os
import sys

import boto3
import bullmq
import pika
from shop import DEAD, QUEUE

channel = pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])).channel()
sqs = boto3.client("sqs", endpoint_url=os.environ["SQS_URL"])
BULLMQ = {"connection": os.environ["REDIS_URL"]}


def fail_on_rabbitmq():
    channel.queue_declare(DEAD, durable=True)
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": DEAD}
    channel.queue_declare(QUEUE, durable=True, arguments=arguments)
    channel.queue_bind(QUEUE, "amq.topic", f"{QUEUE}.paid")
    properties = pika.BasicProperties("application/octet-stream", headers={"task": "shop.charge"}, delivery_mode=2)
    channel.basic_publish("amq.topic", f"{QUEUE}.paid", b"\xff\x00order 1", properties)
    method, _, _ = next(channel.consume(QUEUE, inactivity_timeout=60))
    channel.basic_reject(method.delivery_tag, requeue=False)
    channel.cancel()
    while not channel.queue_declare(DEAD, passive=True).method.message_count:
        channel.connection.sleep(0.01)


def fail_on_sqs():
    dead = sqs.create_queue(QueueName=DEAD)["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    policy = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1})
    url = sqs.create_queue(QueueName=QUEUE, Attributes={"RedrivePolicy": policy})["QueueUrl"]
    attributes = {"amount": {"DataType": "Number", "StringValue": "12"}}
    sqs.send_message(QueueUrl=url, MessageBody="invoice 2", MessageAttributes=attributes)
    while not int(
        sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["All"])["Attributes"]["ApproximateNumberOfMessages"]
    ):
        sqs.receive_message(QueueUrl=url, VisibilityTimeout=0)


async def fail_on_bullmq():
    async def process(job, token):
        raise ConnectionError

    queue, worker = bullmq.Queue(QUEUE, BULLMQ), bullmq.Worker(QUEUE, process, BULLMQ)
    await queue.client.hset(queue.toKey("meta"), "version", "bullmq:6.9.0")  # as Node does
    await queue.add("welcome", {"user": 3})
    while not await queue.getJobCountByTypes("failed"):
        await asyncio.sleep(0.01)
    await worker.close(force=True)
    await queue.close()


async def read():
    method, properties, body = channel.basic_get(QUEUE, auto_ack=True)
    print(body, method.routing_key.removeprefix(QUEUE), properties.content_type, properties.delivery_mode)
    print(properties.headers["task"], properties.headers["redrive-id"][:4])
    url = sqs.get_queue_url(QueueName=QUEUE)["QueueUrl"]
    (message,) = sqs.receive_message(QueueUrl=url, MessageAttributeNames=["All"], MaxNumberOfMessages=10)["Messages"]
    attributes = message["MessageAttributes"]
    print(message["Body"], attributes["amount"], attributes["redrive-id"]["StringValue"][:4])
    queue = bullmq.Queue(QUEUE, BULLMQ)
    print([(job.name, job.data) for job in await queue.getJobs(["waiting"])], await queue.getJobCountByTypes("failed"))
    worker = bullmq.Worker(QUEUE, lambda job, token: asyncio.sleep(0), BULLMQ)
    while not await queue.getJobCountByTypes("completed"):
        await asyncio.sleep(0.01)
    await worker.close(force=True)
    await queue.close()
    print([channel.queue_declare(name, passive=True).method.message_count for name in (QUEUE, DEAD)])


if sys.argv[1] == "fail":
    fail_on_rabbitmq()
    fail_on_sqs()
    asyncio.run(fail_on_bullmq())
else:
    asyncio.run(read())
channel.connection.close()
