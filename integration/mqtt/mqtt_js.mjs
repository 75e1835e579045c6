// MQTT.js under Node: mqtt_js.mjs VERSION URL URL. The packages are those of examples/.
import assert from "node:assert/strict";
import { on } from "node:events";
import { createRequire } from "node:module";

const mqtt = createRequire(new URL("../../examples/", import.meta.url))("mqtt");
const [version, here, there] = process.argv.slice(2);
const options = { protocolVersion: Number(version), reconnectPeriod: 0 };
const topic = `mqtt.js/${version}/${new URL(here).port}`;

const subscriber = await mqtt.connectAsync(here, options);
const publisher = await mqtt.connectAsync(there, { ...options, autoAssignTopicAlias: true });
const messages = on(subscriber, "message");
await subscriber.subscribeAsync(topic, { qos: 2 });
for (const qos of [0, 1, 2]) {
  const payloads = Array.from({ length: 200 }, (_, number) => `${qos} ${number}`);
  await Promise.all(payloads.map((payload) => publisher.publishAsync(topic, payload, { qos })));
  for (const payload of payloads) {
    const [gotTopic, got, packet] = (await messages.next()).value;
    assert.deepEqual([gotTopic, got.toString(), packet.qos], [topic, payload, qos]);
  }
}
await Promise.all([subscriber.endAsync(), publisher.endAsync()]);
console.log("done");
