// Ask for a price: ask.js COUNT ITEM
const connection = require("./connect")();

const [count, item] = process.argv.slice(2);
const requests = connection.open_sender("quotes");
const replies = connection.open_receiver({ source: { dynamic: true } }); // a temporary queue, named by the broker

function finish(text) {
  console.log(text);
  connection.close();
}

// After a failover the queue is a new one, so the request is sent again.
replies.on("receiver_open", () => requests.send({ reply_to: replies.source.address, body: { item, count: Number(count) } }));
replies.on("message", ({ message }) => finish(message.body.error ?? `${message.body.cents} cents`));
for (const outcome of ["rejected", "released"]) requests.on(outcome, () => finish(`the request was ${outcome}`));
