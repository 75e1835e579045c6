// amqplib for integration/standby/clients.py: a publisher and a consumer that go round the addresses until one serves.
//   node failover.mjs QUEUE PERIOD_MS URL...
// It prints "confirmed N" and "received N". A line on standard input ends the publishing, and its end the program.
import amqp from "amqplib";
import { setTimeout as sleep } from "node:timers/promises";

const [queue, periodMs, ...urls] = process.argv.slice(2);
const RETRY_MS = 100;
const unconfirmed = new Set();
let next = 0;
let isPublishing = true;
let publishing = null;

async function keepConnected(first, opened) {
  for (let turn = first; ; turn++) {
    let connection;
    try {
      connection = await amqp.connect(urls[turn % urls.length], { timeout: 3000, noDelay: true });
      connection.on("error", () => {});
      const channel = await connection.createConfirmChannel();
      channel.on("error", () => {});
      const closed = new Promise((resolve) => channel.once("close", resolve));
      await opened(channel);
      await closed;
    } catch {
      // The next address may serve.
    }
    connection?.close().catch(() => {});
    await sleep(RETRY_MS);
  }
}

function send(channel, number) {
  unconfirmed.add(number);
  try {
    channel.sendToQueue(queue, Buffer.from(`${number}`), { persistent: true }, (error) => {
      if (!error && unconfirmed.delete(number)) console.log(`confirmed ${number}`);
    });
  } catch {
    // The channel is closing. The next one sends the message again.
  }
}

keepConnected(0, (channel) => {
  publishing = channel;
  channel.once("close", () => (publishing = null));
  for (const number of [...unconfirmed]) send(channel, number);
});
keepConnected(1, async (channel) => {
  await channel.prefetch(100);
  await channel.consume(queue, (message) => {
    if (message === null) return void channel.close().catch(() => {});
    console.log(`received ${message.content}`);
    try {
      channel.ack(message);
    } catch {
      // The channel is closing, so the message comes again.
    }
  });
});
setInterval(() => isPublishing && publishing && send(publishing, next++), Number(periodMs));
process.stdin.on("data", () => (isPublishing = false)).on("end", () => process.exit(0));
