/** English texts of one connection, and of what is selected in lists. */
export const connection = {
  address: "Address",
  client: "Client",
  vhost: "Virtual host",
  state: "State",
  states: { running: "running", flow: "flow (throttled by back-pressure)", blocked: "blocked (memory or disk alarm)", closing: "closing" } as Record<string, string>,
  opened: "Connected",
  close: "Close connection",
  channels: "Channels",
  noChannels: "No channels.",
  noConsumers: "No consumers.",
  confirms: "confirms",
  transactions: "transactions",
  unlimited: "no limit",
  columns: {
    number: "Number",
    mode: "Mode",
    published: "Published /s",
    delivered: "Delivered /s",
    unacked: "Unacked",
    unconfirmed: "Unconfirmed",
    tag: "Consumer tag",
    queue: "Queue",
    channel: "Channel",
    prefetch: "Prefetch",
    since: "Oldest unacked",
  },
};

export const select = {
  all: "Select all",
  one: (name: string) => `Select ${name}`,
  number: (n: string) => `Selected: ${n}`,
  hint: "Select rows to act on all of them at once.",
  connections: (n: string) => `Close ${n} connections? Most clients reconnect automatically.`,
  purge: (queues: string, messages: string) => `Purge ${queues} queues? Messages to be lost: ${messages}.`,
  delete: (queues: string, messages: string) => `Delete ${queues} queues? Messages to be lost: ${messages}.`,
};
