/** Keeps the tags of the login current, since they decide what the page offers. */
import { useEffect } from "preact/hooks";
import { loadOwnTags } from "../api/users";
import { isExpired, logIn, login } from "../state/session";
import { useLive } from "./live";

export function useOwnTags(): void {
  const tags = useLive(loadOwnTags, "").value;
  useEffect(() => {
    const own = login.value;
    if (tags !== null && own !== null && !isExpired.value && tags.join() !== own.tags.join()) logIn({ ...own, tags });
  }, [tags?.join()]);
}
