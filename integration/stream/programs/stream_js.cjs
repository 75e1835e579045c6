// RabbitMQ's stream client for JavaScript. integration/stream/clients.py describes the input and the output.
const { setTimeout: sleep } = require("node:timers/promises");
const { connect, Offset } = require("rabbitmq-stream-js-client");
const { CompressionType } = require("rabbitmq-stream-js-client/dist/compression");

const { NAME, PORT } = process.env;
const LOGIN = { hostname: "127.0.0.1", port: Number(PORT), username: "guest", password: "guest", vhost: "/" };
const BURST = 10;
const ANSWER_MS_MAX = 10_000;

class Inbox {
  items = [];
  wake = () => {};
  put = (item) => {
    this.items.push(item);
    this.wake();
  };
  async take(count) {
    while (this.items.length < count) await new Promise((resolve) => (this.wake = resolve));
    return this.items.splice(0, count);
  }
}

async function created(client, suffix) {
  await client.createStream({ stream: `${NAME}.${suffix}` });
  return `${NAME}.${suffix}`;
}

/** `send` takes pairs of a text and an id, which may be missing, and says whether all were confirmed. */
async function publishing(client, params, filter) {
  const publisher = await client.declarePublisher(params, filter);
  const answers = new Inbox();
  publisher.on("publish_confirm", (error, ids) => ids.forEach(() => answers.put(error)));
  async function send(...pairs) {
    for (const [text, publishingId] of pairs) await publisher.send(Buffer.from(text), { publishingId });
    return (await answers.take(pairs.length)).every((error) => error === null);
  }
  return { publisher, send };
}

async function reading(client, stream, offset = Offset.first(), options = {}) {
  const inbox = new Inbox();
  const consumer = await client.declareConsumer({ stream, offset, ...options }, (message) => inbox.put(message.content));
  return { consumer, take: async (count) => (await inbox.take(count)).join(" ") };
}

async function read(client, stream, count, ...how) {
  return (await reading(client, stream, ...how)).take(count);
}

async function compressed(client) {
  const stream = await created(client, "compressed");
  const { publisher } = await publishing(client, { stream });
  for (const [name, codec] of [["none", CompressionType.None], ["gzip", CompressionType.Gzip]]) {
    await publisher.sendSubEntries(Array(2).fill({ content: Buffer.from(name) }), codec);
  }
  console.log("compressed:", await read(client, stream, 4));
}

async function offsets(client) {
  const stream = await created(client, "offsets");
  const { send } = await publishing(client, { stream });
  await send(["a"], ["b"], ["c"]);
  await sleep(500);
  const between = new Date();
  await sleep(500);
  await send(["d"]);
  console.log("first:", await read(client, stream, 4));
  console.log("offset:", await read(client, stream, 2, Offset.offset(2n)));
  console.log("last:", await read(client, stream, 1, Offset.last()));
  console.log("time:", await read(client, stream, 1, Offset.timestamp(between)));
  const { consumer, take } = await reading(client, stream, Offset.next(), { consumerRef: "reader" });
  await send(["e"]);
  console.log("next:", await take(1));
  await consumer.storeOffset(2n);
  console.log(`stored offset: ${await consumer.queryOffset()}`);
}

async function deduplication(client) {
  const stream = await created(client, "named");
  const { send } = await publishing(client, { stream, publisherRef: "writer" });
  for (const number of [1n, 2n, 2n, 1n, 3n]) await send([`${number}`, number]);
  console.log("deduplicated:", await read(client, stream, 3));
}

async function filters(client) {
  const stream = await created(client, "filtered");
  const region = (message) => message.content.toString().slice(0, 2);
  const { send } = await publishing(client, { stream }, region);
  await send(["us1"], ["eu2"], ["us3"], ["eu4"]);
  const filter = { values: ["eu"], postFilterFunc: (message) => region(message) === "eu", matchUnfiltered: false };
  console.log("filtered:", await read(client, stream, 2, Offset.first(), { filter }));
}

async function singleActiveConsumer(client) {
  const stream = await created(client, "group");
  const consumerUpdateListener = (reference) =>
    client.queryOffset({ reference, stream }).then((stored) => Offset.offset(stored + 1n), () => Offset.first());
  const member = { singleActive: true, consumerRef: "group", consumerUpdateListener };
  const other = await connect(LOGIN);
  const first = await reading(other, stream, Offset.first(), member);
  const second = await reading(client, stream, Offset.first(), member);
  const { send } = await publishing(client, { stream });
  await send(["a"]);
  console.log("active:", await first.take(1));
  await first.consumer.storeOffset(0n);
  await first.consumer.queryOffset();
  await other.close();
  await send(["b"]);
  console.log("successor:", await second.take(1));
}

async function superStream(client) {
  const superStream = `${NAME}.super`;
  const inbox = new Inbox();
  await client.createSuperStream({ streamName: superStream });
  await client.declareSuperStreamConsumer({ superStream }, (message, consumer) => inbox.put([`${message.content}`, consumer.streamName]));
  const publisher = await client.declareSuperStreamPublisher({ superStream }, (text) => text);
  for (let number = 0; number < 30; number++) await publisher.send(Buffer.from(`${number}`), {});
  const seen = new Map(await inbox.take(30));
  console.log(`super stream: ${seen.size} from ${new Set(seen.values()).size} partitions`);
}

async function scenes() {
  for (const scene of [compressed, offsets, deduplication, filters, singleActiveConsumer, superStream]) {
    const client = await connect(LOGIN);
    await scene(client);
    await client.close();
  }
}

function inTime(promise) {
  return Promise.race([promise, sleep(ANSWER_MS_MAX).then(() => Promise.reject(new Error("no answer")))]);
}

/** The library does not reconnect. `work` gets a new client, a listener for a lost connection, and a promise that fails then. */
async function forEver(work) {
  for (;;) {
    let connectionClosedListener;
    const lost = new Promise((_, reject) => (connectionClosedListener = () => reject(new Error("connection lost"))));
    lost.catch(() => {});
    await inTime(connect(LOGIN))
      .then((client) => work(client, connectionClosedListener, lost))
      .catch((error) => console.error(`${error}`));
    await sleep(200);
  }
}

async function load() {
  const stream = await created(await connect(LOGIN), "live");
  let first = 1n;
  let next = 0n;
  forEver(async (client, connectionClosedListener, lost) => {
    const { send } = await inTime(publishing(client, { stream, publisherRef: "writer", connectionClosedListener }));
    for (; ; first += BigInt(BURST)) {
      const numbers = Array.from({ length: BURST }, (_, index) => first + BigInt(index));
      if (!(await Promise.race([send(...numbers.map((number) => [`${number}`, number])), lost]))) return;
      for (const number of numbers) console.log(`confirmed: ${number}`);
      await sleep(50);
    }
  });
  await forEver(async (client, connectionClosedListener, lost) => {
    await inTime(
      client.declareConsumer({ stream, offset: Offset.offset(next), connectionClosedListener }, (message) => {
        console.log(`received: ${message.content}`);
        next = message.offset + 1n;
      }),
    );
    await lost;
  });
}

({ scenes, load })[process.argv[2]]();
