/** English texts of the log. */
export const log = {
  title: "Log",
  closed: "This requires the monitoring or administrator tag.",
  about: "The newest lines of all nodes. Each node keeps its last 2,000; older ones are in its own log output.",
  search: "Search the log",
  none: "No lines found.",
  unreachable: (nodes: string) => `Lines of unreachable nodes are missing: ${nodes}.`,
  follow: "Follow",
  more: "Show more lines",
  levels: { name: "Level", all: "All levels", info: "Info and above", warning: "Warning and above", error: "Errors" },
  area: "Area",
  areas: "All areas",
  node: "Node",
  nodes: "All nodes",
};
