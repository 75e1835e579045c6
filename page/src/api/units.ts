/** How the node reads a duration, a size or a rate. The page parses none of them. */
import { request } from "./client";

/** In English words; empty if `text` is not valid for that argument, key of a policy, or limit. */
export async function loadMeaning(name: string, text: string, signal: AbortSignal): Promise<string> {
  const { meaning } = await request<{ meaning: string }>(["units", name], { query: { value: text }, signal });
  return meaning;
}
