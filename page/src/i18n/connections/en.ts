/** English texts of one connection, and of what is selected in lists. */
export const connection = {
  address: "Address",
  client: "Client",
  vhost: "Virtual host",
  state: "State",
  states: { running: "open", flow: "is slowed down, so that consumers keep up", blocked: "waits, because the node is short of memory or disk", closing: "is being closed" } as Record<string, string>,
  opened: "Opened",
  close: "Close connection",
  channels: "Channels",
  noChannels: "The client has opened no channel.",
  noConsumers: "The client takes no messages.",
  confirms: "confirms",
  transactions: "transactions",
  unlimited: "no limit",
  columns: {
    number: "Number",
    mode: "Mode",
    published: "Published /s",
    delivered: "Delivered /s",
    unacked: "Not acknowledged",
    unconfirmed: "Not confirmed",
    tag: "Consumer",
    queue: "Queue",
    channel: "Channel",
    prefetch: "Prefetch",
    since: "Oldest delivered",
  },
};

export const select = {
  all: "Select all",
  one: (name: string) => `Select ${name}`,
  number: (n: string) => `Selected: ${n}`,
  hint: "Select rows to act on all of them at once.",
  connections: (n: string) => `Close ${n} connections? Most clients connect again by themselves.`,
  purge: (queues: string, messages: string) => `Purge ${queues} queues? Messages that are lost: ${messages}.`,
  delete: (queues: string, messages: string) => `Delete ${queues} queues? Messages that are lost with them: ${messages}.`,
};
