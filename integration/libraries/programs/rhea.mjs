// rhea. integration/libraries/runner.py describes the input and the output.
import { on, once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const rhea = createRequire(new URL("../../../examples/", import.meta.url))("rhea");
const { NAME, TLS_PORT, CA_FILE } = process.env;
const PORTS = process.env.PORTS.split(",").map(Number);
const LOGIN = { host: "127.0.0.1", username: "guest", password: "guest" };
const WORK = `/queues/${NAME}.work`;
const opened = [];

function connect(options) {
  const connection = rhea.create_container().connect({ ...LOGIN, port: PORTS[0], reconnect: false, ...options });
  opened.push(connection);
  return connection.on("disconnected", () => {});
}

async function send(connection, address, message) {
  const sender = connection.open_sender({ target: { address } });
  await once(sender, "sendable");
  sender.send(message);
  return Promise.race(["accepted", "rejected", "released"].map((outcome) => once(sender, outcome).then(() => outcome)));
}

function inbox(receiver) {
  const events = on(receiver, "message");
  return async () => (await events.next()).value[0];
}

async function echo(out, into, message, address = WORK) {
  await send(out, address, message);
  return (await inbox(into.open_receiver(address))()).message;
}

const hello = async (out, into, address) => (await echo(out, into, { body: "hello" }, address)).body;

const scenes = {
  async bodies(out, into) {
    const next = inbox(into.open_receiver(WORK));
    const { data_sections, sequence_section } = rhea.message;
    const seen = [];
    for (const body of ["Grüße", { a: [1, null] }, sequence_section([1, 2]), data_sections([Buffer.of(0), Buffer.of(255)])]) {
      await send(out, WORK, { body });
      const { message } = await next();
      seen.push(message.body.content ?? message.body);
    }
    return seen;
  },
  async large(out, into) {
    const body = Buffer.alloc(3 << 20).map((_, i) => i);
    return body.equals((await echo(out, into, { body })).body);
  },
  async order(out, into) {
    const count = 5000; // more than any window or credit
    const next = inbox(into.open_receiver(WORK));
    let sent = 0;
    out.open_sender(WORK).on("sendable", ({ sender }) => {
      while (sent < count && sender.sendable()) sender.send({ message_id: sent, body: sent++ });
    });
    let inOrder = 0;
    for (let i = 0; i < count; i++) inOrder += (await next()).message.body === i;
    return inOrder;
  },
  async outcomes(out, into) {
    await send(out, WORK, { body: "dead letter" });
    const next = inbox(into.open_receiver({ source: WORK, autoaccept: false }));
    const counts = [];
    for (const [outcome, fields] of [["release"], ["modified", { delivery_failed: true }], ["modified", { undeliverable_here: true }]]) {
      const { message, delivery } = await next();
      counts.push(message.delivery_count ?? 0);
      delivery[outcome](fields);
    }
    const { message } = await inbox(into.open_receiver(`/queues/${NAME}.dead`))();
    return [counts, message.body, message.message_annotations["x-opt-deaths"]?.[0].reason];
  },
  async refusals(out) {
    const addresses = [`/queues/${NAME}.full`, `/exchanges/amq.direct/${NAME}.nobody`];
    return Promise.all(addresses.map((address) => send(out, address, { body: "" })));
  },
  async drain(out, into) {
    for (const body of ["a", "b"]) await send(out, WORK, { body });
    const receiver = into.open_receiver({ source: WORK, credit_window: 0 });
    const seen = [];
    receiver.on("message", ({ message }) => seen.push(message.body));
    await once(receiver, "receiver_open");
    receiver.add_credit(5);
    receiver.drain_credit();
    await once(receiver, "receiver_drained");
    return [seen, receiver.credit];
  },
  "bare queue": (out, into) => hello(out, into, `${NAME}.bare`),
  async request(client, server) {
    const replies = client.open_receiver({ source: { dynamic: true, expiry_policy: "link-detach", capabilities: ["temporary-queue"] } });
    const next = inbox(replies);
    await once(replies, "receiver_open");
    const asked = await echo(client, server, { body: "ping", reply_to: replies.source.address });
    await send(server, undefined, { to: asked.reply_to, body: `${asked.body} pong` });
    return (await next()).message.body;
  },
  async "missing queue"(out) {
    const [{ sender }] = await once(out.open_sender(`/queues/${NAME}.missing`), "sender_error");
    return [sender.error.condition, await hello(out, out)];
  },
  async "wrong password"() {
    return (await once(connect({ password: "wrong" }), "connection_error"))[0].error.condition;
  },
  async heartbeats(out) {
    const into = connect({ idle_time_out: 2000 });
    await sleep(5000);
    return hello(out, into);
  },
};
if (TLS_PORT) {
  scenes.tls = (out) => hello(out, connect({ port: TLS_PORT, transport: "tls", servername: "localhost", ca: readFileSync(CA_FILE) }));
}

async function play() {
  for (const [name, scene] of Object.entries(scenes)) {
    const result = scene(connect(), connect({ port: PORTS.at(-1) })).catch(String);
    const seen = await Promise.race([result, sleep(30_000, "hangs")]);
    console.log(`${name}: ${JSON.stringify(seen)}`);
    if (seen === "hangs") break;
    for (const connection of opened.splice(0).filter((each) => each.is_open())) {
      connection.close();
      await once(connection, "connection_close");
    }
  }
  process.exit();
}

function load() {
  let [attempt, next] = [0, 0];
  const connection_details = () => ({ ...LOGIN, port: PORTS[attempt++ % PORTS.length] });
  const connection = connect({ connection_details, reconnect: true });
  connection.open_receiver(`/queues/${NAME}.live`).on("message", ({ message }) => console.log(`received: ${message.body.content}`));
  const sender = connection.open_sender(`/exchanges/amq.direct/${NAME}`);
  sender.on("accepted", ({ delivery }) => console.log(`confirmed: ${delivery.tag}`));
  setInterval(() => {
    for (let i = 0; i < 20 && sender.is_open() && sender.sendable(); i++, next++) {
      const number = Buffer.from(String(next));
      sender.send({ durable: true, message_id: next, body: rhea.message.data_section(number) }, number);
    }
  }, 150);
}

process.argv[2] === "load" ? load() : await play();
