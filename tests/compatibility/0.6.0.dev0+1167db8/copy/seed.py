"""Run two jobs, enqueue a third, and put a message in the broker's dead-letter queue."""

import os

import pika
from shop import QUEUE, app, double

with app:
    for number in (1, -1):
        double.using(key=number).enqueue(number)
    app.run(burst=True)
    print(double.using(key=2).enqueue(2).delivery_id)
with pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])) as connection:
    channel = connection.channel()
    channel.confirm_delivery()
    channel.queue_declare(f"{QUEUE}-dlq", durable=True)
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{QUEUE}-dlq"}
    channel.queue_declare(QUEUE, durable=True, arguments=arguments)
    channel.basic_publish("", QUEUE, b"order 1")
    channel.basic_reject(channel.basic_get(QUEUE)[0].delivery_tag, requeue=False)
    while not channel.queue_declare(f"{QUEUE}-dlq", passive=True).method.message_count:
        connection.sleep(0.01)
