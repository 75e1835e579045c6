// 6. Send requests, wait for replies: rpc_client.js [--direct] NUMBER...; --direct uses direct reply-to
const amqp = require("amqplib");
const { randomUUID } = require("node:crypto");

const url = process.env.AMQP_URL || "amqp://guest:guest@127.0.0.1:5672";
const isDirect = process.argv[2] === "--direct";
const numbers = process.argv.slice(isDirect ? 3 : 2);

async function main() {
  const connection = await amqp.connect(url);
  const channel = await connection.createChannel();
  const replyQueue = isDirect
    ? "amq.rabbitmq.reply-to" // the broker delivers replies straight to this channel
    : (await channel.assertQueue("", { exclusive: true })).queue;
  const waiting = new Map();
  const onReply = (message) => waiting.get(message.properties.correlationId)?.(message.content.toString());
  await channel.consume(replyQueue, onReply, { noAck: true }); // before the first request
  const results = numbers.map((number) => {
    const correlationId = randomUUID();
    channel.sendToQueue("steps", Buffer.from(number), { replyTo: replyQueue, correlationId });
    return new Promise((resolve) => waiting.set(correlationId, resolve));
  });
  for (const [at, answer] of (await Promise.all(results)).entries()) {
    console.log(`${numbers[at]} takes ${answer} steps`);
  }
  await connection.close();
}

main();
