/** Finds the auto-delete exchanges that would go with their last binding, so that a dialog can name them. */
import type { Binding, Endpoint } from "./bindings";
import { request } from "./client";
import type { Exchange } from "./exchanges";
import type { ListPage } from "./lists";

type Ends = Pick<Binding, "source" | "destination" | "destination_type">;

/** Those that go if these queues or exchanges are deleted. */
export async function autoDeletedWith(vhost: string, endpoints: readonly Endpoint[]): Promise<string[]> {
  const bindings = await Promise.all(endpoints.map((endpoint) => bindingsTo(vhost, endpoint)));
  const deleted = endpoints.filter(({ kind }) => kind === "exchange").map(({ name }) => name);
  return autoDeletedWithout(vhost, bindings.flat(), deleted);
}

/** Those that go if these bindings are removed. Each takes the bindings to it along, and so maybe further exchanges. */
export async function autoDeletedWithout(vhost: string, bindings: readonly Ends[], deleted: readonly string[] = []): Promise<string[]> {
  const sources = [...new Set(bindings.map(({ source }) => source))].filter((source) => !deleted.includes(source));
  for (const name of sources) {
    if (!await losesLastBinding(vhost, name, bindings.filter(({ source }) => source === name).length)) continue;
    const incoming = await bindingsTo(vhost, { kind: "exchange", name });
    return [name, ...await autoDeletedWithout(vhost, [...bindings, ...incoming], [...deleted, name])];
  }
  return [];
}

async function losesLastBinding(vhost: string, name: string, removed: number): Promise<boolean> {
  if (!(await request<Exchange>(["exchanges", vhost, name])).auto_delete) return false;
  const outgoing = await request<ListPage<unknown>>(["exchanges", vhost, name, "bindings", "source"], { query: { page: 1, page_size: 1 } });
  return outgoing.total_count <= removed;
}

async function bindingsTo(vhost: string, { kind, name }: Endpoint): Promise<Ends[]> {
  const query = { [kind]: name, columns: "source,destination,destination_type" };
  const around = await request<Ends[]>(["vhosts", vhost, "topology", "bindings"], { query });
  return around.filter((binding) => binding.destination_type === kind && binding.destination === name);
}
