/** English texts of the live view. */
export const live = {
  tab: "Live",
  exchange: {
    filter: "Routing key",
    about: "Copies of what is published to this exchange, even if no queue takes it. In the key, * is one word and # any number.",
  },
  topic: {
    filter: "Topic filter",
    about: "Copies of what is published, even if nobody has subscribed. In the filter, + is one level and # all below.",
  },
  apply: "Apply",
  pause: "Pause",
  resume: "Resume",
  clear: "Clear",
  watching: "Watching",
  paused: "Paused",
  seen: (n: string) => `Messages: ${n}`,
  waiting: "Waiting for messages …",
  unroutable: "unroutable",
  missing: "This exchange does not exist now. The view continues when it is declared again.",
  retained: "retained",
  cut: "Only the beginning is shown.",
  skipped: (n: string) => `Not shown: ${n}. Narrow the filter to see all.`,
  gap: (nodes: string) => `Messages may be missing here: nobody watched at ${nodes}.`,
  unreachable: (nodes: string) => `No answer from ${nodes}. What is published there is missing.`,
  forbidden: "You may not read this. You need a queue that you may bind and read. If a topic permission confines you, enter a filter that it allows.",
};
