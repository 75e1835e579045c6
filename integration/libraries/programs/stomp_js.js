// stomp.js, in the page that chromium.mjs opens. integration/libraries/runner.py describes the input and the output.
const WORK = `/amq/queue/${NAME}.work`;
const connectHeaders = { login: "guest", passcode: "guest" };
const url = (node) => `ws://127.0.0.1:${PORTS[node % PORTS.length]}/ws`;
const sleep = (ms, value) => new Promise((resolve) => setTimeout(resolve, ms, value));
const opened = [];
let fail;

function connect(options) {
  return new Promise((resolve) => {
    const client = new StompJs.Client({
      brokerURL: url(0),
      connectHeaders,
      reconnectDelay: 0,
      onConnect: () => resolve(client),
      onStompError: () => fail("ERROR"),
      onWebSocketClose: fail.bind(null, "closed"),
      ...options,
    });
    opened.push(client);
    client.activate();
  });
}

async function subscribe(client, destination, headers) {
  const { readable, writable } = new TransformStream();
  const [reader, writer] = [readable.getReader(), writable.getWriter()];
  client.subscribe(destination, (message) => writer.write(message), { receipt: "subscribed", ...headers });
  await new Promise((resolve) => client.watchForReceipt("subscribed", resolve));
  return async () => (await reader.read()).value;
}

async function echo(out, into, message = { body: "Grüße" }) {
  const next = await subscribe(into, WORK);
  out.publish({ destination: WORK, ...message });
  return next();
}

const hello = async (out, options) => (await echo(out, await connect(options))).body;

const scenes = {
  "1.0": (out) => hello(out, { stompVersions: new StompJs.Versions(["1.0"]) }),
  "1.1": (out) => hello(out, { stompVersions: new StompJs.Versions(["1.1"]) }),
  "1.2": async (out) => [out.connectedVersion, out.webSocket.protocol, await hello(out)],
  async "large, in pieces"(_, into) {
    const body = "é".repeat(1 << 20);
    return (await echo(await connect({ splitLargeFrames: true }), into, { body })).body === body;
  },
  async binary(out, into) {
    return [...(await echo(out, into, { binaryBody: Uint8Array.of(0, 255, 10, 0) })).binaryBody];
  },
  async topic(out, into) {
    const inboxes = [await subscribe(out, `/topic/${NAME}.*`), await subscribe(into, `/topic/${NAME}.#`)];
    out.publish({ destination: `/topic/${NAME}.news` });
    return Promise.all(inboxes.map(async (next) => (await next()).headers.destination.replace(NAME, "NAME")));
  },
  async acks(out, into) {
    const next = await subscribe(into, WORK, { ack: "client-individual", "prefetch-count": 1 });
    out.publish({ destination: WORK, body: "first" });
    (await next()).nack();
    const again = await next();
    const transaction = into.begin();
    again.ack({ transaction: transaction.id });
    into.publish({ destination: WORK, body: "second", headers: { transaction: transaction.id } });
    transaction.commit();
    const last = await next();
    last.ack();
    return [again.body, again.headers.redelivered, last.body];
  },
  async request(_, server) {
    const { promise, resolve } = Promise.withResolvers();
    const client = await connect({ onUnhandledMessage: resolve });
    const asked = await echo(client, server, { body: "ping", headers: { "reply-to": "/temp-queue/answers" } });
    server.publish({ destination: asked.headers["reply-to"], body: `${asked.body} pong` });
    return (await promise).body;
  },
  "wrong password": (out) => hello(out, { connectHeaders: { login: "guest", passcode: "wrong" } }),
  async heartbeats(out) {
    const into = await connect({ heartbeatIncoming: 2000, heartbeatOutgoing: 2000 });
    await sleep(7000);
    return (await echo(out, into)).body;
  },
};
if (TLS_PORT) scenes.tls = (out) => hello(out, { brokerURL: `wss://127.0.0.1:${TLS_PORT}/ws` });

async function play() {
  for (const [name, scene] of Object.entries(scenes)) {
    const failure = new Promise((resolve) => (fail = resolve));
    const result = Promise.all([connect(), connect({ brokerURL: url(3) })]).then((clients) => scene(...clients));
    console.log(`${name}: ${JSON.stringify(await Promise.race([result.catch(String), failure, sleep(30_000, "hangs")]))}`);
    await Promise.all(opened.splice(0).map((client) => client.deactivate()));
  }
}

async function load() {
  let [attempt, next] = [0, 0];
  const lines = []; // a call of the console is dear
  const receive = (message) => {
    lines.push(`received: ${message.body}`);
    message.ack();
  };
  const client = new StompJs.Client({
    connectHeaders,
    reconnectDelay: 200,
    beforeConnect: () => (client.brokerURL = url(attempt++)),
    onConnect: () => client.subscribe(`/amq/queue/${NAME}.live`, receive, { ack: "client", "prefetch-count": 200 }),
    onUnhandledReceipt: (frame) => lines.push(`confirmed: ${frame.headers["receipt-id"]}`),
  });
  client.activate();
  for (;;) {
    for (let i = 0; i < 20 && client.connected; i++, next++) {
      client.publish({ destination: `/exchange/amq.direct/${NAME}`, body: String(next), headers: { receipt: next } });
    }
    if (lines.length) console.log(lines.splice(0).join("\n"));
    await sleep(150);
  }
}
