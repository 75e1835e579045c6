/** English texts of the log. */
export const log = {
  title: "Log",
  closed: "This needs a user with the tag monitoring or administrator.",
  link: "Read the log",
  about: "The newest lines of all nodes. Each node remembers up to 2,000 of them. Older ones are where the node writes its log.",
  search: "Search in the lines",
  none: "No line was found.",
  silent: (nodes: string) => `These nodes do not answer, and their lines are missing: ${nodes}.`,
  follow: "Show new lines",
  more: "Show more lines",
  levels: { name: "Level", all: "All levels", info: "From info", warning: "From warning", error: "Errors" },
  area: "Area",
  areas: "All areas",
  node: "Node",
  nodes: "All nodes",
};
