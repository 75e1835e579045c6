// Answer requests for prices: service.js
const connection = require("./connect")();

const cents = new Map([["cup", 450], ["pot", 1900]]);
const replies = connection.open_sender({ target: {} }); // without an address: each message names its own
const requests = connection.open_receiver({ source: "quotes", autoaccept: false, credit_window: 10 }); // declares the queue

requests.on("receiver_open", () => console.log("waiting for requests"));
requests.on("message", ({ message, delivery }) => {
  if (!message.reply_to) return delivery.reject(); // it would fail again
  const { item, count } = message.body ?? {};
  const body = cents.has(item) ? { cents: cents.get(item) * count } : { error: `we sell no ${item}` };
  replies.send({ to: message.reply_to, correlation_id: message.message_id, body });
  delivery.accept();
});
