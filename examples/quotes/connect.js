// A connection that moves to the next node of AMQP_URL when it loses its own. rhea then attaches its links again.
const rhea = require("rhea");

const urls = (process.env.AMQP_URL || "amqp://guest:guest@127.0.0.1:5672").split(",").map((url) => new URL(url));
const [username, password] = [urls[0].username, urls[0].password].map(decodeURIComponent);
let attempt = 0;

function nextNode() {
  const { hostname, port } = urls[attempt++ % urls.length];
  return { host: hostname, port: port || 5672 };
}

module.exports = () => rhea.connect({ username, password, connection_details: nextNode, idle_time_out: 10_000 });
