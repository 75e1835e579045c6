"""A thermometer that speaks MQTT: sensor.py BED TEMPERATURE..."""

import itertools
import os
import sys
import time
from urllib.parse import urlsplit

from paho.mqtt import client as mqtt

URL = urlsplit(os.environ.get("MQTT_URL", "mqtt://127.0.0.1:1883"))
bed, *temperatures = sys.argv[1:]


def on_connect(client, _userdata, _flags, reason, _properties):
    print(f"{bed} connects: {reason}", flush=True)
    client.publish(f"greenhouse/{bed}/status", "online", qos=1, retain=True)


client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, f"sensor-{bed}", protocol=mqtt.MQTTv5)
client.on_connect = on_connect
client.will_set(f"greenhouse/{bed}/status", "offline", qos=1, retain=True)  # the broker sends it if we vanish
client.connect(URL.hostname, URL.port, keepalive=10)
client.loop_start()  # a thread that also reconnects
for temperature in itertools.cycle(temperatures):
    client.publish(f"greenhouse/{bed}/temperature", temperature, qos=1, retain=True)
    time.sleep(1)
