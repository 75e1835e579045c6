"""Connects each client library to the broker whose ports the environment names.

No connection has heartbeats, so that the broker cannot end a scene by closing a client that has stopped.
"""

import os
import threading

import pika
lazy import amqp
lazy import stomp
lazy from paho.mqtt import client as paho
lazy from paho.mqtt.packettypes import PacketTypes
lazy from paho.mqtt.properties import Properties
lazy from proton.utils import BlockingConnection

HOST = "127.0.0.1"
AMQP_PORT, MQTT_PORT, STOMP_PORT, STREAM_PORT = map(int, os.environ["PORTS"].split(","))
STREAM_LOGIN = {"host": HOST, "port": STREAM_PORT, "username": "guest", "password": "guest", "heartbeat": 0}
CONNECTED = []
"""Every client stays connected until the program ends."""


def kept(client):
    CONNECTED.append(client)
    return client


def in_background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def pika_channel():
    return kept(pika.BlockingConnection(pika.ConnectionParameters(HOST, AMQP_PORT, heartbeat=0)).channel())


def py_amqp_channel():
    """This library reads its socket only when it is told to."""
    connection = amqp.Connection(f"{HOST}:{AMQP_PORT}")
    connection.connect()
    return kept(connection.channel())


def proton_connection():
    login = {"user": "guest", "password": "guest", "allowed_mechs": "PLAIN", "allow_insecure_mechs": True}
    return kept(BlockingConnection(f"amqp://{HOST}:{AMQP_PORT}", timeout=None, **login))


def stomp_subscriber(destination, on_message, ack="auto"):
    """Returns the connection when the broker has confirmed the subscription."""
    connection = stomp.Connection12([(HOST, STOMP_PORT)], auto_decode=False, vhost="/")
    listener, subscribed = stomp.ConnectionListener(), threading.Event()
    listener.on_message, listener.on_receipt = on_message, lambda _: subscribed.set()
    connection.set_listener("", listener)
    connection.connect("guest", "guest", wait=True)
    connection.subscribe(destination, "1", ack, receipt="subscribed")
    subscribed.wait()
    return kept(connection)


def mqtt_client(client_id, topic_filter="", qos=1, *, manual_ack=False, **properties):
    """Returns it subscribed. It reads its socket again only once its loop runs."""
    client = paho.Client(
        paho.CallbackAPIVersion.VERSION2, client_id, protocol=paho.MQTTv5, manual_ack=manual_ack
    )
    offered, subacks = Properties(PacketTypes.CONNECT), []
    for name, value in properties.items():
        setattr(offered, name, value)
    client.username_pw_set("guest", "guest")
    client.on_subscribe = lambda *_: subacks.append(None)
    client.connect(HOST, MQTT_PORT, keepalive=3_600, properties=offered)
    while not client.is_connected():
        client.loop()
    if topic_filter:
        client.subscribe(topic_filter, qos)
        while not subacks:
            client.loop()
    return kept(client)
