// Rascal retries first with `republish`, and then with `forward` through a wait queue. A poison job is requeued
// until it reaches the delivery limit, or is republished for an immediate nack.
// test_frameworks.py describes the input and output.
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { BrokerAsPromised, withDefaultConfig } = require("rascal");

const retry = { min: 200, max: 5000, strategy: "exponential" };
const urls = process.env.PORTS.split(",").map((port) => `amqp://guest:guest@127.0.0.1:${port}`);
const backToJobs = { "x-message-ttl": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs" };
const config = withDefaultConfig({
  vhosts: {
    "/": {
      connections: urls.map((url) => ({ url, retry, options: { heartbeat: 10 }, socketOptions: { noDelay: true } })),
      exchanges: ["wait"],
      queues: { jobs: {}, "jobs.wait": { options: { arguments: backToJobs } } },
      bindings: ["wait[#] -> jobs.wait"],
      publications: { jobs: { queue: "jobs" }, wait: { exchange: "wait" } },
      subscriptions: { jobs: { queue: "jobs", prefetch: 5, retry } },
    },
  },
});
const warn = (error) => console.error(error.message);
let isFixed = false;

function work(message, job, ackOrNack) {
  const { recovery, error: hasFailed } = message.properties.headers.rascal;
  const error = new Error("planned");
  if (recovery?.jobs?.forwarded) {
    console.log(`done: ${job}`);
    ackOrNack();
  } else if (!hasFailed) ackOrNack(error, { strategy: "republish" });
  else if (isFixed || job % 10) ackOrNack(error, { strategy: "forward", publication: "wait" });
  else if (job % 20) ackOrNack(error, { strategy: "nack", requeue: true });
  else ackOrNack(error, { strategy: "republish", immediateNack: true });
}

async function publish(broker, job) {
  for (let attempt = 0; ; attempt++) {
    try {
      const session = await broker.publish("jobs", job, { options: { headers: { "x-dedup-id": job } } });
      return await new Promise((resolve, reject) => {
        session.on("success", resolve).on("error", reject).on("return", reject).on("close", reject);
      });
    } catch (error) {
      console.error(`resending after ${error}`);
      await sleep(Math.random() * Math.min(200 * 2 ** attempt, 5000));
    }
  }
}

async function main() {
  const broker = (await BrokerAsPromised.create(config)).on("error", warn);
  (await broker.subscribe("jobs")).on("message", work).on("error", warn);
  for await (const line of createInterface({ input: process.stdin })) {
    if (line === "fixed") isFixed = true;
    else await publish(broker, line).then(() => console.log(`confirmed: ${line}`));
  }
}

main();
